#!/usr/bin/env bash
# Runs the packages as a developer on Windows gets them, with .NET for Windows under Debian's Wine: the tool with `flotilla dev`, and a
# test with Flotilla.Local. Wine is not Windows: see docs/start/install.md. The logs stay in artifacts/wine.
#
#   tests/release/wine.sh [--no-pack]        --no-pack takes the packages that are in artifacts/packages
set -euo pipefail
root=$(readlink -f -- "$(dirname -- "${BASH_SOURCE[0]}")/../..")
work=$root/artifacts/wine
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_TieredPGO=0 DOTNET_EnableWriteXorExecute=0
export WINEDEBUG=-all LC_ALL=C.UTF-8

install_tools() {
    hash wine redis-cli curl unzip ip 2> /dev/null && return
    local apt=(apt-get -qq)
    [ "$(id -u)" -eq 0 ] || apt=(sudo "${apt[@]}")
    "${apt[@]}" update
    "${apt[@]}" install --no-install-recommends wine wine64 redis-tools curl unzip iproute2 > /dev/null
}

# build NAME SOURCE VERSION: makes NAME/NAME.exe. Its project also fetches the parts of .NET for Windows.
build() {
    install -D -t "$work/projects/$1" "$root/tests/release/wine/$2"
    cat > "$work/projects/$1/$1.csproj" << 'END'
<Project Sdk="Microsoft.NET.Sdk">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net11.0</TargetFramework>
    <ImplicitUsings>enable</ImplicitUsings>
    <InvariantGlobalization>true</InvariantGlobalization>
    <DisableTransitiveFrameworkReferenceDownloads>true</DisableTransitiveFrameworkReferenceDownloads>
    <NuGetAudit>false</NuGetAudit>
    <RestorePackagesPath>../../nuget</RestorePackagesPath>
    <RestoreAdditionalProjectSources>../../../packages</RestoreAdditionalProjectSources>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Flotilla.Local" Version="[$(Packed)]" Condition="'$(MSBuildProjectName)' == 'local'" />
    <PackageDownload Include="Microsoft.NETCore.App.Runtime.win-x64" Version="[$(BundledNETCoreAppPackageVersion)]" />
    <PackageDownload Include="Microsoft.AspNetCore.App.Runtime.win-x64" Version="[$(BundledNETCoreAppPackageVersion)]" />
  </ItemGroup>
</Project>
END
    dotnet build "$work/projects/$1" -r win-x64 -v quiet -o "$work/$1" -nodeReuse:false -p:Packed="$3" \
        -p:ImportDirectoryBuildProps=false -p:ImportDirectoryBuildTargets=false -p:ImportDirectoryPackagesProps=false
}

assemble_dotnet() {
    local framework pack
    for framework in Microsoft.AspNetCore.App Microsoft.NETCore.App; do
        pack=$(printf '%s\n' "$work/nuget/${framework,,}.runtime.win-x64"/* | sort -V | tail -n 1)
        find "$pack/runtimes" -type f -exec install -D -t "$work/dotnet/shared/$framework/${pack##*/}" {} +
    done
    install -D -t "$work/dotnet/host/fxr/${pack##*/}" "$pack/runtimes/win-x64/native/hostfxr.dll"
    cp "$work/tool/tools/net11.0/any/flotilla.runtimeconfig.json" "$work/dotnet/dotnet.runtimeconfig.json"
}

