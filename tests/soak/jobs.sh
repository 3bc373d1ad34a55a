#!/usr/bin/env bash
# Job queues on three nodes, and on Redis with two replicas and appendfsync always. NO_BUILD=1 uses the last build.
# Needs redis-server, bullmq and ioredis in NODE_PATH, and celery and redis for PYTHON.
#
#   tests/soak/jobs.sh flotilla bullmq|celery [JOBS]   two leaders are killed, a node restarts, the database moves
#   tests/soak/jobs.sh redis bullmq|celery [JOBS]      the master is killed twice, and Sentinel chooses another
#
# Flotilla fails if a job is lost, or runs again although the library has not put it back.
# Before the second kill the replicas pause for a moment, as if partitioned. Those of Redis also lose their connections: on
# one machine the kernel would otherwise deliver all that the dead master has sent, and nothing would be lost.
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ $* =~ ^(flotilla|redis)\ (bullmq|celery)(\ [0-9]+)?$ ]] || { sed -n 's/^#   //p' tests/soak/jobs.sh >&2; exit 2; }
library=$2 jobs=${3:-20000} app=
. scripts/shared/needs.sh
if [ "$library" = bullmq ]; then
    node -e 'require("bullmq"); require("ioredis")' 2>/dev/null || skip BullMQ "npm install bullmq ioredis, and set NODE_PATH"
else
    "${PYTHON:-python3}" -c 'import celery, redis' 2>/dev/null || skip Celery "pip install celery redis, and set PYTHON"
fi
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431
endpoint=(--endpoint "http://127.0.0.1:${http[0]}")
trap 'stop_app; stop_nodes; rm -rf "$work"' EXIT

# start_flotilla FLAG...: their database 0 has one slot.
start_flotilla() {
    local i
    flags=(--initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}" --resp-database app "$@")
    for i in 0 1 2; do start_node $i "${flags[@]}" --resp "127.0.0.1:$((resp + i))"; done
    until_serving "$EPOCHREALTIME" >/dev/null
}

# start_one_redis I MASTER_PORT: it syncs each write.
start_one_redis() {
    local replica=(--replicaof 127.0.0.1 "$2")
    [ $((resp + $1)) != "$2" ] || replica=()
    mkdir -p "$work/r$1"
    redis-server --port $((resp + $1)) --bind 127.0.0.1 --dir "$work/r$1" --save "" --appendonly yes --appendfsync always \
        --repl-diskless-sync-delay 0 "${replica[@]}" >>"$work/r$1.log" &
    pids[$1]=$!
}

# until_replicated MASTER_PORT
until_replicated() { until [ "$(redis-cli -p "$1" info replication 2>&1 | grep -c state=online)" = 2 ]; do sleep 0.2; done; }

start_redis() {
    local i
    for i in 0 1 2; do start_one_redis $i "$resp"; done
    until_replicated "$resp"
}

# The shard that has the database, by the first node's replicas.
database_shard() {
    curl -s "http://127.0.0.1:${http[0]}/raft/status" | sed 's/{"shard":/\n/g' | awk -F, '/"databases"/ { print $1; exit }'
}

# start_app PORT KIND
start_app() {
    local program=(node tests/soak/jobs/bullmq.js)
    [ "$library" = bullmq ] || program=("${PYTHON:-python3}" tests/soak/jobs/tasks.py)
    truncate -s 0 "$work/accepted" "$work/done" "$work/repeated"
    setsid "${program[@]}" "$jobs" "$work" "$@" >"$work/app.log" 2>&1 &
    app=$!
}

stop_app() { [ -z "$app" ] || { kill -9 -- "-$app" && wait "$app"; } 2>/dev/null || app=; }
count() { wc -l <"$work/$1"; }
lost() { comm -23 <(sort -u "$work/accepted") <(sort -u "$work/done") | wc -l; }
# The runs of a job beyond its first one and those for which the library has put it back.
unexplained() { comm -23 <(sort "$work/done") <(sort -u "$work/done" | sort - "$work/repeated") | wc -l; }
say() { echo "$SECONDS s, $(count accepted) accepted, $(count "done") done: $*"; }

