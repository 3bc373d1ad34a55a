#!/usr/bin/env bash
# Both commands of the README in a minimal Debian 12 that has only the .NET SDK and the libraries that it needs. The last commit is
# tried twice, each time in a path with spaces. Needs root, debootstrap and the network.
#
#   root    the full tier, in a clone as Git for Windows makes it, with Node.js; only the object store's suite may be skipped whole
#   user    the quick tier, in an archive, without sudo, git or namespaces; no test may be skipped
#
#   tests/release/stock-debian.sh [root|user [STEP…]]        the logs stay in artifacts/stock-debian
set -euo pipefail

timeout_s=1200
logs="dev.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"
. "$root/tests/release/shared/debian-system.sh"
libraries=ca-certificates,libicu72,libssl3,libstdc++6
copy="/ann/my work/flotilla"

make_system() {
    local pristine
    pristine=$(debian_system "$libraries")
    cp -a "$pristine" system
    mkdir -p system/opt/dotnet "system$copy"
    ln -s /opt/dotnet/dotnet system/usr/bin/dotnet
    chroot system useradd --home-dir /ann ann

    # It reaches package servers as this machine does, and starts no services.
    cp -L --parents /etc/hosts /etc/resolv.conf /etc/ssl/certs/ca-certificates.crt system
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin system/usr/sbin/policy-rc.d

    mount --bind system system
    mount --bind -o ro "$(dirname "$(readlink -f "$(command -v dotnet)")")" system/opt/dotnet
    mount --rbind /dev system/dev
    mount --rbind /sys system/sys
    mount -t proc proc system/proc
}

# The browser tests need a newer Node.js than Debian has, so the system gets the one of this machine.
add_node() {
    install -D "$(readlink -f "$(command -v node)")" system/usr/local/bin/node
    cp -a "$(dirname "$(readlink -f "$(command -v npm)")")/.." system/opt/npm
    ln -s /opt/npm/bin/npm-cli.js system/usr/local/bin/npm
    inside sh -c 'apt-get -qq update && apt-get -qq install libatomic1' > /dev/null
}

# The kernel gives no user namespaces to a process whose root was changed.
inside() {
    chroot --userspec="$account" system env -u DOTNET_ROOT -u TMPDIR -C "$copy" HOME=/ann \
        PATH=/usr/local/bin:/usr/sbin:/usr/bin LC_ALL=C.UTF-8 "$@"
}

try_dev() {
    ip link set lo up
    inside ./flotilla dev > dev.log 2>&1 < /dev/null &
    until_true "the cluster is ready" grep -q '^Data and logs' dev.log
    step "inside ./flotilla put hello world && inside ./flotilla get hello"
    says 'OK [0-9.]+' world
}

try_tests() {
    local code=0 kept=$root/artifacts/stock-debian/$who options=(--full) unrun
    [ "$who" = root ] || options=(--quick --no-skips)
    inside ./scripts/test.sh "${options[@]}" "$@" < /dev/null || code=$?
    rm -rf "$kept" && mkdir -p "$kept"
    cp "system$copy"/artifacts/{*.log,tests/*} "$kept"
    [ "$code" -eq 0 ] || fail "the tests as $who (logs in $kept)"

    unrun=$(awk '$1 == 0 && $3 != "object-store" { print $3 }' "$kept/results")
    [ -z "$unrun" ] || fail "skipped whole as $who: $unrun"
}

try_copy() {
    make_system
    if [ "$who" = root ]; then
        export account=root:root
        git clone --quiet --config core.autocrlf=true "file://$root" "system$copy"
        add_node
    else
        export account=ann:ann
        git -C "$root" archive HEAD | tar -x -C "system$copy"
        chroot system chown -R "$account" /ann
        ! inside unshare -rn true 2> /dev/null || fail "the user has namespaces"
    fi

    # The build needs the network, and the cluster needs ports of its own.
    inside ./flotilla --version || fail "the launcher's build"
    unshare -npf --mount-proc="$PWD/system/proc" --kill-child "$self" --dev
    try_tests "$@"
}

self=$root/tests/release/stock-debian.sh
case ${1:-} in
    --inside) try_copy "${@:2}" ;;
    --dev) try_dev ;;
    "") "$self" root && "$self" user ;;
    root | user)
        [ "$(id -u)" -eq 0 ] || fail "this needs root"
        folder=$(mktemp -d -t flotilla-stock-XXXXXX)
        trap 'rm -rf --one-file-system -- "$folder"' EXIT
        cd "$folder"
        who=$1 unshare -pf --mount-proc --kill-child "$self" --inside "${@:2}"
        echo "accepted as $1"
        ;;
    *) fail "usage: tests/release/stock-debian.sh [root|user [STEP…]]" ;;
esac
