#!/usr/bin/python3
"""Nodes that small keys have filled to --memory-limit delete them all in one revision, within that limit.

Usage: mass_delete.py [LIMIT_MIB [WORD...]], where the words select cases."""

import random
import sys

import grpc

import harness
from cluster.gateway import b64
from support import space, stubs
from support.operations import hashes
from support.space import PATIENCE_S, wait

LIMIT_MIB = int(sys.argv.pop(1)) if len(sys.argv) > 1 else 192
LIMIT = f"--memory-limit={LIMIT_MIB}MiB"
HOSTS = {"key": b64("/fleet/"), "range_end": b64("/fleet0")}
NODES = ["v1", "l1"]


def ask(channel, rpc, **request):
    return stubs.ask(channel, stubs.SERVICES[rpc], rpc, request, 5 * PATIENCE_S)


def count(channel):
    return ask(channel, "Range", **HOSTS, count_only=True).count


def fill(channel, lease=0, after_each=lambda: None):
    """Puts keys of 25 bytes with values of 32 until they are refused. Returns their number."""
    path, _, request_class, _ = stubs.METHODS["KV", "Txn"]
    send, rng = channel.unary_unary(path, request_class.SerializeToString), random.Random(1)
    while True:
        txn = request_class()
        for _ in range(125):
            put = txn.success.add().request_put
            put.key, put.value, put.lease = b"/fleet/hosts/%012x" % rng.getrandbits(48), bytes(32), lease
        try:
            send(txn, timeout=PATIENCE_S)
        except grpc.RpcError as error:
            if "space exceeded" in error.details():
                print(f"     {count(channel)} keys in {LIMIT_MIB} MiB", flush=True)
                return count(channel)
            assert "too many requests" in error.details(), error
        after_each()


def watch(channel, **fields):
    call = ask(channel, "Watch", create_request={**HOSTS, **fields})
    assert next(call).created
    return call


def assert_peaks(cluster, names):
    for name in names:
        space.assert_peak(cluster, name, LIMIT_MIB)


def a_range_is_deleted_under_watchers():
    with (harness.coppice(1, 1, 0, {"voter": [LIMIT], "learner": [LIMIT]}) as cluster,
          stubs.channel(cluster.node("v1").client) as voter, stubs.channel(cluster.node("l1").client) as learner):
        keys = fill(voter)
        assert keys >= (LIMIT_MIB - 48) * 2550 and count(learner) == keys
        watches = [watch(voter), watch(learner)]
        deleted = ask(voter, "DeleteRange", **HOSTS)
        assert [deleted.deleted, *(len(next(call).events) for call in watches)] == [keys] * 3
        assert_peaks(cluster, NODES)
        wait(lambda: not space.alarms(cluster, "v1"))
        space.put(cluster, "v1")  # later watchers read the delete from the disk
        late = next(watch(voter, start_revision=deleted.header.revision, prev_kv=True))
        assert "exceed the memory limit" in late.cancel_reason
        assert len(next(watch(voter, start_revision=deleted.header.revision)).events) == keys
        assert_peaks(cluster, ["v1"])
        cluster.kill("v1")
        cluster.start("v1")
        cluster.wait_ready(NODES, PATIENCE_S)
        wait(lambda: len(hashes(cluster, NODES)) == 1)


def a_lease_expires_on_a_nearly_full_disk():
    with space.on_volumes(1, 256 + LIMIT_MIB, LIMIT) as cluster, stubs.channel(cluster.node("v1").client) as voter:
        lease = ask(voter, "LeaseGrant", TTL=15).ID
        keys = fill(voter, lease, lambda: list(ask(voter, "LeaseKeepAlive", ID=lease)))
        events = watch(voter)
        space.fill(cluster, "v1", 8 + LIMIT_MIB // 32)
        assert len(next(events).events) == keys and count(voter) == 0
        assert_peaks(cluster, ["v1"])


if __name__ == "__main__":
    harness.finish(space.run([a_range_is_deleted_under_watchers, a_lease_expires_on_a_nearly_full_disk]))
