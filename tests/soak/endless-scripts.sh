#!/usr/bin/env bash
# Sends 200 scripts that loop, recurse, grow or match without end to three nodes with little memory: each line of
# tests/redis/scripts/endless.txt in four surroundings. Fails unless each is stopped, none has written, and no shard has had an election.
#
#   tests/soak/endless-scripts.sh [TIME_LIMIT [MEMORY]]   default: 1s and 256MiB. NO_BUILD=1 uses the last build. Needs redis-tools.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
resp=18431

terms() { curl -s "http://127.0.0.1:${http[0]}/raft/status" | grep -o '"term":[0-9]*' | cut -d: -f2 | xargs; }

members="n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}"
for i in 0 1 2; do
    start_node $i --initial-cluster "$members" --script-timeout "${1:-1s}" --memory "${2:-256MiB}" --resp "127.0.0.1:$((resp + i))"
done
until_serving "$EPOCHREALTIME" >/dev/null
sleep 15 # Leaders gather on one node after a start.
before=$(terms) sent=0 stopped=0

for around in 'run()' 'while true do pcall(run) end' 'xpcall(error, run)' 'table.sort({1, 2}, run)'; do
    while read -r body; do
        began=${EPOCHREALTIME/./} sent=$((sent + 1))
        script="redis.call('set', KEYS[1], 1) local function run() $body end $around"
        reply=$(redis-cli -p $((resp + sent % 3)) -n 1 eval "$script" 1 key)
        echo "$(((${EPOCHREALTIME/./} - began) / 1000)) ms: $body" >>"$work/times"
        echo "${reply#*: }" >>"$work/reasons"
        if [[ $reply == "ERR the script was stopped"* ]]; then stopped=$((stopped + 1)); else echo "not stopped: $script: $reply"; fi
    done <tests/redis/scripts/endless.txt
done

sort "$work/reasons" | uniq -c
echo "the slowest answers:"
sort -n "$work/times" | tail -n 5
show_nodes
after=$(terms) keys=$(redis-cli -p $resp -n 1 dbsize)
echo "$stopped of $sent stopped; $keys keys; terms $before before and $after after"
[ $stopped = $sent ] && [ "$keys" = 0 ] && [ "$before" = "$after" ]
