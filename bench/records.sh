# For the scripts beside this one, after nodes.sh: numbered records through the Redis port of the first node. Needs redis-tools.
# shellcheck disable=SC2034 # Those scripts use the variables.
resp=18431
endpoint=(--endpoint "http://127.0.0.1:${http[0]}")
any='key:00__rand_int__' # with -r RECORDS
hot='key:__rand_int__00' # with -r RECORDS/100: every hundredth record

# start_alone FLAG...: one node. Sets $took to the seconds until it serves.
start_alone() {
    local began=$EPOCHREALTIME
    start_nodes 1 --resp "127.0.0.1:$resp" "$@"
    took=$(printf '%.1f' "$(until_serving "$began")")
}

# each_record set|del RECORDS [BYTES]: scattered, or with STRIDE=1 in key order. A value is its key's number, padded with zeros.
# PREFIX begins each key.
each_record() {
    awk -v verb="$1" -v n="$2" -v stride="${STRIDE:-1000003}" -v bytes="${3:-14}" -v prefix="${PREFIX:-}" 'BEGIN {
        for (i = 14; i < bytes; i++) zeros = zeros "0"
        for (i = 0; i < n; i++) {
            k = (i * stride) % n
            if (verb == "del") printf "*2\r\n$3\r\nDEL\r\n$%d\r\n%skey:%014d\r\n", 18 + length(prefix), prefix, k
            else printf "*3\r\n$3\r\nSET\r\n$%d\r\n%skey:%014d\r\n$%d\r\n%s%014d\r\n", 18 + length(prefix), prefix, k, bytes, zeros, k
        }
    }' | redis-cli -p $resp --pipe 2>&1 | tail -n 1
}

# ticks: the processor time of all nodes so far, in hundredths of a second.
ticks() { local pid; for pid in "${pids[@]}"; do cat "/proc/$pid/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }

# disk_ticks: the part of the first node's time that went into checkpoints and merges.
disk_ticks() {
    { cat "/proc/${pids[0]}"/task/*/stat 2>/dev/null || true; } |
        awk '$2 ~ /rocksdb|record-writer/ { sum += $14 + $15 } END { print sum + 0 }'
}

# metric NAME: its sum at the first node.
metric() {
    curl -s "http://127.0.0.1:${http[0]}/metrics" |
        awk -v name="$1" '$1 == name || index($1, name "{") == 1 { sum += $NF } END { printf "%.0f\n", sum }'
}

# measure NAME REQUESTS ARGUMENT...: runs redis-benchmark, which ends at the first error.
measure() {
    local name=$1 requests=$2 before disk line
    shift 2
    before=$(ticks) disk=$(disk_ticks)
    line=$(redis-benchmark -p $resp --csv -n "$requests" "$@" | tail -n 1)
    tr -d '"' <<<"$line" | awk -F, -v name="$name" -v us="$((($(ticks) - before) * 10000))" -v n="$requests" -v disk="$((($(disk_ticks) - disk) * 10000))" \
        '{ printf "%-32s %7d a second, p99 %6.1f ms, longest %4d ms, processor %5.1f µs (checkpoints and merges %.1f)\n", name, $2, $7, $8, us / n, disk / n }'
}
