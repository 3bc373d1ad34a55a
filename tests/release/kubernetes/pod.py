"""Runs one pod, with a network namespace and an address of its own. It ignores the resources and the liveness probe.

Each container becomes a script pods/NAMESPACE/POD/CONTAINER, which runs its arguments with the container's variables and volumes. The
container's output and process ID are in CONTAINER.log and CONTAINER.pid beside it.
"""
import base64
import os
import re
import shlex
import shutil
import ssl
import subprocess
import threading
import urllib.error
import urllib.request
from pathlib import Path

import api
from api import Json

CONTAINER = Path(__file__).resolve().with_name("container.sh")
PROBE_TLS = ssl._create_unverified_context()  # A kubelet does not verify the certificate either.


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces each $(NAME) of a known variable, as Kubernetes does in commands and values."""
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text.replace("$$", "$"))


class Pod(threading.Thread):
    """The constructor reads all that the pod needs from the API server, so that the thread goes on while the API server is down."""

    def __init__(self, pod: Json, host_number: int) -> None:
        super().__init__(daemon=True)
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        self.address = f"10.0.0.{host_number}"
        self.network = f"pod{host_number}"
        self.phase = "Pending"
        self.is_ready = False
        self.stopping = threading.Event()
        self.folder = Path("pods", self.metadata["namespace"], self.metadata["name"]).resolve()
        self.namespace_path = f"/api/v1/namespaces/{self.metadata['namespace']}"
        shutil.rmtree(self.folder / "volumes", ignore_errors=True)
        volumes = {volume["name"]: self.create_volume(volume) for volume in self.spec["volumes"]}
        containers = self.spec.get("initContainers", []) + self.spec["containers"]
        self.variables = {container["name"]: self.read_variables(container) for container in containers}
        for container in containers:
            self.write_script(container, volumes)

    def read_data(self, kind: str, name: str, is_optional: bool = False) -> dict[str, str]:
        """Returns the entries of a secret or a ConfigMap."""
        try:
            data = api.request(f"{self.namespace_path}/{kind}/{name}")["data"]
        except urllib.error.HTTPError as error:
            if is_optional and error.code == 404:
                return {}
            raise
        return {key: base64.b64decode(value).decode() for key, value in data.items()} if kind == "secrets" else data

    def read_projection(self, source: Json) -> dict[str, str]:
        if "configMap" in source:
            return self.read_data("configmaps", source["configMap"]["name"])
        if "downwardAPI" in source:
            return {item["path"]: self.read_field(item["fieldRef"]) for item in source["downwardAPI"]["items"]}
        binding = {"kind": "Pod", "name": self.metadata["name"], "uid": self.metadata["uid"]}
        path = f"{self.namespace_path}/serviceaccounts/{self.spec.get('serviceAccountName', 'default')}/token"
        issued = api.request(path, "POST", {"spec": {"boundObjectRef": binding}})
        return {source["serviceAccountToken"]["path"]: issued["status"]["token"]}

    def create_volume(self, volume: Json) -> Path:
        folder = self.folder / "volumes" / volume["name"]
        files: dict[str, str] = {}
        folder_mode, file_mode = 0o2775, 0o640
        if claim := volume.get("persistentVolumeClaim"):
            name = api.request(f"{self.namespace_path}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
            folder = Path(api.request(f"/api/v1/persistentvolumes/{name}")["spec"]["local"]["path"])
        elif secret := volume.get("secret"):
            files = self.read_data("secrets", secret["secretName"], secret.get("optional", False))
            folder_mode, file_mode = 0o2755, secret["defaultMode"]
        elif projected := volume.get("projected"):
            for source in projected["sources"]:
                files |= self.read_projection(source)

        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(folder_mode)
        for name, content in files.items():
            (folder / name).write_text(content)
            (folder / name).chmod(file_mode)
        return folder

    def read_field(self, reference: Json) -> str:
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", reference["fieldPath"]):
            return self.metadata["labels"].get(label[1], "")
        part, field = reference["fieldPath"].split(".")
        return {"metadata": self.metadata, "spec": self.spec}[part][field]

    def read_variables(self, container: Json) -> dict[str, str]:
        variables: dict[str, str] = {}
        for source in container.get("envFrom", []):
            variables |= self.read_data("configmaps", source["configMapRef"]["name"], source["configMapRef"].get("optional", False))
        for variable in container["env"]:
            if "valueFrom" in variable:
                variables[variable["name"]] = self.read_field(variable["valueFrom"]["fieldRef"])
            else:
                variables[variable["name"]] = expand(variable["value"], variables)
        return variables

    def write_script(self, container: Json, volumes: dict[str, Path]) -> None:
        security = self.spec["securityContext"]
        words = ["nsenter", f"--net=/run/netns/{self.network}", "unshare", "--mount", str(CONTAINER)]
        words += [str(security["runAsUser"]), str(security["runAsGroup"])]
        tag = container["image"].split(":")[-1]
        words += [f"{Path.cwd()}/images/{tag}:/opt/flotilla:ro", f"{self.folder}/dns:/etc/dns:ro"]
        for mount in container["volumeMounts"]:
            words.append(f"{volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        words.append("--")
        words += [f"{name}={value}" for name, value in self.variables[container["name"]].items()]
        script = self.folder / container["name"]
        script.write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
        script.chmod(0o755)

    def write_hosts(self, service_names: str) -> None:
        """Like a kubelet, this enters the pod's own name, which therefore resolves before the cluster's DNS knows it."""
        lines = service_names.splitlines()
        if "subdomain" in self.spec:
            name = f"{self.spec['hostname']}.{self.spec['subdomain']}.{self.metadata['namespace']}.svc.cluster.local"
            lines = [f"{self.address} {name}", *(line for line in lines if name not in line)]
        draft = self.folder / "dns" / "hosts.new"
        draft.parent.mkdir(exist_ok=True)
        draft.write_text("\n".join(lines) + "\n")
        draft.replace(draft.with_name("hosts"))

    def create_network(self) -> None:
        for command in (
            f"netns add {self.network}",
            f"link add {self.network} type veth peer name eth0 netns {self.network}",
            f"link set {self.network} master pods up",
            f"-netns {self.network} addr add {self.address}/24 dev eth0",
            f"-netns {self.network} link set eth0 up",
            f"-netns {self.network} link set lo up",
        ):
            subprocess.run(["ip", *command.split()], check=True)

    def start_process(self, container: Json, command: list[str]) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{container['name']}.log", "ab") as log:
            return subprocess.Popen(["sh", self.folder / container["name"], *command], stdout=log, stderr=log)

    def passes_readiness_probe(self, container: Json) -> bool:
        if "readinessProbe" not in container:
            return True
        probe = container["readinessProbe"]["httpGet"]
        port = next(port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
        try:
            urllib.request.urlopen(f"{probe['scheme']}://{self.address}:{port}{probe['path']}", timeout=5, context=PROBE_TLS).close()
        except OSError:
            return False
        return True

    def run_once(self, container: Json) -> int:
        """Runs a container until it exits or the pod is deleted, and returns its exit code."""
        process = self.start_process(container, [expand(word, self.variables[container["name"]]) for word in container["command"]])
        (self.folder / f"{container['name']}.pid").write_text(str(process.pid))
        while process.poll() is None and not self.stopping.wait(1):
            self.is_ready = self.phase == "Running" and self.passes_readiness_probe(container)
        self.is_ready = False
        if process.poll() is None:
            if "lifecycle" in container:
                self.start_process(container, container["lifecycle"]["preStop"]["exec"]["command"]).wait()
            process.terminate()
        code = process.wait()
        print(f"{self.metadata['namespace']}/{self.metadata['name']}: {container['name']} exited with code {code}", flush=True)
        return code

    def run_with_restarts(self, container: Json, is_init: bool) -> bool:
        """Returns whether the container's last run succeeded."""
        while True:
            succeeded = self.run_once(container) == 0
            if (is_init and succeeded) or self.spec["restartPolicy"] == "Never" or self.stopping.wait(2):
                return succeeded

    def run(self) -> None:
        self.create_network()
        succeeded = all(self.run_with_restarts(container, is_init=True) for container in self.spec.get("initContainers", []))
        if succeeded:
            self.phase = "Running"
            succeeded = self.run_with_restarts(self.spec["containers"][0], is_init=False)
        subprocess.run(["ip", "netns", "delete", self.network], check=True)
        self.phase = "Succeeded" if succeeded else "Failed"
