#!/usr/bin/env bash
# Three ways to build a program that needs no .NET: with the runtime included, with NativeAOT, and with NativeAOT optimized for speed.
# One warm node of each takes the same loads in turn. Prints the medians. Needs gcc and redis-tools.
#
#   bench/builds.sh [ROUNDS]        5 rounds; NO_BUILD=1 takes what is in artifacts/builds
set -euo pipefail
cd "$(dirname "$0")/.."
. bench/nodes.sh
builds=(runtime native native-speed)
loads=(SET GET pipelined-SET pipelined-GET ZADD script gRPC-put)
value=$(printf '%0100d' 0)

publish() {
    dotnet publish src/Flotilla.Cli -c Release --use-current-runtime --self-contained -v q -nologo -p:RunAnalyzers=false \
        -p:PackAsTool=false -o "artifacts/builds/$1" "${@:2}" >&2
}

redis() { redis-benchmark -p $((18431 + node)) -r 100000 -n "$@" > /dev/null && echo "$1"; }

calls() { curl -s "http://127.0.0.1:${http[node]}/metrics" | awk '/^flotilla_calls_total/ { sum += $NF } END { printf "%.0f", sum }'; }

ticks() { awk '{ print $14 + $15 }' "/proc/${pids[node]}/stat"; }

# send LOAD: prints the number of its requests.
send() {
    local before
    case $1 in
        SET) redis 40000 set key:__rand_int__ "$value" ;;
        GET) redis 80000 get key:__rand_int__ ;;
        pipelined-SET) redis 160000 -P 32 set key:__rand_int__ "$value" ;;
        pipelined-GET) redis 480000 -P 32 get key:__rand_int__ ;;
        ZADD) redis 20000 zadd scores __rand_int__ member:__rand_int__ ;;
        script) redis 20000 eval 'return redis.call("incr", KEYS[1])' 1 count:__rand_int__ ;;
        gRPC-put)
            before=$(calls)
            artifacts/builds/native/flotilla bench --transport grpc --keys 100000 --warm-up 0s --duration 1s \
                --endpoint "127.0.0.1:${http[node]}" > /dev/null 2>&1
            echo $(($(calls) - before))
            ;;
    esac
}

# A line for each load and build: requests a second, and microseconds of the node's processor time for each.
round() {
    local load node before began requests
    for load in "${loads[@]}"; do
        for node in "${!builds[@]}"; do
            before=$(ticks) began=$EPOCHREALTIME
            requests=$(send "$load")
            awk "BEGIN { print \"$load\", $node, $requests / ($EPOCHREALTIME - $began), ($(ticks) - $before) * 10000 / $requests }"
        done
    done
}

# median LOAD NODE COLUMN
median() { grep "^$1 $2 " "$work/rounds" | cut -d' ' -f"$3" | sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

if [ -z "${NO_BUILD:-}" ]; then
    native=(-p:PublishAot=true -p:MachineCode=false -p:IlcTreatWarningsAsErrors=false)
    publish runtime
    publish native "${native[@]}"
    publish native-speed "${native[@]}" -p:OptimizationPreference=Speed
fi

for node in "${!builds[@]}"; do
    flotilla=("artifacts/builds/${builds[node]}/flotilla")
    began=$EPOCHREALTIME
    start_node "$node" --resp "127.0.0.1:$((18431 + node))"
    timeout 60 sh -c "until curl -sf http://127.0.0.1:${http[node]}/readyz; do sleep 0.05; done" > /dev/null
    printf '%-14s ready after %.2f s, with %d MiB\n' "${builds[node]}" "$(bc <<< "$EPOCHREALTIME - $began")" "$(rss "$node")"
done

for _ in 1 2 3; do round > /dev/null; done
for _ in $(seq "${1:-5}"); do round; done > "$work/rounds"

printf '\n%-14s%21s%21s%21s\n' "" "${builds[@]}"
for load in "${loads[@]}"; do
    printf '%-14s' "$load"
    for node in "${!builds[@]}"; do printf '%10.0f/s %5.1f µs' "$(median "$load" "$node" 3)" "$(median "$load" "$node" 4)"; done
    echo
done
