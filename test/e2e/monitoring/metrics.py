#!/usr/bin/python3
"""The series that etcd's dashboards and alerts need exist with etcd's labels and meaning, and Coppice's own follow
what the cluster does. monitoring.py has the checks that need Prometheus.

Cases that take an address also run against etcd: COPPICE_ETCD, or else Debian's.
"""

import contextlib
import json
import os
import queue
import signal
import subprocess

import grpc

import harness
from harness import eventually
from cluster import gateway
from cluster.gateway import b64
from cluster.metrics import Scrape
from support import stubs

CALL = {"grpc_method", "grpc_service", "grpc_type"}
# What the alerts and panels of etcd's monitoring mixin select, and the labels that they filter or group by.
CLIENT_SERIES = {
    "grpc_server_started_total": CALL,
    "grpc_server_handled_total": CALL | {"grpc_code"},
    "grpc_server_handling_seconds_bucket": CALL | {"le"},
    "etcd_network_client_grpc_received_bytes_total": set(),
    "etcd_network_client_grpc_sent_bytes_total": set(),
    "process_resident_memory_bytes": set(),
}
MEMBER_SERIES = CLIENT_SERIES | {
    "etcd_server_has_leader": set(),
    "etcd_server_leader_changes_seen_total": set(),
    "etcd_server_proposals_failed_total": set(),
    "etcd_server_quota_backend_bytes": set(),
    "etcd_mvcc_db_total_size_in_bytes": set(),
    "etcd_mvcc_db_total_size_in_use_in_bytes": set(),
    "etcd_disk_wal_fsync_duration_seconds_bucket": {"le"},
    "etcd_disk_backend_commit_duration_seconds_bucket": {"le"},
}
PEER_SERIES = {
    "etcd_network_peer_sent_bytes_total": {"To"},
    "etcd_network_peer_received_bytes_total": {"From"},
    "etcd_network_peer_sent_failures_total": {"To"},
    "etcd_network_peer_round_trip_time_seconds_bucket": {"To", "le"},
}


def call(address, service, rpc, request):
    with stubs.channel(address) as channel:
        return stubs.ask(channel, service, rpc, request)


def put(address, key, value="v"):
    return call(address, "KV", "Put", {"key": b64(key), "value": b64(value)}).header.revision


def value(address, name, **labels):
    return Scrape(address).sum(name, **labels)


@contextlib.contextmanager
def open_stream(address, service, rpc, request, count):
    """Keeps a stream open on which `request` was answered `count` times, and then cancels it."""
    path, _, request_class, response_class = stubs.METHODS[service, rpc]
    requests = queue.Queue()
    with stubs.channel(address) as channel:
        method = channel.stream_stream(path, request_class.SerializeToString, response_class.FromString)
        stream = method(iter(requests.get, None), timeout=4 * harness.WAIT_S)
        try:
            for _ in range(count):
                requests.put(request_class(**request))
                next(stream)
            yield
        finally:
            stream.cancel()
            requests.put(None)


def open_streams(address, service):
    scrape = Scrape(address)
    labels = {"grpc_service": f"etcdserverpb.{service}", "grpc_type": "bidi_stream"}
    return scrape.sum("grpc_server_started_total", **labels) - scrape.sum("grpc_server_handled_total", **labels)


def has_series(address, wanted):
    put(address, "series")
    scrape = Scrape(address)
    for name, labels in wanted.items():
        found = {frozenset(each) for each, _ in scrape.series(name)}
        assert found, f"no series {name}"
        assert found == {frozenset(labels)}, f"{name} has the labels {found}, not {labels}"
    for code in ("Unknown", "FailedPrecondition", "ResourceExhausted", "Internal", "Unavailable", "DataLoss",
                 "DeadlineExceeded"):
        # Otherwise the panel of failed calls is empty, and rate() misses the first failures.
        assert scrape.sum("grpc_server_handled_total", grpc_method="Put", grpc_code=code) == 0


def open_streams_count(address):
    lease = call(address, "Lease", "LeaseGrant", {"TTL": 600}).ID
    for service, rpc, request in (("Watch", "Watch", {"create_request": {"key": b"w"}}),
                                  ("Lease", "LeaseKeepAlive", {"ID": lease})):
        with open_stream(address, service, rpc, request, 3), open_stream(address, service, rpc, request, 1):
            assert open_streams(address, service) == 2, f"two open {service} streams do not count as 2"
        eventually(lambda: open_streams(address, service) == 0)
    call(address, "Lease", "LeaseRevoke", {"ID": lease})


