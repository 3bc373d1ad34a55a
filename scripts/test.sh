#!/usr/bin/env bash
# Installs what the tests need, builds the solution once, and runs every test project. Two lists of suites
# run side by side where one alone would leave a core idle. The suite of whole clusters runs alone.
# The last line is always "N passed, N failed" over all suites; a suite that crashes or runs no test counts as a failure.
#
#   scripts/test.sh                     everything
#   scripts/test.sh Raft Storage        only tests/Flotilla.Raft.Tests and tests/Flotilla.Storage.Tests
#   scripts/test.sh Console             only the console's page, in a browser
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SKIP_FIRST_TIME_EXPERIENCE=1 MSBUILDDISABLENODEREUSE=1 NO_COLOR=1
suite_limit_s=900
[ -z "${FLOTILLA_SOAK:-}" ] || suite_limit_s=3600
picks=("$@")
passed=0 failed=0

finish() {
    echo "$passed passed, $failed failed"
    [ "$failed" -eq 0 ] && exit 0
    exit 1
}

# A failure outside any test (no SDK, a build error) still ends with the summary line, and counts as one.
give_up() {
    echo "test.sh: $1" >&2
    failed=$((failed + 1))
    finish
}

# What tests need beyond the SDK: a command that succeeds where it is there, and Debian's package that brings it.
needs=(
    "/usr/bin/python3 -c 'import grpc'|python3-grpcio"
    "/usr/bin/python3 -c 'import yaml'|python3-yaml"
    "command -v strace|strace"
    "command -v ip|iproute2"
    "command -v unshare|util-linux"
    "command -v curl|curl"
    "command -v nft|nftables"
    "command -v make|make"
    "command -v npm|npm"
    "command -v chromium|chromium"
    "command -v openssl|openssl"
    "command -v shellcheck|shellcheck"
    "command -v redis-server|redis-server"
)

