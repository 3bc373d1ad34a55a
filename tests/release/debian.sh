#!/usr/bin/env bash
# The life of the Debian package on three machines that have only a minimal Debian 12 and the package's dependencies: installation, real
# data, a killed node, the package of a later commit under load, the nightly backup, removal. Needs root, debootstrap, lintian and
# systemd-analyze. No systemd and no Docker runs: a stand-in starts the units' commands (tests/acceptance/shared/machines).
#
#   tests/release/debian.sh                after scripts/release.sh; makes a later commit in a clone, and builds its package
#   tests/release/debian.sh EARLIER.deb    upgrades from this package to that of scripts/release.sh instead
set -euo pipefail

timeout_s=60
logs="bench.log machines/*/copy/var/lib/flotilla.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"
architecture=$(dpkg --print-architecture)
package=$(compgen -G "$root/artifacts/release/flotilla_*_$architecture.deb") || fail "there is no release. Make it: scripts/release.sh"
archive=$(compgen -G "$root/artifacts/release/flotilla-*-linux-$architecture.tar.gz")
needs=$(dpkg-deb --field "$package" Depends | sed -E 's/\([^)]*\)| //g')
system=${XDG_CACHE_HOME:-$HOME/.cache}/flotilla-debian-$(cksum <<< "$needs" | cut -d' ' -f1)
addresses=(10.0.0.{1,2,3})

make_system() {
    rm -rf --one-file-system "$system.new"
    mkdir -p "$system.new"
    unshare -m debootstrap --variant=minbase --include="$needs" bookworm "$system.new" > /dev/null || fail "debootstrap"
    mv "$system.new" "$system"
}

# Its settings differ too, so that dpkg has to choose between them and the operator's.
build_later_package() {
    git clone --quiet "file://$root" clone
    echo "# A later commit." >> clone/deploy/package/flotilla.env
    git -C clone -c user.name=Test -c user.email=test@example.com commit --quiet --all --message "Change the settings"
    clone/scripts/release.sh --no-nuget
    mv clone/artifacts/release/*.deb later.deb
}

prepare() {
    [ "$(id -u)" -eq 0 ] || fail "this needs root"
    (cd "$root/artifacts/release" && sha256sum --quiet --check SHA256SUMS) || fail "the checksums"
    lintian --allow-root --fail-on error,warning "$package" || fail "lintian"
    [ -e "$system" ] || make_system

    folder=$(mktemp -d -t flotilla-debian-XXXXXX)
    trap 'rm -rf -- "$folder"' EXIT
    install -D -t "$folder/artifacts/release" "${1:-$package}"
    cd "$folder"
    if [ $# -eq 0 ]; then build_later_package; else cp "$package" later.deb; fi
    cp -r "$root/deploy" .
    mkdir client
    tar -C client --strip-components=1 -xf "$archive"
    ln -s client/bin/flotilla flotilla
}

# at ADDRESS COMMAND: a step on a machine, which must succeed.
at() {
    step "on $1 ${2@Q}"
    [ "$code" -eq 0 ] || fail "exit code $code"
}

is_ready() { curl -sf --cacert certs/ca.crt "https://$1:8001/readyz"; }

# The command costs half a second of CPU time, so it is not repeated at once.
has_no_warnings() { ./flotilla status 2> said > /dev/null && [ ! -s said ] || ! sleep 1; }

has_all_records() {
    ./flotilla scan --prefix debian/ | cmp - records || fail "records are lost"
    step "./flotilla get after-the-kill"
    says written
}

install_cluster() {
    local address
    ./flotilla cert ca > /dev/null
    ./flotilla cert user admin > /dev/null
    for address in "${addresses[@]}"; do
        begin_machine "$address"
        change_root "$address" "$system"
        at "$address" '! find / -xdev -iname "*dotnet*" -o -name libcoreclr.so | grep .'
        ./flotilla cert node "n${address##*.}" "$address" > /dev/null
    done

    # What install.sh has left on a machine before 1.8.0.
    at 10.0.0.3 'useradd --system flotilla && mkdir -p /opt/flotilla /etc/flotilla && echo FLOTILLA_NODE_ID=n3 > /etc/flotilla.env'
    git -C "$root" show 74f81abc:deploy/flotilla.service > machines/10.0.0.3/root/etc/systemd/system/flotilla.service
    for address in "${addresses[@]}"; do
        deploy/install.sh "n${address##*.}" "$address" < /dev/null
    done
    export FLOTILLA_ENDPOINT=10.0.0.1:8001,10.0.0.2:8001,10.0.0.3:8001 FLOTILLA_CA=certs/ca.crt FLOTILLA_CERT=certs/admin.crt
    until_true "flotilla status shows no warnings" has_no_warnings
    sed -i s/ADDRESS:8051/ADDRESS:8052/ deploy/flotilla.env
    step "deploy/install.sh n3 10.0.0.3 < /dev/null 2>&1 && on 10.0.0.3 'grep RPC= /etc/flotilla.env'"
    [[ $said == *'keeps its RPC port 8051'*FLOTILLA_RPC=10.0.0.3:8051 ]] || fail "the RPC port has changed"
    until_true "flotilla status shows no warnings" has_no_warnings
    at 10.0.0.3 'stat -c %U /proc/$(cat /var/lib/flotilla.pid)'
    says flotilla
}

load_and_kill() {
    "$root/examples/debian-packages.sh" --prefix debian/ | tee packages.jsonl | ./flotilla load -
    ./flotilla scan --prefix debian/ > records
    [ "$(wc -l < records)" -eq "$(cut -d'"' -f4 packages.jsonl | sort -u | wc -l)" ] || fail "not all records are loaded"
    at 10.0.0.1 'kill -KILL $(cat /var/lib/flotilla.pid)'
    ./flotilla put after-the-kill written
    has_all_records
}

upgrade() {
    local address before
    for address in "${addresses[@]}"; do
        before=$(on "$address" 'cat /etc/flotilla.env /etc/flotilla/*')
        scp later.deb "root@$address:/"
        at "$address" 'apt-get install -qq -o Dpkg::Options::=--force-confold /later.deb < /dev/null'
        [ "$(on "$address" 'cat /etc/flotilla.env /etc/flotilla/*')" = "$before" ] || fail "the settings have changed"
        until_true "$address is ready" is_ready "$address"
    done
    until_true "flotilla status shows no warnings" has_no_warnings
    local commit
    commit=$(on 10.0.0.1 'zcat /usr/share/doc/flotilla/changelog.gz' | sed -nE 's/.*commit (.{7}).*/\1/p')
    step "./flotilla upgrade"
    [ "$(grep -cE "^n[123].*\+$commit" <<< "$said")" -eq 3 ] || fail "not all nodes run the commit $commit"
}

