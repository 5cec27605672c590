#!/usr/bin/python3
"""I/O loops that nobody uses wake rarely, and still follow the cluster."""

import contextlib
import signal
import time
from pathlib import Path

import harness
from cluster.gateway import b64
from support import stubs

THREADS = 4
FLAGS = {role: [f"--threads={THREADS}"] for role in ("voter", "learner", "proxy")}


def wakeups(cluster, name):
    """Of each I/O loop but the first."""
    threads = [path.read_text() for path in Path(f"/proc/{cluster.pid(name)}/task").glob("*/status")]
    return [int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0])
            for status in threads if status.startswith(("Name:\tio1\n", "Name:\tio2\n"))]


def rests(cluster, name):
    """A loop that ticks every 100 ms wakes at least nine times a second. CPU load only lowers the count."""
    began, before = time.monotonic(), wakeups(cluster, name)
    time.sleep(1)
    counts = [now - then for now, then in zip(wakeups(cluster, name), before)]
    assert len(counts) == 2, f"{name} has no such loops"
    return max(counts) < 9 * (time.monotonic() - began)


def unused_loops_rest(cluster):
    for name in ("v1", "l1", "p1"):
        harness.eventually(lambda: rests(cluster, name))


def every_loop_drops_and_regains_a_hung_backend(cluster):
    cluster.signal("l1", signal.SIGSTOP)
    try:
        with contextlib.ExitStack() as stack:
            for _ in range(THREADS):  # each connection goes to another loop
                proxy = stack.enter_context(stubs.channel(cluster.node("p1").client))
                stubs.ask(proxy, "KV", "Range", {"key": b64("key")})
        harness.eventually(lambda: cluster.scrape("p1").sum("coppice_proxy_backends") == THREADS)
    finally:
        cluster.signal("l1", signal.SIGCONT)
    harness.eventually(lambda: cluster.scrape("p1").sum("coppice_proxy_backends") == 2 * THREADS)


def main():
    results = harness.Results()
    with harness.coppice(1, 1, 1, FLAGS) as cluster:
        results.each([unused_loops_rest, every_loop_drops_and_regains_a_hung_backend], cluster)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
