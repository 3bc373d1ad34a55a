"""Stands in for the kubelets of all machines, and for the cluster's DNS. It runs each pod that the scheduler has placed, and reports the
pod's state to the API server. The names of Services come from their EndpointSlices."""
import itertools
import time

import api
from api import Json
from pod import Pod

pods: dict[str, Pod] = {}
host_numbers = itertools.count(1)


def report_status(path: str, reported: Json, pod: Pod) -> None:
    ready = str(pod.is_ready)
    was_ready = next((condition["status"] for condition in reported.get("conditions", []) if condition["type"] == "Ready"), None)
    if reported["phase"] == pod.phase and was_ready == ready:
        return
    condition = {"type": "Ready", "status": ready, "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
    status = {"phase": pod.phase, "podIP": pod.address, "podIPs": [{"ip": pod.address}], "conditions": [condition]}
    api.request(f"{path}/status", "PATCH", {"status": status})


def reconcile(wanted: Json, service_names: str) -> None:
    metadata = wanted["metadata"]
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
    if metadata["uid"] not in pods:
        pods[metadata["uid"]] = Pod(wanted, next(host_numbers))
    pod = pods[metadata["uid"]]
    pod.write_hosts(service_names)
    if pod.ident is None:
        pod.start()
    report_status(path, wanted["status"], pod)
    if "deletionTimestamp" in metadata:
        pod.stopping.set()
        if not pod.is_alive():
            api.request(path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})


def read_service_names() -> str:
    """Returns lines for a hosts file. The short name of a Service resolves only if the Service is in the namespace "default"."""
    lines = []
    for endpoints in api.request("/apis/discovery.k8s.io/v1/endpointslices")["items"]:
        service, namespace = endpoints["metadata"]["labels"]["kubernetes.io/service-name"], endpoints["metadata"]["namespace"]
        for endpoint in endpoints["endpoints"] or []:
            names = [f"{service}.{namespace}.svc"]
            if namespace == "default":
                names.append(service)
            if "hostname" in endpoint:
                names.append(f"{endpoint['hostname']}.{service}.{namespace}.svc.cluster.local")
            if endpoint["conditions"]["ready"]:
                lines.append(f"{endpoint['addresses'][0]} {' '.join(names)}\n")
    return "".join(lines)


def main() -> None:
    while True:
        try:
            service_names = read_service_names()
            for wanted in api.request("/api/v1/pods?fieldSelector=spec.nodeName!=")["items"]:
                reconcile(wanted, service_names)
        except OSError as error:
            print(f"will try again: {error}", flush=True)
        time.sleep(1)


if __name__ == "__main__":
    main()
