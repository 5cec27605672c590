"""Loads from etcdctl that check what it was told while nodes fail."""

import base64
import os
import re
import signal
import tempfile
import threading
import time
from collections import Counter

from support import commands, harness
from support.harness import etcdctl

BACK_S = 60
IMPATIENT = "--command-timeout=3s"  # for requests that may fail
WRITERS = 2


class Writers:
    """Writers runs `_write(number)` on WRITERS threads until the `with` block ends."""

    def __init__(self, endpoint, prefix):
        self.endpoint, self.prefix = endpoint, prefix
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self._write, args=(w,)) for w in range(WRITERS)]

    def _write(self, writer):
        raise NotImplementedError

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


class Load(Writers):
    """Puts and linearizable reads through the proxy, until the `with` block ends."""

    def __init__(self, endpoint, prefix):
        super().__init__(endpoint, prefix)
        self.acknowledged, self.stale = [], []

    def _write(self, writer):
        number = 0
        while not self.stopping.is_set():
            key = f"{self.prefix}/{writer}/{number:05}"
            number += 1
            if etcdctl.run(self.endpoint, IMPATIENT, "put", key, str(number)).returncode != 0:
                continue
            self.acknowledged.append(key)
            read = etcdctl.run(self.endpoint, IMPATIENT, "get", key, "--print-value-only")
            if read.returncode == 0 and read.stdout.strip() != str(number):
                self.stale.append((key, read.stdout))

    def progressed(self, count=4):
        """Waits until `count` more puts are acknowledged."""
        goal = len(self.acknowledged) + count
        harness.eventually(lambda: len(self.acknowledged) >= goal, BACK_S)

    def check(self, endpoint):
        done = etcdctl.run(endpoint, "get", self.prefix + "/", "--prefix", "-w", "fields")
        assert done.returncode == 0, done
        keys = re.findall(r'^"Key" : "(.*)"$', done.stdout, re.M)
        versions = re.findall(r'^"Version" : (\d+)$', done.stdout, re.M)
        lost = set(self.acknowledged) - set(keys)
        assert not lost, f"lost {sorted(lost)[:5]} of {len(self.acknowledged)} acknowledged"
        assert set(versions) <= {"1"}, "a put was done twice"
        assert not self.stale, f"stale reads: {self.stale[:3]}"


def kill_and_restart(cluster, choose, number):
    proxy = cluster.node("p1").client
    with Load(proxy, f"load{number}") as load:
        load.progressed()
        names = choose()
        for name in names:
            os.kill(cluster.require_pid(name), signal.SIGKILL)
        for name in names:
            cluster._gone(name, time.monotonic() + BACK_S)
        if len(names) == 1 and names != ["p1"]:
            load.progressed()  # the others go on
        for name in names:
            cluster.start(name)
        cluster.wait_ready(cluster.config["names"], BACK_S)
        load.progressed()
    for name in cluster.config["names"]:
        load.check(cluster.node(name).client)


class Clients(Writers):
    """Puts, gets and a watch of all that is put, until the `with` block ends. An error that etcdctl shows has
    outlived what the gRPC client tries again by itself."""

    def __init__(self, endpoint, prefix):
        super().__init__(endpoint, prefix)
        self.put, self.failed_puts, self.failed_gets = [], [], []
        self.out = tempfile.TemporaryFile("w+")
        self.watcher = etcdctl.start(endpoint, "watch", prefix, "--prefix", "--rev=1", stdout=self.out, stderr=self.out)

    def _write(self, writer):
        number = 0
        while not self.stopping.is_set():
            key = f"{self.prefix}{writer}/{number:05}"
            number += 1
            done = etcdctl.run(self.endpoint, "put", key, "x")
            (self.failed_puts if done.returncode else self.put).append((key, done.stderr))
            read = etcdctl.run(self.endpoint, "get", key, "--print-value-only")
            if read.returncode != 0 or (done.returncode == 0 and read.stdout != "x\n"):
                self.failed_gets.append((key, read))

    def progressed(self, count=6):
        """Waits until `count` more puts are acknowledged."""
        goal = len(self.put) + count
        harness.eventually(lambda: len(self.put) >= goal, BACK_S)

    def watched(self):
        return re.findall(rf"^PUT\n({self.prefix}\S+)$", commands.written_to(self.out), re.M)

    def versions(self):
        """How often each key was put."""
        answer = etcdctl.json(self.endpoint, "get", self.prefix, "--prefix")
        return {base64.b64decode(kv["key"]).decode(): kv["version"] for kv in answer["kvs"]}

    def check(self, failed_puts_max, puts_twice=False):
        """Of what was put, the watch has each once. `puts_twice`: HAProxy may have had one sent again that was done."""
        assert not self.failed_gets, self.failed_gets[:3]
        assert len(self.failed_puts) <= failed_puts_max, self.failed_puts
        versions = self.versions()
        assert {key for key, _ in self.put} <= set(versions), "a put is lost"
        assert puts_twice or set(versions.values()) == {1}, "a put was done twice"
        harness.eventually(lambda: Counter(self.watched()) == versions or self.watcher.poll() is not None, BACK_S)
        assert self.watcher.poll() is None, "the watch ended"

    def close(self):
        self.watcher.kill()
        self.watcher.wait()
        self.out.close()


def requests(cluster, name):
    """Answered by this node since it started."""
    return cluster.scrape(name, required=False).count("coppice_requests_total")
