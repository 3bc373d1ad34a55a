#!/usr/bin/env bash
# Transfers between accounts by 64 clients: three nodes and three members of etcd in turn. Fails if a total is wrong afterwards.
#
#   bench/transactions.sh [ROUNDS [SECONDS_PER_POINT]]   default: 3 and 5, under three minutes. NO_BUILD=1 uses the last build.
set -euo pipefail
cd "$(dirname "$0")/.."
rounds=${1:-3} seconds=${2:-5}
[[ "$rounds $seconds" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]] || { echo "usage: bench/transactions.sh [ROUNDS [SECONDS_PER_POINT]]" >&2; exit 2; }
command -v etcd >/dev/null || { echo "etcd is not installed: apt-get install etcd-server" >&2; exit 2; }
for project in bench/Flotilla.Compare src/Flotilla.Cli; do
    [ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo $project >&2
done
flotilla=(dotnet src/Flotilla.Cli/bin/Release/net10.0/flotilla.dll)
. bench/nodes.sh

start_nodes
until_serving "$(date +%s.%N)" >/dev/null
at=http://127.0.0.1
for i in 0 1 2; do
    etcd --name "e$i" --data-dir "$work/e$i" --log-level error --logger zap \
        --listen-client-urls "$at:1843$i" --advertise-client-urls "$at:1843$i" \
        --listen-peer-urls "$at:1844$i" --initial-advertise-peer-urls "$at:1844$i" \
        --initial-cluster "e0=$at:18440,e1=$at:18441,e2=$at:18442" >"$work/e$i.log" 2>&1 &
    pids+=($!)
done
curl -fs -m 5 --retry 20 --retry-delay 1 --retry-all-errors "$at:1843[0-2]/health" >/dev/null || { tail "$work"/e?.log >&2; exit 1; }

list() { local IFS=,; echo "$*"; }
dotnet bench/Flotilla.Compare/bin/Release/net10.0/Flotilla.Compare.dll transfers \
    "$(list 127.0.0.1:{"${http[0]}","${http[1]}","${http[2]}"})" "$(list "${pids[@]:0:3}")" \
    "$(list 127.0.0.1:1843{0,1,2})" "$(list "${pids[@]:3}")" "$rounds" "$seconds"
