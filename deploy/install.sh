#!/usr/bin/env bash
# Installs the Debian package on a machine, by ssh as root, and starts its node. Run it again to update the program and settings,
# one machine at a time. If the node is running, the script waits until it is safe to stop, and afterwards until it is ready again.
#
#   deploy/install.sh NAME ADDRESS             one of the initial nodes, which deploy/flotilla.env lists
#   deploy/install.sh NAME ADDRESS HOST:RPC    joins the cluster of the node with this RPC address
#   ZONE=b deploy/install.sh …                 sets the zone. By default a new node gets "main", and an existing node keeps its zone
#   FORCE=1 deploy/install.sh …                stops the node even if a shard then loses its quorum
#
# It needs curl, the package of scripts/release.sh, and the node's certificate in certs/NAME.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
name=${1:?the name of the node} address=${2:?the address of its machine} join=${3:-}
machine=root@$address
wait_s=1800
not_now=10 too_few_voters=11 # exit codes of ok-to-stop
ls "certs/$name/node.key" > /dev/null
hash curl
architecture=$(ssh "$machine" dpkg --print-architecture) ||
    { echo "install.sh: this needs ssh to $machine, and Debian or Ubuntu there. docs/operate/deploy.md has other ways." >&2; exit 1; }
package=$(compgen -G "artifacts/release/flotilla_*_$architecture.deb") ||
    { echo "install.sh: there is no package for $address. Build it with: scripts/release.sh $architecture" >&2; exit 1; }

settings=$(deploy/settings.sh "$name" "$address")
if [ -n "$join" ]; then
    settings=$(grep -v '^[#[:space:]]*FLOTILLA_INITIAL_CLUSTER' <<< "$settings")$'\n'FLOTILLA_JOIN=$join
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

# Release 1.10.0 also replaced NAME and ADDRESS inside longer words, as in /mnt/SSD_NAME. Such a node must still find its data.
template=$(grep ^FLOTILLA_DATA_DIR= deploy/flotilla.env || true)
if data_dir=$(grep ^FLOTILLA_DATA_DIR= <<< "$before"); then
    as_before=${template/NAME/$name}
    if [ "$data_dir" = "${as_before/ADDRESS/$address}" ] && ! grep -qxF "$data_dir" <<< "$settings"; then
        settings=$(grep -v ^FLOTILLA_DATA_DIR= <<< "$settings")$'\n'$data_dir
    fi
fi

http_address() { echo "$address:$(sed -n 's/^FLOTILLA_HTTP=.*://p' <<< "$1" | grep . || echo 8001)"; }
probe() { curl -s --noproxy '*' --max-time 10 "${@:2}" "http://$(http_address "$1")/readyz"; }
is_ready() { probe "$1" --fail --output /dev/null; }

# ok_to_stop [FLAG…]: the exit code is that of flotilla ok-to-stop.
ok_to_stop() {
    local flags=(--endpoint "$(http_address "$before")" "$@")
    if grep -q ^FLOTILLA_CERTS= <<< "$before"; then
        flags+=(--ca "certs/$name/ca.crt" --cert "certs/$name/node.crt")
    fi
    ./flotilla ok-to-stop "$name" "${flags[@]}"
}

keep_running() {
    echo "install.sh: $name keeps running, and nothing is installed. To stop it anyway, set FORCE=1." >&2
    exit "$1"
}

await_ok_to_stop() {
    local code=0
    ok_to_stop --wait "${wait_s}s" || code=$?
    case $code in
        0) ;;
        "$too_few_voters") echo "install.sh: waiting would not help, so $name is stopped anyway." >&2 ;;
        *) keep_running "$code" ;;
    esac
}

# A node that is not ready may belong to no cluster yet, or need this very installation, such as a new certificate. So only a clear "no"
# keeps it running.
check_unready_node() {
    local code=0
    ok_to_stop || code=$?
    [ "$code" -ne "$not_now" ] || keep_running "$code"
    echo "install.sh: $name is not ready. Run flotilla ok-to-stop before you stop another node." >&2
}

await_ready() {
    local deadline=$((SECONDS + wait_s))
    until is_ready "$settings"; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            probe "$settings" >&2 || true
            echo "install.sh: $name is not ready after $wait_s s. Do not stop another node before it is." >&2
            exit 1
        fi
        sleep 1
    done
    echo "$name is ready"
}

# Download everything first, so that the node keeps running for as long as possible.
ssh "$machine" 'cat > /var/lib/flotilla.deb && apt-get install -qq --allow-downgrades --download-only /var/lib/flotilla.deb' < "$package"

was_ready=""
if grep -q ^FLOTILLA_NODE_ID= <<< "$before" && ssh "$machine" 'systemctl is-active flotilla' > /dev/null 2>&1 < /dev/null; then
    case $(probe "$before" --output /dev/null --write-out '%{http_code}') in
        200)
            was_ready=1
            [ -n "${FORCE:-}" ] || await_ok_to_stop
            ;;
        503) [ -n "${FORCE:-}" ] || check_unready_node ;;
        *) [ -n "${FORCE:-}" ] || await_ok_to_stop ;; # It runs, but did not answer. Its shards may still need it.
    esac
fi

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

# Only the start above may bootstrap a cluster. If the node loses its data later, it waits for its cluster.
ssh "$machine" 'echo FLOTILLA_BOOTSTRAP_AFTER=off >> /etc/flotilla.env' < /dev/null
[ -z "$was_ready" ] || await_ready
