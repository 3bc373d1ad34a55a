#!/usr/bin/env bash
# Makes the packages in artifacts/packages: the flotilla command as a .NET tool, and the libraries with their symbols.
#
#   scripts/pack.sh [--compare] [--no-build]
#
# --compare packs the client and the contracts of the last release, and compares them: a change that breaks a program is an error.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 NameCommit=true

released=56e217ec
baseline='' builds=true
for option; do
    case $option in
        --compare) baseline=$PWD/artifacts/released/$released ;;
        --no-build) builds=false ;;
        *) echo "pack.sh: there is no option $option, only --compare and --no-build" >&2 && exit 2 ;;
    esac
done

pack_last_release() {
    local source=$baseline/source
    if ! git cat-file -e "$released" 2> /dev/null; then
        echo "skipped: needs the commit $released to compare the packages with: take a clone; in a shallow one, git fetch --unshallow" >&2
        return
    fi

    echo "packing the release $released, to compare with"
    rm -rf "$baseline" && mkdir -p "$source"
    git archive "$released" | tar x -C "$source" --exclude=global.json
    echo '<Solution><Project Path="src/Flotilla.Contracts/Flotilla.Contracts.csproj" />
        <Project Path="src/Flotilla.Client/Flotilla.Client.csproj" /></Solution>' > "$source/released.slnx"

    # Packages are compared only within one target framework, so the release is built for the present one.
    echo '<Project><PropertyGroup><TargetFramework>net11.0</TargetFramework></PropertyGroup></Project>' > "$source/framework.props"
    dotnet pack "$source/released.slnx" -v quiet -p:CustomAfterDirectoryBuildProps="$source/framework.props" -p:PackageVersion=0.0.0 \
        -p:PackageOutputPath="$baseline" -p:RunAnalyzers=false -p:GenerateDocumentationFile=false -nodeReuse:false
    touch "$baseline/done"
}

version=${PACKAGE_VERSION:-$(scripts/release/version.sh)}
if [ -n "$baseline" ] && [ ! -e "$baseline/done" ]; then
    pack_last_release
fi
git remote get-url origin > /dev/null 2>&1 || echo "pack.sh: git has no origin, so the packages name no repository" >&2

rm -rf artifacts/packages
mkdir -p artifacts

# One run of dotnet for all projects reads what they share only once.
projects=$(for name in Cli Contracts Client Extensions Orleans Local Aspire; do echo "\"src/Flotilla.$name/Flotilla.$name.csproj\""; done)
echo "{\"solution\":{\"path\":\"../Flotilla.slnx\",\"projects\":[${projects//$'\n'/,}]}}" > artifacts/packages.slnf
echo "packing"
! $builds || dotnet build artifacts/packages.slnf -c Release -v quiet -nodeReuse:false -p:RunAnalyzers=false
notices=$PWD/artifacts/THIRD-PARTY-NOTICES.txt
python3 scripts/release/notices.py src/Flotilla.Cli/bin/Release/net11.0 > "$notices"
dotnet pack artifacts/packages.slnf -c Release -v quiet --no-build -p:Notices="$notices" \
    -p:PackageOutputPath="$PWD/artifacts/packages" -p:PackageVersion="$version" -p:ReleasedPackages="$baseline" -nodeReuse:false
echo "version $version in artifacts/packages:"
ls artifacts/packages
