#!/usr/bin/python3
"""A backup has the cluster's data or is refused, with or without a quorum, and etcd keeps running on it."""

import base64
import concurrent.futures
import contextlib
import os
import tempfile
from pathlib import Path

import harness
from harness import coppicectl
from cluster.ctl import Tool
from cluster.etcd import Etcd
from cluster.gateway import b64
from support import stubs
from support.operations import revision
from support.stubs import call

# Each value takes a leaf page, and a branch page holds 123 children.
VALUE_BYTES = 2100
SIZES = (0, 1, 123, 124, 246, 247)
ALL = {"key": b64("k"), "range_end": b64("l")}
etcdctl = Tool("etcdctl", wait_s=60)


def put(endpoint, numbers, size=VALUE_BYTES):
    with stubs.channel(endpoint) as channel:
        for number in numbers:
            value = base64.b64encode(os.urandom(size)).decode()
            stubs.ask(channel, "KV", "Put", {"key": b64(f"k{number:04}"), "value": value})


def keys_in_backup(endpoint, path):
    etcdctl(endpoint, "snapshot", "save", path)
    return coppicectl.json(None, "snapshot", "status", path)["totalKey"]


@contextlib.contextmanager
def running_etcd(server):
    """Yields the address of an Etcd that is stopped afterwards."""
    try:
        server.wait_ready()
        yield server.endpoints
    except AssertionError:
        print(*[line for line in Path(server.members[0].data_dir + ".log").read_text().splitlines() if "panic" in line])
        raise
    finally:
        server.stop()


def etcd_runs_on(source, folder, size):
    put(source, range(revision(source) - 1, size))
    path = os.path.join(folder, f"{size}.db")
    assert keys_in_backup(source, path) == size
    server = Etcd(f"{path}.etcd", 1, "etcd", backup=path, flags=["--heartbeat-interval=10", "--election-timeout=100"])
    with running_etcd(server) as etcd:
        assert call(etcd, "Range", ALL) == call(source, "Range", ALL)
        # Erasing the last leaf's row makes bbolt rebalance below the last branch page.
        put(etcd, [max(size - 1, 0)], 1)
        etcdctl(etcd, "compaction", "--physical", str(revision(etcd)))
        put(etcd, range(0, size + 1, 20))
        before = call(etcd, "Range", ALL)["kvs"]
    server.start_again()
    with running_etcd(server) as etcd:
        assert call(etcd, "Range", ALL)["kvs"] == before
        etcdctl(etcd, "del", "k", "--prefix")
        etcdctl(etcd, "compaction", "--physical", str(revision(etcd)))


def has_no_state(endpoint):
    """No RPC answers from the empty store."""
    harness.eventually(lambda: "version" in call(endpoint, "Status"), 20)
    for rpc in ("Snapshot", "Hash", "HashKV"):
        answer = call(endpoint, rpc)
        assert "UNAVAILABLE" in answer and "not received the cluster's data" in answer[1], (rpc, str(answer)[:200])
    stale = {**ALL, "serializable": True}
    reads = {"Range": stale, "RangeStream": stale, "Txn": {"success": [{"request_range": stale}]},
             "Watch": {"create_request": ALL}, "LeaseLeases": {}, "MemberList": {}, "Alarm": {},
             "Leader": {"name": ALL["key"]}, "Observe": {"name": ALL["key"]}}
    with concurrent.futures.ThreadPoolExecutor(len(reads)) as pool:
        for rpc, answer in zip(reads, pool.map(lambda rpc: call(endpoint, rpc, reads[rpc], 0.5), reads)):
            assert "DEADLINE_EXCEEDED" in answer or "UNAVAILABLE" in answer, (rpc, answer)
    assert any("not received" in error for error in call(endpoint, "Status")["errors"])


def is_alive_but_unhealthy(node):
    paths = {"/health": 503, "/version": 503, "/livez": 200, "/health?serializable=true": 200}
    seen = {path: harness.http_get(node.client, path)[0] for path in paths}
    assert seen == paths, seen
    assert harness.http_get(node.metrics, "/version")[0] == 200
    assert serving(node) == ["liveness"]


def serving(node):
    """Returns the gRPC health services that pass."""
    with stubs.channel(node.client) as channel:
        return [name for name in ("", "liveness", "serializable")
                if stubs.as_json(stubs.ask(channel, "Health", "Check", {"service": name}))["status"] == "SERVING"]


def new_nodes(path, count):
    """A restored voter has no log of its keys, so new nodes fetch a snapshot: slowly here."""
    slow = [f"--snapshot-rate-bytes={1 << 20}"]
    with harness.coppice(1, 1, 1, {"voter": slow, "learner": slow}, started=["v1", "p1"], backup=path) as cluster:
        proxy = cluster.node("p1").client
        cluster.start("l1")
        added = cluster.node(cluster.add("v"))
        etcdctl(proxy, "member", "add", added.name, f"--peer-urls=http://{added.peer}")
        cluster.start(added.name)
        for node in (cluster.node("l1"), added):
            has_no_state(node.client)
            is_alive_but_unhealthy(node)
        assert keys_in_backup(proxy, path + ".proxy") == count
        cluster.kill("v1")
        assert "the cluster's data" in call(proxy, "Snapshot")[1]


def restored_without_quorum(path, count):
    with harness.coppice(3, backup=path) as cluster:
        for name in ("v3", "v2", "v1"):
            cluster.kill(name)
        cluster.start("v1")
        harness.eventually(lambda: "version" in call(cluster.node("v1").client, "Status"), 20)
        assert keys_in_backup(cluster.node("v1").client, path + ".alone") == count


def without_quorum(path):
    with harness.coppice(3, 1, 1) as cluster:
        put(cluster.node("v1").client, range(10))
        for name in ("v1", "l1"):
            assert revision(cluster.node(name).client) == 11
        for name in ("v2", "v3"):
            cluster.kill(name)
        for name in ("v1", "l1", "p1"):
            harness.eventually(lambda: serving(cluster.node(name)) == ["liveness", "serializable"], 60)
            assert harness.http_get(cluster.node(name).client, "/version")[0] == 200
        # Flushes the stores once no more entries arrive. After a crash, l1 would wait for any entry that v1 lacks.
        for name in ("v1", "l1"):
            etcdctl(cluster.node(name).client, "defrag")
        for end in (None, cluster.kill, lambda name: cluster.stop([name])):
            for name in ("v1", "l1") if end else ():
                end(name)
                cluster.start(name)
            for name in ("v1", "l1", "p1"):
                client = cluster.node(name).client
                harness.eventually(lambda: "blob" in call(client, "Snapshot"), 20)
                assert (found := keys_in_backup(client, path)) == 10, (end, name, found)


def main():
    results = harness.Results()
    with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder:
        large = os.path.join(folder, "large.db")
        with harness.coppice() as cluster:
            source = cluster.node("v1").client
            for size in SIZES:
                results.case(f"etcd keeps running on a backup of {size} keys", etcd_runs_on, source, folder, size)
            put(source, range(16), 1 << 20)
            count = keys_in_backup(source, large)
        results.case("nodes without state refuse backups", new_nodes, large, count)
        results.case("a restored voter gives a backup without a quorum", restored_without_quorum, large, count)
        results.case("every tier gives a backup without a quorum", without_quorum, os.path.join(folder, "minority.db"))
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
