#!/usr/bin/env bash
# Runs the Debian package under systemd, on machines that have only a minimal Debian 12, sshd and the package's dependencies. The machines
# are systemd-nspawn containers in a network of their own. Run scripts/release.sh first. Needs root, and the programs in `prepare`.
#
#   tests/release/debian.sh            both parts
#   tests/release/debian.sh deploy     the page "Deploy": both ways to install, restarts, kills, the units' sandbox, backup and restore
#   tests/release/debian.sh upgrade    the upgrade from 1.10.0 under load, and the purge
#
# The first run builds the Debian system and the release 1.10.0, and keeps them in ~/.cache.
set -euo pipefail

timeout_s=120
logs="machines/*.log said bench.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"
. "$root/tests/acceptance/shared/follow.sh"
. "$root/tests/release/shared/debian-system.sh"
. "$root/tests/release/shared/earlier-release.sh"
. "$root/tests/release/debian/machines.sh"
. "$root/tests/release/debian/cluster.sh"
. "$root/tests/release/debian/install.sh"
. "$root/tests/release/debian/service.sh"
. "$root/tests/release/debian/backup.sh"
. "$root/tests/release/debian/upgrade.sh"

architecture=$(dpkg --print-architecture)

require() {
    local need
    for need; do
        type -P "${need%:*}" > /dev/null || fail "${need%:*} is missing: apt-get install ${need#*:}"
    done
}

# Changes to a new folder that looks like the operator's clone, with the released program as ./flotilla.
prepare() {
    [ "$(id -u)" -eq 0 ] || fail "this needs root"
    require curl debootstrap git ip:iproute2 lintian pgrep:procps ssh:openssh-client systemd-nspawn:systemd-container
    compgen -G "$root/artifacts/release/flotilla_*_$architecture.deb" > /dev/null || fail "there is no release. Make it: scripts/release.sh"
    folder=$(mktemp -d -t flotilla-debian-XXXXXX)
    trap 'rm -rf --one-file-system -- "$folder"' EXIT
    cd "$folder"
    mkdir artifacts client
    cp -r "$root/artifacts/release" artifacts/
    cp -r "$root/deploy" .
    (cd artifacts/release && sha256sum --quiet --check SHA256SUMS) || fail "the checksums"
    tar -C client --strip-components=1 -xf artifacts/release/flotilla-*-linux-"$architecture".tar.gz
    ln -s client/bin/flotilla flotilla

    local dependencies
    dependencies=$(dpkg-deb --field artifacts/release/flotilla_*_"$architecture".deb Depends | sed -E 's/\([^)]*\)| //g')
    system=$(debian_system "$dependencies,systemd,systemd-sysv,dbus,openssh-server")
    export system
}

check_deploy() {
    new_machines "${addresses[@]}"
    install_with_script
    check_accessories
    load_records

    begin_load --clients 4 --exactly-once
    keep_rpc_port
    restart_gracefully
    fail_to_start
    kill_node
    end_load
    has_all_records

    check_node_sandbox
    limit_memory
    set_up_backups
    miss_a_backup
    kill_all_machines
    await_missed_backup

    new_machines "${addresses[@]}"
    install_without_script
    restore_backup
}

check_upgrade() {
    new_machines "${addresses[@]}"
    install_earlier_release
    load_records

    begin_load --clients 4 --exactly-once
    upgrade_nodes
    finish_upgrade
    end_load
    has_all_records

    purge_and_install_again
}

if [ "${1:-}" != --inside ]; then
    case ${1:-} in
        '') parts=(deploy upgrade) ;;
        deploy | upgrade) parts=("$1") ;;
        *) fail "usage: tests/release/debian.sh [deploy|upgrade]" ;;
    esac
    prepare
    [ "${1:-}" = upgrade ] || lintian --allow-root --fail-on error,warning artifacts/release/*_"$architecture".deb || fail "lintian"
    [ "${1:-}" = deploy ] || prepare_earlier_release
    "$root/tests/release/shared/isolate.sh" "$root/tests/release/debian.sh" --inside "${parts[@]}"
    exit
fi

[ $$ -eq 1 ] || fail "this needs namespaces"
export FLOTILLA_TIMEOUT=${timeout_s}s
trap '[ $? -eq 0 ] || show_journals' EXIT
begin_network
configure_ssh
for part in "${@:2}"; do
    "check_$part"
done
echo accepted
