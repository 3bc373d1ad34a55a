#!/usr/bin/env bash
# SETs a second of 50 Redis clients when the three nodes and the clients have one core, two cores, and two cores with two loops a node.
# Also prints the processor time of each kind of thread at the leader: the loops' share says what more cores would give.
#
#   bench/cores.sh [SECONDS]          (default: 6; needs redis-benchmark and taskset)
set -euo pipefail
cd "$(dirname "$0")/.."
seconds=${1:-6}
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
. bench/nodes.sh

# Nanoseconds so far of the leader's threads whose names begin so.
used() {
    grep -l "^$1" /proc/"${pids[0]}"/task/*/comm | sed 's/comm$/schedstat/' | xargs cat |
        awk '{ sum += $1 } END { printf "%.0f", sum }'
}
sets() { curl -fsS "http://127.0.0.1:${http[0]}/metrics" | awk '/^flotilla_calls_total/ { sum += $NF } END { print sum }'; }

# measure CORES PROCESSORS: a node takes one loop for each four processors that it believes to have.
measure() {
    flotilla=(env "DOTNET_PROCESSOR_COUNT=$2" taskset -c "$1" dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
    local i cluster=n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]} before after
    for i in 0 1 2; do start_node $i --initial-cluster "$cluster" --resp "127.0.0.1:$((18431 + i))"; done
    until_serving "$(date +%s.%N)" >/dev/null
    taskset -c "$1" redis-benchmark -p 18431 -t set -c 50 -d 100 -r 10000 -n 2000000000 -q >/dev/null 2>&1 &
    pids+=($!)
    sleep 20 # The nodes compile their code.
    before="$(sets) $(used loop-) $(used wal-)"
    sleep "$seconds"
    after="$(sets) $(used loop-) $(used wal-)"
    awk -v s="$seconds" -v what="cores $1, $((($2 + 3) / 4)) loops" '{ n = $4 - $1
        printf "%s: %d a second; at the leader %.0f µs in loops, %.0f in the log\n",
            what, n / s, ($5 - $2) / n / 1e3, ($6 - $3) / n / 1e3 }' <<<"$before $after"
    stop_nodes
    rm -rf "${work:?}"/*
}

measure 0 1
measure 0,1 2
measure 0,1 8
