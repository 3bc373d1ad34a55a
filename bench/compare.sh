#!/usr/bin/env bash
# Flotilla beside etcd, Redis and Garnet: fsync on, on one machine, one system after the other, with the same program as
# load. Prints medians over all rounds and ratios, as tables. What is measured, and how: docs/reference/performance.md.
#
#   bench/compare.sh [--rounds N] [--systems LIST] [SECONDS_PER_POINT] [CLIENTS…]
#
#   bench/compare.sh                              three rounds, 3 s a point, 1 50 256 clients: 25 minutes
#   bench/compare.sh --rounds 1 2 64              a quick look: three minutes
#   bench/compare.sh --systems redis,flotilla     without etcd and Garnet
#   bench/compare.sh --systems redis,resp,lease   only the Redis port of the leading node, without and with --reads lease
#
# Goes on without the systems that are not installed, and says how to get them.
set -euo pipefail
cd "$(dirname "$0")/.."

usage() {
    echo "usage: bench/compare.sh [--rounds N] [--systems etcd,redis,garnet,flotilla,resp,lease] [SECONDS] [CLIENTS…]" >&2
    exit 2
}

rounds=3
systems=etcd,redis,garnet,flotilla,lease
while [[ ${1:-} == -* ]]; do
    case $1 in
        --rounds) rounds=${2:-} ;;
        --systems) systems=${2:-} ;;
        *) usage ;;
    esac
    shift 2 || usage
done
seconds=${1:-3}
shift || true
clients=("$@")
[ $# -gt 0 ] || clients=(1 50 256)
[[ $rounds =~ ^[1-9][0-9]*$ && $seconds =~ ^[0-9]*\.?[0-9]+$ && "${clients[*]}" =~ ^[1-9][0-9\ ]*$ ]] || usage

chosen=()
for system in ${systems//,/ }; do
    case $system in
        etcd) program=etcd how="apt-get install etcd-server" ;;
        redis) program=redis-server how="apt-get install redis-server" ;;
        garnet) program=garnet-server how="dotnet tool install --global garnet-server" ;;
        flotilla | resp | lease) program=dotnet how="apt-get install dotnet-sdk-10.0" ;;
        *) usage ;;
    esac
    if command -v $program >/dev/null; then
        chosen+=("$system")
    else
        echo "without $system, which is not installed: $how" >&2
    fi
done

dotnet build -c Release -v q -nologo bench/Flotilla.Compare >&2
./flotilla --version >&2
load=(dotnet bench/Flotilla.Compare/bin/Release/net10.0/Flotilla.Compare.dll)
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
work=$(mktemp -d)
results=$(mktemp)
pids=()
http=()
port=20000

