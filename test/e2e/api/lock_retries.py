#!/usr/bin/python3
"""The Lock and Election services with clients that retry, repeat and cancel, and with nodes that hang or lag.

A key that a call has returned stays until its client releases it, and an observer gets every put of the leader's key.
"""

import base64
import contextlib
import itertools
import signal
import threading

import grpc

import harness
from cluster.gateway import b64
from support import failpoints, stubs
from support.auth_client import Client, expect, prefix, to_json
from support.relayed import relayed

GIVE_UP_S = 0.2
NOT_FOUND = 5
NAMES = (b"lock%d" % number for number in itertools.count())


class Scene:
    """Scene has a new lock, and connections to the voter and to one other node."""

    def __init__(self, cluster, network, node):
        self.cluster, self.network, self.node, self.name = cluster, network, node, next(NAMES)
        self.voter, self.other = (Client(stubs.channel(cluster.node(name).client)) for name in ("v1", node))
        self.lease = self.voter.lease()
        self.contend = {"name": self.name, "lease": self.lease}
        self.settle()

    def close(self):
        self.voter.channel.close()
        self.other.channel.close()

    def settle(self):
        """Makes more round trips through the other node than an abandoned call needs to finish."""
        for _ in range(5):
            harness.eventually(lambda: self.other.status("Put", key=b"settle")[0] == 0)

    def queue(self):
        return self.voter.call("Range", **prefix(self.name + b"/"), sort_target="CREATE").get("kvs", [])

    def await_queue(self, length):
        harness.eventually(lambda: len(self.queue()) == length)

    @contextlib.contextmanager
    def late(self, rpc, **request):
        """The call times out at the other node, which hangs until the end of the block."""
        self.cluster.signal(self.node, signal.SIGSTOP)
        try:
            assert not succeeds_within(GIVE_UP_S, self.other, rpc, **request)
            # The client sends its cancellation in the background, and so within the time of another call.
            assert not succeeds_within(GIVE_UP_S, self.other, "Range", key=b"k")
            yield
        finally:
            self.cluster.signal(self.node, signal.SIGCONT)
        self.settle()

    def expect_held(self, held):
        assert not succeeds_within(GIVE_UP_S, self.voter, "Lock", name=self.name, lease=self.voter.lease()), \
            "a rival got the lock"
        expect(self.queue()[0]["create_revision"], held["create_revision"], "the holder's key")


def succeeds_within(timeout_s, client, rpc, **request):
    try:
        stubs.ask(client.channel, stubs.SERVICES[rpc], rpc, to_json(request), timeout_s)
    except grpc.RpcError:
        return False
    return True


def release_of(rpc, won):
    return ("Unlock", {"key": won["key"]}) if rpc == "Lock" else ("Resign", {"leader": won["leader"]})


def a_late_first_call_spares_the_holder(scene, rpc):
    with scene.late(rpc, **scene.contend):
        scene.voter.call(rpc, **scene.contend)
        held, = scene.queue()
    scene.expect_held(held)


def a_first_call_that_created_the_key_spares_the_holder(scene, rpc):
    scene.network.block("v1", scene.node)
    try:
        first = scene.other.start(rpc, **scene.contend)
        scene.await_queue(1)
        first.cancel()
        scene.voter.call(rpc, **scene.contend)
        held, = scene.queue()
    finally:
        scene.network.heal()
    scene.settle()
    scene.expect_held(held)


def a_late_first_call_spares_a_waiting_retry(scene, rpc):
    holder = scene.voter.lease()
    scene.voter.call(rpc, name=scene.name, lease=holder)
    with scene.late(rpc, **scene.contend):
        retry = scene.voter.start(rpc, **scene.contend)
        scene.await_queue(2)
        waiting = scene.queue()[1]
    scene.voter.call("LeaseRevoke", ID=holder)
    retry.result()
    scene.expect_held(waiting)


def a_holder_repeats_its_call_with_short_deadlines(scene, rpc):
    scene.voter.call(rpc, **scene.contend)
    held, = scene.queue()
    for attempt in range(150):
        succeeds_within(0.0005 + attempt % 30 * 0.0002, scene.other, rpc, **scene.contend)
    scene.settle()
    scene.expect_held(held)


