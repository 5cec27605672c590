#!/usr/bin/env python3
"""Nodes stay within --memory-limit while they are filled with small keys or large values, restarted, and sent a
snapshot. Voters raise NOSPACE in time, and a learner that is too small says what it needs.

The optional argument is the smallest node's limit in MiB."""

import contextlib
import itertools
import os
import re
import signal
import subprocess
import sys

import harness
from harness import COPPICECTL, LOADGEN
from cluster import gateway
from cluster.gateway import b64
from cluster.metrics import Scrape
from support import releases
from support.operations import hashes, oldest_file

MIB = 1 << 20
LIMIT_MIB = int(sys.argv[1]) if len(sys.argv) > 1 else 128
PATIENCE_S = 120
SEEDS = itertools.count(1)  # each run of the load generator writes other keys
NEEDS = re.compile(r"out of memory: .* a --memory-limit of (?:at least )?(\d+)MiB")


def start(cluster, name, limit_mib, *flags):
    cluster.config["extra"][cluster.node(name).role] = [f"--memory-limit={limit_mib}MiB", *flags] + (
        ["--snapshot-count=100"] if name.startswith("v") else [])
    cluster.start(name)


def metric(cluster, name, series):
    return Scrape(cluster.node(name).metrics).sum(series)


def check_peak(cluster, name, limit_mib=LIMIT_MIB):
    with open(f"/proc/{cluster.require_pid(name)}/status", encoding="utf-8") as status:
        peak_mib = int(re.search(r"VmHWM:\s*(\d+)", status.read()).group(1)) / 1024
    print(f"     {name}: peak {peak_mib:.0f} of {limit_mib} MiB", flush=True)
    assert peak_mib <= limit_mib, f"{name} exceeded its limit"


def put(cluster, prefix, count, value_size, keys=99_999_999, streams=32):
    """Writes at full speed. Refusals are left for the caller to find."""
    done = subprocess.run([LOADGEN, "run", "put", "--target", cluster.node("v1").client, "--prefix", prefix,
                           "--keys", str(keys), "--value-size", str(value_size), "--operations", str(count),
                           "--streams", str(streams), "--seed", str(next(SEEDS)), "--quiet"],
                          capture_output=True, timeout=PATIENCE_S, check=False)
    assert done.stdout, done.stderr


def put_long_keys(cluster, transactions):
    """Each has 100 keys of 8 KiB, which fill the index quickly."""
    for _ in range(transactions):
        puts = [{"request_put": {"key": b64(os.urandom(8192))}} for _ in range(100)]
        assert gateway.call(cluster.node("v1").client, "kv/txn", {"success": puts}, timeout_s=PATIENCE_S)["succeeded"]


def alarms(cluster):
    return releases.ctl(cluster, "v1", "alarm", "list").get("alarms", [])


def count(cluster, name):
    """Of all keys, by a linearizable read."""
    return releases.ctl(cluster, name, "get", "", "--prefix", "--limit=1", "--command-timeout=60s").get("count", 0)


def small_keys_raise_the_alarm_once_no_quorum_has_room(cluster):
    cluster.stop(["v2"])
    for _ in range(100):
        put(cluster, "/registry/pods/default/", LIMIT_MIB * 200, 64)
        if alarms(cluster):
            break
    status = releases.ctl(cluster, "v3", "endpoint", "status")[0]["Status"]
    assert [alarm["memberID"] for alarm in alarms(cluster)] == [2 ** 64 - 1]
    refused = releases.try_ctl(cluster, "v1", "put", "k", "v")
    assert "Error: etcdserver: mvcc: database space exceeded\n" in refused.stderr, refused
    assert count(cluster, "v3") > LIMIT_MIB * 1000
    health = releases.try_ctl(cluster, "v3", "endpoint", "health", program=COPPICECTL)
    for text in (cluster.log_text("v3"), " ".join(status["errors"]), health.stdout + health.stderr,
                 harness.http_get(cluster.node("v3").metrics, "/health")[1]):
        assert int(NEEDS.search(text).group(1)) > LIMIT_MIB, text
    assert metric(cluster, "v3", "coppice_memory_needed_bytes") > metric(cluster, "v3", "coppice_memory_limit_bytes")
    start(cluster, "v2", 2 * LIMIT_MIB)
    harness.eventually(lambda: not alarms(cluster), PATIENCE_S)
    check_peak(cluster, "v3")


