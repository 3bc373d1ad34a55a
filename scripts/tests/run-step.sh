#!/usr/bin/env bash
# Runs one step of tests/suites.tsv for scripts/test.sh. Prints a line about it, and adds one to the results.
#
#   scripts/tests/run-step.sh STEP
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
. scripts/tests/table.sh
. scripts/tests/results.sh
. scripts/tests/report.sh
read_table
step=$1
log=$logs/$step.log

# The limit only ends a step that hangs. A slow or busy machine must stay far below it.
limit_s=$((3600 + 3 * seconds_of[$step]))

# Tells the runtime's compiler what pays in this step's processes.
tune_jit() {
    [ "$1" != - ] || return 0

    # With this protection the runtime maps and unmaps a page for each method that it compiles.
    export DOTNET_EnableWriteXorExecute=0

    # Instrumented code pays only in processes that run for long.
    [ "$1" = long ] || export DOTNET_TieredPGO=0
    case $1 in
        # These nodes have little load. Compiling their code again would take up to a third of their time.
        idle) export DOTNET_TC_CallCountingDelayMs=FFFFFF ;;

        # The runtime optimizes nothing while new methods keep being called, which in a suite is always.
        busy | long) export DOTNET_TC_CallCountingDelayMs=0 DOTNET_TC_CallCountThreshold=100 ;;
    esac
}

# Where scripts/shared/install-tools.sh puts the Redis libraries.
find_libraries() {
    local tools=$PWD/artifacts/tools
    [ ! -d "$tools/node_modules" ] || export NODE_PATH=${NODE_PATH:+$NODE_PATH:}$tools/node_modules
    [ ! -x "$tools/python/bin/python" ] || export PYTHON=${PYTHON:-$tools/python/bin/python}
}

# `timeout` starts a process group of its own, which Ctrl+C does not reach. An interrupted step has no result.
interrupt() {
    kill "$command" 2> /dev/null
    wait
    exit 255
}

run() {
    tune_jit "${jit_of[$step]}"
    [[ ${tier_of[$step]} != soak && ${tools_of[$step]} != *-libraries* ]] || find_libraries
    TEST_STEP=$step item=${item_of[$step]} timeout --kill-after=10 "$limit_s" bash -c "${command_of[$step]}" < /dev/null > "$log" 2>&1 &
    command=$!
    trap interrupt INT TERM HUP
    wait "$command"
}

trap 'rm -f "$logs/$step".{running,time}' EXIT
echo $$ > "$logs/$step.running"
: > "$logs/$step.skipped"
code=0 TIMEFORMAT='%R %U %S'
{ time run; } 2> "$logs/$step.time" || code=$?
read -r wall user system < <(tail -n 1 "$logs/$step.time" | tr , .)
read -r good bad counted < <(awk -v suite="$step" -v skips="$logs/$step.skipped" -f scripts/tests/read-results.awk "$log")
skips=$(wc -l < "$logs/$step.skipped")

if [ "$code" -eq 124 ] || [[ $code -eq 137 && ${wall%.*} -ge $limit_s ]]; then
    echo "test.sh: $step did not finish within $limit_s s" | tee -a "$log" >&2
    bad=$((bad + 1))
elif [[ $code -eq 0 && ${tier_of[$step]} == soak && $counted -eq 0 && $skips -eq 0 ]]; then
    # The scripts of the soak have only their exit code.
    good=1
elif [ "$bad" -eq 0 ] && [ "$code" -ne 0 ]; then
    echo "test.sh: $step exited with code $code" >> "$log"
    bad=1
elif [ $((good + bad + skips)) -eq 0 ]; then
    echo "test.sh: $step ran no test" >> "$log"
    bad=1
fi

verdict=passed result="$good passed"
[ "$skips" -eq 0 ] || verdict=skipped result+=", $skips skipped"
[ "$bad" -eq 0 ] || verdict=failed result+=", $bad FAILED"
echo "$good $bad $step" >> "$logs/results"
[ -z "${TEST_COMMIT:-}" ] || record_result "$step" "$verdict" "$good" "${wall%.*}"
row "[$(wc -l < "$logs/results")/$TEST_STEPS]" "$step" "$wall" "$user + $system" "$result"
