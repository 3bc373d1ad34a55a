#!/usr/bin/env bash
# Three nodes with TLS and authentication, in their own folder and network namespace: a stranger gets nothing, a token gets what its
# permissions allow, certificates rotate under load, a revoked token stops working, and a partitioned node can be set to refuse users.
#
#   tests/acceptance/security.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=60
logs="n?.log bench.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

if [ "${1:-}" != --inside ]; then
    needs_namespaces -n
    needs curl openssl
    apart_in_folder security FLOTILLA_TEST_DIR
    exit
fi

trap 'stop KILL' EXIT
nodes=n1=127.0.0.1:50051,n2=127.0.0.1:50052,n3=127.0.0.1:50053

# node NUMBER FLAG…: starts a node.
node() {
    local i=$1
    shift
    start "n$i.log" "./flotilla node --node-id n$i --http 127.0.0.1:800$i --rpc 127.0.0.1:5005$i --data-dir data/n$i \
        --initial-cluster $nodes $*"
}

# as USER COMMAND…: runs a command with a user's token.
as() {
    local user=$1
    shift
    env -u FLOTILLA_CERT ./flotilla "$@" --token-file "$user.token"
}

# refused WORDS COMMAND…: the command says why it got nothing, in one of these words; it fails, or is a request of curl.
refused() {
    local words=$1
    shift
    echo "% $*"
    if said=$("$@" 2>&1) && [ "$1" != curl ] && [ "$1" != ann ]; then
        fail "not refused: $* ($said)"
    fi
    [[ $said =~ $words ]] || fail "'$*' says '$said', not $words"
}

# serial PORT: the number of the certificate that a new connection gets.
serial() {
    openssl s_client -connect "127.0.0.1:$1" -CAfile certs/ca.crt < /dev/null 2> /dev/null | openssl x509 -noout -serial
}

echo "== certificates, and three nodes"
step "./flotilla cert ca"
for i in 1 2 3; do
    step "./flotilla cert node n$i localhost 127.0.0.1"
done
step "./flotilla cert user admin"
export FLOTILLA_CA=certs/ca.crt FLOTILLA_CERT=certs/admin.crt FLOTILLA_ENDPOINT=127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003
for i in 1 2 3; do
    node "$i" --certs "certs/n$i"
done
for i in 1 2 3; do
    until_true "/readyz answers without TLS" curl -sf "http://127.0.0.1:800$i/readyz"
done
step "./flotilla put a/1 one"
step "./flotilla put b/1 two"

echo "== a stranger"
refused 'HTTPS only' curl -s http://127.0.0.1:8001/kv/a/1
answers http://127.0.0.1:8001/livez || fail "/livez needs TLS"
refused 'unauthenticated' curl -s --cacert certs/ca.crt https://127.0.0.1:8001/kv/a/1
refused 'TLS' env -u FLOTILLA_CA -u FLOTILLA_CERT ./flotilla kvclient --command get --key a/1 --server 127.0.0.1:50051
(mkdir elsewhere && cd elsewhere && ../flotilla cert ca && ../flotilla cert node n9 localhost && ../flotilla cert user admin) > /dev/null
refused 'certificate' ./flotilla get a/1 --ca elsewhere/certs/ca.crt --cert elsewhere/certs/admin.crt
start stranger.log "./flotilla node --node-id n9 --http 127.0.0.1:8009 --rpc 127.0.0.1:50059 --data-dir data/n9 --join 127.0.0.1:50051 \
    --certs elsewhere/certs/n9"
until_true "the strange node is refused" grep -q 'certificate' stranger.log
until_true "the audit log has the stranger" grep -q '"who":"nobody".*refused' data/n1/audit.log
! ./flotilla status | grep -q n9 || fail "the strange node is known"
kill -KILL "${pids[-1]}"

echo "== a token for a/"
step "./flotilla user set ann read=a/"
step "./flotilla user token ann --out ann.token"
says_one() { [ "$(as ann get a/1)" = one ]; }
until_true "ann reads a/1 everywhere" says_one
refused 'forbidden|permission' as ann get b/1
refused 'forbidden|permission' as ann put a/1 x
refused 'forbidden|permission' as ann scan --prefix b/
refused 'forbidden|permission' as ann watch --prefix b/
refused 'forbidden|permission' as ann backup ann.backup
says_one_by_grpc() { as ann kvclient --command get --key a/1 --server 127.0.0.1:50052 | grep -q 'a/1 one$'; }
until_true "ann reads a/1 by gRPC" says_one_by_grpc
refused 'forbidden|permission' as ann kvclient --command get --key b/1 --server 127.0.0.1:50052
refused 'forbidden|permission' as ann kvclient --command addnode --id n4 --address 127.0.0.1:50054 --server 127.0.0.1:50052
step "./flotilla put b/2 two"
ask() { curl -s --cacert certs/ca.crt "$@"; }
ann() { ask -H "Authorization: Bearer $(cat ann.token)" "$@"; }
cursor=$(ask --cert certs/admin.crt --key certs/admin.key 'https://127.0.0.1:8002/kv?prefix=b/&limit=1' |
    grep -o '"cursor":"[^"]*' | cut -d '"' -f 4)
[ -n "$cursor" ] || fail "the listing of b/ has no second page"
for target in "kv?prefix=b/&cursor=$cursor" 'kv?prefix=b/' 'watch?prefix=b/' 'kv?keys=a/1,b/1' 'backup?shard=1' 'get?key=b/1' users; do
    refused '"code":"forbidden"' ann "https://127.0.0.1:8002/$target"
