#!/usr/bin/env bash
# Runs a command as the first process of new process, network, mount and cgroup namespaces, with an empty /run. Container engines and
# systemd create cgroups, mounts, bridges and firewall rules. Here they can do so only below cgroups that this script creates inside the
# caller's, and nothing of it outlasts the command. Needs root.
#
#   tests/release/shared/isolate.sh [--keep-network] COMMAND…        --keep-network is for commands that download packages
set -euo pipefail

# Prints a line for each mounted cgroup hierarchy: its folder, its type and its options.
hierarchies() { findmnt --types cgroup,cgroup2 --output TARGET,FSTYPE,FS-OPTIONS --noheadings --raw; }

# Prints the folder of this process's cgroup in each hierarchy.
own_cgroups() {
    local folder type options controllers path
    while read -r folder type options; do
        while IFS=: read -r _ controllers path; do
            if [[ $type == cgroup2 && -z $controllers ]] || [[ $type == cgroup && ,$options, == *",$controllers,"* ]]; then
                echo "$folder${path%/}"
            fi
        done < /proc/self/cgroup
    done < <(hierarchies)
}

create_cgroups() {
    local cgroup setting
    for cgroup in "${cgroups[@]}"; do
        mkdir "$cgroup"

        # A new cpuset of cgroup v1 has no CPUs and no memory nodes.
        for setting in cpuset.cpus cpuset.mems; do
            [ ! -e "$cgroup/$setting" ] || cat "${cgroup%/*}/$setting" > "$cgroup/$setting"
        done
    done
}

remove_cgroups() { find "${cgroups[@]}" -depth -type d -exec rmdir {} +; }

# In a cgroup namespace, a new mount of a hierarchy shows only the namespace's part of it.
mount_cgroups_again() {
    local mounted folder type options
    mounted=$(hierarchies)
    umount --recursive /sys/fs/cgroup
    mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    while read -r folder type options; do
        mkdir -p "$folder"
        mount -t "$type" -o "$options" "$type" "$folder"
    done <<< "$mounted"
}

if [ "$1" = --inside ]; then
    mount_cgroups_again
    mount -t tmpfs -o mode=755 tmpfs /run
    ip -oneline link show lo up | grep -q . || ip link set lo up
    exec "${@:2}"
fi

namespaces=(--pid --mount --cgroup --ipc --uts)
if [ "$1" = --keep-network ]; then
    shift
else
    namespaces+=(--net)
fi

mapfile -t cgroups < <(own_cgroups | sed "s|\$|/flotilla-test-$$|")
trap remove_cgroups EXIT
create_cgroups
(
    for cgroup in "${cgroups[@]}"; do
        echo "$BASHPID" > "$cgroup/cgroup.procs"
    done
    exec unshare "${namespaces[@]}" --fork --kill-child --mount-proc "$0" --inside "$@"
)
