#!/usr/bin/env bash
# What small puts lose to their neighbours: to many shards, or to large values. Measures with and without them in turn, and prints each
# round and the ratio of the medians.
#
#   bench/neighbours.sh shards [ROUNDS]      puts a second of 64 clients, with 3 shards and with 300 (default: 3 rounds)
#   bench/neighbours.sh large [ROUNDS]       p99 of 16 clients, alone and while 64 others write values of 100 KB
set -euo pipefail
cd "$(dirname "$0")/.."
[[ ${1:-} =~ ^(shards|large)$ ]] || { echo "usage: bench/neighbours.sh shards|large [ROUNDS]" >&2; exit 2; }
rounds=${2:-3}
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh

# cluster BASE SHARDS: three nodes on ports from BASE on, in a folder of their own.
cluster() {
    local work=$work/$1 http=($(($1 + 1)) $(($1 + 2)) $(($1 + 3))) rpc=($(($1 + 11)) $(($1 + 12)) $(($1 + 13)))
    mkdir "$work"
    start_nodes 3 --shards "$2"
    until_serving "$(date +%s.%N)" >/dev/null
    put "$1" --warm-up 15s --duration 1s >/dev/null # The nodes compile their code.
}

# put BASE FLAG…: prints puts a second and p99 in ms.
put() {
    "${flotilla[@]}" bench --mix put --no-fill --op-timeout 5s --output json --endpoint "127.0.0.1:$(($1 + 1))" "${@:2}" 2>/dev/null |
        /usr/bin/python3 -c 'import json, sys; run = json.load(sys.stdin); print(round(run["perSecond"]), run["writes"]["p99"] / 1000)'
}

# median FILE COLUMN
median() { cut -d' ' -f"$2" "$work/$1" | sort -n | sed -n "$(((rounds + 1) / 2))p"; }

cluster 18410 3
[ "$1" = large ] || cluster 18450 300
for round in $(seq "$rounds"); do
    if [ "$1" = shards ]; then
        put 18410 --warm-up 4s --duration 4s >>"$work/without"
        put 18450 --warm-up 4s --duration 4s >>"$work/with"
    else
        put 18410 --clients 16 --warm-up 4s --duration 4s >>"$work/without"
        put 18410 --value-size 100KB --keys 500 --key-size 20 --warm-up 2s --duration 8s >"$work/large" &
        put 18410 --clients 16 --warm-up 4s --duration 4s >>"$work/with"
        wait $!
        echo "round $round, large values: $(cat "$work/large")"
    fi
    echo "round $round, puts a second and p99 ms: $(tail -n 1 "$work/without") without, $(tail -n 1 "$work/with") with"
done
printf 'with them: %.2f times the puts, %.2f times the p99\n' \
    "$(bc -l <<<"$(median with 1) / $(median without 1)")" "$(bc -l <<<"$(median with 2) / $(median without 2)")"
