#!/usr/bin/python3
"""RangeStream at each tier: a large range in several messages, all of one revision while others write, as etcd 3.7
sends them."""

import random
import threading

import grpc

import harness
from cluster.gateway import b64
from support import stubs
from support.operations import relay

KEYS, VALUE_BYTES = 400, 20_000  # far more than what a connection holds for a client that does not read
ALL = {"key": b64("s/"), "range_end": b64("s0")}
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
MESSAGE_MAX = 4 << 20  # as much as a client takes unless told otherwise


class Writer:
    """Puts new values to keys of the range, until the `with` block ends."""

    def __init__(self, client):
        self.client, self.written = client, 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._write)

    def _write(self):
        rng = random.Random(1)
        with stubs.channel(self.client) as channel:
            while not self.stopping.is_set():
                put(channel, rng.randrange(KEYS), rng)
                self.written += 1

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def progressed(self, count=20):
        goal = self.written + count + 1  # the put in flight may have its revision already
        harness.eventually(lambda: self.written >= goal)


def put(channel, number, rng):
    value = rng.randbytes(VALUE_BYTES // 2).hex()
    return stubs.ask(channel, "KV", "Put", {"key": b64(f"s/{number:04}"), "value": b64(value)})


def stream(channel, after_first, **request):
    """The messages of a RangeStream. What `after_first` does happens between the first and the second."""
    answers = stubs.ask(channel, "KV", "RangeStream", {**ALL, **request}, timeout_s=30)
    messages = [next(answers).range_response]
    after_first()
    return messages + [answer.range_response for answer in answers]


def check(channel, messages, sent, more, **request):
    """That they are what a Range answers at the revision that the last one names."""
    *others, last = messages
    assert len(others) > 3, len(others)
    for message in others:
        assert not message.HasField("header") and not message.more and not message.count, message.ListFields()[:1]
        assert message.kvs and message.ByteSize() < MESSAGE_MAX, message.ByteSize()
    whole = stubs.ask(channel, "KV", "Range", {**ALL, **request, "revision": last.header.revision})
    assert [kv for message in messages for kv in message.kvs] == list(whole.kvs), "another range"
    assert len(whole.kvs) == sent and (last.count, last.more) == (whole.count, whole.more) == (KEYS, more), last.count
    assert last.header.cluster_id == whole.header.cluster_id and last.header.member_id and last.header.raft_term
    return whole.header.revision


def is_of_one_revision(client, writer):
    with stubs.channel(client) as channel:
        messages = stream(channel, writer.progressed)
        now = check(channel, messages, KEYS, False)
        assert messages[-1].header.revision <= now - 20, "nobody wrote meanwhile"
        check(channel, stream(channel, writer.progressed, limit=KEYS - 50), KEYS - 50, True, limit=KEYS - 50)


def is_compacted(client, revision):
    with stubs.channel(client) as channel:
        try:
            stubs.ask(channel, "KV", "Range", {**ALL, "limit": 1, "revision": revision, "serializable": True})
        except grpc.RpcError as error:
            return error.details() == COMPACTED
    return False


def ends_with_its_revision(client, everywhere):
    """Once that is compacted, the client hears of it, instead of an end."""
    with stubs.channel(client) as channel:
        revision = put(channel, 0, random.Random(2)).header.revision

        def compact():
            stubs.ask(channel, "KV", "Compact", {"revision": put(channel, 0, random.Random(3)).header.revision})
            for node in everywhere:
                harness.eventually(lambda node=node: is_compacted(node, revision))

        try:
            stream(channel, compact, revision=revision)
        except grpc.RpcError as error:
            assert error.details() == COMPACTED, error
        else:
            raise AssertionError("it went on")


def main():
    results = harness.Results()
    with harness.coppice(3, 2, 1) as cluster:
        relay(cluster)
        leader = harness.leader(cluster)
        client = cluster.node(leader).client
        with stubs.channel(client) as channel:
            for number in range(KEYS):
                put(channel, number, random.Random(number))
        tiers = {"the leader": leader, "a follower": next(n.name for n in cluster.nodes("voter") if n.name != leader),
                 "a learner": "l1", "a learner below a learner": "l2", "a proxy": "p1"}
        with Writer(client) as writer:
            for name, node in tiers.items():
                results.case(f"a stream of {name} is of one revision", is_of_one_revision, cluster.node(node).client,
                             writer)
        for name, node in tiers.items():
            results.case(f"a stream of {name} ends with its revision", ends_with_its_revision,
                         cluster.node(node).client,
                         [node.client for node in cluster.nodes()])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