done
refused '"code":"forbidden"' ann https://127.0.0.1:8002/batch --data '{"commands":[{"op":"get","key":"a/1"},{"op":"get","key":"b/1"}]}'

echo "== certificates are replaced under load"
before=$(serial 8001)
begin_load --clients 8
for i in 1 2 3; do
    step "./flotilla cert node n$i localhost 127.0.0.1"
done
renewed() { [ "$(serial 8001)" != "$before" ]; }
until_true "a new connection gets the new certificate" renewed
load_goes_on
for pid in "${pids[@]:0:3}"; do
    kill -0 "$pid" || fail "a node has exited"
done

echo "== the key of n3 leaks: the CA is replaced under load, and the thief keeps nothing"
cp -r certs/n3 stolen
cp certs/ca.crt old.crt
thief() { curl -s --cacert old.crt --cert stolen/node.crt --key stolen/node.key "$@"; }
thief -X PUT https://127.0.0.1:8001/users/mole -d '{"rights":["write"]}' > mole.user
thief -X POST https://127.0.0.1:8001/users/mole/token | sed 's/.*"token":"\([^"]*\)".*/\1/' > mole.token
until_true "the thief has a token" as mole get a/1
thief -N https://127.0.0.1:8001/watch > watched &
watching=$!
openssl s_client -quiet -connect 127.0.0.1:50052 -alpn h2 -cert stolen/node.crt -key stolen/node.key < /dev/null > idle.log 2>&1 &
idle=$!
pids+=("$watching" "$idle")
until_true "the thief watches" test -s watched
step "./flotilla cert ca --certs new"
cp new/ca.crt new.crt
cat certs/ca.crt new.crt > new/ca.crt
for folder in certs certs/n1 certs/n2 certs/n3; do cp new/ca.crt "$folder/ca.crt"; done
load_goes_on # Each process reads its files again after a second.
for i in 1 2 3; do
    step "./flotilla cert node n$i localhost 127.0.0.1 --certs new"
    cp new/n$i/* "certs/n$i/"
done
step "./flotilla cert user admin --certs new"
cp new/admin.key new/admin.crt certs/
load_goes_on
kill -0 "$watching" || fail "the thief's watch has ended too early for this test"
cp new.crt new/ca.crt
for folder in certs certs/n1 certs/n2 certs/n3; do cp new/ca.crt "$folder/ca.crt"; done
ended() { ! kill -0 "$1"; }
until_true "the thief's watch ends" ended "$watching"
until_true "the thief's idle connection ends" ended "$idle"
refused 'unauthenticated' curl -sk --cert stolen/node.crt --key stolen/node.key https://127.0.0.1:8002/kv/a/1

# The node that answers knows the change. RevokedTokenTests shows how soon the others do.
step "./flotilla user revoke mole --endpoint 127.0.0.1:8002"
refused 'revoked' as mole get a/1 --endpoint 127.0.0.1:8002
end_load

echo "== a node shows a join token"
step "./flotilla user set ops operate"
step "./flotilla user token ops --out ops.token"
step "./flotilla cert node n4 127.0.0.1 --certs new"
echo ops.wrong > join.token
start n4.log "./flotilla node --node-id n4 --http 127.0.0.1:8004 --rpc 127.0.0.1:50054 --data-dir data/n4 --join 127.0.0.1:50051 \
    --certs new/n4 --join-token-file join.token --rights-max-age 3s"
until_true "the node says what is wrong with the token" grep -q 'token is not valid' n4.log
until_true "so does the audit log, with the address" grep -q '"from":"127.0.0.1","what":"join of node n4","result":"refused"' data/n1/audit.log
cp ops.token join.token
until_true "the node joins with the right token" grep -q '"what":"join of node n4","result":"done"' data/n1/audit.log

echo "== a partitioned node refuses users, and a revoked token is rejected everywhere"
ann_reads() { ann --max-time 2 "https://127.0.0.1:$1/kv/a/1" | grep -q "$2"; }
until_true "ann reads at n4" ann_reads 8004 '"value":"one"'
kill -STOP "${pids[@]:0:3}"
until_true "n4 refuses users" ann_reads 8004 'has confirmed'
refused 'certificate' ./flotilla status --endpoint 127.0.0.1:8004
step "./flotilla status --endpoint 127.0.0.1:8004 --cert new/n4/node.crt --timeout 10s" # It waits for the frozen nodes.
[[ $said =~ "refuses users" ]] || fail "status does not say that users are refused"
kill -CONT "${pids[@]:0:3}"
until_true "ann reads again" ann_reads 8004 '"value":"one"'
step "./flotilla user revoke ann"
for port in 8001 8002 8003 8004; do
    until_true "the token is rejected at port $port" ann_reads "$port" '"code":"unauthenticated"'
done
kill -KILL "${pids[-1]}"

echo "== the loss of a node, and of all but one replica of a shard, closes nobody out"
kill -KILL "${pids[0]}"
until_true "the administrator still changes users" ./flotilla user set bob read=
step "./flotilla user token bob --out bob.token"
bob() { ask -H "Authorization: Bearer $(cat bob.token)" "$@"; }
knows_bob() { bob https://127.0.0.1:8003/status | grep -q '"node":"n3"'; }
until_true "n3 knows bob" knows_bob
kill -TERM "${pids[2]}"
wait "${pids[2]}" || fail "n3 did not exit cleanly"
kill -KILL "${pids[1]}"
node 3 --certs certs/n3
until_true "the last node, started again, knows bob" knows_bob
echo accepted
