# A cluster of three nodes. docs/operate/kubernetes.md has the commands for the image, the certificates and the zones.
apiVersion: v1
kind: ServiceAccount
metadata: {name: flotilla}
---
apiVersion: v1
kind: Service
metadata: {name: flotilla}
spec: # for clients: only nodes that are ready
  selector: {app: flotilla}
  ports: [{name: http, port: 8001}, {name: rpc, port: 50051}, {name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: v1
kind: Service
metadata: {name: flotilla-nodes}
spec: # lets the nodes find each other before they are ready
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: flotilla}
  ports: [{name: http, port: 8001}, {name: rpc, port: 50051}, {name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: flotilla}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: flotilla}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: flotilla}
spec:
  replicas: 3 # after kubectl scale, change this too, or the next kubectl apply stops the added pods
  serviceName: flotilla-nodes
  podManagementPolicy: Parallel # a new cluster bootstraps only when all its initial nodes are running
  minReadySeconds: 10
  selector: {matchLabels: {app: flotilla}}
  template:
    metadata:
      labels: {app: flotilla}
      annotations: {kubectl.kubernetes.io/default-container: flotilla}
    spec:
      serviceAccountName: flotilla
      automountServiceAccountToken: false # only the init container gets a token
      enableServiceLinks: false # the service link variables would also begin with FLOTILLA_
      terminationGracePeriodSeconds: 300 # preStop may take four minutes of it
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654 # the user of deploy/Dockerfile
        runAsGroup: 1654
        fsGroup: 1654 # may read the certificates and write the data
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # each node on a machine of its own
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: flotilla}}}
      topologySpreadConstraints: # in as many zones as there are
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: flotilla}}
      initContainers:
        - name: zone # saves the pod's zone, so that the node can restart while the API server is down
          image: &image registry.example.com/flotilla:1.11.0
          env:
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          command:
            - sh
            - -ec
            - |
              cd /etc/flotilla-zone
              [ ! -s name ] || exit 0 # a pod never moves to another machine
              if [ -z "$ZONE" ]; then # before Kubernetes 1.35, only the machine has the label
                  status=$(sed 's/^/Authorization: Bearer /' /etc/kubernetes-api/token |
                      curl --silent --show-error --max-time 30 --header @- --cacert /etc/kubernetes-api/ca.crt \
                          --output machine.json --write-out '%{http_code}' "https://kubernetes.default.svc/api/v1/nodes/$MACHINE")
                  label='"labels":{[^}]*"topology.kubernetes.io/zone":"\([^"]*\)"'
                  case $status in
                      200) ZONE=$(tr -d ' \n' < machine.json | sed -n "s|.*$label.*|\1|p") ;;
                      403) echo "The ServiceAccount has no permission to read the zone of the machine $MACHINE." >&2 ;;
                      *) echo "Cannot read the zone of the machine $MACHINE: $(cat machine.json)" >&2; exit 1 ;;
                  esac
              fi
              echo "${ZONE:-main}" | tee name
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 64Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: kubernetes-api, mountPath: /etc/kubernetes-api, readOnly: true}
            - {name: zone, mountPath: /etc/flotilla-zone}
      containers:
        - name: flotilla
          image: *image
          envFrom: # has FLOTILLA_BOOTSTRAP_AFTER=off once the cluster runs, so that pods with new volumes never bootstrap a second one
            - configMapRef: {name: flotilla-bootstrap, optional: true}
          env:
            - {name: FLOTILLA_NODE_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: flotilla-nodes.$(NAMESPACE).svc.cluster.local}
            - {name: FLOTILLA_HTTP, value: "0.0.0.0:8001"}
            - {name: FLOTILLA_RPC, value: "$(FLOTILLA_NODE_ID).$(DOMAIN):50051"}
            - {name: FLOTILLA_RESP, value: "0.0.0.0:6379"}
            - {name: FLOTILLA_RESP_SENTINEL, value: "0.0.0.0:26379"}
            - {name: FLOTILLA_DATA_DIR, value: /var/lib/flotilla/data}
            - {name: FLOTILLA_CERTS, value: /etc/flotilla/$(FLOTILLA_NODE_ID)}
            - name: FLOTILLA_INITIAL_CLUSTER
              value: "flotilla-0=flotilla-0.$(DOMAIN):50051,flotilla-1=flotilla-1.$(DOMAIN):50051,flotilla-2=flotilla-2.$(DOMAIN):50051"
            - {name: FLOTILLA_INITIAL_CLUSTER_TOKEN, value: production}
            # For preStop, and for commands that you run with kubectl exec.
            - {name: FLOTILLA_ENDPOINT, value: "127.0.0.1:8001"}
            - {name: FLOTILLA_CA, value: $(FLOTILLA_CERTS)/ca.crt}
            - {name: FLOTILLA_CERT, value: $(FLOTILLA_CERTS)/node.crt}
          command: # pods that are added later join the initial nodes
            - sh
            - -ec
            - |
              case $FLOTILLA_NODE_ID in flotilla-[0-2]) ;; *)
                  unset FLOTILLA_INITIAL_CLUSTER FLOTILLA_INITIAL_CLUSTER_TOKEN
                  export FLOTILLA_JOIN=flotilla-0.$DOMAIN:50051
              esac
              read -r FLOTILLA_ZONE < /etc/flotilla-zone/name
              export FLOTILLA_ZONE
              exec flotilla node
          ports:
            - {name: http, containerPort: 8001}
            - {name: rpc, containerPort: 50051}
            - {name: redis, containerPort: 6379}
            - {name: sentinel, containerPort: 26379}
          livenessProbe: {httpGet: {path: /livez, port: http, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: http, scheme: HTTPS}, timeoutSeconds: 5, periodSeconds: 5}
          lifecycle:
            preStop: # waits while a shard needs this node for its majority, and then until no Service sends requests to it
              exec: {command: [sh, -c, "flotilla ok-to-stop $FLOTILLA_NODE_ID --wait 4m; sleep 5"]}
          resources: # a node uses memory up to its limit; a CPU limit would delay heartbeats
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/flotilla}
            - {name: tmp, mountPath: /tmp}
            - {name: zone, mountPath: /etc/flotilla-zone, readOnly: true}
            - {name: flotilla-0, mountPath: /etc/flotilla/flotilla-0}
            - {name: flotilla-1, mountPath: /etc/flotilla/flotilla-1}
            - {name: flotilla-2, mountPath: /etc/flotilla/flotilla-2}
            - {name: flotilla-3, mountPath: /etc/flotilla/flotilla-3}
            - {name: flotilla-4, mountPath: /etc/flotilla/flotilla-4}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: zone, emptyDir: {}}
        - name: kubernetes-api
          projected:
            sources: [{serviceAccountToken: {path: token}}, {configMap: {name: kube-root-ca.crt}}]
        - {name: flotilla-0, secret: {secretName: flotilla-0, defaultMode: 0440}}
        - {name: flotilla-1, secret: {secretName: flotilla-1, defaultMode: 0440}}
        - {name: flotilla-2, secret: {secretName: flotilla-2, defaultMode: 0440}}
        - {name: flotilla-3, secret: {secretName: flotilla-3, defaultMode: 0440, optional: true}}
        - {name: flotilla-4, secret: {secretName: flotilla-4, defaultMode: 0440, optional: true}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
