#!/usr/bin/env bash
# Runs the commands in the code blocks of the page "Performance", one after the other, with the program of scripts/release.sh. That takes
# hours. The output of each command stays in artifacts/performance/VERSION, and a second call runs only what is missing there.
#
#   bench/all.sh [PAGE]        docs/internals/benchmarks.md says what it needs
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
page=${1:-docs/reference/performance.md}
[ -f "$page" ] || { sed -n 's/^#   //p' bench/all.sh >&2; exit 2; }

if [ -z "${IN_PACKAGE:-}" ]; then
    bench/run list > /dev/null # Builds the benchmark program.
    IN_PACKAGE=1 NO_BUILD=1 exec tests/release/with-package.sh bench/all.sh "$page"
fi

archive=$(basename artifacts/release/flotilla-*-linux-"$(dpkg --print-architecture)".tar.gz)
results=artifacts/performance/$(cut -d - -f 2 <<< "$archive")
mkdir -p "$results"
code=0
while read -r -u 7 command; do
    name=$(tr -cs 'A-Za-z0-9\n' - <<< "$command")
    [ ! -e "$results/$name.txt" ] || continue
    echo "$((SECONDS / 60)) min: $command"
    if bash -c "$command" > "$results/$name.log" 2>&1 < /dev/null && ! grep -q '^skipped: ' "$results/$name.log"; then
        mv "$results/$name".{log,txt}
    else
        echo "failed or skipped: $results/$name.log" >&2
        code=1
    fi
done 7< <(sed -n '/^```sh$/,/^```$/ { /^```/!p }' "$page")
exit "$code"
