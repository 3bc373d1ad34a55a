#!/usr/bin/env bash
# The Kubernetes manifests and their pages of the manual, on a real API server with its controllers and its scheduler. RBAC is on, and
# the namespaces enforce the restricted pod security standard. No kubelet runs: kubernetes/kubelet.py runs the pods' commands with the
# program of scripts/release.sh, or with that of the earlier release. Needs root, and micromamba to install Kubernetes from conda-forge.
#
#   tests/release/kubernetes.sh [VERSION]        a version of Kubernetes, by default 1.34
set -euo pipefail

timeout_s=600
logs="control/api.log kubelet.log pods/*/*/*.log said"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"
. "$root/tests/acceptance/shared/follow.sh"
. "$root/tests/release/kubernetes/control-plane.sh"
. "$root/tests/release/shared/earlier-release.sh"

# The manual has special steps for the data and the manifest of 1.9.0, so this check upgrades from that release.
earlier_commit=55de3327

install_programs() {
    local programs=${XDG_CACHE_HOME:-$HOME/.cache}/flotilla-kubernetes-$1 program
    [ "$(id -u)" -eq 0 ] || fail "this needs root"
    for program in curl ip micromamba openssl python3; do
        type -P $program > /dev/null || fail "this needs $program"
    done
    [ -x "$programs/bin/kube-apiserver" ] || micromamba create -q -y -p "$programs" --override-channels -c conda-forge \
        "kubernetes-server=$1" "kubernetes-client=$1" etcd seaweedfs=4.18
    PATH=$programs/bin:$PATH
}

prepare_folder() {
    local archive
    archive=$(compgen -G "$root/artifacts/release/flotilla-*-linux-$(dpkg --print-architecture).tar.gz") ||
        fail "there is no release. Make it: scripts/release.sh"
    folder=$(mktemp -d -t flotilla-kubernetes-XXXXXX)
    trap 'rm -rf --one-file-system -- "$folder"' EXIT
    cd "$folder"
    cp -r "$root/deploy" .
    prepare_earlier_release

    # An image is a folder that is named after its tag.
    mkdir images
    tar -xf "$archive"
    mv flotilla "images/$(tag_in deploy)"
    mv earlier/flotilla "images/$(tag_in earlier/deploy)"
    ln -s "images/$(tag_in deploy)/bin/flotilla" flotilla
}

# image_in FOLDER: the image of the manifest in that folder.
image_in() { grep -o 'registry.example.com/.*' "$1/kubernetes.yaml"; }

tag_in() { image_in "$1" | cut -d: -f2; }

# tests/release/containers.sh builds the image, and there is no registry to push it to.
docker() { :; }

# expect WHAT EXPECTED ACTUAL
expect() {
    [ "$3" = "$2" ] || fail "$1: expected '$2', but got '$3'"
    echo "ok: $1: $2"
}

# refused WORDS COMMAND…: the command must fail with these words.
refused() {
    ! "${@:2}" > said 2>&1 || fail "this was not refused: ${*:2}"
    grep -qF "$1" said || fail "this was refused for another reason: ${*:2}"
    echo "ok: refused: $1"
}

# Runs a command in flotilla-0, with the flags that the pods of 1.9.0 need.
in_pod() {
    local certs=/etc/flotilla/flotilla-0
    kubectl exec flotilla-0 -- flotilla "$@" --endpoint 127.0.0.1:8001 --ca $certs/ca.crt --cert $certs/node.crt
}

# The command costs half a second of CPU time, so it is not repeated at once.
status_has() { in_pod status > said 2>&1 && grep -qE "$1" said || ! sleep 2; }

is_in_zone() { status_has "^$1\s.*\s$2$"; }

machine_of() { kubectl get pod "$1" --output 'jsonpath={.spec.nodeName}'; }

is_ready() { curl --silent --fail --insecure "https://$1:8001/readyz"; }

enforce_restricted() {
    kubectl label namespace "$1" pod-security.kubernetes.io/{enforce,warn}=restricted
    until_true "the controllers have prepared the namespace $1" kubectl get serviceaccount/default configmap/kube-root-ca.crt
    refused 'violates PodSecurity "restricted:latest"' kubectl run control --image control
}

