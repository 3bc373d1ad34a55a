#!/usr/bin/env bash
# Installs the Debian package on a machine, by ssh as root, and starts its node. The same command again replaces program and settings. Do so
# on one machine after the other, each time once `flotilla status` shows no warning but that the nodes run different releases.
#
#   deploy/install.sh NAME ADDRESS             one of the first nodes, which deploy/flotilla.env names
#   deploy/install.sh NAME ADDRESS HOST:RPC    joins the cluster of the node with this RPC address
#   ZONE=b deploy/install.sh …                 in this zone. A new node is in the zone "main" otherwise, and others stay as they are
#
# It needs the package of scripts/release.sh, and the node's certificate in certs/NAME.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
name=${1:?the name of the node} address=${2:?the address of its machine} join=${3:-}
machine=root@$address
ls "certs/$name/node.key" > /dev/null
processor=$(ssh "$machine" dpkg --print-architecture) ||
    { echo "install.sh: this needs ssh to $machine, and Debian or Ubuntu there. docs/operate/deploy.md has other ways." >&2; exit 1; }
package=$(compgen -G "artifacts/release/flotilla_*_$processor.deb") ||
    { echo "install.sh: there is no package for $address. Make it: scripts/release.sh $processor" >&2; exit 1; }

settings=$(sed "s/NAME/$name/; s/ADDRESS/$address/" deploy/flotilla.env)
if [ -n "$join" ]; then
    settings=$(grep -v INITIAL_CLUSTER <<< "$settings")$'\n'FLOTILLA_JOIN=$join
fi

before=$(ssh "$machine" 'cat /etc/flotilla.env 2> /dev/null || true' < /dev/null)
if [ -n "${ZONE:-}" ] || ! grep -q ^FLOTILLA_NODE_ID= <<< "$before"; then
    settings+=$'\n'FLOTILLA_ZONE=${ZONE:-main}
elif zone=$(grep ^FLOTILLA_ZONE= <<< "$before"); then
    settings+=$'\n'$zone
fi

# Firewalls and clients know the node by its RPC port.
port=$(sed -n 's/^FLOTILLA_RPC=.*://p' <<< "$before")
if grep -q ^FLOTILLA_NODE_ID= <<< "$before" && [ -n "$port" ] && ! grep -q "^FLOTILLA_RPC=.*:$port$" <<< "$settings"; then
    echo "install.sh: $name keeps its RPC port $port. To change that, first edit /etc/flotilla.env on $address." >&2
    settings=$(sed -E "s/^(FLOTILLA_RPC=.*:).*/\1$port/" <<< "$settings")
fi

# The node runs until all that it needs is on its machine.
ssh "$machine" 'cat > /var/lib/flotilla.deb && apt-get install -qq --allow-downgrades --download-only /var/lib/flotilla.deb' < "$package"
ssh "$machine" 'set -e
    systemctl stop flotilla 2> /dev/null || true
    # Before 1.8.0 this script installed a unit, which would hide that of the package.
    if grep -qs /opt/flotilla/flotilla.dll /etc/systemd/system/flotilla.service; then
        systemctl disable flotilla
        mv /etc/systemd/system/flotilla.service /opt/flotilla/
    fi
    apt-get install -qq --allow-downgrades -o Dpkg::Options::=--force-confold /var/lib/flotilla.deb > /dev/null
    rm /var/lib/flotilla.deb'
scp -q "certs/$name"/* "$machine:/etc/flotilla/"
ssh "$machine" 'cat > /etc/flotilla.env' <<< "$settings"
ssh "$machine" 'chown -R flotilla: /etc/flotilla && systemctl enable --now flotilla'
