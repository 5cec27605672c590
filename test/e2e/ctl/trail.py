#!/usr/bin/env python3
"""`history --follow` goes on for as long as nothing is lost, prints nothing twice, and fails once something is lost."""

import contextlib
import json
import signal
import sys
import time

import harness
from harness import coppicectl
from support.ctl_tool import Tool

TIMEOUT_S = 2  # of the trail's start; each outage lasts longer


def put(cluster, key):
    return coppicectl.json(cluster.node("v1").client, "put", key, "x")["header"]["revision"]


def compact(cluster):
    revision = [put(cluster, "/busy") for _ in range(3)][-1]
    coppicectl(cluster.node("v1").client, "compaction", "--physical", str(revision))
    return revision


@contextlib.contextmanager
def following(cluster, prefix, start, name="p1"):
    line = f"history {prefix} --prefix --follow --rev={start} -w json --command-timeout={TIMEOUT_S}s"
    with Tool(cluster.node(name).client).background(line) as trail:
        yield trail


def has_printed(trail, *revisions):
    harness.eventually(lambda: f'"revision":{revisions[-1]},' in trail.stdout and trail.stdout.endswith("\n")
                       or trail.process.poll() is not None)
    printed = tuple(json.loads(line)["revision"] for line in trail.stdout.splitlines())
    assert printed == revisions and trail.process.poll() is None, (printed, revisions, trail.stderr)


def start(cluster, name):
    cluster.start(name)
    cluster.wait_ready([name])


def a_quiet_trail_outlives_a_compaction_and_its_proxy(cluster):
    first = put(cluster, "/quiet/1")
    with following(cluster, "/quiet/", first) as trail:
        has_printed(trail, first)
        compact(cluster)
        cluster.kill("p1")
        start(cluster, "p1")
        has_printed(trail, first, put(cluster, "/quiet/2"))


def a_quiet_trail_is_resumed_after_its_last_line(cluster):
    last = put(cluster, "/resumed/1")
    compact(cluster)
    later = put(cluster, "/resumed/2")
    with following(cluster, "/resumed/", last + 1) as trail:
        has_printed(trail, later)


def a_trail_fails_once_a_change_is_compacted_unseen(cluster):
    first = put(cluster, "/lossy/1")
    with following(cluster, "/lossy/", first) as trail:
        has_printed(trail, first)
        cluster.kill("p1")
        coppicectl(cluster.node("v1").client, "del", "/lossy/1")
        compacted = compact(cluster)
        start(cluster, "p1")
        assert trail.process.wait(harness.WAIT_S) == 1 and len(trail.stdout.splitlines()) == 1, trail.stdout
        for text in (f"the trail ends before revision {first + 1}", f"use --rev={compacted}"):
            assert text in trail.stderr, trail.stderr
    with following(cluster, "/lossy/", compacted) as trail:
        has_printed(trail, put(cluster, "/lossy/2"))


def a_trail_waits_for_a_quorum_and_for_its_node(cluster):
    """The trail gets an event, but cannot read its stamp."""
    def stamp_calls():
        return cluster.scrape("l1").sum("grpc_server_started_total", grpc_method="Stamps")

    first = put(cluster, "/outage/1")
    with following(cluster, "/outage/", first, "l1") as trail:
        has_printed(trail, first)
        trail.process.send_signal(signal.SIGSTOP)
        calls = stamp_calls()
        second = put(cluster, "/outage/2")
        assert coppicectl(cluster.node("l1").client, "get", "/outage/2")
        cluster.kill("v1")
        trail.process.send_signal(signal.SIGCONT)
        harness.eventually(lambda: stamp_calls() > calls)
        time.sleep(TIMEOUT_S + 0.5)
        cluster.kill("l1")
        cluster.start("v1")
        start(cluster, "l1")
        has_printed(trail, first, second, put(cluster, "/outage/3"))


def main():
    results = harness.Results()
    with harness.coppice(1, 1, 1) as cluster:
        results.each([a_quiet_trail_outlives_a_compaction_and_its_proxy, a_quiet_trail_is_resumed_after_its_last_line,
                      a_trail_fails_once_a_change_is_compacted_unseen, a_trail_waits_for_a_quorum_and_for_its_node],
                     cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
