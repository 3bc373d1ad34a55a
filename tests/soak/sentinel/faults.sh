#!/usr/bin/env bash
# One half of ../sentinel-clients.sh, which starts it in namespaces of its own: three nodes with a Sentinel each, the clients, and the
# faults. Writes FOLDER/results, with a line "CASE|LIBRARY|SECONDS" for each; the seconds are "no" if the library did not continue.
#
#   faults.sh flotilla|redis FOLDER FAULT…
set -euo pipefail
system=$1 work=$2
shift 2
libraries=(ioredis redis58 redis5 redis6 predis-web predis-worker redis-py stackexchange)
noticed_after=6 # By then every Sentinel has noticed a fault, and a library can't be working by luck.
timeout=70 # Longer than the timeouts of the libraries: PHP waits for a socket for 60 s.
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. scripts/shared/launch-node.sh
holders=() pids=() sentinel_pids=() clients=()
trap 'exec 2> /dev/null; kill -9 -1; wait' EXIT

fail() { echo "$system: $*" >&2; exit 1; }
on() { nsenter -t "${holders[$1]}" -n "${@:2}"; }
ask() { timeout 5 redis-cli -h "10.0.0.$1" -p 26379 sentinel "${@:2}" mymaster 2> /dev/null; }
master() { ask "$1" get-master-addr-by-name | sed -n '1s/.*\.//p'; }

# await WHAT COMMAND…
await() {
    local until=$((SECONDS + 120))
    until "${@:2}"; do
        ((SECONDS < until)) || fail "not within 120 s: $1"
        sleep 0.5
    done
}

has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }

# The clients are at 10.0.0.100, and node N is at 10.0.0.N.
make_network() {
    local node
    ip link set lo up
    ip link add name switch type bridge
    ip address add 10.0.0.100/24 dev switch
    ip link set switch up
    for node in 1 2 3; do
        unshare -n sleep infinity &
        holders[node]=$!
        await "a network for node $node" has_own_network $!
        ip link add "node$node" type veth peer name eth netns $!
        ip link set "node$node" master switch up
        on "$node" sh -c "ip link set lo up; ip address add 10.0.0.$node/24 dev eth; ip link set eth up"
    done
}

start_flotilla() {
    NETWORK_OF=${holders[$1]} launch_node "$1" "10.0.0.$1:8001" "10.0.0.$1:50051" \
        --initial-cluster n1=10.0.0.1:50051,n2=10.0.0.2:50051,n3=10.0.0.3:50051 \
        --resp "10.0.0.$1:6379" --resp-sentinel "10.0.0.$1:26379" --resp-sentinel-name mymaster --shards 1 --insecure --memory 256MiB
    pids[$1]=$!
}

# Redis and its Sentinel keep what they learn in their files of settings.
start_redis() {
    local folder=$work/n$1
    if [ ! -d "$folder" ]; then
        mkdir "$folder"
        printf '%s\n' "dir $folder" "protected-mode no" 'save ""' "repl-diskless-sync-delay 0" > "$folder/redis.conf"
        [ "$1" = 2 ] || echo "replicaof 10.0.0.2 6379" >> "$folder/redis.conf"
        printf 'sentinel %s\n' "monitor mymaster 10.0.0.2 6379 2" "down-after-milliseconds mymaster 1500" "failover-timeout mymaster 4000" \
            > "$folder/sentinel.conf"
    fi

    nsenter -t "${holders[$1]}" -n redis-server "$folder/redis.conf" &>> "$work/n$1.log" &
    pids[$1]=$!
    nsenter -t "${holders[$1]}" -n redis-server "$folder/sentinel.conf" --sentinel --protected-mode no &>> "$work/n$1.log" &
    sentinel_pids[$1]=$!
}

# stop SIGNAL NODE
stop() {
    local processes=("${pids[$2]}" ${sentinel_pids[$2]:+"${sentinel_pids[$2]}"})
    { kill "-$1" "${processes[@]}" && wait "${processes[@]}"; } 2> /dev/null || true
}

