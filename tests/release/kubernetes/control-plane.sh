# A Kubernetes control plane that keeps everything in the folder "control". Source it inside tests/release/shared/isolate.sh.

api_address=10.0.0.254

# The manual's kubectl. A warning is an error, because the API server only warns of a template that violates the pod security standard.
# `kubectl exec POD -- COMMAND…` would need a kubelet, so it goes to the stand-in.
kubectl() {
    if [ "$1" = exec ]; then
        "pods/$(current_namespace)/$2/flotilla" "${@:4}"
    else
        timeout "$timeout_s" kubectl --warnings-as-errors --cache-dir control/cache "$@"
    fi
}

current_namespace() { kubectl config view --minify --output 'jsonpath={..namespace}'; }

create_credentials() {
    local token
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=kubernetes -keyout control/api.key -out control/api.crt \
        -addext "subjectAltName=DNS:kubernetes.default.svc,IP:$api_address" 2> /dev/null
    openssl genrsa -out control/accounts.key 2048
    token=$(openssl rand -hex 16)
    echo "$token" > control/admin.token
    echo "$token,admin,admin,system:masters" > control/tokens.csv

    export KUBECONFIG=$PWD/control/kubeconfig
    kubectl config set-cluster test --server "https://$api_address" --certificate-authority control/api.crt
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin --namespace default
    kubectl config use-context test
}

api_server_is_ready() {
    curl --silent --fail --cacert control/api.crt --oauth2-bearer "$(cat control/admin.token)" "https://$api_address/readyz"
}

signal_api_server() { kill -"$1" "$api_server"; }

start_control_plane() {
    mkdir control
    create_credentials > /dev/null
    ip link add pods type bridge
    ip addr add "$api_address/24" dev pods
    ip link set pods up

    start control/etcd.log "etcd --data-dir /run/etcd"

    # No kubelet reports on the machines, so nothing may taint them as not ready.
    start control/api.log "kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $api_address --secure-port 443 \
        --tls-cert-file control/api.crt --tls-private-key-file control/api.key --token-auth-file control/tokens.csv \
        --authorization-mode RBAC --service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.96.0.0/24 \
        --service-account-key-file control/accounts.key --service-account-signing-key-file control/accounts.key \
        --disable-admission-plugins TaintNodesByCondition"
    api_server=${pids[-1]}
    until_true "the API server is ready" api_server_is_ready
    start control/controllers.log "kube-controller-manager --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0 \
        --root-ca-file control/api.crt --use-service-account-credentials --controllers '*,-nodelifecycle' \
        --flex-volume-plugin-dir control/plugins"
    start control/scheduler.log "kube-scheduler --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0"

    kubectl create -f - <<- END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
		volumeBindingMode: WaitForFirstConsumer
	END
}

# print_machine NAME ZONE CPUS: a Node object, with local volumes for two clusters and a replacement.
# Its annotation must not be mistaken for the label.
print_machine() {
    local volume
    cat <<- END
		---
		apiVersion: v1
		kind: Node
		metadata:
		  name: $1
		  labels: {kubernetes.io/hostname: $1, topology.kubernetes.io/zone: $2}
		  annotations: {topology.kubernetes.io/zone: wrong}
		status: {capacity: {cpu: $3, memory: $(($3 * 4))Gi, ephemeral-storage: 100Gi, pods: 100}}
	END
    for volume in "$1"-{first,second,spare}; do
        cat <<- END
			---
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: $volume}
			spec:
			  storageClassName: local
			  accessModes: [ReadWriteOnce]
			  capacity: {storage: 20Gi}
			  local: {path: $PWD/volumes/$volume}
			  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$1]}]}]}}
		END
    done
}

# The scheduler prefers large machines. They are all in one zone, so that spreading the pods goes against that preference.
create_machines() {
    {
        print_machine a1 zone-a 32
        print_machine a2 zone-a 32
        print_machine a3 zone-a 32
        print_machine b1 zone-b 8
        print_machine c1 zone-c 8
    } | kubectl create -f - > /dev/null
}
