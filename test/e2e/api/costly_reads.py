#!/usr/bin/python3
"""A proxy spreads each kind of costly read over the learners, keeps cheap reads together, and says when the learners
are saturated."""

import collections
import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
from cluster.gateway import b64
from cluster.wait import becomes_true
from support import stubs

KEYS, READS, LEARNERS = 10_000, 160, ["l1", "l2", "l3", "l4"]
LIST = {"range_end": b64("/pods0"), "limit": 500}
SORTED = {**LIST, "limit": 10, "sort_target": "MOD", "sort_order": "DESCEND"}
COSTLY = {"plain lists": LIST, "pages": {**LIST, "revision": KEYS // 100}, "sorted reads": SORTED,
          "keys-only reads": {**LIST, "limit": 5000, "keys_only": True}}


def pod(index):
    return b64(f"/pods/{index:05}")


def fill(cluster, value_bytes):
    with stubs.channel(cluster.node("v1").client) as voter:
        for first in range(0, KEYS, 100):
            puts = [{"request_put": {"key": pod(first + i), "value": b64("v" * value_bytes)}} for i in range(100)]
            stubs.ask(voter, "KV", "Txn", {"success": puts})


def read(cluster, options):
    """Returns how many reads each node served, the most first."""
    with stubs.channel(cluster.node("p1").client) as proxy, ThreadPoolExecutor(2) as pool:
        def one(index):
            return stubs.ask(proxy, "KV", "Range", {"key": pod(index), **options}).header.member_id

        served = collections.Counter(pool.map(one, random.sample(range(KEYS // 2), READS)))
    return sorted(served.values(), reverse=True)


def require_shares(cluster, options, wanted):
    """On a busy machine, a learner may be ejected for a while."""
    assert becomes_true(lambda: wanted(read(cluster, options)), every_s=1), f"nodes served {read(cluster, options)}"


def evenly_by_learners(served):
    return len(served) == len(LEARNERS) and served[0] < READS / 2 and served[-1] > READS / 10


def by_one(served):
    return served[0] > 0.9 * READS


def values_on_disk_are_spread():
    with harness.coppice(1, len(LEARNERS), 1, {"learner": ["--value-cache-bytes=1MiB"]}) as cluster:
        fill(cluster, 500)
        for name in LEARNERS:
            stubs.call(cluster.node(name).client, "Range", {"key": pod(0)})
            stubs.call(cluster.node(name).client, "Defragment")  # flushes the store
        require_shares(cluster, {}, evenly_by_learners)


@contextlib.contextmanager
def sorting(cluster):
    """Keeps 16 costly reads in flight on one connection."""
    # Each transaction sorts ten times, so that the learner and not this client is the bottleneck.
    sorts = [{"request_range": {**SORTED, "key": pod(0), "sort_target": "VALUE"}}] * 10
    done = threading.Event()
    with stubs.channel(cluster.node("p1").client) as proxy, ThreadPoolExecutor(16) as pool:
        def keep_sorting(client):
            while not done.is_set():
                stubs.ask(proxy, "KV", "Txn", {"success": [{"request_range": {"key": pod(client)}}, *sorts]})

        clients = pool.map(keep_sorting, range(16))
        try:
            yield
        finally:
            done.set()
        list(clients)


def one_connection_uses_all_loops_of_a_learner():
    def cpu_by_thread():
        stats = Path(f"/proc/{cluster.pid('l1')}/task").glob("*/schedstat")
        return collections.Counter({stat: int(stat.read_text().split()[0]) for stat in stats})

    def three_workers_sort():
        used = sorted((cpu_by_thread() - before).values(), reverse=True)
        return len(used) >= 3 and used[2] > max(used[0] / 3, 2e8)

    with harness.coppice(1, 1, 1, {"learner": ["--threads=4"]}) as cluster:
        fill(cluster, 200)
        stubs.call(cluster.node("l1").client, "Range", {"key": pod(0)})
        before = cpu_by_thread()
        with sorting(cluster):
            harness.eventually(three_workers_sort)


def saturated_workers_call_for_a_learner(cluster):
    def signals():
        queued = cluster.scrape("p1").sum("coppice_proxy_held_total")
        return queued > before and cluster.scrape("l1").sum("coppice_busy_ratio") >= 0.8

    cluster.stop(LEARNERS[1:])
    before = cluster.scrape("p1").sum("coppice_proxy_held_total")
    with sorting(cluster):
        harness.eventually(signals)
    harness.eventually(lambda: cluster.scrape("l1").sum("coppice_busy_ratio") < 0.5)


def main():
    results = harness.Results()
    with harness.coppice(1, len(LEARNERS), 1) as cluster:
        fill(cluster, 200)
        for kind, options in COSTLY.items():
            results.case(f"{kind} are spread", require_shares, cluster, options, evenly_by_learners)
        for kind, options in {"single keys": {}, "short ranges": {**LIST, "limit": 3}}.items():
            results.case(f"{kind} stay together", require_shares, cluster, options, by_one)
        results.each([saturated_workers_call_for_a_learner], cluster)
    results.each([values_on_disk_are_spread, one_connection_uses_all_loops_of_a_learner])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
