#!/usr/bin/env bash
# Shows with every replication mode that it does what it promises when a replica dies: runs run_demo.sh for each, one after the other, and
# ends with a table. Exit code 1 if a mode did not. A minute and a half.
#
#   scripts/test_all_modes.sh [MODE…]     default: all
#
# What each run said is in logs/demo_MODE.log (in DEMO_DIR if that is set, as for run_demo.sh; the ports are those of run_demo.sh).
set -uo pipefail

scripts=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
dir=${DEMO_DIR:-$scripts/..}
modes=("$@")
[ $# -gt 0 ] || modes=(raft sync chain quorum async)
for mode in "${modes[@]}"; do
    [[ $mode =~ ^(raft|sync|chain|quorum|async)$ ]] || { sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2; }
done
mkdir -p "$dir/logs"

demo=""
interrupted() {
    [ -z "$demo" ] || { kill -TERM "$demo" && wait "$demo"; } 2> /dev/null
    exit 130
}
trap interrupted INT TERM

table="mode    result  what was shown"
failed=0
for mode in "${modes[@]}"; do
    log=$dir/logs/demo_$mode.log
    echo "% scripts/run_demo.sh $mode"
    # In the background, so that an interruption reaches it at once.
    "$scripts/run_demo.sh" "$mode" > "$log" 2>&1 &
    demo=$!
    result=ok
    wait "$demo" || result=FAILED
    demo=""
    if [ $result = ok ] && shown=$(sed -n 's/^shown: //p' "$log") && [ -n "$shown" ]; then
        echo "$shown"
    else
        result=FAILED
        failed=1
        shown=$(grep '^run_demo.sh: ' "$log" | head -n 1)
        echo "${shown:=it exited without an error message}; its full output:" >&2
        sed 's/^/  /' "$log" >&2
    fi
    table+=$'\n'$(printf '%-7s %-7s %s' "$mode" "$result" "$shown")
done
printf '\n%s\n' "$table"
exit $failed
