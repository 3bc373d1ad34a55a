#!/usr/bin/env bash
# Puts known bugs back, one at a time, into a scratch copy, and runs the simulator until it fails: prints how many seeds
# each took. A bug that is not found is a hole in the simulator; a patch that no longer applies is fixed with the code
# that it follows.
#
#   scripts/seeded-bugs.sh              all of tests/Flotilla.Simulation/bugs
#   scripts/seeded-bugs.sh 01 30        only those whose names begin so
#   scripts/seeded-bugs.sh --median 5 … from five ranges of 200 seeds each, and the median of what they took
#   scripts/seeded-bugs.sh --quick …    whether the quick tier finds them: its tests of the patched projects, simulator and stories
#
# A few are too rare for the simulator, so a suite of tests finds them: "Found by Flotilla.Calls.Tests" in such a line.
#
# Seeds are tried from 1 on, or from where a patch says in a line above its first file, as those do whose bug needs slots
# that move: "Seeds from 10001". FLOTILLA_SEEDS=1..50 tries these with every patch.
#
# These changes break nothing, since another rule makes up for each of them, so there are no patches for them:
#   - a new leader does not offer the moves that it finds frozen: it has them aborted, and begins them anew
#   - a target forgets the outcome of an Abort: the source asks until it hears of one that is kept
#   - a shard takes another shard's session for its own: the sequences lie far apart, so the session counts as expired
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
root=$PWD
scratch=$root/artifacts/seeded-bugs
range_count=1 finder=find_bug
case ${1:-} in
    --median) range_count=$2 && shift 2 ;;
    --quick) finder=find_with_quick_tier && shift ;;
esac
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_EnableWriteXorExecute=0 DOTNET_TieredPGO=0 NO_COLOR=1

# checksums FOLDER: a line for each source file, with its path from the third field on.
checksums() { (cd "$1" && find . \( -name bin -o -name obj \) -prune -o -type f -exec cksum {} + | LC_ALL=C sort); }

# The tree has the manual and the deployment files too, since tests that read them would otherwise seem to find every bug.
# It keeps its build output from one run to the next, so that only what a patch touches is compiled again. Output of another
# SDK may be for another framework, and must go.
cmp -s global.json "$scratch/tree/global.json" || rm -rf "$scratch/tree"
mkdir -p "$scratch/tree"
rm -rf "${scratch:?}/expected" && mkdir "$scratch/expected"
git ls-files -z --cached --others --exclude-standard -- . ':!console' |
    while IFS= read -r -d '' file; do [ -f "$file" ] && printf '%s\0' "$file"; done |
    tar --null -T - -cf - | tar -xf - -C "$scratch/expected"
checksums "$scratch/expected" > "$scratch/expected.sums"
sources=$(cksum < "$scratch/expected.sums")

# Takes the last patch out of the tree, and brings in what has changed in the checkout.
clean_tree() {
    local file
    checksums "$scratch/tree" > "$scratch/tree.sums"
    LC_ALL=C comm -13 "$scratch/expected.sums" "$scratch/tree.sums" | while read -r _ _ file; do
        rm "$scratch/tree/$file"
    done
    LC_ALL=C comm -23 "$scratch/expected.sums" "$scratch/tree.sums" | cut -d ' ' -f 3- |
        tar -C "$scratch/expected" -T - -cf - | tar -C "$scratch/tree" --touch -xf -
}

build() {
    (cd "$scratch/tree" && dotnet build "$@" -c Release -nologo -v quiet -p:TreatWarningsAsErrors=false -p:RunAnalyzers=false \
        -p:GenerateDocumentationFile=false -p:EnableSourceControlManagerQueries=false -p:MachineCode=false < /dev/null)
}

# build_without_bugs PROGRAM: builds it, unless it is built from the present sources.
build_without_bugs() {
    local stamp=$scratch/$1.built
    [ "$(cat "$stamp" 2> /dev/null)" != "$sources" ] || return 0
    build "tests/$1" > "$scratch/build.log" 2>&1 || { echo "$1 does not build ($scratch/build.log)" >&2; exit 1; }
    echo "$sources" > "$stamp"
}

# Builds the patched projects, the lowest layer first.
build_patched() {
    local project
    for project in $(sed -nE 's/^\| `(Flotilla\.\w+)`.*/\1/p' "$root/docs/internals/architecture.md" | tac); do
        [[ " ${projects[*]} " != *" $project "* ]] || build "src/$project" --no-restore --no-dependencies || return
    done
}

# run PROGRAM ARGUMENT…: runs a copy of the program that has the patched assemblies. Most runs are too short for a second compilation.
run() {
    local bin=$scratch/tree/tests/$1/bin/Release project
    rm -rf "$bin/patched" && cp -r "$bin/net11.0" "$bin/patched"
    for project in "${projects[@]}"; do
        cp "$scratch/tree/src/$project"/bin/Release/net*/"$project".{dll,pdb} "$bin/patched"
    done
    : > "$log"
    (cd "$scratch/tree" && DOTNET_TieredCompilation=0 exec timeout --foreground 1800 dotnet exec "$bin/patched/$1.dll" "${@:2}") \
        < /dev/null > "$log" 2>&1 &
    until_first_failure $!
}