def restart_fits(cluster):
    cluster.kill("v3")
    start(cluster, "v3", LIMIT_MIB)
    cluster.wait_ready(["v3"], PATIENCE_S)
    assert count(cluster, "v3") == count(cluster, "v1")
    check_peak(cluster, "v3")


def deleting_all_keys_fits(cluster):
    deleted = releases.ctl(cluster, "v1", "del", "", "--prefix", "--command-timeout=60s")
    releases.ctl(cluster, "v1", "compact", str(deleted["header"]["revision"]))
    assert count(cluster, "v3") == 0
    revision = releases.ctl(cluster, "v1", "put", "k", "v")["header"]["revision"]
    releases.ctl(cluster, "v1", "compact", str(revision))
    harness.eventually(lambda: metric(cluster, "v3", "coppice_index_bytes") < MIB, PATIENCE_S)
    assert not alarms(cluster)
    check_peak(cluster, "v3")


def a_backlog_raises_no_alarm_for_deleted_keys(cluster):
    cluster.stop(["v3"])
    while metric(cluster, "v1", "coppice_memory_needed_bytes") < LIMIT_MIB * MIB * 1.05:
        put(cluster, "gone/", LIMIT_MIB * 50, 64)
    deleted = releases.ctl(cluster, "v1", "del", "gone/", "--prefix")
    releases.ctl(cluster, "v1", "compact", str(deleted["header"]["revision"]))
    releases.ctl(cluster, "v1", "compact", str(releases.ctl(cluster, "v1", "put", "k", "v")["header"]["revision"]))
    start(cluster, "v3", LIMIT_MIB)
    cluster.wait_ready(["v3"], PATIENCE_S)
    assert count(cluster, "v3") == 1
    harness.eventually(lambda: metric(cluster, "v3", "coppice_index_bytes") < MIB, PATIENCE_S)
    assert not alarms(cluster)


def a_store_over_the_limit_is_deleted_in_parts():
    with harness.coppice(1) as cluster:
        put(cluster, "k/", LIMIT_MIB * 2200, 64)
        cluster.stop(["v1"])
        start(cluster, "v1", LIMIT_MIB)
        cluster.wait_ready(["v1"], PATIENCE_S)
        harness.eventually(lambda: alarms(cluster), PATIENCE_S)
        refusal = releases.try_ctl(cluster, "v1", "del", "k/", "--prefix").stderr
        assert re.search(r"would exceed --memory-limit: delete at most \d{5,} keys", refusal), refusal
        for digit in range(10):
            deleted = releases.ctl(cluster, "v1", "del", f"k/{digit}", "--prefix")
            releases.ctl(cluster, "v1", "compact", "--physical", str(deleted["header"]["revision"]))
        harness.eventually(lambda: not alarms(cluster), PATIENCE_S)
        releases.ctl(cluster, "v1", "put", "k", "v")
        assert count(cluster, "v1") == 1 and not alarms(cluster)
        check_peak(cluster, "v1")


def large_values_fit(cluster):
    put(cluster, "large/", LIMIT_MIB * 20, 64 << 10, streams=8)
    assert count(cluster, "v3") == count(cluster, "v1") > LIMIT_MIB * 16
    assert not alarms(cluster)
    check_peak(cluster, "v3")
    check_peak(cluster, "v1", 2 * LIMIT_MIB)


