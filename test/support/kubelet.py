"""Stands in for the kubelets, DNS, Service proxy and storage of a control plane, in the namespace `default`.

It supports the parts of a pod that the chart uses, and runs them in sandbox.py's containers.
"""

import base64
import contextlib
import os
import random
import re
import shlex
import socket
import tempfile
import threading
import time
import traceback
from pathlib import Path

from support import control_plane, harness, sandbox
from support.image import run

CORE = "/api/v1/namespaces/default"
DOMAIN = "default.svc.cluster.local"
ZONES = {"node-1": "zone-a", "node-2": "zone-a", "node-3": "zone-a", "node-4": "zone-b", "node-5": "zone-c"}
ZONE_LABEL = "topology.kubernetes.io/zone"
DNS_CACHE_S = 3  # also for names that do not exist
# The API server would pass `exec` to a kubelet. This enters the container directly instead.
KUBECTL = """#!/bin/bash
[ "$1" = exec ] || exec {kubectl} "$@"
container=main input=/dev/null
while shift && [ "$1" != -- ]; do
  case $1 in -i) input=;; -c) shift; container=$1;; deployment/*) pod="${{1#*/}}-*";; *) pod=$1;; esac
done
shift
[ -z "$input" ] || exec < $input
exec sh {folder}/$pod.$container.enter "$@"
"""


def in_background(function, *args):
    threading.Thread(target=function, args=args, daemon=True).start()


def now():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


class Kubelet:
    """Kubelet registers the nodes, and runs the pods that the scheduler assigns to them."""

    def __init__(self, plane, image, folder):
        self.api, self.image, self.folder = plane.api, image, folder
        self.pods = {}  # every Pod so far, by UID
        self.secrets, self.services, self.slices, self.answers, self.forwarded = {}, {}, [], {}, set()
        self.config_maps = {}  # encoded like the Secrets
        self.errors, self.closed = [], False
        (folder / "bin").mkdir()
        (folder / "bin" / "kubectl").write_text(KUBECTL.format(kubectl=control_plane.program("kubectl"), folder=folder))
        (folder / "bin" / "kubectl").chmod(0o755)
        self.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "test/directory", "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True})
        for name, zone in ZONES.items():
            self.api.call("POST", "/api/v1/nodes", {
                "metadata": {"name": name, "labels": {ZONE_LABEL: zone, "kubernetes.io/hostname": name}},
                "status": {"capacity": {"cpu": "8", "memory": "32Gi", "ephemeral-storage": "100Gi", "pods": "110"},
                           "conditions": [{"type": "Ready", "status": "True"}]}})
            self.api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        sandbox.serve_dns(self.resolve)
        in_background(self.guarded, self.poll)

    def close(self):
        self.closed = True
        for pod in list(self.pods.values()):
            if pod.container:
                pod.container.stop(0)

    def guarded(self, function):
        try:
            function()
        except Exception:  # The suite reports it after the current case.
            if not self.closed:
                self.errors.append(traceback.format_exc())

    def running(self, prefix=""):
        return {pod.name: pod for pod in list(self.pods.values()) if pod.name.startswith(prefix) and not pod.ended}

    def poll(self):
        connection = self.api.connect()

        def items(path):
            return self.api.call("GET", path, connection=connection)["items"]

        while not self.closed:
            self.secrets = {each["metadata"]["name"]: each["data"]
                            for each in items(f"{CORE}/secrets?fieldSelector=type!%3Dhelm.sh/release.v1")}
            self.config_maps = {each["metadata"]["name"]: {key: base64.b64encode(text.encode())
                                                           for key, text in each.get("data", {}).items()}
                                for each in items(f"{CORE}/configmaps")}
            self.services = {each["metadata"]["name"]: each["spec"] for each in items(f"{CORE}/services")}
            self.slices = items("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")
            for name, service in self.services.items():
                if service["clusterIP"] not in ("None", *self.forwarded):
                    self.forward(name, service)
            for claim in items(f"{CORE}/persistentvolumeclaims"):
                self.provision(claim)
            listed = {each["metadata"]["uid"]: each for each in items(f"{CORE}/pods?fieldSelector=spec.nodeName!%3D")}
            for uid, manifest in listed.items():
                if uid not in self.pods:
                    self.pods[uid] = Pod(self, manifest)
                    in_background(self.guarded, self.pods[uid].run)
            for uid, pod in self.pods.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.deleted.set()
            time.sleep(0.5)

    def provision(self, claim):
        metadata = claim["metadata"]
        node = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node")
        path = self.folder / metadata["uid"]
        if node and not path.exists():
            (path / "lost+found").mkdir(0o700, parents=True)
            zone = {"key": ZONE_LABEL, "operator": "In", "values": [ZONES[node]]}
            self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": {
                "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
                "storageClassName": "local", "local": {"path": str(path)},
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [zone]}]}}}})

    def endpoints(self, service):
        """The ready endpoints of a Service, as (host name, address, first port)."""
        return [(endpoint.get("hostname"), endpoint["addresses"][0], each["ports"][0]["port"]) for each in self.slices
                if each["metadata"]["labels"]["kubernetes.io/service-name"] == service
                for endpoint in each["endpoints"] or [] if endpoint["conditions"]["ready"]]

    def resolve(self, name):
        if self.answers.get(name, (0,))[0] < time.monotonic():
            host, _, service = name.removesuffix("." + DOMAIN).rpartition(".")
            address = self.services.get(service, {}).get("clusterIP") if name.endswith(DOMAIN) else None
            if address == "None":
                found = [each for hostname, each, _ in self.endpoints(service) if host in ("", hostname)]
            else:
                found = [address] if address and not host else []
            self.answers[name] = time.monotonic() + DNS_CACHE_S, found
        return self.answers[name][1]

    def forward(self, name, service):
        """Passes each connection to the Service's address on to one of its ready endpoints."""
        self.forwarded.add(service["clusterIP"])
        run("ip", "address", "add", service["clusterIP"] + "/32", "dev", "lo")
        listener = socket.create_server((service["clusterIP"], service["ports"][0]["port"]))

        def copy(source, sink):
            with contextlib.suppress(OSError):
                while data := source.recv(65536):
                    sink.sendall(data)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        def relay(client):
            with client, contextlib.suppress(OSError, IndexError), \
                    socket.create_connection(random.choice(self.endpoints(name))[1:]) as backend:
                in_background(copy, client, backend)
                copy(backend, client)

        def accept():
            while True:
                in_background(relay, listener.accept()[0])
        in_background(accept)