# check_zones COUNT: each of that many pods has a machine of its own, and its node knows the zone of that machine.
check_zones() {
    local i machine machines=()
    for ((i = 0; i < $1; i++)); do
        machine=$(machine_of "flotilla-$i")
        machines+=("$machine")
        until_true "flotilla-$i on $machine is in zone-${machine:0:1}" is_in_zone "flotilla-$i" "zone-${machine:0:1}"
    done
    expect "machines with a pod" "$1" "$(printf '%s\n' "${machines[@]}" | sort -u | wc -l)"
    until_true "the shards are spread across three zones" status_has "All shards survive the loss of any zone"
    cat said
}

check_permissions() {
    local account=(--as system:serviceaccount:default:flotilla)
    refused Forbidden kubectl get nodes "${account[@]}"
    refused Forbidden kubectl get secret flotilla-0 "${account[@]}"
    refused Forbidden kubectl get node a1 --as system:serviceaccount:default:flotilla-backup
    expect "the node's container has the zone, but no token" /etc/flotilla-zone/name \
        "$(kubectl exec flotilla-0 -- find /etc /var -name token -o -name name)"
}

evict() {
    kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" -f - <<< \
        "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}"
}

# find_zone_again POD NAME=VALUE…: runs the script of the pod's init container as at the first time, with these variables.
find_zone_again() {
    local pod=pods/default/$1 script
    script=$(kubectl get pod "$1" --output 'jsonpath={.spec.initContainers[0].command[2]}')
    rm -f "$pod/volumes/zone/name"
    "$pod/zone" env "${@:2}" sh -ec "$script"
}

check_unusual_machines() {
    local machine
    machine=$(machine_of flotilla-2)
    refused "Cannot read the zone of the machine missing" find_zone_again flotilla-2 MACHINE=missing
    kubectl label node "$machine" topology.kubernetes.io/zone-
    expect "the zone of a machine without the label" main "$(find_zone_again flotilla-2)"
    kubectl label node "$machine" "topology.kubernetes.io/zone=zone-${machine:0:1}"
}

check_eviction() {
    evict flotilla-1
    refused "disruption budget" evict flotilla-2
    until_true "the preStop hook has run" grep '^ok to stop flotilla-1' pods/default/flotilla-1/flotilla.log
    kubectl rollout status statefulset/flotilla
}

# Without the ClusterRoleBinding, the zone is the pod's label or `main`, as with the manifest of 1.9.0.
check_missing_permission() {
    kubectl get clusterrolebinding flotilla-read-zone-default --output yaml > binding.yaml
    kubectl delete -f binding.yaml
    step "find_zone_again flotilla-2"
    says 'The ServiceAccount has no permission to read the zone .*' main

    update_only_from 2
    kubectl patch statefulset flotilla --patch '{"spec": {"template": {"metadata": {"labels": {"topology.kubernetes.io/zone": "own"}}}}}'
    until_true "a pod with the label is in that zone" is_in_zone flotilla-2 own

    kubectl create -f binding.yaml
    kubectl rollout undo statefulset/flotilla
    update_only_from 0
    kubectl rollout status statefulset/flotilla
}

# update_only_from ORDINAL: changes of the template restart only the pods from this ordinal on.
update_only_from() {
    kubectl patch statefulset flotilla --patch "{\"spec\": {\"updateStrategy\": {\"rollingUpdate\": {\"partition\": $1}}}}"
}

check_restart_without_api_server() {
    local pod=pods/default/flotilla-0 address script killed
    address=$(kubectl get pod flotilla-0 --output 'jsonpath={.status.podIP}')
    script=$(kubectl get pod flotilla-0 --output 'jsonpath={.spec.initContainers[0].command[2]}')
    killed=$(cat $pod/flotilla.pid)
    signal_api_server STOP
    kill -KILL "$killed"
    $pod/zone sh -ec "$script" || fail "the init container cannot run again while the API server is down"
    until_true "the killed node is gone" test ! -e "/proc/$killed"
    until_true "the node restarts while the API server is down" is_ready "$address"
    signal_api_server CONT
}

# No pod restarts more than twice, because a node counts as down after three restarts in a short time.
check_new_cluster() {
    check_zones 3
    in_pod put greeting hello
    check_unusual_machines
    check_eviction
    check_missing_permission
    check_restart_without_api_server
}

