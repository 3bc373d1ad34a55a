#!/usr/bin/env bash
# The hit rate of a cache on three nodes, beside that of a Redis with allkeys-lru that holds as many records. The reads are skewed, and go
# over five times the quota. The client uses a follower. Fails if Redis is more than five points better. Needs ioredis in NODE_PATH.
# NO_BUILD=1 uses the last build.
#
#   tests/soak/hit-rate.sh [QUOTA_MIB [MEMORY_OF_A_NODE]]
set -euo pipefail
cd "$(dirname "$0")/../.."
quota=${1:-20} memory=${2:-1GiB}
. scripts/shared/needs.sh
needs redis-server
node -e 'require("ioredis")' 2> /dev/null || skip ioredis "npm install ioredis, and set NODE_PATH"
[ -n "${NO_BUILD:-}" ] || ./flotilla --version > /dev/null
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431 keys=$((5 * quota * 1024))

for i in 0 1 2; do
    start_node $i --initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}" --memory "$memory" \
        --shards 1 --resp "127.0.0.1:$((resp + i))"
done
until_serving "$EPOCHREALTIME" > /dev/null
"${flotilla[@]}" quota set --database 1 "${quota}MiB" --evict --endpoint "127.0.0.1:${http[0]}" > /dev/null
leader=$(curl -fsS "127.0.0.1:${http[0]}/status" | jq -r '.shards[0].leader')
read -r ours records < <(node tests/soak/jobs/hit-rate.js $((resp + ${leader#n} % 3)) $keys)
cached=$(curl -fsS "127.0.0.1:${http[0]}/metrics" | awk '/^flotilla_cache_bytes/ { sum += $2 } END { print int(sum / 2^20) }')
echo "Flotilla: $ours % hits with $records records; the cache of a node has $cached MiB"
stop_nodes

# Redis gets the memory that it needs for so many records.
redis-server --port $resp --bind 127.0.0.1 --dir "$work" --save "" --maxmemory-policy allkeys-lru > "$work/redis.log" &
pids+=($!)
until redis-cli -p $resp ping &> /dev/null; do sleep 0.1; done
redis-cli -p $resp -n 1 eval "for i = 1, $records do redis.call('set', ('%16d'):format(i), ('x'):rep(1000)) end" 0 > /dev/null
needed=$(redis-cli -p $resp info memory | tr -d '\r' | sed -n 's/^used_memory://p')
redis-cli -p $resp flushall > /dev/null
redis-cli -p $resp config set maxmemory "$needed" > /dev/null
read -r theirs records < <(node tests/soak/jobs/hit-rate.js $resp $keys)
echo "Redis:    $theirs % hits with $records records"
[ "$(bc <<< "$theirs - $ours <= 5")" = 1 ] || { echo "failed: Redis is more than five points better" >&2; exit 1; }
