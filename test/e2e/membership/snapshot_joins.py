#!/usr/bin/env python3
"""Which node a joiner copies its data from, and what operators and probes see meanwhile.

The voters are restored from a backup, so every new node needs a snapshot. The argument `long` adds slow joins
and a slow start.
"""

import os
import pathlib
import re
import sys
import tempfile
import time

import harness
from cluster import gateway
from cluster.wait import becomes_true
from harness import eventually, http_get

WATCHED_S = 20  # longer than a registration lasts, and than the progress check waits


def write_backup(path, mebibytes):
    with harness.coppice() as cluster:
        client = cluster.node("v1").client
        for number in range(4 * mebibytes):
            put = {"key": gateway.b64(f"k{number}"), "value": gateway.b64(os.urandom(256 << 10))}
            assert gateway.request(client, "/v3/kv/put", put).status == 200
        cluster.coppicectl()(client, "snapshot", "save", path)


def ctl(cluster, *words):
    return cluster.coppicectl().run(cluster.node("v1").client, *words)


def start(cluster, name, *flags):
    cluster.config["extra"][cluster.node(name).role] = list(flags)
    cluster.start(name)
    return name


def add_voter(cluster):
    name = cluster.add("v")
    urls = f"--peer-urls=http://{cluster.node(name).peer}"
    eventually(lambda: ctl(cluster, "member", "add", name, urls).returncode == 0)
    return name


def source_of(cluster, name, *flags):
    """Starts a node, and returns the name of the node that sends its snapshot."""
    def sent():
        return {other: cluster.scrape(other).count("coppice_snapshots_sent_total")
                for other in cluster.config["names"] if other != name and cluster.pid(other)}

    before = sent()
    cluster.wait_ready([start(cluster, name, *flags)])
    return " ".join(eventually(lambda: [other for other, count in sent().items() if count > before[other]]))


def new_learners_spare_the_leader(cluster):
    leader = harness.leader(cluster)
    upstream = f"--upstream=http://{cluster.node(leader).peer}"
    sources = [source_of(cluster, cluster.add("l"), upstream, f"--zone={zone}") for zone in "abb"]
    assert sources[0] != leader and sources[1:] == ["l1", "l2"], f"{sources}, and {leader} leads"


def a_new_voter_copies_a_follower(cluster):
    """Its zone has only a learner, which could hold another history."""
    cluster.stop(["l2", "l3"])
    for number in range(5):
        assert ctl(cluster, "put", "missed", str(number)).returncode == 0
    source = source_of(cluster, add_voter(cluster), "--zone=a")
    assert source in {"v1", "v2", "v3"} - {harness.leader(cluster)}, source


def missed_writes_need_no_snapshot(cluster):
    """The new voter's log begins after them."""
    cluster.wait_ready([start(cluster, "l2", f"--upstream=http://{cluster.node('v4').peer}")])
    assert cluster.log_text("l2").count("installed a snapshot") == 1, cluster.last_lines("l2")


def assert_shown_and_live(cluster, name):
    source = cluster.node("v4" if cluster.node(name).role == "voter" else "l1")  # both are in its zone
    progress = rf"joining: receiving a snapshot from {source.peer}, \d+"
    shown = ctl(cluster, "cluster")
    assert re.search(rf"^{name} .* unready ", shown.stdout, re.M) and "joining" not in shown.stdout, shown.stdout
    assert re.search(f"^{name} is unready: {progress}", shown.stderr, re.M), shown.stderr
    report = gateway.request(cluster.node("v1").metrics, "/ui/data", {}).json()
    assert re.search(f"{name} is {progress}", str(report["problems"])), report["problems"]
    assert "joining: receiving a snapshot from" in cluster.log_text(name)
    for path, status in (("/livez", 200), ("/health?serializable=true", 200), ("/readyz", 503)):
        assert http_get(cluster.node(name).metrics, path)[0] == status, path


def slow_joins_are_shown_and_stay_live(cluster):
    names = [start(cluster, name, "--zone=a", "--snapshot-rate-bytes=1MiB")
             for name in (add_voter(cluster), cluster.add("l"))]
    for name in names:
        eventually(lambda name=name: re.search(f"{name} is unready: joining: .*MiB", ctl(cluster, "cluster").stderr))
    until = time.monotonic() + WATCHED_S
    while time.monotonic() < until:
        for name in names:
            assert_shown_and_live(cluster, name)
        time.sleep(1)
    cluster.wait_ready(names, 120)
    eventually(lambda: "joining" not in ctl(cluster, "cluster").stderr)


def a_slow_load_stays_live(cluster):
    """It takes twice the hang timeout. The chart's liveness probe asks the same path."""
    failpoints = pathlib.Path(cluster.folder, "failpoints")
    failpoints.write_text("store.read delay=4000\n", encoding="utf-8")
    cluster.launch = lambda _: ([], dict(os.environ, COPPICE_FAILPOINTS=str(failpoints)))
    cluster.stop(["l1"])
    metrics = cluster.node(start(cluster, "l1", "--hang-timeout=5s")).metrics
    eventually(lambda: http_get(metrics, "/livez")[0] == 200)
    assert not becomes_true(lambda: http_get(metrics, "/livez")[0] != 200, 10)
    assert "starting" in http_get(metrics, "/readyz")[1]
    failpoints.write_text("", encoding="utf-8")
    cluster.wait_ready(["l1"])


def main():
    results = harness.Results()
    long = sys.argv[1:] == ["long"]
    with tempfile.TemporaryDirectory() as folder:
        backup = os.path.join(folder, "backup.db")
        write_backup(backup, 48 if long else 1)
        with harness.coppice(3, backup=backup) as cluster:
            results.each([new_learners_spare_the_leader, a_new_voter_copies_a_follower,
                          missed_writes_need_no_snapshot], cluster)
            if long:
                results.each([slow_joins_are_shown_and_stay_live, a_slow_load_stays_live], cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
