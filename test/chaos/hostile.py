"""What the scenarios of hostile clients share: how a cluster fares while one is at work."""

import contextlib

import client_faults
import harness  # noqa: F401  (extends sys.path)
from cluster import memory_mib
from rig import becomes_true

GROWTH_MAX_MIB = 300  # of a process, beyond what it had; a scenario may allow less


def elections(rig):
    """The highest term of any voter: it grows with each election."""
    return max(rig.cluster.metric(n, "coppice_raft_term", 0) for n in rig.names("voter"))


def stalls(rig, names):
    """Turns of the event loops that took 100 ms of CPU time, by process. Those that blocked so long are
    left out: they hang on the disk."""
    busy = r'coppice_loop_stalls_total\{kind="busy"\}'
    return {n: rig.cluster.metric(n, busy, 0) for n in names}


def unharmed(rig, what, names=None, growth_max_mib=GROWTH_MAX_MIB):
    """As `measured`, of one attack; nothing is expected of one among others at the same time."""
    if rig.judges_attacks:
        return measured(rig, what, names or rig.names(), growth_max_mib)
    rig.did(what)
    return contextlib.nullcontext()


@contextlib.contextmanager
def measured(rig, what, names, growth_max_mib):
    """Whatever is done inside: no process ends, none grows beyond its bound, no loop is held up, no
    voter is elected, and others are served afterwards. None of it depends on how fast the machine is:
    loops are measured by the CPU time that they use."""
    rig.leader()
    pids = {n: rig.cluster.require_pid(n) for n in names}
    memory = {n: memory_mib(rig.cluster.require_pid(n)) for n in names}
    term, stalled = elections(rig), stalls(rig, names)
    rig.did(what)
    yield
    alive = [n for n in names if rig.cluster.pid(n) == pids[n]]
    rig.expect(f"{what}: no process ends", alive == names)
    grown = {n: round(memory_mib(rig.cluster.require_pid(n)) - memory[n]) for n in alive}
    held_up = {n: round(count - stalled[n]) for n, count in stalls(rig, alive).items()
               if count > stalled[n]}
    rig.say(f"grown by MiB: {grown}; loops held up: {held_up or 'none'}")
    for name in held_up:  # with what
        for line in [line for line in rig.cluster.log_text(name).splitlines() if "been busy" in line][-5:]:
            rig.say(f"{name}: {line}")
    rig.expect(f"{what}: no process grows by more than {growth_max_mib} MiB",
               max(grown.values(), default=0) <= growth_max_mib)
    rig.expect(f"{what}: no loop is held up for 100 ms", not held_up)
    rig.expect(f"{what}: no election", elections(rig) == term)
    for name in alive:
        rig.expect(f"{what}: others are served",
                   becomes_true(lambda n=name: client_faults.still_serves(rig, n), 10))
