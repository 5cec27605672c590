#!/usr/bin/python3
"""A connection's weak reads see its own writes, the events that it was sent and its earlier reads."""

import contextlib
import http.client
import json
import math
import time

import grpc

import harness
from cluster.metrics import Scrape
from support import stubs
from support.auth_client import Client, expect, to_json
from support.relayed import relayed

ROUNDS = 20
WAIT_S = 0.085  # on a busy machine, a read that has waited this long may miss an event or an earlier read
GET = {"key": b"k", "serializable": True}
BOUNDED = [("coppice-consistency", "bounded"), ("coppice-max-staleness", "1h")]


def revision(response):
    return int(response["header"]["revision"])


def check(write, read, patience_s=math.inf):
    """Both return a revision, and `read` is given that of the write."""
    seen = 0
    for _ in range(ROUNDS):
        written = write()
        began = time.monotonic()
        found = read(written)
        assert found >= written or time.monotonic() - began >= patience_s, f"read {found} after {written}"
        seen += found >= written
    assert seen > 0, "every read gave up"


def every_kind_of_read(client, _address, _other):
    def at_revision(written):
        return revision(client.call("Range", revision=written, **GET))

    def bounded(_):
        path, _, request, response = stubs.METHODS["KV", "Range"]
        call = client.channel.unary_unary(path, request.SerializeToString, response.FromString)
        return call(request(key=b"k"), harness.WAIT_S, BOUNDED).header.revision

    for read in (lambda _: revision(client.call("Range", **GET)), at_revision, bounded,
                 lambda _: revision(client.call("Txn", success=[{"request_range": GET}])),
                 lambda _: revision(client.stream("RangeStream", **GET).next()["range_response"])):
        check(lambda: client.put(b"k"), read)


def every_kind_of_write(client, _address, other):
    def delete():
        other.put(b"k")
        return revision(client.call("DeleteRange", key=b"k"))

    def unlock():
        other.put(b"k")
        return revision(client.call("Unlock", key=b"k"))

    other.put(b"large", b"x" * 300_000)
    large = [{"request_put": {"key": b"k"}}, {"request_range": {"key": b"large"}}]
    for write in (delete, unlock, lambda: revision(client.call("Txn", success=large)),
                  lambda: revision(client.call("LeaseRevoke", ID=other.lease(b"k")))):
        check(write, lambda _: revision(client.call("Range", **GET)))


def the_gateway(_client, address, _other):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=harness.WAIT_S)) as connection:
        def post(method, request):
            connection.request("POST", "/v3/kv/" + method, json.dumps(to_json(request)).encode())
            return revision(json.load(connection.getresponse()))

        check(lambda: post("put", {"key": b"k"}), lambda _: post("range", GET))


def outcome_of_a_short_read(client):
    path, _, request, response = stubs.METHODS["KV", "Range"]
    call = client.channel.unary_unary(path, request.SerializeToString, response.FromString)
    return call.future(request(**GET), 1).code()


def lag(cluster, network, lagging, delay_s):
    for voter in cluster.nodes("voter"):
        for name in ("l1", "l2"):
            network.delay(voter.name, name, delay_s if name == lagging else 0)


def events_through_a_proxy(cluster, network, other):
    """The watches are spread over both learners, and each learner lags in turn."""
    with stubs.channel(cluster.node("p1").client) as channel:
        client = Client(channel)
        watches = [(key, client.watch(key=key)) for key in (b"w/%d" % number for number in range(ROUNDS))]

        def event():
            key, watch = watches.pop(0)
            watches.append((key, watch))
            other.put(key)
            return revision(watch.next())

        for lagging in ("l1", "l2"):
            lag(cluster, network, lagging, 0.02)
            check(event, lambda _: revision(client.call("Range", **GET)), WAIT_S)


def reads_through_a_proxy(cluster, network, other):
    """Large lists are spread over both learners, and one of them lags. Another connection writes."""
    for number in range(4):
        other.put(b"list/%d" % number, b"x" * 30_000)
    weak = {"key": b"list/", "range_end": b"list0", "serializable": True}
    lag(cluster, network, "l2", 0.15)
    with stubs.channel(cluster.node("p1").client) as channel:
        client = Client(channel)

        def ranged():
            return client.call("Range", **weak)

        def in_txn():
            return client.call("Txn", success=[{"request_range": weak}])

        def streamed():
            return client.stream("RangeStream", **weak).next()["range_response"]

        def await_both_learners():
            servers = set()
            harness.eventually(lambda: servers.add(ranged()["header"]["member_id"]) or len(servers) > 1)

        def check_order(first, second):
            for _ in range(ROUNDS):
                other.put(b"k")
                seen = revision(first())
                began = time.monotonic()
                found = second()
                assert revision(found) >= seen or time.monotonic() - began >= WAIT_S, \
                    f"{second.__name__} read {revision(found)} after {seen}"

        for read in (ranged, in_txn, streamed):
            check_order(read, read)
        await_both_learners()  # once the writes stop, the lagging learner gets its share again
        check_order(lambda: client.call("Range", key=b"list/", range_end=b"list0"), ranged)
        assert Scrape(cluster.node("p1").metrics).sum("coppice_proxy_reread_total") > 0, "no answer was too old"
        # Its slow linearizable reads may have ejected it, which lasts as long as the delay.
        lag(cluster, network, "l2", 0)
        await_both_learners()


