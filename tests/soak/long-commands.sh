#!/usr/bin/env bash
# Sends the longest commands to many shards of one small node at once, each for a list of 12 MB that is on the disk.
# Some are refused, or time out. Fails if the node exits, or does not serve afterwards.
#
#   tests/soak/long-commands.sh [LISTS [MEMORY]]   default: 24 and 128MiB. NO_BUILD=1 uses the last build. Needs redis-tools.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431 lists=${1:-24}

# at_once NAME COMMANDS: one client for each list, with its key in place of @. Counts their last replies.
at_once() {
    local i began=$SECONDS
    for ((i = 0; i < lists; i++)); do
        redis-cli -p $resp --no-raw <<<"${2//@/\{$i\}}" 2>&1 | grep -v '^([0-9.]*s)$' | tail -n 1 | cut -c1-40 &
    done | sort | uniq -c
    for ((i = 0; i < lists; i++)); do
        until [ "$(redis-cli -p $resp set "{$i}copy" x)" = OK ]; do
            if ! kill -0 "${pids[0]}" || ((SECONDS - began > 40)); then tail -n 20 "$work/n1.log" && exit 1; fi
            sleep 0.1
        done
    done
    echo "$1: $((SECONDS - began)) s, peak $(peak 0) MiB"
}

start_nodes 1 --shards $((2 * lists)) --memory "${2:-128MiB}" --resp 127.0.0.1:$resp
until_serving "$EPOCHREALTIME" >/dev/null
mapfile -t items < <(seq -f %04000g 100)
for ((i = 0; i < lists; i++)); do redis-cli -p $resp -r 30 rpush "{$i}" "${items[@]}" | tail -n 1; done | sort | uniq -c

at_once reads 'LPOS @ none'
at_once writes 'LREM @ 0 none'
at_once copies 'COPY @ @copy REPLACE'
at_once scripts "EVAL \"return redis.call('lrem', KEYS[1], 0, 'none')\" 1 @"
at_once "transactions that write much" "$(echo MULTI && seq -f 'SETRANGE @%g 1000000 x' 15 && echo EXEC)"
at_once "transactions that name much" "$(echo MULTI && seq -f 'PERSIST @%g' 9 && echo EXEC)"
at_once "reads that name much" "EXISTS $(seq -s ' ' -f @%g 8)"
at_once "scripts after much" "$(echo MULTI && seq -f 'SETRANGE @new%g 1000000 x' 15 && echo 'EVAL "return 1" 1 @' && echo EXEC)"
