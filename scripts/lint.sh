#!/usr/bin/env bash
# The linters beside the build's analyzers: the layout of the C# source, shellcheck (.shellcheckrc has its exceptions), flake8,
# and the console.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
[ -e .git ] || { echo "lint.sh: it checks the files that git knows. In an archive, run first: git init && git add ." >&2; exit 1; }
scripts/shared/install-tools.sh flake8 git python3-yaml shellcheck

# As a folder, since loading the projects takes longer than the check.
DOTNET_TieredPGO=0 dotnet format whitespace --folder --verify-no-changes --exclude artifacts console '**/obj' '**/bin' < /dev/null ||
    { echo "lint.sh: fix the formatting with: dotnet format whitespace Flotilla.slnx" >&2; exit 1; }

git ls-files -z | while IFS= read -r -d '' file; do
    [ ! -f "$file" ] || ! head -c 40 "$file" | grep -qaE '^#!.*sh$' || printf '%s\0' "$file"
done | xargs -0 shellcheck

# Files that scripts source have no first line that names the shell. Those of the acceptance tests take one argument as ${@:i:1},
# rely on the caller's `set -e`, and set variables for the caller.
sourced() { git grep -zLE '^#!.*sh$' -- "$@"; }
sourced '*.sh' ':!tests/acceptance' | xargs -0 shellcheck --shell=bash
sourced 'tests/acceptance/*.sh' | xargs -0 shellcheck --shell=bash --exclude=SC2034,SC2145,SC2164,SC2199

# The other Python files are older than this check.
flake8 --max-line-length 140 tests/release/kubernetes
python=/usr/bin/python3 # The one that has Debian's packages.
$python -c 'import sys, yaml; [list(yaml.safe_load_all(open(file))) for file in sys.argv[1:]]' deploy/*.yaml
scripts/console.sh --check < /dev/null
echo "lint.sh: all is fine"
