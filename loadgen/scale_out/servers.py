"""Places the servers on the hosts, and runs those of one layout at a time."""

import itertools
import math
import re
import time
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import READY_TIMEOUT_S, etcd
from cluster.layout import ROOT
from cluster.wait import becomes_true

from . import plan
from .hosts import Host, on_each
from .plan import Layout

HAPROXY_PAGE = Path(ROOT, "docs", "operating", "load-balancers.md")


@dataclass(frozen=True)
class Server:
    name: str
    role: str
    host: Host
    client: str
    peer: str
    metrics: str

    @property
    def program(self) -> str:
        """Its path on the host; empty if it is not installed."""
        programs = self.host.facts["programs"]
        return str(programs.get(self.role) or programs.get(f"coppice-{self.role}") or "")

    def post(self, method: str, **body: object) -> Any:
        return self.host.call("post", self.client, method, body)


def place(hosts: Sequence[Host]) -> dict[str, list[Server]]:
    """Returns the servers by role. HAProxy takes the proxies' hosts, and etcd the voters' unless it has its own."""
    homes = {role: [host for host in hosts for own in host.entry.roles if own == role]
             for role in ("voter", "learner", "proxy", "etcd")}
    homes |= {"haproxy": homes["proxy"], "etcd": homes["etcd"] or homes["voter"]}
    ports = {host: itertools.count(host.facts["base_port"] + 1) for host in hosts}
    return {role: [Server(f"{role}{number}", role, host, *(f"{host.address}:{next(ports[host])}" for _ in range(3)))
                   for number, host in enumerate(found, 1)] for role, found in homes.items()}


def haproxy_configuration(server: Server, learners: Sequence[Server], threads: int) -> str:
    """Returns the manual's defaults with these learners."""
    defaults = re.search(r"^```haproxy\n(defaults\n.*?)^listen ", HAPROXY_PAGE.read_text(encoding="utf-8"), re.M | re.S)
    if not defaults:
        raise RuntimeError(f"{HAPROXY_PAGE} has no HAProxy configuration")
    return "\n".join([
        "global", "    maxconn 2000", f"    nbthread {threads}" if threads else "", defaults[1],
        "frontend ready", "    mode http", f"    bind {server.metrics}", "    monitor-uri /health",
        "listen etcd", f"    bind {server.client}",
        *(f"    server {one.name} {one.client} port {one.metrics.split(':')[1]}" for one in learners), ""])


class Servers:
    """Servers switches between layouts. Voters and etcd stay up once started, idle while the other is measured."""

    def __init__(self, hosts: Sequence[Host], args: Namespace) -> None:
        self.hosts, self.args = hosts, args
        self.placed = place(hosts)
        self.running: list[Server] = []
        self.writes = False

    def reset(self, writes: bool) -> None:
        """Stops all servers and deletes their data. The next ones get the caps for loads with or without writes."""
        self.call_all("reset")
        self.running, self.writes = [], writes

    def call_all(self, method: str, *arguments: object) -> list[Any]:
        return on_each(self.hosts, lambda host: host.call(method, *arguments))

    def of(self, layout: Layout, *roles: str) -> list[Server]:
        return [server for role, count in plan.processes(self.args, layout).items() if role in roles or not roles
                for server in self.placed[role][:count]]

    def cores(self, layout: Layout) -> float:
        """Returns the CPU that a layout may use: the sum of its caps, or the cores of its hosts."""
        if caps := plan.caps(self.args, layout, self.writes):
            return sum(caps[server.role] for server in self.of(layout))
        return float(sum(host.facts["machine"]["cores"] for host in {server.host for server in self.of(layout)}))

    def command(self, server: Server, threads: int) -> list[str]:
        if server.role == "haproxy":
            return [server.program, "-db", "-f", f"{server.name}.cfg"]
        peers = {one.name: f"http://{one.peer}" for one in self.placed["etcd" if server.role == "etcd" else "voter"]}
        client, peer = f"http://{server.client}", f"http://{server.peer}"
        data = f"{server.host.facts['folder']}/{server.name}"
        # A voter takes the same flags as an etcd member.
        member = etcd.Member(server.program, server.name, data, client, peer, server.metrics, peers)
        if server.role == "etcd":
            return ["env", *[f"GOMAXPROCS={threads}"] * bool(threads), *member.command(), *etcd.BENCHMARK_FLAGS]
        command = member.command() if server.role == "voter" else [
            server.program, f"--name={server.name}", f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}", f"--listen-metrics-urls=http://{server.metrics}",
            f"--upstream={','.join(peers.values())}"]
        if server.role == "learner":
            command += [f"--data-dir={data}", f"--listen-peer-urls={peer}", f"--advertise-peer-urls={peer}"]
        return command + [f"--threads={threads}"] * bool(threads)

    def await_page(self, server: Server, path: str, text: str = "") -> None:
        def served() -> bool:
            status, body = server.host.call("get", server.metrics, path)
            if not (ready := status == 200 and text in body):
                self.call_all("check")  # it may be waiting for one that has exited
            return ready

        if not becomes_true(served, READY_TIMEOUT_S):
            raise RuntimeError(f"{server.host.name}: {server.name} is not ready after {READY_TIMEOUT_S} s: "
                               f"{server.host.call('log', server.name)}")

    def start(self, layout: Layout, role: str) -> None:
        new = [server for server in self.of(layout, role) if server not in self.running]
        # Without caps, a server on its own machine chooses its threads.
        threads = math.ceil(plan.caps(self.args, layout, self.writes).get(role, 0 if self.args.hosts else 1))
        for server in new:
            if role == "haproxy":
                server.host.call("write", f"{server.name}.cfg",
                                 haproxy_configuration(server, self.of(layout, "learner"), threads))
            server.host.call("start", server.name, self.command(server, threads))
            self.running.append(server)
        for server in new:
            self.await_page(server, "/health" if role in ("etcd", "haproxy") else "/readyz")

    def use(self, layout: Layout) -> None:
        """Returns when the layout is ready, without caps."""
        self.cap(None)
        for server in list(self.running) if layout.front != "etcd" else ():
            if server.role != "etcd" and server not in self.of(layout):
                server.host.call("stop", [server.name])
                self.running.remove(server)
        for role in plan.processes(self.args, layout):
            self.start(layout, role)
        for proxy in self.of(layout, "proxy"):
            self.await_page(proxy, "/metrics", f"\ncoppice_proxy_backends {self.args.voters + layout.learners}\n")

    def cap(self, layout: Layout | None) -> None:
        caps = plan.caps(self.args, layout, self.writes) if layout else {}
        cores = {server.name: caps.get(server.role, 0) for server in self.running}
        self.call_all("cap", cores)

    def recover(self, layout: Layout) -> None:
        """Lifts the caps until every node has caught up, so that an overload does not spoil the next trial."""
        self.cap(None)
        time.sleep(0.1)
        for server in self.of(layout, "voter", "learner", "etcd"):
            self.await_page(server, "/health")