check_accessories() {
    step "systemd-analyze verify --man=no --recursive-errors=no --root=machines/10.0.0.1/root \
        flotilla{,-backup}.service flotilla-backup.timer"
    says ''
    at 10.0.0.1 '. /usr/share/bash-completion/completions/flotilla
        try() { COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); _flotilla "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[*]}"; }
        try flotilla remove; try flotilla node --data; try flotilla get --output j'
    says 'remove-node remove-shard' --data-dir json
}

back_up() {
    ./flotilla user set backup backup
    ./flotilla user token backup --out backup.token
    scp certs/ca.crt backup.token root@10.0.0.2:/etc/flotilla-backup/
    at 10.0.0.2 'chown -R flotilla-backup: /etc/flotilla-backup &&
        sed -i "s/^#FLOTILLA_ENDPOINT/FLOTILLA_ENDPOINT/" /etc/flotilla-backup.env'
    at 10.0.0.2 'systemctl start flotilla-backup && systemctl start flotilla-backup'
}

# What deploy/Dockerfile does after its apt-get, and its command. That node takes the backup.
restore_in_image() {
    begin_machine 10.0.0.4
    change_root 10.0.0.4 "$system"
    at 10.0.0.4 "$(sed -n '/apt-get/!s/^RUN //p' deploy/Dockerfile)"
    tar -C machines/10.0.0.4/root/opt -xf "$archive"
    local variables
    variables=$(sed -n 's/^ENV //p' deploy/Dockerfile)
    on 10.0.0.4 "$variables setpriv --reuid=1654 --regid=1654 --clear-groups flotilla node --node-id alone --insecure \
        --http 10.0.0.4:8001 --rpc 10.0.0.4:50051 > /var/lib/flotilla.log 2>&1" &
    until_true "the image's node is ready" answers 10.0.0.4:8001/readyz
    local -x FLOTILLA_ENDPOINT=10.0.0.4:8001 FLOTILLA_CA='' FLOTILLA_CERT=''
    ./flotilla restore machines/10.0.0.2/root/var/lib/flotilla-backup/
    has_all_records
}

# All three at once, so that no node can get its data from another.
purge_and_install_again() {
    local address
    for address in "${addresses[@]}"; do
        at "$address" 'cp /etc/flotilla.env /settings && apt-get purge -qq flotilla && [ ! -e /usr/lib/flotilla -a ! -e /etc/flotilla.env ]'
        [[ $said == *'/var/lib/flotilla is kept'* ]] || fail "the purge does not say where the data is"
    done
    for address in "${addresses[@]}"; do
        at "$address" 'apt-get install -qq /later.deb && ! systemctl is-active flotilla'
        at "$address" 'cp /settings /etc/flotilla.env && systemctl enable --now flotilla'
    done
    until_true "flotilla status shows no warnings" has_no_warnings
    has_all_records
}

if [ "${1:-}" != --inside ]; then
    prepare "$@"
    apart "$root/tests/release/debian.sh"
    exit
fi

[ $$ -eq 1 ] || fail "this needs namespaces"
export machines=$PWD/machines machines_functions=$root/tests/acceptance/shared/machines/functions.sh FLOTILLA_TIMEOUT=${timeout_s}s
PATH=$(dirname "$machines_functions"):$PATH
. "$machines_functions"
begin_network
install_cluster
begin_load --clients 4 --exactly-once
load_and_kill
upgrade
end_load
has_all_records
check_accessories
purge_and_install_again
back_up
restore_in_image
echo accepted