def calls_are_counted(address):
    before = Scrape(address)
    put(address, "traffic", "x" * 100_000)
    for _ in range(3):
        call(address, "KV", "Range", {"key": b64("traffic")})
    with contextlib.suppress(grpc.RpcError):
        call(address, "KV", "Range", {"key": b64("traffic"), "revision": 1 << 40})
    with stubs.channel(address) as channel:
        backup_bytes = sum(len(part.blob) for part in stubs.ask(channel, "Maintenance", "Snapshot", {}))
    gateway.call(address, "kv/range", {"key": b64("traffic")})
    after = Scrape(address)

    def grown(name, **labels):
        return after.sum(name, **labels) - before.count(name, **labels)

    assert grown("grpc_server_started_total", grpc_method="Range", grpc_type="unary") == 5
    assert grown("grpc_server_handled_total", grpc_method="Range", grpc_code="OK") == 4
    assert grown("grpc_server_handled_total", grpc_method="Range", grpc_code="OutOfRange") == 1
    assert grown("grpc_server_handling_seconds_count", grpc_method="Range") == 5
    assert grown("grpc_server_started_total", grpc_method="Snapshot", grpc_type="server_stream") == 1
    assert 100_000 < grown("etcd_network_client_grpc_received_bytes_total") < 101_000
    assert 400_000 < grown("etcd_network_client_grpc_sent_bytes_total") - backup_bytes < 410_000


def store_is_counted(address):
    keys = value(address, "etcd_debugging_mvcc_keys_total")
    revision = [put(address, "versions") for _ in range(10)][-1]
    call(address, "KV", "Compact", {"revision": revision, "physical": True})
    eventually(lambda: value(address, "etcd_debugging_mvcc_db_compaction_keys_total") >= 9)
    assert value(address, "etcd_debugging_mvcc_keys_total") == keys + 1
    assert value(address, "etcd_debugging_mvcc_current_revision") == revision
    assert value(address, "etcd_debugging_mvcc_compact_revision") == revision
    eventually(lambda: value(address, "etcd_server_proposals_committed_total")
               == value(address, "etcd_server_proposals_applied_total") > 10)
    with open_stream(address, "Watch", "Watch", {"create_request": {"key": b"w"}}, 3):
        eventually(lambda: value(address, "etcd_debugging_mvcc_watcher_total") == 3)
    eventually(lambda: value(address, "etcd_debugging_mvcc_watcher_total") == 0)


def history_and_leases(cluster):
    leader = cluster.node(harness.leader(cluster)).client
    entries = value(leader, "coppice_log_entries")
    lease = call(leader, "Lease", "LeaseGrant", {"TTL": 600}).ID
    revision = [put(leader, "history", os.urandom(5000).hex()) for _ in range(10)][-1]
    call(leader, "KV", "Compact", {"revision": revision - 3})
    for node in (leader, cluster.node("l1").client):
        eventually(lambda: value(node, "coppice_revisions_held") == 4)
        assert value(node, "coppice_leases") == 1
        eventually(lambda: value(node, "coppice_compaction_pending_revisions") == 0)
    call(leader, "Lease", "LeaseRevoke", {"ID": lease})
    assert value(leader, "coppice_leases") == 0
    eventually(lambda: value(leader, "coppice_log_entries") >= entries + 13)
    assert value(leader, "coppice_log_bytes") > 100_000


def rocksdb(cluster):
    node = cluster.node("l1").client
    put(node, "flushed", os.urandom(50_000).hex())
    call(node, "KV", "Range", {"key": b64("flushed")})  # The learner has applied it now.
    call(node, "Maintenance", "Defragment", {})
    eventually(lambda: value(node, "coppice_rocksdb_compacted_bytes_total") > 50_000)
    scrape = Scrape(node)
    assert scrape.sum("coppice_rocksdb_flushed_bytes_total") > 50_000
    assert scrape.sum("etcd_disk_backend_commit_duration_seconds_count") > 0
    eventually(lambda: value(node, "coppice_store_disk_bytes") > 50_000)
    assert scrape.sum("coppice_rocksdb_memtable_bytes") > 0 and scrape.sum("coppice_rocksdb_write_stalled") == 0
    store = os.path.join(cluster.folder, "l1", "store")
    eventually(lambda: value(node, "coppice_rocksdb_sst_files") == sum(f.endswith(".sst") for f in os.listdir(store)))