# until_first_failure PID: a suite would wait for its other running tests, and the bug may keep one of them in a loop for ever.
until_first_failure() {
    local pid=$1
    trap 'kill "$pid" 2> /dev/null; exit 130' INT TERM
    if grep -qaF '[FAIL]' < <(tail --pid="$pid" --sleep-interval=0.2 -n +1 -f "$log"); then
        sleep 1 # The reason follows that line.
        kill "$pid" 2> /dev/null
    fi
    trap - INT TERM
    wait "$pid"
}

# find_with_suite SUITE ARGUMENT…
find_with_suite() {
    run "$@" -stopOnFail
    grep -qF '[FAIL]' "$log" && echo "$name: found by $1: $(grep -a -m 1 -F '[FAIL]' "$log" | cut -c1-160)"
}

find_with_seeds() {
    local first ranges range took=() reason='' median i
    first=$(sed -nE 's/^Seeds from ([0-9]+)$/\1/p' "$patch")
    first=${first:-1}
    mapfile -t ranges < <(for ((i = 0; i < range_count; i++)); do echo "$((i * 1000 + first))..$((i * 1000 + first + 199))"; done)
    [ -z "${FLOTILLA_SEEDS:-}" ] || ranges=("$FLOTILLA_SEEDS")
    for range in "${ranges[@]}"; do
        if run Flotilla.Simulation "$range" --until-failure; then
            took+=(none)
        else
            took+=("$(sed -nE '1s/^seed [0-9]+ \(after ([0-9]+)\).*/\1/p' "$log")")
            [ -n "${took[-1]}" ] || took[-1]=crash
            reason=${reason:-$(head -n 1 "$log" | cut -c1-160)}
        fi
    done

    # Words count as more than any number.
    median=$(printf '%s\n' "${took[@]}" | sed 's/[a-z].*/999999/' | sort -n | sed -n "$(((${#took[@]} + 1) / 2))p")
    if [ "$median" = 999999 ]; then
        echo "$name: NOT FOUND on the median of ${ranges[*]} (${took[*]}) $reason"
        return 1
    fi
    echo "$name: found, median $median of ${took[*]}: $reason"
}

find_bug() {
    local only=()
    [ -n "$suite" ] || { find_with_seeds; return; }

    # These suites take minutes, so only the tests of the bug's hazard run.
    [[ $suite != Flotilla.@(Node|Extensions).Tests ]] || only=(-trait "Hazard=$((10#${name%%-*}))")
    find_with_suite "$suite" "${only[@]}" || { echo "$name: NOT FOUND by $suite"; return 1; }
}

find_with_quick_tier() {
    local program
    for program in "${programs[@]}"; do
        FLOTILLA_QUICK=1 find_with_suite "$program" -trait- Tier=full && return
    done
    echo "$name: NOT FOUND by the quick tests of ${programs[*]}"
    return 1
}

# The programs that may find the present bug, the most likely one first.
choose_programs() {
    local program
    [ "$finder" = find_with_quick_tier ] || { echo "${suite:-Flotilla.Simulation}"; return; }
    for program in $suite "${projects[@]/%/.Tests}" Flotilla.{Shards,Simulation,Node}.Tests; do
        [ ! -d "tests/$program" ] || echo "$program"
    done | awk '!seen[$0]++'
}

try_patch() {
    local program
    name=$(basename "$patch" .patch)
    log=$scratch/$name.log
    suite=$(sed -nE 's/^Found by (Flotilla\.[A-Za-z]+\.Tests)$/\1/p' "$patch")
    mapfile -t projects < <(sed -nE 's|^\+\+\+ b/src/([^/]+)/.*|\1|p' "$patch" | sort -u)
    mapfile -t programs < <(choose_programs)
    clean_tree
    for program in "${programs[@]}"; do
        build_without_bugs "$program"
    done

    (cd "$scratch/tree" && patch -p1 -s --no-backup-if-mismatch < "$patch") || { echo "$name: the patch no longer applies"; return 1; }
    build_patched > "$log" 2>&1 || { echo "$name: does not build ($log)"; return 1; }
    "$finder"
}

for pick; do
    compgen -G "tests/Flotilla.Simulation/bugs/$pick*" > /dev/null || { echo "No seeded bug begins with $pick." >&2; exit 2; }
done
found=0 missed=0
for patch in "$root"/tests/Flotilla.Simulation/bugs/*.patch; do
    for pick in "${@:-}"; do
        [[ ${patch##*/} == "$pick"* ]] || continue
        if try_patch; then
            found=$((found + 1))
        else
            missed=$((missed + 1))
        fi
        break
    done
done
echo "$found found, $missed not"
[ "$missed" -eq 0 ]
