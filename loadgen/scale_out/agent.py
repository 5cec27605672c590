"""Runs the benchmark's servers on one machine.

It reads calls from standard input and answers on standard output, one line of JSON each. When its input ends or
stays silent, it kills its servers and removes their data and control groups, so a lost controller leaves nothing.
"""

import collections
import contextlib
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from cluster import gateway, ports
from measure import clients, results
from measure.rounds import Json
from measure.systems import BIN

from . import threads
from .caps import Caps

REPLY = "coppice-agent: "  # distinguishes replies from a login script's output
PROGRAMS = ("coppice-voter", "coppice-learner", "coppice-proxy", "coppice-loadgen", "haproxy", "etcd")
SILENCE_MAX_S = 120
STOP_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT)


class Agent:
    """Agent's methods are the calls. `open` comes first."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.free_blocks: dict[int, int] = collections.defaultdict(ports.free_base_port)

    def open(self, data: str, base_port: int, capped: bool) -> Json:
        if data and not (os.path.isdir(data) and os.access(data, os.W_OK)):
            raise RuntimeError(f"data={data} is not a writable folder")
        tempfile.tempdir = data or None  # the sync time is also measured there
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="coppice-bench-")))
        self.caps = self.stack.enter_context(Caps(0.5 if capped else 1))  # `cap` sets the shares
        self.stack.callback(self.reset)
        self.first_port = base_port
        path = f"{BIN}:{os.environ.get('PATH', os.defpath)}:/usr/sbin"
        return {**results.provenance(), "folder": str(self.folder), "base_port": self.base_port(0),
                "address": "".join(os.environ.get("SSH_CONNECTION", "").split()[2:3]),
                "cpus": sorted(os.sched_getaffinity(0)),
                "version": self.version(os.path.join(BIN, "coppice-voter")),
                "programs": {name: shutil.which(name, path=path) for name in PROGRAMS}}

    def base_port(self, slot: int) -> int:
        """Returns the start of a block of ports, for one of the clusters that run at once."""
        return self.first_port + slot * ports.PORT_SPAN if self.first_port else self.free_blocks[slot]

    def version(self, program: str) -> str:
        return clients.output_of([program, "--version"]).splitlines()[0].split()[-1]

    def baseline(self, folder: str) -> Json:
        """Finds the servers of --against."""
        programs = {role: os.path.abspath(f"{folder}/coppice-{role}") for role in ("voter", "learner", "proxy")}
        if missing := [path for path in programs.values() if not os.access(path, os.X_OK)]:
            raise RuntimeError(f"--against: there is no {missing[0]}")
        return {**programs, "version": self.version(programs["voter"])}

    def listen(self, address: str, port: int) -> None:
        try:
            self.stack.enter_context(socket.create_server((address, port), backlog=1024))
        except OSError as error:
            raise RuntimeError(f"cannot listen; check address= and --base-port: {error.strerror}") from error

    def connect(self, address: str, port: int) -> None:
        socket.create_connection((address, port), timeout=5).close()

    def write(self, name: str, text: str) -> None:
        (self.folder / name).write_text(text, encoding="utf-8")

    def start(self, name: str, command: list[str]) -> None:
        with open(self.folder / f"{name}.log", "wb") as log:
            self.processes[name] = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log,
                                                    stderr=log)
        self.caps.put([self.processes[name].pid])

    def reset(self) -> None:
        """Kills all servers and deletes their data."""
        self.caps.set(False)  # even a killed process needs CPU to exit
        for process in self.processes.values():
            process.kill()
        while self.processes:
            self.processes.popitem()[1].wait()
        for data in filter(Path.is_dir, self.folder.iterdir()):
            shutil.rmtree(data)

    def cap(self, cores: dict[str, float]) -> None:
        """Caps these processes, and lifts the others' caps."""
        self.check()
        for name, process in self.processes.items():
            self.caps.limit(process.pid, cores.get(name, 0))

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(encoding="utf-8", errors="replace").strip()[-300:]

    def check(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{name} exited with status {process.returncode}: {self.log(name)}")

    def usage(self, by_thread: bool) -> Json:
        """Returns counters, without any work for the servers."""
        self.check()
        return {"time": time.monotonic(), "ticks": clients.machine_ticks(),
                "cpu_s": {name: time.clock_gettime(~one.pid << 3 | 2) for name, one in self.processes.items()},
                "threads": {name: threads.read(one.pid, self.folder / name)
                            for name, one in self.processes.items() if by_thread}}

    def get(self, address: str, path: str) -> tuple[int, str]:
        return gateway.http_get(address, path, timeout_s=30)

    def post(self, address: str, method: str, body: Json) -> Any:
        return gateway.call(address, method, body, timeout_s=60)


def serve(agent: Agent) -> None:
    while select.select([sys.stdin], [], [], SILENCE_MAX_S)[0] and (line := sys.stdin.readline()):
        method, *arguments = json.loads(line)
        try:
            reply = {"value": getattr(agent, method)(*arguments)}
        except Exception as error:
            reply = {"error": str(error) or repr(error)}
        print(REPLY + json.dumps(reply), flush=True)


def main() -> None:
    clients.raise_file_limit()
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(KeyboardInterrupt, BrokenPipeError):
            serve(Agent(stack))
        for number in STOP_SIGNALS:  # nothing interrupts the cleanup
            signal.signal(number, signal.SIG_IGN)
