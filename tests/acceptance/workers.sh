#!/usr/bin/env bash
# Walks through the README of the original customizable key-value store, every command as it stands there but for "go run
# ./cmd/worker/main.go" and "go run ./cmd/master/main.go", which are "./flotilla worker" and "./flotilla master": workers and a
# master by hand, put and get on 8080, and the demo. In a folder and a network namespace of its own, as unified.sh.
#
#   tests/acceptance/workers.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=120
logs="logs/*.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

by_hand() {
    mkdir -p logs
    start logs/w1.log "./flotilla worker 8001"
    start logs/w2.log "./flotilla worker 8002"
    start logs/w3.log "./flotilla worker 8003"
    start logs/master.log "./flotilla master -mode=chain 8000 localhost:8001 localhost:8002 localhost:8003"
    until_true "the master is ready" answers localhost:8080/readyz
    step 'curl -s "http://localhost:8080/put?key=foo&value=bar"'

    # Mode chain refuses a write if a replica was silent for 0.1 s, as happens on a busy machine. Then nothing may be stored.
    # The demo below shows that the chain takes writes.
    local stored='\{"key":"foo","value":"bar","version":"[^"]+"\}'
    if [[ $said == *'"code":"replica_unavailable"'* ]]; then
        stored='\{.*"code":"not_found"\}'
    else
        says '\{"key":"foo","version":"[^"]+"\}'
    fi
    step 'curl -s "http://localhost:8080/get?key=foo"'
    says "$stored"
    step 'curl -s -o /dev/null -D - "http://localhost:8080/get?key=foo" | tr -d "\r" | grep -i "^flotilla-" | sort'
    says 'Flotilla-Consistency: linearizable' 'Flotilla-Mode: chain'
    step './flotilla mode --endpoint http://localhost:8080'
    says 'shard 1: chain w800[123] → w800[123] → w800[123]' 'shard 2: chain w800[123] → w800[123] → w800[123]' 'shard 3: chain w800[123] → w800[123] → w800[123]'

    # The README stops all with: pkill -f "bin/worker"; pkill -f "bin/master". Where this script has no processes of its own to itself, that
    # would kill those of others, so it only lists them.
    pgrep -f "bin/worker" | grep -qx "${pids[0]}" || fail "pkill -f bin/worker does not find the workers"
    pgrep -f "bin/master" | grep -qx "${pids[3]}" || fail "pkill -f bin/master does not find the master"

    # The workers hold the cluster: a master that is started again finds it, also without one of them, and switches it to another mode.
    kill -KILL "${pids[3]}"
    start logs/master.log "./flotilla master -mode=sync 8000 localhost:8001 localhost:8002 localhost:8003"
    until_true "another master is ready" answers localhost:8080/readyz
    step 'curl -s "http://localhost:8080/get?key=foo"'
    says "$stored"
    until_true "the mode is sync" eval './flotilla mode --endpoint http://localhost:8080 | grep -c ": sync" | grep -qx 3'
    stop TERM
}

# Nodes in virtual time show what each mode does. The demos of all modes take minutes, so only the long run (scripts/soak.sh) has them.
demo() {
    local modes=(chain) mode
    [ -z "${FLOTILLA_SOAK:-}" ] || modes=(raft sync quorum async chain)
    step "./scripts/test_all_modes.sh ${modes[*]}"
    [ "$code" -eq 0 ] || fail "exit code $code"
    for mode in "${modes[@]}"; do
        grep -Eq "^$mode +ok +[^ ]" <<< "$said" || fail "its table has no line for $mode"
    done
    for pattern in '"value":"bar"' '"value":"after"' 'worker w800[1-5] dies' 'all processes have exited'; do
        grep -Eq -- "$pattern" logs/demo_chain.log || fail "run_demo.sh does not say $pattern"
    done
    for name in w1 w2 w3 w4 w5 master; do
        [ -s "logs/$name.log" ] || fail "there is no logs/$name.log"
    done
    ! answers localhost:8080/livez || fail "the master still answers"
    step "./scripts/run_demo.sh quorom"
    [ "$code" -eq 2 ] || fail "a mode that does not exist is exit code $code"
    step "./scripts/run_demo.sh --stop"
    [ "$code" -eq 0 ] && [ ! -e logs/w1.log ] || fail "it leaves logs behind"
}

if [ "${1:-}" != --inside ]; then
    needs_namespaces -n
    needs curl pgrep:procps
    apart_in_folder workers DEMO_DIR
    exit
fi

trap 'stop KILL; ./scripts/run_demo.sh --stop > /dev/null 2>&1' EXIT
by_hand
rm -rf data logs
demo
echo accepted
