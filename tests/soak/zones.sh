#!/usr/bin/env bash
# Six nodes in three zones, which are network namespaces 2 ms apart. A zone goes down, a node dies, and three nodes join. Prints how long
# each event takes, and what clients see meanwhile. Needs /dev/net/tun, and so usually root.
#
#   tests/soak/zones.sh [RECORDS]       of 10,000 bytes each; by default 100,000
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ -z "${IN_NAMESPACE:-}" ]; then
    ./flotilla --version > /dev/null
    IN_NAMESPACE=1 exec unshare -rnpf --kill-child --mount-proc "$PWD/tests/soak/zones.sh" "$@"
fi

records=${1:-100000} replace_after=10 shards=6
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
work=$(mktemp -d)
trap 'exec 2> /dev/null; kill -9 -1; wait; rm -rf "$work"' EXIT
fail() { echo "failed: $*" >&2; tail -n 3 "$work"/*.log >&2; exit 1; }

. scripts/shared/launch-node.sh
. tests/soak/namespaces.sh 1
zone_of() { echo $((($1 - 1) % 3 + 1)); }
host_of() { echo "10.0.0.10$(zone_of "$1")"; }
start_node() {
    NETWORK_OF=${holders[$(zone_of "$1")]} launch_node "$1" "$(host_of "$1"):800$1" "$(host_of "$1"):5005$1" \
        --zone "z$(zone_of "$1")" --insecure --memory 1GiB --replace-after ${replace_after}s "${@:2}"
    pids[$1]=$!
}

endpoint=$(host_of 2):8002,$(host_of 3):8003
status_is() { curl -sf -m 2 "$(host_of 2):8002/status" | jq -e "$1" > /dev/null; }
copies() { cat "$work"/n?.log | grep -c 'gets a copy' || true; }

# until_status FILTER: waits until the status of n2 meets a condition, and says how long that took since the event.
until_status() {
    until status_is "$1"; do
        [ $((SECONDS - began)) -lt 600 ] || fail "not within ten minutes: $1"
        sleep 0.5
    done
    echo "   $((SECONDS - began)) s, $(($(copies) - copies_before)) copies"
}

bench=("${flotilla[@]}" bench --endpoint "$endpoint" --keys "$records" --value-size 10000)

# begin_event NAME: starts clients that read and write 100 records a second.
begin_event() {
    echo "== $1"
    "${bench[@]}" --no-fill --mix mixed --rate 100 --clients 16 --exactly-once --duration 1h > "$work/bench.out" 2> "$work/bench.log" &
    clients=$!
    sleep 4
    began=$SECONDS copies_before=$(copies)
}

end_event() {
    kill -TERM "$clients"
    wait "$clients" || true
    sed 's/^/   /' "$work/bench.out"
}

at_rest='.placement.survivesZone and .placement.next == [] and all(.shards[]; (.voters | length) == 3 and .leader != null)'
first=$(for i in 1 2 3 4 5 6; do echo "n$i=$(host_of $i):5005$i"; done | paste -sd ,)
for i in 1 2 3 4 5 6; do start_node $i --initial-cluster "$first" --shards $shards; done
echo "== the start"
began=$SECONDS copies_before=0
until_status "$at_rest"
"${bench[@]}" --op-timeout 30s --mix get --duration 1s --history /dev/null > /dev/null 2> "$work/fill.log" ||
    fail "the records were not written"

begin_event "nothing happens"
sleep 10
end_event

begin_event "a zone is down for twice the time after which nodes are replaced"
kill -USR1 $links
sleep $((2 * replace_after))
[ "$("${flotilla[@]}" scan --endpoint "$endpoint" --prefix bench: --keys --limit $((2 * records)) | wc -l)" -ge "$records" ] ||
    fail "keys are missing"
kill -USR2 $links
until_status "$at_rest"
[ "$(copies)" = "$copies_before" ] || fail "replicas were copied"
end_event

begin_event "a node dies; the first $replace_after s are --replace-after"
kill -9 "${pids[4]}"
until_status "$at_rest and all(.shards[].voters[]; . != \"n4\")"
end_event

begin_event "three nodes join"
for i in 7 8 9; do start_node $i --join "$(host_of 2):50052"; done
# shellcheck disable=SC2016 # The variables are those of jq.
until_status "$at_rest"' and (.nodes | length) == 8 and ([.shards[].voters[]] as $voters | .nodes | group_by(.zone)
    | all(map(.id as $id | $voters | map(select(. == $id)) | length) | max - min <= 1))'
end_event
"${flotilla[@]}" status --endpoint "$endpoint"
