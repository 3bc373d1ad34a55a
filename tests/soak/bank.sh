#!/usr/bin/env bash
# Transfers between the accounts of three shards, on three nodes that fail. NO_BUILD=1 uses the last build. Needs Python 3.
#
#   tests/soak/bank.sh backups [SECONDS [FLAG...]]   backups (with these flags) under kills, partitions and moves, for 60 s. Restores each
#                                                    of them, and fails if its total is wrong.
#   tests/soak/bank.sh locks [KILLS]                 kills the gateway of all transfers 6 times. Fails if a key stays locked for 3 s.
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ $* =~ ^(backups( [0-9]+( --.*)?)?|locks( [0-9]+)?)$ ]] || { sed -n 's/^#   //p' tests/soak/bank.sh >&2; exit 2; }
[ -n "${NO_BUILD:-}" ] || dotnet build -c Release -v q -nologo src/Flotilla.Cli >&2
exec python3 tests/soak/bank/bank.py "$@"
