"""What wears a store out: flushes when clients have taken every descriptor."""

import base64
import os
import resource
import time

from hostile import unharmed
from rig import becomes_true
from scenario import Scenario

SPARE = 3  # descriptors that each process may have beyond those it has


def descriptors(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def limit_descriptors(pid, soft):
    """Sets the soft limit of a process, and returns what it was."""
    before, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))
    return before


def put_values(rig, until):
    """Values of some kilobytes, so that each flush has something large to write."""
    number = 0
    while time.monotonic() < until:
        value = base64.b64encode(rig.rng.randbytes(4500)).decode()
        rig.ctl(rig.cluster.node("p1").client, "put", f"worn/{number % 50}", value)
        number += 1


def flush_without_descriptors(rig, until):
    names = rig.names("voter") + rig.names("learner")
    pids = {n: rig.cluster.require_pid(n) for n in names}
    said = {n: len(rig.cluster.log_text(n)) for n in names}
    with unharmed(rig, "flushes without descriptors"):
        limits = {n: limit_descriptors(pid, descriptors(pid) + SPARE) for n, pid in pids.items()}
        for name in names:
            rig.cluster.arm(name, "flush.due on")
        put_values(rig, max(until, time.monotonic() + 6))
        for name, pid in pids.items():
            if rig.cluster.pid(name) == pid:
                limit_descriptors(pid, limits[name])

    def goes_on(name):
        text = rig.cluster.log_text(name)[said[name]:]
        return text.count("the store has resumed") >= text.count("the store waits for a file descriptor")
    rig.expect("stores that waited for a descriptor go on",
               becomes_true(lambda: all(goes_on(n) for n in names), 10))


SCENARIOS = [
    Scenario("flush-descriptors", "a flush each second when all descriptors are taken",
             flush_without_descriptors, rate=200, targets="p", alone=True),
]
