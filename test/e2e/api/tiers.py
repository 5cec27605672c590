#!/usr/bin/env python3
"""The three tiers together, with one thread and with four: put, get, txn and watch through the
proxy, reads of each consistency at the learner, events of the past, and what an idle cluster costs."""

import json
import os
import re
import subprocess
import sys
import time

import harness
from harness import coppicectl, etcdctl
from cluster import gateway
from support import commands
from support.load import generate

PAST = 3000  # events
IDLE_S = 3


def smoke(cluster):
    commands.serves(cluster.node("p1").client, "s")


def session_revision(cluster):
    """What was put through the proxy is read at the learner at once, however weak the read."""
    for i in range(20):
        put = coppicectl(cluster.node("p1").client, "put", "session", str(i), "-w", "json")
        revision = re.search(r'"revision":(\d+)', put).group(1)
        for words in (["--consistency=serializable"], ["--consistency=bounded"], []):
            read = coppicectl(cluster.node("l1").client, "get", "session", "--print-value-only",
                              f"--min-revision={revision}", *words)
            assert read == f"{i}\n", f"{words}: {read} after {i}"


def trailers(cluster):
    for name in ("l1", "p1", "v1"):
        for words, consistency in ((["--consistency=linearizable"], "linearizable"),
                                   (["--consistency=bounded", "--max-staleness=2s"], "bounded"),
                                   (["--consistency=serializable"], "serializable")):
            done = coppicectl.run(cluster.node(name).client, "--show-served", "get", "s/a", *words)
            said = done.stderr if done.returncode == 0 else ""
            assert consistency in said and re.search(r"\d(us|ms|s)\b", said), done


def put_past(address):
    generate("put", address, f"--prefix=past/ --preload --keys={PAST} --value-size=64 --rate=10 --duration=0.2s")


def responses_of_the_past(address):
    """How many a watch needs for what put_past did, the one that says that it is created included."""
    with etcdctl.start(address, "watch", "past/", "--prefix", "--rev=1", "-w", "json", stdout=subprocess.PIPE) as watch:
        events = responses = 0
        while events < PAST:
            events += len(json.loads(watch.stdout.readline())["Events"])
            responses += 1
        watch.kill()
    return responses + 1


def past_events(cluster):
    """Revisions share responses, up to 256 KiB of events. etcd needs 4 for 3,000."""
    put_past(cluster.node("p1").client)
    for name in ("v1", "l1", "p1"):
        responses = responses_of_the_past(cluster.node(name).client)
        assert responses <= 4, f"{name}: {responses}"


def progress(cluster):
    """An idle watch hears the revision as often as the flag says, not after ten minutes."""
    request = json.dumps({"create_request": {"key": "aWRsZQ==", "progress_notify": True}})
    for name in ("v1", "l1", "p1"):
        with gateway.stream(cluster.node(name).client, "/v3/watch", request, timeout_s=15) as reply:
            created, notified = (json.loads(reply.readline())["result"] for _ in range(2))
        assert created["created"] and list(notified) == ["header"], (name, created, notified)


def like_kubernetes(cluster):
    """The load generator checks lists, guarded updates and watches."""
    generate("kube", cluster.node("p1").client, "--keys=1000 --streams=2 --duration=2s")


def gauges(cluster):
    assert harness.leader(cluster) == "v1"
    harness.eventually(lambda: 0 <= cluster.scrape("l1").sum("coppice_staleness_seconds") < 2)
    for name in ("v1", "l1"):
        value = cluster.scrape(name).sum
        assert value("etcd_server_is_leader") == (name == "v1"), name
        assert value("etcd_server_has_leader") == 1 and value("coppice_raft_term") >= 1
        assert value("coppice_revision") > 1 and value("coppice_applied_index") > 1


def gauges_from_the_start(cluster):
    """A node that says it is ready has its gauges."""
    for name in ("l1", "v1"):
        for _ in range(3):
            cluster.kill(name)
            cluster.start(name)
            harness.eventually(lambda: cluster.not_ready(name) is None, every_s=0.002)
            assert cluster.scrape(name).sum("coppice_revision") > 1, name


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="utf-8") as f:
        fields = f.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def idle(cluster):
    pids = {n: cluster.require_pid(n) for n in cluster.config["names"]}
    before = {n: cpu_seconds(pid) for n, pid in pids.items()}
    time.sleep(IDLE_S)
    shares = {n: (cpu_seconds(pid) - before[n]) / IDLE_S for n, pid in pids.items()}
    print("     idle, CPU: " + ", ".join(f"{n} {s:.1%}" for n, s in shares.items()), flush=True)
    assert max(shares.values()) < 0.5, "an idle process spins"


def main():
    results = harness.Results()
    for threads, interval in ((1, "200ms"), (4, "200000000")):
        flags = [f"--threads={threads}", f"--watch-progress-notify-interval={interval}"]
        extra = {"voter": flags, "learner": flags, "proxy": [*flags, "--connections-per-thread=1"]}
        with harness.coppice(1, 1, 1, extra) as cluster:
            for name, case in (("put, get, txn, watch", smoke),
                               ("session revision", session_revision),
                               ("consistency and trailers", trailers),
                               (f"{PAST} past events in 4 responses", past_events), ("gauges", gauges),
                               ("progress of an idle watch", progress), ("idle", idle),
                               ("a kube-apiserver's traffic", like_kubernetes),
                               ("gauges from the start", gauges_from_the_start)):  # last: it kills nodes
                results.case(f"--threads={threads}: {name}", case, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
