#!/usr/bin/python3
"""A proxy keeps working over narrow and partly cut links to its backends, and says when it cannot.

  test/e2e/faults/proxy_links.py [long]     `long` runs the cases that move many megabytes instead
"""

import collections
import sys
import time

import grpc

import harness
from support import stubs
from support.relayed import relayed

MIB, MBIT = 1 << 20, 125_000
HAS_LEADER = [("hasleader", "true")]


def start(channel, rpc, metadata=(), timeout_s=90, **fields):
    path, kind, request, response = stubs.METHODS[stubs.SERVICES[rpc], rpc]
    method = getattr(channel, kind)(path, request.SerializeToString, response.FromString)
    if kind == "stream_stream":
        return method(iter([request(**fields)]), timeout=timeout_s, metadata=metadata)
    return method.future(request(**fields), timeout=timeout_s, metadata=metadata)


def watch(channel):
    call = start(channel, "Watch", HAS_LEADER, 30, create_request={"key": b"k"})
    assert next(call).created
    return call


def health(cluster):
    return [harness.http_get(cluster.node("p1").client, path)[0] for path in ("/health", "/readyz")]


def all_succeed(calls):
    errors = collections.Counter(call.details() for call in calls if call.exception())
    assert not errors, errors


def only_leader(cluster, network, bytes_per_s):
    """Leaves the proxy one narrow link."""
    for name in set(cluster.config["names"]) - {harness.leader(cluster)}:
        network.block(name, "p1")
    time.sleep(1.5)
    network.throttle("p1", bytes_per_s)


def an_event_that_takes_seconds_arrives(cluster, network, channel):
    events = watch(channel)
    network.throttle("p1", 2 * MBIT)
    start(channel, "Put", key=b"k", value=bytes(MIB)).result()
    assert len(next(events).events[0].kv.value) == MIB
    assert health(cluster) == [200, 200]


def a_lease_outlives_a_cut_towards_the_leader(cluster, network, channel):
    lease = start(channel, "LeaseGrant", TTL=4).result().ID
    time.sleep(0.5)
    network.block("p1", harness.leader(cluster))
    assert next(start(channel, "LeaseKeepAlive", ID=lease)).TTL == 4


def a_proxy_without_backends_says_so(cluster, network, channel):
    events = watch(channel)
    for node in cluster.nodes():
        network.block(node.name, "p1")
    assert events.details() == "etcdserver: no leader"
    assert health(cluster) == [503, 503], health(cluster)
    assert start(channel, "Watch", HAS_LEADER).code() == grpc.StatusCode.UNAVAILABLE
    network.heal()
    harness.eventually(lambda: health(cluster) == [200, 200])


def a_starting_proxy_lets_a_watch_be_retried(cluster, network, _):
    """etcd's Go client gives a watch up after `no leader`."""
    for node in cluster.nodes():
        network.block(node.name, "p1")
    cluster.kill("p1")
    cluster.start("p1")
    harness.eventually(lambda: health(cluster) == [503, 503])
    with stubs.channel(cluster.node("p1").client) as channel:
        plain, with_leader = start(channel, "Watch"), start(channel, "Watch", HAS_LEADER)
        assert (plain.code(), plain.details()) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")
        assert with_leader.details() == "etcdserver: no leader"


def a_cut_from_any_one_node_fails_no_later_call(cluster, network, channel):
    events = watch(channel)
    for name in (harness.leader(cluster), harness.follower(cluster), "l1"):
        network.block(name, "p1")
        network.block("p1", name)
        start(channel, "Range", HAS_LEADER, key=b"k").result()
        time.sleep(1.5)  # a write that is sent into the cut has an unknown outcome
        revision = start(channel, "Put", HAS_LEADER, key=b"k").result().header.revision
        assert next(events).events[0].kv.mod_revision == revision
        assert health(cluster) == [200, 200]
        network.heal()
        time.sleep(1)


def large_reads_share_a_narrow_link_with_writes(cluster, network, channel):
    keys = [b"%d" % number for number in range(100)]
    all_succeed([start(channel, "Put", key=key, value=bytes(MIB // 2)) for key in keys])
    only_leader(cluster, network, 20 * MBIT)
    readers = [stubs.channel(cluster.node("p1").client) for _ in keys]
    calls = [start(reader, "Range", HAS_LEADER, key=key) for reader, key in zip(readers, keys)]
    time.sleep(1)
    all_succeed([*calls, start(channel, "Put", HAS_LEADER, key=b"k", value=bytes(MIB))])
    for reader in readers:
        reader.close()


def large_reads_without_a_deadline_outlast_the_default_timeout(cluster, network, channel):
    keys = [b"%d" % number for number in range(60)]
    all_succeed([start(channel, "Put", key=key, value=bytes(400_000)) for key in keys])
    only_leader(cluster, network, 10 * MBIT)
    all_succeed([start(channel, "Range", timeout_s=None, key=key) for key in keys])


def a_lease_outlives_large_writes_on_a_narrow_link(cluster, network, channel):
    lease = start(channel, "LeaseGrant", TTL=4).result().ID
    for node in cluster.nodes():
        network.link("p1", node.name).bytes_per_s = 10 * MBIT
    puts = [start(channel, "Put", key=b"k", value=bytes(MIB)) for _ in range(10)]
    while not all(put.done() for put in puts):
        time.sleep(1)
        assert next(start(channel, "LeaseKeepAlive", ID=lease)).TTL == 4
    all_succeed(puts)


def run(case):
    with relayed(3, 1) as (cluster, network), stubs.channel(cluster.node("p1").client) as channel:
        case(cluster, network, channel)


def main():
    results = harness.Results()
    short = (an_event_that_takes_seconds_arrives, a_lease_outlives_a_cut_towards_the_leader,
             a_proxy_without_backends_says_so, a_starting_proxy_lets_a_watch_be_retried)
    long = (a_cut_from_any_one_node_fails_no_later_call, large_reads_share_a_narrow_link_with_writes,
            large_reads_without_a_deadline_outlast_the_default_timeout, a_lease_outlives_large_writes_on_a_narrow_link)
    results.each(long if "long" in sys.argv[1:] else short, through=run)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