# drop NODE ADDRESSES: the node loses all packets from and to these addresses. client.php explains the lock.
drop() {
    on "$1" flock "$work/requests" nft "table ip fault {
        chain in { type filter hook input priority 0; iifname eth ip saddr $2 drop; }
        chain out { type filter hook output priority 0; oifname eth ip daddr $2 drop; }
    }"
}

is_healthy() {
    local node
    for node in 1 2 3; do
        [[ $(ask $node ckquorum) = "OK 3 "* && $(master $node) = "$(master 1)" ]] || return 1
    done
    [ "$system" = flotilla ] || [ "$(redis-cli -h "10.0.0.$(master 1)" info replication 2>&1 | grep -c state=online)" = 2 ]
}

# start_clients CASE NODE…: one of each library, with the Sentinels of these nodes in this order.
start_clients() {
    local library list program
    list=$(printf '10.0.0.%s:26379,' "${@:2}")
    for library in "${libraries[@]}"; do
        case $library in
            predis-*) program=(php tests/soak/sentinel/client.php "${library#*-}" "$work/requests") ;;
            redis-py) program=("${PYTHON:-python3}" tests/soak/sentinel/client.py) ;;
            stackexchange) program=(dotnet artifacts/sentinel-client/client.dll) ;;
            *) program=(node tests/soak/sentinel/client.js "$library") ;;
        esac
        outputs+=("$work/$1|$library")
        "${program[@]}" "${list%,}" > "${outputs[-1]}" 2> "${outputs[-1]}.log" &
        clients+=($!)
    done
}

now() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }

# works OUTPUT SINCE: the client has had three successes since then.
works() { [[ $(tail -n 3 "$1" | head -n 1) =~ ^[0-9]+$ ]] && ((BASH_REMATCH[0] > $2)); }

all_work() {
    local output
    for output in "${outputs[@]}"; do works "$output" "$1" || return 1; done
}

# The longest time between two successes. node-redis 5.8 also prints its errors here.
longest_pause() {
    awk -v since="$2" '/^[0-9]+$/ { if ($1 > since && $1 - last > most) most = $1 - last; last = $1 }
        END { printf "%.1f", most / 1000 }' "$1"
}

# try FAULT master|other
try() {
    local outputs=() output victim others began noticed until
    await "the cluster is healthy" is_healthy
    victim=$(master 1)
    [ "$2" = master ] || victim=$((victim % 3 + 1))
    others=($((victim % 3 + 1)) $(((victim + 1) % 3 + 1)))
    if [ "$2" = master ]; then
        start_clients "master $1, its Sentinel first" "$victim" "${others[@]}"
        start_clients "master $1, its Sentinel last" "${others[@]}" "$victim"
    else
        start_clients "first Sentinel $1" "$victim" "${others[@]}"
    fi
    await "all clients work before the fault" all_work "$(now)"

    began=$(now)
    case $1 in
        restarted) stop TERM "$victim"; "start_$system" "$victim" ;;
        killed) stop KILL "$victim" ;;
        partitioned) drop "$victim" 10.0.0.1-10.0.0.3 ;;
        unreachable) drop "$victim" 10.0.0.0/24 ;;
    esac
    sleep $noticed_after
    [ "$1" != restarted ] || await "the restarted node is back" is_healthy
    noticed=$(now) until=$((SECONDS + timeout))
    until all_work "$noticed" || ((SECONDS >= until)); do sleep 1; done
    for output in "${outputs[@]}"; do
        echo "${output##*/}|$(works "$output" "$noticed" && longest_pause "$output" "$began" || echo no)" >> "$work/results"
    done

    { kill -9 "${clients[@]}" || true; wait "${clients[@]}" || true; } 2> /dev/null
    clients=()
    on "$victim" nft flush ruleset
    [ "$1" != killed ] || "start_$system" "$victim"
}

make_network
for node in 1 2 3; do "start_$system" $node; done
for fault; do
    try "$fault" master
    try "$fault" other
done
