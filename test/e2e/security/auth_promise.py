#!/usr/bin/python3
"""Nothing written after a revocation, or after AuthEnable, reaches a client that it shut out, on any tier.

etcd keeps open watches going, so most cases do not run against it.
"""

import base64
import contextlib
import functools
import signal

import harness
from support import auth_client, auth_cluster, stubs
from support.auth_client import (BAD_TOKEN, DENIED, NO_USER, OK, UNAVAILABLE, UNKNOWN, cancel_reason, expect,
                                 password_of, prefix, status_of)
from support.auth_cluster import case

ONE_LOOP = "--threads=1"  # a proxy shares reads within one event loop
USERS = 100
KEY = b"a/k"
# Ways to take a/ from the user and role of that name.
REVOCATIONS = {
    "RoleRevokePermission": lambda name: {"role": name, **prefix(b"a/")},
    "RoleGrantPermission": lambda name: {"name": name, "perm": {"permType": "WRITE", **prefix(b"a/")}},
    "UserRevokeRole": lambda name: {"name": name, "role": name},
    "RoleDelete": lambda name: {"role": name},
}


@contextlib.contextmanager
def paused(cluster, *nodes):
    """Afterwards the nodes find everything that was sent meanwhile at once."""
    for node in nodes:
        cluster.signal(node, signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            cluster.signal(node, signal.SIGCONT)


def lagging(cluster):
    """Sets of nodes to pause during a change: none, each tier below the leader, and all of those."""
    others = [node for tier, node in cluster.tiers().items() if tier != "leader"]
    return [[], *([node] for node in others), others]


def clients(cluster, user):
    """The user's client on each tier, by tier."""
    token = cluster.login(cluster.front(), user).token if user else None
    return {tier: cluster.client(node, token) for tier, node in cluster.tiers().items()}


def revoke(root, name):
    root.call("RoleRevokePermission", **REVOCATIONS["RoleRevokePermission"](name))


def watching(root, by_tier):
    """Returns a watch of a/ by each client, after it has delivered an event."""
    watches = {tier: client.watch(**prefix(b"a/"), prev_kv=True) for tier, client in by_tier.items()}
    root.put(KEY, b"before")
    for tier, watch in watches.items():
        expect(watch.next_values(), [b"before"], tier)
    return watches


def is_canceled(watch, context):
    """The next response cancels the stream's first watch, whose ID is 0."""
    response = watch.next()
    assert response, f"{context}: the stream ended with {watch.status()}"
    del response["header"]
    expect(response, {"canceled": True, "cancel_reason": cancel_reason(DENIED)}, context)


def is_unavailable(watch, context):
    expect(watch.next(), None, context)
    expect(watch.status()[0], UNAVAILABLE, f"{context}: {watch.status()}")


def revocation_cancels_watches(cluster):
    """The stream's other watch goes on, and history is closed too."""
    root = cluster.enable()
    root.call("RoleAdd", name="other")
    root.grant("other", "READ", key=b"b")
    for number, (rpc, nodes) in enumerate((rpc, nodes) for rpc in REVOCATIONS for nodes in lagging(cluster)):
        root.add_user(name := f"user{number}", "READ", b"a/")
        root.call("UserGrantRole", user=name, role="other")
        watches = watching(root, clients(cluster, name))
        for watch in watches.values():
            watch.send(create_request={"key": b"b"})
            assert watch.next()["created"]
        with paused(cluster, *nodes):
            root.call(rpc, **REVOCATIONS[rpc](name))
            revision = root.put(KEY, b"after")
        for tier, watch in watches.items():
            is_canceled(watch, f"{rpc} with {nodes} paused, {tier}")
            watch.send(create_request={"key": KEY, "start_revision": revision})
            expect(watch.next().get("cancel_reason"), cancel_reason(DENIED), f"{rpc}, {tier}: a watch of history")
        root.put(b"b", b"allowed")
        for tier, watch in watches.items():
            expect(watch.next_values(), [b"allowed"], f"{rpc}, {tier}")
            watch.close()


def dead_token_ends_watches(cluster):
    root = cluster.enable()
    for rpc, request in (("UserChangePassword", {"password": password_of("second")}), ("UserDelete", {})):
        for number, nodes in enumerate(lagging(cluster)):
            root.add_user(name := f"{rpc}{number}", "READ", b"a/")
            watches = watching(root, clients(cluster, name))
            with paused(cluster, *nodes):
                root.call(rpc, name=name, **request)
                root.put(KEY, b"after")
            for tier, watch in watches.items():
                is_unavailable(watch, f"{rpc} with {nodes} paused, {tier}")


def observing(root, by_tier, name):
    """Returns the leader's key and an Observe stream by each client, after its first response."""
    leader = root.call("Campaign", name=name, lease=root.lease(), value=b"before")["leader"]
    streams = {tier: client.stream("Observe", name=name) for tier, client in by_tier.items()}
    for tier, stream in streams.items():
        expect(base64.b64decode(stream.next()["kv"]["value"]), b"before", tier)
    return leader, streams


def reads(by_tier):
    """Starts a linearizable and a serializable read by each client."""
    return {(tier, serializable): client.start("Range", key=KEY, serializable=serializable)
            for tier, client in by_tier.items() for serializable in (False, True)}


def check_reads(started, error):
    """A serializable read may still be served, from the state before the change."""
    for (tier, serializable), read in started.items():
        if serializable and status_of(read) == OK:
            assert all(kv.value != b"after" for kv in read.result().kvs), f"a serializable read at the {tier} leaks"
        else:
            expect(status_of(read), error, f"{tier}, serializable={serializable}")


def before_on_every_node(cluster, root):
    root.put(KEY, b"before")
    for node in cluster.nodes():
        expect(cluster.client(node.name, root.token).get(KEY), b"before")


def enabling_shuts_out(cluster):
    root, anonymous, leader_node = cluster.enable(), clients(cluster, None), harness.leader(cluster)
    for number, nodes in enumerate(lagging(cluster)):
        root.call("AuthDisable")
        before_on_every_node(cluster, root)
        watches = watching(root, anonymous)
        leader, observers = observing(root, anonymous, b"election%d" % number)
        with paused(cluster, *nodes):
            root.call("AuthEnable")
            root = cluster.login(leader_node, "root")
            root.put(KEY, b"after")
            root.call("Proclaim", leader=leader, value=b"after")
            started = reads(anonymous)
        check_reads(started, NO_USER)
        for tier in anonymous:
            is_unavailable(watches[tier], f"{nodes} paused, {tier}")
            expect(observers[tier].next(), None, f"Observe with {nodes} paused, {tier}")


def revocation_ends_observers(cluster):
    root = cluster.enable()
    for number, nodes in enumerate(lagging(cluster)):
        root.add_user(name := f"user{number}", "READ", b"a/")
        leader, observers = observing(root, clients(cluster, name), b"a/election%d" % number)
        with paused(cluster, *nodes):
            revoke(root, name)
            root.call("Proclaim", leader=leader, value=b"after")
        for tier, observer in observers.items():
            expect(observer.next(), None, f"{nodes} paused, {tier}")


def revocation_stops_requests(cluster):
    root = cluster.enable()
    for number, nodes in enumerate(lagging(cluster)):
        root.add_user(name := f"user{number}", "READWRITE", b"a/")
        by_tier, lease = clients(cluster, name), root.lease(b"a/leased")
        before_on_every_node(cluster, root)
        renewals = {tier: client.stream("LeaseKeepAlive", ID=lease) for tier, client in by_tier.items()}
        assert all(stream.next() for stream in renewals.values())
        with paused(cluster, *nodes):
            revoke(root, name)
            root.put(KEY, b"after")
            started = reads(by_tier)
            puts = {tier: client.start("Put", key=KEY) for tier, client in by_tier.items()}
        check_reads(started, DENIED)
        for tier, stream in renewals.items():
            expect(status_of(puts[tier]), DENIED, f"a put at the {tier}")
            stream.send(ID=lease)
            expect((stream.next(), stream.status()), (None, DENIED), f"a keep-alive at the {tier}")


def shared_reads(cluster):
    """Identical reads by allowed and refused callers reach the proxy together, in both orders."""
    root, proxy = cluster.enable(), cluster.front()
    for name in ("ann", "bob", "eve"):
        root.add_user(name, "READ", b"a/")
    ann, bob, eve = (cluster.login(proxy, name) for name in ("ann", "bob", "eve"))
    root.put(KEY, b"before")
    assert all(client.get(KEY) == b"before" for client in (ann, bob, eve))
    merged = cluster.metric(proxy, "coppice_proxy_coalesced_total")
    revoke(root, "bob")
    root.call("UserChangePassword", name="eve", password=password_of("second"))
    root.put(KEY, b"after")
    callers = [(ann, OK), (bob, DENIED), (eve, BAD_TOKEN), (cluster.client(proxy), NO_USER),
               (cluster.client(proxy, root.token), OK), (cluster.login(proxy, "eve", password_of("second")), OK)]

    def burst():
        for order in (callers, callers[::-1]):
            with paused(cluster, proxy):
                started = [(client.start("Range", key=KEY), outcome) for client, outcome in order * 10]
            for read, outcome in started:
                expect(status_of(read), outcome)
                assert outcome != OK or read.result().kvs[0].value == b"after"
        return cluster.metric(proxy, "coppice_proxy_coalesced_total") > merged
    harness.eventually(burst)


def shares_between_tokens(cluster):
    """Each token makes one read in a burst, so only reads with different tokens can be merged."""
    root, proxy = cluster.enable(), cluster.front()
    root.add_user("ann", "READ", b"a/")
    sessions = [cluster.login(proxy, "ann") for _ in range(20)]
    merged = cluster.metric(proxy, "coppice_proxy_coalesced_total")

    def burst():
        with paused(cluster, proxy):
            started = [client.start("Range", key=KEY) for client in sessions]
        assert all(status_of(read) == OK for read in started)
        return cluster.metric(proxy, "coppice_proxy_coalesced_total") > merged
    harness.eventually(burst)


def nested_watches(loser, cluster):
    """The proxy feeds a watch of a/ from another user's subscription to a wider range. One of them loses its right."""
    root, proxy = cluster.enable(), cluster.front()
    ranges = {"wide": prefix(b"a"), "narrow": prefix(b"a/")}
    for name, key_range in ranges.items():
        root.add_user(name, "READ", key_range["key"])
    watches = {name: cluster.login(proxy, name).watch(**key_range) for name, key_range in ranges.items()}
    harness.eventually(lambda: cluster.metric(proxy, "coppice_proxy_fed_subscriptions") == 1)
    watches["narrow"].send(create_request=ranges["wide"])
    expect(watches["narrow"].next().get("cancel_reason"), cancel_reason(DENIED), "joining the wider subscription")
    for key, value, seen_by in ((b"ab", b"outside", ["wide"]), (KEY, b"before", ranges)):
        root.put(key, value)
        for name in seen_by:
            expect(watches[name].next_values(), [value], name)
    with paused(cluster, proxy):
        root.call("RoleRevokePermission", role=loser, **ranges[loser])
        root.put(KEY, b"after")
    is_canceled(watches.pop(loser), loser)
    (name, watch), = watches.items()
    expect(watch.next_values(), [b"after"], name)
    root.put(KEY, b"later")
    expect(watch.next_values(), [b"later"], name)


def revocation_reaches_all_loops(cluster):
    """Events reach the other loops through the first, and must not overtake the rules."""
    root, proxy = cluster.enable(), cluster.front()
    cluster.config["extra"]["proxy"] = ["--threads=4", "--connections-per-thread=1"]
    cluster.kill(proxy)
    cluster.start(proxy)
    harness.eventually(lambda: cluster.log_text(proxy).count("ready to serve client requests") == 2)
    root.add_user("reader", "READ", b"a/")
    token = cluster.login(proxy, "reader").token
    channels = [stubs.channel(cluster.node(proxy).client) for _ in range(4)]
    watches = [auth_client.Client(channel, token).watch(**prefix(b"a/")) for channel in channels]
    root.call("RoleRevokePermission", role="reader", **prefix(b"a/"))
    root.put(KEY, b"after")
    for watch, channel in zip(watches, channels):
        is_canceled(watch, "reader")
        channel.close()


def one_subscription(cluster):
    """It also outlives the rights of the user who opened it."""
    root, proxy = cluster.enable(), cluster.front()
    root.add_user("first", "READ", b"a/")
    watches = [cluster.login(proxy, "first").watch(**prefix(b"a/"))]
    for number in range(1, USERS):
        root.add_user(name := f"user{number}")
        root.call("UserGrantRole", user=name, role="first")
        watches.append(cluster.login(proxy, name).watch(**prefix(b"a/")))
    harness.eventually(lambda: cluster.metric(proxy, "coppice_proxy_watchers") == USERS)
    expect(cluster.metric(proxy, "coppice_proxy_subscriptions"), 1, "subscriptions")
    root.call("UserDelete", name="first")
    root.put(KEY, b"after")
    is_unavailable(watches[0], "the first user")
    for watch in watches[1:]:
        expect(watch.next_values(), [b"after"])
    expect(cluster.metric(proxy, "coppice_proxy_subscriptions"), 1, "subscriptions afterwards")


def waiters_leave(cluster):
    """A waiter without the right to delete its key must not block the queue, whether it gives up or its turn comes."""
    root = cluster.enable()
    for tier, node in cluster.tiers().items():
        for rpc, gives_up in (("Lock", True), ("Lock", False), ("Campaign", True), ("Campaign", False)):
            root.add_user(name := f"{tier}-{rpc}-{gives_up}", "READWRITE", b"a/")
            lock, holder = b"a/" + name.encode(), root.lease()

            def queued():
                return int(root.call("Range", **prefix(lock + b"/"), count_only=True).get("count", 0))
            root.call(rpc, name=lock, lease=holder)
            waiter = cluster.login(node, name).start(rpc, name=lock, lease=root.lease())
            harness.eventually(lambda: queued() == 2)
            revoke(root, name)
            if gives_up:
                waiter.cancel()
                harness.eventually(lambda: queued() == 1)
            root.call("LeaseRevoke", ID=holder)
            if not gives_up:
                expect(status_of(waiter), (UNKNOWN, DENIED[1]), name)
            harness.eventually(lambda: queued() == 0)


CASES = [
    case("a revocation stops reads, writes and keep-alives", revocation_stops_requests, ours=True),
    case("a revocation cancels open watches", revocation_cancels_watches, ours=True),
    case("a dead token ends its watch streams", dead_token_ends_watches, ours=True),
    case("AuthEnable shuts out anonymous reads, watches and observers", enabling_shuts_out, ours=True),
    case("a revocation ends election observers", revocation_ends_observers, ours=True),
    case("a waiter leaves the queue after losing its right", waiters_leave, ours=True),
    case("a proxy shares no read with a refused caller", shared_reads, ONE_LOOP, ours=True, voters=1),
    case("a proxy shares reads between the tokens of a user", shares_between_tokens, ONE_LOOP, ours=True, voters=1),
    *(case(f"nested watches at a proxy: the {loser} one loses its right", functools.partial(nested_watches, loser),
           ONE_LOOP, ours=True, voters=1) for loser in ("narrow", "wide")),
    case("a revocation reaches all loops of a proxy", revocation_reaches_all_loops, ours=True, voters=1),
    case(f"{USERS} users share one subscription", one_subscription, ONE_LOOP, ours=True, voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
