#!/usr/bin/env bash
# Every replication mode does what it promises: scripts/test_all_modes.sh, in a folder and a network namespace of its own, as unified.sh. The
# chain, which is run_demo.sh's default, is seen in workers.sh.
#
#   tests/acceptance/modes.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

patience_s=120
logs="logs/*.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

if [ "${1:-}" != --inside ]; then
    apart_in_folder modes DEMO_DIR
    exit
fi

trap './scripts/run_demo.sh --stop > /dev/null 2>&1' EXIT
modes=(sync quorum async)
export DEMO_HEAL_AFTER=6s

# Not as a step, which asks again: it is for the script itself to wait.
echo "% ./scripts/test_all_modes.sh ${modes[*]}"
code=0
said=$(./scripts/test_all_modes.sh "${modes[@]}" 2>&1) || code=$?
printf '%s\n' "$said"
[ "$code" -eq 0 ] || fail "exit code $code"
for mode in "${modes[@]}"; do
    grep -Eq "^$mode +ok +[^ ]" <<< "$said" || fail "its table has no line for $mode"
done
echo accepted
