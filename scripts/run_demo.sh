#!/usr/bin/env bash
# Five workers, a master that makes a cluster of them, a write and a read, a worker that dies, and what the mode does then.
#
#   scripts/run_demo.sh [raft|sync|chain|quorum|async] [--keep]     default chain; --keep leaves the cluster running,
#                                                                   to watch it in the console
#   scripts/run_demo.sh --stop                                      stops what an earlier run has left, and removes its data and logs
#
# Workers: localhost:8001-8005 (HTTP on 18001-18005), logs in logs/w1.log ... w5.log. Master: HTTP on localhost:8080, log in
# logs/master.log. Elsewhere with DEMO_DIR (the folder of logs/ and data/; that of ./flotilla if it is not set). If the mode does
# not do what it promises the exit code is 1; else the last line but one, "shown: …", says what was seen.
# In sync and chain a dead worker is taken out of the in-sync set after DEMO_HEAL_AFTER (8s). scripts/test_all_modes.sh runs
# this for every mode.
set -euo pipefail

root=$(readlink -f -- "$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")/..")
dir=${DEMO_DIR:-$root}
timeout_s=240
heal_after=${DEMO_HEAL_AFTER:-8s}
mode=chain
keep=
pids=logs/demo.pids

usage() {
    sed -n '2,10s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
    exit 2
}

. "$root/scripts/shared/processes.sh"

start() {
    local name=$1 pid
    shift
    setsid -- "$root/flotilla" "$@" >> "logs/$name.log" 2>&1 < /dev/null &
    pid=$!
    disown "$pid"
    echo "$name $pid $(began "$pid")" >> "$pids"
}

end_all() {
    local name pid tries
    for name in master w1 w2 w3 w4 w5; do
        ! pid=$(running "$name") || { kill -TERM "$pid" && kill -CONT "$pid"; } 2> /dev/null || true
    done
    for name in master w1 w2 w3 w4 w5; do
        for ((tries = 0; tries < 150; tries++)); do
            running "$name" > /dev/null || break
            sleep 0.1
        done
        ! pid=$(running "$name") || kill -KILL "$pid" 2> /dev/null || true
    done
    rm -rf "$pids" data/worker_800{1,2,3,4,5}
}

fail() {
    echo "run_demo.sh: $1" >&2
    local name
    for name in master w1 w2 w3 w4 w5; do
        [ ! -s "logs/$name.log" ] || { echo "the end of logs/$name.log:" >&2; tail -n 5 "logs/$name.log" | sed 's/^/  /' >&2; }
    done
    end_all
    exit 1
}

until_true() {
    local what=$1 until=$((SECONDS + timeout_s))
    shift
    until "$@"; do
        running master > /dev/null || fail "the master has exited"
        [ "$SECONDS" -lt "$until" ] || fail "not within $timeout_s s: $what"
        sleep 0.2
    done
}

