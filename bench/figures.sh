#!/usr/bin/env bash
# The figures of the README in one run, with the program of scripts/release.sh and default settings. It takes 20 minutes.
set -euo pipefail
cd "$(dirname "$0")/.."
tests/release/with-package.sh bash -ec '
    bench/clients.sh
    bench/compare.sh --systems etcd,redis,garnet,flotilla 1.5 1 64
    bench/failover.sh KILL'
