"""The Kubernetes workload that kube_store.py checks.

Each step takes a `meanwhile` function, which it calls once while about two thirds of its work remain.
"""

import concurrent.futures
import contextlib
import http.client
import json
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from support import harness
from support.control_plane import Api, ApiError, ControlPlane

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
WEB = DEPLOYMENTS + "/web"
WRITERS = 8
PAYLOAD_BYTES = 1024
STEP_S = 180
# Without these, the controllers' client limits itself to 20 requests a second, and a slow machine loses the lease.
CONTROLLER_FLAGS = ["--kube-api-qps=2000", "--kube-api-burst=2000", "--leader-elect-lease-duration=120s",
                    "--leader-elect-renew-deadline=90s"]

Json = dict[str, Any]
Action = Callable[[], object]


def nothing() -> None:
    pass


def version(item: Json) -> int:
    """Returns the resourceVersion, which is the store's revision."""
    return int(item["metadata"]["resourceVersion"])


class Watcher:
    """Watcher follows a collection on its own thread, and resumes a watch that ends.

    It never lists again: if Kubernetes cannot resume the watch, `check` fails.
    """

    def __init__(self, api: Api, path: str, on_event: Callable[[str, Json], None]) -> None:
        self._api, self._path, self._on_event = api, path, on_event
        self._version = version(api.call("GET", path))
        self._error: Exception | None = None
        self._closed = False
        self._lock = threading.Lock()  # orders `close` and the opening of a watch
        self._connection = api.connect()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            while True:
                with self._lock:
                    if self._closed:
                        return
                    self._connection.request("GET", f"{self._path}?watch=1&resourceVersion={self._version}")
                    self._connection.sock.settimeout(None)
                self._follow(self._connection.getresponse())
        except Exception as error:  # reported on the caller's thread
            self._error = error

    def _follow(self, response: http.client.HTTPResponse) -> None:
        assert response.status == 200, response.read()
        for line in response:
            event = json.loads(line)
            assert event["type"] != "ERROR", event["object"]
            assert version(event["object"]) > self._version, f"an event after {self._version} is out of order: {event}"
            self._version = version(event["object"])
            self._on_event(event["type"], event["object"])

    def check(self) -> None:
        assert self._error is None, f"the watch of {self._path} failed: {self._error!r}"

    def close(self) -> None:
        with self._lock, contextlib.suppress(OSError):
            self._closed = True
            if self._connection.sock:
                self._connection.sock.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._connection.close()


