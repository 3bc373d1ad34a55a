#!/usr/bin/env bash
# What each replication mode costs: puts and gets a second, and how long they take, with three and with five replicas of each of three
# shards. A new cluster for every line, one after the other on the same machine with the same load; prints the figures for
# docs/reference/performance.md. Seven minutes, of which most go into warming up: code that runs for the first time is slow.
#
#   bench/modes.sh [CLIENTS] [SECONDS]      (default: 32 clients, 8 s for puts and as long for gets; MODES="raft quorum" for some alone)
set -euo pipefail
cd "$(dirname "$0")/.."

clients=${1:-32}
seconds=${2:-8}
read -ra modes <<<"${MODES:-raft sync chain quorum async}"
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh
endpoint=http://127.0.0.1:${http[0]}

# load FILE FLAG...
load() {
    local to=$1
    shift
    "${flotilla[@]}" bench --clients "$clients" --duration "${seconds}s" --warm-up 10s --op-timeout 5s --endpoint "$endpoint" --output json "$@" 2>/dev/null >"$work/$to.json"
}

began=$SECONDS
lines=0
for replicas in 3 5; do
    for mode in "${modes[@]}"; do
        rm -rf "$work"/n?
        start_nodes "$replicas" --shards 3 --replicas "$replicas" --mode "$mode"
        until_serving "$(date +%s.%N)" >/dev/null
        "${flotilla[@]}" mode "$mode" --endpoint "$endpoint" >/dev/null 2>&1 # Answers once every shard is open in it.
        load "$mode-$replicas-put" --mix put --no-fill
        load "$mode-$replicas-get" --mix get --no-fill
        stop_nodes
        lines=$((lines + 1))
        echo "$lines of $((2 * ${#modes[@]})) after $((SECONDS - began)) s: $mode with $replicas replicas" >&2
    done
done
/usr/bin/python3 - "$work" "${modes[@]}" <<'P'
import json, sys
def of(name): return json.load(open(f"{sys.argv[1]}/{name}.json"))
print("| mode | replicas | puts a second | p50 ms | p99 ms | gets a second | p50 ms | p99 ms | errors |")
print("|---|---|---|---|---|---|---|---|---|")
for mode in sys.argv[2:]:
    for replicas in (3, 5):
        put, get = of(f"{mode}-{replicas}-put"), of(f"{mode}-{replicas}-get")
        cells = [f"`{mode}`", str(replicas)]
        for report, part in ((put, "writes"), (get, "reads")):
            cells += [f"{report['perSecond']:,.0f}", f"{report[part]['p50'] / 1000:.2f}", f"{report[part]['p99'] / 1000:.2f}"]
        errors = {**put["errors"], **get["errors"]}
        print("| " + " | ".join(cells + [", ".join(f"{code} {count}" for code, count in errors.items()) or "none"]) + " |")
P