def a_waiter_leaves_after_its_retry_gives_up_too(scene, rpc):
    scene.voter.call(rpc, name=scene.name, lease=scene.voter.lease())
    first = scene.other.start(rpc, **scene.contend)
    scene.await_queue(2)
    retry = scene.voter.start(rpc, **scene.contend)
    harness.eventually(lambda: scene.queue()[1]["version"] == "2")
    first.cancel()
    scene.settle()
    expect(len(scene.queue()), 2, "the retry still waits")
    retry.cancel()
    scene.await_queue(1)


def a_waiter_without_a_lease_leaves_none_behind(scene, rpc):
    scene.voter.call(rpc, **scene.contend)
    waiter = scene.other.start(rpc, name=scene.name)
    scene.await_queue(2)
    lease = scene.queue()[1]["lease"]
    waiter.cancel()
    harness.eventually(lambda: scene.voter.call("LeaseTimeToLive", ID=lease)["TTL"] == "-1", 30)  # it has 60 s
    scene.await_queue(1)


def a_late_release_spares_the_next_acquisition(scene, rpc):
    release, request = release_of(rpc, scene.voter.call(rpc, **scene.contend))
    with scene.late(release, **request):
        scene.voter.call(rpc, **scene.contend)
        held, = scene.queue()
    scene.expect_held(held)


def a_release_does_not_wait_for_a_slow_store(scene, rpc):
    """The learner's store applies nothing, but the learner forwards writes."""
    def delays():
        return scene.cluster.log_text(scene.node).count("failpoint worker.apply")

    release, request = release_of(rpc, scene.voter.call(rpc, **scene.contend))
    before = delays()
    failpoints.arm(scene.cluster, scene.node, "worker.apply delay=4000")
    try:
        scene.other.put(b"slow")
        harness.eventually(lambda: delays() > before)
        assert succeeds_within(2, scene.other, release, **request), "the release has waited for the store"
    finally:
        failpoints.arm(scene.cluster, scene.node, "")
    expect(scene.queue(), [])


def a_release_ends_beside_the_holders_puts(scene, rpc):
    release, request = release_of(rpc, scene.voter.call(rpc, **scene.contend))
    key = scene.name + b"/%x" % int(scene.lease)
    over = threading.Event()

    def update():
        while not over.is_set():
            scene.voter.status("Put", key=key, ignore_lease=True)  # which does not create the key

    updater = threading.Thread(target=update)
    scene.network.delay("v1", scene.node, 0.1)
    updater.start()
    try:
        assert succeeds_within(5, scene.other, release, **request), "the release has starved"
    finally:
        over.set()
        updater.join()
        scene.network.heal()
    expect(scene.queue(), [])


def a_late_revocation_spares_the_next_lease_with_its_id(scene):
    with scene.late("LeaseRevoke", ID=scene.lease):
        scene.voter.call("LeaseRevoke", ID=scene.lease)
        scene.voter.call("LeaseGrant", ID=scene.lease, TTL=600)
        scene.voter.call("Lock", **scene.contend)
        held, = scene.queue()
    scene.expect_held(held)


def a_revocation_that_waits_for_a_leader_outlives_its_client(scene):
    """A client that exits cancels its calls, and closes the connection just afterwards.

    The proxy may drop a revocation between the two, so several clients try."""
    clients = {scene.voter.lease(): Client(stubs.channel(scene.cluster.node(scene.node).client)) for _ in range(6)}
    for client in clients.values():
        client.call("Range", key=b"k")
    scene.cluster.kill("v1")
    harness.eventually(lambda: not succeeds_within(GIVE_UP_S, scene.other, "Range", key=b"k"))
    for lease, client in clients.items():
        revocation = client.start("LeaseRevoke", ID=lease)
        assert not succeeds_within(GIVE_UP_S, client, "Range", key=b"k")  # both have arrived by now
        client.channel.close()
        del revocation  # dropping it earlier would cancel it
    scene.cluster.start("v1")
    harness.eventually(lambda: any(scene.voter.status("Put", key=b"k", lease=each)[0] == NOT_FOUND for each in clients))


