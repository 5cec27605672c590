#!/usr/bin/python3
"""Tests the read-your-writes interceptors of client/examples. They write at a voter and read at a lagging learner."""

import concurrent.futures
import os
import queue
import shutil
import subprocess
import sys

import etcd3
import grpc

import harness
from support.relayed import relayed

EXAMPLES = os.path.join(harness.ROOT, "client", "examples")
sys.path.insert(0, os.path.join(EXAMPLES, "python"))

from coppice_session import Session  # noqa: E402


def connect(address, session=None):
    client = etcd3.client(*address.split(":"), timeout=30)
    client.metadata = (("coppice-consistency", "bounded"), ("coppice-max-staleness", "1h"))
    return session.attach(client) if session else client


def pair(nodes, session):
    return connect(nodes["CURRENT"], session), connect(nodes["LAGGING"], session)


def sees_write(writer, reader, key):
    writer.put(key, "value")
    return reader.get(key)[0] == b"value"


def reads_miss_writes_without_a_session(nodes):
    clients = pair(nodes, None)
    assert not all(sees_write(*clients, f"control/{i}") for i in range(100)), "the learner does not lag"


def threads_read_their_writes(nodes):
    clients = pair(nodes, Session())
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        seen = list(pool.map(lambda i: sees_write(*clients, f"own/{i}"), range(48)))
    assert all(seen), f"{seen.count(False)} of {len(seen)} reads missed their write"


def reads_include_a_revocation(nodes):
    writer, reader = pair(nodes, Session())
    lease = writer.lease(600)
    writer.put("leased", "value", lease)
    assert lease.refresh()[0].TTL > 0 and reader.get("leased")[0] == b"value"
    lease.revoke()
    assert reader.get("leased")[0] is None


def reads_include_watched_events(nodes):
    watcher, reader = pair(nodes, Session())
    events = queue.Queue()
    watcher.add_watch_callback("watched", events.put)
    connect(nodes["CURRENT"]).put("watched", "value")
    assert events.get(timeout=30).events
    assert reader.get("watched")[0] == b"value", "the read is older than the event"


def another_cluster_refuses_the_session(nodes):
    session = Session()
    connect(nodes["CURRENT"], session).get("key")
    try:
        connect(nodes["FOREIGN"], session).kvstub.Range(etcd3.etcdrpc.RangeRequest(key=b"key"), 30)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.FAILED_PRECONDITION, error
    else:
        raise AssertionError("the read succeeded")


def a_bounded_read_needs_a_bound(nodes):
    client = connect(nodes["CURRENT"], Session())
    client.get("key")
    for key in ("coppice-consistency", "coppice_consistency"):
        client.metadata = ((key, "serializable, bounded"),)
        try:
            client.get("key")
        except ValueError as error:
            assert "needs coppice-max-staleness" in str(error), error
        else:
            raise AssertionError("the read succeeded")


def go_tests(nodes):
    # The module has the soak client's versions, so the two share Go's build cache.
    environment = dict(os.environ, CGO_ENABLED="0", GOFLAGS="-buildvcs=false", **nodes)
    done = subprocess.run(["go", "test", "-count=1", "-vet=off", "-timeout=2m", "-v"], cwd=os.path.join(EXAMPLES, "go"),
                          env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "SKIP" not in done.stdout, done.stdout + done.stderr


def main():
    results = harness.Results()
    with relayed(1, 1) as (cluster, network), harness.coppice(1, 0, 0) as foreign:
        network.delay("v1", "l1", 0.1)
        nodes = {"CURRENT": cluster.node("v1").client, "LAGGING": cluster.node("l1").client,
                 "FOREIGN": foreign.node("v1").client}
        if shutil.which("go"):
            results.case("the Go interceptor passes its tests", go_tests, nodes)
        else:
            results.skip("the Go interceptor passes its tests", "there is no go")
        results.each((reads_miss_writes_without_a_session, threads_read_their_writes, reads_include_a_revocation,
                      another_cluster_refuses_the_session, reads_include_watched_events, a_bounded_read_needs_a_bound),
                     nodes)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
