"""Puts HAProxy directly in front of a cluster's learners, with the TCP configuration from the manual."""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster import HOST, ports
from cluster.layout import ROOT
from cluster.wait import becomes_true
from measure.systems import Coppice, Endpoint

PAGE = Path(ROOT) / "docs" / "operating" / "load-balancers.md"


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
def learners_behind_haproxy(system: Coppice) -> Iterator[Endpoint]:
    """Runs HAProxy in front of the running learners, in place of the proxies."""
    program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
    if program is None:
        raise RuntimeError("there is no haproxy: install Debian's package haproxy")
    port = ports.free_port()
    with tempfile.NamedTemporaryFile("w") as config, tempfile.TemporaryFile("w+") as log:
        config.write(configuration(system.running("learner"), port))
        config.flush()
        with subprocess.Popen([program, "-db", "-f", config.name], stdout=log, stderr=log) as process:
            try:
                if not becomes_true(lambda: process.poll() is not None or listens(port)) or process.poll() is not None:
                    log.seek(0)
                    raise RuntimeError(f"HAProxy did not start: {log.read().strip()}")
                nodes = {tier: pids for tier, pids in system.tiers().items() if tier != "proxy"}
                yield Endpoint(f"{HOST}:{port}", {**nodes, "haproxy": [process.pid]})
            finally:
                process.kill()
                ports.give_back(port)
