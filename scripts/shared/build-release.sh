#!/usr/bin/env bash
# Builds the program of an earlier commit below artifacts/releases, unless it is there, and prints the path of its assembly.
#
#   scripts/shared/build-release.sh COMMIT [--machine-code]
#
# --machine-code compiles it ahead of time, as ./flotilla does. That takes longer, and only benchmarks need it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
hash=$(git rev-parse --verify --quiet "$1^{commit}") ||
    { echo "This clone has no commit $1. It needs its history: git fetch --unshallow" >&2; exit 2; }
folder=$PWD/artifacts/releases/$hash
machine_code=false
if [ "${2:-}" = --machine-code ]; then
    folder+=-machine-code
    machine_code=true
fi
if [ ! -e "$folder/complete" ]; then
    rm -rf "$folder" && mkdir -p "$folder"

    # An earlier commit may ask for an SDK and a runtime that are not installed. It gets the present ones, whose warnings are no errors.
    git archive "$hash" | tar x -C "$folder" --exclude=global.json

    # The compiler's server outlives the build, so it must not hold the caller's streams.
    if ! (cd "$folder" && dotnet build src/Flotilla.Cli -c Release -nologo -v quiet -nodeReuse:false -p:MachineCode=$machine_code \
        -p:RunAnalyzers=false -p:GenerateDocumentationFile=false -p:RollForward=Major -p:TreatWarningsAsErrors=false) \
        > "$folder/build.log" 2>&1 < /dev/null; then
        tail -n 20 "$folder/build.log" >&2
        exit 1
    fi
    touch "$folder/complete"
fi
echo "$folder"/src/Flotilla.Cli/bin/Release/net*/flotilla.dll