# SeaweedFS puts sockets in /tmp, so it gets a /tmp of its own.
start_object_store() {
    echo sesame > s3.secret
    echo '{"identities":[{"name":"a","credentials":[{"accessKey":"flotilla","secretKey":"sesame"}],"actions":["Admin"]}]}' > /run/s3.json
    start store.log "unshare --mount --wd /run sh -c 'mount -t tmpfs tmpfs /tmp && exec weed server -dir=/tmp -ip=$api_address \
        -master.telemetry=false -master.peers=none -volume.max=100 -s3 -s3.config=s3.json'"
    until_true "the bucket exists" s3 PUT backups
    sed -i "s|https://s3.example.com|http://$api_address:8333|" deploy/kubernetes-backup.yaml
}

s3() { curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user flotilla:sesame -X "$1" "http://$api_address:8333/$2"; }

check_backup() {
    cat pods/default/first-backup-*/backup.log
    [[ $(s3 GET backups) == *"<Key>flotilla/000001.00-"* ]] || fail "the bucket has no backup"
}

images() { kubectl get statefulset flotilla --output 'jsonpath={.spec.template..image}'; }

# Only the template is checked here. upgrade_from_1_9 replaces real pods.
check_rollback() {
    local old_images
    old_images=$(images)
    update_only_from 5
    kubectl set image statefulset/flotilla "*=other"
    kubectl rollout status statefulset/flotilla
    expect "the images of both containers" "other other" "$(images)"
    kubectl rollout undo statefulset/flotilla
    expect "the images after a rollback" "$old_images" "$(images)"
}

follow_the_page() {
    local page=docs/operate/kubernetes.md
    enforce_restricted default
    before=(
        ["$page Run commands in a pod"]="after_success check_new_cluster"
        ["$page Add pods"]="after_success check_zones 3"
        ["$page Remove pods"]="after_success check_zones 5"
        ["$page Nightly backups"]="after_success check_zones 4; start_object_store"
        ["$page Delete the cluster"]="after_success check_backup; check_permissions; check_rollback"
    )
    follow $page
    all_commands_worked
}

# after_success COMMAND…: runs a check, unless a command of the page has failed.
after_success() {
    [ ${#wrong[@]} -eq 0 ] || fail "${wrong[*]}"
    "$@"
}

# The commands of the manual of 1.9.0, for four pods in the namespace "shop".
create_cluster_of_1_9() {
    local i
    sed 's/\.default\.svc/.shop.svc/' earlier/deploy/kubernetes.yaml > old.yaml
    for i in 0 1 2 3; do
        ./flotilla cert node "flotilla-$i" flotilla flotilla.shop.svc > /dev/null
        kubectl create secret generic "flotilla-$i" --from-file="certs/flotilla-$i"
    done
    kubectl apply -f old.yaml
    kubectl scale statefulset/flotilla --replicas 4
    kubectl rollout status statefulset/flotilla
    in_pod add-node flotilla-3 flotilla-3.flotilla-nodes.shop.svc.cluster.local:50051
    in_pod put greeting hello
    in_pod status
}

upgrade_from_1_9() {
    echo "== the manifest of 1.9.0"
    kubectl create namespace shop
    kubectl config set-context --current --namespace shop
    kubectl create clusterrolebinding flotilla-read-zone-shop --clusterrole flotilla-read-zone --serviceaccount shop:flotilla
    enforce_restricted shop
    create_cluster_of_1_9
    export NEW_IMAGE # For the commands of the manual.
    NEW_IMAGE=$(image_in deploy)
    follow_section docs/operate/upgrade.md "Convert a cluster on Kubernetes"
    follow_section docs/operate/upgrade.md "Rolling upgrade on Kubernetes"
    sed -i 's/replicas: 3/replicas: 4/' deploy/kubernetes.yaml
    follow_section docs/operate/earlier-releases.md "After the upgrade: switch to the new Kubernetes manifest"
    check_zones 4
    expect "the record from before the upgrade" hello "$(in_pod get greeting)"
}

if [ "${1:-}" != --inside ]; then
    install_programs "${1:-1.34}"
    prepare_folder
    "$root/tests/release/shared/isolate.sh" "$root/tests/release/kubernetes.sh" --inside
    exit
fi

umask 022
export no_proxy='*'
start_control_plane
kubectl version
create_machines
start kubelet.log "python3 -B '$root/tests/release/kubernetes/kubelet.py'"
follow_the_page
upgrade_from_1_9
! grep -E 'exited with code [1-9]' kubelet.log || fail "a container has failed"
echo accepted
