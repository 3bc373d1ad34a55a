#!/usr/bin/env bash
# Moves a Redis that is in use to three nodes, by the steps of docs/clients/from-redis.md. NO_BUILD=1 uses the last build.
#
#   tests/soak/from-redis.sh keys [KEYS]   a million keys under 2,000 writes a second; the pause may be a tenth of the time of the copy
#   tests/soak/from-redis.sh hangfire      a running Hangfire application; every job that it has enqueued must run
#   tests/soak/from-redis.sh named         the same in database 0 and with a prefix without braces, which needs a named database
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ $* =~ ^(keys(\ [0-9]+)?|hangfire|named)$ ]] || { sed -n 's/^#   //p' tests/soak/from-redis.sh >&2; exit 2; }
. scripts/shared/needs.sh
needs bc curl python3 redis-server redis-cli:redis-server
[ -n "${NO_BUILD:-}" ] || ./flotilla --version > /dev/null
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431 sentinel=18441 redis=18451
export FLOTILLA_ENDPOINT=127.0.0.1:${http[0]}
node_flags=() copy_flags=() hangfire_storage=(2 '{hangfire}:')
if [ "$1" = named ]; then
    node_flags=(--resp-database shop) copy_flags=(--into-database shop) hangfire_storage=(0 myapp:)
fi

# wait_for WHAT COMMAND…: waits for five minutes at most.
wait_for() {
    local give_up=$((SECONDS + 300))
    until "${@:2}"; do
        [ $SECONDS -lt $give_up ] || { echo "not within five minutes: $1" >&2; tail "$work"/*.log >&2; exit 1; }
        sleep 0.2
    done
}

has_lines() { [ "$(wc -l < "$2")" -ge "$1" ]; }
redis_serves() { redis-cli -p $redis ping > /dev/null 2>&1; }

start_servers() {
    local i cluster=n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}
    for i in 0 1 2; do
        start_node $i --initial-cluster "$cluster" --resp "127.0.0.1:$((resp + i))" --resp-sentinel "127.0.0.1:$((sentinel + i))" \
            "${node_flags[@]}"
    done
    redis-server --port $redis --bind 127.0.0.1 --dir "$work" --save "" > "$work/redis.log" &
    pids+=($!)
    wait_for "Redis serves" redis_serves
    until_serving "$EPOCHREALTIME" > /dev/null

    # The copy needs an empty cluster.
    curl -fsS -X DELETE "http://$FLOTILLA_ENDPOINT/kv/probe-{a,b,c,d,e,f}" > /dev/null
}

# Steps 1 and 2. Job control keeps SIGINT enabled for a command in the background.
follow() {
    set -m
    "${flotilla[@]}" copy-redis redis://127.0.0.1:$redis --follow "${copy_flags[@]}" 2> "$work/follow.log" &
    follower=$!
    set +m
    pids+=("$follower")
    wait_for "it catches up" grep -q "caught up" "$work/follow.log"
    wait_for "it shows its lag" grep -q "^following" "$work/follow.log"
}

# switch_over WRITER: steps 3 and 4. Sets pause.
switch_over() {
    local began=$EPOCHREALTIME status=0
    kill "$1"
    wait "$1"
    kill -INT $follower
    wait $follower || status=$?
    pause=$(echo "$EPOCHREALTIME - $began" | bc)
    grep -v ' records ' "$work/follow.log"
    printf 'from stopping the writers to the verdict: %.2f s\n' "$pause"
    return $status
}

move_keys() {
    local writer copy
    start_servers
    python3 tests/soak/from-redis/keys.py fill $redis "$1"
    python3 tests/soak/from-redis/keys.py write $redis "$1" &
    writer=$!
    pids+=("$writer")
    follow
    switch_over $writer
    copy=$(sed -nE 's/^copied .* in ([0-9.]+) s$/\1/p' "$work/follow.log")
    printf 'the pause is %.1f %% of the copy, without its comparison\n' "$(echo "100 * $pause / $copy" | bc -l)"
    "${flotilla[@]}" copy-redis redis://127.0.0.1:$redis --compare-only 2> /dev/null
    [ "$(echo "10 * $pause <= $copy" | bc)" = 1 ]
}

# start_hangfire CONNECTION JOBS: sets app.
start_hangfire() {
    dotnet artifacts/hangfire/hangfire.dll "$1" "$work" "$2" "${hangfire_storage[@]}" >> "$work/hangfire.log" 2>&1 &
    app=$!
    pids+=("$app")
}

unfinished_jobs() { comm -23 <(sort -u "$work/enqueued") <(sort -u "$work/done") | wc -l; }
all_jobs_ran() { [ "$(unfinished_jobs)" = 0 ]; }
recurring_job_ran() { [ -s "$work/recurring" ]; }

move_hangfire() {
    # Outside the repository, because its settings for projects do not suit a single file.
    cp tests/soak/from-redis/hangfire.cs "$work"
    dotnet build "$work/hangfire.cs" -o "$PWD/artifacts/hangfire" -v quiet -p:PublishAot=false --disable-build-servers >&2
    start_servers
    touch "$work/enqueued" "$work/done"
    start_hangfire 127.0.0.1:$redis enqueue
    wait_for "jobs run on Redis" has_lines 200 "$work/done"
    follow
    switch_over $app
    echo "$(wc -l < "$work/enqueued") jobs were enqueued in Redis, and $(unfinished_jobs) of them have not run"
    if all_jobs_ran; then
        echo "no job was left to move" >&2
        return 1
    fi

    # Step 5.
    redis-cli -p $redis shutdown nosave
    : > "$work/recurring"
    local sentinels=127.0.0.1:$sentinel,127.0.0.1:$((sentinel + 1)),127.0.0.1:$((sentinel + 2))
    start_hangfire "$sentinels,serviceName=flotilla,abortConnect=false" work
    wait_for "all jobs run" all_jobs_ran
    wait_for "the recurring job runs on Flotilla" recurring_job_ran
    echo "on Flotilla, all of them have run, and so has the recurring job; $(sort "$work/done" | uniq -d | wc -l) jobs ran twice"
}

if [ "$1" = keys ]; then move_keys "${2:-1000000}"; else move_hangfire; fi
