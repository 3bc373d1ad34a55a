#!/usr/bin/env bash
# Records anew what clients say to Redis, in tests/redis/clients, and the replies of Redis in tests/redis/answers.
#
#   tests/redis/record.sh             all
#   tests/redis/record.sh ioredis     only the clients whose name begins so
#   tests/redis/record.sh answers     only the answers
#
# Needs redis-server, redis-cli, redis-benchmark, Python with redis-py, node with npm, and the .NET SDK.
# Uses ports 21000 to 21008 and 31001 to 31008, or those from $PORT on.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
here=$PWD
only=${1:-}
export PYTHONDONTWRITEBYTECODE=1
port=${PORT:-21000}
work=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT

python=python3
$python -c 'import redis' 2>/dev/null || python=/usr/bin/python3
$python -c 'import redis' || { echo "record.sh: install redis-py: apt-get install python3-redis" >&2; exit 1; }
redis=$(redis-server --version | sed 's/.* v=\([^ ]*\).*/\1/')

# serve PORT [OPTION…]: a Redis without a disk, until this script ends.
serve() {
    mkdir -p "$work/$1"
    redis-server --bind 127.0.0.1 --port "$1" --dir "$work/$1" --save '' "${@:2}" >"$work/$1/log" &
    pids+=($!)
    for _ in {1..50}; do
        # Another Redis may have the port, with data that must stay.
        redis-cli -p "$1" info server 2>/dev/null | grep -q "^process_id:$!"$'\r' && return
        sleep 0.1
    done
    echo "record.sh: Redis did not start on port $1: $(tail -n 1 "$work/$1/log")" >&2
    exit 1
}

# record NAME CLIENT COMMAND…: runs a client against Redis, or against its cluster if the name ends so.
record() {
    [[ $1 == "$only"* ]] || return 0
    echo "record.sh: $1" >&2
    local pairs=("$((port + 4)):$port") servers=("$port") node proxy
    if [[ $1 == *-cluster ]]; then
        pairs=() servers=()
        for node in 1 2 3; do
            pairs+=("$((port + 4 + node)):$((port + node))")
            servers+=("$((port + node))")
        done
    fi
    for node in "${servers[@]}"; do redis-cli -p "$node" flushall >/dev/null; done

    $python "$here/proxy.py" "$here/clients/$1.txt" "$2, Redis $redis" "${pairs[@]}" &
    proxy=$!
    until (: <>"/dev/tcp/127.0.0.1/${pairs[-1]%:*}") 2>/dev/null; do sleep 0.1; done
    (cd "$work" && timeout 120 "${@:3}") || echo "record.sh: $1 exited with $?" >&2
    kill $proxy
    wait $proxy || true
}

serve "$port"
if [[ answers == "$only"* ]]; then
    echo "record.sh: answers" >&2
    whole=$((port + 8))
    serve $whole --cluster-enabled yes
    redis-cli -p $whole cluster addslotsrange 0 16383 >/dev/null
    until redis-cli -p $whole cluster info | grep -q cluster_state:ok; do sleep 0.2; done
    $python generate.py
    $python compare.py 127.0.0.1 "$port" --record --skip cluster
    $python compare.py 127.0.0.1 $whole --record --only cluster
    [ -z "$only" ] || exit 0
fi

for node in 1 2 3; do
    serve $((port + node)) --cluster-enabled yes --cluster-announce-ip 127.0.0.1 \
        --cluster-announce-port $((port + 4 + node)) --cluster-announce-bus-port $((port + node + 10000))
done
for node in 1 2 3; do
    first=$(((node - 1) * 5461))
    redis-cli -p $((port + node)) cluster addslotsrange $first $((node == 3 ? 16383 : first + 5460)) >/dev/null
    redis-cli -p $((port + 1)) cluster meet 127.0.0.1 $((port + node)) $((port + node + 10000)) >/dev/null
done
for node in 1 2 3; do
    until redis-cli -p $((port + node)) cluster info | grep -q cluster_state:ok; do sleep 0.2; done
done

plain=$((port + 4)) cluster=$((port + 5))
cp use/* "$work"
(cd "$work" && npm install --silent --no-audit --no-fund redis@latest ioredis@latest)
version() { node -p "require('$work/node_modules/$1/package.json').version"; }
# The version of a .NET package that a program was built with.
package() { (cd "$work" && dotnet run "$1" -- version); }

redis_py="redis-py $($python -c 'import redis; print(redis.__version__)')"
record redis-cli "redis-cli $redis" bash redis-cli.sh $plain
record redis-cli-cluster "redis-cli $redis" bash redis-cli.sh $cluster cluster
record redis-benchmark "redis-benchmark $redis" bash redis-benchmark.sh $plain
record redis-benchmark-cluster "redis-benchmark $redis" bash redis-benchmark.sh $cluster --cluster
record redis-py "$redis_py" $python redis-py.py $plain
record redis-py-cluster "$redis_py" $python redis-py.py $cluster cluster
record node-redis "node-redis $(version redis)" node node-redis.js $plain
record node-redis-cluster "node-redis $(version redis)" node node-redis.js $cluster cluster
record ioredis "ioredis $(version ioredis)" node ioredis.js $plain
record ioredis-cluster "ioredis $(version ioredis)" node ioredis.js $cluster cluster
record stackexchange "StackExchange.Redis $(package stackexchange.cs)" dotnet run stackexchange.cs -- $plain
record stackexchange-cluster "StackExchange.Redis $(package stackexchange.cs)" dotnet run stackexchange.cs -- $cluster cluster
record aspnet-cache "Microsoft.Extensions.Caching.StackExchangeRedis $(package aspnet-cache.cs)" dotnet run aspnet-cache.cs -- $plain
