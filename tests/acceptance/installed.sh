#!/usr/bin/env bash
# Installs Flotilla as the manual says, from packages, and uses it in an empty folder outside the checkout: the command as a .NET
# tool, and every C# sample of the manual. Also runs the sample shop and its tests.
#
#   tests/acceptance/installed.sh          exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=120
logs="data/dev/logs/*.log dev.log shop.log samples/*/log"
. "$(dirname -- "${BASH_SOURCE[0]}")/shared/prelude.sh"

install() {
    local packages version known aspire
    needs_namespaces -n
    needs curl python3
    "$root/flotilla" --version > /dev/null
    "$root/scripts/pack.sh" --compare --no-build
    packages=$root/artifacts/packages
    python3 "$root/tests/acceptance/shared/portable.py" "$packages"/*.nupkg

    folder=$(mktemp -d -t flotilla-installed-XXXXXX)
    trap 'rm -rf -- "$folder"' EXIT
    cd "$folder"
    echo '<configuration><packageSources><clear /></packageSources></configuration>' > nuget.config
    dotnet tool install --tool-path tools flotilla --prerelease --add-source "$packages"

    # The launcher of a tool looks for .NET in a few places only.
    DOTNET_ROOT=$(dotnet --list-runtimes | sed -nE '1s|^[^[]*\[(.*)/shared/[^/]*\]$|\1|p')
    export DOTNET_ROOT

    version=$(basename "$packages"/Flotilla.Client.*.nupkg .nupkg)
    python3 "$root/tests/acceptance/shared/samples.py" "$root" samples "${version#Flotilla.Client.}"

    # The samples need other packages too. Those of this run go into a folder of their own, and not into the user's cache.
    rm nuget.config
    # An app host gets its orchestrator and dashboard from the Aspire CLI, which unpacks them into its home folder.
    aspire=$(sed -nE 's/.*"Aspire.Hosting" Version="([^"]*)".*/\1/p' "$root/Directory.Packages.props")
    dotnet tool install --tool-path aspire/tools Aspire.Cli --version "$aspire"
    export PATH=$folder/aspire/tools:$PATH ASPIRE_HOME=$folder/aspire ASPIRE_CLI_TELEMETRY_OPTOUT=true

    known=$(cd "$root" && dotnet nuget locals global-packages --list | sed 's/^[^:]*: //')
    export NUGET_PACKAGES=$folder/packages RestoreAdditionalProjectSources=$packages RestoreFallbackFolders=$known
    dotnet build samples -v quiet -nologo -nodeReuse:false
    dotnet build "$root/examples/shop" -v quiet -nologo -nodeReuse:false
    apart "$root/tests/acceptance/installed.sh"
}

# Aspire accepts connections before the application runs.
curl() { command curl --max-time 10 "$@"; }

prints() { [ "$(eval "$1")" = "$2" ]; }

# Runs the commands on descriptor 7. A comment "=> TEXT" says what a command prints sooner or later.
run_commands() {
    local command
    while read -r -u 7 command; do
        if [[ $command == *'# => '* ]]; then
            until_true "$command" prints "$command" "${command#*# => }"
        else
            step "$command"
        fi
    done
}

# serve SAMPLE: starts it, and runs the commands that follow it in the manual.
serve() {
    local pid
    ASPNETCORE_URLS=http://127.0.0.1:5000 ConnectionStrings__flotilla=127.0.0.1:8001 ASPIRE_ALLOW_UNSECURED_TRANSPORT=true \
        ASPIRE_DASHBOARD_OTLP_ENDPOINT_URL=http://127.0.0.1:5001 ASPIRE_DASHBOARD_TELEMETRY_OPTOUT=true ASPIRE_VERSION_CHECK_DISABLED=true \
        dotnet "samples/$1/bin/Debug/net11.0/$1.dll" > "samples/$1/log" 2>&1 < /dev/null &
    pid=$!
    pids+=("$pid")
    until_true "the sample $1 listens" curl -s http://127.0.0.1:5000/nothing
    run_commands 7< "samples/$1/commands"
    kill "$pid"
    wait "$pid" || fail "the sample $1 did not exit cleanly"
}

# run SAMPLE FILE [ARGUMENT]: it prints what that file of its folder has.
run() {
    step "dotnet samples/$1/bin/Debug/net11.0/$1.dll ${3:-}"
    [ "$code" -eq 0 ] && [ "$said" = "$(< "samples/$1/$2")" ] || fail "the sample $1 prints something else"
}

# run_with_logs SAMPLE: each line of its file "prints-among" must begin a line of its output, which also has the logs of libraries.
run_with_logs() {
    local expected
    step "timeout $timeout_s dotnet samples/$1/bin/Debug/net11.0/$1.dll"
    [ "$code" -eq 0 ] || fail "the sample $1 exited with code $code"
    while read -r expected; do
        [[ $'\n'$said == *$'\n'"$expected"* ]] || fail "the sample $1 did not print '$expected'"
    done < "samples/$1/prints-among"
}

# run_tests SAMPLE: runs an xUnit project, which must have tests, and all of them must pass.
run_tests() {
    step "dotnet samples/$1/bin/Debug/net11.0/$1.dll -noColor"
    [ "$code" -eq 0 ] && [[ $said =~ Total:\ [1-9] ]] || fail "the tests of the sample $1 did not pass"
}

# The samples with a token. One node is enough for them.
use_securely() {
    rm -r data dev.log
    ln -s tools/flotilla flotilla
    start dev.log "./flotilla dev --secure --nodes 1 --replicas 1 --shards 1"
    until_true "the secure cluster is ready" grep -q '^Data and logs' dev.log
    step "bash -ev samples/together/secure-commands"
    [ "$code" -eq 0 ] || fail "the commands before a sample with a token"
    run together secure-prints secure
    stop TERM
}

# The shop's one command, the requests of its README, and its tests.
use_shop() {
    local shop=$root/examples/shop
    start shop.log "env SHOP_DATA='$PWD/shop-data' '$shop/run.sh'"
    until_true "the shop is healthy" prints "curl -s http://127.0.0.1:5000/health" Healthy
    run_commands 7< <(grep '^curl ' "$shop/README.md")
    stop TERM
    step "dotnet '$shop/Shop.Tests/bin/Debug/net11.0/Shop.Tests.dll' -noColor"
    [ "$code" -eq 0 ] && [[ $said =~ Total:\ [1-9] ]] || fail "the tests of the shop did not pass"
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
    local sample
    for sample in $(basename -a samples/*/); do
        echo "== $sample"
        if [ -e "samples/$sample/commands" ]; then
            serve "$sample"
        elif [ -e "samples/$sample/tests" ]; then
            run_tests "$sample"
        elif [ -e "samples/$sample/prints-among" ]; then
            run_with_logs "$sample"
        else
            run "$sample" prints
        fi
    done
    stop TERM
    use_securely
    use_shop
    echo accepted
}

if [ "${1:-}" = --inside ]; then
    trap 'stop KILL' EXIT
    use
else
    install
fi
