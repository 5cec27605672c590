#!/usr/bin/env python3
"""A node that lacks disk space or memory says so, leaves the others working, and recovers by itself.
Arguments select cases by a part of their names."""

import os
import sys
import time

import harness
from support import space
from support.operations import oldest_file
from support.space import SMALL, wait

VOTERS = ["v1", "v2", "v3"]


def writes_go_on_while_a_quorum_has_disk_space():
    with space.on_volumes(3, 128) as cluster:
        first = harness.leader(cluster)
        space.fill(cluster, first, 50)
        wait(lambda: space.put(cluster, "p1") and harness.leader(cluster) != first)
        wait(lambda: space.is_short(cluster, first, "disk"))
        assert "low on disk" in str(space.call(cluster, first, "maintenance/status", {})["errors"])
        space.put(cluster, first, "a/1")
        second = next(name for name in VOTERS if name not in (first, harness.leader(cluster)))
        space.fill(cluster, second, 50)
        wait(lambda: space.is_short(cluster, second, "disk"))
        space.put(cluster, second, "a/2")
        for name in (first, second):
            space.fill(cluster, name, 25)
        wait(lambda: space.alarms(cluster, "p1") == [space.QUORUM_ALARM])
        assert "space exceeded" in space.request(cluster, "p1", "kv/put", {"key": "aw=="}).text
        space.delete(cluster, "p1")
        space.unfill(cluster, first)
        wait(lambda: not space.alarms(cluster, "p1"))
        space.assert_recovers(cluster, VOTERS)


def only_the_disk_alarm_clears_itself():
    with space.on_volumes(1, 128, "--quota-backend-bytes=2000000") as cluster:
        body = {"key": "YS8x", "value": "eHh4" * 100_000}
        wait(lambda: space.request(cluster, "v1", "kv/put", body).status != 200)
        quota = wait(lambda: space.alarms(cluster, "v1"))
        space.fill(cluster, "v1", 25)
        wait(lambda: len(space.alarms(cluster, "v1")) == 2)
        revision = space.delete(cluster, "v1")["header"]["revision"]
        space.call(cluster, "v1", "kv/compaction", {"revision": revision, "physical": True})
        space.unfill(cluster, "v1")
        wait(lambda: space.alarms(cluster, "v1") == quota)


def a_disarmed_quota_alarm_returns_only_with_a_refused_write():
    with harness.coppice(3) as cluster:
        for key in ("a/1", "b/1", "b/2", "b/3"):
            space.put(cluster, "v1", key, os.urandom(1_000_000))
        for name in VOTERS:
            space.restart(cluster, name, "--quota-backend-bytes=2000000")
        cluster.wait_ready(VOTERS)
        for _ in range(2):
            wait(lambda: "space exceeded" in space.request(cluster, "v1", "kv/put", {"key": "aw=="}).text)
            assert space.alarms(cluster, "v1")
            harness.etcdctl(cluster.node("v1").client, "alarm", "disarm")
            space.delete(cluster, "v1")
            time.sleep(1.5)  # an idle voter samples its store once a second
            assert not space.alarms(cluster, "v1"), "the alarm has returned without a write"


def learners_without_memory_stall_and_recover():
    with harness.coppice(1, 2, 0, {"learner": [SMALL]}, started=["v1", "l1"]) as cluster:
        stream, _ = space.watch(cluster, "l1")
        space.grow_index(cluster, "v1", 60)
        space.assert_stalled(cluster, "l1", stream)
        assert "out of memory" in space.probe(cluster, "l1", "/health")[1]
        space.shrink(cluster, "v1")
        cluster.start("l2")
        space.assert_recovers(cluster, ["v1", "l1", "l2"])


def a_voter_without_memory_skips_to_a_snapshot_and_keeps_its_log():
    with harness.coppice(3) as cluster:
        space.restart(cluster, "v3", SMALL)
        cluster.wait_ready(VOTERS)
        member = space.call(cluster, "v3", "maintenance/status", {})["header"]["member_id"]
        space.request(cluster, harness.leader(cluster), "maintenance/transfer-leadership", {"targetID": member})
        stream, _ = space.watch(cluster, "v3")
        wait(lambda: space.grow_index(cluster, "v1", 2) or "cannot apply" in cluster.log_text("v3"))
        space.assert_stalled(cluster, "v3", stream)
        assert harness.leader(cluster) != "v3" and space.is_short(cluster, "v3", "memory")
        space.shrink(cluster, "v1")
        harness.eventually(lambda: space.put(cluster, "v1") and not cluster.not_ready("v3"), space.PATIENCE_S, 0)
        space.assert_recovers(cluster, VOTERS)
        space.assert_peak(cluster, "v3")
        cluster.kill("v3")
        cluster.start("v3")
        space.assert_recovers(cluster, VOTERS)
        assert cluster.scrape("v3").sum("coppice_log_bytes") > 30 * space.MIB


