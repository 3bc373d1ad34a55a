# For the scripts beside this one: nodes, three as a rule, in a folder of their own, on ports that nothing else here uses.
# Needs $flotilla (an array: the command) and sets work, http, rpc, pids; stops what it started when the script exits.
. scripts/shared/launch-node.sh
work=$(mktemp -d)
http=(18411 18412 18413 18414 18415)
rpc=(18421 18422 18423 18424 18425)
pids=()

stop_nodes() {
    for pid in "${pids[@]}"; do kill -9 "$pid" 2>/dev/null || true; done
    for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || true; done
    pids=()
}
trap 'stop_nodes; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# start_node I FLAG...
start_node() {
    local i=$1
    shift
    launch_node $((i + 1)) "127.0.0.1:${http[i]}" "127.0.0.1:${rpc[i]}" "$@"
    pids+=($!)
}

# start_nodes [COUNT [FLAG...]]: three without flags, if nothing is said.
start_nodes() {
    local i count=${1:-3} cluster=""
    [ $# -eq 0 ] || shift
    for ((i = 0; i < count; i++)); do
        cluster+=,n$((i + 1))=127.0.0.1:${rpc[i]}
    done
    for ((i = 0; i < count; i++)); do
        start_node $i --initial-cluster "${cluster#,}" "$@"
    done
}

# A write to each shard through the first node.
serving() {
    local key
    for key in a b c d e f; do
        curl -fsS -m 2 -X PUT "http://127.0.0.1:${http[0]}/kv/probe-$key" -d '{"value":"x"}' >/dev/null 2>&1 || return 1
    done
}

# until_serving BEGAN: waits, for two minutes at most, and prints how long it took since BEGAN (seconds of `date +%s.%N`).
# It polls ten times a second: starting curl more often takes a good part of a core from the nodes.
until_serving() {
    local began=$1 give_up=$((SECONDS + 120))
    until serving; do
        [ $SECONDS -lt $give_up ] || { echo "the nodes don't serve after two minutes:" >&2; tail -n 5 "$work"/n?.log >&2; return 1; }
        sleep 0.1
    done
    echo "$(date +%s.%N) - $began" | bc
}

# rss I, peak I: MiB.
rss() { awk '/VmRSS/ {print int($2 / 1024)}' "/proc/${pids[$1]}/status"; }
peak() { awk '/VmHWM/ {print int($2 / 1024)}' "/proc/${pids[$1]}/status"; }
# disk I PART: MiB of a node's folder.
disk() { du -sm "$work/n$(($1 + 1))/$2" | cut -f1; }

show_nodes() {
    local i
    for i in "${!pids[@]}"; do
        printf '  n%d: RSS %4d MiB, peak %4d MiB, disk %4d MiB (log %d, records %d)\n' \
            $((i + 1)) "$(rss "$i")" "$(peak "$i")" "$(disk "$i" .)" "$(disk "$i" wal)" "$(disk "$i" records)"
    done
}
