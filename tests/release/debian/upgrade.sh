# The upgrade from release 1.10.0 as docs/operate/upgrade.md describes it, and the removal of the package.

install_earlier_release() {
    local address program=earlier/flotilla/bin/flotilla
    unset FLOTILLA_ENDPOINT FLOTILLA_CA FLOTILLA_CERT
    rm -rf certs
    ln -s ../certs earlier/certs
    "$program" cert ca > /dev/null
    "$program" cert user admin > /dev/null
    for address in "${addresses[@]}"; do
        "$program" cert node "$(node_at "$address")" "$address" > /dev/null
        earlier/deploy/install.sh "$(node_at "$address")" "$address" < /dev/null
    done
    use_cluster
    for address in "${addresses[@]}"; do
        await_ready "$address"
    done
}

settings_of() { on "$1" 'cat /etc/flotilla.env /etc/flotilla/*'; }

# replace_package ADDRESS RELEASE_FOLDER: runs the page's command. The only question that it may ask is whether to continue.
replace_package() {
    local settings command
    settings=$(settings_of "$1")
    command=$(commands_under docs/operate/upgrade.md 'The Debian package' | sed "s/amd64/$architecture/")
    on "$1" 'rm -f flotilla_*.deb'
    scp -q "$2"/flotilla_*_"$architecture".deb "root@$1:"
    await_ok_to_stop "$1"
    at "$1" "echo y | $command"
    await_ready "$1"
    [ "$(settings_of "$1")" = "$settings" ] || fail "the settings have changed"
}

# runs_release NODE RELEASE_FOLDER
runs_release() {
    local release
    release=$(dpkg-deb --field "$2"/flotilla_*_"$architecture".deb Version | cut -d. -f1-3)
    ./flotilla upgrade > said 2>&1 || true
    grep -E "^$1\s+$release" said
}

upgrade_nodes() {
    replace_package 10.0.0.1 artifacts/release
    until_true "n1 runs the new release" runs_release n1 artifacts/release
    replace_package 10.0.0.1 earlier/artifacts/release
    until_true "n1 is rolled back" runs_release n1 earlier/artifacts/release

    replace_package 10.0.0.1 artifacts/release
    replace_package 10.0.0.2 artifacts/release
    deploy/install.sh n3 10.0.0.3 < /dev/null
}

finish_upgrade() {
    local node
    for node in n1 n2 n3; do
        until_true "$node runs the new release" runs_release "$node" artifacts/release
    done
    ./flotilla upgrade finish || fail "upgrade finish"
    await_healthy_cluster
    ./flotilla upgrade

    at 10.0.0.3 'grep -x FLOTILLA_BOOTSTRAP_AFTER=off /etc/flotilla.env'
}

# All three at once, so that no node can get its data from another.
purge_and_install_again() {
    local address
    for address in "${addresses[@]}"; do
        at "$address" 'cp /etc/flotilla.env settings && systemctl enable --now flotilla-backup.timer && apt-get purge -qq flotilla'
        shows '/var/lib/flotilla is kept'
        at "$address" '[ ! -e /usr/lib/flotilla ] && [ ! -e /etc/flotilla.env ] && find /etc/systemd -name "flotilla*"'
        says ''
        fails_at "$address" 'systemctl is-active flotilla flotilla-backup.timer'
    done
    for address in "${addresses[@]}"; do
        install_package "$address"
        at "$address" 'cp settings /etc/flotilla.env && systemctl enable --now flotilla'
    done
    await_healthy_cluster
    has_all_records
}