def snapshot_fits(cluster):
    """Values fill all that the paused nodes have left, so a second index cannot fit beside the first."""
    paused = ["v3", "l1"]
    cluster.stop(["v3"])
    for name in paused:
        start(cluster, name, LIMIT_MIB, "--memory-budget=8MiB", "--value-cache-bytes=all")
    cluster.wait_ready(paused, PATIENCE_S)
    segment = max(f for f in os.listdir(os.path.join(cluster.folder, "v3", "member", "wal")) if f.endswith(".wal"))
    for name in paused:
        cluster.signal(name, signal.SIGSTOP)
    while metric(cluster, "v1", "coppice_memory_needed_bytes") < LIMIT_MIB * MIB * 0.93:
        put(cluster, "small/", LIMIT_MIB * 30, 120)
    for _ in range(100):
        if min(oldest_file(cluster, name) for name in ("v1", "v2")) > int(segment.split("-")[0], 16) + 1:
            break
        put(cluster, "again/", 1000, 64 << 10, keys=10, streams=8)
        revision = releases.ctl(cluster, "v1", "get", "k")["header"]["revision"]
        releases.ctl(cluster, "v1", "compact", str(revision))
    logged = {name: len(cluster.log_text(name)) for name in paused}
    for name in paused:
        cluster.signal(name, signal.SIGCONT)
    for name in paused:
        harness.eventually(lambda name=name: "installed a snapshot" in cluster.log_text(name)[logged[name]:],
                           PATIENCE_S)
    cluster.wait_ready(paused, PATIENCE_S)
    # Fragmentation can leave one of them with so few values that both indexes fit.
    assert any("frees the old index" in cluster.log_text(name) for name in paused)
    assert "fetching a snapshot" not in cluster.log_text("v3").split("installed a snapshot")[-1]
    for name in paused:
        assert count(cluster, name) == count(cluster, "v1")
        check_peak(cluster, name)
    harness.eventually(lambda: len(hashes(cluster, ["v1", *paused])) == 1)


def small_learner_says_what_it_needs():
    with harness.coppice(1, 1, 1, {"learner": [f"--memory-limit={LIMIT_MIB}MiB"]}) as cluster:
        def needed_mib():
            found = NEEDS.search(harness.http_get(cluster.node("l1").metrics, "/readyz")[1])
            return found and int(found.group(1))

        put_long_keys(cluster, LIMIT_MIB * 5 // 8)
        assert harness.eventually(needed_mib) > LIMIT_MIB
        assert NEEDS.search(cluster.log_text("l1"))
        check_peak(cluster, "l1")
        assert not alarms(cluster)
        assert all(count(cluster, "p1") == count(cluster, "v1") for _ in range(3))

        # With all the data on its disk, it cannot even load the store.
        cluster.stop(["l1"])
        start(cluster, "l1", 8 * LIMIT_MIB)
        cluster.wait_ready(["l1"], PATIENCE_S)
        assert count(cluster, "l1") == count(cluster, "v1")
        cluster.stop(["l1"])
        start(cluster, "l1", LIMIT_MIB)
        enough_mib = harness.eventually(needed_mib, PATIENCE_S)
        assert harness.http_get(cluster.node("l1").metrics, "/livez")[0] == 200
        check_peak(cluster, "l1")
        assert not cluster.stop(["l1"]), "it did not exit on SIGTERM"
        start(cluster, "l1", enough_mib)
        cluster.wait_ready(["l1"], PATIENCE_S)


@contextlib.contextmanager
def cluster_with_a_small_follower():
    """v3 has half the memory of the others. It follows, as they elect a leader while it is down."""
    flags = [f"--memory-limit={2 * LIMIT_MIB}MiB", "--snapshot-count=100"]
    with harness.coppice(3, 1, 0, {"voter": flags}, started=["v1", "v2", "v3"]) as cluster:
        cluster.stop(["v3"])
        cluster.wait_ready(["v1", "v2"])
        start(cluster, "v3", LIMIT_MIB)
        cluster.wait_ready(["v3"])
        yield cluster


def main():
    results = harness.Results()
    with cluster_with_a_small_follower() as cluster:
        results.case("small keys raise the alarm", small_keys_raise_the_alarm_once_no_quorum_has_room, cluster)
        results.case("a restart with small keys fits", restart_fits, cluster)
        results.case("deleting all keys fits", deleting_all_keys_fits, cluster)
        results.case("a backlog raises no alarm", a_backlog_raises_no_alarm_for_deleted_keys, cluster)
    with cluster_with_a_small_follower() as cluster:
        results.case("large values fit", large_values_fit, cluster)
        results.case("a restart with large values fits", restart_fits, cluster)
        results.case("a snapshot fits", snapshot_fits, cluster)
    results.case("a store over the limit is deleted in parts", a_store_over_the_limit_is_deleted_in_parts)
    results.case("a learner that is too small says what it needs", small_learner_says_what_it_needs)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
