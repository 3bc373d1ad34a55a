#!/usr/bin/env bash
# The largest steps of job libraries and caches, on three nodes of 2 GiB with default settings, or on one Redis.
# Each step must be done, or with a FACTOR above 1 be refused whole. Meanwhile a client writes to a database of another shard.
# Needs bullmq and ioredis in NODE_PATH, and rq for PYTHON. NO_BUILD=1 uses the last build.
#
#   tests/soak/backlogs.sh flotilla|redis [FACTOR [drain|trim|flow|rq|laravel|prefix…]]
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ ${1:-} =~ ^(flotilla|redis)$ ]] || { sed -n 's/^#   //p' tests/soak/backlogs.sh >&2; exit 2; }
server=$1 factor=${2:-1} steps=("${@:3}")
[ ${#steps[@]} != 0 ] || steps=(drain trim flow rq laravel prefix)
. scripts/shared/needs.sh
node -e 'require("bullmq"); require("ioredis")' 2> /dev/null || skip BullMQ "npm install bullmq ioredis, and set NODE_PATH"
"${PYTHON:-python3}" -c 'import rq' 2> /dev/null || skip RQ "pip install rq, and set PYTHON"
[ -n "${NO_BUILD:-}" ] || ./flotilla --version > /dev/null
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431

start_flotilla() {
    local i
    for i in 0 1 2; do
        start_node $i --initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}" --memory 2GiB \
            --resp-database app --resp "127.0.0.1:$((resp + i))"
    done
    until_serving "$EPOCHREALTIME" > /dev/null
}

start_redis() {
    redis-server --port $resp --bind 127.0.0.1 --dir "$work" --save "" --appendonly yes --appendfsync always > "$work/redis.log" &
    pids+=($!)
    until redis-cli -p $resp ping &> /dev/null; do sleep 0.1; done
}

# A numbered database whose shard is not that of the application.
other_database() {
    local number
    [ "$server" = flotilla ] || { echo 1; return; }
    for number in $(seq 0 15); do redis-cli -p $resp -n "$number" set beside 0 > /dev/null; done
    sleep 2
    curl -fsS "127.0.0.1:${http[0]}/raft/status" |
        jq -r '[.. | .databases? // empty | map(.name) | select(index("app") | not)] | flatten | first'
    redis-cli -p $resp del beside > /dev/null
}

terms() { [ "$server" = redis ] || curl -fsS "127.0.0.1:${http[0]}/status" | jq '[.shards[].term] | add'; }

# write_beside DATABASE: prints the milliseconds of each write. It ends at the first error.
write_beside() {
    exec "${PYTHON:-python3}" -uc "
import time, redis
other = redis.Redis(port=$resp, db=$1)
while True:
    began = time.monotonic()
    other.incr('beside')
    print(round(1000 * (time.monotonic() - began)))
    time.sleep(0.02)"
}

for step in "${steps[@]}"; do
    rm -rf "${work:?}"/*
    "start_$server"
    other=$(other_database)
    write_beside "$other" > "$work/beside" &
    pids+=($!)
    before=$(terms)
    case $step in
        drain | trim | flow) said=$(node tests/soak/jobs/backlogs.js $resp "$step" "$factor") ;;
        *) said=$("${PYTHON:-python3}" tests/soak/jobs/backlogs.py $resp "$step" "$factor") ;;
    esac
    printf '%-8s longest write beside it %4d ms, peak %4d MiB, %s\n' "$step" "$(sort -n "$work/beside" | tail -n 1)" "$(peak 0)" "$said"
    for pid in "${pids[@]}"; do
        kill -0 "$pid" || { echo "failed: a node or the other client has exited" >&2; exit 1; }
    done
    [ "$(terms)" = "$before" ] || { echo "failed: there was an election" >&2; exit 1; }
    [[ $factor -gt 1 || $said != *refused* ]] || { echo "failed: the step was refused" >&2; exit 1; }
    stop_nodes
done
