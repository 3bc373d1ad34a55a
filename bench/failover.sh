#!/usr/bin/env bash
# The longest time without a write to shard 1 when its leader gets a signal, under 64 clients. A stopped leader continues after 5 s.
#
#   bench/failover.sh [KILL|STOP] [ROUNDS] [MODE]          (default: KILL, 10 rounds, raft)
set -euo pipefail
cd "$(dirname "$0")/.."

signal=${1:-KILL} rounds=${2:-10} mode=${3:-raft}
./flotilla --version >&2
flotilla=(./flotilla)
. bench/nodes.sh
start_nodes 3 --mode "$mode"
until_serving "$(date +%s.%N)" > /dev/null
endpoints=127.0.0.1:${http[0]},127.0.0.1:${http[1]},127.0.0.1:${http[2]}

for ((round = 1; round <= rounds; round++)); do
    : > "$work/progress"
    ./flotilla bench --keys 2000 --warm-up 3s --duration 7s --output json --endpoint "$endpoints" > "$work/report" 2> "$work/progress" &
    load=$!
    until grep -qE '^ *1\.[0-9] s' "$work/progress"; do kill -0 "$load"; sleep 0.1; done
    leader=$(curl -s "127.0.0.1:${http[0]}/config" | grep -oP '"id":1,"state"[^{}]*"leader":"n\K\d')
    pid=${pids[leader - 1]}
    kill "-$signal" "$pid"
    if [ "$signal" = KILL ]; then wait "$pid" 2> /dev/null || true; else sleep 5; kill -CONT "$pid"; fi
    wait "$load" || true
    /usr/bin/python3 -c 'import json, sys; print(round(json.load(sys.stdin)["writeGapsByShard"][0]["milliseconds"]))' < "$work/report"
    [ "$signal" != KILL ] || { start_node $((leader - 1)); pids[leader - 1]=$!; }
    until curl -sf "127.0.0.1:${http[leader - 1]}/readyz" > /dev/null; do sleep 0.2; done
done > "$work/gaps"
sort -n "$work/gaps" | awk '{ ms[NR] = $1 } END { print "median " ms[int(NR / 2) + 1] " ms, worst " ms[NR] " ms" }'
