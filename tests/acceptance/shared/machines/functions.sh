# Machines for the commands of the manual: each is a network and a mount namespace with an address, and has an /etc, /opt and /var/lib of
# its own. The commands beside this file stand in for ssh, scp, apt-get, systemctl, docker and kubectl. $machines is the folder of their
# files.

# begin_network: the network of all machines. This process has the address 10.0.0.254 there.
begin_network() {
    ip link set lo up
    ip link add machines type bridge
    ip addr add 10.0.0.254/24 dev machines
    ip link set machines up
}

# begin_machine ADDRESS [NAME…]: a new machine, which has these names.
begin_machine() {
    local at=$1 own=$machines/$1 folder holder
    mkdir -p "$own"/{etc,opt/dotnet,var/lib}
    cp -a /etc/. "$own/etc" 2> /dev/null || true
    mkdir -p "$own/etc/dotnet"
    echo /opt/dotnet > "$own/etc/dotnet/install_location"
    [ $# -eq 1 ] || echo "$at ${*:2}" >> "$own/etc/hosts"
    unshare -nm sleep infinity > /dev/null 2>&1 &
    holder=$!
    disown
    until [ "$(readlink "/proc/$holder/ns/mnt")" != "$(readlink /proc/self/ns/mnt)" ]; do sleep 0.01; done
    echo "$holder" > "$own/pid"
    ip link add "m${at##*.}" type veth peer name eth0 netns "$holder"
    ip link set "m${at##*.}" master machines up
    on "$at" "$keep_rpc_ports; ip link set lo up; ip addr add $at/24 dev eth0; ip link set eth0 up"

    # The SDK may lie below one of the folders that the machine covers, or in a home that its users can't enter.
    on "$at" "mount --bind -o ro '$(dirname "$(readlink -f "$(command -v dotnet)")")' '$own/opt/dotnet'"
    for folder in etc opt var/lib; do
        on "$at" "mount --rbind '$own/$folder' /$folder"
    done
}

# on ADDRESS COMMAND: runs a command of the shell on a machine, in the present folder.
on() {
    [ -e "$machines/$1/pid" ] || { echo "there is no machine $1" >&2; return 255; }
    nsenter -t "$(cat "$machines/$1/pid")" -n -m --root bash -c "cd $(printf %q "$PWD") && $2"
}

# end_machine ADDRESS: kills all of its processes, as if its power failed.
end_machine() {
    local net process
    net=$(readlink "/proc/$(cat "$machines/$1/pid")/ns/net")
    for process in /proc/[0-9]*; do
        [ "$(readlink "$process/ns/net")" != "$net" ] || kill -KILL "${process#/proc/}"
    done
}

# tiering: what scripts/test.sh has told the runtime's compiler, for processes that start with an empty environment.
tiering() { env | grep -E '^DOTNET_(TieredPGO|TC_|EnableWrite)|^FLOTILLA_POLLER=' || true; }

# as_user USER COMMAND…: replaces this process. Where the tests have only one user, that is the one.
as_user() {
    local user=$1
    shift
    [ "$(awk '{ print $3 }' /proc/self/uid_map)" = 1 ] ||
        set -- setpriv --reuid="$user" --regid="$user" --clear-groups --bounding-set=-all "$@"
    exec setpriv --no-new-privs "$@"
}

# begin_pod NAME ADDRESS: runs a pod that kubectl has been told to apply, on a machine with the pod's folders. Its process is in $pid.
begin_pod() {
    local own=$machines/$2 mode secret path optional
    . "$machines/pods/$1"
    cp -r "$machines/image/opt/flotilla" "$own/opt/"
    for volume in "${secrets[@]}"; do
        read -r mode secret path optional <<< "$volume"
        [ -z "$optional" ] || [ -e "$machines/secrets/$secret" ] || continue
        mkdir -p "$own$path"
        cp "$machines/secrets/$secret"/* "$own$path"
        # As Kubernetes does for a pod with fsGroup.
        chgrp -R "${group[0]}" "$own$path"; chmod "$mode" "$own$path"/*
    done
    install -D -m 644 <(echo main) "$own/etc/flotilla-zone/name" # What the init container writes.
    mkdir -p "$own${data[0]}/lost+found"
    chgrp "${group[0]}" "$own${data[0]}"
    chmod 2775 "$own${data[0]}"
    chmod 700 "$own${data[0]}/lost+found"
    # shellcheck disable=SC2046 # No value has spaces.
    nsenter -t "$(cat "$own/pid")" -n -m --root --wd env -i "PATH=/opt/flotilla/bin:$PATH" HOME=/ $(tiering) "${env[@]}" bash -c \
        '. "$0"; as_user "$@"' "$machines_functions" "${user[0]}" "${command[@]}" > "$1.log" 2>&1 < /dev/null &
    pid=$!
}
