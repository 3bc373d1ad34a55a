#!/usr/bin/env bash
# How a cluster with certificates fares on a machine that is busy with something else: three nodes with 50 shards start on two cores,
# first alone, and then beside programs that take all CPU time they can get. Prints how long it takes until all nodes are ready,
# how many elections there were by then and half a minute later, and the threads of each node. Then the leader of a healthy cluster is
# killed, a few times, first with few requests and then under a bulk load (100 records of 4 KB a request): how long its shard takes no
# write, and how late the nodes reacted before, by their own measure.
#
#   tests/soak/overload.sh [OTHERS [SHARDS [ROUNDS]]]             (default: 16 busy programs, 50 shards, 5 rounds)
#   PROGRAM=…/flotilla.dll tests/soak/overload.sh                 (measures another build)
set -euo pipefail
cd "$(dirname "$0")/../.."

others=${1:-16} shards=${2:-50} rounds=${3:-5}
[ -n "${PROGRAM:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(taskset -c "0,1" dotnet "${PROGRAM:-src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll}")
. tests/soak/nodes.sh
busy=()
trap 'kill "${busy[@]}" 2> /dev/null || true; stop_nodes; rm -rf "$work"' EXIT

ask() {
    curl -fsS -m 10 --cacert "$work/certs/ca.crt" --cert "$work/certs/admin.crt" --key "$work/certs/admin.key" \
        "https://127.0.0.1:$1" 2> /dev/null
}
since() { echo "$(date +%s.%N) - $1" | bc; }
elections() {
    local i
    for i in 0 1 2; do ask "${http[i]}/metrics" || true; done | awk '/^flotilla_elections_won_total/ { sum += $2 } END { print sum + 0 }'
}
threads() { local pid; for pid in "${pids[@]}"; do awk '/^Threads/ { printf "%d ", $2 }' "/proc/$pid/status"; done; }

# start NAME: starts a new cluster, waits until all nodes are ready, and prints how it went.
start() {
    local i began give_up=$((SECONDS + 300))
    stop_nodes
    rm -rf "$work"/n?
    began=$(date +%s.%N)
    for i in 0 1 2; do
        start_node $i --certs "$work/certs/n$((i + 1))" --shards "$shards" \
            --initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}"
    done
    for i in 0 1 2; do
        until ask "${http[i]}/readyz" > /dev/null; do
            if [ $SECONDS -ge $give_up ]; then
                echo "$1: not ready after five minutes, with $(elections) elections and $(threads)threads"
                return 1
            fi
            sleep 1
        done
    done
    printf '%s: ready after %.0f s, with %d elections and %sthreads\n' "$1" "$(since "$began")" "$(elections)" "$(threads)"
}

later() {
    sleep 30
    echo "  30 s later: $(elections) elections, $(threads)threads"
}

# failover: the longest time without a write to the only shard, while its leader is killed.
failover() {
    local i leader=0 bulk=""
    local client=(--ca "$work/certs/ca.crt" --cert "$work/certs/admin.crt" --no-fill
        --endpoint "https://127.0.0.1:${http[0]},https://127.0.0.1:${http[1]},https://127.0.0.1:${http[2]}")
    for i in 0 1 2; do ! ask "${http[i]}/raft/status" | grep -q '"role":"leader"' || leader=$i; done
    if [ "$1" = bulk ]; then
        "${flotilla[@]}" bench "${client[@]}" --mix put --clients 8 --batch 100 --value-size 4KB --duration 20s > /dev/null 2>&1 &
        bulk=$!
        sleep 9
    fi
    "${flotilla[@]}" bench "${client[@]}" --clients 8 --duration 6s --warm-up 3s --output json > "$work/gap" 2> /dev/null &
    sleep 6
    late=$(for i in 0 1 2; do ask "${http[i]}/metrics"; done | awk '/^flotilla_lateness_seconds / { printf "%s ", $2 }')
    printf '%s s late, ' "$late" >&2
    kill -9 "${pids[leader]}"
    wait $! || true
    [ -z "$bulk" ] || wait "$bulk" || true
    /usr/bin/python3 -c 'import json, sys; print(round(json.load(sys.stdin)["longestWriteGap"]["milliseconds"]))' < "$work/gap"
}

certificate() { "${flotilla[@]}" cert "$@" --certs "$work/certs" > /dev/null; }
certificate ca
for node in n1 n2 n3; do certificate node $node 127.0.0.1; done
certificate user admin

start "alone"
later
for ((i = 0; i < others; i++)); do taskset -c 0,1 sh -c 'while :; do :; done' & busy+=($!); done
start "beside $others busy programs" && later || true
kill "${busy[@]}"
busy=()

shards=1
for load in few bulk; do
    for ((round = 1; round <= rounds; round++)); do
        start "round $round" > /dev/null
        echo "$load requests, round $round: the leader killed, no write for $(failover $load) ms"
    done
done
