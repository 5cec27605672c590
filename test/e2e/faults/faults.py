#!/usr/bin/env python3
"""Processes killed under load: three voters, two learners (the second below the first), a proxy.

Whatever is killed and started again, what was acknowledged is there, nothing was written twice, and
the cluster comes back by itself; a watch through the proxy has every event once, in order. Without
a quorum what may be stale is served. And SIGTERM ends each process in order, with open watches too."""

import os
import signal
import subprocess
import sys
import time

import harness
from harness import coppicectl, etcdctl
from support.etcdctl_load import BACK_S, IMPATIENT, kill_and_restart
from support.operations import relay


def watch_survives(cluster):
    """Learners die in turn below a watch through the proxy."""
    proxy = cluster.node("p1").client
    with open(os.path.join(cluster.folder, "watch"), "w+", encoding="utf-8") as out:
        watcher = etcdctl.start(proxy, "watch", "w/", "--prefix", "--rev=1", stdout=out, stderr=out)
        try:
            sent = []
            for round_ in range(3):
                for name in ("l1", "l2"):
                    sent += put_some(proxy, f"{round_}{name}")
                    cluster.kill(name)
                    sent += put_some(proxy, f"{round_}{name}dead")
                    cluster.start(name)
                    cluster.wait_ready([name], BACK_S)

            def seen():
                with open(out.name, encoding="utf-8") as f:
                    return f.read().splitlines()[2::3]

            deadline = time.monotonic() + BACK_S
            while len(seen()) < len(sent) and time.monotonic() < deadline:
                time.sleep(0.05)
            assert seen() == sent, f"watched {seen()}, put {sent}"
            assert watcher.poll() is None, "the watch ended"
        finally:
            watcher.kill()
            watcher.wait()


def put_some(endpoint, tag, count=4):
    values = [f"{tag}-{i}" for i in range(count)]
    for value in values:
        done = etcdctl.run(endpoint, "put", "w/key", value)
        assert done.returncode == 0, done
    return values


def terminates(cluster):
    """SIGTERM with a watch open at each: exit code 0, although the watch never ends."""
    etcdctl(cluster.node("p1").client, "put", "x", "1")
    watchers = [etcdctl.start(n.client, "watch", "x", "--rev=1", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
                for n in cluster.nodes()]
    try:
        for watcher in watchers:
            assert watcher.stdout.readline() == b"PUT\n", "the watch did not open"
        for name in ("p1", "l2", "l1", "v3", "v2", "v1"):
            process = cluster._children[name]
            begun = time.monotonic()
            process.send_signal(signal.SIGTERM)
            code = process.wait(harness.WAIT_S)
            took = time.monotonic() - begun
            print(f"     {name} ended {took:.2f} s after SIGTERM", flush=True)
            assert code == 0, f"{name}: exit code {code}\n{cluster.last_lines(name)}"
    finally:
        for watcher in watchers:
            watcher.kill()
            watcher.wait()


def shows_relays(cluster):
    """`coppicectl cluster` names whom each learner follows: a voter, or another learner."""
    def upstreams():
        heads, *rows = [line.split() for line in coppicectl(cluster.node("v1").client, "cluster").splitlines()]
        assert heads[-1] == "UPSTREAM", heads
        return {row[0]: row[-1] for row in rows}

    def settled():
        rows = upstreams()
        chained = rows.get("l2") == "l1" and rows.get("l1") in ("v1", "v2", "v3")
        return chained and set(rows) == set(cluster.config["names"]) and rows
    found = harness.eventually(settled)
    assert {found[name] for name in ("v1", "v2", "v3", "p1")} == {"-"}, found


def shows_all(cluster):
    """`coppicectl cluster` has each process's own row; a dead one is unreachable."""
    def health():
        nodes = coppicectl.json(cluster.node("v1").client, "cluster")["nodes"]
        return {n["name"]: n.get("healthy", False) for n in nodes}
    everyone = {n.name: True for n in cluster.nodes()}
    harness.eventually(lambda: health() == everyone)
    cluster.kill("l1")
    harness.eventually(lambda: health() == dict(everyone, l1=False))
    cluster.start("l1")
    cluster.wait_ready(["l1"])


def stays_fresh(cluster):
    """Each node's staleness stands for something although nobody reads: it comes down again, on a
    voter that no learner hangs on as well."""
    for node in cluster.nodes():
        if node.role == "proxy":
            continue
        highest = 0.0

        def came_down(node=node):
            nonlocal highest
            now = cluster.scrape(node.name).sum("coppice_staleness_seconds")
            if 0 <= now < highest:
                return True
            highest = max(highest, now)
            return False
        for _ in range(3):  # once could be of the start
            highest = 0.0
            harness.eventually(came_down)


def without_a_quorum(cluster):
    """Serializable reads go on through the proxy when nobody is ready any more; others fail."""
    proxy = cluster.node("p1").client
    etcdctl(proxy, "put", "q/key", "there")
    for name in ("v3", "l1", "l2"):  # a linearizable read waits until the node has the put
        etcdctl(cluster.node(name).client, "get", "q/key")
    for name in ("v1", "v2"):
        cluster.kill(name)
    harness.eventually(lambda: all(cluster.not_ready(n) for n in ("v3", "l1", "l2")), BACK_S)
    for _ in range(3):
        read = etcdctl.run(proxy, "get", "q/key", "--print-value-only", "--consistency=s")
        assert (read.returncode, read.stdout.strip()) == (0, "there"), read
    assert etcdctl.run(proxy, IMPATIENT, "get", "q/key").returncode != 0, "a linearizable read without a quorum"
    for name in ("v1", "v2"):
        cluster.start(name)
    cluster.wait_ready(cluster.config["names"], BACK_S)
    assert etcdctl.run(proxy, "get", "q/key", "--print-value-only").stdout.strip() == "there"


def main():
    results = harness.Results()
    with harness.coppice(3, 2, 1) as cluster:
        relay(cluster)
        results.case("coppicectl cluster shows who relays for whom", shows_relays, cluster)
        victims = (("the leader", lambda: [harness.leader(cluster)]),
                   ("a follower", lambda: [harness.follower(cluster)]),
                   ("a learner", lambda: ["l1"]), ("a learner below it", lambda: ["l2"]),
                   ("the proxy", lambda: ["p1"]), ("all voters", lambda: ["v1", "v2", "v3"]),
                   ("everything", lambda: cluster.config["names"]))
        for number, (what, choose) in enumerate(victims):
            good = results.case(f"SIGKILL of {what} under load", kill_and_restart, cluster, choose,
                                number)
            if not good:
                for name in cluster.config["names"]:
                    cluster.start(name)
                    print(cluster.last_lines(name), flush=True)
        results.case("a watch through the proxy survives learners", watch_survives, cluster)
        results.case("coppicectl cluster shows each process's own row", shows_all, cluster)
        results.case("staleness without reads", stays_fresh, cluster)
        results.case("serializable reads without a quorum", without_a_quorum, cluster)
        results.case("SIGTERM with open watches", terminates, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