# await PERCENT: until so many jobs are done, or none for 40 s.
await() {
    local now before=0 since=$SECONDS
    while now=$(count "done") && ((SECONDS - since < 40)) && { ((now * 100 < jobs * $1)) || [[ $1 = 100 && $(lost) != 0 ]]; }; do
        [ "$now" = "$before" ] || before=$now since=$SECONDS
        sleep 0.1
    done
}

judge() {
    await 100
    say "$(lost) lost, $(sort "$work/done" | uniq -d | wc -l) twice; $(count repeated) put back by the library, $(unexplained) unexplained"
    grep -E 'Error|ERR' "$work/app.log" | cut -c1-140 | sort | uniq -c | sort -rn | sed 5q || true
}

cut_off() { [ ! -d "$work/r$1" ] || redis-cli -p $((resp + $1)) client kill type replica >/dev/null; }

# end SIGNAL I [stalled]: stops a server, perhaps while the others are paused.
end() {
    local others=("${pids[($2 + 1) % 3]}" "${pids[($2 + 2) % 3]}")
    [ -z "${3:-}" ] || { kill -STOP "${others[@]}" && cut_off "$2" && sleep 2; }
    { kill "-$1" "${pids[$2]}" && wait "${pids[$2]}"; } 2>/dev/null || true
    kill -CONT "${others[@]}"
    say "server $(($2 + 1)) got SIG$1"
}

# restart SIGNAL I [stalled]
restart() {
    end "$@"
    start_node "$2" "${flags[@]}" --resp "127.0.0.1:$((resp + $2))"
    pids[$2]=$!
    until curl -sf "127.0.0.1:${http[$2]}/readyz" >/dev/null; do sleep 0.2; done
}

kill_leader() {
    "${flotilla[@]}" transfer-leader "$(database_shard)" "n$(($1 + 1))" "${endpoint[@]}" >/dev/null
    restart KILL "$@"
}

# Celery's node stays up, since its plain pop would die with it. BullMQ's own node is killed.
with_flotilla() {
    local from
    start_flotilla --shards 2
    start_app "$([ "$library" = celery ] && echo $resp || echo $((resp + 1)))" plain
    await 2 && kill_leader 1
    await 10 && from=$(database_shard) && "${flotilla[@]}" remove-shard "$from" "${endpoint[@]}" >/dev/null
    until [[ $(database_shard) == [^$from] ]]; do sleep 0.2; done
    say "the database has moved"
    await 40 && kill_leader 2 stalled
    await 70 && restart TERM 1
    judge
    grep -ho 'subscribers are closed[^:]*' "$work/n1.log" | sort | uniq -c || true
    [ "$(lost) $(unexplained) $(count accepted)" = "0 0 $jobs" ]
}

with_redis() {
    local sentinel=$((resp + 3)) stalled old
    start_redis
    printf 'sentinel %s\n' "monitor flotilla 127.0.0.1 $resp 1" "down-after-milliseconds flotilla 1000" "failover-timeout flotilla 3000" \
        >"$work/conf"
    redis-server "$work/conf" --sentinel --bind 127.0.0.1 --port $sentinel >/dev/null &
    pids+=($!)
    master() { redis-cli -p $sentinel sentinel get-master-addr-by-name flotilla | tail -n 1; }
    sleep 2
    start_app "127.0.0.1:$sentinel" sentinel
    for stalled in "" stalled; do
        await 2 && old=$(master)
        end KILL $((old - resp)) "$stalled"
        until [ "$(master)" != "$old" ]; do sleep 0.2; done
        start_one_redis $((old - resp)) "$(master)"
        until_replicated "$(master)"
        await 10
    done
    judge
}

"with_$1"
