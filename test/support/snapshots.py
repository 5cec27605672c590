"""Clusters whose new nodes need a snapshot."""

import contextlib
import os
import tempfile

from support import harness, space


def write_store(cluster, mib):
    for batch in range(mib):
        space.put_many(cluster, "v1", [f"a/{batch}/{i}" for i in range(64)], 16 << 10)


@contextlib.contextmanager
def backup_of(mib):
    """A backup that does not compress. Voters that are restored from it have no log of its keys."""
    with tempfile.TemporaryDirectory() as folder:
        with harness.coppice() as cluster:
            write_store(cluster, mib)
            harness.etcdctl(cluster.node("v1").client, "snapshot", "save", folder + "/backup.db")
        yield folder + "/backup.db"


def check_transfers_with(other_bin_dir, form):
    """A learner of each build joins a voter of the other, whose snapshot arrives as `form`: "files" or "rows"."""
    builds = [os.path.abspath(harness.BIN_DIR), os.path.abspath(other_bin_dir)]
    with backup_of(4) as backup:
        for source, joiner in (builds, builds[::-1]):
            with harness.coppice(1, 1, extra={"learner": ["--snapshot-rate-bytes=1MiB"]}, started=["v1"],
                                 backup=backup, bin_dir=source) as cluster:
                space.put_many(cluster, "v1", [f"a/0/{i}" for i in range(64)], 100)
                space.compact(cluster, "v1")
                cluster.bin_dir = joiner
                cluster.start("l1")
                space.wait(lambda: space.put(cluster, "v1", "k", bytes(200_000)) and not cluster.not_ready("l1"))
                space.assert_recovers(cluster, ["v1", "l1"])
                log = cluster.log_text("l1")
                assert log.count("installed a snapshot") == 1 and "unusable" not in log, log
                if joiner == builds[0] or form == "files":
                    assert f" as {form}" in log and "spooled entries" in log, log