class Workload:
    """Workload creates ConfigMaps and drives one Deployment. In place of a kubelet, it marks new pods ready."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.api = plane, plane.api
        self.acknowledged: dict[str, int] = {}  # the resourceVersion of each ConfigMap
        self.watched: list[tuple[str, str, int]] = []  # the type, name and resourceVersion of ConfigMap events
        self.pods: dict[str, Json] = {}  # built from watch events alone
        self.retried: list[str] = []  # server errors
        self.latencies_s: list[float] = []  # of creations, including their retries
        self._deployment: Json = {}
        self._countdown: list[Action] = []  # each new pod runs the last of these
        self._kubelet = self.api.connect()
        self._watchers = [Watcher(self.api, CONFIG_MAPS, self._on_config_map), Watcher(self.api, PODS, self._on_pod),
                          Watcher(self.api, DEPLOYMENTS, lambda _, item: setattr(self, "_deployment", item))]

    def close(self) -> None:
        for watcher in self._watchers:
            watcher.close()
        self._kubelet.close()

    def start_deployment(self) -> None:
        """Starts the controllers and a Deployment with one pod."""
        self.plane.start_controllers(["deployment", "replicaset"], CONTROLLER_FLAGS)
        self._await_rollout(self.api.call("POST", DEPLOYMENTS, {
            "metadata": {"name": "web"},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}, "template": _template("web:0")}}))

    def create_config_maps(self, count: int, meanwhile: Action = nothing) -> None:
        """Returns when all are acknowledged, and the watch has delivered each ConfigMap exactly once."""
        numbers = range(len(self.acknowledged), len(self.acknowledged) + count)

        def write(share: range) -> None:
            with contextlib.closing(self.api.connect()) as connection:
                for number in share:
                    if number == numbers[count // 3]:
                        meanwhile()
                    self._create_config_map(f"map-{number:06}", connection)

        with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(write, [numbers[first::WRITERS] for first in range(WRITERS)]))
        self.wait(lambda: len(self.watched) >= len(self.acknowledged))
        expected = [("ADDED", name, revision) for name, revision in self.acknowledged.items()]
        assert sorted(self.watched) == sorted(expected), set(self.watched) ^ set(expected)

    def scale(self, replicas: int, meanwhile: Action = nothing) -> None:
        """Scales up, and returns when all pods are available."""
        self._change({"replicas": replicas}, replicas - len(self.pods), meanwhile)

    def roll(self, image: str, meanwhile: Action = nothing) -> None:
        """Returns when a rolling update has replaced every pod."""
        self._change({"template": _template(image)}, len(self.pods), meanwhile)

    def wait(self, predicate: Callable[[], object]) -> None:
        def checked() -> object:
            self.plane.processes.require_running()
            for watcher in self._watchers:
                watcher.check()
            return predicate()
        harness.eventually(checked, STEP_S, 0.01)

    def _change(self, spec: Json, new_pods: int, meanwhile: Action) -> None:
        self._countdown = [meanwhile] + [nothing] * (new_pods // 3)
        self._await_rollout(self._retry("PATCH", WEB, {"spec": spec}))
        assert not self._countdown, "the step ended before it had created its pods"

    def _await_rollout(self, changed: Json) -> None:
        replicas, image = changed["spec"]["replicas"], _image(changed["spec"]["template"])

        def complete() -> bool:
            status = self._deployment.get("status", {})
            if status.get("observedGeneration") != changed["metadata"]["generation"] or any(
                    status.get(key) != replicas for key in ("replicas", "updatedReplicas", "availableReplicas")):
                return False
            pods = list(self.pods.values())
            self._finish_deletions(pods)
            return [(_image(pod), pod["status"]["phase"]) for pod in pods] == [(image, "Running")] * replicas
        self.wait(complete)

    def _finish_deletions(self, pods: list[Json]) -> None:
        """kube-apiserver marks a pod and then deletes it. If the store fails in between, the kubelet deletes it."""
        for pod in pods:
            if "deletionTimestamp" not in pod["metadata"]:
                continue
            try:
                self._retry("DELETE", f"{PODS}/{pod['metadata']['name']}")
            except ApiError as error:
                if error.status != 404:
                    raise

    def _retry(self, method: str, path: str, body: Json | None = None,
               connection: http.client.HTTPSConnection | None = None) -> Any:
        deadline = time.monotonic() + STEP_S
        while True:
            try:
                return self.api.call(method, path, body, connection)
            except ApiError as error:
                if (error.status < 500 and error.status != 429) or time.monotonic() > deadline:
                    raise
                self.retried.append(str(error))
                time.sleep(0.02)

    def _create_config_map(self, name: str, connection: http.client.HTTPSConnection) -> None:
        began, errors = time.monotonic(), len(self.retried)
        body = {"metadata": {"name": name}, "data": {"payload": name.ljust(PAYLOAD_BYTES, ".")}}
        try:
            created = self._retry("POST", CONFIG_MAPS, body, connection)
        except ApiError as error:
            if error.status != 409 or len(self.retried) == errors:
                raise
            created = self._retry("GET", f"{CONFIG_MAPS}/{name}", None, connection)  # A failed attempt was applied.
        self.acknowledged[name] = version(created)
        self.latencies_s.append(time.monotonic() - began)

    def _on_config_map(self, kind: str, item: Json) -> None:
        self.watched.append((kind, item["metadata"]["name"], version(item)))

    def _on_pod(self, kind: str, pod: Json) -> None:
        name = pod["metadata"]["name"]
        assert (name in self.pods) == (kind != "ADDED"), f"unexpected {kind} of pod {name}"
        if kind == "DELETED":
            del self.pods[name]
            return
        self.pods[name] = pod
        if kind == "ADDED":
            if self._countdown:
                self._countdown.pop()()
            ready = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
            try:
                self._retry("PATCH", f"{PODS}/{name}/status", ready, self._kubelet)
            except ApiError as error:
                if error.status != 404:  # A controller deletes the surplus after it has repeated a creation.
                    raise


def _template(image: str) -> Json:
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": image}]}}


def _image(pod: Json) -> str:
    return str(pod["spec"]["containers"][0]["image"])
