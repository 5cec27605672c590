#!/usr/bin/python3
"""A lease with 10,000 keys, revoked and expired: they all go in one revision, as a watch at each tier sees it."""

import contextlib

import harness
from cluster.gateway import b64
from support import stubs

KEYS, A_TXN = 10_000, 100
ALL = {"key": b64("l/"), "range_end": b64("l0")}
TTL_S = 5


def grant_with_keys(channel, ttl):
    lease = stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": ttl}).ID
    for first in range(0, KEYS, A_TXN):
        puts = [{"request_put": {"key": b64(f"l/{i:05}"), "lease": lease}} for i in range(first, first + A_TXN)]
        done = stubs.ask(channel, "KV", "Txn", {"success": puts})
        assert next(stubs.ask(channel, "Lease", "LeaseKeepAlive", {"ID": lease})).TTL == ttl
    assert len(stubs.ask(channel, "Lease", "LeaseTimeToLive", {"ID": lease, "keys": True}).keys) == KEYS
    return lease, done.header.revision


def go_at_once(cluster, end):
    """What `end` does to the lease is seen at each tier as one revision."""
    with contextlib.ExitStack() as stack:
        channels = [stack.enter_context(stubs.channel(node.client)) for node in cluster.nodes()]
        proxy = channels[-1]
        lease, revision = grant_with_keys(proxy, TTL_S if end is None else 100)
        watches = [stubs.ask(channel, "Watch", "Watch", {"create_request": {**ALL, "start_revision": revision + 1}},
                             timeout_s=30) for channel in channels]
        for watch in watches:
            assert next(watch).created
        if end is not None:
            end(proxy, lease)
        for node, watch in zip(cluster.nodes(), watches):
            events = next(watch).events
            assert len(events) == KEYS, (node.name, len(events))
            assert {(event.type, event.kv.mod_revision) for event in events} == {(1, revision + 1)}, node.name
            watch.cancel()
        left = stubs.ask(proxy, "KV", "Range", ALL)
        assert (left.count, left.header.revision) == (0, revision + 1), left.header
        assert stubs.ask(proxy, "Lease", "LeaseTimeToLive", {"ID": lease}).TTL == -1


def revoke(channel, lease):
    stubs.ask(channel, "Lease", "LeaseRevoke", {"ID": lease})


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1) as cluster:
        results.case("10,000 keys go with a lease that is revoked", go_at_once, cluster, revoke)
        results.case("10,000 keys go with a lease that expires", go_at_once, cluster, None)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