# ask URL [SECONDS]: the answer is in $said, its status in $status.
ask() {
    said=$(curl -sg -m "${2:-10}" -w '\n%{http_code}' "$1") || true
    status=${said##*$'\n'} said=${said%$'\n'*}
}

answers() {
    ask "$1"
    [ "$status" = 200 ]
}

show() {
    echo "% curl \"$1\""
    until_true "$1 is answered" answers "$1"
    echo "$said"
}

# Every shard has a leader and its three replicas in the mode of the demo.
is_whole() {
    ask localhost:8080/config
    [ "$status" = 200 ] && [ "$(grep -o "\"state\":\"active\",\"mode\":\"$mode\",\"leader\":\"w800[1-5]\"" <<< "$said" | wc -l)" -eq 5 ]
}

# Which workers hold foo's shard: $leader and two $others.
find_replicas() {
    local record voter voters
    ask localhost:8080/config
    others=()
    while read -r record; do
        # Slot 12182 is foo's, as CLUSTER KEYSLOT says.
        if grep -o '\[[0-9]*,[0-9]*\]' <<< "$record" | tr -d '[]' | awk -F, '$1 <= 12182 && 12182 <= $2 { found = 1 } END { exit !found }' && [[ $record =~ \"leader\":\"(w800[1-5])\" ]]; then
            leader=${BASH_REMATCH[1]}
            [[ $record =~ \"voters\":\[([^]]*)\] ]] && voters=${BASH_REMATCH[1]}
            for voter in ${voters//[,\"]/ }; do
                [ "$voter" = "$leader" ] || others+=("$voter")
            done
        fi
    done <<< "$(grep -o '{"id":[0-9]*,"state":[^{}]*' <<< "$said")"
    [ ${#others[@]} -eq 2 ]
}

pid_of() {
    running "w${1#w800}" || fail "$1 does not run"
}

# dies WORKER WHAT: as by kill -9.
dies() {
    echo "== worker $1 dies: $2"
    kill -KILL "$(pid_of "$1")"
}

comes_back() {
    echo "== $1 comes back by its line"
    start "w${1#w800}" worker "${1#w}" --heal-after "$heal_after"
}

write_is_done() {
    ask "localhost:8080/put?key=foo&value=after"
    [ "$status" = 200 ]
}

milliseconds() {
    echo $(($(date +%s%N) / 1000000))
}

show_raft() {
    local began
    dies "$leader" "it leads the shard that holds foo"
    began=$(milliseconds)
    until_true "a write is done" write_is_done
    shown="the leader of foo's shard died, and a write of foo was done $(($(milliseconds) - began)) ms later"
    show "localhost:8080/get?key=foo"
    comes_back "$leader"
}

# In sync and chain; what is under way as it dies waits for it, what comes later is refused at once.
show_strict() {
    local victim=${others[0]} began
    dies "$victim" "it holds foo, of which $leader leads"
    began=$(milliseconds)
    is_refused_or_done() {
        ask "localhost:8080/put?key=foo&value=after" 1
        [ "$status" = 200 ] || { [ "$status" = 503 ] && [[ $said == *replica_unavailable* && $said == *"$victim"* ]]; }
    }
    until_true "a write is refused in the name of $victim" is_refused_or_done
    [ "$status" = 503 ] || fail "the write was not refused, but waited until the replica was taken out of the in-sync set: $said"
    echo "$said"
    ask "localhost:8080/put?key={foo}new&value=x" 1
    if [ "$status" = 503 ]; then
        ask "localhost:8080/get?key={foo}new"
        [ "$status" = 404 ] || fail "a refused write was done: $said"
    fi
    until_true "a write is done" write_is_done
    shown="without a replica writes were refused with 503 replica_unavailable, which named it, and nothing was written; $(($(milliseconds) - began)) ms after its death writes went on (--heal-after $heal_after)"
    show "localhost:8080/get?key=foo"
    "$root/flotilla" mode --endpoint http://localhost:8080
    comes_back "$victim"
    until_true "nobody is out of sync" eval '! "$root/flotilla" mode --endpoint http://localhost:8080 2> /dev/null | grep -q "out of sync"'
    "$root/flotilla" mode --endpoint http://localhost:8080
}

show_quorum() {
    local log=logs/demo_bench.log report=logs/demo_bench.json load pause
    echo "% ./flotilla bench --mix put --clients 8 --routing any --endpoint http://localhost:8080 &"
    "$root/flotilla" bench --mix put --clients 8 --keys 2000 --warm-up 8s --duration 6s --op-timeout 5s --routing any --endpoint http://localhost:8080 --output json > "$report" 2> "$log" &
    load=$!
    until_true "two seconds of writes are behind us" grep -q "^ *2\.[0-9] s" "$log"
    dies "$leader" "it leads the shard that holds foo, and has replicas of two others"
    wait "$load" || fail "the writers failed: $(tail -n 3 "$log")"
    cat "$log"
    grep -Eq '"errors": *\{\}' "$report" || fail "writes failed: $(tr -d '\n' < "$report" | grep -o '"errors":[^}]*}')"
    pause=$(tr -d ' \n' < "$report" | grep -o '"writeGapsByShard":\[.*\],"clientCpu' | grep -o '"milliseconds":[0-9.]*' | cut -d: -f2 | sort -g | tail -n 1)
    shown="a replica of three shards died under 8 writers: none of $(grep -o '"operations": *[0-9]*' "$report" | head -n 1 | tr -dc 0-9) writes failed, and no shard was without one for longer than $pause ms"
    rm -f "$log" "$report"
    until_true "a write is done" write_is_done
    show "localhost:8080/get?key=foo"
    comes_back "$leader"
}

# at WORKER: where it serves HTTP.
at() {
    echo "localhost:$((${1#w} + 10000))"
}

# does URL: it must work at the first attempt, and say that it comes from one replica alone.
does() {
    local all
    echo "% curl \"$1\""
    all=$(curl -sgi -m 30 "$1" | tr -d '\r') || true
    said=${all##*$'\n\n'}
    grep -Eiq '^HTTP/1.1 200' <<< "$all" || fail "it failed: $said"
    grep -Eiq '^Flotilla-Consistency: stale' <<< "$all" || fail "it does not say how far it may be believed: $all"
    echo "$said"
}

# agree: every replica of foo's shard says the same of both keys.
agree() {
    local key values worker
    for key in foo "{foo}other"; do
        values=$(for worker in "$leader" "${others[@]}"; do curl -sg -m 2 "$(at "$worker")/get?key=$key" | grep -o '"value":"[^"]*","version":"[^"]*"'; done)
        [ "$(wc -l <<< "$values")" -eq 3 ] && [ "$(sort -u <<< "$values" | wc -l)" -eq 1 ] || return 1
        agreed+="$key at each of $leader ${others[*]}: ${values%%$'\n'*}"$'\n'
    done
}

# Simulates a network partition: pauses two replicas, so that the third can't reach them. Then it swaps the sides.
show_async() {
    local alone=${others[0]}
    local side=("$leader" "${others[1]}")
    until_true "every replica has foo" eval '[ "$(for worker in "$leader" "${others[@]}"; do curl -s -m 2 "$(at "$worker")/get?key=foo"; done | grep -o "\"value\":\"bar\"" | wc -l)" -eq 3 ]'
    echo "== ${side[*]} are paused (SIGSTOP): $alone is alone with foo"
    for worker in "${side[@]}"; do kill -STOP "$(pid_of "$worker")"; done
    does "$(at "$alone")/put?key=foo&value=after"
    does "$(at "$alone")/get?key=foo"
    [[ $said == *'"value":"after"'* ]] || fail "it does not see its own write: $said"
    echo "== $alone is paused, and the others resume"
    kill -STOP "$(pid_of "$alone")"
    for worker in "${side[@]}"; do kill -CONT "$(pid_of "$worker")"; done
    does "$(at "${side[0]}")/put?key={foo}other&value=other"
    does "$(at "${side[1]}")/get?key=foo"
    echo "== all replicas run again"
    kill -CONT "$(pid_of "$alone")"
    until_true "all three say the same" eval 'agreed=""; agree'
    printf '%s' "$agreed"
    shown="both sides of a partition (one replica, and the other two) served reads and writes, and afterwards all three agreed on both writes"
}

for argument in "$@"; do
    case $argument in
        raft | sync | chain | quorum | async) mode=$argument ;;
        --keep) keep=1 ;;
        --stop)
            cd "$dir"
            end_all
            rm -f logs/w{1,2,3,4,5}.log logs/master.log logs/demo_*.log
            echo "stopped; data and logs of the demo are removed"
            exit 0
            ;;
        *) usage ;;
    esac
done

mkdir -p "$dir/logs"
cd "$dir"
for name in master w1 w2 w3 w4 w5; do
    ! running "$name" > /dev/null || { echo "run_demo.sh: it runs already: scripts/run_demo.sh --stop stops it" >&2; exit 1; }
done
for port in 8080 8001 8002 8003 8004 8005 18001 18002 18003 18004 18005; do
    ! (exec 3<> "/dev/tcp/localhost/$port") 2> /dev/null || { echo "run_demo.sh: port $port is in use (ss -ltnp 'sport = :$port' tells by whom). Nothing was started." >&2; exit 1; }
done

# Settings of the caller's commands are none of the nodes'.
for variable in "${!FLOTILLA_@}"; do
    [ "$variable" = FLOTILLA_POLLER ] || unset "$variable"
done

"$root/flotilla" --version > /dev/null # Builds, if need be: once, and with its messages here.
rm -rf "$pids" logs/w{1,2,3,4,5}.log logs/master.log data/worker_800{1,2,3,4,5}
trap 'fail interrupted' INT TERM
echo "The console, to watch in a browser: http://localhost:8080${keep:+, until scripts/run_demo.sh --stop}"
echo "== five workers and a master, mode $mode"
for i in 1 2 3 4 5; do
    echo "% ./flotilla worker 800$i --heal-after $heal_after &"
    start "w$i" worker "800$i" --heal-after "$heal_after"
done
echo "% ./flotilla master -mode=$mode 8000 localhost:8001 localhost:8002 localhost:8003 localhost:8004 localhost:8005 &"
start master master "-mode=$mode" 8000 localhost:8001 localhost:8002 localhost:8003 localhost:8004 localhost:8005
until_true "five shards have leaders" is_whole
"$root/flotilla" mode "$mode" --endpoint http://localhost:8080 2> /dev/null || fail "not every shard is open in mode $mode"
"$root/flotilla" mode --endpoint http://localhost:8080

echo "== a write and a read"
show "localhost:8080/put?key=foo&value=bar"
show "localhost:8080/get?key=foo"
until_true "foo's shard has three replicas" find_replicas

shown=""
case $mode in
    raft) show_raft ;;
    sync | chain) show_strict ;;
    quorum) show_quorum ;;
    async) show_async ;;
esac
echo "shown: $shown"
if [ -n "$keep" ]; then
    echo "it runs: http://localhost:8080; scripts/run_demo.sh --stop stops it"
else
    end_all
    echo "all processes have exited, and their data is removed; logs are in $dir/logs"
fi