prepare() {
    local version
    version=$(basename "$root"/artifacts/packages/flotilla.*.nupkg .nupkg)
    version=${version#flotilla.}
    rm -rf "$work"/{projects,local,dotnet,tool} "$work"/nuget/flotilla*
    mkdir -p "$work"
    unzip -q "$root/artifacts/packages/flotilla.$version.nupkg" -d "$work/tool"
    build local LocalCluster.cs "$version"
    build dotnet DotnetCommand.cs "$version"
    assemble_dotnet

    # Under Wine 8 the runtime may crash when it frees a method that it has generated for reflection, in any program.
    sed -i 's/"configProperties": {/& "System.Runtime.CompilerServices.RuntimeFeature.IsDynamicCodeSupported": false,/' \
        "$work"/{dotnet,local}/*.runtimeconfig.json
}

step() { echo "$SECONDS s: $*"; }
fail() { echo "wine.sh: $* (logs: $work/run)" >&2; exit 1; }
same() { [ "$1" = "$2" ] || fail "'$1' instead of '$2'"; }
flotilla() { wine "$work/dotnet/dotnet.exe" "Z:$work/tool/tools/net11.0/any/flotilla.dll" "$@"; }
http() { curl -sS --fail-with-body --noproxy '*' --max-time 60 "$@"; }
is_ready() { http "http://127.0.0.1:$1/readyz"; }
is_gone() { ! (: < "/dev/tcp/127.0.0.1/$1"); }
has_blocked() { redis-cli -p 7001 info clients | grep "^blocked_clients:$1"; }
ask_lab() { http -X POST "http://$lab/lab/$1?node=$2" > /dev/null; }

find_lab() {
    lab=$(http -i -H 'Accept: text/html' http://127.0.0.1:8001/ | grep -oP 'connect-src[^;]* http://\K[0-9.:]+' | grep -v :800.$)
}

await() {
    local deadline=$((SECONDS + 180))
    until "$@" > /dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "this never held: $*"
        sleep 0.5
    done
}

# refused TEXT ARGUMENT…
refused() {
    ! flotilla "${@:2}" > refusal 2>&1 || fail "not refused: ${*:2}"
    grep -qF -- "$1" refusal || fail "${*:2}: $(cat refusal)"
}

# start_dev LOG FLAG…
start_dev() {
    flotilla dev --ready-within 2m --segment-size 1MiB "${@:2}" > "$1" 2>&1 &
    await grep -E 'Ctrl-C stops|have exited|Unhandled' "$1"
    grep -q 'Ctrl-C stops' "$1" || fail "$(cat "$1")"
}

kill_all() {
    wineserver -k
    wineserver -w
    wait
    start_wine
}

# Otherwise the first command would start Wine's services, and they would keep its pipes open.
start_wine() {
    wineserver -p >> wine.log 2>&1
    WINEDLLOVERRIDES='mscoree,mshtml=' wineboot >> wine.log 2>&1
}

# write ROUND: writes in three ways, and adds the records to the file "expected".
write() {
    local i
    for i in {1..20}; do
        http -X PUT "http://127.0.0.1:3000/kv/http-$1-$i" -d "{\"value\":\"$i\"}" > /dev/null
        same "$(redis-cli -p 7001 set "redis-$1-$i" "$i")" OK
        printf '%s\t%s\n' "http-$1-$i" "$i" "redis-$1-$i" "$i" >> expected
    done
    head -c 6000000 /dev/urandom | base64 -w 4000 | awk -v round="$1" '{ print "load-" round "-" NR "\t" $0 }' > "$1.tsv"
    flotilla load "$1.tsv" >> commands.log 2>&1
    cat "$1.tsv" >> expected
    flotilla snapshot >> commands.log 2>&1
}

# read_back NODE: a node that was down may first have to install snapshots.
read_back() {
    flotilla scan --timeout 3m --endpoint "127.0.0.1:800$1" > found
    sort expected | cmp - found || fail "n$1 has other records than were written"
    same "$(redis-cli -p "700$1" get http-1-7)" 7
    same "$(http "http://127.0.0.1:800$1/kv/redis-1-8" | grep -oP '"value":"\K[^"]*')" 8
}

check_dev() {
    local data='dätä 日本'
    step "dev and its console"
    start_dev dev.log --data-dir "$data"
    http -L -H 'Accept: text/html' http://127.0.0.1:8001/ > console.html
    grep -q console.js console.html || fail "the console has no page"
    await find_lab

    step "writes by HTTP, Redis and the command line"
    flotilla put grüße 日本 >> commands.log
    printf 'grüße\t日本\n' > expected
    write 1
    read_back 1

    step "a blocked client that has left gets nothing"
    timeout 2 redis-cli -p 7001 blpop jobs 0 || true
    same "$(redis-cli -p 7001 rpush jobs one)" 1
    same "$(redis-cli -p 7001 lpop jobs)" one
    exec 3<> /dev/tcp/127.0.0.1/7001
    printf 'WAIT 9 0\r\n' >&3
    await has_blocked 1
    printf 'PING\r\n' >&3
    exec 3>&-
    await has_blocked 0

    step "a killed and restarted node"
    ask_lab kill n3
    await is_gone 8003
    read_back 1
    write 2
    write 3
    ask_lab restart n3
    await is_ready 8003
    ask_lab kill n2 # Now no majority does without n3.
    await is_gone 8002
    read_back 3
    write 4

    step "refusals"
    refused 'is already running' dev --data-dir "$data"
    refused 'is in use by pid' node --node-id n1 --http 127.0.0.1:9001 --rpc 127.0.0.1:9002 --data-dir "$data\\n1"
    refused 'not a regular file' backup NUL
    refused 'only on Linux' dev --reads lease
    refused 'only on Linux' doctor machine
    refused 'only on Linux' autoscale --on-scale true
    refused 'only on Linux' master --autoscale 9000 localhost:9001 localhost:9002

    step "all processes killed, and started again"
    kill_all
    start_dev again.log --data-dir "$data"
    read_back 2
    grep -q "installed the leader's snapshot" "$data/logs/n3.log" || fail "n3 has installed no snapshot"
    compgen -G "$data/n3/records/*.sst" > /dev/null || fail "n3 has written nothing to RocksDB"
}

check_backup() {
    step "backup and restore"
    flotilla backup all.flotilla >> commands.log 2>&1
    flotilla backup - 2>> commands.log | flotilla backup --verify - >> commands.log 2>&1
    if flotilla backup - 2>> commands.log | head -c 1 > /dev/null; then
        fail "a backup into a closed pipe has succeeded"
    fi
    kill_all
    start_dev restored.log --data-dir restored --nodes 1
    flotilla restore all.flotilla >> commands.log 2>&1
    read_back 1
    kill_all
}

check() {
    rm -rf "$work/run"
    mkdir -p "$work/run"
    cd "$work/run"

    # The prefix has a link to /, which tools that walk the checkout would follow.
    WINEPREFIX=$(mktemp -d -t flotilla-wine-XXXXXX)
    export WINEPREFIX
    export DOTNET_ROOT_X64=Z:${work//\//\\}\\dotnet
    set -E
    trap 'echo "wine.sh: line $LINENO failed (logs: $work/run)" >&2' ERR
    trap 'ss -tan > sockets; wineserver -k || true; wineserver -w; rm -rf -- "$WINEPREFIX"' EXIT # Only the processes of this WINEPREFIX.
    start_wine
    wine winecfg -v win10
    check_dev
    check_backup
    step Flotilla.Local
    wine "$work/local/local.exe"
    step "passed under $(wine --version 2> /dev/null)"
}

case ${1:-} in
    --inside) check < /dev/null; exit ;;
    --no-pack) ;;
    '') "$root/scripts/pack.sh" ;;
    *) echo "usage: tests/release/wine.sh [--no-pack]" >&2; exit 2 ;;
esac
install_tools
prepare
. "$root/scripts/shared/apart.sh"
apart "$root/tests/release/wine.sh"
