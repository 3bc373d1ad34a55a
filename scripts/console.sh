#!/usr/bin/env bash
# Builds the console's page from console/ into src/Flotilla.Server/Console/page, where it is committed. Needs Node.js 26.
#   --check   fails if the sources break a rule of console/biome.json, or if the committed files are not what they give
#   --test    runs the browser tests against clusters in a network of their own; needs Chromium
#   --browser prints the path of the Chromium that they use; CHROMIUM names another
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../console"
. ../scripts/shared/apart.sh
. ../scripts/shared/needs.sh
page=../src/Flotilla.Server/Console/page

# Ubuntu's command only asks for a snap, so each candidate has to start.
find_browser() {
    local name
    for name in "${CHROMIUM:-chromium}" chromium-browser google-chrome; do
        "$name" --version > /dev/null 2>&1 && command -v "$name" && return
    done
}

has_recent_node() { node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2> /dev/null; }

install_modules() { [ node_modules -nt package-lock.json ] || { npm ci --silent --no-audit && touch node_modules; }; }

prepare_build() {
    has_recent_node || { echo "console.sh: this needs Node.js 26 or later" >&2; exit 1; }
    install_modules
}

run_tests() {
    CHROMIUM=$(find_browser) || skip Chromium "install chromium, or set CHROMIUM to its path"
    export CHROMIUM
    has_recent_node || skip "Node.js 26 or later" "install it, with npm"
    install_modules || skip "the packages of npm" "run npm ci in console/, which says why they can't be had"
    ../flotilla --version > /dev/null
    apart ../scripts/console.sh
}

case "${1:-}" in
    --test) run_tests ;;
    --inside) npm test --silent ;;
    --browser) find_browser ;;
    --check)
        prepare_build
        built=$(mktemp -d)
        trap 'rm -rf "$built"' EXIT
        npm run lint --silent -- --log-level=warn
        npm run build --silent -- --outDir "$built" --logLevel warn
        diff -r "$built" "$page" > /dev/null ||
            { echo "console.sh: the page is not what its sources give; run scripts/console.sh and commit it" >&2; exit 1; }
        echo "console.sh: the page is what its sources give" ;;
    "") prepare_build && npm run build --silent ;;
    *) echo "console.sh: unknown argument '$1'; --check, --test and --browser are known" >&2; exit 2 ;;
esac
