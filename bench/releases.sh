#!/usr/bin/env bash
# An earlier release and this build in turn, as one node with records of 18 + 100 bytes that fit into memory.
#
#   bench/releases.sh speed EARLIER/flotilla.dll [ROUNDS]    processor time of requests, with a million records (3 rounds)
#   bench/releases.sh start EARLIER/flotilla.dll [RECORDS]   the time until it serves, after a kill and a stop (10,000,000)
#
# scripts/upgrade.sh COMMIT builds a release below artifacts/releases.
set -euo pipefail
[[ ${1:-} =~ ^(speed|start)$ && -f ${2:-} ]] || { echo "usage: bench/releases.sh speed|start EARLIER/flotilla.dll [NUMBER]" >&2; exit 2; }
declare -A programs=([earlier]=$(realpath "$2") [this]=src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
cd "$(dirname "$0")/.."
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
. bench/nodes.sh
. bench/records.sh
value=$(printf '%0100d' 0)

begin() {
    stop_nodes
    rm -rf "$work/n1"
    flotilla=(dotnet "${programs[$1]}")
    start_alone
}

grpc_puts() { dotnet "${programs[this]}" bench --transport grpc --keys 1000000 --warm-up 0s --duration "$1" "${endpoint[@]}" >/dev/null 2>&1; }

speed() {
    local before calls
    begin "$1"
    each_record set 1000000 100 >/dev/null
    measure "$1: pipelined SET" 2000000 -P 32 -r 1000000 set "$any" "$value"
    measure "$1: SET" 600000 -r 1000000 set "$any" "$value"
    measure "" 200000 -r 1000000 get "$any" >/dev/null
    measure "$1: GET" 600000 -r 1000000 get "$any"
    grpc_puts 5s
    before=$(ticks) calls=$(metric flotilla_calls_total)
    grpc_puts 12s
    echo "$1: gRPC put, processor $(echo "scale=1; ($(ticks) - $before) * 10000 / ($(metric flotilla_calls_total) - $calls)" | bc) µs"
}

start() {
    begin "$1"
    printf '%s: empty %s s; ' "$1" "$took"
    each_record set "$2" 100 >/dev/null
    stop_nodes
    start_alone
    printf 'with %d records %s s after a kill, ' "$2" "$took"
    kill "${pids[0]}" && wait "${pids[0]}"
    pids=()
    start_alone
    echo "$took s after a stop"
}

if [ "$1" = speed ]; then
    for _ in $(seq "${3:-3}"); do speed earlier && speed this; done
else
    for records in $((${3:-10000000} / 10)) "${3:-10000000}"; do start earlier "$records" && start this "$records"; done
fi
