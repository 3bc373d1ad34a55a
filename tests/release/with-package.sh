#!/usr/bin/env bash
# Runs a command for which the checkout's program is the one in the archive of scripts/release.sh. In a mount namespace that program covers
# the built one, so tests and benchmarks can't miss it. Also under `dotnet flotilla.dll` it uses the runtime that it includes.
#
#   tests/release/with-package.sh COMMAND…
set -euo pipefail
root=$(readlink -f -- "$(dirname -- "${BASH_SOURCE[0]}")/../..")
archive=$(compgen -G "$root/artifacts/release/flotilla-*-linux-$(dpkg --print-architecture).tar.gz") ||
    { echo "with-package.sh: there is no release. Make it: scripts/release.sh" >&2; exit 2; }
folder=$(mktemp -d)
trap 'rm -rf -- "$folder"' EXIT
tar -C "$folder" -xf "$archive"
echo "with the program of ${archive##*/}" >&2

"$root/flotilla" --version < /dev/null > /dev/null # Later it can't build.
unshare=(unshare -m)
[ "$(id -u)" -eq 0 ] || unshare+=(-r)
"${unshare[@]}" bash -c 'mount --bind -o ro "$0" "$1" && exec "${@:2}"' \
    "$folder/flotilla/lib/flotilla" "$root/src/Flotilla.Cli/bin/Release/net11.0" "$@"
