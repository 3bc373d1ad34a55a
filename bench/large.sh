#!/usr/bin/env bash
# Ten times as much data as --memory, in values of 1 KiB. It needs 25 GB of disk. STRIDE=1 writes in key order, which is faster.
#
#   bench/large.sh node [RECORDS]      one node with 512 MiB: load, reads, three overwrites, delete (5,000,000: 40 minutes)
#   bench/large.sh cluster [RECORDS]   three with 256 MiB, under clients: backup, new replica, new shard; then a restore (2,500,000)
set -euo pipefail
cd "$(dirname "$0")/.."
[[ ${1:-} =~ ^(node|cluster)$ ]] || { echo "usage: bench/large.sh node|cluster [RECORDS]" >&2; exit 2; }
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
dotnet build -c Release -v q -nologo bench/Flotilla.Bench >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh
. bench/records.sh

# step NAME COMMAND...
step() {
    local name=$1 began=$SECONDS
    shift
    echo "$name: $("$@"), in $((SECONDS - began)) s; $(metric flotilla_elections_won_total) elections won so far"
    show_nodes
}

read_back() {
    "${flotilla[@]}" scan --prefix key: "${endpoint[@]}" |
        awk '$1 == sprintf("key:%014d", NR - 1) && length($2) == 1024 && substr($2, 1011) == substr($1, 5) { right++ }
            END { print right + 0 " of " NR " are right" }'
}

# gets NAME KEY RANGE: after a first run, which fills the cache.
gets() { measure "" 400000 -r "$3" get "$2" >/dev/null && measure "$1" 400000 -r "$3" get "$2"; }

node() {
    local round
    start_alone --memory 512MiB
    each_record set $((records / 100)) 1024 >/dev/null
    gets "GET, all in memory" "$any" $((records / 100))
    step load each_record set "$records" 1024
    step "read back" read_back
    gets "GET of a hot hundredth" "$hot" $((records / 100))
    redis-benchmark -p $resp -q -l -c 4 -r "$records" get "$any" >/dev/null &
    measure "the same beside 4 cold readers" 400000 -r $((records / 100)) get "$hot"
    kill $!
    gets "GET of any record" "$any" "$records"
    stop_nodes
    dotnet bench/Flotilla.Bench/bin/Release/net10.0/Flotilla.Bench.dll records "$work/n1/records"
    start_alone --memory 512MiB
    for round in 1 2 3; do step "overwrite $round" each_record set "$records" 1024; done
    step delete each_record del "$records"
    step "a minute later" sh -c "sleep 60; redis-cli -p $resp dbsize"
}

# beside NAME COMMAND...: the rate of 16 clients, which read and write records of their own, before and during a command.
beside() {
    local name=$1 before
    shift
    before=$(rate_during sleep 15)
    step "$name, with clients at $before before" rate_during "$@"
}

rate_during() {
    local calls began=$EPOCHREALTIME
    calls=$(metric flotilla_calls_total)
    "$@" 2>&1 | tail -n 1 >&2
    echo "$(echo "($(metric flotilla_calls_total) - $calls) / ($EPOCHREALTIME - $began)" | bc) a second"
}

keys_of_third() { curl -s "http://127.0.0.1:${http[2]}/metrics" | awk '/^flotilla_shard_keys/ { n += $NF } END { printf "%.0f", n }'; }

until_replicated() { until [ "$(keys_of_third)" -ge "$records" ]; do sleep 1; done; }

until_moved() {
    local still=0
    while [ $still -lt 5 ]; do
        sleep 1
        if curl -s "http://127.0.0.1:${http[0]}/config" | grep -q '"moves":\[{'; then still=0; else still=$((still + 1)); fi
    done
}

cluster() {
    local clients members="n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]}" before
    start_node 0 --memory 256MiB --initial-cluster "$members" --resp "127.0.0.1:$resp"
    start_node 1 --memory 256MiB --initial-cluster "$members"
    until_serving "$EPOCHREALTIME" >/dev/null
    step "load of two nodes" each_record set "$records" 1024
    "${flotilla[@]}" bench --mix mixed --clients 16 --routing any --duration 1h "${endpoint[@]}" >"$work/clients" 2>&1 &
    clients=$!
    sleep 30
    before=$(rate_during sleep 15)
    start_node 2 --memory 256MiB --join "127.0.0.1:${rpc[0]}"
    step "a third node, with clients at $before before" rate_during until_replicated
    sleep 15
    beside backup "${flotilla[@]}" backup "$work/backup" "${endpoint[@]}"
    beside "the first minute of a new shard" sh -c "curl -s 'http://127.0.0.1:${http[0]}/addshard?shardID=4'; sleep 60"
    kill "$clients"
    wait "$clients" || true
    grep -v ' ops ' "$work/clients"
    step "the rest of its slots, without clients" until_moved
    step "read back" read_back
    stop_nodes
    rm -rf "$work"/n?
    start_nodes 3 --memory 256MiB
    until_serving "$EPOCHREALTIME" >/dev/null
    step restore "${flotilla[@]}" restore --force "$work/backup" "${endpoint[@]}"
    step "read back" read_back
}

[ "$1" = node ] && records=${2:-5000000} || records=${2:-2500000}
"$1"
