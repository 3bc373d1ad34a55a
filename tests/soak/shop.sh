#!/usr/bin/env bash
# Builds an ASP.NET application from the packages in an empty folder, and runs it as three processes: on three nodes, and on Redis with
# FusionCache's backplane. Prints how soon the others see a write, and how many reads are stale after a kill and a partition.
#
#   tests/soak/shop.sh        NO_BUILD=1 uses the last build and the last packages.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ -n "${NO_BUILD:-}" ] || scripts/pack.sh >&2
root=$PWD
version=$(basename artifacts/packages/Flotilla.Client.*.nupkg .nupkg)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

cp "$root/bench/shop/Program.cs" .
fusion=$(sed -nE 's/.*"ZiggyCreatures.FusionCache" Version="(.*)".*/\1/p' "$root/Directory.Packages.props")
cat > shop.csproj << XML
<Project Sdk="Microsoft.NET.Sdk.Web">
  <PropertyGroup>
    <TargetFramework>net11.0</TargetFramework>
    <ImplicitUsings>enable</ImplicitUsings>
    <ServerGarbageCollection>false</ServerGarbageCollection>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Flotilla.Extensions" Version="${version#Flotilla.Client.}" />
    <PackageReference Include="Microsoft.AspNetCore.DataProtection.StackExchangeRedis" Version="11.0.1" />
    <PackageReference Include="Microsoft.Extensions.Caching.StackExchangeRedis" Version="11.0.1" />
    <PackageReference Include="ZiggyCreatures.FusionCache.Backplane.StackExchangeRedis" Version="$fusion" />
  </ItemGroup>
</Project>
XML
known=$(cd "$root" && dotnet nuget locals global-packages --list | sed 's/^[^:]*: //')
NUGET_PACKAGES=$work/packages dotnet build -c Release -v quiet -nologo -o app -p:RestoreFallbackFolders="$known" \
    -p:RestoreAdditionalProjectSources="$root/artifacts/packages" >&2
python3 "$root/tests/soak/shop/visit.py" "$root/src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll" app/shop.dll
