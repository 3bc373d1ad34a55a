#!/usr/bin/env bash
# Installs Flotilla as the README says, from packages, and uses it in an empty folder outside the checkout: the command as a .NET
# tool, and a C# program with the client library.
#
#   tests/acceptance/installed.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

patience_s=120
logs="data/dev/logs/*.log dev.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

install() {
    local root packages
    root=$(readlink -f -- "$(dirname -- "${BASH_SOURCE[0]}")/../..")
    "$root/flotilla" --version > /dev/null
    "$root/scripts/pack.sh" --no-build
    packages=$root/artifacts/packages

    folder=$(mktemp -d -t flotilla-installed-XXXXXX)
    trap 'rm -rf -- "$folder"' EXIT
    cd "$folder"
    echo '<configuration><packageSources><clear /></packageSources></configuration>' > nuget.config
    dotnet tool install --tool-path tools flotilla --add-source "$packages"

    mkdir program
    cat > program/program.csproj << 'XML'
<Project Sdk="Microsoft.NET.Sdk">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net10.0</TargetFramework>
    <ImplicitUsings>enable</ImplicitUsings>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Flotilla.Client" Version="*" />
  </ItemGroup>
</Project>
XML
    # The program is the example of the page about the client.
    sed -n '/^```csharp$/,/^```$/p' "$root/docs/client.md" | sed '/^```/d' > program/Program.cs
    # The other packages that the client needs are where the checkout's own build has put them; a folder of its own keeps this
    # release's client from being taken for a later one of the same version.
    local known=${NUGET_PACKAGES:-$HOME/.nuget/packages}
    NUGET_PACKAGES=$folder/packages dotnet build program -c Release -v quiet -nologo -nodeReuse:false \
        -p:RestoreSources="$packages" -p:RestoreFallbackFolders="$known"
    apart "$root/tests/acceptance/installed.sh"
}

use() {
    start dev.log "tools/flotilla dev"
    until_true "the cluster is ready" answers localhost:3000/readyz
    until_true "dev has said what to try" grep -q '^Data and logs' dev.log
    step "grep -c 'flotilla put hello world' dev.log; grep -cF ./flotilla dev.log || true"
    says '1' '0'
    step 'tools/flotilla put hello world'
    says 'OK [0-9.]+'
    step 'tools/flotilla get hello'
    says 'world'
    step 'dotnet program/bin/Release/net10.0/program.dll'
    says 'Ok' '1' 'user/1: Ann Smith'
    stop TERM
    echo accepted
}

if [ "${1:-}" = --inside ]; then
    trap 'stop KILL' EXIT
    use
else
    install
fi
