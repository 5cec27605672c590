"""The cluster of a rehearsal: Coppice or etcd on loopback, with one kind of certificate and login."""

import abc
import contextlib
import os
import secrets
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cluster import Cluster
from cluster.ctl import Tool
from cluster.wait import eventually
from measure.results import proc_field
from measure.systems import BIN, Authority, Coppice, etcd

PREFIX = "fleet/"
TRANSPORTS = {"plain": "Plain", "ecdsa": "TLS, ECDSA P-256", "rsa": "TLS, RSA-2048",
              "mutual": "Mutual TLS, ECDSA P-256"}


@dataclass(frozen=True)
class Kind:
    """Kind says how agents connect and log in."""

    transport: str = "plain"
    password: bool = False  # all agents log in as one user

    @staticmethod
    def parse(text: str) -> "Kind":
        """Takes a transport, `password`, or both with a plus between them."""
        transport = "plain" if text == "password" else text.removesuffix("+password")
        if transport not in TRANSPORTS:
            raise ValueError(f"there is no kind '{text}'")
        return Kind(transport, transport != text)

    def label(self) -> str:
        return TRANSPORTS[self.transport] + (", shared password" if self.password else "")

    def authority(self, folder: str) -> Any:
        """Returns the CA of the client ports, or None without TLS."""
        if self.transport == "plain":
            return None
        return Authority(os.path.join(folder, "tls"), self.transport == "rsa", self.transport == "mutual")


@dataclass(frozen=True)
class Layout:
    """Layout is the shape of a Coppice cluster. etcd has as many members as there are voters."""

    voters: int = 3
    learners: int = 0
    proxies: int = 3
    flags: Mapping[str, list[str]] = field(default_factory=dict)  # further flags, by role


class Site(abc.ABC):
    """Site is a running cluster whose processes have names. Its fronts are those that agents connect to."""

    def __init__(self, name: str, folder: str, kind: Kind, fronts: Mapping[str, str]) -> None:
        self.name, self.folder = name, folder
        self.fronts = dict(fronts)  # the client address of each
        authority = kind.authority(folder)
        self.client_flags: list[str] = authority.client_flags() if authority else []
        self.admin_flags: list[str] = []  # root's, once authentication is on

    @abc.abstractmethod
    def pids(self) -> dict[str, int]:
        """Returns the processes that have not been ended, by name. Fails if one of them has exited."""

    @abc.abstractmethod
    def leader(self) -> str: ...

    @abc.abstractmethod
    def end(self, name: str, gracefully: bool) -> None:
        """Sends SIGTERM or SIGKILL, and waits until the process has exited."""

    @abc.abstractmethod
    def start(self, name: str) -> None:
        """Starts a process again, and waits until it is ready."""

    def cpu_s(self) -> dict[str, float]:
        """Returns each process's CPU time, from the clocks of clock_getcpuclockid(3)."""
        return {name: time.clock_gettime(~pid << 3 | 2) for name, pid in self.pids().items()}

    def memory_kib(self) -> dict[str, float]:
        """Returns each process's resident anonymous memory. Mapped programs and files do not grow with a fleet."""
        return {name: float(proc_field(f"/proc/{pid}/status", "RssAnon").split()[0])
                for name, pid in self.pids().items()}

    def ctl(self, *words: str, front: str = "") -> Any:
        """Runs coppicectl as an agent's user, at the first front by default. Returns its JSON."""
        address = self.fronts[front] if front else next(iter(self.fronts.values()))
        return Tool(os.path.join(BIN, "coppicectl"), self.client_flags).json(address, *words)

    def compact(self) -> None:
        """Compacts all history but a last write outside the agents' keys, and waits until every front knows."""
        revision = self.ctl("put", f"{PREFIX}compacted", "")["header"]["revision"]
        Tool(os.path.join(BIN, "coppicectl"), self.admin_flags or self.client_flags)(
            next(iter(self.fronts.values())), "compaction", "--physical", "--command-timeout=60s", str(revision))
        for front in self.fronts:
            self.ctl("get", f"{PREFIX}compacted", front=front)

    def enable_auth(self) -> None:
        """Adds root and the agents' user, enables authentication, and adds that user to `client_flags`."""
        tool, address = Tool(os.path.join(BIN, "coppicectl"), self.client_flags), next(iter(self.fronts.values()))
        agent, root = (f"{name}:{secrets.token_hex(12)}" for name in ("agent", "root"))
        # A new cluster refuses this until it has agreed on its version.
        eventually(lambda: tool.run(address, "role", "add", "agent").returncode == 0)
        for command in (f"role grant-permission agent --prefix readwrite {PREFIX}", f"user add {agent}",
                        "user grant-role agent agent", f"user add {root}", "auth enable"):
            tool(address, *command.split())
        self.admin_flags = [*self.client_flags, f"--user={root}"]
        self.client_flags = [*self.client_flags, f"--user={agent}"]


