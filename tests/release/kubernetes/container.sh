#!/usr/bin/env bash
# Runs a command as a container would: with this machine's /usr, the given mounts, a read-only root and no privileges. pod.py calls it in
# a new mount namespace.
#
#   container.sh USER GROUP SOURCE:TARGET:ro|rw… -- NAME=VALUE… COMMAND…
set -euo pipefail

user=$1 group=$2
shift 2
umask 022 # The caller of `kubectl exec` may have another.

# mount_folder SOURCE TARGET ro|rw
mount_folder() {
    mkdir -p "$root$2"
    mount --bind -o "$3" "$1" "$root$2"
}

root=/run/container
mkdir -p $root
mount -t tmpfs -o mode=755 tmpfs $root
mkdir $root/{dev,etc,proc,tmp}
mount --rbind /dev $root/dev
mount -t proc proc $root/proc
mount_folder /usr /usr ro
ln -s usr/{bin,lib,lib64,sbin} $root
ln -s dns/hosts $root/etc/hosts
echo "hosts: files" > $root/etc/nsswitch.conf
while [ "$1" != -- ]; do
    IFS=: read -r source target mode <<< "$1"
    mount_folder "$source" "$target" "$mode"
    shift
done
mount -o remount,ro $root

exec chroot $root setpriv --reuid="$user" --regid="$group" --clear-groups --bounding-set=-all --no-new-privs \
    env -i PATH=/opt/flotilla/bin:/usr/bin HOME=/var/lib/flotilla "${@:2}"
