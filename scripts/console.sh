#!/usr/bin/env bash
# Builds the console's page from console/ into src/Flotilla.Server/Console/page, where it is committed. Needs Node.js 20.
#   --check   fails if the sources break a rule of console/biome.json, or if the committed files are not what they give
#   --test    runs the browser tests against clusters in a network of their own; needs Chromium
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../console"
. ../scripts/shared/apart.sh
page=../src/Flotilla.Server/Console/page

[ -d node_modules ] && [ node_modules -nt package-lock.json ] || { npm ci --silent && touch node_modules; }
case "${1:-}" in
    --test) ../flotilla --version > /dev/null && apart ../scripts/console.sh ;;
    --inside) npm test --silent ;;
    --check)
        built=$(mktemp -d)
        trap 'rm -rf "$built"' EXIT
        npm run lint --silent -- --log-level=warn
        npm run build --silent -- --outDir "$built" --logLevel warn
        diff -r "$built" "$page" > /dev/null ||
            { echo "console.sh: the page is not what its sources give; run scripts/console.sh and commit it" >&2; exit 1; }
        echo "console.sh: the page is what its sources give" ;;
    "") npm run build --silent ;;
    *) echo "console.sh: unknown argument '$1'; --check and --test are known" >&2; exit 2 ;;
esac
