#!/usr/bin/env bash
# Prometheus's own tool checks the alert rules of deploy/, and tries them on the series of tests/acceptance/alerts*.yaml.
#
#   tests/acceptance/alerts.sh          exit code 0 and "accepted", or what did not work and exit code 1
set -euo pipefail
cd "$(dirname -- "${BASH_SOURCE[0]}")/../.."
. scripts/shared/needs.sh
PATH=$PATH:artifacts/tools # Where scripts/test.sh puts the tool.
needs promtool:prometheus

promtool check rules deploy/prometheus-alerts.yaml
promtool test rules tests/acceptance/alerts*.yaml
sed -n 's/.*- alert: //p' deploy/prometheus-alerts.yaml | while read -r alert; do
    grep -q "alertname=\"$alert\"" tests/acceptance/alerts*.yaml || { echo "not accepted: no test raises $alert" >&2; exit 1; }
done
echo accepted
