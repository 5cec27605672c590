#!/usr/bin/python3
"""Bursts that etcd serves are served in full at every tier: keep-alives and large writes."""

import collections
import contextlib
import signal
import threading
import time

import grpc

import harness
from support import http2, stubs

KEEP_ALIVES = 10_000  # more than the stream's flow-control window holds
TIMEOUT_S = 120
STALL_S = 1  # of the follower, well below the election timeout


def keep_alives(node):
    """Sends them as fast as flow control allows, as the Go client does. The last one is for another lease."""
    with stubs.channel(node.client) as channel:
        leases = [stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": 600}).ID for _ in range(2)]
    path, _, request, response = stubs.METHODS["Lease", "LeaseKeepAlive"]
    first, last = (http2.message(request(ID=lease).SerializeToString()) for lease in leases)
    unsent, renewed = first * KEEP_ALIVES + last, response(ID=leases[1], TTL=600).SerializeToString()
    with contextlib.closing(http2.Caller(node.client)) as caller:
        caller.open(1, path.encode())
        deadline = time.monotonic() + TIMEOUT_S
        while renewed not in caller.tail:
            unsent = unsent[caller.data(1, unsent):]
            assert not caller.listen(0.1) and not caller.ended, "the server ended the stream"
            assert time.monotonic() < deadline, f"no response to the last keep-alive; {len(unsent)} bytes unsent"


def writes(cluster, node, connections, count, size):
    """Concurrent transactions of `size` bytes pile up while the follower stalls, and all succeed. Their writing
    branch is not taken, so the store stays small."""
    follower = harness.follower(cluster)
    path, _, request, _ = stubs.METHODS["KV", "Txn"]
    body = request(failure=[{"request_put": {"key": b"k", "value": b"x" * size}}]).SerializeToString()
    with contextlib.ExitStack() as stack:
        channels = [stack.enter_context(grpc.insecure_channel(node.client, [("grpc.use_local_subchannel_pool", 1)]))
                    for _ in range(connections)]
        cluster.signal(follower, signal.SIGSTOP)
        resume = threading.Timer(STALL_S, cluster.signal, (follower, signal.SIGCONT))
        resume.start()
        stack.callback(resume.join)
        calls = [channels[i % connections].unary_unary(path).future(body, timeout=TIMEOUT_S) for i in range(count)]
        errors = collections.Counter(call.details() for call in calls if call.exception())
    assert not errors, errors


def main():
    results = harness.Results()
    with harness.coppice(2, 1, 1, {"voter": ["--election-timeout", "5000"]}, timeout_s=60) as cluster:
        voter, _, learner, proxy = cluster.nodes()
        for node in (voter, learner, proxy):
            results.case(f"10,000 keep-alives at once: {node.name}", keep_alives, node)
        for node in (learner, proxy):
            results.case(f"60 MB of writes on 6 connections: {node.name}", writes, cluster, node, 6, 60, 1_000_000)
        results.case("120 MB of writes on one connection", writes, cluster, proxy, 1, 2000, 60_000)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
