#!/usr/bin/python3
"""Watches share one subscription per proxy, stay within the memory limit, and report progress that is current.

  test/e2e/api/watch_scale.py [WORD...]     runs the cases whose names contain a word; by default all but `stalled`
"""

import concurrent.futures
import contextlib
import os
import queue
import sys

import grpc

import harness
from cluster.gateway import b64
from support import stubs

LIMIT_MIB = 128
PREFIX = {"key": b"a/", "range_end": b"a0"}


class Tier:
    """A cluster whose nodes have several loops and little memory."""

    def __init__(self, stack, learners, proxies):
        flags = [f"--memory-limit={LIMIT_MIB}MiB", "--threads=4"]
        extra = {"voter": flags, "learner": flags, "proxy": flags}
        self.stack, self.cluster = stack, stack.enter_context(harness.coppice(1, learners, proxies, extra))
        self.writer = self.connect("v1")

    def connect(self, name):
        return self.stack.enter_context(stubs.channel(self.cluster.node(name).client))

    def put(self, key, size=0):
        return stubs.ask(self.writer, "KV", "Put", {"key": b64(key), "value": b64(os.urandom(size))}).header.revision

    def watch(self, name, **fields):
        """Has its own connection, which takes little more than what the test reads."""
        path, _, request, response = stubs.METHODS["Watch", "Watch"]
        requests = queue.SimpleQueue()
        requests.put(request(create_request=fields))
        method = self.connect(name).stream_stream(path, request.SerializeToString, response.FromString)
        call = method(iter(requests.get, None), timeout=120)
        self.stack.callback(requests.put, None)
        call.ask_progress = lambda: requests.put(request(progress_request={}))
        assert next(call).created
        return call

    def metric(self, name, metric):
        return self.cluster.scrape(name).sum(metric)

    def subscriptions(self, *names):
        return [self.metric(name, "etcd_debugging_mvcc_watcher_total") for name in names]

    def check_peaks(self):
        for node in self.cluster.nodes():
            with open(f"/proc/{self.cluster.pid(node.name)}/status", encoding="utf-8") as status:
                kib = {line.split(":")[0]: int(line.split()[1]) for line in status if line.endswith("kB\n")}
            peak_mib = (kib["VmHWM"] - kib["RssFile"]) >> 10
            sanitized = kib["VmSize"] > 1 << 32  # shadow memory
            assert peak_mib <= LIMIT_MIB or sanitized, f"{node.name} took {peak_mib} MiB"


def revisions(call, count):
    seen = []
    while len(seen) < count:
        response = next(call)
        assert not response.canceled, response.cancel_reason
        seen += [event.kv.mod_revision for event in response.events]
    return seen


def hot_prefix(tier):
    calls = [tier.watch(name, **PREFIX) for name in ("p1", "p2", "p3") for _ in range(4)]
    harness.eventually(lambda: tier.subscriptions("v1", "l1", "l2", "l3") == [0, 1, 1, 1])
    written = [tier.put("a/k")]
    for name in ("l1", "l2", "l3"):
        tier.cluster.kill(name)
    written.append(tier.put("a/k"))
    harness.eventually(lambda: tier.subscriptions("v1") == [3])
    tier.cluster.start("l1")
    harness.eventually(lambda: tier.subscriptions("v1") == [0])
    written.append(tier.put("a/k"))
    assert all(revisions(call, 3) == written for call in calls)


def fan_out(tier, name):
    """No watcher reads before all is written. Half of them replay."""
    calls = [tier.watch(name, **PREFIX, fragment=True) for _ in range(75)]
    written = [tier.put("a/k", size) for size in (1_200_000, 100_000, 100_000)]
    calls += [tier.watch(name, **PREFIX, fragment=True, start_revision=written[0]) for _ in range(75)]
    tier.check_peaks()
    assert tier.metric(name, "coppice_watch_event_bytes") < 8 << 20
    assert all(revisions(call, 3) == written for call in calls)
    tier.check_peaks()


def stalled(tier, name):
    """Each stalled watcher has its own event, and together they exceed the limit."""
    calls = [tier.watch(name, key=b"a/%d" % number) for number in range(100)]
    written = [tier.put(f"a/{number}", 1_400_000) for number in range(100)]
    harness.eventually(lambda: "stalled watch streams" in tier.cluster.log_text(name))
    assert tier.metric(name, "coppice_watch_memory_pauses_total") > 0

    def read(number):
        try:
            return revisions(calls[number], 1)
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL), error
        return revisions(tier.watch(name, key=b"a/%d" % number, start_revision=written[number]), 1)
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        assert list(pool.map(read, range(len(calls)))) == [[revision] for revision in written]
    tier.check_peaks()


def large_delete(tier):
    for number in range(140):
        tier.put(f"a/{number:03}", 1 << 20)
    wide, plain, narrow = ([tier.watch(name, **fields) for name in ("v1", "v1", "v1", "p1")] for fields in (
        {**PREFIX, "prev_kv": True, "fragment": True}, PREFIX, {"key": b"a/090", "prev_kv": True}))
    stubs.ask(tier.writer, "KV", "DeleteRange", {"key": b64("a/"), "range_end": b64("a0")})
    reasons = [next(call).cancel_reason for call in wide]
    assert all(len(next(call).events) == 140 for call in plain)
    assert all(len(next(call).events[0].prev_kv.value) == 1 << 20 for call in narrow)
    tier.check_peaks()
    assert all("exceed the memory limit" in reason for reason in reasons), reasons
    harness.eventually(lambda: "canceled watches" in tier.cluster.log_text("v1"))


def progress(tier):
    calls = [tier.watch("p1", key=b"quiet") for _ in range(4)]
    reader = tier.connect("p1")
    for call in calls * 25:
        tier.put("other")
        revision = stubs.ask(reader, "KV", "Range", {"key": b64("quiet")}).header.revision
        call.ask_progress()
        assert next(call).header.revision == revision


def progress_elsewhere(tier):
    for call in [tier.watch("p1", key=b"quiet") for _ in range(4)] * 25:
        revision = tier.put("other")
        call.ask_progress()
        assert next(call).header.revision == revision


CASES = [
    ("a hot prefix has one subscription per proxy, each at another learner", 3, 3, hot_prefix),
    ("slow and replaying watchers share events at a proxy", 0, 1, fan_out, "p1"),
    ("slow and replaying watchers share events at a learner", 1, 0, fan_out, "l1"),
    ("stalled watchers release a proxy's memory and resume", 0, 1, stalled, "p1"),
    ("stalled watchers release a voter's memory and resume", 0, 0, stalled, "v1"),
    ("a delete beyond the limit cancels only the watches that it does not fit", 0, 1, large_delete),
    ("progress reaches the revision of a read", 1, 1, progress),
    ("progress reaches a revision that only the backend has seen", 0, 1, progress_elsewhere),
]


def run(learners, proxies, case, *args):
    with contextlib.ExitStack() as stack:
        case(Tier(stack, learners, proxies), *args)


def main():
    results = harness.Results()
    for name, *case in CASES:
        if any(word in name for word in sys.argv[1:]) if sys.argv[1:] else "stalled" not in name:
            results.case(name, run, *case)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
