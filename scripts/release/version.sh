#!/usr/bin/env bash
# Prints the version of the packages, such as 1.11.0.1243. The last number counts the commits, so each commit is above its parents.
#
# With uncommitted changes, or without the history, each run gives a higher prerelease of the next number. NuGet and apt never look again
# at a version that they have.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
release=$(sed -nE 's|.*<Version>(.*)</Version>.*|\1|p' Directory.Build.props)
sources=(src scripts 'Directory.*' global.json docs README.md deploy ':!deploy/flotilla.env' ':!deploy/kubernetes*')

if [ ! -e .git ] || [ "$(git rev-parse --is-shallow-repository 2> /dev/null)" != false ]; then
    echo "This is a prerelease, because the history is missing. In a clone: git fetch --unshallow" >&2
    echo "$release.1-dev.$EPOCHSECONDS"
elif [ -n "$(git status --porcelain -- "${sources[@]}")" ]; then
    echo "This is a prerelease, because there are uncommitted changes." >&2
    echo "$release.$(($(git rev-list --count HEAD) + 1))-dev.$EPOCHSECONDS"
else
    echo "$release.$(git rev-list --count HEAD)"
fi
