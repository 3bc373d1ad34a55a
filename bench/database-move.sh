#!/usr/bin/env bash
# Moves a Redis database to another shard of three nodes while clients write to it. Needs redis-tools, and 15 GB of disk.
#
#   bench/database-move.sh [RECORDS [BYTES [NODE_FLAG...]]]   default: 1,048,576 values of 1 KiB. NO_BUILD=1 uses the last build.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh
. bench/records.sh
. bench/redis.sh
records=${1:-1048576} bytes=${2:-1024}

staged() { curl -s "http://127.0.0.1:${http[0]}/config" | awk -F'"records":' '{ print $2 + 0 }'; }

# Writes with eight clients, and counts its runs in the database.
runs=0
write() {
    measure "$1" 10000 -c 8 -r "$records" set "{redis:1}$any" "$(printf '%0*d' "$bytes" 0)"
    [ "$(redis-cli -p $resp incr '{redis:1}runs')" -eq $((++runs)) ]
}

members="n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}"
for i in 0 1 2; do
    start_node $i --initial-cluster "$members" --shards 2 --memory 1GiB --resp "127.0.0.1:$((resp + i))" "${@:3}"
done
until_serving "$EPOCHREALTIME" >/dev/null
echo "load: $(PREFIX='{redis:1}' STRIDE=1 each_record set "$records" "$bytes"), after $SECONDS s"
for i in 1 2 3; do write before; done

from=$(database_shard) began=$SECONDS
"${flotilla[@]}" remove-shard "$from" "${endpoint[@]}"
while now=$(database_shard) && [ "${now:-$from}" = "$from" ]; do write "$((SECONDS - began)) s, $(staged) staged"; done
echo "moved from shard $from to $now in $((SECONDS - began)) s"
write after
echo "$(redis-cli -p $resp -n 1 dbsize) of $((records + 1)) keys"
"${flotilla[@]}" status "${endpoint[@]}"
show_nodes
