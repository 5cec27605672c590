#!/usr/bin/env python3
"""A busy cluster grows, as its user does it: `deploy/local.sh add-learner` again and again under load. No client
sees an error, and each new learner serves some of the reads, as there are more than the others take."""

import collections
import contextlib
import os
import subprocess
import sys
import threading
import time

import harness
from support.load import Load, forwarded
from support.operations import local

ADDED = 3
MANY_READS = ("--connections", 8, "--streams", 256, "--timeout", "30s")
SERVED = 100  # reads that show that a learner is in use
# Learners are held back, so that a few hundred reads are more than one of them takes on any machine: with a pause in
# each turn of its loop that applies something, a learner has no time left, and says so to the proxy.
HELD_BACK = "apply.before delay=100\n"


class Clients:
    """One load after the other until the `with` block ends; `errors` has what was wrong with any of them."""

    def __init__(self, endpoint):
        self.endpoint, self.errors = endpoint, []
        self.answered = collections.Counter()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def _run(self):
        while not self._stopping.is_set() and not self.errors:
            with contextlib.closing(Load(self.endpoint, 2, *MANY_READS)) as load:
                try:
                    self.answered.update(load.check())
                except (AssertionError, subprocess.TimeoutExpired) as error:
                    self.errors.append(str(error))

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._thread.join()


class Failpoints:
    """The file that the next learner to be started looks at; once armed, it holds that learner back."""

    def __init__(self, cluster, name):
        self.path = os.path.join(cluster.folder, name + ".failpoints")
        self._write("")
        os.environ["COPPICE_FAILPOINTS"] = self.path

    def _write(self, text):
        with open(self.path + ".new", "w", encoding="utf-8") as f:
            f.write(text)
        os.replace(self.path + ".new", self.path)

    def arm(self):
        self._write(HELD_BACK)


def grows(cluster):
    endpoint = cluster.node("p1").client
    with contextlib.closing(Load(endpoint, 1)) as first:  # as in join.py, so that all keys are there
        first.wait()
    held = Failpoints(cluster, "l1")
    local(cluster, "stop", "l1")
    local(cluster, "start", "l1")
    with Clients(endpoint) as clients:
        for number in range(ADDED):
            held.arm()
            held = Failpoints(cluster, f"added-{number}")
            name = local(cluster, "add-learner")
            began = time.monotonic()
            cluster.config["names"].append(name)
            harness.eventually(lambda name=name: clients.errors or forwarded(cluster, name) > SERVED, 60)
            print(f"     {name} has served {SERVED} reads {time.monotonic() - began:.1f} s after it was ready",
                  flush=True)
        harness.eventually(lambda: clients.errors or min(clients.answered.values(), default=0) > 0, 60)
    assert not clients.errors, clients.errors


def start_cluster():
    os.environ.pop("COPPICE_FAILPOINTS", None)  # of an earlier attempt
    return harness.coppice(3, 1, 1, {"learner": ["--threads=1"]})


def main():
    results = harness.Results()
    results.case(f"{ADDED} learners are added one by one, and each serves reads", harness.with_stable_leader,
                 start_cluster, grows)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