def a_revision_that_is_lost_does_not_stop_reads():
    with relayed(1, 1) as (cluster, network), stubs.channel(cluster.node("p1").client) as channel:
        client = Client(channel)
        expect(stubs.call(cluster.node("l1").client, "Range", to_json({"key": b"k"})), {})
        network.block("v1", "l1")
        stubs.call(cluster.node("v1").client, "Put", to_json({"key": b"k"}))
        expect(len(client.call("Range", key=b"k")["kvs"]), 1)
        cluster.kill("v1")
        expect(client.call("Range", **GET).get("kvs"), None)


def an_abandoned_read_does_not_delay_a_stop():
    with relayed(1, 1) as (cluster, network), stubs.channel(cluster.node("p1").client) as channel:
        client = Client(channel)
        with stubs.channel(cluster.node("l1").client) as direct:
            member = Client(direct).call("Range", key=b"k")["header"]["member_id"]
        harness.eventually(lambda: client.call("Range", key=b"k")["header"]["member_id"] == member)
        network.block("v1", "l1")
        client.call("Range", key=b"k")  # the proxy hedges it, and the voter answers
        began = time.monotonic()
        cluster.stop(["l1"])
        assert (took := time.monotonic() - began) < 5, f"the learner took {took:.1f} s to stop"


def a_node_that_cannot_catch_up_answers_all_but_the_writer():
    with relayed(1, 1) as (cluster, network), stubs.channel(cluster.node("p1").client) as channel, \
            stubs.channel(cluster.node("p1").client) as readers_channel:
        client = Client(channel)
        network.block("v1", "l1")
        check(lambda: client.put(b"k"), lambda _: revision(client.call("Range", **GET)))
        client.put(b"k")
        reader = Client(readers_channel)
        reader.call("DeleteRange", key=b"missing")
        reader.call("Txn", compare=[{"key": b"k", "target": "VERSION"}], success=[{"request_put": {"key": b"k"}}])
        cluster.kill("v1")
        expect(reader.call("Range", **GET).get("kvs"), None)
        expect(outcome_of_a_short_read(client), grpc.StatusCode.DEADLINE_EXCEEDED)


def a_lagging_learner_waits_for_the_write():
    with relayed(3, 1) as (cluster, network), stubs.channel(cluster.node("l1").client) as channel:
        client = Client(channel)
        for voter in cluster.nodes("voter"):
            network.delay(voter.name, "l1", 0 if voter.name == harness.leader(cluster) else 0.2)
        for _ in range(3):
            written = client.put(b"k")
            assert (found := revision(client.call("Range", **GET))) >= written, f"read {found} after {written}"


def main():
    results = harness.Results()
    with relayed(3, 2, {role: ["--threads=3"] for role in ("learner", "proxy")}) as (cluster, network):
        leader, follower = harness.leader(cluster), harness.follower(cluster)
        for voter in cluster.nodes("voter"):
            for name in ("l1", "l2") if voter.name != leader else ():
                network.delay(voter.name, name, 0.005)
        with stubs.channel(cluster.node(leader).client) as to_leader:
            for tier, name in (("follower", follower), ("learner", "l1"), ("proxy", "p1")):
                address = cluster.node(name).client
                for case in (every_kind_of_read, every_kind_of_write, the_gateway):
                    with stubs.channel(address) as channel:
                        results.case(f"{tier}: {case.__name__.replace('_', ' ')}", case, Client(channel), address,
                                     Client(to_leader))
            results.each([events_through_a_proxy, reads_through_a_proxy], cluster, network, Client(to_leader))
    results.each([a_node_that_cannot_catch_up_answers_all_but_the_writer, a_lagging_learner_waits_for_the_write,
                  a_revision_that_is_lost_does_not_stop_reads, an_abandoned_read_does_not_delay_a_stop])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
