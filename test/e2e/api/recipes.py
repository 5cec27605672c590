#!/usr/bin/python3
"""The requests of etcd's recipes succeed in a crowd, and at a node that lags."""

import collections
import queue

import grpc

import harness
from harness import coppicectl
from support import stubs
from support.relayed import relayed

TIMEOUT_S = 120
WAITERS = 6400
TXN_OPS = 128
LOCK = {"key": b"lock/", "range_end": b"lock0", "limit": 1, "sort_order": "ASCEND"}


def start(channel, rpc, metadata=(), **fields):
    path, kind, request, response = stubs.METHODS["KV", rpc]
    method = getattr(channel, kind)(path, request.SerializeToString, response.FromString)
    call = method if kind == "unary_stream" else method.future
    return call(request(**fields), timeout=TIMEOUT_S, metadata=metadata)


def put(key, value=b""):
    return {"request_put": {"key": key, "value": value}}


def add_waiters(node):
    """Together, their values are more than 16 MiB."""
    with stubs.channel(node.client) as channel:
        for first in range(0, WAITERS, TXN_OPS):
            puts = [put(b"lock/%05d" % n, bytes(3000)) for n in range(first, first + TXN_OPS)]
            start(channel, "Txn", success=puts).result()


def crowd(node, count, branch):
    """Sends `count` transactions at once that put a key and run `branch`. Returns their responses."""
    with stubs.channel(node.client) as channel:
        calls = [start(channel, "Txn", success=[put(b"lock/%s%d" % (node.name.encode(), n)), *branch], failure=branch)
                 for n in range(count)]
        errors = collections.Counter(call.details() for call in calls if call.exception())
        assert not errors, errors
        return [call.result() for call in calls]


def contenders_enter(node):
    for response in crowd(node, 500, [{"request_range": {**LOCK, "sort_target": "CREATE"}}]):
        assert [kv.key for kv in response.responses[1].response_range.kvs] == [b"lock/00000"]


def lock_service_serves_all(node):
    """Each contender unlocks as soon as it has the lock."""
    def unary(rpc):
        path, _, request, response = stubs.METHODS["Lock", rpc]
        method = channel.unary_unary(path, request.SerializeToString, response.FromString)
        return lambda **fields: method.future(request(**fields), timeout=TIMEOUT_S)

    with stubs.channel(node.client) as channel:
        lock, unlock, locked = unary("Lock"), unary("Unlock"), queue.Queue()
        leases = [stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": 600}).ID for _ in range(300)]
        calls = [lock(name=b"service", lease=lease) for lease in leases]
        for call in calls:
            call.add_done_callback(locked.put)
        for _ in calls:
            key = locked.get().result().key
            assert locked.empty(), "two hold the lock"
            unlock(key=key).result()


def costly_writes_wait(node):
    """Each scans all waiters 60 times, so the leader has room for only a few. Each is applied once."""
    responses = crowd(node, 12, [{"request_range": {**LOCK, "sort_target": "MOD"}}] * 60)
    revisions = sorted(response.header.revision for response in responses)
    assert revisions == list(range(revisions[0], revisions[0] + 12)), revisions


def reads_at_acknowledged_revisions(voter, node, mode):
    """The learner serves them, and gets each write late."""
    metadata = [("coppice-consistency", mode)] + [("coppice-max-staleness", "60s")] * (mode == "bounded")
    with stubs.channel(voter.client) as writer, stubs.channel(node.client) as reader:
        def learner_serves():
            call = start(reader, "Range", metadata, key=b"k")
            return (call.result().header.member_id != header.member_id and call.result().kvs
                    and dict(call.trailing_metadata())["coppice-served-consistency"] == mode)

        header = start(writer, "Put", key=b"other").result().header
        harness.eventually(learner_serves)
        revision = start(writer, "Put", key=b"other").result().header.revision
        get = {"key": b"k", "revision": revision}
        ops = [{"request_range": get}]
        fails = [{"key": b"k", "target": "VERSION", "version": -1}]
        plain = start(reader, "Range", metadata, **get)
        txn = start(reader, "Txn", metadata, success=ops)
        nested = start(reader, "Txn", metadata, compare=fails, failure=[{"request_txn": {"success": ops}}])
        stream = start(reader, "RangeStream", metadata, **get)
        ranges = [plain.result(), txn.result().responses[0].response_range, next(stream).range_response,
                  nested.result().responses[0].response_txn.responses[0].response_range]
        assert all(each.count == 1 and each.header.revision >= revision for each in ranges), ranges

        future = [{"request_range": {**get, "revision": revision + 1000}}]
        refused = start(reader, "Txn", metadata, success=future)
        untaken = start(reader, "Txn", metadata, failure=future)
        assert refused.code() == grpc.StatusCode.OUT_OF_RANGE, refused
        assert untaken.result().succeeded


def lagging_learner(results):
    with relayed(1, 1) as (cluster, network):
        voter, learner, proxy = cluster.nodes()
        with stubs.channel(voter.client) as channel:
            start(channel, "Put", key=b"k").result()
        harness.eventually(lambda: coppicectl.run(voter.client, "read-lease", "add", "k").returncode == 0)
        network.delay("v1", "l1", 0.15)
        network.block("v1", "p1")
        for node, mode in ((learner, "bounded"), (learner, "leased"), (learner, "serializable"),
                           (proxy, "bounded"), (proxy, "serializable")):
            results.case(f"{mode} reads wait for an acknowledged revision: {node.name}",
                         reads_at_acknowledged_revisions, voter, node, mode)


def main():
    results = harness.Results()
    with harness.coppice(1, 0, 1) as cluster:
        add_waiters(cluster.node("v1"))
        for node in cluster.nodes():
            results.case(f"a crowd enters a lock with many waiters: {node.name}", contenders_enter, node)
            results.case(f"the Lock service serves a crowd: {node.name}", lock_service_serves_all, node)
            results.case(f"costly writes wait for their turn: {node.name}", costly_writes_wait, node)
    lagging_learner(results)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