def database_size(cluster):
    """etcd's size is what the quota counts, although values that compress well are small on disk."""
    node, size = cluster.node("l1").client, 8_000_000
    for number in range(8):
        put(node, f"compressible/{number}", "x" * (size // 8))
    call(node, "KV", "Range", {"key": b64("flushed")})  # The learner has applied them now.
    call(node, "Maintenance", "Defragment", {})
    eventually(lambda: value(node, "coppice_store_disk_bytes") < size / 2)
    scrape, status = Scrape(node), call(node, "Maintenance", "Status", {})
    assert status.dbSize == status.dbSizeInUse > size, status
    for name in ("etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"):
        assert scrape.sum(name) == scrape.sum("coppice_quota_used_bytes") > size, name
    call(node, "KV", "DeleteRange", {"key": b64("compressible/"), "range_end": b64("compressible0")})


def alarms(cluster):
    voter, learner = cluster.node("v1").client, cluster.node("l1").client
    member = call(voter, "Maintenance", "Status", {}).header.member_id
    for action, raised in (("ACTIVATE", 1), ("DEACTIVATE", 0)):
        call(voter, "Maintenance", "Alarm", {"action": action, "memberID": member, "alarm": "NOSPACE"})
        eventually(lambda: value(learner, "coppice_alarm", type="NOSPACE") == raised)
        assert value(learner, "coppice_alarm", type="CORRUPT") == 0


def versions(cluster):
    for node in cluster.nodes():
        version = json.loads(harness.http_get(node.metrics, "/version")[1])
        assert value(node.metrics, "coppice_build_info", role=node.role, version=version["coppice"]) == 1
        assert value(node.metrics, "etcd_server_version", server_version=version["etcdserver"]) == 1


def member_id(node):
    (labels, _), = Scrape(node.metrics).series("etcd_server_id")
    assert int(labels["server_id"], 16) == call(node.client, "Maintenance", "Status", {}).header.member_id
    return labels["server_id"]


def peers(cluster):
    leader, follower = cluster.node(harness.leader(cluster)), cluster.node(harness.follower(cluster))
    has_series(leader.client, PEER_SERIES)
    ids = {node.name: member_id(node) for node in cluster.nodes("voter")}
    for node in cluster.nodes("voter"):
        for other in ids.keys() - {node.name}:
            eventually(lambda: value(node.metrics, "etcd_network_peer_round_trip_time_seconds_count", To=ids[other]))
    assert value(leader.metrics, "etcd_network_peer_sent_bytes_total", To=ids[follower.name]) > 0
    assert value(leader.metrics, "etcd_network_peer_received_bytes_total", From=ids[follower.name]) > 0

    def failures():
        return sum(Scrape(node.metrics).count("etcd_network_peer_sent_failures_total", To=ids[follower.name])
                   for node in cluster.nodes("voter") if node != follower)

    before = failures()
    cluster.stop([follower.name])
    eventually(lambda: failures() > before and value(leader.metrics, "coppice_peers_unreachable") == 1)
    cluster.start(follower.name)
    eventually(lambda: value(leader.metrics, "coppice_peers_unreachable") == 0)


def expired_calls(cluster):
    """A call that waits for a quorum is in flight, and counts as failed when its client's deadline passes."""
    learner, voters = cluster.node("l1"), cluster.nodes("voter")
    eventually(lambda: value(learner.metrics, "coppice_ready") == 1)
    for voter in voters:
        cluster.signal(voter.name, signal.SIGSTOP)

    def in_flight():
        scrape = Scrape(learner.metrics)
        return (scrape.sum("grpc_server_started_total", grpc_method="Range")
                - scrape.sum("grpc_server_handled_total", grpc_method="Range"))

    try:
        with stubs.channel(learner.client) as channel:
            waiting = channel.unary_unary("/etcdserverpb.KV/Range").future(b"\n\x01k", timeout=harness.WAIT_S)
            eventually(lambda: in_flight() == 1)
            waiting.cancel()
            eventually(lambda: in_flight() == 0)
        assert value(learner.metrics, "grpc_server_handled_total", grpc_method="Range", grpc_code="Canceled") == 1
        # A gRPC client would also cancel at its deadline, and either code could win.
        subprocess.run(["curl", "--silent", "--noproxy", "*", "--max-time", "30", "-H", "Grpc-Timeout: 100m",
                        "-d", '{"key":"aw=="}', f"http://{learner.client}/v3/kv/range"],
                       capture_output=True, check=True)
        assert value(learner.metrics, "grpc_server_handled_total", grpc_code="DeadlineExceeded") == 1
        eventually(lambda: value(learner.metrics, "coppice_ready") == 0)
    finally:
        for voter in voters:
            cluster.signal(voter.name, signal.SIGCONT)


def etcd_cases(results, who, address, series):
    results.case(f"{who}: etcd's series and labels exist", has_series, address, series)
    results.case(f"{who}: open watch and lease streams count", open_streams_count, address)
    results.case(f"{who}: calls, codes and client traffic are counted", calls_are_counted, address)
    if series is MEMBER_SERIES:
        results.case(f"{who}: keys, revisions, compactions and watchers are counted", store_is_counted, address)


def main():
    results = harness.Results()
    os.environ["ETCD_METRICS"] = "extensive"  # etcd has no latency histogram without it
    if "COPPICE_ETCD" in os.environ:
        os.environ["PATH"] = os.path.dirname(os.environ.pop("COPPICE_ETCD")) + os.pathsep + os.environ["PATH"]
    with harness.etcd() as etcd:
        etcd_cases(results, "etcd", etcd["client"], MEMBER_SERIES)
    del os.environ["ETCD_METRICS"]
    extra = {"voter": ["--threads=3"], "proxy": ["--threads=3", "--connections-per-thread=1"]}
    with harness.coppice(3, 1, 1, extra) as cluster:
        etcd_cases(results, "voter", cluster.node("v1").client, MEMBER_SERIES)
        etcd_cases(results, "learner", cluster.node("l1").client, CLIENT_SERIES)
        etcd_cases(results, "proxy", cluster.node("p1").client, CLIENT_SERIES)
        results.each((history_and_leases, rocksdb, database_size, alarms, versions, peers, expired_calls), cluster)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
