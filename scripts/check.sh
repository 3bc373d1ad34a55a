#!/usr/bin/env bash
# The check before a commit: the linters, the build with its analyzers, and the suites that need seconds. Never changes the work tree.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/lint.sh
scripts/test.sh --analyzers Tidy Data Topology Raft Shards Wire Linearizability
