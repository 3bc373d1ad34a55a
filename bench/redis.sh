# For the scripts beside this one, after nodes.sh and records.sh: three servers of Redis's protocol, at $resp and the next two ports.
# shellcheck disable=SC2034 # Those scripts use the variables.

# start_flotilla FLAG...: their database 0 has one slot.
start_flotilla() {
    local i
    flags=(--initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}" --resp-database app "$@")
    for i in 0 1 2; do start_node $i "${flags[@]}" --resp "127.0.0.1:$((resp + i))"; done
    until_serving "$EPOCHREALTIME" >/dev/null
}

# start_one_redis I MASTER_PORT: it syncs each write.
start_one_redis() {
    local replica=(--replicaof 127.0.0.1 "$2")
    [ $((resp + $1)) != "$2" ] || replica=()
    mkdir -p "$work/r$1"
    redis-server --port $((resp + $1)) --bind 127.0.0.1 --dir "$work/r$1" --save "" --appendonly yes --appendfsync always \
        --repl-diskless-sync-delay 0 "${replica[@]}" >>"$work/r$1.log" &
    pids[$1]=$!
}

# until_replicated MASTER_PORT
until_replicated() { until [ "$(redis-cli -p "$1" info replication 2>&1 | grep -c state=online)" = 2 ]; do sleep 0.2; done; }

start_redis() {
    local i
    for i in 0 1 2; do start_one_redis $i "$resp"; done
    until_replicated "$resp"
}

stop_servers() {
    stop_nodes
    rm -rf "$work"/[nr][0-9]
}

# The shard that has the database, by the first node's replicas.
database_shard() {
    curl -s "http://127.0.0.1:${http[0]}/raft/status" | sed 's/{"shard":/\n/g' | awk -F, '/"databases"/ { print $1; exit }'
}

# leader_of SHARD: the number of its node, from 0.
leader_of() { echo $(($(curl -s "127.0.0.1:${http[0]}/config" | grep -oP '"id":'"$1"',"state"[^{}]*"leader":"n\K\d') - 1)); }
