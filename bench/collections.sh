#!/usr/bin/env bash
# Lists, sets, sorted sets, hashes and streams. Needs redis-server. NO_BUILD=1 uses the last build.
#
#   bench/collections.sh rates [ROUNDS]   three nodes beside Redis with two replicas, appendfsync always and WAIT 1 (3 rounds)
#   bench/collections.sh sizes            one node: commands on a thousand and on a million elements
#   bench/collections.sh queue [MIB]      one node with so much memory (256) fills and drains a queue of ten times that
set -euo pipefail
cd "$(dirname "$0")/.."
[[ ${1:-} =~ ^(rates|sizes|queue)$ ]] || { echo "usage: bench/collections.sh rates|sizes|queue [NUMBER]" >&2; exit 2; }
for project in src/Flotilla.Cli bench/Flotilla.Compare; do
    [ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo $project >&2
done
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
compare=(dotnet bench/Flotilla.Compare/bin/Release/net10.0/Flotilla.Compare.dll)
. bench/nodes.sh
. bench/records.sh
. bench/redis.sh
value=$(printf '%0100d' 0)

# fill SIZE: a collection of each type, named after it and its size.
fill() {
    awk -v n="$1" -v value="$value" 'BEGIN {
        for (i = 0; i < n;) {
            items = members = scored = fields = ""
            for (j = 0; j < 250; j++) {
                member = sprintf("%012d", i++)
                items = items " " value; members = members " " member; scored = scored " " i " " member
                fields = fields " " member " " value
                printf "XADD stream%d * job %s\r\n", n, value
            }
            printf "RPUSH list%d%s\r\nSADD set%d%s\r\nZADD zset%d%s\r\nHSET hash%d%s\r\n", n, items, n, members, n, scored, n, fields
        }
    }' | redis-cli -p $resp --pipe | tail -n 1 >&2
}

# writes SIZE: sets $commands. SADD adds new members, since Redis writes nothing for others.
writes() {
    commands=("LPUSH list$1 $value" "LPOP list$1" "SADD set$1 #2000000000" "ZADD zset$1 #$1 #$1" "HSET hash$1 #$1 $value"
        "XADD stream$1 * job $value")
}

# run SYSTEM PORT: all $commands, after a shorter run that compiles the servers' code, and one command that compiles the client's.
run() {
    local servers=${pids[*]}
    "${compare[@]}" "$1" "127.0.0.1:$2" "${servers// /,}" 2 run "${commands[@]}" >/dev/null
    "${compare[@]}" "$1" "127.0.0.1:$2" "${servers// /,}" 6 run "${commands[0]}" "${commands[@]}" | tail -n ${#commands[@]}
}

rates() {
    writes 100000
    for ((round = 0; round < ${1:-3}; round++)); do
        start_redis && fill 100000 && run redis $resp && stop_servers
        start_flotilla && fill 100000 && run flotilla-resp "${http[0]}" && stop_servers
    done >"$work/points"
    "${compare[@]}" report <"$work/points"
}

sizes() {
    local size command
    start_alone --resp-database app
    fill 1000000
    fill 1000
    for command in "ZRANK zsetN R" "ZRANGE zsetN HALF HALF" "LINDEX listN HALF" "SISMEMBER setN R" "HGET hashN R" "ZADD zsetN R R" \
        "HSET hashN R $value" "RPOPLPUSH listN listN" "XADD streamN MAXLEN SIZE * job $value"; do
        for size in 1000 1000 1000000; do
            read -ra words < <(sed -E "s/([a-z])N/\1$size/g; s/SIZE/$size/; s/HALF/$((size / 2))/g; s/\bR\b/__rand_int__/g" <<<"$command")
            measure "${words[*]:0:2}" 30000 -r $size "${words[@]}"
        done | tail -n 2
    done
    measure "DEL zset1000000" 1 -c 1 del zset1000000
}

queue() {
    local mib=${1:-256} command part
    start_alone --resp-database app --memory "${mib}MiB"
    for command in "LPUSH jobs $(printf '%01024d' 0)" "RPOP jobs"; do
        read -ra words <<<"$command"
        for part in {1..10}; do measure "${words[0]}, part $part" $((mib * 1024)) -P 8 "${words[@]}"; done
        echo "$(redis-cli -p $resp llen jobs) jobs, $(metric flotilla_elections_won_total) elections won"
        show_nodes
    done
}

"$@"
