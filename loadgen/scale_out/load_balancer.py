"""Puts HAProxy directly in front of a cluster's learners, with the TCP configuration from the manual."""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import bench_env
from cluster import HOST

env: Any = bench_env  # it has no type annotations

PAGE = Path(env.ROOT) / "docs" / "operating" / "load-balancers.md"
START_LIMIT_S = 20


@dataclass(frozen=True)
class Balanced:
    """Balanced is a system for bench_env.run_load, in which HAProxy replaces the proxies."""

    system: Any
    port: int
    pid: int

    def tiers(self) -> dict[str, list[int]]:
        return {"voter": self.system.pids("voter"), "learner": self.system.pids("learner"), "haproxy": [self.pid]}

    def target(self) -> str:
        return f"{HOST}:{self.port}"

    def client_flags(self) -> list[str]:
        return []


def configuration(learners: list[Any], port: int) -> str:
    """Returns the manual's defaults with these servers. HAProxy gets one thread, so that its saturation shows."""
    defaults = re.search(r"^```haproxy\n(defaults\n.*?)^listen ", PAGE.read_text(encoding="utf-8"), re.M | re.S)
    if not defaults:
        raise RuntimeError(f"{PAGE} has no HAProxy configuration")
    servers = "".join(f"    server {node.name} {node.client} port {node.metrics.split(':')[1]}\n" for node in learners)
    return f"global\n    nbthread 1\n    maxconn 400\n{defaults[1]}listen etcd\n    bind {HOST}:{port}\n{servers}"


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@contextlib.contextmanager
def learners_behind_haproxy(system: Any) -> Iterator[Balanced]:
    """Runs HAProxy in front of the running learners of a bench_env.Coppice."""
    program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
    if program is None:
        raise RuntimeError("there is no haproxy: install Debian's package haproxy")
    port = env.base_port()
    with tempfile.NamedTemporaryFile("w") as config, tempfile.TemporaryFile("w+") as log:
        config.write(configuration(system.running("learner"), port))
        config.flush()
        with subprocess.Popen([program, "-db", "-f", config.name], stdout=log, stderr=log) as process:
            try:
                deadline = time.monotonic() + START_LIMIT_S
                while not listens(port):
                    if process.poll() is not None or time.monotonic() > deadline:
                        log.seek(0)
                        raise RuntimeError(f"HAProxy did not start: {log.read().strip()}")
                    time.sleep(0.02)
                yield Balanced(system, port, process.pid)
            finally:
                process.kill()
