#!/usr/bin/env bash
# Runs the suites that start processes against the program of scripts/release.sh. A further command gets a cluster of that program, in a
# network of its own, as from `flotilla dev`: Redis clients find it at port 7001, with one Redis database as number 0.
#
#   tests/release/suites.sh ['COMMAND']        SUITES='Cli manual' runs only these suites, and SUITES='' none
set -euo pipefail

timeout_s=60
logs="dev.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"

case ${1:-} in
    --apart) apart "$0" ;;
    --inside)
        folder=$(mktemp -d)
        trap 'stop TERM; rm -rf -- "$folder"' EXIT
        cd "$folder"
        start dev.log "'$root/flotilla' dev --resp-database applications"
        until_true "the cluster is ready" grep -q '^Data and logs' dev.log
        (cd "$OLDPWD" && bash -c "$further") || fail "$further"
        ;;
    *)
        # Not "installed", which is about the NuGet packages, nor "runner", which starts no node.
        scripts=$(basename -a -s .sh "$root"/tests/acceptance/*.sh | grep -vxE 'installed|runner')
        suites=${SUITES-Cluster Cli Extensions Orleans Console $scripts}
        code=0
        [ -z "$suites" ] || "$root/scripts/test.sh" --packaged $suites || code=1
        [ $# -eq 0 ] || further=$* "$root/tests/release/with-package.sh" "$0" --apart || code=1
        exit $code
        ;;
esac
