#!/usr/bin/env bash
# An operator who follows the manual to the letter: every command of the pages "Deploy", "Security", "Grow and shrink" and "Backup",
# one after the other on one cluster with certificates. Its machines are namespaces (shared/machines). A command that does not work is named
# with its page and line, and the others go on.
#
#   tests/acceptance/manual.sh          exit code 0 and "accepted", or what did not work and exit code 1
set -euo pipefail

timeout_s=60
logs="said bench.log flotilla-?.log machines/*/var/lib/flotilla.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"
. "$root/tests/acceptance/shared/follow.sh"

if [ "${1:-}" != --inside ]; then
    needs_namespaces -npf --mount-proc
    needs curl dpkg-deb:dpkg openssl python3 redis-cli:redis-server
    /usr/bin/python3 -c 'import yaml' 2> /dev/null || skip "YAML for Python" "install python3-yaml"
    apart_in_folder manual FLOTILLA_TEST_DIR
    exit
fi

export machines=$PWD/machines machines_functions=$root/tests/acceptance/shared/machines/functions.sh
PATH=$(dirname "$machines_functions"):$PATH
. "$machines_functions"
mkdir machines
cp -r "$root/deploy" deploy
if [ "$(awk '{ print $3 }' /proc/self/uid_map)" = 1 ]; then
    mkdir one-user
    for command in useradd chown chgrp; do ln -s /bin/true "one-user/$command"; done
    PATH=$PWD/one-user:$PATH
fi

# A release of the program that is built already, and so without the runtime. tests/release/debian.sh takes a real one.
PACKAGE_VERSION=0 scripts/release/package.sh "$root/src/Flotilla.Cli/bin/Release/net11.0" "$(dpkg --print-architecture)" \
    artifacts/release --quick

# What must happen before the commands under a heading, so that they make sense.
before=(
    ["docs/operate/grow-and-shrink.md Replace a dead node"]="end_machine 10.0.0.3"
    ["docs/operate/grow-and-shrink.md A node that lost its disk"]="ssh root@10.0.0.2 'systemctl stop flotilla; rm -rf /var/lib/flotilla'"
)

# n1 shows the certificate that was made last.
shows_new_certificate() {
    [ "$(openssl s_client -connect 10.0.0.1:8001 < /dev/null 2> /dev/null | openssl x509 -noout -serial)" = \
        "$(openssl x509 -noout -serial -in certs/n1/node.crt)" ]
}

# The command costs half a second of CPU time, so it is not repeated at once.
has_no_warnings() { ./flotilla status 2> said > /dev/null && [ ! -s said ] || ! sleep 1; }

# follow_until PAGE HEADING: follows a copy of the page that ends at this heading.
follow_until() {
    mkdir -p "$(dirname "$1")"
    sed "/^#* $2\$/q" "$root/$1" > "$1"
    root=$PWD follow "$1"
}

# The probes of the pods succeed, also of one that is added, and a pod serves while Kubernetes waits for its preStop.
runs_in_pods() {
    echo "== the pods of deploy/kubernetes.yaml"
    local i names=() probe
    ./flotilla cert node flotilla-3 flotilla flotilla.default.svc > said
    kubectl create secret generic flotilla-3 --from-file=certs/flotilla-3
    for i in 0 1 2 3; do
        . "machines/pods/flotilla-$i"
        names+=("10.0.0.5$i ${host[0]}")
    done
    for i in 3 0 1 2; do
        begin_machine "10.0.0.5$i"
        printf '%s\n' "${names[@]}" >> "machines/10.0.0.5$i/etc/hosts"
        begin_pod "flotilla-$i" "10.0.0.5$i"
    done
    for i in 0 1 2 3; do
        for probe in "${probes[@]}"; do
            # shellcheck disable=SC2059 # The address is missing in it.
            until_true "the probe $probe of flotilla-$i" curl -skf "$(printf "$probe" "10.0.0.5$i")"
        done
    done
    [ "$(redis-cli -h 10.0.0.50 --tls --cacert certs/ca.crt --cert certs/admin.crt --key certs/admin.key echo hello)" = hello ] ||
        fail "the Redis port of flotilla-0"
    # flotilla-2, whose process is $pid
    on 10.0.0.52 "env -i PATH=/opt/flotilla/bin:/usr/bin $(printf '%q ' "${env[@]}" "${pre_stop[@]}")" > said 2>&1 &
    # shellcheck disable=SC2059 # Likewise.
    curl -skf "$(printf "${probes[1]}" 10.0.0.52)" > /dev/null || fail "flotilla-2 does not serve during its preStop"
    wait $! || fail "preStop of deploy/kubernetes.yaml"
    grep -q '^ok to stop flotilla-2' said || fail "preStop of deploy/kubernetes.yaml says: $(cat said)"
    kill "$pid"
    wait "$pid" || fail "flotilla-2 did not exit cleanly on SIGTERM"
    for i in 0 1 2 3; do
        end_machine "10.0.0.5$i"
    done
}

begin_network
for i in 1 2 3 4 5; do
    begin_machine "10.0.0.$i" "kv$i.example.com"
done
follow docs/operate/deploy.md
until_true "flotilla status shows no warnings" has_no_warnings
mv certs certs-of-machines
follow_until docs/operate/kubernetes.md "Run commands in a pod" # The rest is for tests/release/kubernetes.sh.
runs_in_pods
mv certs certs-of-pods
mv certs-of-machines certs
follow docs/operate/security.md
until_true "the renewed certificate counts" shows_new_certificate
begin_load --clients 4 --exactly-once
follow docs/operate/grow-and-shrink.md
end_load
until_true "flotilla status shows no warnings after nodes came and went" has_no_warnings
: > heard
follow docs/operate/backup.md
[ "$(grep -oE 'content [0-9a-f]+' heard | sort -u | wc -l)" = 1 ] || fail "the backup and the restored cluster differ: $(cat heard)"
for i in 1 2 4 5; do
    end_machine "10.0.0.$i" # Only processes that have exited count in this script's CPU time.
done
all_commands_worked
echo accepted
