# For scripts that start real nodes. Needs $flotilla (an array: the command) and $work (the folder for data and logs).

# launch_node NUMBER HTTP RPC FLAG…: starts node nNUMBER in the background, and leaves its process id in $!.
# With NETWORK_OF=PID the node runs in the network namespace of that process.
launch_node() {
    local enter=()
    [ -z "${NETWORK_OF:-}" ] || enter=(nsenter -t "$NETWORK_OF" -n)
    "${enter[@]}" "${flotilla[@]}" node --node-id "n$1" --http "$2" --rpc "$3" --data-dir "$work/n$1" "${@:4}" >> "$work/n$1.log" 2>&1 &
}
