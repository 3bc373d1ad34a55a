#!/usr/bin/env bash
# Holds the shell scripts against shellcheck: .shellcheckrc says what it leaves out.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

git ls-files -z | while IFS= read -r -d '' file; do
    [ ! -f "$file" ] || ! head -c 40 "$file" | grep -qaE '^#!.*sh$' || printf '%s\0' "$file"
done | xargs -0 shellcheck

# Files that scripts source have no first line that names the shell. Those of the acceptance tests take one argument as ${@:i:1},
# rely on the caller's `set -e`, and set variables for the caller.
sourced() { git grep -zLE '^#!.*sh$' -- "$@"; }
sourced '*.sh' ':!tests/acceptance' | xargs -0 shellcheck --shell=bash
sourced 'tests/acceptance/*.sh' | xargs -0 shellcheck --shell=bash --exclude=SC2034,SC2145,SC2164,SC2199
echo "lint.sh: the scripts are fine"
