#!/usr/bin/env bash
# Puts known bugs back, one at a time, into a scratch copy, and runs the simulator until it fails: prints how many seeds
# each took. A bug that is not found is a hole in the simulator; a patch that no longer applies is mended with the code
# that it follows.
#
#   scripts/seeded-bugs.sh              all of tests/Flotilla.Simulation/bugs
#   scripts/seeded-bugs.sh 01 30        only those whose names begin so
#   scripts/seeded-bugs.sh --median 5 … from five ranges of 200 seeds each, and the median of what they took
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
range_count=1
if [ "${1:-}" = --median ]; then
    range_count=$2
    shift 2
fi
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_EnableWriteXorExecute=0 DOTNET_TieredPGO=0 NO_COLOR=1

# The copy keeps its build output from one run to the next, so that only what a patch touches is compiled again.
mkdir -p "$scratch"
rm -rf "${scratch:?}/expected" && mkdir "$scratch/expected"
git ls-files -z --cached --others --exclude-standard -- src tests '*.props' '.editorconfig' global.json |
    while IFS= read -r -d '' file; do [ -f "$file" ] && printf '%s\0' "$file"; done |
    tar --null -T - -cf - | tar -xf - -C "$scratch/expected"
sync_copy() {
    (cd "$scratch/expected" && find . -type f -print0) | while IFS= read -r -d '' file; do
        if ! cmp -s "$scratch/expected/$file" "$scratch/tree/$file"; then
            mkdir -p "$(dirname "$scratch/tree/$file")"
            cp "$scratch/expected/$file" "$scratch/tree/$file"
        fi
    done

    # What was deleted since the last run would be compiled with the rest.
    (cd "$scratch/tree" && find . \( -name bin -o -name obj \) -prune -o -type f -print0) | while IFS= read -r -d '' file; do
        [ -f "$scratch/expected/$file" ] || rm "$scratch/tree/$file"
    done
}

build() {
    (cd "$scratch/tree" && dotnet build "$@" -c Release -nologo -v quiet -p:TreatWarningsAsErrors=false -p:RunAnalyzers=false \
        -p:GenerateDocumentationFile=false -p:EnableSourceControlManagerQueries=false < /dev/null)
}

# prepare PROGRAM FILE…: copies a program without bugs, and replaces the assemblies of the patched files, the lowest layer first.
prepare() {
    local bin=tests/$1/bin/Release project
    rm -rf "$scratch/tree/$bin/patched" && cp -r "$scratch/tree/$bin/net10.0" "$scratch/tree/$bin/patched"
    for project in $(sed -nE 's/^\| `(Flotilla\.\w+)`.*/\1/p' "$root/docs/internals/architecture.md" | tac); do
        [[ " ${*:2}" == *" src/$project/"* ]] || continue
        build "src/$project" --no-restore --no-dependencies || return
        cp "$scratch/tree/src/$project/bin/Release/net10.0/$project".{dll,pdb} "$scratch/tree/$bin/patched"
    done
}

# run PROGRAM ARGUMENT…: runs what was prepared. Most runs are too short for a second compilation.
run() { (cd "$scratch/tree" && DOTNET_TieredCompilation=0 dotnet exec "tests/$1/bin/Release/patched/$1.dll" "${@:2}" < /dev/null); }

sync_copy
for program in Flotilla.Simulation $(sed -nE 's/^Found by (\S+)$/\1/p' tests/Flotilla.Simulation/bugs/*.patch | sort -u); do
    build "tests/$program" > "$scratch/build.log" 2>&1 || { echo "$program does not build ($scratch/build.log)" >&2; exit 1; }
done
found=0 missed=0 patched=()
for patch in "$root"/tests/Flotilla.Simulation/bugs/*.patch; do
    name=$(basename "$patch" .patch)
    if [ $# -gt 0 ]; then
        wanted=no
        for pick in "$@"; do
            [[ $name == "$pick"* ]] && wanted=yes
        done
        [ "$wanted" = yes ] || continue
    fi
    for file in "${patched[@]}"; do
        cp "$scratch/expected/$file" "$scratch/tree/$file"
    done
    mapfile -t patched < <(sed -nE 's|^\+\+\+ b/(\S+).*|\1|p' "$patch")
    if ! (cd "$scratch/tree" && patch -p1 -s --no-backup-if-mismatch <"$patch"); then
        echo "$name: the patch no longer applies"
        missed=$((missed + 1))
        find "$scratch/tree" '(' -name '*.rej' -o -name '*.orig' ')' -delete
        continue
    fi
    suite=$(sed -nE 's/^Found by (Flotilla\.[A-Za-z]+\.Tests)$/\1/p' "$patch")
    program=${suite:-Flotilla.Simulation}
    if ! prepare "$program" "${patched[@]}" >"$scratch/$name.log" 2>&1; then
        echo "$name: does not build ($scratch/$name.log)"
        missed=$((missed + 1))
        continue
    fi
    if [ -n "$suite" ]; then
        # The stories take minutes, so only those of the bug's hazard run.
        only=()
        [ "$suite" != Flotilla.Node.Tests ] || only=(-trait "Hazard=$((10#${name%%-*}))")
        run "$suite" "${only[@]}" -stopOnFail >"$scratch/$name.log" 2>&1
        if ! grep -qF '[FAIL]' "$scratch/$name.log"; then
            echo "$name: NOT FOUND by $suite"
            missed=$((missed + 1))
        else
            echo "$name: found by $suite: $(grep -a -m 1 -F '[FAIL]' "$scratch/$name.log" | cut -c1-160)"
            found=$((found + 1))
        fi
        continue
    fi
    first=$(sed -nE 's/^Seeds from ([0-9]+)$/\1/p' "$patch")
    first=${first:-1}
    mapfile -t ranges < <(for ((i = 0; i < range_count; i++)); do echo "$((i * 1000 + first))..$((i * 1000 + first + 199))"; done)
    [ -z "${FLOTILLA_SEEDS:-}" ] || ranges=("$FLOTILLA_SEEDS")
    took=() reason=
    for range in "${ranges[@]}"; do
        if run "$program" "$range" --until-failure >"$scratch/$name.log" 2>&1; then
            took+=(none)
        else
            took+=("$(sed -nE '1s/^seed [0-9]+ \(after ([0-9]+)\).*/\1/p' "$scratch/$name.log")")
            [ -n "${took[-1]}" ] || took[-1]=crash
            reason=${reason:-$(head -n 1 "$scratch/$name.log" | cut -c1-160)}
        fi
    done
    # Words count as more than any number.
    median=$(printf '%s\n' "${took[@]}" | sed 's/[a-z].*/999999/' | sort -n | sed -n "$(((${#took[@]} + 1) / 2))p")
    if [ "$median" = 999999 ]; then
        echo "$name: NOT FOUND on the median of ${ranges[*]} (${took[*]}) $reason"
        missed=$((missed + 1))
    else
        echo "$name: found, median $median of ${took[*]}: $reason"
        found=$((found + 1))
    fi
done
echo "$found found, $missed not"
[ "$missed" -eq 0 ]
