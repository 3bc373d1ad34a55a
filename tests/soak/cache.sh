#!/usr/bin/env bash
# Three nodes with small disks. A cache gets ten times a disk in writes, while locks are renewed and a queue runs beside it.
# No lock may be lost and no write refused, the disks must stay level, and the filled cache must stay within 70 to 110 % of its quota.
# With a quota above a quarter of the disk, the disks may limit the cache first. Needs bullmq and ioredis in NODE_PATH.
# NO_BUILD=1 uses the last build.
#
#   tests/soak/cache.sh [DISK_MIB [QUOTA_MIB [SEGMENT_MIB [WRITTEN_MIB]]]]
set -euo pipefail
cd "$(dirname "$0")/../.."
disk=${1:-256} quota=${2:-64} segment=${3:-2}
. scripts/shared/needs.sh
if [ -z "${HAS_OWN_MOUNTS:-}" ]; then
    node -e 'require("bullmq"); require("ioredis")' 2> /dev/null || skip BullMQ "npm install bullmq ioredis, and set NODE_PATH"
    needs_namespaces -rm
    [ -n "${NO_BUILD:-}" ] || ./flotilla --version > /dev/null
    HAS_OWN_MOUNTS=1 exec unshare -rm tests/soak/cache.sh "$@"
fi

flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
. tests/soak/nodes.sh
trap 'stop_nodes; umount "$work"/n?; rm -rf "$work"' EXIT
resp=18431
for i in 0 1 2; do
    mkdir "$work/n$((i + 1))"
    mount -t tmpfs -o "size=${disk}m,mode=700" tmpfs "$work/n$((i + 1))"
    start_node $i --initial-cluster "n1=127.0.0.1:${rpc[0]},n2=127.0.0.1:${rpc[1]},n3=127.0.0.1:${rpc[2]}" --memory 1GiB \
        --segment-size "${segment}MiB" --resp "127.0.0.1:$((resp + i))"
done
until_serving "$EPOCHREALTIME" > /dev/null
"${flotilla[@]}" quota set --database 1 "${quota}MiB" --evict --endpoint "127.0.0.1:${http[0]}"

# Each line has the seconds, the cache in percent of its quota, its evictions, and the fullest disk in percent.
sample() {
    local cache
    while sleep 0.5; do
        cache=$(curl -fsS "127.0.0.1:${http[0]}/quotas" | jq -r '.quotas[0] | "\(100 * .bytes / .maxBytes | round) \(.evicted)"')
        echo "$SECONDS $cache $(df --output=pcent "$work"/n? | tr -dc '0-9\n' | sort -n | tail -n 1)"
    done
}
sample > "$work/samples" &
pids+=($!)
began=$SECONDS
node tests/soak/jobs/cache.js $resp "${4:-$((10 * disk))}" || { cat "$work/samples"; tail -n 20 "$work"/n?.log; exit 1; }

kill "${pids[-1]}"
awk -v seconds=$((SECONDS - began)) -v began=$began -v least=$((4 * quota > disk ? 0 : 70)) '
    $3 > 0 {
        if (low == "" || $2 < low) low = $2
        if ($2 > high) high = $2
        third = int(3 * ($1 - began) / (seconds + 1))
        sum[third] += $4
        count[third]++
        if ($4 > fullest) fullest = $4
    }
    END {
        for (third in sum) mean[third] = sum[third] / count[third]
        printf "%d s; the filled cache had %d to %d %% of its quota\n", seconds, low, high
        printf "the fullest disk had %d, %d and %d %% in the thirds of the run, and %d %% at most\n", mean[0], mean[1], mean[2], fullest
        exit !(low != "" && low >= least && high <= 110 && mean[2] <= mean[1] + 5)
    }' "$work/samples" || { echo "failed: the cache or the disks are not level" >&2; exit 1; }
