#!/usr/bin/env bash
# Runs the commands of the README and of the page "Tour" outside the checkout: with the archive and the .NET tool of scripts/release.sh,
# and in a new clone of the last commit. Needs apt's package index, which the tour loads.
#
#   tests/release/tour.sh [archive] [tool] [clone]        exit code 0 and "accepted", or what was different and exit code 1
set -euo pipefail

timeout_s=60
logs="dev.log data/dev/logs/*.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"

# obtain SOURCE: gives the present folder a ./flotilla and the examples.
obtain() {
    case $1 in
        archive) tar --strip-components=1 -xf "$root"/artifacts/release/flotilla-*-linux-"$(dpkg --print-architecture)".tar.gz ;;
        tool) dotnet tool install --tool-path bin flotilla --prerelease --source "$root/artifacts/release" ;;
        clone) git clone --quiet "file://$root" . ;;
        *) fail "'$1' is none of archive, tool and clone" ;;
    esac
    [ "$1" = clone ] || { ln -s bin/flotilla flotilla && cp -r "$root/examples" .; }
    ./flotilla --version
}

# The lines of shell code after the one that starts the cluster, in the page's first section. The tests are left out.
commands() { sed '/^## /q' "$root/$1" | sed -n '/^```bash$/,/^```$/ { /^```/!p }' | sed '0,/flotilla dev/d; /test\.sh/d'; }

begin() {
    : > dev.log
    start dev.log "./flotilla dev"
    until_true "the cluster is ready" grep -q '^Data and logs' dev.log
}

tour() {
    # The tour kills a node by its name, and must find no other.
    [ $$ -eq 1 ] || fail "this needs a process namespace"
    local command
    begin
    while read -r -u 7 command; do
        step "$command"
        [ "$code" -eq 0 ] || fail "exit code $code"
    done 7< <(commands README.md; commands docs/start/tour.md)
    stop TERM
    begin
    step 'for key in bash still visits; do ./flotilla get $key; done'
    says 'GNU Bourne Again SHell' here 2
    stop TERM
}

if [ "${1:-}" = --inside ]; then
    tour
    exit
fi

folder=$(mktemp -d -t flotilla-tour-XXXXXX)
trap 'rm -rf -- "$folder"' EXIT
[ $# -gt 0 ] || set -- archive tool clone
for source; do
    echo "== $source"
    cd "$(mktemp -d -p "$folder")"
    obtain "$source"
    apart "$root/tests/release/tour.sh"
done
echo accepted
