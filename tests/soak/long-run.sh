#!/usr/bin/env bash
# The packaged program for an hour under faults: five nodes with TLS, users and 512 MiB each, and 3 GB of records. A bank, job queues,
# caches, locks and a watch check every acknowledged write. Nodes are killed and frozen, a clock jumps, one node dies, one joins, a zone
# is wiped, and a disk fills. Meanwhile backups are taken, and a prefix is restored. At the end, all replicas are compared.
#
#   tests/soak/long-run.sh [SEED [MINUTES [GIGABYTES]]]      by default 1 60 3. NO_BUILD=1 uses the last release.
#
# It needs root, for a file system for each node, libfaketime, and 40 GB in TMPDIR. The logs and the picture are in artifacts/long-run/SEED.
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ $* =~ ^([0-9]+( [0-9.]+){0,2})?$ ]] || { sed -n 's/^#   //p' "$0" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "long-run.sh: this needs root, to mount a file system for each node" >&2; exit 1; }
compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' > /dev/null || { echo "long-run.sh: install the package libfaketime" >&2; exit 1; }
seed=${1:-1} minutes=${2:-60} gigabytes=${3:-3}

[ -n "${NO_BUILD:-}" ] || scripts/release.sh --no-nuget
dotnet build tests/Flotilla.LongRun -c Release -v quiet -nologo -nodeReuse:false -p:RunAnalyzers=false -clp:NoSummary
results=artifacts/long-run/$seed
rm -rf "$results"
mkdir -p "$results"
work=$(mktemp -d -t flotilla-long-run-XXXXXX)
trap 'rm -rf "$work"' EXIT
tar -C "$work" -xf artifacts/release/flotilla-*-linux-"$(dpkg --print-architecture)".tar.gz
cp -r tests/Flotilla.LongRun/bin/Release/net11.0 "$work/driver"

# With its namespaces end all processes and mounts of the run. Its numbers are written with a point.
LC_ALL=C unshare --net --pid --mount-proc --fork --kill-child sh -c 'ip link set lo up && "$@"' - \
    dotnet "$work/driver/Flotilla.LongRun.dll" "$work/flotilla/bin/flotilla" "$work" "$results" "$seed" "$minutes" "$gigabytes" |
    tee "$results/run.log"
