#!/usr/bin/env python3
"""Checks that the slow-request log names the cause of each kind of delay, and the error that the client got."""

import contextlib
import os
import re
import signal
import sys
import threading
import time
import uuid
from pathlib import Path

import harness

ATTEMPTS = 5  # a busy machine adds delays of its own
NAMES = ["v1", "v2", "v3", "l1", "p1"]


@contextlib.contextmanager
def cluster_with_failpoints(threads):
    extra = {role: [f"--threads={threads}"] for role in ("voter", "learner", "proxy")}
    with harness.coppice(3, 1, 1, extra, started=["p1"], ready=False) as cluster:
        cluster.launch = lambda node: ([], dict(harness.server_environment(),
                                                COPPICE_FAILPOINTS=arm(cluster, node.name, "")))
        for name in NAMES:
            cluster.start(name)
        cluster.wait_ready(NAMES)
        yield cluster


def arm(cluster, name, line):
    path = os.path.join(cluster.folder, name + ".failpoints")
    Path(path + ".new").write_text(line + "\n")
    os.replace(path + ".new", path)
    return path


@contextlib.contextmanager
def delayed(cluster, names, failpoint):
    for name in names:
        arm(cluster, name, f"{failpoint} delay=500")
    try:
        yield
    finally:
        for name in names:
            arm(cluster, name, "")


@contextlib.contextmanager
def frozen(cluster, names):
    for name in names:
        cluster.signal(name, signal.SIGSTOP)
    try:
        yield
    finally:
        for name in names:
            cluster.signal(name, signal.SIGCONT)


def followers(cluster):
    return set(NAMES[:3]) - {harness.leader(cluster)}


def longest_phase(line):
    phases = re.findall(r"(?:\(|, )([^,()]+) ([\d.]+)(m?)s(?=[,)])", line)
    return max(phases, key=lambda phase: float(phase[1]) * (1 if phase[2] else 1000), default=[""])[0]


def expect(cluster, fault, at, command, cause, ending):
    """Runs etcdctl at a node during fault(). That node's line must have `cause` as its longest phase."""
    lines = []
    timeout = "900ms" if ending == TIMED_OUT else "20s"
    for _ in range(ATTEMPTS):
        cluster.wait_ready(NAMES)
        harness.eventually(lambda: harness.etcdctl.run(cluster.node(at).client, "put", "warm", "up").returncode == 0)
        key = uuid.uuid4().hex
        with fault():
            harness.etcdctl.run(cluster.node(at).client, command, key, f"--command-timeout={timeout}", stdin="value")
        with contextlib.suppress(AssertionError):
            line = harness.eventually(lambda: re.search(f"slow request: .*{key}.*", cluster.log_text(at)), 5)[0]
            line = line.replace('\\"', '"')  # it is in a JSON string
            if re.fullmatch(cause, longest_phase(line)) and re.search(ending, line):
                return
            lines.append(line)
        harness.note_retry(f"{at} did not name {cause} as the longest phase")
    raise AssertionError(lines)


SERVED = r'served by "v\d"'
TIMED_OUT = 'failed with "context deadline exceeded"'


def slow_disks(cluster):
    def fault():
        return delayed(cluster, NAMES[:3], "wal.before_sync")
    expect(cluster, fault, "p1", "put", r'log sync at "v\d"', SERVED)


def slow_followers(cluster):
    def fault():
        return delayed(cluster, followers(cluster), "wal.before_sync")
    expect(cluster, fault, "p1", "put", r'replication at "v\d"', SERVED)


def slow_apply(cluster):
    def fault():
        return delayed(cluster, NAMES[:3], "apply.before")
    expect(cluster, fault, "p1", "put", r'apply at "v\d"', SERVED)


def stalled_voters(cluster):
    def fault():
        return frozen(cluster, NAMES[:3])
    expect(cluster, fault, "p1", "get", 'ReadIndex round at "l1"', TIMED_OUT)
    expect(cluster, fault, "l1", "get", "ReadIndex round", TIMED_OUT)
    expect(cluster, fault, "l1", "put", r'waiting for "v\d"|no leader', TIMED_OUT)


def frozen_backends(cluster):
    expect(cluster, lambda: frozen(cluster, NAMES[:4]), "p1", "get", r'silent backend "[lv]\d"', TIMED_OUT)


def an_answer_after_the_deadline(cluster):
    @contextlib.contextmanager
    def fault():
        pause = threading.Timer(0.35, cluster.signal, ("p1", signal.SIGSTOP))
        with delayed(cluster, NAMES[:3], "wal.before_sync"):
            pause.start()
            try:
                yield
            finally:
                pause.join()
                time.sleep(0.2)  # the server's deadline is a little later than the client's
                cluster.signal("p1", signal.SIGCONT)
    expect(cluster, fault, "p1", "put", "paused", TIMED_OUT)


def main():
    results = harness.Results()
    for threads in (1, 4):
        with cluster_with_failpoints(threads) as cluster:
            for case in (slow_disks, slow_followers, slow_apply, stalled_voters, frozen_backends,
                         an_answer_after_the_deadline):
                results.case(f"{case.__name__.replace('_', ' ')}, --threads={threads}", case, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
