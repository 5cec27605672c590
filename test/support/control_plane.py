"""Runs a real Kubernetes control plane on loopback, on top of a store that the caller provides.

There is no scheduler and no kubelet, so pods stay pending unless the caller sets their status.
"""

import contextlib
import dataclasses
import http.client
import json
import os
import shutil
import ssl
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from cluster.certificates import Authority
from support import conda, harness

START_S = 180  # kube-apiserver needs about 10 CPU seconds to start
REQUEST_S = 70  # longer than kube-apiserver's own limit, so that its error is the one reported


def program(name: str) -> Path | None:
    """Returns kubectl, kubeadm or a Kubernetes server, or prints why it is unavailable and returns None."""
    found: Path | None = conda.program("kubernetes-client" if name == "kubectl" else "kubernetes-server", name)
    return found


class ApiError(Exception):
    """ApiError is an answer other than 2xx."""

    def __init__(self, request: str, status: int, body: bytes) -> None:
        super().__init__(f"{request}: HTTP {status}: {body.decode(errors='replace')[:500]}")
        self.status = status


@dataclasses.dataclass(frozen=True)
class Api:
    """Api is a JSON client of one kube-apiserver. Any thread may use it."""

    address: str
    tls: ssl.SSLContext

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self.address, timeout=REQUEST_S, context=self.tls)

    def call(self, method: str, path: str, body: Any = None,
             connection: http.client.HTTPSConnection | None = None) -> Any:
        """Returns the decoded answer, or raises ApiError. A PATCH is a JSON merge patch."""
        with contextlib.nullcontext(connection) if connection else contextlib.closing(self.connect()) as used:
            kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
            used.request(method, path, None if body is None else json.dumps(body), {"Content-Type": kind})
            response = used.getresponse()
            data = response.read()
        if response.status >= 300:
            raise ApiError(f"{method} {path}", response.status, data)
        return json.loads(data) if response.getheader("Content-Type") == "application/json" else data.decode()

    def is_ready(self) -> bool:
        try:
            return bool(self.call("GET", "/readyz") == "ok" and self.call("GET", "/api/v1/namespaces/default"))
        except (OSError, http.client.HTTPException, ApiError):
            return False


class Processes:
    """Processes runs servers with their logs in one folder. Leaving `with` kills them; an error prints the logs."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> "Processes":
        return self

    def __exit__(self, error: object, *_: object) -> None:
        for name, process in self.running.items():
            process.kill()
            process.wait()
            if error:
                print("\n".join(f"    {name}: {line[:400]}" for line in self.log(name).splitlines()[-10:]))

    def start(self, name: str, flags: Sequence[str]) -> None:
        path = program(name)
        if path is None:
            raise RuntimeError(f"{name} is not available")
        # Inside a pod, these variables would point the servers at the surrounding cluster.
        environment = {key: value for key, value in os.environ.items() if not key.startswith("KUBE")}
        with (self.folder / f"{name}.log").open("ab") as log:
            self.running[name] = subprocess.Popen([path, *flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                                  env=environment)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(encoding="utf-8", errors="replace")

    def require_running(self) -> bool:
        for name, process in self.running.items():
            assert process.poll() is None, f"{name} exited with status {process.returncode}"
        return True


class ControlPlane:
    """ControlPlane holds the credentials and processes of one cluster. Get one from `running`."""

    def __init__(self, processes: Processes) -> None:
        self.processes = processes
        self.folder = processes.folder
        self.authority = Authority(str(self.folder / "pki"))
        self.ca = self.authority.path("ca.pem")
        self.port = harness.free_port()
        self.url = f"https://{harness.HOST}:{self.port}"
        certificate, key = self.authority.certify("admin")
        tls = ssl.create_default_context(cafile=self.ca)
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the test CA has no key usage extension
        tls.load_cert_chain(certificate, key)
        self.api = Api(f"{harness.HOST}:{self.port}", tls)
        self.kubeconfig = self.folder / "kubeconfig"
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": self.ca}}],
            "users": [{"name": "admin", "user": {"client-certificate": certificate, "client-key": key}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}), encoding="utf-8")

    @property
    def environment(self) -> dict[str, str]:
        """The environment in which kubectl and helm use this cluster and no other."""
        kept = {key: value for key, value in os.environ.items() if not key.startswith(("KUBE", "HELM_KUBE"))}
        return dict(kept, KUBECONFIG=str(self.kubeconfig), KUBECACHEDIR=str(self.folder / "cache"))

    def start_api_server(self, endpoints: str, store_authority: Authority | None, flags: Sequence[str]) -> None:
        certificate, key = self.authority.certify("kube-apiserver")
        store = [f"--etcd-servers={endpoints}"]
        if store_authority:
            store_certificate, store_key = store_authority.certify("kube-apiserver")
            store += [f"--etcd-cafile={store_authority.path('ca.pem')}", f"--etcd-certfile={store_certificate}",
                      f"--etcd-keyfile={store_key}"]
        self.processes.start("kube-apiserver", [
            *store, f"--bind-address={harness.HOST}", f"--secure-port={self.port}",
            # The `kubernetes` Service cannot have a loopback endpoint.
            f"--advertise-address={harness.HOST}", "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--client-ca-file={self.ca}",
            "--anonymous-auth=false", "--authorization-mode=AlwaysAllow", "--service-cluster-ip-range=10.96.0.0/16",
            f"--service-account-issuer={self.url}", f"--service-account-key-file={certificate}",
            f"--service-account-signing-key-file={key}",
            # Otherwise pods are refused until a controller has created their service account.
            "--disable-admission-plugins=ServiceAccount", *flags])
        harness.eventually(lambda: self.processes.require_running() and self.api.is_ready(), START_S, 0.2)

    def start_controllers(self, names: Sequence[str], flags: Sequence[str] = ()) -> None:
        """Starts kube-controller-manager with only these controllers, such as "deployment". Does not wait."""
        self.processes.start("kube-controller-manager", [
            f"--kubeconfig={self.kubeconfig}", f"--controllers={','.join(names)}", "--secure-port=0", *flags])

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """Returns kubectl's output, and fails if kubectl does."""
        done = subprocess.run([str(program("kubectl")), *words], input=stdin, env=self.environment, text=True,
                              capture_output=True, timeout=START_S, check=False)
        assert done.returncode == 0, f"kubectl {' '.join(words)}: {done.stderr.strip()}"
        return done.stdout


@contextlib.contextmanager
def running(endpoints: str, store_authority: Authority | None = None,
            flags: Sequence[str] = ()) -> Iterator[ControlPlane]:
    """Yields a control plane whose kube-apiserver is ready, and then removes it.

    `endpoints` is the value of --etcd-servers. `store_authority` signs the client certificate for the store.
    `flags` are added to kube-apiserver's.
    """
    folder = Path(tempfile.mkdtemp(prefix="kube-e2e-"))
    try:
        with Processes(folder) as processes:
            plane = ControlPlane(processes)
            plane.start_api_server(endpoints, store_authority, flags)
            yield plane
    finally:
        shutil.rmtree(folder, ignore_errors=True)
