#!/usr/bin/env python3
"""Nodes that keep no value in memory (--value-cache-bytes 1) answer as the others do: reads, writes that return or
compare values, watches that are told what was replaced, and after a restart."""

import re
import subprocess
import sys

import harness
from harness import etcdctl

FLAGS = ["--value-cache-bytes=1"]
KEYS = 30
EVERYWHERE = ("v1", "v2", "l1", "p1")


def value(i, version=1):
    return f"{i:03}-{version}-" + "v" * 300


def ctl(cluster, name, *words, stdin=""):
    return etcdctl(cluster.node(name).client, *words, stdin=stdin).splitlines()


def leave_memory(cluster):
    for name in ("v1", "v2", "v3", "l1"):
        ctl(cluster, name, "get", "none")  # waits until the node has applied every write
        harness.eventually(lambda name=name: cluster.scrape(name).sum("coppice_values_in_memory_bytes") == 0)


def fill(cluster):
    for i in range(KEYS):
        ctl(cluster, "v1", "put", f"k{i:03}", value(i))
    leave_memory(cluster)


def reads(cluster):
    expected = [line for i in range(KEYS) for line in (f"k{i:03}", value(i))]
    for name in EVERYWHERE:
        assert ctl(cluster, name, "get", "k", "--prefix") == expected, name
        last = ctl(cluster, name, "get", "k", "--prefix", "--sort-by=VALUE", "--order=DESCEND", "--limit=1")
        assert last == expected[-2:], last
        assert ctl(cluster, name, "get", "k007") == ["k007", value(7)]
    assert cluster.scrape("l1").sum("coppice_values_read_from_disk_total") > KEYS


def writes(cluster):
    leave_memory(cluster)
    assert ctl(cluster, "p1", "put", "k001", value(1, 2), "--prev-kv") == ["OK", "k001", value(1)]
    assert ctl(cluster, "p1", "del", "k002", "--prev-kv") == ["1", "k002", value(2)]
    for expected, answer in ((value(3), "SUCCESS"), (value(4), "FAILURE")):
        leave_memory(cluster)
        lines = ctl(cluster, "p1", "txn",
                    stdin=f'value("k003") = "{expected}"\n\nget k003\n\nget k003\n\n')
        assert lines[0] == answer and lines[-2:] == ["k003", value(3)], lines
    leave_memory(cluster)
    ctl(cluster, "p1", "put", "k005", "--ignore-value")
    assert ctl(cluster, "l1", "get", "k005") == ["k005", value(5)]


def watches(cluster):
    """One at a voter, one at a learner, one through a proxy."""
    names = ("v2", "l1", "p1")
    begin = int(re.search(r'"revision":(\d+)', ctl(cluster, "v1", "get", "k", "-w", "json")[0]).group(1)) + 1
    watchers = [etcdctl.start(cluster.node(name).client, "watch", "k006", "--prev-kv", f"--rev={begin}",
                              stdout=subprocess.PIPE, text=True) for name in names]
    try:
        for version in range(2, 6):
            leave_memory(cluster)
            ctl(cluster, "v1", "put", "k006", value(6, version))
            for name, watcher in zip(names, watchers):
                lines = [watcher.stdout.readline().rstrip("\n") for _ in range(5)]
                assert lines == ["PUT", "k006", value(6, version - 1), "k006", value(6, version)], (name, lines)
    finally:
        for watcher in watchers:
            watcher.kill()
            watcher.wait()


def restarts(cluster):
    before = ctl(cluster, "v1", "get", "k", "--prefix")
    for name in ("v2", "l1"):
        cluster.stop([name])
        cluster.start(name)
    cluster.wait_ready(["v2", "l1"])
    for name in ("v2", "l1"):
        assert ctl(cluster, name, "get", "k", "--prefix") == before, name


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1, {"voter": FLAGS, "learner": FLAGS}) as cluster:
        if results.case("values leave the memory", fill, cluster):
            results.case("reads", reads, cluster)
            results.case("writes that return or compare values", writes, cluster)
            results.case("watches that are told what was replaced", watches, cluster)
            results.case("a restart", restarts, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
