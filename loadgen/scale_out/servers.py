"""Places the servers of a cluster on the hosts, and starts them."""

import itertools
import math
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import READY_TIMEOUT_S, etcd
from cluster.layout import ROOT
from cluster.wait import becomes_true

from .hosts import Host, call_all
from .machines import Machines
from .plan import Cell

HAPROXY_PAGE = Path(ROOT, "docs", "operating", "add-learners.md")


@dataclass(frozen=True)
class Server:
    name: str
    role: str
    host: Host
    client: str
    peer: str
    metrics: str

    def post(self, method: str, **body: object) -> Any:
        return self.host.call("post", self.client, method, body)


def homes(hosts: Sequence[Host]) -> dict[str, list[Host]]:
    """Returns the hosts by role. HAProxy takes the proxies' hosts, and etcd the voters' unless it has its own."""
    found = {role: [host for host in hosts for own in host.entry.roles if own == role]
             for role in ("voter", "learner", "proxy", "etcd")}
    return found | {"haproxy": found["proxy"], "etcd": found["etcd"] or found["voter"]}


def haproxy_configuration(server: Server, learners: Sequence[Server], threads: int) -> str:
    """Returns the manual's defaults with these learners. Health checks are off, as they run in real time."""
    defaults = re.search(r"^```haproxy\n(defaults\n.*?)^listen ", HAPROXY_PAGE.read_text(encoding="utf-8"), re.M | re.S)
    if not defaults:
        raise RuntimeError(f"{HAPROXY_PAGE} has no HAProxy configuration")
    return "\n".join([
        "global", "    maxconn 2000", f"    nbthread {threads}" if threads else "", defaults[1],
        "frontend ready", "    mode http", f"    bind {server.metrics}", "    monitor-uri /health",
        "listen etcd", f"    bind {server.client}",
        *(f"    server {one.name} {one.client} no-check" for one in learners), ""])


class Servers:
    """Servers is the cluster of one cell. Clusters that run at once have different slots."""

    def __init__(self, machines: Machines, cell: Cell, slot: int) -> None:
        self.machines, self.cell = machines, cell
        ports = {host: itertools.count(host.call("base_port", slot) + 1) for host in machines.hosts}
        self.all = [Server(f"{role}{number + 1}" + f"-{slot}" * bool(slot), role, host,
                           *(f"{host.address}:{next(ports[host])}" for _ in range(3)))
                    for role, count in cell.layout.processes.items()
                    for number, host in zip(range(count), itertools.cycle(homes(machines.hosts)[role]))]

    def of(self, *roles: str) -> list[Server]:
        return [server for server in self.all if server.role in roles or not roles]

    def targets(self) -> list[Server]:
        """Returns the servers to which the clients connect."""
        row = self.cell.core_row
        return [self.leader()] if row and row.front == "voter" else self.of(self.cell.layout.front)

    def has_one_core(self, server: Server) -> bool:
        return self.cell.one_core and server.role == self.cell.layout.front

    def cores_of(self, server: Server) -> float:
        if self.has_one_core(server):
            return 1
        if self.cell.core_row and not self.machines.args.hosts:
            return float(self.machines.args.cores)
        return self.machines.cores(server.host, server.role)

    @property
    def cores(self) -> float:
        """The CPU that the cluster may use."""
        if self.cell.machines == "unlimited":
            return float(sum(host.facts["machine"]["cores"] for host in {server.host for server in self.all}))
        return sum(map(self.cores_of, self.all))

    @property
    def width(self) -> float:
        """The number of event loops that parse the clients' requests."""
        role = self.cell.layout.front.replace("haproxy", "learner")
        return sum(math.ceil(self.cores_of(server)) for server in self.of(role))

    def leader(self) -> Server:
        for _ in range(READY_TIMEOUT_S):
            for server in self.of("voter", "etcd"):
                if "\netcd_server_is_leader 1" in server.host.call("get", server.metrics, "/metrics")[1]:
                    return server
            time.sleep(1)
        raise RuntimeError(f"{self.cell.layout.name}: no leader after {READY_TIMEOUT_S} s")

    def command(self, server: Server, threads: int) -> list[str]:
        program = server.host.facts["baseline"][server.role] if self.cell.baseline else server.host.program(server.role)
        if server.role == "haproxy":
            return [program, "-db", "-f", f"{server.name}.cfg"]
        peers = {one.name: f"http://{one.peer}" for one in self.of("etcd", "voter")}
        client, peer = f"http://{server.client}", f"http://{server.peer}"
        data = f"{server.host.facts['folder']}/{server.name}"
        # A voter takes the same flags as an etcd member.
        member = etcd.Member(program, server.name, data, client, peer, server.metrics, peers)
        if server.role == "etcd":
            return ["env", *[f"GOMAXPROCS={threads}"] * bool(threads), *member.command(), *etcd.BENCHMARK_FLAGS]
        command = member.command() if server.role == "voter" else [
            program, f"--name={server.name}", f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}", f"--listen-metrics-urls=http://{server.metrics}",
            f"--upstream={','.join(peers.values())}"]
        if server.role == "learner":
            command += [f"--data-dir={data}", f"--listen-peer-urls={peer}", f"--advertise-peer-urls={peer}"]
        return command + [f"--threads={threads}"] * bool(threads) + self.row_flags(server.role)

    def row_flags(self, role: str) -> list[str]:
        if not (row := self.cell.core_row):
            return []
        if role == "proxy":
            return list(row.proxy_flags)
        return (["--quota-backend-bytes=-1"] * (role == "voter")  # these rows do not compact
                + [f"--memory-limit={row.quick_memory_mib}MiB"] * (self.machines.args.quick and row.flushes))

    def prefix(self, server: Server) -> Sequence[str]:
        if self.has_one_core(server) and self.cell.machines == "unlimited":
            cpus = server.host.facts["cpus"]
            return ("taskset", "--cpu-list", str(cpus[self.all.index(server) % len(cpus)]))
        return self.machines.prefix(server.name, server.role, self.cores_of(server))

    def await_page(self, server: Server, path: str) -> None:
        def served() -> bool:
            if not (ready := bool(server.host.call("get", server.metrics, path)[0] == 200)):
                call_all(self.machines.hosts, "check")  # it may be waiting for one that has exited
            return ready

        if not becomes_true(served, READY_TIMEOUT_S):
            raise RuntimeError(f"{server.host.name}: {server.name} is not ready after {READY_TIMEOUT_S} s: "
                               f"{server.host.call('log', server.name)}")

    def start(self, *roles: str) -> None:
        """Starts one role after another, and returns when all are ready."""
        for role in roles:
            for server in self.of(role):
                # An unlimited server on its own host chooses its threads.
                chooses = self.machines.args.hosts and self.cell.machines == "unlimited"
                threads = 0 if chooses and not self.has_one_core(server) else math.ceil(self.cores_of(server))
                if role == "haproxy":
                    server.host.call("write", f"{server.name}.cfg",
                                     haproxy_configuration(server, self.of("learner"), threads))
                server.host.call("start", server.name, [*self.prefix(server), *self.command(server, threads)])
            for server in self.of(role):
                self.await_page(server, "/health" if role in ("etcd", "haproxy") else "/readyz")
