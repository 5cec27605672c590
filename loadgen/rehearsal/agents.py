"""Runs a fleet in one or more processes, and adds up what they report.

A process is `coppice-loadgen run fleet`, or another program with its options and its commands on standard input.
"""

import collections
import contextlib
import json
import math
import os
import resource
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from measure.rounds import Json, progress
from measure.systems import BIN

from .sites import PREFIX, Site

LOADGEN = (os.path.join(BIN, "coppice-loadgen"), "run", "fleet", "--quiet")
FAULTS = ("lost", "overdue", "gaps", "repeats")
COUNTS = ("moves", "relists", *FAULTS)
FILES_SHARE = 0.85  # of a process's limit; connections that are closing take some of the rest
PROGRESS_EVERY_S = 10


@dataclass(frozen=True)
class Plan:
    """Plan describes the agents, and how long the rehearsal waits for them."""

    agents: int = 1000
    ttl_s: int = 30
    rate: float = 1  # writes of the configuration per second
    start_rate: float = 2000  # agents per second, in all
    processes: int = 0  # 0: as few as the limit of open files allows
    idle_s: float = 3
    patience_s: float = 120  # for all agents to come back
    program: Sequence[str] = LOADGEN
    prefix: str = PREFIX

    def shares(self) -> list[range]:
        """Returns the agents of each process."""
        each_max = FILES_SHARE * resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        count = min(self.agents, self.processes or math.ceil(self.agents / each_max))
        return [range(self.agents * i // count, self.agents * (i + 1) // count) for i in range(count)]


class Status:
    """Status is the sum of the processes' replies to `status`. Its counts are since the start."""

    def __init__(self, replies: Sequence[Json]) -> None:
        self.counts = {name: sum(reply[name] for reply in replies) for name in ("agents", "up", *COUNTS)}
        self.all_up: bool = self.counts["up"] == self.counts["agents"]
        self.checking = any(reply["checking"] for reply in replies)
        self.up_since_s = max(reply["up_since_us"] for reply in replies) / 1e6  # by the wall clock
        self.at = [sum(counts) for counts in zip(*(reply["at"] for reply in replies))]  # agents, by target
        self.late_us: collections.Counter[int] = collections.Counter()  # events, by their bucket's upper bound
        self.errors: collections.Counter[str] = collections.Counter()
        for reply in replies:
            self.late_us.update(dict(reply["histogram_us"]))
            self.errors.update({error["message"]: error["count"] for error in reply["errors"]})

    def __str__(self) -> str:
        return ", ".join(f"{count:,} {name}" for name, count in self.counts.items())


class Process:
    """Process is one program that plays agents. Its standard error and its other lines go to a log."""

    def __init__(self, stack: contextlib.ExitStack, command: Sequence[str], log: Path) -> None:
        self.log = stack.enter_context(log.open("ab+", buffering=0))
        # Without the machine's configuration OpenSSL uses X25519, as in the benchmark of handshakes.
        environment = dict(os.environ, OPENSSL_CONF=os.devnull)
        self.popen = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                          stderr=self.log, env=environment))
        stack.callback(self.popen.kill)

    def send(self, line: str) -> None:
        assert self.popen.stdin
        with contextlib.suppress(BrokenPipeError):  # the next read reports why it has exited
            os.write(self.popen.stdin.fileno(), f"{line}\n".encode())

    def read(self, start: bytes) -> bytes:
        """Returns the next line that begins with `start`."""
        for line in self.popen.stdout or ():
            if line.startswith(start):
                return bytes(line)
            self.log.write(line)
        raise RuntimeError(self.failure() or "the agents have exited")

    def failure(self) -> str:
        """Waits for the exit. Returns the end of the log if the program failed."""
        self.log.write(self.popen.communicate()[0])
        self.log.seek(0)
        tail = self.log.read().decode(errors="replace").strip()[-1500:]
        return f"the agents exited with status {self.popen.returncode}: {tail}" if self.popen.returncode else ""


class Agents:
    def __init__(self, plan: Plan, processes: Sequence[Process]) -> None:
        self.plan, self.processes = plan, processes

    def send(self, line: str) -> None:
        for process in self.processes:
            process.send(line)

    def status(self) -> Status:
        self.send("status")
        return Status([json.loads(process.read(b"{")) for process in self.processes])

    def wait_for(self, what: str, done: Callable[[Status], bool], patience_s: float | None = None) -> Status:
        began = printed = time.monotonic()
        while not done(status := self.status()):
            if time.monotonic() - began > (patience_s or self.plan.patience_s):
                raise RuntimeError(f"gave up waiting for {what}: {status}; errors: {status.errors.most_common(3)}")
            if time.monotonic() - printed > PROGRESS_EVERY_S:
                printed = time.monotonic()
                progress(f"waiting for {what}: {status}")
            time.sleep(0.02)
        return status

    def start(self) -> Status:
        """Waits without a limit, because a process exits if its start makes no progress."""
        self.send("start")
        return self.wait_for("the start", lambda status: status.all_up, math.inf)

    def check(self) -> Status:
        """Waits until every agent has renewed its lease again, and has seen all earlier events."""
        self.send("check")
        return self.wait_for("a renewal and all events at every agent", lambda status: not status.checking)

    def end(self) -> list[str]:
        """Returns the failures that the processes report."""
        self.send("end")
        return [failure for process in self.processes if (failure := process.failure())]


@contextlib.contextmanager
def agents_of(site: Site, plan: Plan) -> Iterator[Agents]:
    """Runs the processes, whose agents wait for `start`."""
    shares = plan.shares()
    common = [*plan.program, f"--target={','.join(site.fronts.values())}", *site.client_flags, f"--ttl={plan.ttl_s}s",
              f"--prefix={plan.prefix}", f"--start-rate={max(1, plan.start_rate / len(shares))}",
              f"--rate={plan.rate}", "--duration=24h", "--await-start"]
    name = plan.prefix.replace("/", "-")
    with contextlib.ExitStack() as stack:
        processes = [Process(stack, [*common, f"--first-agent={share.start}", f"--agents={len(share)}"],
                             Path(site.folder, f"{name}{share.start}.log")) for share in shares]
        for process in processes:
            process.read(b"ready")
        yield Agents(plan, processes)
