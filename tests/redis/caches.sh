#!/usr/bin/env bash
# The client-side caches of node-redis and FreeRedis against three nodes, with the programs in cache/. Each library must serve a repeated
# read without a request, and must see a write through another node. Both must still hold after the leader is killed.
#
#   tests/redis/caches.sh
#
# Needs node-redis 6 under the name redis6 in NODE_PATH. NO_BUILD=1 uses the last build.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/shared/needs.sh
needs curl jq redis-cli:redis-server
node -e 'require("redis6")' 2> /dev/null || skip node-redis "npm install redis6@npm:redis@6, and set NODE_PATH"
if [ -z "${IN_NAMESPACE:-}" ]; then
    needs_namespaces -n
    [ -n "${NO_BUILD:-}" ] || ./flotilla --version > /dev/null

    # From a copy, so that the settings of this repository do not apply.
    copy=$(mktemp -d)
    cp tests/redis/cache/free-redis.cs "$copy"
    dotnet build "$copy/free-redis.cs" -o "$PWD/artifacts/free-redis" -v quiet -p:PublishAot=false --disable-build-servers >&2
    rm -r "$copy"
    unshare=(unshare -n)
    "${unshare[@]}" true 2> /dev/null || unshare+=(-r)
    IN_NAMESPACE=1 exec "${unshare[@]}" "$PWD/tests/redis/caches.sh"
fi

ip link set lo up
timeout_s=60
work=$(mktemp -d)
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. scripts/shared/launch-node.sh
declare -A nodes=() input=() output=()
clients=()
trap '{ kill -9 "${nodes[@]}" "${clients[@]}"; wait; } 2> /dev/null || true; rm -rf "$work"' EXIT

fail() {
    tail -n 5 "$work"/*.log | cut -c1-200 >&2
    echo "failed: $*" >&2
    exit 1
}

# eventually WHAT COMMAND…
eventually() {
    local until=$((SECONDS + timeout_s))
    until "${@:2}"; do
        ((SECONDS < until)) || fail "not within $timeout_s s: $1"
        sleep 0.1
    done
    echo "$1"
}

# start_client NAME COMMAND…
start_client() {
    local to from
    mkfifo "$work/$1.in" "$work/$1.out"
    "${@:2}" < "$work/$1.in" > "$work/$1.out" 2> "$work/$1.log" &
    clients+=($!)
    exec {to}> "$work/$1.in" {from}< "$work/$1.out"
    input[$1]=$to output[$1]=$from
}

# reads NAME VALUE: whether the client gets this value for the key.
reads() {
    local value
    echo color >&"${input[$1]}"
    read -r -t "$timeout_s" -u "${output[$1]}" value || fail "$1 does not answer"
    [ "$value" = "$2" ]
}

# The number of GET commands that the running nodes have served.
requests() {
    local node
    for node in "${!nodes[@]}"; do
        redis-cli -p "700$node" info commandstats
    done | awk -F '[=,]' '/^cmdstat_get:/ { sum += $2 } END { print sum + 0 }'
}

# reads_from_cache NAME VALUE. One attempt is not enough, because an extra invalidation may follow a write.
reads_from_cache() {
    local before
    before=$(requests)
    ((before > 0)) && reads "$1" "$2" && [ "$(requests)" = "$before" ]
}

is_written() { [ "$(redis-cli -p "700$writer" set color "$1")" = OK ]; }

# write_and_check VALUE
write_and_check() {
    local name
    eventually "n$writer has written $1" is_written "$1"
    for name in "${!input[@]}"; do
        eventually "  $name reads $1" reads "$name" "$1"
        eventually "  $name has $1 in its cache" reads_from_cache "$name" "$1"
    done
}

config() { curl -sf "http://127.0.0.1:800$1/config" | jq -er "$2"; }

is_ready() {
    curl -sf -o /dev/null "http://127.0.0.1:800$1/readyz" &&
        config "$1" '.shards[0].leader and ([.nodes[] | select(.respCluster and .alive)] | length == 3)' > /dev/null
}

for node in 1 2 3; do
    launch_node $node "127.0.0.1:800$node" "127.0.0.1:5005$node" --resp "127.0.0.1:700$node" --resp-cluster "127.0.0.1:710$node" \
        --shards 1 --initial-cluster n1=127.0.0.1:50051,n2=127.0.0.1:50052,n3=127.0.0.1:50053
    nodes[$node]=$!
done
for node in 1 2 3; do eventually "n$node is ready" is_ready $node; done

leader=$(config 1 '.shards[0].leader[1:]')
reader=$((leader % 3 + 1)) writer=$(((leader + 1) % 3 + 1))
start_client node-redis node tests/redis/cache/node-redis.js "700$reader"
start_client node-redis-cluster node tests/redis/cache/node-redis.js "710$reader" cluster
start_client FreeRedis dotnet artifacts/free-redis/free-redis.dll "700$reader"
write_and_check red
write_and_check green

[ "$(config "$reader" '.shards[0].leader')" = "n$leader" ] ||
    "${flotilla[@]}" transfer-leader 1 "n$leader" --endpoint "127.0.0.1:800$reader"
{ kill -9 "${nodes[$leader]}" && wait "${nodes[$leader]}"; } 2> /dev/null || true
unset "nodes[$leader]"
echo "n$leader, the leader, is killed"
write_and_check blue
write_and_check yellow
echo accepted
