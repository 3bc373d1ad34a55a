# The two ways to install in docs/operate/deploy.md.

# What install.sh has left on a machine before 1.8.0.
leave_old_unit() {
    git -C "$root" show 74f81abc:deploy/flotilla.service > "machines/$1/etc/systemd/system/flotilla.service"
    at "$1" 'useradd --system flotilla && mkdir -p /opt/flotilla /etc/flotilla && echo FLOTILLA_NODE_ID=n3 > /etc/flotilla.env'
    at "$1" 'systemctl enable flotilla'
}

settings_on_page() { sed -n '/^```ini$/,/^```$/p' "$root/docs/operate/deploy.md" | grep '^FLOTILLA_'; }

install_with_script() {
    at 10.0.0.1 '! find / -xdev -iname "*dotnet*" -o -name libcoreclr.so | grep .'
    leave_old_unit 10.0.0.3
    diff <(settings_on_page) <(grep -v '^#' deploy/flotilla.env) || fail "the page does not show deploy/flotilla.env"
    follow docs/operate/deploy.md
    all_commands_worked
    await_healthy_cluster
    at 10.0.0.3 'readlink /etc/systemd/system/multi-user.target.wants/flotilla.service && ls /opt/flotilla'
    says '(/usr)?/lib/systemd/system/flotilla.service' flotilla.service
}

keep_rpc_port() {
    sed -i s/ADDRESS:8051/ADDRESS:8052/ deploy/flotilla.env
    step "deploy/install.sh n3 10.0.0.3 < /dev/null && on 10.0.0.3 'grep RPC= /etc/flotilla.env'"
    [[ $said == *'keeps its RPC port 8051'*'n3 is ready'*FLOTILLA_RPC=10.0.0.3:8051 ]] || fail "the RPC port has changed"
    cp "$root/deploy/flotilla.env" deploy/
}

check_accessories() {
    at 10.0.0.1 'systemd-analyze verify --man=no flotilla.service flotilla-backup.service flotilla-backup.timer'
    says ''
    at 10.0.0.1 '. /usr/share/bash-completion/completions/flotilla
        try() { COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); _flotilla "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[*]}"; }
        try flotilla remove; try flotilla node --data; try flotilla get --output j'
    says 'remove-node remove-shard' --data-dir json
}

install_package() {
    scp -q artifacts/release/flotilla_*_"$architecture".deb "root@$1:"
    at "$1" "apt-get install -qq ./flotilla_*_$architecture.deb"
    fails_at "$1" 'systemctl is-active flotilla || systemctl is-enabled flotilla || systemctl is-enabled flotilla-backup.timer'
}

install_archive() {
    scp -q artifacts/release/flotilla-*-linux-"$architecture".tar.gz "root@$1:"
    at "$1" "set -e; $(commands_under docs/start/install.md 'The archive' | sed "s/amd64/$architecture/")"
}

# Fills in the lines that the settings file offers as comments.
enter_settings() {
    at "$1" "sed -i -E -e 's/^#(FLOTILLA_NODE_ID)=.*/\1=$(node_at "$1")/' -e 's/^#(FLOTILLA_(HTTP|RPC))=10.0.0.1/\1=$1/' \
        -e 's/^#(FLOTILLA_INITIAL_CLUSTER)/\1/' /etc/flotilla.env"
}

# The numbered steps under "Install without the script".
install_without_script() {
    local address
    install_package 10.0.0.1
    install_package 10.0.0.2
    install_archive 10.0.0.3
    for address in "${addresses[@]}"; do
        scp -q "certs/$(node_at "$address")"/* "root@$address:/etc/flotilla"
        at "$address" 'chown -R flotilla: /etc/flotilla'
        enter_settings "$address"
        at "$address" 'systemctl enable --now flotilla'
    done
    await_healthy_cluster
    for address in "${addresses[@]}"; do
        at "$address" 'echo FLOTILLA_BOOTSTRAP_AFTER=off >> /etc/flotilla.env'
    done
}
