"""Starts an agent on each machine, over ssh or locally, and checks the machines before any server starts."""

import concurrent.futures
import contextlib
import itertools
import json
import os
import subprocess
import sys
import tempfile
import threading
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

from cluster import HOST
from cluster.layout import ROOT
from measure.rounds import Json

from . import agent, fleet
from .hosts_file import Entry, is_ipv4

T = TypeVar("T")
CALL_LIMIT_S = 100


class Host:
    """Host is the connection to one machine's agent. Any thread may call it. Errors name the machine."""

    def __init__(self, entry: Entry, ssh_config: str | None) -> None:
        self.entry, self.name = entry, entry.destination or "this machine"
        self.facts: Json = {}  # from Agent.open
        self.address = HOST
        self.generator = fleet.Generator()
        command = [sys.executable, os.path.join(ROOT, "loadgen", "read_scale_out.py"), "--agent"]
        if entry.destination:
            self.generator = fleet.over_ssh(entry.destination, os.path.join(entry.bin, "coppice-loadgen"), ssh_config)
            command = self.generator.command(["read-scale-out", "--agent"])
        self.log = tempfile.TemporaryFile("w+", errors="replace")
        self.lock, self.closed = threading.Lock(), threading.Event()
        # Its own session keeps Ctrl-C from it, so that `close` can wait for the cleanup.
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log,
                                        text=True, errors="replace", start_new_session=True)
        threading.Thread(target=self.keep_alive, daemon=True).start()

    def keep_alive(self) -> None:
        while not self.closed.wait(agent.SILENCE_MAX_S / 6):
            with contextlib.suppress(RuntimeError, ValueError):  # the next real call reports it
                self.call("check")

    def call(self, method: str, *arguments: object) -> Any:
        assert self.process.stdin and self.process.stdout
        with self.lock, fleet.after(CALL_LIMIT_S, self.process.terminate):
            with contextlib.suppress(BrokenPipeError):
                print(json.dumps([method, *arguments]), file=self.process.stdin, flush=True)
            line = next((line for line in self.process.stdout if agent.REPLY in line), None)
        if line is None:
            self.process.wait()
            self.log.seek(0)
            cause = self.log.read().strip().rpartition("\n")[2] or "the connection was lost"
            if self.process.returncode in (2, 127):  # an older release, or none
                cause += "; install this release of Coppice there, or name its folder with bin="
            raise RuntimeError(f"{self.name}: {cause}")
        reply = json.loads(line.partition(agent.REPLY)[2])
        if "error" in reply:
            raise RuntimeError(f"{self.name}: {reply['error']}")
        return reply["value"]

    def open(self, args: Namespace) -> None:
        self.facts = self.call("open", self.entry.data, args.base_port,
                               args.cap < 1 and set(self.entry.roles) != {"generator"})
        if args.against and set(self.entry.roles) - {"generator", "etcd"}:
            self.facts["baseline"] = self.call("baseline", args.against)
        if self.entry.destination:
            self.address = self.entry.address or self.facts["address"]
        if not is_ipv4(self.address):
            raise RuntimeError(f"{self.name}: ssh did not reach it over IPv4; add address= to its line")
        self.call("listen", self.address, self.facts["base_port"])

    def program(self, role: str) -> str:
        """Returns the path of a role's program; empty if it is not installed."""
        return str(self.facts["programs"].get(role) or self.facts["programs"].get(f"coppice-{role}") or "")

    def reach(self, others: Sequence["Host"]) -> None:
        for other in others:
            try:
                self.call("connect", other.address, other.facts["base_port"])
            except RuntimeError as error:
                raise RuntimeError(f"{error}: it cannot reach {other.name} at {other.address}:"
                                   f"{other.facts['base_port']}; check address= and the firewall") from None

    def close(self) -> None:
        self.closed.set()
        try:
            self.process.communicate(timeout=CALL_LIMIT_S)
        except subprocess.TimeoutExpired:
            self.process.terminate()
        self.log.close()


def on_each(hosts: Sequence[Host], action: Callable[[Host], T]) -> list[T]:
    """Acts on all hosts at once. The error names every host that failed."""
    with concurrent.futures.ThreadPoolExecutor(len(hosts)) as pool:
        futures = [pool.submit(action, host) for host in hosts]
    if errors := [str(error) for future in futures if (error := future.exception())]:
        raise RuntimeError("\n".join(errors))
    return [future.result() for future in futures]


def call_all(hosts: Sequence[Host], method: str, *arguments: object) -> list[Any]:
    return on_each(hosts, lambda host: host.call(method, *arguments))


@contextlib.contextmanager
def connected(entries: Sequence[Entry], args: Namespace) -> Iterator[list[Host]]:
    with contextlib.ExitStack() as stack:
        hosts = [stack.enter_context(contextlib.closing(Host(entry, args.ssh_config))) for entry in entries]
        on_each(hosts, lambda host: host.open(args))
        for one, other in itertools.combinations(hosts, 2):
            if one.facts["version"] != other.facts["version"]:
                raise RuntimeError(f"{one.name} has Coppice {one.facts['version']}, "
                                   f"but {other.name} has {other.facts['version']}")
            if one.address == other.address:
                raise RuntimeError(f"{one.name} and {other.name} have the same address, {one.address}")
        if len(versions := {host.facts["baseline"]["version"] for host in hosts if "baseline" in host.facts}) > 1:
            raise RuntimeError(f"--against: the hosts have different versions there: {', '.join(sorted(versions))}")
        servers = [host for host in hosts if set(host.entry.roles) != {"generator"}]
        on_each(hosts, lambda host: host.reach(servers))
        yield hosts
