#!/usr/bin/env python3
"""The cases of space.py that take long: disks without a byte free, long backlogs, and the size of the log.
Arguments select cases by a part of their names."""

import os
import signal
import sys
import time

import harness
from cluster import gateway
from cluster.gateway import b64
from support import space
from support.operations import failpoints
from support.space import MIB, SMALL, wait

VOTERS = ["v1", "v2", "v3"]


def rewrite(cluster, name, mib):
    """Overwrites and compacts keys of 16 KiB."""
    for done in range(mib):
        space.put_many(cluster, name, [f"a/{i}" for i in range(64)], 16 << 10)
        if done % 10 == 9:
            space.compact(cluster, name)


def one_full_disk_heals():
    with space.on_volumes(3, 512, "--threads=16") as cluster:
        full = harness.leader(cluster)
        stream, _ = space.watch(cluster, full)
        space.fill(cluster, full, 50)
        wait(lambda: space.put(cluster, "p1") and harness.leader(cluster) != full)
        space.fill(cluster, full, 0)
        rewrite(cluster, "p1", 250)
        space.assert_stalled(cluster, full, stream)
        space.unfill(cluster, full)
        space.assert_recovers(cluster, VOTERS)


def all_full_disks_heal():
    for names in (["v1"], VOTERS):
        with space.on_volumes(len(names), 128) as cluster:
            stream, _ = space.watch(cluster, "p1")
            for name in names:
                space.fill(cluster, name, 0)
            # Deletes pass the alarm, and use up the log's preallocated space.
            wait(lambda: space.request(cluster, "p1", "kv/deleterange", {"key": b64(bytes(MIB))}).status != 200
                 and all(map(cluster.not_ready, names)))
            assert b"no leader" in stream.read()
            for name in names:
                assert space.probe(cluster, name, "/livez")[0] == 200
                space.unfill(cluster, name)
            wait(lambda: not space.alarms(cluster, "p1"))
            space.assert_recovers(cluster, names)


def equal_voters_that_run_out_of_memory_can_delete():
    with harness.coppice(3, 0, 0, {"voter": [SMALL]}) as cluster:
        def refused():
            puts = [{"request_put": {"key": b64(b"a/" + os.urandom(8000))}} for _ in range(128)]
            return "space exceeded" in space.request(cluster, "v1", "kv/txn", {"success": puts}).text

        space.put(cluster, "v1")
        harness.eventually(refused, space.PATIENCE_S, 0)
        space.delete(cluster, "v1")
        revision = space.call(cluster, "v1", "kv/deleterange", {"key": b64("k")})["header"]["revision"]
        space.call(cluster, "v1", "kv/compaction", {"revision": revision})
        wait(lambda: not space.alarms(cluster, "v1"))
        space.assert_recovers(cluster, VOTERS)


def a_returning_follower_raises_no_alarm():
    with harness.coppice(3, 0, 0, {"voter": [f"--quota-backend-bytes={64 * MIB}", "--memory-limit=256MiB"]}) as cluster:
        cluster.stop(["v3"])
        for _ in range(24):
            for _ in range(80):
                space.put_many(cluster, "v1", [f"a/{i}" for i in range(128)], 1000)
            space.compact(cluster, "v1")
        cluster.start("v3")
        space.assert_recovers(cluster, VOTERS)
        time.sleep(3)
        assert not space.alarms(cluster, "v1")


def a_returning_follower_stays_within_its_limit():
    """It can replay the first backlog if it erases in time. The second needs a snapshot."""
    with harness.coppice(3) as cluster:
        for waves, mib in ((15, 10), (1, 150)):
            cluster.stop(["v3"])
            for _ in range(waves):
                space.grow_index(cluster, "v1", mib)
                space.shrink(cluster, "v1")
            space.restart(cluster, "v3", SMALL)
            space.assert_recovers(cluster, VOTERS)
            space.assert_peak(cluster, "v3")


def the_log_has_a_limit_in_bytes():
    with space.on_volumes(1, 1024, f"--quota-backend-bytes={256 * MIB}") as cluster:
        rewrite(cluster, "v1", 1200)
        wait(lambda: cluster.scrape("v1").sum("coppice_log_bytes") <= 320 * MIB)
        space.fill(cluster, "v1", 0)
        wait(lambda: cluster.scrape("v1").sum("coppice_log_bytes") <= 64 * MIB and not space.alarms(cluster, "v1"))
        space.put(cluster, "v1")


def a_slow_disk_ends_no_watch_but_a_stalled_one_does():
    with harness.coppice(3, 0, 0, {"voter": ["--hang-timeout=0"]}) as cluster, failpoints(cluster, "v3") as arm:
        stream, _ = space.watch(cluster, "v3")
        arm("disk.sync delay=2500\n")
        for _ in range(8):
            space.put(cluster, "v1")
            assert b"events" in stream.readline()
        arm("disk.sync delay=30000\n")
        space.put(cluster, "v1")
        assert b"no leader" in stream.readline()
        assert space.probe(cluster, "v3", "/health")[0] == 503
        arm("")
        space.assert_recovers(cluster, VOTERS)


