#!/usr/bin/env bash
# Real Redis clients against three nodes. First the programs in use/ run against both ports. Then those in count/ count and read, all at
# once, while a leader is killed (-9) and started again, slots move to a new shard, and the same node is restarted (SIGTERM).
#
# Plain clients of a node that stays up must see no error and no warning. The others may while their node is down, and must recover by
# themselves: cluster clients without that node. No increment may be lost or count twice (judge.py).
#
#   tests/redis/faults.sh
#
#   PYTHON=…   a Python with redis-py 6 or later; with an earlier one its cluster client is left out, which always sends again
#   RESEND=1   leaves the libraries' defaults on, so some count twice
#   WORK=DIR   keeps libraries and logs in this folder outside the repository
#   PORT=…     the first of 40 ports; default 21100
#
# Needs redis-cli, redis-benchmark, Python with redis-py, node with npm, curl, jq, and the .NET SDK.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
here=$PWD
flotilla=("$here/../../flotilla")
. ../../scripts/shared/launch-node.sh
port=${PORT:-21100}
http=$port rpc=$((port + 10)) plain=$((port + 20)) cluster=$((port + 30))
work=$(realpath -m "${WORK:-$(mktemp -d -t flotilla-redis-XXXXXX)}")
export PYTHONDONTWRITEBYTECODE=1 DOTNET_NOLOGO=1
nodes=() clients=() steady=() hit=() roaming=()

finish() {
    local status=$?
    { kill -9 -- "${clients[@]/#/-}" "${nodes[@]}"; wait; } 2> /dev/null || true
    [ $status -eq 0 ] || echo "faults.sh: the logs are in $work and $work/logs" >&2
    [ $status -ne 0 ] || [ -n "${WORK:-}" ] || rm -rf "$work"
}
trap finish EXIT

fail() {
    echo "faults.sh: $1" >&2
    exit 1
}

# eventually WHAT COMMAND…
eventually() {
    local until=$((SECONDS + 120))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$until" ] || fail "this did not happen: $1"
        sleep 0.3
    done
}

start() {
    launch_node "$1" "127.0.0.1:$((http + $1))" "127.0.0.1:$((rpc + $1))" \
        --resp "127.0.0.1:$((plain + $1))" --resp-cluster "127.0.0.1:$((cluster + $1))" \
        --initial-cluster "n1=127.0.0.1:$((rpc + 1)),n2=127.0.0.1:$((rpc + 2)),n3=127.0.0.1:$((rpc + 3))"
    nodes[$1]=$!
}

# stop NODE SIGNAL
stop() {
    kill "-$2" "${nodes[$1]}"
    { wait "${nodes[$1]}"; } 2> /dev/null || true
    unset "nodes[$1]"
}

ready() { eventually "n$1 is ready" curl -sf -o /dev/null "http://127.0.0.1:$((http + $1))/readyz"; }

# config NODE FILTER: what jq makes of the node's view of the cluster. Fails for false and null.
config() { curl -sf "http://127.0.0.1:$((http + $1))/config" | jq -er "$2"; }
holds() { config "$@" > /dev/null; }

# use COMMAND…: it must succeed without a warning.
use() {
    if ! (cd use && timeout 120 "$@") > logs/use.out 2> logs/use.err || [ -s logs/use.err ] ||
        grep -E '^(\(error\) )?ERR' logs/use.out; then
        fail "$* failed or warned: $(cat logs/use.err)"
    fi
}

# count GROUP NAME PORT PROGRAM [ARGUMENT…]: starts a client as a process group, and adds its log to a group.
count() {
    local -n group=$1
    group+=("logs/$2.log")
    setsid $4 "$2" "$3" "${@:5}" >> "logs/$2.log" 2>&1 &
    clients+=($!)
    go_on "logs/$2.log" # One at a time: on a small machine, many programs that start at once run into their own timeouts.
}

# step quiet|hit WHAT: says whether clients of the victim and of the cluster port may notice what follows.
step() {
    local log
    echo "== $2"
    for log in "${steady[@]}"; do echo "# quiet $2" >> "$log"; done
    for log in "${hit[@]}" "${roaming[@]}"; do echo "# $1 $2" >> "$log"; done
}

# Each counter in the log was increased twice since the last step and its last error.
counts() {
    [ -s "$1" ] && awk '/^#/ { split("", since) } /^(incr|batch)\?? / { since[$2] = $1 ~ /\?/ ? 0 : since[$2] + 1; keys[$2] }
        END { for (key in keys) { if (since[key] < 2) exit 1; some = 1 } exit !some }' "$1"
}

go_on() {
    local log
    for log in "$@"; do eventually "$log goes on" counts "$log"; done
}

