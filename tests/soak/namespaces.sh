# For the scripts beside this one, within their own namespaces: three zones that are 2 ms apart, with the addresses 10.0.0.101 to 103.
# The argument is the zone that can be partitioned.
# Sets holders (for each zone a process in its network) and links (the process of slow-links.py).
# shellcheck disable=SC2034 # Its users read them.
tests/soak/slow-links.py 3 2 "$1" &
links=$!
until ip link show zone3 &> /dev/null; do sleep 0.1; done
connect() { echo "ip link set lo up; ip address add 10.0.0.10$1/24 dev zone$1; ip link set zone$1 mtu 60000 up"; }
sh -c "$(connect 0)"
for zone in 1 2 3; do
    unshare -n sleep infinity &
    holders[zone]=$!
    until [ "$(readlink "/proc/$!/ns/net")" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.1; done
    ip link set "zone$zone" netns $!
    nsenter -t $! -n sh -c "$(connect "$zone")"
done
