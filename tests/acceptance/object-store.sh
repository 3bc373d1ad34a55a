#!/usr/bin/env bash
# Backups to a real object store (SeaweedFS) that is killed, fails and is slow, while clients write; and through a pipe.
# It takes `weed` from the PATH, or installs it from conda-forge with micromamba.
#
#   tests/acceptance/object-store.sh                               exit code 0 and "accepted", or what was different and exit code 1
#   NODES=3 RECORDS=1350000 tests/acceptance/object-store.sh       ten times the nodes' memory; needs 15 GB of disk
set -euo pipefail

records=${RECORDS:-24000} nodes=${NODES:-1}
timeout_s=120
logs="n?.log store.log proxy.log backup.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

if [ "${1:-}" != --inside ]; then
    needs_namespaces -n
    needs curl python3
    PATH=$PATH:$root/artifacts/seaweedfs/bin
    command -v weed || micromamba create -q -y -p "$root/artifacts/seaweedfs" --override-channels -c conda-forge seaweedfs=4.18 ||
        skip SeaweedFS "put its weed on the PATH, or micromamba, which then installs it"
    apart_in_folder object-store FLOTILLA_TEST_DIR
    exit
fi

# The parts of the store find each other by sockets in /tmp that are named after their ports. Two runs must not share them.
ports=$((1000 + RANDOM % 1000))
trap 'stop KILL; rm -f /tmp/seaweedfs-*-grpc-$((ports + 1000))[1-4].sock' EXIT
umask 077
export FLOTILLA_S3_ENDPOINT=http://127.0.0.1:8300 FLOTILLA_S3_ACCESS_KEY=ann FLOTILLA_S3_SECRET_KEY_FILE=secret
export FLOTILLA_TIMEOUT=${timeout_s}s no_proxy=127.0.0.1
nightly='s3://shop/every night+ü/'

s3() { curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 --user ann:sesame -X "$1" "http://127.0.0.1:${ports}4/$2" "${@:3}"; }

start_store() {
    start store.log "weed server -dir=store -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none -volume.max=100 \
        -master.port=${ports}1 -volume.port=${ports}2 -filer.port=${ports}3 -s3.port=${ports}4 \
        -s3 -s3.config=users.json -s3.port.iceberg=0 -s3.localSocket=s3.sock -filer.localSocket=filer.sock"
    store=${pids[-1]}
}

start_cluster() {
    local i members=""
    cluster=()
    for ((i = 1; i <= nodes; i++)); do members+=,n$i=127.0.0.1:5005$i; done
    for ((i = 1; i <= nodes; i++)); do
        start "n$i.log" "./flotilla node --node-id n$i --http 127.0.0.1:800$i --rpc 127.0.0.1:5005$i --data-dir data/n$i \
            --initial-cluster ${members#,} --memory 128MiB"
        cluster+=("${pids[-1]}")
    done
    until_true "the cluster serves" answers 'http://127.0.0.1:8001/kv?limit=1'
}

# write_each N: gives every Nth record a random value of 1 KiB.
write_each() {
    head -c $((records * 768 / $1)) /dev/urandom | base64 -w 1024 | awk -v n="$1" '{ printf "record/%08d\t%s\n", NR * n, $0 }' > records.tsv
    ./flotilla load records.tsv 2>&1 | tail -n 1
    rm records.tsv
}

# ends CODE WORDS COMMAND: runs a command, which must end with this code and say these words.
ends() {
    step "$3"
    [[ $code == "$1" && $said =~ $2 ]] || fail "exit code $code, not $1 with '$2'"
}

# begin_backup: starts a full backup, and waits until the store has its first part.
begin_backup() {
    rm -f held backup.log
    echo hold > fault
    start backup.log "./flotilla backup '$nightly' --incremental"
    until_true "the upload is under way" test -e held
}

checksum() { ./flotilla scan --prefix record/ | sha256sum; }

mkdir store
echo sesame > secret
echo none > fault
echo '{"identities":[{"name":"ann","credentials":[{"accessKey":"ann","secretKey":"sesame"}],"actions":["Admin"]}]}' > users.json
start_store
start proxy.log "python3 '$root/tests/acceptance/shared/bad_proxy.py' 8300 ${ports}4"
start_cluster
write_each 1
until_true "the store has a bucket" s3 PUT shop
begin_load --clients 4

echo "== mistakes"
ends 1 InvalidAccessKeyId "./flotilla backup '$nightly' --s3-access-key bob"
ends 1 'could not find' "./flotilla restore s3://shop/monday"

echo "== the command is killed"
begin_backup
kill -KILL "${pids[-1]}"
ends 1 'there is no backup' "./flotilla restore '$nightly'"
[[ $(s3 GET 'shop?uploads=') == *000001.00* ]] || fail "no upload is left over"
echo none > fault
until_true "its last part has passed" grep -q 'partNumber=2' proxy.log

echo "== the store is killed"
begin_backup
backup=${pids[-1]}
kill -KILL "$store"
echo none > fault
until_true "the backup waits" grep -q 'Trying again' backup.log
ends 5 'could not list' "./flotilla backup '$nightly' --s3-give-up-after 1s"
start_store
wait "$backup" || fail "the backup has not outlived the store"
tail -n 1 backup.log

echo "== 1 % changes, and the store answers with errors and slowly"
write_each 100
echo errors > fault
: > proxy.log
ends 0 'bytes of changes.*(content [0-9a-f]+)' "./flotilla backup '$nightly' --incremental --keep 1"
content=${BASH_REMATCH[1]}
end_load
awk '$1 == "all" { print "the longest time without a write: " $2 " ms" }' bench.log
ends 0 'full.([0-9]+).*incremental.([0-9]+)' "./flotilla backup --list '$nightly'"
[ $((BASH_REMATCH[2] * 20)) -le "${BASH_REMATCH[1]}" ] || fail "the incremental backup has over 5 % of the bytes"
awk '{ up += $2; down += $3 } END { print "with all repeats: " up " bytes sent, " down " received" }' proxy.log
[[ $(s3 GET 'shop?uploads=') != *flotilla* ]] || fail "an unfinished upload stays"

echo "== the cluster is lost"
before=$(checksum)
kill -KILL "${cluster[@]}"
wait "${cluster[@]}" || true
rm -r data
start_cluster
ends 0 "$content" "./flotilla restore '$nightly'"
[ "$(checksum)" = "$before" ] || fail "the restored records differ"
echo none > fault

echo "== pipes"
ends 0 "whole.*$content" "./flotilla backup - | tee piped | ./flotilla backup --verify -"
ends 1 'standard output is incomplete' "./flotilla backup - | head -c 100000 > half"
ends 1 'it is truncated' "./flotilla restore - < half"
ends 0 '' "./flotilla del --prefix record/000001"
ends 0 'restored 100 of 100' "cat piped | ./flotilla restore - --prefix record/000001"

echo "== retention spares the lost cluster"
ends 0 000002.00 "./flotilla backup '$nightly' --incremental --keep 1"
ends 0 'deleted: 1' "./flotilla backup '$nightly' --keep 1"
step "./flotilla backup --list '$nightly'"
says '.*/000001.00-.*' '.*/000001.01-.*' '.*/000003.00-.*'

echo "== the store says yes, and keeps nothing"
echo forget > fault
ends 1 'could not find' "./flotilla backup s3://shop/monday"
echo accepted
