# Machines that boot Debian's systemd in systemd-nspawn, and that root reaches by ssh. Source it after prelude.sh, inside isolate.sh.
# A machine is named by its address. Its files are in machines/ADDRESS, and the output of its console is in machines/ADDRESS.log.

# The isolate.sh process of each running machine, by address.
declare -A running=()

# Creates the network of all machines, in which this process has the address 10.0.0.254.
begin_network() {
    ip link add machines type bridge
    ip address add 10.0.0.254/24 dev machines
    ip link set machines up
}

# Makes ssh and scp use only the keys and settings in the folder ssh, also when install.sh calls them.
configure_ssh() {
    local program
    mkdir -p ssh/bin
    ssh-keygen -q -t ed25519 -N '' -f ssh/operator
    ssh-keygen -q -t ed25519 -N '' -f ssh/host
    echo "10.0.0.* $(cat ssh/host.pub)" > ssh/known_hosts
    cat > ssh/config << END
BatchMode yes
ConnectTimeout 10
GlobalKnownHostsFile none
IdentityAgent none
IdentityFile $PWD/ssh/operator
KexAlgorithms curve25519-sha256
UserKnownHostsFile $PWD/ssh/known_hosts
END
    for program in ssh scp; do
        printf '#!/bin/sh\nexec %q -F %q "$@"\n' "$(command -v "$program")" "$PWD/ssh/config" > "ssh/bin/$program"
        chmod +x "ssh/bin/$program"
    done
    PATH=$PWD/ssh/bin:$PATH
}

# create_machine ADDRESS: a new copy of the Debian system in $system, with this address and an identity of its own.
create_machine() {
    local disk=machines/$1
    mkdir -p machines
    rm -rf --one-file-system "$disk"
    cp -a "$system" "$disk"
    rm -f "$disk"/etc/ssh/ssh_host_* "$disk/var/lib/dbus/machine-id"
    systemd-id128 new > "$disk/etc/machine-id"
    echo "machine-${1##*.}" > "$disk/etc/hostname"
    install -m 600 ssh/host "$disk/etc/ssh/ssh_host_ed25519_key"
    install -D -m 600 ssh/operator.pub "$disk/root/.ssh/authorized_keys"
    echo 'Dpkg::Use-Pty "false";' > "$disk/etc/apt/apt.conf.d/no-terminal"
    printf '[Match]\nName=host0\n[Network]\nAddress=%s/24\nLinkLocalAddressing=no\n' "$1" > "$disk/etc/systemd/network/10-host0.network"
    systemctl --quiet --root="$disk" enable systemd-networkd
}

# power_on ADDRESS: each machine gets cgroups of its own from isolate.sh, because no systemd outside creates them for systemd-nspawn.
power_on() {
    "$root/tests/release/shared/isolate.sh" --keep-network \
        systemd-nspawn --boot --directory="machines/$1" --machine="machine-${1##*.}" --network-bridge=machines --register=no --keep-unit \
        --link-journal=no --resolv-conf=off --timezone=off --console=read-only >> "machines/$1.log" 2>&1 < /dev/null &
    running[$1]=$!
}

await_boot() { until_true "$1 has booted" on "$1" 'systemctl is-system-running --wait'; }

# new_machines ADDRESS…: replaces all machines with new ones, and waits until these have booted.
new_machines() {
    local address
    cut_power
    for address; do
        create_machine "$address"
        power_on "$address"
    done
    for address; do
        await_boot "$address"
    done
}

# Kills all processes of all machines at once. The kernel does that when the first process of their process namespace dies.
cut_power() {
    local address unshare first_processes=()
    [ ${#running[@]} -gt 0 ] || return 0
    for address in "${!running[@]}"; do
        unshare=$(pgrep --parent "${running[$address]}")
        first_processes+=("$(pgrep --parent "$unshare")")
    done

    # The network links go first. Otherwise, sockets that are still closing would keep them, and their names, for minutes.
    for address in "${!running[@]}"; do
        ip link delete "vb-machine-${address##*.}"
    done
    kill -KILL "${first_processes[@]}"
    wait "${running[@]}" || true
    running=()
}

# on ADDRESS COMMAND: runs a shell command as root on a machine.
on() { ssh -n "root@$1" "$2"; }

# at ADDRESS COMMAND: a step on a machine, which must succeed.
at() {
    step "on $1 ${2@Q}"
    [ "$code" -eq 0 ] || fail "exit code $code"
}

# fails_at ADDRESS COMMAND: a step on a machine, which must fail. ssh's own exit code 255 does not count.
fails_at() {
    step "on $1 ${2@Q}"
    [ "$code" -ne 0 ] && [ "$code" -ne 255 ] || fail "exit code $code"
}

# drop_in ADDRESS UNIT LINE…: changes a unit as `systemctl edit` does, which needs a terminal.
drop_in() {
    local folder=machines/$1/etc/systemd/system/$2.d
    mkdir -p "$folder"
    printf '%s\n' "${@:3}" >> "$folder/override.conf"
    at "$1" 'systemctl daemon-reload'
}

# has_property ADDRESS UNIT NAME=VALUE
has_property() { [ "$(on "$1" "systemctl show $2 --property ${3%%=*}")" = "$3" ]; }
