#!/usr/bin/python3
"""coppicectl's undo and snapshot extract stop before NOSPACE, and can be continued. `long` runs the slow cases."""

import contextlib
import os
import shutil
import sys
import tempfile
import time

import harness
from cluster.etcd import Etcd
from cluster.gateway import b64
from harness import coppicectl
from support import attached, space, stubs
from support.undo_store import Store, serve, under

MIB = 1 << 20


def quota(mib):
    return f"--quota-backend-bytes={mib * MIB}"


def fill(store, count, *sizes, prefix="/q/"):
    pairs = {f"{prefix}{n:06}".encode(): os.urandom(sizes[n % len(sizes)]) for n in range(count)}
    store.fill(pairs, min(128, MIB // max(*sizes, 1)))
    return pairs


def stops(store, *words, cause="quota"):
    """The command writes a part of its plan, and other clients can still write, even after a second attempt."""
    for _ in range(2):
        done = coppicectl.run(store.endpoint, *map(str, words), "--yes", "--force")
        assert done.returncode == 1 and "stopped to avoid" in done.stderr and cause in done.stderr, done.stderr
    for _ in range(5):
        store.ask("Hash")  # etcd commits its batch
        store.put("other")
    assert not store.ask("Alarm").alarms and store.ask("Range", **under("/q/"), count_only=True).count
    return done.stderr


def save_backup(count, *sizes):
    with serve("Coppice", quota(1024)) as source:
        fill(source, count, *sizes)
        source.ctl("snapshot", "save", "backup.db")
    return "snapshot", "extract", "backup.db"


@contextlib.contextmanager
def connect(endpoint):
    with stubs.channel(endpoint) as channel:
        yield Store(endpoint, channel, None)


@contextlib.contextmanager
def etcd(members, *flags, binary=None):
    with tempfile.TemporaryDirectory() as folder:
        cluster = Etcd(folder, members, binary, flags=flags)
        try:
            yield cluster
        finally:
            cluster.stop()


def an_undo_stops_and_goes_on_after_a_compaction(kind):
    with serve(kind, quota(10 if kind == "etcd" else 5)) as store:
        fill(store, 1000, 2100, prefix="/old/")
        store.delete("/old/")
        pairs = fill(store, 900, 2100)
        revision = store.delete("/q/")
        stops(store, "undo", revision)
        store.ask("Compact", revision=revision - 1, physical=True)
        store.ctl("defrag")
        store.ctl("undo", revision, "--yes")
        assert store.read("/q/") == pairs


def the_check_of_rights_raises_no_alarm(kind):
    with serve(kind, quota(4)) as store:
        store.fill({b"/q/" + os.urandom(5000): "" for _ in range(100)})
        revision = store.delete("/q/")
        while True:
            store.ask("Hash")
            time.sleep(0 if store.is_etcd else 1.1)  # Coppice caches its size for a second.
            if (left := 4 * MIB - store.ask("Status").dbSize) < 450_000:
                break
            fill(store, left // 60_000, 30_000, prefix=f"/filler/{left}/")
        for command in ("user add root:secret", "auth enable"):
            store.ctl(*command.split())
        store.refuses("stopped to avoid", "--user=root:secret", "undo", revision, "--yes", "--force")
        assert not store.ctl("--user=root:secret", "alarm", "list")


def the_flag_lowers_the_quota_or_ends_the_checks(kind):
    with serve(kind, quota(1024)) as store:
        undo = ["undo", store.put("key"), "--yes"]
        store.refuses("stopped to avoid", *undo, "--quota-backend-bytes=1")
        assert "Wrote 1 key" in store.ctl(*undo, "--quota-backend-bytes=-1")


def an_extract_stops_with_values_of_any_size(kind):
    for mib, count, *sizes in ((1, 25_000, 0), (24, 30, 1_000_000), (4, 5000, 0, 0, 3600, 500), (8, 120, 9, 200_000)):
        extract = save_backup(count, *sizes)
        with serve(kind, quota(mib)) as store:
            stops(store, *extract)
            print(f"     values of {sizes} B: {store.ask('Status').dbSize / mib / MIB:.0%} of {mib} MiB")


def an_old_etcd_has_its_quota_only_in_its_metrics():
    with etcd(1, quota(6), binary=shutil.which("etcd")) as old, connect(old.endpoints) as store:
        if store.ask("Status").dbSizeQuota:
            raise harness.Skip("the etcd on PATH has its quota in its status")
        fill(store, 900, 2100)
        stops(store, "undo", store.delete("/q/"))


def etcds_size_may_lag_without_bound():
    extract = save_backup(3000, 2100)
    with serve("etcd", quota(10), "--backend-batch-interval=1h") as store:
        store.refuses("may not have counted", *extract, "--yes")
        store.ask("Hash")
        store.put("other")


def the_fullest_member_counts():
    extract = save_backup(20, 500_000)
    with etcd(3, quota(20)) as cluster, connect(cluster.endpoints.split(",")[0]) as store:
        fill(store, 3000, 2100, prefix="/old/")
        # Every tenth key stays, which leaves only short runs of free pages at the other members.
        for first in range(0, 3000, 10):
            store.ask("DeleteRange", key=b64(f"/old/{first:06}"), range_end=b64(f"/old/{first + 9:06}"))
        store.ask("Compact", revision=store.revision(), physical=True)
        store.ctl("defrag")
        assert store.endpoint not in stops(store, *extract)


def the_smallest_voter_counts_at_a_learner():
    extract = save_backup(3000, 2100)
    with harness.coppice(3, 1) as cluster, connect(cluster.node("l1").client) as store:
        small = harness.follower(cluster)
        space.restart(cluster, small, quota(4))
        cluster.wait_ready([small])
        stops(store, *extract, cause=cluster.node(small).client)
        cluster.stop([small])
        done = coppicectl.run(store.endpoint, *extract, "--yes")
        assert done.returncode == 0 and f'cannot read the size of member "{small}"' in done.stderr, done


def an_attached_etcd_counts():
    extract = save_backup(3000, 2100)
    with etcd(1, quota(8)) as source:
        if source.version.startswith("3.4"):
            raise harness.Skip("Coppice cannot attach to etcd 3.4")
        with serve("Coppice", *attached.flags(source.endpoints)) as store:
            stops(store, *extract, cause="etcd's quota")


def tiny_keys_stop_at_the_memory_limit():
    extract = save_backup(300_000, 60)
    with serve("Coppice", "--memory-limit=128MiB") as store:
        stops(store, *extract, cause="--memory-limit")


def a_voter_that_is_low_on_disk_stops_it():
    extract = save_backup(80, 1_000_000)
    with space.on_volumes(1, 256) as cluster, connect(cluster.node("p1").client) as store:
        space.fill(cluster, "v1", 90)
        stops(store, *extract, cause="low on disk")


def main():
    results, long = harness.Results(), "long" in sys.argv
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for kind in ("Coppice", "etcd"):
            for case in ([an_extract_stops_with_values_of_any_size, the_check_of_rights_raises_no_alarm] if long else
                         [an_undo_stops_and_goes_on_after_a_compaction, the_flag_lowers_the_quota_or_ends_the_checks]):
                results.case(f"{kind}: {case.__name__.replace('_', ' ')}", case, kind)
        if long:
            results.each([etcds_size_may_lag_without_bound, the_fullest_member_counts, an_attached_etcd_counts,
                          the_smallest_voter_counts_at_a_learner, tiny_keys_stop_at_the_memory_limit,
                          a_voter_that_is_low_on_disk_stops_it, an_old_etcd_has_its_quota_only_in_its_metrics])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
