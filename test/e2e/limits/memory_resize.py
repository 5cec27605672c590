#!/usr/bin/env python3
"""Running nodes follow their cgroup's memory limit down and up. Arguments select cases by a part of their names."""

import contextlib
import itertools
import os
import subprocess
import sys
import tempfile

import harness
from cluster import gateway
from cluster.gateway import b64
from support import releases
from support.memory_groups import memory_groups

MIB = 1 << 20
PATIENCE_S = 60
SEEDS = itertools.count(1)
VOTERS = ["v1", "v2", "v3"]
NODES = [*VOTERS, "l1", "p1"]


@contextlib.contextmanager
def confined(limit_mib, *shape):
    """Yields harness.coppice(*shape), with each node in a group of its own."""
    with contextlib.ExitStack() as stack:
        try:
            groups = stack.enter_context(memory_groups(NODES, limit_mib, tempfile.gettempdir()))
        except OSError as error:
            raise harness.Skip(f"cannot create memory cgroups: {error}")
        cluster = stack.enter_context(harness.coppice(*shape, started=["p1"], ready=False))
        cluster.kill("p1")
        cluster.groups = groups
        cluster.launch = lambda node: (groups.launcher(node.name), harness.server_environment())
        for name in cluster.config["names"]:
            cluster.start(name)
        cluster.wait_ready(cluster.config["names"], PATIENCE_S)
        try:
            yield cluster
        finally:
            killed = [name for name in NODES if groups.kills(name)]
            assert not killed, f"the kernel killed {killed}"


def mib(cluster, name, gauge):
    return cluster.scrape(name).sum(f"coppice_{gauge}_bytes") / MIB


def set_limit(cluster, names, limit_mib):
    for name in names:
        cluster.groups.set_limit(name, limit_mib * MIB)


def resize(cluster, names, limit_mib):
    set_limit(cluster, names, limit_mib)
    harness.eventually(lambda: all(mib(cluster, name, "memory_budget") == limit_mib / 4 for name in names))
    assert all(mib(cluster, name, "memory_limit") == limit_mib for name in names)


def put_values(cluster, total_mib, prefix="k/"):
    subprocess.run([harness.LOADGEN, "run", "put", "--target", cluster.node("p1").client, "--prefix", prefix,
                    "--keys=99999999", "--value-size=65536", f"--operations={total_mib * 16}", "--streams=8",
                    f"--seed={next(SEEDS)}", "--quiet"], capture_output=True, timeout=PATIENCE_S, check=True)


def put_long_keys(cluster):
    """They outgrow the plan for 192 MiB while the process is still much smaller."""
    while mib(cluster, "v1", "index") < 80:
        puts = [{"request_put": {"key": b64(os.urandom(8192))}} for _ in range(100)]
        assert gateway.call(cluster.node("v1").client, "kv/txn", {"success": puts}, timeout_s=PATIENCE_S)["succeeded"]


def count(cluster, name):
    return releases.ctl(cluster, name, "get", "", "--prefix", "--limit=1", "--command-timeout=60s").get("count", 0)


def alarms(cluster):
    return releases.ctl(cluster, "v1", "alarm", "list").get("alarms", [])


def readiness(cluster, name):
    return harness.http_get(cluster.node(name).metrics, "/readyz")[1]


def all_nodes_survive_a_lower_limit_and_use_a_higher_one():
    with confined(4096, 3, 1, 1) as cluster:
        set_limit(cluster, NODES, 160)
        put_values(cluster, 200)
        assert all(count(cluster, name) > 3000 for name in NODES) and not alarms(cluster)
        resize(cluster, NODES, 1024)
        put_values(cluster, 150)
        harness.eventually(lambda: all(mib(cluster, name, "values_in_memory") > 160 for name in [*VOTERS, "l1"]))


def full_caches_shrink_without_writes():
    with confined(512, 1, 1, 1) as cluster, contextlib.ExitStack() as watchers:
        prefixes = [f"{i}/" for i in range(8)]
        for prefix in prefixes:
            command = [harness.COPPICECTL, f"--endpoints={cluster.node('p1').client}", "watch", "--prefix", prefix]
            watchers.callback(watchers.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)
        harness.eventually(lambda: cluster.scrape("p1").sum("coppice_proxy_watchers") == len(prefixes))
        for prefix in prefixes:
            put_values(cluster, 20, prefix)
        caches = {"v1": "values_in_memory", "l1": "values_in_memory", "p1": "proxy_watch_buffer"}
        harness.eventually(lambda: all(mib(cluster, *cache) > 100 for cache in caches.items()))
        for limit_mib in (384, 288, 224, 176):
            harness.eventually(lambda: all(cluster.scrape(name).sum("process_resident_memory_bytes") < limit_mib * MIB
                                           for name in caches), PATIENCE_S)
            resize(cluster, caches, limit_mib)
        harness.eventually(lambda: all(mib(cluster, *cache) < 70 for cache in caches.items()))
        assert count(cluster, "l1") == count(cluster, "v1")


def voters_report_a_shortage_until_the_limit_is_raised():
    with confined(320, 3, 0, 1) as cluster:
        put_long_keys(cluster)
        resize(cluster, VOTERS, 192)
        harness.eventually(lambda: alarms(cluster), PATIENCE_S)
        harness.eventually(lambda: all("this voter has 192MiB" in cluster.log_text(name) for name in VOTERS))
        assert "database space exceeded" in releases.try_ctl(cluster, "p1", "put", "k", "v").stderr
        assert count(cluster, "p1") > 0
        resize(cluster, VOTERS, 320)
        harness.eventually(lambda: not alarms(cluster), PATIENCE_S)
        releases.ctl(cluster, "p1", "put", "k", "v")


def a_learner_recovers_when_its_limit_is_raised():
    with confined(320, 1, 1, 1) as cluster:
        def recover():
            harness.eventually(lambda: "and has 128MiB" in readiness(cluster, "l1"), PATIENCE_S)
            set_limit(cluster, ["l1"], 320)
            cluster.wait_ready(["l1"], PATIENCE_S)
            assert count(cluster, "l1") == count(cluster, "v1")
            assert mib(cluster, "l1", "memory_budget") == 80

        resize(cluster, ["l1"], 128)
        put_long_keys(cluster)
        recover()
        cluster.stop(["l1"])
        set_limit(cluster, ["l1"], 128)
        cluster.start("l1")
        recover()
        assert "cannot load the store" in cluster.log_text("l1")


def explicit_flags_and_the_minimum_hold():
    with confined(512, 1, 1, 1, {"voter": ["--memory-limit=256MiB"], "proxy": ["--memory-budget=8MiB"]}) as cluster:
        expected = {"v1": (256, 64), "l1": (128, 32), "p1": (64, 8)}
        set_limit(cluster, expected, 60)
        for name, sizes in expected.items():
            harness.eventually(lambda: "allows only 60MiB" in cluster.log_text(name))
            harness.eventually(
                lambda: (mib(cluster, name, "memory_limit"), mib(cluster, name, "memory_budget")) == sizes)
        releases.ctl(cluster, "p1", "put", "k", "v")


def main():
    cases = [all_nodes_survive_a_lower_limit_and_use_a_higher_one, full_caches_shrink_without_writes,
             voters_report_a_shortage_until_the_limit_is_raised, a_learner_recovers_when_its_limit_is_raised,
             explicit_flags_and_the_minimum_hold]
    results = harness.Results()
    results.each(case for case in cases if any(word in case.__name__ for word in sys.argv[1:] or [""]))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
