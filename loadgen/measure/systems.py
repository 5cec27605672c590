"""The systems under test: Coppice, etcd, and other processes that answer clients."""

import abc
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from cluster import HOST, READY_TIMEOUT_S, Cluster, certificates, gateway, layout, ports
from cluster import etcd as etcd_module
from cluster.metrics import Scrape
from cluster.wait import eventually

etcd: Any = etcd_module  # these have no type annotations
Authority: Any = certificates.Authority

BIN = os.environ.get("COPPICE_BIN_DIR", layout.BIN_DIR)
ROLES = ("voter", "learner", "proxy")
IDLE_CORES = 0.1
MAINTENANCE_LIMIT_S = 120

StoreT = TypeVar("StoreT", bound="Store")


class System(abc.ABC):
    """System is what a client needs: where to send requests, and whose CPU time to count."""

    is_etcd = False
    authority: Any = None  # the CA of the client ports, if they use TLS

    @abc.abstractmethod
    def tiers(self) -> Mapping[str, Sequence[int]]:
        """Returns the IDs of the running processes, by tier."""

    @abc.abstractmethod
    def target(self, tier: str | None = None) -> str:
        """Returns comma-separated client addresses. A system that has no such tier returns its usual ones."""

    def client_flags(self) -> list[str]:
        return list(self.authority.client_flags()) if self.authority else []

    def pids(self) -> list[int]:
        return [pid for pids in self.tiers().values() for pid in pids]

    def cpu_s(self, tier: str | None = None) -> float:
        """Returns the CPU time so far, from the clocks of clock_getcpuclockid(3). /proc counts in steps of 10 ms."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in (self.tiers()[tier] if tier else self.pids()))

    def await_idle(self, limit_s: float = 15, window_s: float = 0.25) -> None:
        """Waits for background work to end, but gives up silently."""
        for _ in range(round(limit_s / window_s)):
            before = self.cpu_s()
            time.sleep(window_s)
            if self.cpu_s() - before < IDLE_CORES * window_s:
                return


@dataclass(frozen=True)
class Endpoint(System):
    """Endpoint is one address, served by processes that another owner stops."""

    address: str
    processes: Mapping[str, Sequence[int]]
    etcd_address: str = ""  # of the etcd behind it, if any

    def tiers(self) -> Mapping[str, Sequence[int]]:
        return self.processes

    def target(self, tier: str | None = None) -> str:
        return tier == "etcd" and self.etcd_address or self.address


class Store(System):
    """Store is a ready cluster in a temporary folder. Leaving its `with` block kills it and removes the folder."""

    program: str  # of a voter
    cluster: Any  # its counterpart in deploy/cluster
    far_pid = 0  # the node that a relay delays, if any

    def __init__(self) -> None:
        self.folder = tempfile.mkdtemp(prefix="coppice-bench-")
        self.loaded: set[object] = set()  # the data sets that have been written
        self.disturbed = time.monotonic()  # when the leader last started or was paused

    def __enter__(self: StoreT) -> StoreT:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.kill()
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)

    @abc.abstractmethod
    def nodes(self) -> dict[int, str]:
        """Returns the client address of each running process that has the data, by process ID."""

    @abc.abstractmethod
    def leader_pid(self) -> int: ...

    @abc.abstractmethod
    def kill(self) -> None: ...

    @abc.abstractmethod
    def stop(self) -> None:
        """Sends SIGTERM, and waits until the processes have exited."""

    @abc.abstractmethod
    def tools(self) -> tuple[str, str]:
        """Returns the command-line tools for a running cluster and for backup files."""

    @abc.abstractmethod
    def start(self, empty: bool = False) -> None:
        """Starts the killed processes, without their data if `empty`. Does not wait until they are ready."""

    @abc.abstractmethod
    def restore(self, backup: str) -> None:
        """Restarts the cluster with the data of a backup, and waits until it is ready."""

    def call(self, method: str, body: object) -> Any:
        return gateway.call(next(iter(self.nodes().values())), method, body, timeout_s=MAINTENANCE_LIMIT_S)

    def defragment(self) -> None:
        """Defragments every node. Coppice also flushes, which would otherwise disturb a later sample."""
        for address in self.nodes().values():
            gateway.call(address, "maintenance/defragment", {}, timeout_s=MAINTENANCE_LIMIT_S)


class Coppice(Store):
    ready_limit_s = READY_TIMEOUT_S

    def __init__(self, voters: int, learners: int, proxies: int, flags: Mapping[str, list[str]] | None = None, *,
                 tls: bool = False, bin_dir: str = BIN, make_cluster: Callable[[str, str], Any] = Cluster) -> None:
        super().__init__()
        self.program = os.path.join(bin_dir, "coppice-voter")
        self.base_port = ports.free_base_port()
        self.cluster = make_cluster(self.folder, bin_dir)
        self.stopped: set[str] = set()
        try:
            self.cluster.create(voters, learners, proxies, self.base_port, flags, tls)
            self.authority = self.cluster.authority
            self.start()
            self.cluster.wait_ready(self.cluster.config["names"], self.ready_limit_s)
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        ports.give_back(self.base_port)

    def running(self, role: str | None = None) -> list[Any]:
        return [node for node in self.cluster.nodes(role) if node.name not in self.stopped]

    def tiers(self) -> Mapping[str, Sequence[int]]:
        return {role: [self.cluster.require_pid(node.name) for node in nodes]
                for role in ROLES if (nodes := self.running(role))}

    def target(self, tier: str | None = None) -> str:
        return str(self.cluster.endpoints(tier or "proxy") or self.cluster.endpoints("voter"))

    def nodes(self) -> dict[int, str]:
        return {self.cluster.require_pid(node.name): node.client for node in self.running() if node.role != "proxy"}

    def leader_pid(self) -> int:
        return int(self.cluster.require_pid(eventually(self.cluster.leader)))

    def kill(self) -> None:
        for node in self.cluster.nodes() if self.cluster.config else ():
            if self.cluster.pid(node.name) is not None:
                self.cluster.kill(node.name)
            elif node.name not in self.stopped:
                print(f"{node.name} had exited:\n{self.cluster.last_lines(node.name)}", file=sys.stderr)

    def stop(self) -> None:
        if stubborn := self.cluster.stop([node.name for node in self.running()]):
            raise RuntimeError(f"{stubborn[0]} did not exit after SIGTERM")

    def tools(self) -> tuple[str, str]:
        ctl = os.path.join(self.cluster.bin_dir, "coppicectl")
        return ctl, ctl

    def start(self, empty: bool = False) -> None:
        for node in self.running():
            if empty:
                shutil.rmtree(os.path.join(self.folder, node.name))
            self.cluster.start(node.name)

    def restore(self, backup: str) -> None:
        self.kill()
        for node in self.running():
            shutil.rmtree(os.path.join(self.folder, node.name))
            if node.role == "voter":
                self.cluster.restore(node.name, backup)
        self.start()
        self.cluster.wait_ready([node.name for node in self.running()])

    def use_learners(self, count: int) -> None:
        """Runs only the first `count` learners. Returns once each proxy reaches exactly those and the voters."""
        names = [node.name for node in self.cluster.nodes("learner")]
        self.stopped = set(names[count:])
        self.cluster.stop(names[count:])
        for name in names[:count]:
            self.cluster.start(name)
        self.cluster.wait_ready(names[:count])
        for proxy in self.running("proxy"):
            eventually(lambda: Scrape(proxy.metrics).get("coppice_proxy_backends") == len(self.nodes()))


class Attached(Coppice):
    """Attached is a Coppice cluster in front of an etcd that another owner stops. That etcd is its tier `etcd`."""

    ready_limit_s = 300  # it first loads etcd's data

    def __init__(self, source: Store, voters: int, learners: int, proxies: int) -> None:
        self.source = source
        urls = ",".join(f"http://{address}" for address in source.nodes().values())
        super().__init__(voters, learners, proxies, {"voter": [f"--attach-etcd={urls}"]})

    def tiers(self) -> Mapping[str, Sequence[int]]:
        return {**super().tiers(), **self.source.tiers()}

    def target(self, tier: str | None = None) -> str:
        return self.source.target() if tier == "etcd" else super().target(tier)


class Etcd(Store):
    is_etcd = True

    def __init__(self, voters: int, tls: bool = False, relay: Callable[[int], int] | None = None,
                 flags: Sequence[str] = (), threads: int = 0) -> None:
        super().__init__()
        try:
            self.authority = Authority(os.path.join(self.folder, "tls")) if tls else None
            self.cluster = etcd.Etcd(self.folder, voters, authority=self.authority, relay=relay,
                                     flags=(*etcd.BENCHMARK_FLAGS, *flags), threads=threads)
        except BaseException:
            shutil.rmtree(self.folder, ignore_errors=True)
            raise
        self.program = self.cluster.binary

    def tiers(self) -> Mapping[str, Sequence[int]]:
        return {"etcd": self.cluster.pids}

    def target(self, tier: str | None = None) -> str:
        return str(self.cluster.endpoints)

    def nodes(self) -> dict[int, str]:
        return dict(zip(self.cluster.pids, self.target().split(",")))

    def leader_pid(self) -> int:
        return int(self.cluster.leader_pid())

    def kill(self) -> None:
        self.cluster.stop()

    def stop(self) -> None:
        for index in range(len(self.cluster.members)):
            self.cluster.end_member(index, signal.SIGTERM)

    def tools(self) -> tuple[str, str]:
        ctl, utl = (etcd.find_etcdutl(self.program, tool) for tool in ("etcdctl", "etcdutl"))
        if not (ctl and utl):
            raise RuntimeError("cannot build etcdctl and etcdutl: install Go")
        return ctl, utl

    def start(self, empty: bool = False) -> None:
        for member in self.cluster.members if empty else ():
            shutil.rmtree(member.data_dir)
        self.cluster.start_again()

    def restore(self, backup: str) -> None:
        self.kill()
        self.cluster.restore(backup)
        self.start()
        self.cluster.wait_ready()


@contextlib.contextmanager
def grpc_proxy(source: Store) -> Iterator[System]:
    """Runs `etcd grpc-proxy` in front of an etcd."""
    port = ports.free_port()
    address = f"{HOST}:{port}"
    command = [source.program, "grpc-proxy", "start", f"--endpoints={source.target()}", f"--listen-addr={address}",
               f"--advertise-client-url={address}"]
    with subprocess.Popen(command, cwd=source.folder, stderr=subprocess.DEVNULL) as proxy:
        try:
            eventually(lambda: gateway.http_get(address, "/health")[0] == 200)
            yield Endpoint(address, {"proxy": [proxy.pid], **source.tiers()}, source.target())
        finally:
            proxy.kill()
            ports.give_back(port)
