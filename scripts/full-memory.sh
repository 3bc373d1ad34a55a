#!/usr/bin/env bash
# Three nodes of 256 MiB each get three times as much data, and are restarted, emptied and filled again, under
# `flotilla bench --exactly-once`. Then a node that has missed it all
# comes back with 128 MiB. Prints what the processes take. Fails if one dies, on a lost record, and on a history that
# is not linearizable. Takes about three minutes a mode.
#
#   scripts/full-memory.sh [MODE …]          (default: raft quorum)
#
# NO_BUILD=1 uses the last build.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo tests/Flotilla.Cluster.Tests
export FLOTILLA_SOAK=1 FLOTILLA_MEMORY_MIB=256 FLOTILLA_MEMORY_MODES=${*:-raft quorum}
exec dotnet run -c Release --no-build --project tests/Flotilla.Cluster.Tests -- \
    -class Flotilla.Cluster.Tests.FullMemoryTests -showliveoutput -parallelMode none