python=${PYTHON:-python3}
$python -c 'import redis' 2> /dev/null || [ -n "${PYTHON:-}" ] || python=/usr/bin/python3
redis_py=$($python -c 'import redis; print(redis.__version__)') || fail "install redis-py, or name a Python that has it in PYTHON"
"${flotilla[@]}" --version
mkdir -p "$work"
cd "$work"
rm -rf n[1-9] n[1-9].log logs
mkdir logs
cp -ru "$here/use" "$here/count" .
[ -d node_modules ] || npm install --prefix . --silent --no-audit --no-fund redis@latest ioredis@latest
for program in {use,count}/{stackexchange,aspnet-cache}; do
    [ "$program/${program#*/}.dll" -nt "$program.cs" ] ||
        dotnet build "$program.cs" -o "$program" -v quiet -p:PublishAot=false --disable-build-servers > logs/build.out ||
        fail "$(cat logs/build.out)"
done
version() { node -p "require('./node_modules/$1/package.json').version"; }
echo "$(redis-cli --version), redis-py $redis_py, node-redis $(version redis), ioredis $(version ioredis)," \
    "StackExchange.Redis $(dotnet use/stackexchange/stackexchange.dll version)," \
    "ASP.NET's cache $(dotnet use/aspnet-cache/aspnet-cache.dll version)"

for i in 1 2 3; do start $i; done
for i in 1 2 3; do ready $i; done
for i in 1 2 3; do eventually "n$i knows all cluster ports" holds $i '[.nodes[] | select(.respCluster and .alive)] | length == 3'; done

echo "== typical use of both ports"
for program in "bash redis-cli.sh" "$python redis-py.py" "node node-redis.js" "node ioredis.js" "dotnet stackexchange/stackexchange.dll"; do
    use $program $((plain + 1))
    use $program $((cluster + 1)) cluster
done
use bash redis-benchmark.sh $((plain + 1))
use bash redis-benchmark.sh $((cluster + 1)) --cluster
use dotnet aspnet-cache/aspnet-cache.dll $((plain + 1))
use dotnet aspnet-cache/aspnet-cache.dll $((cluster + 1))

eventually "shard 1 has a leader" holds 1 '.shards[0].leader'
victim=$(config 1 '.shards[0].leader[1:]')
other=$((victim % 3 + 1)) third=$(((victim + 1) % 3 + 1))
for program in "bash count/redis-cli.sh" "$python count/redis-py.py" "node count/node-redis.js" "node count/ioredis.js" \
    "dotnet count/stackexchange/stackexchange.dll" "dotnet count/aspnet-cache/aspnet-cache.dll"; do
    name=$(basename "${program%.*}")
    count steady "$name" $((plain + other)) "$program"
    count hit "$name-hit" $((plain + victim)) "$program"
    if [ "$name" = redis-py ] && [ "${redis_py%%.*}" -lt 6 ]; then
        echo "left out: the cluster client of redis-py $redis_py"
    else
        # A library gets only the address of the node that dies. The tools start anew for each command, so they need a live one.
        seed=$victim
        [ "$name" != redis-cli ] || seed=$other
        count roaming "$name-cluster" $((cluster + seed)) "$program" cluster
    fi
done
count steady redis-benchmark $((plain + other)) "bash count/redis-benchmark.sh" $((plain + other))
count steady redis-benchmark-pipelined $((plain + other)) "bash count/redis-benchmark.sh" $((plain + other)) -P 16
count roaming redis-benchmark-cluster $((cluster + other)) "bash count/redis-benchmark.sh" $((plain + other)) --cluster
all=("${steady[@]}" "${hit[@]}" "${roaming[@]}")
step quiet "${#all[@]} clients count"
go_on "${all[@]}"

holds $other "any(.shards[]; .leader == \"n$victim\")" ||
    "${flotilla[@]}" transfer-leader 1 "n$victim" --endpoint "127.0.0.1:$((http + other))"
step hit "n$victim, a leader, is killed"
# The followers are paused for a moment. So the leader dies with writes that it has sent on and not answered, which will take effect.
kill -STOP "${nodes[other]}" "${nodes[third]}"
sleep 0.2
stop "$victim" KILL
kill -CONT "${nodes[other]}" "${nodes[third]}"
step hit "n$victim is down"
go_on "${steady[@]}" "${roaming[@]}"
start "$victim"
ready "$victim"
step hit "n$victim is back"
go_on "${all[@]}"

step quiet "slots move to a new shard"
"${flotilla[@]}" add-shard 4 --endpoint "127.0.0.1:$((http + other))" > logs/add-shard.out
eventually "the slots have moved" holds $other \
    '(.shards | length == 4) and all(.shards[]; .state == "active" and .slots > 0 and .moves == null)'
step quiet "the slots have moved"
go_on "${all[@]}"

step hit "n$victim is restarted"
stop "$victim" TERM
start "$victim"
ready "$victim"
step hit "n$victim is back"
go_on "${all[@]}"
step quiet "all is well"
go_on "${all[@]}"

{ kill -9 -- "${clients[@]/#/-}"; wait "${clients[@]}"; } 2> /dev/null || true
clients=()
$python "$here/judge.py" "${all[@]}"
