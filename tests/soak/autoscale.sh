#!/usr/bin/env bash
# A load that rises and falls, and a cluster that follows it: `flotilla dev --autoscale` with three nodes grows to five and
# shrinks to three again. Prints what it did over time, each decision, and what the clients saw. Fails if a client met an
# error, or if the cluster did not get there.
#
#   tests/soak/autoscale.sh [REQUESTS [CLIENTS]]
#
# By default 300 requests a second are enough for a node, and there are 32 clients, with 1 before and afterwards.
set -euo pipefail
cd "$(dirname "$0")/../.."

requests=${1:-300}
clients=${2:-32}
dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll)
work=$(mktemp -d)
pids=()
trap 'for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
endpoint=http://127.0.0.1:18400

"${flotilla[@]}" dev --autoscale --max-nodes 5 --requests-per-node "$requests" --scale-after 20s --cool-down 20s \
    --data-dir "$work/dev" --http-base 18410 --rpc-base 18420 --router-port 18400 >"$work/out" 2>"$work/log" &
pids+=($!)
until grep -q 'Flotilla is ready' "$work/out"; do
    kill -0 "${pids[0]}" || { cat "$work/log" >&2; exit 1; }
    sleep 0.2
done

# follow: a line for every ten seconds, and one for each thing that the controller said.
/usr/bin/python3 - "$endpoint" >"$work/table" <<'P' &
import json, sys, time, urllib.request
began, owners, moved, told, rates = time.time(), None, 0, set(), []
print(f"{'s':>5} {'requests/s':>10} {'nodes':>5} {'shards':>6} {'slots moved':>11}  decision", flush=True)
while True:
    try:
        report = json.load(urllib.request.urlopen(sys.argv[1] + "/console/report", timeout=5))
    except OSError:
        time.sleep(0.5)
        continue
    cluster, total = report["cluster"], report["numbers"]["total"]
    rates.append(total["reads"] + total["writes"])
    now = {}
    for shard in report["ring"]["shards"]:
        ranges = shard["ranges"]
        for first, last in zip(ranges[::2], ranges[1::2]):
            now.update((slot, shard["shard"]) for slot in range(first, last + 1))
    moved += sum(owners.get(slot, shard) != shard for slot, shard in now.items()) if owners else 0
    owners = (owners or {}) | now
    news = [i for i in report["timeline"] if i["kind"] == "scale" and i["id"] not in told]
    for incident in news or ([{"id": "", "text": ""}] if len(rates) >= 10 else []):
        told.add(incident["id"])
        rate = sum(rates) / max(1, len(rates))
        sizes = f"{len(cluster['nodes']):5} {len(cluster['shards']):6}"
        print(f"{time.time() - began:5.0f} {rate:10.0f} {sizes} {moved:11}  {incident['text']}", flush=True)
        rates = rates[-1:] if news else []
    time.sleep(1)
P
pids+=($!)

# load NAME CLIENTS TIME
load() {
    "${flotilla[@]}" bench --mix put --no-fill --clients "$2" --duration "$3" --warm-up 1s --op-timeout 5s \
        --output json --endpoint "$endpoint" >"$work/$1.json" 2>>"$work/bench.log"
}
nodes() { curl -fs "$endpoint/config" | /usr/bin/python3 -c 'import json, sys; print(len(json.load(sys.stdin)["nodes"]))'; }

load before 1 25s
load busy "$clients" 90s
most=$(nodes)
load after 1 100s
least=$(nodes)
cat "$work/table"
/usr/bin/python3 - "$work" "$most" "$least" <<'P'
import json, sys
bad = 0
for name in ("before", "busy", "after"):
    r = json.load(open(f"{sys.argv[1]}/{name}.json"))
    ms = lambda us: f"{us / 1000:.1f}"
    puts = f"puts p99 {ms(r['writes']['p99'])} ms, longest {ms(r['writes']['max'])} ms"
    print(f"{name:7} {r['perSecond']:7.0f} operations/s, {puts}, errors: {r['errors'] or 'none'}")
    bad += sum(r["errors"].values()) if isinstance(r["errors"], dict) else len(r["errors"] or [])
print(f"{sys.argv[2]} nodes under load, {sys.argv[3]} in the end")
sys.exit(0 if (bad, sys.argv[2], sys.argv[3]) == (0, "5", "3") else 1)
P