def the_log_yields_to_a_small_disk():
    with space.on_volumes(1, 256, "--memory-limit=512MiB") as cluster:
        value = os.urandom(1000) * 1000
        for _ in range(30):
            for _ in range(10):
                space.put(cluster, "v1", "a/1", value)
            space.compact(cluster, "v1")
            wait(lambda: cluster.scrape("v1").sum("coppice_log_bytes") < 80 * space.MIB)


def a_new_learner_does_not_replay_data_that_is_gone():
    with harness.coppice(1, 1, started=["v1"]) as cluster:
        for i in range(200):
            space.put(cluster, "v1", f"a/{i}", bytes(space.MIB))
        space.shrink(cluster, "v1")
        harness.eventually(lambda: oldest_file(cluster, "v1") > 1)  # the gauge may be from before the last puts
        harness.eventually(lambda: cluster.scrape("v1").sum("coppice_log_bytes") < 130 * space.MIB, 30)
        cluster.start("l1")
        space.assert_recovers(cluster, ["v1", "l1"])
        assert "fetching a snapshot" in cluster.log_text("l1")


def the_current_segment_yields_to_a_full_disk():
    with space.on_volumes(1, 200) as cluster:
        for _ in range(5):
            for _ in range(9):
                space.put(cluster, "v1", "a/1", bytes(space.MIB))
            space.compact(cluster, "v1")
            assert space.request(cluster, "v1", "maintenance/defragment", {}).status == 200
        wait(lambda: cluster.scrape("v1").sum("coppice_log_bytes") > 40 * space.MIB)
        space.fill(cluster, "v1", 15)
        harness.eventually(lambda: space.delete(cluster, "v1")
                           and cluster.scrape("v1").sum("coppice_log_bytes") < 9 * space.MIB, 30)
        wait(lambda: space.request(cluster, "v1", "kv/put", {"key": "aw=="}).status == 200)


def a_backup_is_canceled_only_if_it_holds_space_that_the_disk_needs():
    names = ["v1", "l1"]
    with space.on_volumes(1, 300, learners=1) as cluster:
        for i in range(30):
            space.put(cluster, "v1", f"a/{i}", os.urandom(space.MIB))
        space.assert_recovers(cluster, names)
        for name in names:
            space.defragment(cluster, name)
            wait(lambda name=name: space.table_mib(cluster, name) >= 30)
        wait(lambda: [space.fill(cluster, name, 20) for name in names] and space.alarms(cluster, "v1"))
        harmless = [space.begin_backup(cluster, name) for name in names]
        holding = {name: space.begin_backup(cluster, name) for name in names}
        for name, stream in zip(names, harmless):
            space.defragment(cluster, name)
            assert '"error"' not in space.end_of(stream)
        revision = space.delete(cluster, "v1")["header"]["revision"]
        space.call(cluster, "v1", "kv/compaction", {"revision": revision, "physical": True})
        for name in names:
            # The filler takes the space that the log frees.
            wait(lambda name=name: space.fill(cluster, name, 20) or space.defragment(cluster, name)
                 or ("canceled a backup" in cluster.log_text(name) and space.table_mib(cluster, name) < 1))
            assert "the disk is nearly full" in space.end_of(holding[name])
            space.unfill(cluster, name)
        wait(lambda: not space.alarms(cluster, "v1"))
        space.assert_recovers(cluster, names)


def compacted_keys_are_erased_before_memory_runs_short():
    space.churn(16, physical=False)


if __name__ == "__main__":
    sys.exit(space.run([writes_go_on_while_a_quorum_has_disk_space, only_the_disk_alarm_clears_itself,
                        a_disarmed_quota_alarm_returns_only_with_a_refused_write,
                        learners_without_memory_stall_and_recover, a_new_learner_does_not_replay_data_that_is_gone,
                        the_current_segment_yields_to_a_full_disk,
                        a_backup_is_canceled_only_if_it_holds_space_that_the_disk_needs,
                        compacted_keys_are_erased_before_memory_runs_short,
                        a_voter_without_memory_skips_to_a_snapshot_and_keeps_its_log, the_log_yields_to_a_small_disk]))
