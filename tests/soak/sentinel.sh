#!/usr/bin/env bash
# A library that is configured for Sentinel works at full speed, while its node is killed, frozen, and partitioned from the other nodes.
# Prints after how many seconds it goes on. Needs what jobs.sh and zones.sh need.
#
#   tests/soak/sentinel.sh bullmq|celery|stackexchange
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/shared/needs.sh
case ${1:-} in
    bullmq)
        node -e 'require("bullmq"); require("ioredis")' 2> /dev/null || skip BullMQ "npm install bullmq ioredis, and set NODE_PATH"
        program=(node tests/soak/jobs/bullmq.js) ;;
    celery)
        "${PYTHON:-python3}" -c 'import celery, redis' 2> /dev/null || skip Celery "pip install celery redis, and set PYTHON"
        program=("${PYTHON:-python3}" tests/soak/jobs/tasks.py) ;;
    stackexchange)
        program=(dotnet artifacts/counter/counter.dll) ;;
    *) sed -n 's/^#   //p' tests/soak/sentinel.sh >&2; exit 2 ;;
esac
if [ -z "${IN_NAMESPACE:-}" ]; then
    ./flotilla --version > /dev/null
    if [ "$1" = stackexchange ]; then
        # From a copy, so that the settings of this repository do not apply.
        copy=$(mktemp -d)
        cp tests/soak/jobs/counter.cs "$copy"
        dotnet build "$copy/counter.cs" -o "$PWD/artifacts/counter" -v quiet -p:PublishAot=false --disable-build-servers >&2
        rm -r "$copy"
    fi
    IN_NAMESPACE=1 exec unshare -rnpf --kill-child --mount-proc "$PWD/tests/soak/sentinel.sh" "$@"
fi

timeout_s=30
work=$(mktemp -d)
trap 'exec 2> /dev/null; kill -9 -1; wait; rm -rf "$work"' EXIT
fail() { echo "failed: $*" >&2; tail -n 8 "$work/app.log" | cut -c1-200 >&2; exit 1; }
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. scripts/shared/launch-node.sh
. tests/soak/namespaces.sh 2

start_node() {
    NETWORK_OF=${holders[$1]} launch_node "$1" "10.0.0.10$1:8001" "10.0.0.10$1:50051" \
        --resp "10.0.0.10$1:6379" --resp-sentinel "10.0.0.10$1:26379" --resp-database app --insecure --memory 2GiB \
        --initial-cluster n1=10.0.0.101:50051,n2=10.0.0.102:50051,n3=10.0.0.103:50051
    pids[$1]=$!
}

count() { wc -l < "$work/$1"; }

# goes_on EVENT [JOBS]: waits until the library has added 100 jobs, and done as many or JOBS. What it had under way does not count.
goes_on() {
    local began=$EPOCHREALTIME until=$((SECONDS + timeout_s)) to_do=${2:-100} accepted finished
    sleep 0.5
    accepted=$(count accepted) finished=$(count "done")
    until (($(count accepted) >= accepted + 100 && $(count "done") >= finished + to_do)); do
        ((SECONDS < until)) || fail "$1: it does not go on within $timeout_s s"
        sleep 0.1
    done
    printf '%-28s %.1f s\n' "$1" "$(bc <<< "$EPOCHREALTIME - $began")"
}

# is_back: waits until all nodes name n2, and the library has had time to follow.
is_back() {
    local until=$((SECONDS + 60)) node
    for node in 1 2 3; do
        until [[ $(redis-cli -h "10.0.0.10$node" -p 26379 sentinel get-master-addr-by-name flotilla 2>&1) = 10.0.0.102* ]]; do
            ((SECONDS < until)) || fail "n$node does not name n2"
            sleep 0.2
        done
    done
    sleep 3
}

# Some libraries stay with their node as long as it serves. So each fault meets a new process, whose node is n2.
start_app() {
    [ -z "${app:-}" ] || { kill -9 -- "-$app" && wait "$app"; } 2> /dev/null || true
    is_back
    setsid "${program[@]}" 100000000 "$work" 10.0.0.101:26379,10.0.0.102:26379,10.0.0.103:26379 sentinel &> "$work/app.log" &
    app=$!
    goes_on "the library starts" > /dev/null
    sleep 2
}

touch "$work"/{accepted,done,repeated,app.log}
for node in 1 2 3; do start_node $node; done

start_app
{ kill -9 "${pids[2]}" && wait "${pids[2]}"; } 2> /dev/null || true
goes_on "its node is killed"
start_node 2
is_back
goes_on "that node has returned"

start_app
kill -STOP "${pids[2]}"
if [ "$1" = celery ]; then
    # An idle worker waits for the answer to BRPOP without a timeout, at a frozen Redis too. So only the producer is sure to go on.
    goes_on "its node is frozen" 0
else
    goes_on "its node is frozen"
fi
kill -CONT "${pids[2]}"
goes_on "that node runs again"

start_app
kill -HUP "$links"
goes_on "its node is partitioned"
