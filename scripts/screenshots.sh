#!/usr/bin/env bash
# Photographs every view of the console into artifacts/screenshots: a cluster of its own with records and a load, dark and light, on a
# laptop and on a phone. The pictures that the README and the manual show go into docs/images.
# Needs what scripts/console.sh --test needs, and pngquant.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

command -v pngquant > /dev/null || { echo "screenshots.sh: pngquant is missing: apt-get install pngquant" >&2; exit 1; }
[ -d console/node_modules ] || (cd console && npm ci --silent)
taken=artifacts/screenshots
mkdir -p "$taken"
node console/tests/screenshots.js "$taken"
grep -rhoE --include='*.md' 'images/[a-z-]+\.png' README.md docs | sort -u | while read -r picture; do
    pngquant --force --strip --speed 1 --output "docs/$picture" 128 "$taken/${picture#*/}"
done
du -bc docs/images/*.png | tail -n 1
