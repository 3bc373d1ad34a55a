#!/usr/bin/env bash
# Tests scripts/test.sh in a repository of its own, whose steps are lines of shell: tiers, totals, parts, and resuming the soak.
#
#   tests/acceptance/runner.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=120
logs="output"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"
needs git
unset FLOTILLA_ROUND FLOTILLA_SEEDS

folder=$(mktemp -d -t 'flotilla runner-XXXXXX')
trap 'rm -rf -- "$folder"' EXIT
cd "$folder"
mkdir scripts tests
cp -r "$root"/scripts/{test.sh,tests} scripts
printf '%s\n' artifacts/ output > .gitignore

# row STEP TIER SECONDS EACH COMMAND: each step notes that it has run.
row() { printf '%s\t%s\t%s\t%s\t-\t-\t-\techo $TEST_STEP >> artifacts/ran; %s\n' "$@"; }
total() { echo "echo Total: $1, Errors: 0, Failed: $2, Skipped: 0, Not Run: 0, Time: 1s"; }
{
    echo heading
    row unit quick 5 - "if [ -n \"\${FLOTILLA_QUICK:-}\" ]; then $(total 2 0); else $(total 3 0); fi"
    row script full 4 - 'if [ -e artifacts/bare ]; then echo "skipped: needs a tool: install it"; else echo accepted; fi'
    row first soak 3 - true
    row waits soak 2 - '[ ! -e artifacts/hangs ] || { echo $$ > artifacts/pid; sleep 1000; }'
    row each soak 1 '{1..2}' '[ ! -e "artifacts/breaks-$item" ]'
} > tests/suites.tsv
commit() { git add . && git -c user.name=Test -c user.email=test@example.com commit --quiet --allow-empty --message "$1"; }
git init --quiet && commit first
mkdir artifacts

# check EXIT_CODE TOTALS STEPS ARGUMENT…: these steps run, and the last line has these totals.
check() {
    local code=0 ran
    : > artifacts/ran
    scripts/test.sh "${@:4}" > output 2>&1 || code=$?
    ran=$(sort artifacts/ran | xargs)
    [ "$code; $(tail -n 1 output); $ran" = "$1; $2; $3" ] || fail "test.sh ${*:4} has run '$ran', and exited with code $code"
}

echo "== each tier includes those before it, and a name chooses a whole step"
check 0 '2 passed, 0 failed, 0 skipped' unit
check 0 '4 passed, 0 failed, 0 skipped' 'script unit' --full
check 0 '3 passed, 0 failed, 0 skipped' unit unit
check 0 '2 passed, 0 failed, 0 skipped' unit --quick unit

echo "== parts share the steps"
check 0 '3 passed, 0 failed, 0 skipped' unit --full --part 1/2
check 0 '1 passed, 0 failed, 0 skipped' script --full --part 2/2

echo "== bad arguments run nothing"
for arguments in unti --ful '--part 3/2' --part '--round x' '--quick script'; do
    check 1 '0 passed, 1 failed, 0 skipped' '' $arguments
done
FLOTILLA_SEEDS=1 check 1 '0 passed, 1 failed, 0 skipped' '' --soak

echo "== skips are counted, and may fail the run"
touch artifacts/bare
check 0 '3 passed, 0 failed, 1 skipped' 'script unit' --full
check 1 '3 passed, 1 failed, 1 skipped' 'script unit' --full --no-skips

echo "== an interruption ends the running step, and the soak continues with it and with the step that was skipped"
touch artifacts/hangs artifacts/breaks-2
scripts/test.sh --soak > output 2>&1 &
runner=$!
until_true "the step hangs" test -s artifacts/pid
kill -TERM "$runner"
! wait "$runner" || fail "an interrupted run ends with exit code 0"
[ "$(tail -n 1 output)" = '4 passed, 1 failed, 1 skipped' ] || fail "an interrupted run lacks its totals"
until_true "the step has ended" test ! -e "/proc/$(cat artifacts/pid)/cwd"
rm artifacts/{hangs,bare}
check 1 '7 passed, 1 failed, 0 skipped' 'each-1 each-2 script waits' --soak
check 1 '7 passed, 1 failed, 0 skipped' each-2 --soak
scripts/test.sh --soak --list > output
grep -q "each-2: failed .* on $(git rev-parse --short=8 HEAD)" output || fail "the list lacks the failure"

echo "== after a fix, chosen steps run again, and only --unfinished counts the results of other commits"
rm artifacts/breaks-2
commit fix
check 0 '2 passed, 0 failed, 0 skipped' 'each-1 each-2' 'each-*'
check 0 '8 passed, 0 failed, 0 skipped' '' --soak --unfinished
check 0 '8 passed, 0 failed, 0 skipped' 'first script unit waits' --soak

echo "== a changed file or other seeds are another version"
touch changed
check 0 '8 passed, 0 failed, 0 skipped' 'each-1 each-2 first script unit waits' --soak
check 0 '8 passed, 0 failed, 0 skipped' 'each-1 each-2 first script unit waits' --soak --round 7

echo "== a suite that crashes or runs no test fails"
{
    row crashes quick 1 - "$(total 1 0); exit 134"
    row empty quick 1 - "$(total 0 0)"
    row fails quick 1 - "$(total 5 2); exit 1"
} >> tests/suites.tsv
check 1 '6 passed, 4 failed, 0 skipped' 'crashes empty fails unit'
echo accepted
