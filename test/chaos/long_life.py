"""Years in minutes: the log is cut, history is compacted, members come and go, learners lose their disks.
And a life without faults: however busy the machine is, the leader stays."""

import os
import shutil
import subprocess
import time

from harness import LOADGEN
from hostile import elections
from local import dismiss_voter, join_voter
from scenario import Scenario

ROUND_S = 30
VOTERS_MAX = 30  # that one cluster ever names (deploy/cluster/nodes.py)
CUT = {"voter": ["--snapshot-count=10000", "--auto-compaction-mode=periodic", "--auto-compaction-retention=1m"]}
STAYS = ("v1", "l1", "p1")  # never replaced or killed


def replace_voter(rig):
    """By a new one, as after a broken machine."""
    old = rig.rng.choice([name for name in rig.names("voter") if name not in STAYS])
    new = join_voter(rig.cluster)
    dismiss_voter(rig.cluster, old)
    rig.did("voter replaced", f"{old} by {new}")


def wipe_learner(rig):
    """It begins with nothing, and takes a whole state."""
    rig.cluster.kill("l2")
    shutil.rmtree(os.path.join(rig.cluster.folder, "l2"))
    rig.cluster.start("l2")
    rig.back(["l2"])
    rig.did("learner wiped", "l2")


def kill_follower(rig):
    name = rig.rng.choice([n for n in rig.names("voter") if n not in (*STAYS, rig.leader())])
    rig.kill(name, rig.rng.uniform(0, 3))
    rig.back([name])
    rig.did("voter killed", name)


def live_long(rig, until):
    while True:
        next_round = time.monotonic() + ROUND_S
        if max(int(name[1:]) for name in rig.names("voter")) < VOTERS_MAX:
            replace_voter(rig)
        wipe_learner(rig)
        kill_follower(rig)
        if next_round > until:
            break
        time.sleep(max(0, next_round - time.monotonic()))


def cpu_times():
    """The machine's busy and total clock ticks."""
    with open("/proc/stat", encoding="utf-8") as f:
        fields = [int(n) for n in f.readline().split()[1:9]]
    return sum(fields) - fields[3] - fields[4], sum(fields)


def live_healthy(rig, until):
    """A load that takes all that the processors have, beside the recorded one."""
    targets = ",".join(rig.cluster.node(name).client for name in rig.names("proxy"))
    term, leader, (busy, total) = elections(rig), rig.leader(), cpu_times()
    subprocess.run([LOADGEN, "run", "mixed", "--target", targets, "--prefix", "busy/",
                    "--keys", "20000", "--duration", f"{max(until - time.monotonic(), 1):.0f}s", "--warmup", "0s",
                    "--quiet"], stdout=subprocess.DEVNULL, check=True)
    busy_after, total_after = cpu_times()
    rig.say(f"{elections(rig) - term:.0f} elections; {leader} led, {rig.leader()} leads; the machine was busy for "
            f"{(busy_after - busy) / (total_after - total):.0%} of the time")
    rig.expect("no election", elections(rig) == term)


SCENARIOS = [
    Scenario("healthy", "no fault, and more requests than the machine can serve: the leader stays", live_healthy,
             shape=(5, 1, 1), rate=100, extra=CUT, cuts_log=True),
    Scenario("long-life", "logs cut, history compacted, voters replaced, learners wiped, for as long as it lasts",
             live_long, shape=(3, 2, 1), rate=3000, load=("--read-ratio", 0.5, "--keys", 20000, "--value-size", 1024),
             extra=CUT, cuts_log=True, seconds_min=60),
]
