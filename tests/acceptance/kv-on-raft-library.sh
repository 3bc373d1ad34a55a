#!/usr/bin/env bash
# Walks through the README of the original key-value server (the one on a Raft library), every command as it stands there:
# check out, make clean, make, three servers, the web routes, the RPC client. In a checkout of its own, and in a network
# namespace of its own, so that the README's ports are free whatever else runs on this machine. Where namespaces are not
# allowed it takes a lock and the machine's own ports. Only the long run (scripts/soak.sh) compiles the checkout anew.
#
#   tests/acceptance/kv-on-raft-library.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=60
logs="node*.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"
export FLOTILLA_REQUEST_TIMEOUT=30s # The README's curl commands run once, however busy the machine is.

start_servers() {
    start node1.log "./kvserver --address=localhost:10001 --id=node1 --bs=true"
    start node2.log "./kvserver --address=localhost:10002 --id=node2 "
    [ "$1" -eq 2 ] || start node3.log "./kvserver --address=localhost:10003 --id=node3"
    until_true "node1 is ready" answers localhost:9000/readyz 200
}

time='[0-9]{4}/[0-9]{2}/[0-9]{2} [0-9]{2}:[0-9]{2}:[0-9]{2}'
voters='"voters":\["node1","node2","node3"\],"learners":\[\]'
all_vote() { curl -s localhost:9003/raft/status | grep -q "$voters"; }

# The README adds both servers by the web routes, and again by the RPC client. Here each way is the first for one of them.
web() {
    start_servers 3
    for port in 9002 9003; do
        until_true "port $port listens" answers "localhost:$port/livez" 200
        answers "localhost:$port/Get/key1" 503 && grep -q '"code":"not_joined"' answer || fail "a server that waits answered $(cat answer)"
    done
    step "curl -s localhost:9000/AddVoter/localhost:10002/node2"
    says '\{"node":"node2","done":true,.*'
    add_by_rpc 3
    step "curl -s localhost:9000/AddVoter/localhost:10003/node3"
    says '\{"node":"node3","done":true,.*'
    step "curl -s localhost:9000/Get/key1"
    says '\{.*"status":404,.*"code":"not_found"\}'
    step "curl -s localhost:9000/Put/key1/value1"
    says '\{"key":"key1","version":"[^"]+"\}'
    step "curl -s localhost:9000/Get/key1"
    says '\{"key":"key1","value":"value1","version":"[^"]+"\}'
}

# What the README promises by being about Raft: all three vote, any of them answers, and one of them may die.
raft() {
    until_true "node3 knows that all vote" all_vote
    step "curl -s localhost:9003/raft/status"
    says ".*$voters.*"
    step "curl -s localhost:9002/Get/key1"
    says '\{"key":"key1","value":"value1",.*'
    kill -KILL "${pids[0]}"
    wait "${pids[0]}" 2> /dev/null || true
    until_true "the two that are left take a write" answers localhost:9002/Put/key2/value2 200
    step "curl -s localhost:9003/Get/key2"
    says '\{"key":"key2","value":"value2",.*'
    stop TERM

    # Started anew by the same lines they are the same cluster.
    start_servers 2
    step "curl -s localhost:9000/Get/key2"
    says '\{"key":"key2","value":"value2",.*'
    stop TERM
    code=0
    said=$(./kvclient --command=get --key=key1 2>&1) || code=$?
    [ "$code" -eq 5 ] && [[ $said == *"nobody listens at localhost:10001"* ]] || fail "no server is exit code $code: $said"
}

add_by_rpc() {
    step "./kvclient --command=addnode --address=localhost:1000$1 --id=node$1"
    says 'Connecting to RPC Server addnode' "$time Response from RPC Server for AddNode : 1 Success"
}

usage='Usage of ./kvclient:
  -address string
    	TCP host+port for this node (default "localhost:10002")
  -command string
    	monitor, addnode, set(key,val), get(key) (default "help")
  -id string
    	Node ID (default "node2")
  -key string
    	Key to test (default "somekey1")
  -val string
    	Val to set and test for key (default "someval1")'

rpc() {
    step "./kvclient"
    local line
    while IFS= read -r line; do
        grep -qxF -- "$line" <<< "$said" || fail "the usage lacks '$line'"
    done <<< "$usage"
    add_by_rpc 2
    step "curl -s -X DELETE localhost:9000/kv/key1"
    step "./kvclient --command=set --key=key1 --val=value1                 "
    says 'Connecting to RPC Server set' 'Storing in DB via rpc key:"key1" val:"value1" ' "$time Response from RPC Server for Store Data : 1 Success"
    step "./kvclient --command=get --key=key1             "
    says 'Connecting to RPC Server get' 'Retrieving data from DB via rpc key:"key1" ' 'Retrieved from DB via rpc key1 value1'

    # The fourth service, and how failures look.
    step "./kvclient --command=monitor --count=1"
    says 'Connecting to RPC Server monitor' \
        "$time Monitor : node1 of cluster [0-9a-f]{16}, nodes node1=[a-z]+ node2=[a-z]+ node3=[a-z]+" \
        "$time Monitor : shard 1 leader [a-z0-9]+ term [0-9]+ voters node1 node2 node3, here [a-z]+ commit [0-9]+ applied [0-9]+ keys [0-9]+"
    step "./kvclient --command=get --key=nothing"
    [ "$code" -eq 3 ] || fail "no such key is exit code $code"
    step "./kvclient --command=sett"
    [ "$code" -eq 2 ] || fail "no such command is exit code $code"
}

# Instead of compiling the same sources again, the checkout's build takes the program that ./flotilla has built in the work tree.
reuse_build() {
    local program=src/Flotilla.Cli/bin/Release/net11.0
    "$root/flotilla" --version > /dev/null
    DOTNET_ROOT=${DOTNET_ROOT:-$(dirname -- "$(readlink -f -- "$(command -v dotnet)")")}
    export DOTNET_ROOT PATH=$PWD/stand-in:$PATH
    mkdir stand-in
    printf '#!/usr/bin/env bash\n[ "$1" = build ] && [ -f "$2" ] && mkdir -p %q && cp -r %q %q\n' \
        "$program" "$root/$program/." "$program" > stand-in/dotnet
    chmod +x stand-in/dotnet
}

if [ "${1:-}" != --inside ]; then
    needs_namespaces -n
    needs curl make
    checkout=$(mktemp -d -t flotilla-kv-XXXXXX)
    trap 'rm -rf -- "$checkout"' EXIT
    echo "% git checkout"
    tar -C "$root" --exclude=bin --exclude=obj -cf - Makefile kvserver kvclient flotilla global.json Directory.Build.props Directory.Packages.props .editorconfig src | tar -C "$checkout" -xf -
    cd "$checkout"
    [ -n "${FLOTILLA_SOAK:-}" ] || reuse_build
    for line in "make clean" "make"; do
        step "$line"
        [ "$code" -eq 0 ] || fail "exit code $code"
    done
    script=$root/tests/acceptance/kv-on-raft-library.sh
    apart "$script"
    exit
fi

trap 'stop KILL' EXIT
web
rpc
raft
echo accepted