def leases_are_renewed_while_the_log_is_stalled():
    with harness.coppice(1, 0, 1) as cluster, failpoints(cluster, "v1") as arm:
        leases = {name: space.call(cluster, name, "lease/grant", {"TTL": 5})["ID"] for name in ("v1", "p1")}
        arm("wal.before_sync delay=25000 times=1\n")
        harness.etcdctl.run(cluster.node("v1").client, "--command-timeout=200ms", "put", "k", "v")
        for _ in range(56):
            for name, lease in leases.items():
                reply = gateway.request(cluster.node(name).client, "/v3/lease/keepalive", {"ID": lease},
                                        {"Grpc-Metadata-hasleader": "true"})
                assert '"TTL"' in reply.text, (name, reply.text)
            time.sleep(0.5)
        assert "has stopped applying" in cluster.log_text("v1")


def a_learner_with_a_full_disk_recovers_when_the_data_shrinks():
    with space.on_volumes(1, 800, learners=1) as cluster:
        space.fill(cluster, "l1", 60)
        for i in range(20):
            space.put(cluster, "v1", f"kept/{i}", os.urandom(MIB))
        harness.eventually(lambda: space.put(cluster, "v1", b"a/" + os.urandom(8), os.urandom(MIB))
                           and "cannot apply" in cluster.log_text("l1"), space.PATIENCE_S, 0)
        wait(lambda: "its snapshot needs about" in cluster.log_text("l1"))
        assert "removes the store" not in cluster.log_text("l1")
        space.shrink(cluster, "v1")
        space.assert_recovers(cluster, ["v1", "l1"])


def a_snapshot_is_installed_on_a_slow_disk_without_a_hang():
    with harness.coppice(3, extra={"voter": ["--threads=1"]}) as cluster, failpoints(cluster, "v3") as arm:
        cluster.signal("v3", signal.SIGSTOP)
        wait(lambda: space.call(cluster, "v1", "kv/range", {"key": b64("k")}))
        for i in range(200):
            space.put(cluster, "v1", f"a/{i}", bytes(MIB))
        space.shrink(cluster, "v1")
        wait(lambda: all(cluster.scrape(name).sum("coppice_log_bytes") < 130 * MIB for name in ("v1", "v2")))
        arm("disk.sync delay=3000\n")
        cluster.signal("v3", signal.SIGCONT)
        read = {"key": b64("k"), "serializable": True}
        deadline = time.monotonic() + space.PATIENCE_S
        while "kvs" not in gateway.request(cluster.node("v3").client, "/v3/kv/range", read, timeout_s=2.5).text:
            assert time.monotonic() < deadline
            time.sleep(0.1)
        assert "installed a snapshot" in cluster.log_text("v3")
        arm("")
        space.assert_recovers(cluster, VOTERS)


def a_stalled_backup_fills_no_disk():
    """Without the backup, more than 100 MiB stay free."""
    with space.on_volumes(3, 340, "--memory-limit=1GiB") as cluster:
        stream = None
        for _ in range(8):
            for i in range(60):
                wait(lambda i=i: space.request(cluster, "p1", "kv/put", {
                    "key": b64(f"a/{i}"), "value": b64(os.urandom(1_000_000))}).status == 200)
            space.compact(cluster, "p1")
            stream = stream or space.begin_backup(cluster, "v3")
            for _ in range(64):  # too slow to finish, but not unread
                stream.readline()
            time.sleep(1.5)
        space.assert_recovers(cluster, VOTERS)
        end = space.end_of(stream)
        assert '"error"' not in end or "the disk is nearly full" in end, end


def a_slow_snapshot_transfer_yields_to_a_full_disk():
    with space.on_volumes(1, 300, "--memory-limit=256MiB", learners=1) as cluster:
        cluster.stop(["l1"])
        for i in range(40):
            space.put(cluster, "v1", f"a/{i}", os.urandom(MIB))
        space.defragment(cluster, "v1")
        wait(lambda: space.fill(cluster, "v1", 20) or space.alarms(cluster, "v1")
             and cluster.scrape("v1").sum("coppice_log_bytes") < 9 * MIB)
        cluster.config["extra"]["learner"] = [f"--snapshot-rate-bytes={MIB}"]
        cluster.start("l1")
        wait(lambda: "sending a snapshot to" in cluster.log_text("v1"))
        revision = space.delete(cluster, "v1")["header"]["revision"]
        space.call(cluster, "v1", "kv/compaction", {"revision": revision, "physical": True})
        space.defragment(cluster, "v1")
        wait(lambda: "canceled a backup, snapshot transfer" in cluster.log_text("v1"))
        wait(lambda: not space.alarms(cluster, "v1"))
        space.assert_recovers(cluster, ["v1", "l1"])


def compacted_keys_raise_no_alarm_for_many_rounds():
    for physical in (False, True):
        space.churn(60, physical)


if __name__ == "__main__":
    sys.exit(space.run([one_full_disk_heals, all_full_disks_heal, equal_voters_that_run_out_of_memory_can_delete,
                        a_returning_follower_raises_no_alarm, a_returning_follower_stays_within_its_limit,
                        the_log_has_a_limit_in_bytes, a_slow_disk_ends_no_watch_but_a_stalled_one_does,
                        leases_are_renewed_while_the_log_is_stalled,
                        a_learner_with_a_full_disk_recovers_when_the_data_shrinks,
                        a_snapshot_is_installed_on_a_slow_disk_without_a_hang, a_stalled_backup_fills_no_disk,
                        a_slow_snapshot_transfer_yields_to_a_full_disk,
                        compacted_keys_raise_no_alarm_for_many_rounds]))
