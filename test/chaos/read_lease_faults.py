"""Leased reads and slow writes under marked prefixes, while leaders are killed and lease holders are paused."""

import time

import harness  # noqa: F401  (extends sys.path)
from cluster import ClusterError
from process_faults import rounds
from rig import becomes_true
from scenario import Scenario

DURATION_S = 1
# Each covers ten of the load's 30 keys. Writes to the other ten let a leased read's revision lag.
PREFIXES = ("chaos/0000000", "chaos/0000001")
PAUSES_S = (2.5 * DURATION_S, 0.4 * DURATION_S)
# Three writes a second under each prefix are too few to stop its leases. With so many streams, a paused learner
# is still sent reads after the writes that waited for it have been acknowledged.
LOAD = ("--keys", 30, "--read-ratio", 0.985, "--streams", 256)


def configure(rig, *words):
    """Retries, because a new cluster refuses the change until it has agreed on its version."""
    tries = []

    def accepted():
        tries.append(rig.ctl(rig.cluster.endpoints("voter"), "read-lease", *words))
        return tries[-1].returncode == 0

    if not becomes_true(accepted, every_s=0.2):
        raise ClusterError(f"read-lease {' '.join(words)}: {tries[-1].stderr.strip()}")


def await_holder(rig):
    """Returns a learner that holds a lease, or None if there is none before the load ends."""
    while rig.is_loaded():
        holders = [name for name in rig.names("learner") if rig.cluster.total(name, "coppice_read_leases_held") > 0]
        if holders:
            return rig.rng.choice(holders)
        time.sleep(0.05)
    return None


def kill_leaders_and_pause_holders(rig, until):
    configure(rig, "duration", f"{DURATION_S}s")
    for prefix in PREFIXES:
        configure(rig, "add", prefix)
    for number in rounds(rig, until):
        if not await_holder(rig):
            break
        leader = rig.leader()
        rig.did("leader killed", leader)
        rig.kill(leader, rig.rng.uniform(0.3, 1.5))
        rig.back([leader])
        if not (holder := await_holder(rig)):
            break
        seconds = PAUSES_S[number % len(PAUSES_S)]
        rig.did("holder paused", f"{holder}, for {seconds:g} s")
        rig.pause(holder, seconds)
        rig.back([holder])


def judge(rig):
    by_lease = rig.load_total("by_lease")
    rig.say(f"{by_lease} reads served by a lease")
    rig.expect_enough_load("reads were served by a lease", by_lease > 0)
    rig.expect_enough_load("a learner held a lease after a leader was killed, and was paused",
                           "holder paused" in rig.faults)


SCENARIOS = [
    Scenario("read-leases", "leased reads while leaders are killed and lease holders are paused",
             kill_leaders_and_pause_holders, shape=(3, 2, 1), rate=600, targets="vlp",
             modes=("linearizable", "leased"), load=LOAD, seconds_min=20, judge=judge),
]
