#!/usr/bin/env bash
# Builds an earlier commit below artifacts/releases, starts its three nodes under clients whose every answer is checked,
# replaces node after node by what is here, goes back to the earlier one, forth again, and finishes the upgrade. Then it
# upgrades the ring and starts each node again, and the earlier release is refused. Fails on any client error, on a lost
# write, and on a history that is not linearizable. A second cluster is upgraded while slots move and a new replica is on its
# way. Takes about six minutes.
#
# Redis clients also fill collections by scripts and transactions, and nodes are killed, so that each
# release replays the other's logs. These clients may get the errors of an outage; all their values are checked.
# The nodes also hold three times as much data as their caches, which each release reads back and overwrites in turn.
#
#   scripts/upgrade.sh [COMMIT]          (default: 56e217ec, the last release; or a later commit)
#
# NO_BUILD=1 uses the last build.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo tests/Flotilla.Cluster.Tests
export FLOTILLA_SOAK=1 FLOTILLA_UPGRADE_FROM=${1:-56e217ec}
exec dotnet run -c Release --no-build --project tests/Flotilla.Cluster.Tests -- \
    -class Flotilla.Cluster.Tests.UpgradeTests -showliveoutput -parallelMode none
