#!/usr/bin/env python3
"""Leases, locks and elections while nodes are killed: three voters, a learner, a proxy.

Never two hold a lock, a waiter that goes away leaves nothing, and a lease lives while it is renewed and
then ends, whoever leads. etcdctl's own locks and those of the server's Lock service exclude each other."""

import concurrent.futures
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time

import harness
from harness import COPPICECTL, coppicectl, etcdctl

# Leaves a mark if another one is inside; says by which key it got in, and when that was created.
SECTION = ("mkdir {0}/inside || touch {0}/two; echo $ETCD_LOCK_KEY $ETCD_LOCK_REV >> {0}/entered; "
           "sleep 0.05; rmdir {0}/inside")


def keys(endpoint, prefix):
    return coppicectl(endpoint, "get", prefix, "--prefix", "--keys-only").split()


def lock_excludes(cluster):
    proxy = cluster.node("p1").client
    ending = threading.Event()
    failed, done = [], []

    def work(tool):
        while not ending.is_set():
            answer = tool.run(proxy, "lock", "mutex", "--", "sh", "-c", SECTION.format(cluster.folder))
            (done if answer.returncode == 0 else failed).append((tool, answer.returncode, answer.stderr))

    def progress(count=6):
        goal = len(done) + count
        harness.eventually(lambda: len(done) >= goal, 60)

    workers = [threading.Thread(target=work, args=(tool,)) for tool in (etcdctl, etcdctl, coppicectl, coppicectl)]
    for worker in workers:
        worker.start()
    try:
        progress()
        for role in ("leader", "learner", "leader"):
            victim = harness.leader(cluster) if role == "leader" else "l1"
            cluster.kill(victim)
            progress()
            cluster.start(victim)
            cluster.wait_ready([victim])
        progress()
    finally:
        ending.set()
        for worker in workers:
            worker.join()
    assert not os.path.exists(os.path.join(cluster.folder, "two")), "two held the lock"
    with open(os.path.join(cluster.folder, "entered"), encoding="utf-8") as f:
        entered = f.read().splitlines()
    assert len(entered) >= len(done), (len(entered), len(done))
    print(f"     held {len(entered)} times, {len(failed)} commands failed", flush=True)
    harness.eventually(lambda: not keys(proxy, "mutex/"))


def holders_are_fenced(cluster):
    """Each one's key was created after that of the holder before."""
    proxy, path = cluster.node("p1").client, os.path.join(cluster.folder, "fences")
    section = f"{COPPICECTL} --endpoints={proxy} get $ETCD_LOCK_KEY -w json >> {path}"
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda tool: tool.run(proxy, "lock", "fenced", "--", "sh", "-c", section),
                      [etcdctl, coppicectl] * 6))
    with open(path, encoding="utf-8") as f:
        fences = [json.loads(line)["kvs"][0]["create_revision"] for line in f]
    assert len(fences) == 12 and fences == sorted(set(fences)), fences


def waiter_leaves_nothing(cluster):
    proxy = cluster.node("p1").client
    holder = coppicectl.start(proxy, "lock", "left", stdout=subprocess.DEVNULL)
    waiter = None
    try:
        harness.eventually(lambda: len(keys(proxy, "left/")) == 1)
        waiter = coppicectl.start(proxy, "lock", "left", "--ttl", "600", stdout=subprocess.DEVNULL)
        harness.eventually(lambda: len(keys(proxy, "left/")) == 2)
        waiter.kill()  # its lease would keep the key for ten minutes
        harness.eventually(lambda: len(keys(proxy, "left/")) == 1)
    finally:
        for process in filter(None, (holder, waiter)):
            process.terminate()
            process.wait()
    harness.eventually(lambda: not keys(proxy, "left/"))


def elections_are_observed(cluster):
    proxy = cluster.node("p1").client
    with open(os.path.join(cluster.folder, "observed"), "w+", encoding="utf-8") as out:
        observer = coppicectl.start(proxy, "elect", "-l", "e", stdout=out)
        try:
            for name, tool in (("first", coppicectl), ("second", coppicectl), ("third", etcdctl)):
                leader = tool.start(proxy, "elect", "e", name, stdout=subprocess.PIPE)
                leader.stdout.readline()  # from now on it knows that it leads; others may have known before
                harness.eventually(lambda name=name: open(out.name, encoding="utf-8").read()
                                   .splitlines()[1::2][-1:] == [name])
                if name == "first":
                    cluster.kill(harness.leader(cluster))  # of the voters: the election goes on
                    # Resigning is a write, whose outcome is unknown if it goes to the dead voter.
                    harness.eventually(
                        lambda: coppicectl.run(proxy, "--command-timeout=5s", "put", "probe", "1").returncode == 0)
                leader.send_signal(signal.SIGTERM if tool == coppicectl else signal.SIGINT)
                assert leader.wait(harness.WAIT_S) == 0, "it gives up its lead in order"
        finally:
            observer.kill()
            observer.wait()
    for node in cluster.nodes("voter"):
        if cluster.pid(node.name) is None:
            cluster.start(node.name)
    cluster.wait_ready(cluster.config["names"])


def lease_lives_while_renewed(cluster):
    """Through three changes of leader; and it ends once nobody renews it."""
    proxy = cluster.node("p1").client
    granted = etcdctl.run(proxy, "lease", "grant", "3")
    lease = re.search(r"lease (\w+) granted", granted.stdout)[1]
    keeper = coppicectl.start(proxy, "lease", "keep-alive", lease, stdout=subprocess.DEVNULL)
    try:
        etcdctl(proxy, "put", "leased", "1", f"--lease={lease}")
        for _ in range(3):
            leader = harness.leader(cluster)
            cluster.kill(leader)
            for _ in range(8):
                assert keys(proxy, "leased") == ["leased"], "the lease has ended early"
                time.sleep(0.3)
            cluster.start(leader)
            cluster.wait_ready([leader])
    finally:
        keeper.kill()
        keeper.wait()
    harness.eventually(lambda: not keys(proxy, "leased"))


def main():
    results = harness.Results()
    with harness.coppice(voters=3, learners=1, proxies=1) as cluster:
        results.case("a lock has one holder while nodes die", lock_excludes, cluster)
        results.case("holders come in the order of their keys' revisions", holders_are_fenced, cluster)
        results.case("a waiter that goes away leaves nothing", waiter_leaves_nothing, cluster)
        results.case("an election is observed", elections_are_observed, cluster)
        results.case("a lease lives while it is renewed", lease_lives_while_renewed, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
