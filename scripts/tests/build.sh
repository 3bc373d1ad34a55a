#!/usr/bin/env bash
# Builds what the column "builds" of tests/suites.tsv names, in one run of dotnet.
#
#   scripts/tests/build.sh [--analyzers] WHAT…
#
# WHAT is a project without "Flotilla.", such as Raft.Tests or Cli; "all" for the solution; or @COMMIT for an earlier release.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

fail() {
    echo "test.sh: $1" >&2
    exit 1
}

analyzers=false solution=artifacts/tests/needed.slnf projects=() releases=() builds_program=false
for what; do
    case $what in
        --analyzers) analyzers=true ;;
        @*) releases+=("${what#@}") ;;
        all) solution=Flotilla.slnx builds_program=true ;;
        *)
            projects+=("$(grep -oE "\"[^\"]*/Flotilla\.$what\.csproj\"" Flotilla.slnx)") || fail "the solution has no project $what"
            [ "$what" != Cli ] || builds_program=true
            ;;
    esac
done

command -v dotnet > /dev/null || fail "the .NET 11 SDK is missing: https://dotnet.microsoft.com/download/dotnet/11.0"
dotnet --version > /dev/null 2>&1 || fail "no .NET SDK that global.json accepts: $(dotnet --list-sdks | tr '\n' ' ')"

mkdir -p artifacts/tests artifacts/launcher
(IFS=, && echo "{\"solution\":{\"path\":\"../../Flotilla.slnx\",\"projects\":[${projects[*]}]}}") > artifacts/tests/needed.slnf
sources=$(. ./flotilla && fingerprint)

# Without instrumented code a new compiler server takes a third less time, and with a plain garbage collector a sixth less.
export DOTNET_TieredPGO=0 DOTNET_EnableWriteXorExecute=0
if ! DOTNET_gcServer=0 DOTNET_gcConcurrent=0 DOTNET_GCgen0size=4000000 \
    dotnet build "$solution" -c Release -nologo -v quiet -p:RunAnalyzers=$analyzers < /dev/null > artifacts/build.log 2>&1; then
    grep -E 'error|Error' artifacts/build.log | sort -u | head -n 40 >&2
    fail "the build failed (artifacts/build.log)"
fi

# Or ./flotilla would build again while tests run the program.
! $builds_program || echo "$sources" > artifacts/launcher/built

# Beside the suites, the compiler would get a tenth of the machine. If this fails, the test that needs the release says why.
for release in "${releases[@]}"; do
    scripts/shared/build-release.sh "$release" > /dev/null 2>&1 || true
done
