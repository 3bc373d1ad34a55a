# apart SCRIPT: runs a script with --inside in a network namespace of its own, or where that is not allowed with this machine's ports.
apart() {
    # A process namespace as well: whatever ends this script ends what it has started.
    local apart=(unshare -npf --mount-proc --kill-child)
    "${apart[@]}" true 2> /dev/null || apart+=(-r)
    "${apart[@]}" true 2> /dev/null || apart=(unshare -rn)
    if "${apart[@]}" ip link set lo up 2> /dev/null; then
        "${apart[@]}" bash -c 'ip link set lo up && exec bash "$0" --inside' "$1"
    else
        echo "no network namespace: taking this machine's ports, one run at a time" >&2
        flock "${TMPDIR:-/tmp}/flotilla-$(basename "$1" .sh).lock" bash "$1" --inside
    fi
}