stop() {
    for pid in "${pids[@]}"; do kill -9 "$pid" 2>/dev/null || true; done
    for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || true; done
    pids=()
    rm -rf "${work:?}"/*
}
trap 'stop; rm -rf "$work" "$results"' EXIT
trap 'exit 130' INT TERM

# ports NAME: three that nothing listens on, below those that the system gives to clients.
ports() {
    local -n free=$1
    free=()
    while [ ${#free[@]} -lt 3 ]; do
        port=$((port + 1))
        (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || free+=("$port")
    done
}

# start NAME COMMAND…: a server with a folder and a log of its own.
start() {
    local name=$1
    shift
    mkdir "$work/$name"
    "$@" >"$work/$name.log" 2>&1 &
    pids+=($!)
}

# addresses PORT…
addresses() { local list; list=$(printf ',127.0.0.1:%s' "$@"); echo "${list#,}"; }

until_ready() {
    local i
    for i in $(seq 300); do
        (eval "$1") >/dev/null 2>&1 && return 0
        sleep 0.1
    done
    echo "the servers did not become ready; their logs:" >&2
    tail -n 20 "$work"/*.log >&2
    exit 1
}

# measure SYSTEM PORTS CLIENTS…|load
measure() {
    local system=$1 ports=$2
    shift 2
    "${load[@]}" "$system" "$(addresses $ports)" "$(IFS=,; echo "${pids[*]}")" "$seconds" "$@" | tee -a "$results" >&2
}

measure_etcd() {
    local client peer cluster="" i
    ports client
    ports peer
    for i in 0 1 2; do cluster+=",e$i=http://127.0.0.1:${peer[i]}"; done
    for i in 0 1 2; do
        start "e$i" etcd --name "e$i" --data-dir "$work/e$i" --log-level error --logger zap \
            --listen-client-urls "http://127.0.0.1:${client[i]}" --advertise-client-urls "http://127.0.0.1:${client[i]}" \
            --listen-peer-urls "http://127.0.0.1:${peer[i]}" --initial-advertise-peer-urls "http://127.0.0.1:${peer[i]}" \
            --initial-cluster "${cluster#,}"
    done
    until_ready "curl -fsS http://127.0.0.1:${client[0]}/health | grep -q true"
    measure etcd "${client[*]}" "${clients[@]}"
    measure etcd-leader "${client[*]}" "${clients[@]}"

    # Loads come last everywhere: etcd copies a buffer for each get, which large transactions make grow.
    measure etcd "${client[*]}" load
    measure etcd-leader "${client[*]}" load
}

measure_redis() {
    local server i replica=()
    ports server
    for i in 0 1 2; do
        [ "$i" = 0 ] || replica=(--replicaof 127.0.0.1 "${server[0]}")
        start "r$i" redis-server --port "${server[i]}" --bind 127.0.0.1 --dir "$work/r$i" --save "" \
            --appendonly yes --appendfsync always "${replica[@]}"
    done
    until_ready "[ \$(redis-cli -p ${server[0]} info replication | grep -c state=online) = 2 ]"
    measure redis "${server[*]}" "${clients[@]}"
    measure redis "${server[*]}" load
}

# One server: Garnet cannot wait for a replica. Each write blocks a thread, and its native device needs a newer glibc than Debian 12 has.
measure_garnet() {
    local server
    ports server
    start g garnet-server --port "${server[0]}" --bind 127.0.0.1 --checkpointdir "$work/g" --memory 1g --index 64m \
        --aof --aof-commit-freq 0 --aof-commit-wait --device-type RandomAccess --minthreads 300
    until_ready "exec 3<>/dev/tcp/127.0.0.1/${server[0]}"
    measure garnet "${server[0]}" "${clients[@]}"
    measure garnet "${server[0]}" load
}

# start_flotilla READS: sets http.
start_flotilla() {
    local rpc resp cluster="" i
    ports http
    ports rpc
    ports resp
    for i in 0 1 2; do cluster+=",n$i=127.0.0.1:${rpc[i]}"; done
    for i in 0 1 2; do
        start "n$i" "${flotilla[@]}" node --node-id "n$i" --http "127.0.0.1:${http[i]}" --rpc "127.0.0.1:${rpc[i]}" \
            --resp "127.0.0.1:${resp[i]}" --data-dir "$work/n$i" --initial-cluster "${cluster#,}" --reads "$1"
    done
    until_ready "for p in ${http[*]}; do curl -fsS http://127.0.0.1:\$p/readyz || exit 1; done"
}

# measure_resp [READS [SYSTEM]]
measure_resp() {
    start_flotilla "${1:-majority}"
    "${load[@]}" flotilla-resp "$(addresses "${http[@]}")" "${pids[0]}" 2 64 >/dev/null # The nodes compile their code.
    measure "${2:-flotilla-resp}" "${http[*]}" "${clients[@]}"
}

measure_lease() { measure_resp lease flotilla-resp-lease; }

measure_flotilla() {
    local way
    start_flotilla majority
    "${load[@]}" flotilla "$(addresses "${http[@]}")" "${pids[0]}" 5 64 >/dev/null # The nodes compile their code.
    for way in flotilla{,-leader,-http,-auto,-resp,-resp-all}; do measure "$way" "${http[*]}" "${clients[@]}"; done
    for way in flotilla{,-http,-resp}; do measure "$way" "${http[*]}" load; done
}

for round in $(seq "$rounds"); do
    echo "round $round of $rounds, after $SECONDS s: system, operation, clients, a second, p50 ms, p99 ms, CPU µs, switches, errors" >&2
    for system in "${chosen[@]}"; do
        "measure_$system"
        stop
    done
done
"${load[@]}" report <"$results"
