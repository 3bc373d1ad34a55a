#!/usr/bin/env bash
# Walks through the README of the original unified KV-Raft system (shards without config servers), every command as it stands
# there but for "go run ./shard" and "go run ./router", which are "./flotilla shard" and "./flotilla router": start by script, the
# router, any shard, a fourth shard, a leader that is killed, and starts by hand. In a folder of its own, and in a network
# namespace of its own, so that the README's ports are free whatever else runs on this machine. Where namespaces are not
# allowed it takes a lock and the machine's own ports.
#
#   tests/acceptance/unified.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=120
logs="logs/*.log *.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"
export FLOTILLA_REQUEST_TIMEOUT=30s # The README's curl commands run once, however busy the machine is.

# A shard as /config shows it: its members come before its slots.
shard_of() {
    grep -o "{\"id\":$1,\"state\":[^{}]*" <<< "$config" || true
}

# has SHARDS: these shards, and no others, are active and own what the ring gives them, as each of them says itself.
has() {
    local port shard
    for port in 8011 8021 8031; do
        config=$(curl -s "localhost:$port/config") || return 1
        [ "$(grep -o '{"id":[0-9]*,"state":"active"' <<< "$config" | wc -l)" -eq $# ] || return 1
        for shard in "$@"; do
            [[ $(shard_of "${shard%:*}") == *"\"slots\":${shard#*:},"* ]] || return 1
        done
    done
}

three="1:5319 2:5058 3:6007"
four="1:3957 2:3842 3:4505 4:4080"

# knows_leader PORT SHARD: that node knows a leader of the shard, whose number is then in BASH_REMATCH.
knows_leader() {
    config=$(curl -s "localhost:$1/config")
    [[ $(shard_of "$2") =~ '"leader":"'$2-([123])'"' ]]
}

# another_leads SHARD NODE: the router knows a leader of the shard, and it is not that node.
another_leads() {
    knows_leader 3000 "$1" && [ "${BASH_REMATCH[1]}" != "$2" ]
}

keep_twenty() {
    for ((i = 0; i < 20; i++)); do
        until_true "put key$i" answers "localhost:3000/put?key=key$i&val=$1$i"
    done
}

find_twenty() {
    for ((i = 0; i < 20; i++)); do
        until_true "get key$i" answers "localhost:3000/get?key=key$i"
        grep -q "\"value\":\"$1$i\"" answer || fail "key$i is $(cat answer)"
    done
}

through_the_router() {
    step 'curl -s "localhost:3000/put?key=mykey&val=myvalue"'
    says '\{"key":"mykey","version":"[^"]+"\}'
    step 'curl -s "localhost:3000/get?key=mykey"'
    says '\{"key":"mykey","value":"myvalue","version":"[^"]+"\}'
    step 'curl -s -X DELETE "localhost:3000/delete?key=mykey"'
    says '\{"key":"mykey","deleted":true\}'
    step 'curl -s "localhost:3000/get?key=mykey"'
    says '\{.*"status":404,.*"code":"not_found"\}'
    step 'curl -s "localhost:3000/status"'
    says '\{"node":"router-3000-[^"]*","router":true,.*"topologyAgeMs":[0-9]+.*\}'
}

by_script() {
    step "./scripts/run_unified.sh"
    [ "$code" -eq 0 ] || fail "exit code $code"
    for name in 1_1 1_2 1_3 2_1 2_2 2_3 3_1 3_2 3_3; do
        [ -s "logs/unified_$name.log" ] || fail "there is no logs/unified_$name.log"
    done
    [ -s logs/router.log ] || fail "there is no logs/router.log"
    until_true "each of three shards has its slots" has $three
    through_the_router
    for port in 8011 8021 8031; do
        step "curl -s \"localhost:$port/config\""
        for shard in 1 2 3; do
            [[ $(config=$said shard_of $shard) == *"\"voters\":[\"$shard-1\",\"$shard-2\",\"$shard-3\"]"* ]] || fail "shard $shard has other voters"
        done
    done
    step 'curl -s "localhost:8011/raft/status"'
    says '\{"node":"1-1","shards":\[\{"shard":1,"role":"[a-z]+",.*"voters":\["1-1","1-2","1-3"\],"learners":\[\],.*\}\].*\}'
    keep_twenty a

    # Started twice it starts nothing twice.
    step "./scripts/run_unified.sh"
    [ "$code" -eq 0 ] && [[ $said == *"everything runs already"* ]] || fail "a second start is exit code $code"

    # A shard is told of at any node, and broadcast: every shard gives it its share.
    step 'curl -s "localhost:8011/addshard?shardID=4&shardAddress=localhost:8041"'
    says '\{.*"status":404,.*No node is known at localhost:8041;.*'
    start by_hand.log './flotilla shard --shard_id 4 --node_id 1 --port 8041 --raft_addr localhost:18041'
    until_true "the fourth shard waits" answers localhost:8041/livez
    answers localhost:8041/status 503 && grep -q '"code":"not_joined"' answer || fail "a shard that waits answered $(cat answer)"
    # The request waits 3 s for the new node to connect, and has no parameter for more.
    until_true "the fourth shard is connected" answers "localhost:8011/addshard?shardID=4&shardAddress=localhost:8041"
    step 'curl -s "localhost:8011/addshard?shardID=4&shardAddress=localhost:8041"'
    says '\{"shard":4,"state":"(joining|active)","node":"4-1",.*'
    until_true "each of four shards has its slots" has $four
    find_twenty a
    keep_twenty b

    # Whoever leads shard 2 dies; another leads, tells everybody, and the router follows.
    step 'curl -s "localhost:8011/config"'
    until_true "somebody leads shard 2" knows_leader 8011 2
    dead=${BASH_REMATCH[1]}
    read -r _ pid _ <<< "$(grep "^2_$dead " logs/unified.pids)"
    kill -KILL "$pid"
    keep_twenty c
    until_true "the router knows another leader of shard 2" another_leads 2 "$dead"
    find_twenty c

    # The script starts what is missing, and that only.
    step "./scripts/run_unified.sh"
    [ "$code" -eq 0 ] && [[ $said == *"started: 2_$dead"$'\n'* ]] || fail "the node that died was not started again (exit code $code)"
}

shard_by_hand() {
    start by_hand.log "./flotilla shard --shard_id 1 --node_id $1 --port 801$1 --raft_addr localhost:1801$1 --peer_shards \"localhost:8021,localhost:8031\""
}

# The README has the same lines for each shard. They are those of the script, so a shard that it has started goes on by them.
by_hand() {
    for name in 1_1 1_2 1_3 router; do
        read -r _ pid _ <<< "$(grep "^$name " logs/unified.pids)"
        kill -KILL "$pid"
        until_true "$name has exited" eval "! ps -o stat= -p $pid | grep -qv Z"
    done

    # A port that somebody uses is named, and nothing is started.
    shard_by_hand 2
    until_true "somebody listens" answers localhost:8012/livez
    step "./scripts/run_unified.sh"
    [ "$code" -eq 1 ] && [[ $said == *"in use already: port 8012"*"Nothing was started."* ]] || fail "a port in use is exit code $code"
    ! answers localhost:8011/livez || fail "something was started all the same"

    shard_by_hand 1
    shard_by_hand 3
    start by_hand.log './flotilla router --shard_ports "8011,8021,8031"'
    until_true "shard 1 is ready" answers localhost:8011/readyz
    for node in 2 3; do
        step "curl -s -d \"nodeid=$node&addr=localhost:1801$node\" \"localhost:8011/raft/join\""
        says "\{\"node\":\"1-$node\",\"done\":true,.*"
    done
    until_true "the router is ready" answers localhost:3000/readyz
    through_the_router
    step 'curl -s "localhost:8011/removeshard?shardID=4"'
    says '\{"shard":4,"state":"leaving",.*'
    until_true "each of three shards has its slots again" has $three
    find_twenty c

    # The script stops what it has started, and nothing else.
    step "./scripts/run_unified.sh --stop"
    [ "$code" -eq 0 ] || fail "exit code $code"
    answers localhost:8011/livez || fail "a node that the script has not started does not run any more"
    for port in 8021 8022 8033; do
        ! answers "localhost:$port/livez" || fail "something answers on $port still"
    done
    stop TERM
}

if [ "${1:-}" != --inside ]; then
    needs_namespaces -n
    needs curl ps:procps
    apart_in_folder unified UNIFIED_DIR
    exit
fi

trap 'stop KILL; ./scripts/run_unified.sh --stop > /dev/null 2>&1' EXIT
by_script
by_hand
echo accepted
