#!/usr/bin/python3
"""A watch from a compacted revision is served if its range has not changed, and canceled otherwise."""

import os
import shutil
import subprocess
import sys
import tempfile

import harness
from support.quiet import compact, delete, outcome, put

NODES = ("v1", "l1", "p1")


def outcomes(cluster, prefix, start):
    return {outcome(cluster, name, prefix, start) for name in NODES}


def quiet_ranges_resume_and_changed_ones_do_not():
    with harness.coppice(1, 1, 1) as cluster:
        put(cluster, "emptied/k")
        put(cluster, "deleted/k")
        delete(cluster, "emptied/k")
        start = put(cluster, "old/k") + 1
        changes = {"put/": put(cluster, "put/k"), "deleted/": delete(cluster, "deleted/k")}
        compact(cluster)
        cluster.stop(["v1", "l1"])
        shutil.rmtree(os.path.join(cluster.folder, "l1"))
        cluster.start("v1")
        cluster.start("l1")
        cluster.wait_ready(NODES)
        compact(cluster)
        for prefix in ("old/", "emptied/", "unused/"):
            assert outcomes(cluster, prefix, start) == {"served"}, prefix
        for prefix, revision in changes.items():
            assert outcomes(cluster, prefix, revision) == {"compacted"}, prefix
            assert outcomes(cluster, prefix, revision + 1) == {"served"}, prefix
        assert outcomes(cluster, "never/", 1) == {"compacted"}
        counted = cluster.scrape("p1")
        assert [counted.sum("coppice_compacted_watches_total", result=result)
                for result in ("resumed", "canceled")] == [5, 3]
        assert cluster.scrape("v1").sum("coppice_compacted_watches_total", result="resumed") >= 5


def a_tenant_is_judged_by_its_own_keys():
    with harness.coppice(1, 0, 1, {"proxy": ["--namespace=team/"]}) as cluster:
        start = put(cluster, "team/gone/k") + 1
        put(cluster, "same/k")
        delete(cluster, "same/k")
        delete(cluster, "team/gone/k")
        compact(cluster)
        assert outcome(cluster, "p1", "same/", start) == "served"
        assert outcome(cluster, "p1", "gone/", start) == "compacted"


def etcdctl_outlives_a_compaction_and_its_proxy():
    with harness.coppice(1, 0, 1) as cluster:
        first = put(cluster, "config/first")
        watch = harness.etcdctl.start(cluster.node("p1").client, "watch", "--prefix", "config/", f"--rev={first}",
                                      stdout=subprocess.PIPE, text=True)
        try:
            assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "config/first\n", "v\n"]
            compact(cluster)
            cluster.kill("p1")
            cluster.start("p1")
            put(cluster, "config/next")
            assert [watch.stdout.readline() for _ in range(2)] == ["PUT\n", "config/next\n"]
        finally:
            watch.kill()
            watch.wait()


def a_restore_forgets_what_was_quiet():
    with harness.coppice() as cluster, tempfile.TemporaryDirectory() as folder:
        backup, data = os.path.join(folder, "backup.db"), os.path.join(cluster.folder, "v1")
        put(cluster, "gone/k")
        deleted = delete(cluster, "gone/k")
        compact(cluster)
        saved = put(cluster, "config/k")
        cluster.coppicectl()(cluster.node("v1").client, "snapshot", "save", backup)
        for flags, prefix, start in ((["--bump-revision=0"], "gone/", deleted), ([], "config/", saved + 1)):
            cluster.stop(["v1"])
            shutil.rmtree(data)
            cluster.coppicectl()(None, "snapshot", "restore", backup, "--data-dir", data, *flags)
            cluster.start("v1")
            cluster.wait_ready(["v1"])
            restored = put(cluster, "other")
            compact(cluster)
            assert outcome(cluster, "v1", prefix, start) == "compacted"
            assert outcome(cluster, "v1", prefix, restored) == "served"


def main():
    results = harness.Results()
    results.each((quiet_ranges_resume_and_changed_ones_do_not, a_tenant_is_judged_by_its_own_keys,
                  etcdctl_outlives_a_compaction_and_its_proxy, a_restore_forgets_what_was_quiet))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