class CoppiceSite(Site):
    def __init__(self, store: Coppice, kind: Kind) -> None:
        self.cluster = store.cluster
        self.ended = store.stopped
        addresses = zip(self.cluster.nodes("proxy"), self.cluster.endpoints("proxy").split(","))
        super().__init__("Coppice", store.folder, kind, {node.name: address for node, address in addresses})

    def pids(self) -> dict[str, int]:
        pids = {node.name: self.cluster.pid(node.name) for node in self.cluster.nodes() if node.name not in self.ended}
        if exited := [name for name, pid in pids.items() if pid is None]:
            raise RuntimeError(f"{exited[0]} has exited: {self.cluster.exit_reason(exited[0])}")
        return pids

    def leader(self) -> str:
        return str(eventually(self.cluster.leader))

    def end(self, name: str, gracefully: bool) -> None:
        self.ended.add(name)
        if not gracefully:
            self.cluster.kill(name)
        elif self.cluster.stop([name]):
            raise RuntimeError(f"{name} did not exit after SIGTERM")

    def start(self, name: str) -> None:
        self.cluster.start(name)
        self.ended.discard(name)
        self.cluster.wait_ready([name])


class EtcdSite(Site):
    def __init__(self, cluster: Any, kind: Kind) -> None:
        self.cluster = cluster
        self.names = [member.name for member in cluster.members]
        self.ended: set[str] = set()
        super().__init__(f"etcd {cluster.version}", cluster.folder, kind,
                         dict(zip(self.names, cluster.endpoints.split(","))))

    def pids(self) -> dict[str, int]:
        return {name: pid for name, pid in zip(self.names, self.cluster.pids) if name not in self.ended}

    def leader(self) -> str:
        def find() -> str | None:
            with contextlib.suppress(etcd.PeerError):
                return str(self.names[self.cluster.pids.index(self.cluster.leader_pid())])
            return None

        return eventually(find)

    def end(self, name: str, gracefully: bool) -> None:
        self.ended.add(name)
        self.cluster.end_member(self.names.index(name), signal.SIGTERM if gracefully else signal.SIGKILL)

    def start(self, name: str) -> None:
        self.cluster.start_member(self.names.index(name))
        self.ended.discard(name)
        self.cluster.wait_ready()


def start_coppice(stack: contextlib.ExitStack, layout: Layout, kind: Kind) -> Site:
    class ClusterOfKind(Cluster):
        @property
        def authority(self) -> Any:
            return kind.authority(self.folder)

    store = Coppice(layout.voters, layout.learners, layout.proxies, layout.flags, tls=kind.transport != "plain",
                    make_cluster=ClusterOfKind)
    return CoppiceSite(stack.enter_context(store), kind)


def start_etcd(stack: contextlib.ExitStack, layout: Layout, kind: Kind) -> Site:
    folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="coppice-bench-"))
    cluster = etcd.Etcd(folder, layout.voters, authority=kind.authority(folder))
    stack.callback(cluster.stop)
    return EtcdSite(cluster, kind)


SYSTEMS = {"coppice": start_coppice, "etcd": start_etcd}


def copy_logs(logs: Sequence[Path], folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for log in logs:
        shutil.copy(log, folder)


@contextlib.contextmanager
def site_of(system: str, layout: Layout, kind: Kind, logs: Path | None = None) -> Iterator[Site]:
    """Runs a cluster. Afterwards it kills and removes it, but first copies its logs to the folder `logs`."""
    with contextlib.ExitStack() as stack:
        site = SYSTEMS[system](stack, layout, kind)
        if logs:
            target = logs
            stack.callback(lambda: copy_logs(list(Path(site.folder).glob("*.log")), target))
        if kind.password:
            site.enable_auth()
        yield site
