"""Hostile clients whose writes every replica has to apply: little to send, much to do."""

import contextlib
import os
import threading
import time

from harness import coppicectl
from client_faults import PUT, TXN
from hostile import unharmed
from rig import becomes_true
from scenario import Scenario
from support.http2 import call_all, field

DELETE = b"/etcdserverpb.KV/DeleteRange"
PUTS = 128  # in a transaction, as many as it may have


def prefix_range(prefix):
    return field(1, prefix) + field(2, prefix[:-1] + bytes([prefix[-1] + 1]))


def fill(address, prefix, count, value=b"v"):
    """Puts `count` keys."""
    def put(number):
        return field(2, field(2, field(1, b"%s%07d" % (prefix, number)) + field(2, value)))
    call_all(address, TXN, (b"".join(put(n) for n in range(first, min(first + PUTS, count)))
                            for first in range(0, count, PUTS)))


def count_of(rig, name, prefix):
    done = rig.ctl(rig.cluster.node(name).client, "get", prefix, "--prefix", "--count-only",
                   "--write-out=fields")
    counts = [line.split(":")[1] for line in done.stdout.splitlines() if '"Count"' in line]
    return int(counts[0]) if counts else None


@contextlib.contextmanager
def longest_wait(rig, name):
    """Tells how long a put at this node took at most, one after the other."""
    end, waits = threading.Event(), [0.0]

    def probe():
        while not end.is_set():
            began = time.monotonic()
            with contextlib.suppress(OSError):
                call_all(rig.cluster.node(name).client, PUT, [field(1, b"probe") + field(2, b"v")])
            waits.append(time.monotonic() - began)
            time.sleep(0.02)

    thread = threading.Thread(target=probe)
    thread.start()
    try:
        yield
    finally:
        end.set()
        thread.join()
        rig.say(f"a put at {name} took {max(waits):.2f} s at most")


@contextlib.contextmanager
def watchers(rig, prefix):
    """One at each voter and learner. Gives a function that says how many deletes each has seen."""
    names = rig.names("voter") + rig.names("learner")

    def seen():
        counts = []
        for name in names:
            with open(os.path.join(rig.folder, f"watch-{name}"), "rb") as f:
                counts.append(f.read().count(b"DELETE"))
        return counts

    with contextlib.ExitStack() as stack:
        for name in names:
            out = stack.enter_context(open(os.path.join(rig.folder, f"watch-{name}"), "wb"))
            watch = coppicectl.start(rig.cluster.node(name).client, "watch", prefix, "--prefix", "--prev-kv",
                                     stdout=out)
            stack.callback(watch.wait)
            stack.callback(watch.kill)
        time.sleep(1)
        yield seen


# --- Transactions.

def put_values(rig):
    fill(rig.cluster.node(rig.leader()).client, b"large/", 25_000, b"v" * 1000)


def transactions(rig, _until):
    put_values(rig)
    leader = rig.leader()
    address = rig.cluster.node(leader).client
    everything = field(2, field(1, field(1, b"\0") + field(2, b"\0")))
    put = field(2, field(2, field(1, b"large/put") + field(2, b"v")))
    nested = field(2, field(4, 40 * field(1, field(1, b"\0") + field(2, b"\0"))))
    with unharmed(rig, "transactions of many ranges, and of many compares"), \
            longest_wait(rig, leader):
        call_all(address, TXN, [30 * everything + put] * 20)
        call_all(address, TXN, [40 * nested + put] * 5)
        gets = 12 * "get large/ --prefix\n"  # 300 MB, which no memory budget lets a write return
        told = rig.ctl(address, "txn", stdin=f"\n{gets}put large/put v\n\n\n", timeout_s=20)
    rig.expect("the client is told what to do instead", "read with Range" in told.stderr)
    rig.expect("nothing was written", count_of(rig, leader, "large/put") == 0)


# --- Deletes.

KEYS = 300_000


def put_keys(rig):
    leader = rig.leader()
    fill(rig.cluster.node(leader).client, b"large/", KEYS)
    rig.expect("the keys are there", count_of(rig, leader, "large/") == KEYS)
    same = becomes_true(lambda: all(count_of(rig, n, "large/") == KEYS for n in rig.names()), 30)
    rig.expect("on every node", same)


def delete(rig, _until):
    put_keys(rig)
    leader = rig.leader()
    address = rig.cluster.node(leader).client
    with unharmed(rig, f"{KEYS} keys deleted at once"), longest_wait(rig, leader), \
            watchers(rig, "large/") as seen:
        call_all(address, DELETE, [prefix_range(b"large/")])
        told = becomes_true(lambda: set(seen()) == {KEYS}, 20, every_s=1)
        gone = becomes_true(lambda: all(count_of(rig, n, "large/") == 0 for n in rig.names()), 30)
    rig.expect("the keys are gone, on every node", gone)
    rig.expect("watchers saw each of them go", told)


SCENARIOS = [
    Scenario("large-transactions", "a small request that reads and compares much, with a put",
             transactions, rate=100, apart_s=30),
    Scenario("large-delete", "300,000 keys deleted by prefix, at once", delete, rate=100, apart_s=30),
]
