#!/usr/bin/env bash
# Makes a release in artifacts/release: an archive and a Debian package that need no .NET, the NuGet packages, and their checksums.
#
#   scripts/release.sh [--no-nuget] [amd64] [arm64]        by default, for this machine's architecture
#
# The program includes the runtime, because a warm server is slower with NativeAOT (docs/internals/measurements.md).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_TieredPGO=0 NameCommit=true

nuget=true architectures=()
for argument; do
    case $argument in
        --no-nuget) nuget=false ;;
        amd64 | arm64) architectures+=("$argument") ;;
        *) echo "usage: scripts/release.sh [--no-nuget] [amd64] [arm64]" >&2; exit 2 ;;
    esac
done
for command in dotnet python3 dpkg-deb; do
    command -v "$command" > /dev/null || { echo "release.sh: the command $command is missing" >&2; exit 1; }
done

PACKAGE_VERSION=$(scripts/release/version.sh)
export PACKAGE_VERSION
mkdir -p artifacts
work=$(mktemp -d "$PWD/artifacts/release-XXXXXX")
trap 'rm -rf "$work"' EXIT

for architecture in "${architectures[@]:-$(dpkg --print-architecture)}"; do
    echo "building $PACKAGE_VERSION for $architecture"
    dotnet publish src/Flotilla.Cli -c Release -r "linux-${architecture/amd/x}" --self-contained -v quiet -nodeReuse:false \
        -p:PackAsTool=false -p:RunAnalyzers=false -o "$work/$architecture"
    scripts/release/package.sh "$work/$architecture" "$architecture" "$work/release"
done
if $nuget; then
    scripts/pack.sh --compare
    cp artifacts/packages/* "$work/release"
fi

(cd "$work/release" && sha256sum -- * > ../SHA256SUMS && mv ../SHA256SUMS .)
rm -rf artifacts/release
mv "$work/release" artifacts/release
echo "version $PACKAGE_VERSION in artifacts/release:"
ls -1sh artifacts/release
