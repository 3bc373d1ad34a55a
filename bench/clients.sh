#!/usr/bin/env bash
# The .NET clients in turn, with 1, 64 and 256 callers: FlotillaDatabase and FlotillaClient with three nodes, and StackExchange.Redis
# with a Redis that syncs each write and has two replicas. Prints the medians as tables.
#
#   bench/clients.sh [ROUNDS] [SECONDS_PER_POINT]
set -euo pipefail
cd "$(dirname "$0")/.."
dotnet build -c Release -v q -nologo bench/Flotilla.Compare >&2
./flotilla --version >&2
load=(dotnet bench/Flotilla.Compare/bin/Release/net10.0/Flotilla.Compare.dll)
flotilla=(./flotilla)
. bench/nodes.sh

start_nodes
until_serving "$(date +%s.%N)" > /dev/null
for i in 0 1 2; do
    mkdir "$work/r$i"
    replica=()
    [ "$i" = 0 ] || replica=(--replicaof 127.0.0.1 18430)
    redis-server --port "1843$i" --bind 127.0.0.1 --dir "$work/r$i" --save "" --appendonly yes --appendfsync always "${replica[@]}" \
        > "$work/r$i.log" &
    pids+=($!)
done

nodes=127.0.0.1:${http[0]},127.0.0.1:${http[1]},127.0.0.1:${http[2]}
servers=$(IFS=,; echo "${pids[*]}")
"${load[@]}" flotilla-database "$nodes" "$servers" 5 64 > /dev/null # The nodes compile their code.
for _ in $(seq "${1:-3}"); do
    for system in flotilla-{client,auto,database}; do
        "${load[@]}" "$system" "$nodes" "$servers" "${2:-1.5}" 1 64 256
    done
    "${load[@]}" stackexchange 127.0.0.1:18430 "$servers" "${2:-1.5}" 1 64 256
done | tee /dev/stderr | "${load[@]}" report
