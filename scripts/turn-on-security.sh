#!/usr/bin/env bash
# Turns TLS and authentication on in a running cluster of three real processes, and off again, one node after the other, as docs/operate/security.md
# says, while `flotilla bench` runs. Then the same with a node killed (-9) at each step. Fails on any client error. Takes about five
# minutes.
#
#   scripts/turn-on-security.sh
set -euo pipefail
cd "$(dirname "$0")/.."
./flotilla --version
flotilla=("$PWD/flotilla")
. scripts/shared/launch-node.sh
work=$(mktemp -d -t flotilla-security-XXXXXX)
cd "$work"
pids=(0 0 0 0) loads=()
stop_all() {
    kill -9 "${pids[@]:1}" "${loads[@]}" 2> /dev/null || true
    cd / && rm -rf "$work"
}
trap stop_all EXIT
members=n1=127.0.0.1:18651,n2=127.0.0.1:18652,n3=127.0.0.1:18653
all=127.0.0.1:18601,127.0.0.1:18602,127.0.0.1:18603
signed=(--ca certs/ca.crt --cert certs/admin.crt)

fail() {
    echo "failed: $1" >&2
    tail -n 5 n?.log >&2
    exit 1
}

# start NODE FLAG…
start() {
    local i=$1
    shift
    launch_node "$i" "127.0.0.1:1860$i" "127.0.0.1:1865$i" --initial-cluster "$members" "$@"
    pids[i]=$!
}

# ready NODE: it has a leader for each shard, and says so on a plain or an encrypted connection.
ready() {
    local url=127.0.0.1:1860$1/readyz until=$((SECONDS + 60))
    until curl -sf "http://$url" > /dev/null || curl -sf --cacert certs/ca.crt "https://$url" > /dev/null; do
        [ "$SECONDS" -lt "$until" ] || fail "n$1 is not ready"
        sleep 0.2
    done
}

# roll SIGNAL FLAG…: restarts one node after the other with these flags.
roll() {
    local signal=$1 i
    shift
    echo "   $*"
    for i in 1 2 3; do
        kill "-$signal" "${pids[i]}"
        { wait "${pids[i]}"; } 2> /dev/null || true
        start "$i" --certs "certs/n$i" "$@"
        ready "$i"
        sleep 1
    done
}

# load NAME FLAG…: clients that count every error; unload NAME stops them.
load() {
    local name=$1
    shift
    "${flotilla[@]}" bench --mix mixed --clients 8 --keys 200 --duration 10m --warm-up 0s --op-timeout 5s --exactly-once --routing any \
        --endpoint "$all" --output json "$@" > "$name.json" 2> "$name.err" &
    loads+=($!)
    eval "$name=$!"
}

unload() {
    kill -TERM "${!1}"
    wait "${!1}" || fail "the clients '$1' exited with an error: $(cat "$1.err")"
    /usr/bin/python3 - "$1.json" << 'P' || fail "the clients '$1' met errors"
import json, sys
report = json.load(open(sys.argv[1]))
errors = report.get("errors") or {}
print(f"   {report['operations']} requests, errors: {errors or 'none'}")
sys.exit(1 if errors else 0)
P
}

"${flotilla[@]}" cert ca > /dev/null
for i in 1 2 3; do
    "${flotilla[@]}" cert node "n$i" localhost 127.0.0.1 > /dev/null
    start "$i"
done
"${flotilla[@]}" cert user admin > /dev/null
for i in 1 2 3; do
    ready "$i"
done

for signal in TERM KILL; do
    echo "== there and back, each node is stopped by SIG$signal"
    load plain
    roll "$signal" --tls both --auth off
    load encrypted "${signed[@]}"
    sleep 2
    unload plain
    roll "$signal" --tls both --auth log
    roll "$signal" --tls both --auth on
    roll "$signal" --tls only --auth on
    roll "$signal" --tls both --auth on
    roll "$signal" --tls both --auth off
    load again
    sleep 2
    unload encrypted
    roll "$signal" --tls off --auth off
    unload again
done
echo "done"