class Pod:
    """Pod runs one pod from its assignment to its deletion. `exits` has the status of each container that ended."""

    def __init__(self, kubelet, manifest):
        self.kubelet, self.api = kubelet, kubelet.api
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name, self.security = self.metadata["name"], self.spec["securityContext"]
        self.path, self.log = f"{CORE}/pods/{self.name}", kubelet.folder / f"{self.name}.log"
        self.deleted = threading.Event()
        self.host = self.container = None
        self.ready = self.ended = False
        self.volumes, self.projected, self.exits = {}, {}, []

    def run(self):
        self.host = sandbox.Host(self.name, f"{DOMAIN} svc.cluster.local cluster.local")
        main, = self.spec["containers"]
        while not self.mount() and not self.deleted.wait(0.5):
            pass
        self.report("Pending")
        for container in [*self.spec.get("initContainers", []), main]:
            while not self.deleted.is_set():
                self.run_container(container, "main" if container is main else container["name"])
                if self.spec["restartPolicy"] == "Never" or container is not main and self.exits[-1] == 0:
                    break
                self.report("Running" if container is main else "Pending")
                self.deleted.wait(3)
        self.host.close()
        self.ended = True
        self.report("Succeeded" if self.exits[-1:] == [0] else "Failed")
        self.deleted.wait()
        self.call("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def call(self, method, path, body):
        try:
            self.api.call(method, self.path + path, body)
        except control_plane.ApiError as error:
            if error.status not in (404, 409) and not self.deleted.is_set():
                raise

    def report(self, phase, ready=False):
        self.ready = ready
        self.call("PATCH", "/status", {"metadata": {"uid": self.metadata["uid"]}, "status": {
            "phase": phase, "podIP": self.host.address, "podIPs": [{"ip": self.host.address}],
            "conditions": [{"type": kind, "status": str(value), "lastTransitionTime": now()}
                           for kind, value in (("PodScheduled", True), ("Ready", ready))]}})

    def mount(self):
        """Creates or updates the volumes. Returns False while a Secret or ConfigMap is missing."""
        for volume in self.spec["volumes"]:
            name = volume["name"]
            if name not in self.volumes:
                if claim := volume.get("persistentVolumeClaim"):
                    uid = self.api.call("GET", f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
                    self.volumes[name] = self.kubelet.folder / uid
                else:
                    self.volumes[name] = Path(tempfile.mkdtemp(dir=self.kubelet.folder))
                os.chown(self.volumes[name], 0, self.security["fsGroup"])
                self.volumes[name].chmod(0o2775)
            if source := volume.get("secret") or volume.get("configMap"):
                data = (self.kubelet.secrets.get(source["secretName"]) if "secret" in volume
                        else self.kubelet.config_maps.get(source["name"])) or self.projected.get(name)
                if not data:
                    return False
                if data != self.projected.get(name):
                    project(self.volumes[name], data, source["defaultMode"])
                    self.projected[name] = data
        return True

    def environment(self, container):
        assert self.spec["enableServiceLinks"] is False
        env = {}
        for entry in container.get("env", []):
            source = entry.get("valueFrom", {})
            if field := source.get("fieldRef", {}).get("fieldPath"):
                label = re.fullmatch(r"metadata\.labels\['(.*)'\]", field)
                value = self.metadata["labels"].get(label[1], "") if label else self.metadata[field.split(".")[1]]
            elif key := source.get("configMapKeyRef"):
                value = self.api.call("GET", f"{CORE}/configmaps/{key['name']}")["data"][key["key"]]
            else:
                value = expand(entry["value"], env)
            env[entry["name"]] = value
        return env

    def run_container(self, container, alias):
        assert container["image"] == self.kubelet.image.name, container["image"]
        try:
            env = self.environment(container)
        except control_plane.ApiError:  # The ConfigMap is missing.
            return
        spec = sandbox.Spec(
            [expand(word, env) for word in container["command"] + container.get("args", [])], env,
            [(self.volumes[each["name"]], each["mountPath"], each.get("readOnly"))
             for each in container["volumeMounts"]],
            f"{self.security['runAsUser']}:{self.security['runAsGroup']}", str(self.security["fsGroup"]),
            container.get("workingDir"), container["securityContext"]["readOnlyRootFilesystem"])
        self.container = sandbox.Container(self.kubelet.image, self.host, spec, self.log)
        entry = self.kubelet.folder / f"{self.name}.{alias}.enter"
        entry.write_text(f'exec {shlex.join(self.container.entry())} "$@"\n')
        if alias == "main":
            self.report("Running", "readinessProbe" not in container)
        readiness, liveness = (Probe(self.host, container, kind) for kind in ("readinessProbe", "livenessProbe"))
        while self.container.status() is None and not self.deleted.wait(0.2) and liveness.result() is not False:
            self.mount()
            if readiness.result() not in (None, self.ready):
                self.report("Running", not self.ready)
        self.exits.append(self.container.stop(self.spec["terminationGracePeriodSeconds"]))
        entry.unlink()


class Probe:
    """Probe runs a container's HTTP probe, if it has one of this kind, at the probe's own pace."""

    def __init__(self, host, container, kind):
        self.probe, self.failures, self.verdict = container.get(kind), 0, None
        if self.probe:
            port, = (each["containerPort"] for each in container["ports"]
                     if each["name"] == self.probe["httpGet"]["port"])
            self.address, self.path = f"{host.address}:{port}", self.probe["httpGet"]["path"]
            self.due = time.monotonic() + self.probe.get("initialDelaySeconds", 0)

    def result(self):
        """True after a success, False after too many failures, and None before either."""
        if self.probe and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.probe["periodSeconds"]
            passed = harness.http_get(self.address, self.path, self.probe["timeoutSeconds"])[0] == 200
            self.failures = 0 if passed else self.failures + 1
            if passed or self.failures >= self.probe["failureThreshold"]:
                self.verdict = passed
        return self.verdict


def expand(text, env):
    """Replaces $(NAME) and $$ as Kubernetes does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: env.get(found[1], found[0]) if found[1] else "$", text)


def project(volume, data, mode):
    """Writes a volume's files, and switches to them all at once through a symbolic link, as a kubelet does."""
    version = Path(tempfile.mkdtemp(prefix="..", dir=volume))
    version.chmod(0o2755)
    for key, value in data.items():
        (version / key).write_bytes(base64.b64decode(value))
        os.chown(version / key, 0, volume.stat().st_gid)
        (version / key).chmod(mode)
        if not (volume / key).is_symlink():
            (volume / key).symlink_to(f"..data/{key}")
    (volume / "..new").symlink_to(version.name)
    (volume / "..new").rename(volume / "..data")
