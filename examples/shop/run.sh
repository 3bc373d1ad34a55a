#!/usr/bin/env bash
# Builds Flotilla's packages, starts a local cluster, and runs the shop at http://127.0.0.1:5000 until Ctrl-C.
# SHOP_DATA names another folder for the cluster's data.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
root=../..
data=${SHOP_DATA:-data}

packages=("$root"/artifacts/packages/Flotilla.Client.*.nupkg)
newer_sources() { find "$root/src" \( -name bin -o -name obj \) -prune -o -type f -newer "${packages[0]}" -print; }
if [ ! -e "${packages[0]}" ] || [ -n "$(newer_sources)" ]; then
    "$root/scripts/pack.sh"
fi
dotnet build Shop -v quiet -nologo -nodeReuse:false

mkdir -p "$data"
rm -f "$data/cluster.log"
"$root/flotilla" dev --data-dir "$data/cluster" > "$data/cluster.log" 2>&1 &
started=("$!")
trap 'kill "${started[@]}" 2> /dev/null || true; wait' EXIT

echo "starting the cluster"
until grep -qs Ctrl-C "$data/cluster.log"; do
    kill -0 "${started[0]}" 2> /dev/null || { cat "$data/cluster.log" >&2; exit 1; }
    sleep 0.2
done

dotnet Shop/bin/Debug/net11.0/Shop.dll --contentRoot "$PWD/Shop" --urls http://127.0.0.1:5000 &
started+=("$!")
wait "$!"
