#!/usr/bin/env python3
"""jetcd and etcd's Go client take turns at one lock, with short deadlines and retries, while nodes hang and restart.

There is never a second holder, and the lock keeps moving. A client that gives up for good revokes its lease.
"""

import argparse
import collections
import contextlib
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

import harness
from support import toolchains

STALL_MAX_S = 60  # the clients' leases last 300 s, so a key that is left behind exceeds this
EVENTS = ("turn", "retry", "gave up")


class Contenders:
    """Contenders runs one client program, and counts the lines of its output."""

    def __init__(self, name, command):
        self.name, self.lines, self.turns_at = name, collections.Counter(), []
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.reader = threading.Thread(target=self._read)
        self.reader.start()

    def _read(self):
        for line in self.process.stdout:
            self.lines[line.strip()] += 1
            if line == "turn\n":
                self.turns_at.append(time.monotonic())

    def close(self):
        self.process.kill()
        self.process.wait()
        self.reader.join()

    def check(self):
        violations = [line for line in list(self.lines) if line not in EVENTS]
        assert not violations, f"{self.name}: {violations[:5]}"
        assert self.process.poll() is None, f"{self.name} has exited"


def await_turns(programs):
    """Waits until each program has had another turn."""
    since = time.monotonic()
    with contextlib.suppress(AssertionError):
        harness.eventually(lambda: all(each.turns_at[-1:] > [since] for each in programs), STALL_MAX_S)
    for each in programs:
        each.check()
    assert all(each.turns_at[-1:] > [since] for each in programs), f"a program had no turn for {STALL_MAX_S} s"


def disturb(cluster, rng):
    name = rng.choice(cluster.config["names"])
    fault = rng.choice(["hangs", "hangs", "restarts"])
    cluster.signal(name, signal.SIGSTOP) if fault == "hangs" else cluster.kill(name)
    time.sleep(rng.uniform(0.3, 2.5))
    cluster.signal(name, signal.SIGCONT) if fault == "hangs" else cluster.start(name)
    cluster.wait_ready([name])
    return fault


def take_turns(commands, seconds):
    rng, faults = random.Random(harness.SEED), collections.Counter()
    with harness.coppice(3, 1, 2) as cluster, contextlib.ExitStack() as stack:
        arguments = ["turns", os.path.join(cluster.folder, "held"), *(node.client for node in cluster.nodes())]
        programs = [stack.enter_context(contextlib.closing(Contenders(name, [*command, *arguments])))
                    for name, command in commands.items()]
        await_turns(programs)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            faults[disturb(cluster, rng)] += 1
            await_turns(programs)
    turns = sorted(at for each in programs for at in each.turns_at)
    print(f"     {dict(faults)}; at most {max(b - a for a, b in zip(turns, turns[1:])):.1f} s between two turns")
    for each in programs:
        print(f"     {each.name}: {dict(each.lines)}", flush=True)
        assert set(each.lines) <= set(EVENTS) and each.lines["retry"], each.name


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=2, help="how long nodes hang and restart (default 2)")
    seconds = parser.parse_args().minutes * 60
    results = harness.Results()
    with tempfile.TemporaryDirectory() as folder:
        go, java = (shutil.copytree(os.path.join(toolchains.CLIENTS, name), os.path.join(folder, name))
                    for name in ("go", "java"))
        try:
            commands = {"Go": toolchains.go(go, "./turns"), "jetcd": toolchains.java(java, "Turns")}
        except toolchains.LeftOut as why:
            return harness.skip_suite(why)
        results.case("the lock has one holder and keeps moving", take_turns, commands, seconds)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