install_needs() {
    local need missing=()
    for need in "${needs[@]}"; do
        bash -c "${need%|*}" >/dev/null 2>&1 || missing+=("${need#*|}")
    done
    [ ${#missing[@]} -eq 0 ] && return
    local sudo=()
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || give_up "missing: ${missing[*]}. Install them as root: apt-get install ${missing[*]}"
        sudo=(sudo -n)
    fi
    command -v apt-get >/dev/null || give_up "missing: ${missing[*]} (Debian's package names), and there is no apt-get to install them with"
    echo "installing ${missing[*]}"
    if ! { "${sudo[@]}" apt-get update -qq && "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${missing[@]}"; } </dev/null >artifacts/apt.log 2>&1; then
        tail -n 20 artifacts/apt.log >&2
        give_up "could not install ${missing[*]}. Install them by hand: apt-get install ${missing[*]}"
    fi
}

run_suite() {
    local name=$1 dll=$2 log=$3 started=$SECONDS code ran total bad
    echo "== $name"
    # In the long run (scripts/soak.sh) each test takes the whole machine.
    timeout --kill-after=10 "$suite_limit_s" dotnet exec "$dll" ${FLOTILLA_SOAK:+-maxThreads 1} </dev/null 2>&1 | tee "$log"
    code=${PIPESTATUS[0]}
    # Both summaries that xunit.v3 can print: "Total: 5, Errors: 0, Failed: 0, …" and Microsoft.Testing.Platform's lines.
    total=$(sed -nE 's/^.*Total: ([0-9]+), Errors: ([0-9]+), Failed: ([0-9]+), Skipped: ([0-9]+).*$/\1 \2 \3 \4/p; s/^ *total: ([0-9]+).*$/\1/p' "$log" | tail -n 1)
    if [[ "$total" == *' '* ]]; then
        read -r total errors bad skipped <<<"$total"
        bad=$((bad + errors))
    else
        bad=$(sed -nE 's/^ *failed: ([0-9]+).*$/\1/p' "$log" | tail -n 1)
        skipped=$(sed -nE 's/^ *skipped: ([0-9]+).*$/\1/p' "$log" | tail -n 1)
    fi
    total=${total:-0} bad=${bad:-0} skipped=${skipped:-0}
    ran=$((total - skipped))
    if [ "$code" -eq 124 ] || [ "$code" -eq 137 ]; then
        echo "test.sh: $name did not end within $suite_limit_s s" >&2
        bad=$((bad + 1))
    elif [ "$ran" -le 0 ]; then
        echo "test.sh: $name ran no test (exit code $code): a suite without tests proves nothing" >&2
        bad=$((bad + 1))
    elif [ "$code" -ne 0 ] && [ "$bad" -eq 0 ]; then
        echo "test.sh: $name crashed with exit code $code" >&2
        bad=1
    fi
    echo "$((ran > bad ? ran - bad : 0)) $bad $name" >>"$results"
    echo "-- $name: $((SECONDS - started)) s"
}

# The console, in a browser, against a cluster of its own.
run_console() {
    local log=artifacts/tests/console.log started=$SECONDS ran wrong bad=0
    echo "== console"
    timeout --kill-after=10 "$suite_limit_s" scripts/console.sh --test </dev/null 2>&1 | tee "$log"
    ran=$(sed -nE 's/^ℹ pass ([0-9]+)$/\1/p' "$log" | tail -n 1)
    wrong=$(sed -nE 's/^ℹ (fail|cancelled) ([0-9]+)$/\2/p' "$log" | paste -sd+)
    bad=$((bad + ${wrong:-1}))
    echo "${ran:-0} $bad console" >>"$results"
    echo "-- console: $((SECONDS - started)) s"
}

is_wanted() {
    [ ${#picks[@]} -eq 0 ] || [[ " ${picks[*]} " == *" $1 "* ]]
}

run_suites() {
    local pick name
    for pick in "$@"; do
        is_wanted "$pick" || continue
        name=Flotilla.$pick.Tests
        if [ "$pick" = Console ]; then
            run_console
        else
            run_suite "$name" "tests/$name/bin/Release/net10.0/$name.dll" "artifacts/tests/$name.log"
        fi
    done
}

# What the failed tests of a log said: the first and the last lines of each, since scripts say at the end why they failed.
failures() {
    awk '
        function tell(   i) {
            for (i = 1; i <= n; i++) if (i <= 12 || i > n - 30) print lines[i]; else if (i == 13) print "      …"
            n = 0
        }
        /\[FAIL\]/ { tell(); on = 1 }
        on && !/\[FAIL\]/ && /^ ? ? ? ?[^ ]/ { tell(); on = 0 }
        on { lines[++n] = $0 }
        END { tell() }' "$1" | cut -c1-300 | head -n 200
}

# Runs two lists of suites at the same time. What the second one prints comes at the end. Its processes ignore interrupts, as all
# background jobs of a script do, so suites that send them belong in the first list.
side_by_side() {
    [ ${#picks[@]} -eq 0 ] || { run_suites $1 $2; return; }
    run_suites $2 >artifacts/tests/beside.log 2>&1 &
    run_suites $1
    wait
    cat artifacts/tests/beside.log
}

mkdir -p artifacts/tests
command -v dotnet >/dev/null || give_up "the .NET 10 SDK is missing: https://dotnet.microsoft.com/download/dotnet/10.0"
dotnet --version >/dev/null 2>&1 || give_up "no .NET SDK that global.json accepts: $(dotnet --list-sdks | tr '\n' ' ')"
install_needs

echo "building Flotilla.slnx"
started=$SECONDS
# Without instrumented code a new compiler server takes a third less time, and with a plain garbage collector a sixth less.
if ! DOTNET_TieredPGO=0 DOTNET_gcServer=0 DOTNET_gcConcurrent=0 DOTNET_GCgen0size=4000000 \
    dotnet build Flotilla.slnx -c Release -nologo -v quiet </dev/null >artifacts/build.log 2>&1; then
    grep -E 'error|Error' artifacts/build.log | sort -u | head -n 40 >&2
    give_up "the build failed (artifacts/build.log)"
fi
echo "built in $((SECONDS - started)) s"

results=artifacts/tests/results
: >"$results"
others=$(basename -a -s .Tests.csproj tests/*.Tests/*.csproj | sed 's/^Flotilla\.//' |
    grep -vxE 'Acceptance|Cli|Cluster|Extensions|Node|Orleans|Wire')
side_by_side "Acceptance Cli Node" "$others Console Wire"
side_by_side Extensions Orleans
run_suites Cluster

broken=()
while read -r ran bad name; do
    passed=$((passed + ran)) failed=$((failed + bad))
    [ "$bad" -eq 0 ] && continue
    broken+=("$name")
    failures "artifacts/tests/$name.log" >&2
done <"$results"
[ ${#broken[@]} -eq 0 ] || echo "failed suites: ${broken[*]} (logs in artifacts/tests/)" >&2
[ $((passed + failed)) -gt 0 ] || give_up "no suite matches: ${picks[*]}"
finish
