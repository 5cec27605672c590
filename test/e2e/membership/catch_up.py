#!/usr/bin/env python3
"""The log loses its oldest part, and who needs that gets the state of another node: a voter and a learner that
were away, and a new learner. A running follower and learner do so too, with a store of real size."""

import glob
import os
import re
import signal
import sys
import time

import harness
from cluster import gateway
from cluster.gateway import b64
from cluster.metrics import Scrape
from support import releases
from support.load import generate
from support.operations import hashes, local, oldest_file

# The log keeps 256 MiB, in files of 64 MiB. It is written until the first ones are gone.
VALUE_BYTES, KEYS = 64 << 10, 200
TAKEN = re.compile(r"installed a snapshot at entry \d+, (\d+) bytes")
RATE = 64 << 20  # of learners, bytes a second
LARGE_STORE_KEYS = 50_000


def write_until_cut(cluster, names, files=1):
    for _ in range(120):
        generate("put", cluster.node(names[0]).client, f"--keys={KEYS} --value-size={VALUE_BYTES} --duration=1s")
        if all(oldest_file(cluster, name) > files for name in names):
            return
    raise AssertionError(f"the logs are whole: {[oldest_file(cluster, name) for name in names]}")


def took_state(cluster, name):
    with open(os.path.join(cluster.folder, name + ".log"), encoding="utf-8") as log:
        return TAKEN.search(log.read())


def come_back(cluster, names):
    began = time.monotonic()
    for name in names:
        cluster.start(name)
    cluster.wait_ready(names)
    print(f"     ready {time.monotonic() - began:.1f} s after the start", flush=True)
    for name in names:
        harness.eventually(lambda name=name: took_state(cluster, name))
    harness.eventually(lambda: len(hashes(cluster, cluster.config["names"][:4])) == 1)


def snapshots_are_counted(cluster):
    def total(metric, names):
        return sum(Scrape(cluster.node(name).metrics).sum(metric) for name in names)

    for name in ("v3", "l1"):
        harness.eventually(lambda name=name: total("coppice_snapshots_installed_total", [name]) >= 1)
        harness.eventually(lambda name=name: total("coppice_snapshot_fetching", [name]) == 0)
    assert total("coppice_snapshots_installed_total", ["v1", "v2"]) == 0
    assert total("coppice_snapshots_sent_total", ["v1", "v2", "v3", "l1"]) >= 2


def starts_again(cluster):
    """From what the snapshot has left on its disk."""
    for name in ("v3", "l1"):
        cluster.stop([name])
        cluster.start(name)
    cluster.wait_ready(["v3", "l1"])
    harness.eventually(lambda: len(hashes(cluster, cluster.config["names"][:4])) == 1)
    member = os.path.join(cluster.folder, "v3", "member")
    harness.eventually(lambda: sorted(glob.glob("store*", root_dir=member)) == ["store-1", "store.place"])


def joins(cluster):
    began = time.monotonic()
    name = local(cluster, "add-learner")
    cluster.config["names"].append(name)
    took_s = time.monotonic() - began
    size = int(harness.eventually(lambda: took_state(cluster, name)).group(1))
    print(f"     ready after {took_s:.1f} s, with {size >> 20} MiB", flush=True)
    assert took_s > size / RATE - 0.1, "faster than --snapshot-rate-bytes"
    harness.eventually(lambda: len(hashes(cluster, ["v1", name])) == 1)


def write_large_store(cluster):
    def put(number):
        return {"request_put": {"key": b64(f"large/{number:06}"), "value": b64(os.urandom(1024))}}

    for first in range(0, LARGE_STORE_KEYS, 100):
        txn = {"success": [put(number) for number in range(first, first + 100)]}
        harness.eventually(lambda: gateway.request(cluster.node("v1").client, "/v3/kv/txn", txn).status == 200)


def large_store_keys(cluster, name):
    """Counts them with a linearizable read."""
    return releases.ctl(cluster, name, "get", "large/", "--prefix", "--limit=1")["count"]


def running_nodes_install_a_snapshot():
    """Unlike a restarted node, each has an old store in memory, which a worker thread frees afterwards."""
    with harness.coppice(3, 1, 0, {"voter": ["--snapshot-count=100"]}) as cluster:
        write_large_store(cluster)
        paused = ["v3" if harness.leader(cluster) != "v3" else "v2", "l1"]
        for name in paused:
            assert large_store_keys(cluster, name) == LARGE_STORE_KEYS
            cluster.signal(name, signal.SIGSTOP)
        # The store nearly fills the first file, and a paused node's socket may hold the rest of it.
        write_until_cut(cluster, sorted({"v1", "v2", "v3"} - set(paused)), files=2)
        releases.ctl(cluster, "v1", "compact", str(releases.ctl(cluster, "v1", "get", "k")["header"]["revision"]))
        for name in paused:
            cluster.signal(name, signal.SIGCONT)
        for name in paused:
            harness.eventually(lambda name=name: took_state(cluster, name), 120)
        cluster.wait_ready(paused, 60)
        write_large_store(cluster)
        for name in paused:
            assert large_store_keys(cluster, name) == LARGE_STORE_KEYS
        harness.eventually(lambda: len(hashes(cluster, cluster.config["names"])) == 1)
        assert not cluster.stop(paused), "they did not exit on SIGTERM"


def main():
    results = harness.Results()
    flags = ["--snapshot-count=100", "--auto-compaction-mode=revision", "--auto-compaction-retention=100"]
    # Learners keep a part of the values in memory: of a state that they take over, too.
    learner = ["--value-cache-bytes=1000000", f"--snapshot-rate-bytes={RATE}"]
    with harness.coppice(3, 1, 0, {"voter": flags, "learner": learner}) as cluster:
        cluster.stop(["v3", "l1"])
        results.case("the log loses its oldest part", write_until_cut, cluster, ["v1", "v2"])
        results.case("a voter and a learner that were away take over a state", come_back, cluster, ["v3", "l1"])
        results.case("the metrics count the snapshots", snapshots_are_counted, cluster)
        results.case("they start again", starts_again, cluster)
        results.case("so does a new learner, no faster than it is told to", joins, cluster)
    results.case("a running follower and learner install a large snapshot", running_nodes_install_a_snapshot)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
