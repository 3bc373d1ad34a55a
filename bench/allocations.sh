#!/usr/bin/env bash
# The bytes that the leading one of three nodes allocates for a GET, with all that it does meanwhile. Needs redis-tools.
#
#   bench/allocations.sh [NODE_FLAG...]
set -euo pipefail
cd "$(dirname "$0")/.."
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh

members="n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}"
for i in 0 1 2; do start_node $i --initial-cluster "$members" --resp "127.0.0.1:1843$i" "$@"; done
until_serving "$EPOCHREALTIME" >/dev/null
leader=0
load() { timeout 120 redis-benchmark -p "1843$leader" -q -r 10000 -d 100 -n "$@" >/dev/null; }
allocated() { curl -s "127.0.0.1:${http[leader]}/metrics" | awk '/^flotilla_process_gc_allocated/ { printf "%.0f", $2 }'; }

load 100000 -P 16 -t set
leader=$(curl -s "127.0.0.1:${http[0]}/config" | awk -F'"leader":"n' '{ print $2 - 1 }')
load 500000 -t get # The nodes compile their code.
for point in "300000 50 1" "2000000 50 16" "30000 1 1"; do
    read -r count clients pipeline <<<"$point"
    before=$(allocated)
    load "$count" -c "$clients" -P "$pipeline" -t get
    echo "$clients clients, pipelines of $pipeline: $((($(allocated) - before) / count)) bytes"
done
