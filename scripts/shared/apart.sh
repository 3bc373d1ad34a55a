# The usual RPC ports are among those that Linux gives to outgoing connections. One of these could take the port of a node that starts
# later.
keep_rpc_ports='echo 50051-50099 > /proc/sys/net/ipv4/ip_local_reserved_ports'

# apart SCRIPT: runs a script with --inside in a network namespace of its own, or where that is not allowed with this machine's ports.
apart() {
    # A process namespace as well: whatever ends this script ends what it has started.
    local apart=(unshare -npf --mount-proc --kill-child)
    "${apart[@]}" true 2> /dev/null || apart+=(-r)
    "${apart[@]}" true 2> /dev/null || apart=(unshare -n)
    "${apart[@]}" true 2> /dev/null || apart+=(-r)
    if "${apart[@]}" ip link set lo up 2> /dev/null; then
        "${apart[@]}" bash -c "$keep_rpc_ports"'; ip link set lo up && exec bash "$0" --inside' "$1"
    else
        echo "no network namespace: taking this machine's ports, one run at a time" >&2
        flock "${TMPDIR:-/tmp}/flotilla-$(basename "$1" .sh).lock" bash "$1" --inside
    fi
}