def late_writes_spare_a_proclamation(scene):
    leader = scene.voter.call("Campaign", **scene.contend, value=b"first")["leader"]
    for rpc, request in (("Proclaim", {"leader": leader}), ("Put", {"key": base64.b64decode(leader["key"])})):
        with scene.late(rpc, **request, value=b"late"):
            pass
        expect([kv["value"] for kv in scene.queue()], [b64("first")], rpc)


def a_late_campaign_spares_a_proclamation(scene):
    with scene.late("Campaign", **scene.contend, value=b"candidate"):
        leader = scene.voter.call("Campaign", **scene.contend, value=b"candidate")["leader"]
        scene.voter.call("Proclaim", leader=leader, value=b"proclaimed")
    expect([kv["value"] for kv in scene.queue()], [b64("proclaimed")])
    scene.other.call("Campaign", **scene.contend, value=b"again")
    expect([kv["value"] for kv in scene.queue()], [b64("again")], "a new Campaign sets its value")


def a_distant_observer_gets_every_value(scene):
    leader = scene.voter.call("Campaign", **scene.contend, value=b"first")["leader"]
    observer = scene.other.stream("Observe", name=scene.name)
    expect(observer.next()["kv"]["value"], b64("first"))
    scene.network.delay("v1", scene.node, 0.04)
    try:
        values = []
        for number in range(20):
            values += [b"proclaimed %d" % number, b"elected %d" % number]
            scene.voter.call("Proclaim", leader=leader, value=values[-2])
            scene.voter.call("Resign", leader=leader)
            leader = scene.voter.call("Campaign", **scene.contend, value=values[-1])["leader"]
        for value in values:
            expect(base64.b64decode(observer.next()["kv"]["value"]), value)
    finally:
        scene.network.heal()


def an_observer_that_stops_reading_resumes_from_history(scene):
    """The second time, its history is compacted. That it then skips values shows that the node did not hold them."""
    leader = scene.voter.call("Campaign", **scene.contend, value=b"0")["leader"]
    observer = stubs.ask(scene.other.channel, "Election", "Observe", to_json({"name": scene.name}))
    values = (int(response.kv.value) for response in observer)

    def proclaim(numbers):
        for number in numbers:
            done = scene.voter.call("Proclaim", leader=leader, value=b"%100000d" % number)
        return done["header"]["revision"]

    expect(next(values), 0)
    proclaim(range(1, 31))
    expect(list(itertools.islice(values, 30)), list(range(1, 31)))
    scene.voter.call("Compact", revision=proclaim(range(31, 61)))
    scene.settle()
    rest = list(itertools.takewhile(lambda value: value != 60, values))
    assert len(rest) < 20 and rest == sorted(set(rest)), rest


def main():
    results = harness.Results()
    with relayed(1, 1) as (cluster, network):
        def check(case, node, *arguments):
            with contextlib.closing(Scene(cluster, network, node)) as scene:
                results.case(", ".join([case.__name__.replace("_", " "), node, *arguments]), case, scene, *arguments)

        for node, rpc in (("p1", "Lock"), ("l1", "Campaign")):
            for case in (a_late_first_call_spares_the_holder, a_late_first_call_spares_a_waiting_retry,
                         a_holder_repeats_its_call_with_short_deadlines, a_waiter_leaves_after_its_retry_gives_up_too,
                         a_waiter_without_a_lease_leaves_none_behind, a_late_release_spares_the_next_acquisition,
                         a_release_ends_beside_the_holders_puts):
                check(case, node, rpc)
            check(a_late_campaign_spares_a_proclamation, node)
            check(a_distant_observer_gets_every_value, node)
            check(a_late_revocation_spares_the_next_lease_with_its_id, node)
            check(late_writes_spare_a_proclamation, node)
        check(late_writes_spare_a_proclamation, "v1")
        check(an_observer_that_stops_reading_resumes_from_history, "l1")
        check(a_first_call_that_created_the_key_spares_the_holder, "l1", "Lock")
        check(a_revocation_that_waits_for_a_leader_outlives_its_client, "p1")
    with harness.coppice(1, 1, 0, {"learner": ["--write-pipeline=always"]}, started=["v1"], ready=False) as cluster:
        cluster.stop(["v1"])
        failpoints.start_all(cluster)
        for rpc in ("Lock", "Campaign"):
            check(a_release_does_not_wait_for_a_slow_store, "l1", rpc)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
