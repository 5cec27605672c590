#!/usr/bin/python3
"""A lease with 10,000 keys, revoked and expired: they all go in one revision, as a watch at each tier sees it.

With the argument `long`: an abandoned lease expires while the leader keeps moving."""

import contextlib
import itertools
import sys
import time

import harness
from cluster.gateway import b64
from support import stubs
from support.releases import make_leader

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


def expires_under_moving_leaders(cluster, term_s):
    ttl, proxy, began = 20, cluster.node("p1").client, time.monotonic()
    abandoned, renewed = ({"ID": stubs.call(proxy, "LeaseGrant", {"TTL": ttl})["ID"]} for _ in range(2))
    voters, moved = itertools.cycle(cluster.nodes("voter")), began
    while abandoned in stubs.call(proxy, "LeaseLeases")["leases"]:
        assert time.monotonic() - began < 2 * ttl + 15, "the abandoned lease is still there"
        if time.monotonic() - moved >= term_s:
            assert int(stubs.call(proxy, "LeaseKeepAlive", renewed)["TTL"]) > 0
            make_leader(cluster, next(node.name for node in voters if node.name != harness.leader(cluster)))
            moved = time.monotonic()
        time.sleep(0.2)
    lasted = time.monotonic() - began
    print(f"     a lease of {ttl} s lasted {lasted:.1f} s", flush=True)
    assert lasted >= ttl and renewed in stubs.call(proxy, "LeaseLeases")["leases"]


def main():
    results = harness.Results()
    if sys.argv[1:] == ["long"]:
        with harness.coppice(3, 0, 1) as cluster:
            for term_s in (8, 2):
                results.case(f"a lease expires though the leader moves every {term_s} s",
                             expires_under_moving_leaders, cluster, term_s)
        return results.close()
    with harness.coppice(3, 1, 1) as cluster:
        results.case("10,000 keys go with a lease that is revoked", go_at_once, cluster, revoke)
        results.case("10,000 keys go with a lease that expires", go_at_once, cluster, None)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
