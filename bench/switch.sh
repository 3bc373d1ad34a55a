#!/usr/bin/env bash
# How long a switch of the replication mode takes, for each of the 20 ordered pairs, after so many keys have changed.
#
#   bench/switch.sh [KEYS]          (default: 100000)
set -euo pipefail
cd "$(dirname "$0")/.."

./flotilla --version >&2
flotilla=(./flotilla)
. bench/nodes.sh
start_nodes
until_serving "$(date +%s.%N)" > /dev/null

from=raft
for to in sync raft chain raft quorum sync chain sync quorum chain quorum raft async sync async chain async quorum async raft; do
    load_records "${1:-100000}" > /dev/null
    curl -fsS -o "$work/answer" -w "$from to $to: %{time_total} s\n" -X PUT "127.0.0.1:${http[0]}/config/mode" \
        -d "{\"mode\":\"$to\",\"shards\":\"all\"}"
    ! grep -q '"done":false' "$work/answer" || { cat "$work/answer" >&2; exit 1; }
    from=$to
done
