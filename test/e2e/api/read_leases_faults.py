#!/usr/bin/python3
"""Leased reads never return an overwritten value while nodes are paused, killed and restarted, and a failed
holder delays no more writes than it must.

A stale answer fails a case at once, whatever else has happened. A case is repeated only if a busy machine kept it from
reaching the situation that it tests, for example because the lease had expired before the write arrived.
"""

import concurrent.futures
import functools
import os
import shutil
import signal
import threading
import time

import harness
from support import read_leases_cluster
from support.auth_client import Refused, expect, prefix
from support.read_leases_cluster import KEY, PREFIX, answer_of, is_transient, running, values

OUTSIDE = b"/other/key"
QUEUED_READS = 20
ATTEMPTS = 6


class NotReached(Exception):
    """The cluster did not get into the situation that the case tests."""


def until_reached(case, *args, voters=1, flags=()):
    for _ in range(ATTEMPTS):
        with running(voters, flags) as cluster:
            try:
                return case(cluster, *args)
            except NotReached as reason:
                harness.note_retry(str(reason))
    raise AssertionError(f"the situation was not reached in {ATTEMPTS} attempts")


def unless_transient(call):
    """Returns call(), or None after an error that an election or a stalled machine can cause."""
    try:
        return call()
    except Refused as error:
        if not is_transient(error):
            raise
        return None


def put(client, value):
    """Returns the revision. An attempt that timed out may still take effect later."""
    return harness.eventually(lambda: unless_transient(lambda: client.put(KEY, value)))


def check_not_older(response, revision, who):
    assert int(response["kvs"][0]["mod_revision"]) >= revision, f"{who} missed revision {revision}: {response}"


def pause(cluster, name):
    cluster.signal(name, signal.SIGSTOP)


def write_while_held_back(writer):
    """Overwrites the key while a holder is paused. Returns the revision, which follows those of later writes."""
    held = writer.start("Put", key=KEY, value=b"new")
    others = [unless_transient(lambda: writer.put(OUTSIDE)) for _ in range(5)]
    if held.exception() or None in others:
        raise NotReached(f"a write failed: {held.exception()}, {others}")
    revision = held.result().header.revision
    if revision < others[-1]:
        raise NotReached("the write did not wait while others went on")
    return revision


def unread_bytes(port):
    """Counts what the accepted connections of a local port have received and not read."""
    with open("/proc/net/tcp", encoding="ascii") as table:
        rows = [line.split() for line in table][1:]
    return sum(int(row[4].split(":")[1], 16) for row in rows if row[1].endswith(f":{port:04X}") and row[3] == "01")


def queue_reads(cluster, name):
    """Sends leased reads to a paused node, and returns their futures once they are in its socket."""
    port = cluster.node(name).client_port
    before = unread_bytes(port)
    reads = [cluster.client(name).start_leased(key=KEY) for _ in range(QUEUED_READS)]
    harness.eventually(lambda: unread_bytes(port) >= before + QUEUED_READS * len(KEY), every_s=0.005)
    return reads


def check_queued(reads, revision, name):
    answers = [answer for read in reads if (answer := unless_transient(lambda: answer_of(read)))]
    for answer in answers:
        check_not_older(answer.response, revision, name)
    if not answers:
        raise NotReached("every queued read failed")


def hold(cluster, name, duration_ms=1000):
    """Returns once the node serves the old value by lease."""
    cluster.mark(PREFIX, duration_ms=duration_ms)
    put(cluster.client("v1"), b"old")
    expect(values(cluster.client(name).by_lease(key=KEY)), [b"old"])


def paused_holder(cluster, choose):
    holder = choose(cluster)
    writer = cluster.client(next(node.name for node in cluster.nodes("voter") if node.name != holder))
    hold(cluster, holder)
    pause(cluster, holder)
    revision = write_while_held_back(writer)
    reads = queue_reads(cluster, holder)
    cluster.signal(holder, signal.SIGCONT)
    check_queued(reads, revision, holder)


def isolated_holder(cluster, stop_relay):
    """The write never reaches the holder's socket, so only its clock can tell it that the lease is over."""
    relay, holder = cluster.relay_and_child()
    hold(cluster, holder)
    pause(cluster, holder)
    stop_relay(cluster, relay)
    revision = write_while_held_back(cluster.client("v1"))
    pause(cluster, "v1")
    reads = queue_reads(cluster, holder)
    cluster.signal(holder, signal.SIGCONT)
    reader = cluster.client(holder)
    has_old_value = reader.get(KEY, serializable=True) == b"old"
    reads += [reader.start_leased(key=KEY) for _ in range(QUEUED_READS)]
    reader.get(KEY, serializable=True)  # the node has now seen those reads too

    for name in (relay, "v1"):
        if cluster.pid(name):
            cluster.signal(name, signal.SIGCONT)
    check_queued(reads, revision, holder)
    if not has_old_value:
        raise NotReached("the holder had received the write")
    check_not_older(reader.by_lease(key=KEY), revision, holder)


def held_writes_delay_no_others(cluster):
    """Each tier has more than a write window held. The proxy has more than the leader allows one connection."""
    relay, holder = cluster.relay_and_child()
    tiers = ["v1", relay, "p1"]
    writers = [cluster.own_client(name) for name in (*tiers, "p1")]
    value = b"x" * 1_000_000
    cluster.mark(PREFIX, duration_ms=4000)
    cluster.client(holder).by_lease(key=KEY)
    pause(cluster, holder)
    kept = cluster.client("p1").start("Put", key=KEY, value=b"kept")
    held = [writer.start_put(PREFIX + b"canceled", value) for writer in writers for _ in range(9)]

    def await_waiting(count):
        harness.eventually(lambda: kept.done() or cluster.metric("v1", "coppice_read_lease_writes_waiting") == count)
        if kept.done():
            raise NotReached(f"the lease ended before exactly {count} writes were waiting")

    await_waiting(1 + len(held))
    for name in tiers:
        cluster.client(name).put(OUTSIDE, value[:10_000])
    for write in held:
        write.cancel()
    await_waiting(1)
    cluster.signal(holder, signal.SIGCONT)
    kept.result()
    expect(values(cluster.client("v1").call("Range", **prefix(PREFIX))), [b"kept"])


def relay_stops_gracefully(cluster):
    relay, holder = cluster.relay_and_child()
    cluster.mark(PREFIX, duration_ms=4000)
    cluster.client(holder).by_lease(key=KEY)
    pause(cluster, holder)
    cluster.signal(relay, signal.SIGTERM)
    time.sleep(0.3)  # stands for the distance to the holder
    cluster.signal(holder, signal.SIGCONT)
    harness.eventually(lambda: cluster.pid(relay) is None)
    revision = put(cluster.client("v1"), b"new")
    check_not_older(cluster.client(holder).by_lease(key=KEY), revision, holder)
    if cluster.metric("v1", "coppice_read_lease_write_wait_seconds_sum") > 1:
        raise NotReached("the write waited for the relay's lease to expire")


def late_holder_restarts(cluster):
    """The bar lasts for 10 s. Without it, a node holds the lease one round trip after its first read."""
    cluster.stop(["l1", "l2"])
    cluster.start("l1")
    hold(cluster, "l1", duration_ms=2000)
    cluster.kill("l1")
    began = time.monotonic()
    put(cluster.client("v1"), b"new")
    for keeps_data in (True, False):
        if not keeps_data:
            cluster.kill("l1")
            shutil.rmtree(os.path.join(cluster.folder, "l1"))
        cluster.start("l1")
        cluster.wait_ready(["l1"])
        for _ in range(10):
            if cluster.client("l1").leased(key=KEY).served == "leased":
                raise NotReached(f"it held the lease again after {time.monotonic() - began:.1f} s")
            time.sleep(0.05)


def leader_is_killed():
    with running(3) as cluster:
        cluster.mark(PREFIX, duration_ms=2000)
        leader = harness.leader(cluster)
        follower = next(node.name for node in cluster.nodes("voter") if node.name != leader)
        readers = {name: cluster.client(name) for name in (follower, "l1", "l2", "p1")}
        acknowledged, done = put(readers[follower], b"0"), threading.Event()

        def keep_reading(name):
            while not done.wait(0.005):
                revision = acknowledged
                if answer := unless_transient(lambda: readers[name].leased(key=KEY)):
                    check_not_older(answer.response, revision, name)

        def await_leases():
            for name, reader in readers.items():
                check_not_older(reader.by_lease(key=KEY), acknowledged, name)

        with concurrent.futures.ThreadPoolExecutor(len(readers)) as pool:
            threads = [pool.submit(keep_reading, name) for name in readers]
            try:
                await_leases()
                cluster.kill(leader)
                for value in (b"1", b"2", b"3"):
                    acknowledged = put(readers[follower], value)
                    await_leases()
            finally:
                done.set()
        for thread in threads:
            thread.result()


def list_survives_restarts():
    with running(3) as cluster:
        names = cluster.config["names"]
        cluster.mark(PREFIX, b"\xff", duration_ms=700)
        for stop in (cluster.stop, lambda names: [cluster.kill(name) for name in names]):
            revision = put(cluster.client("p1"), b"value")
            cluster.client("l1").by_lease(key=KEY)
            stop(names)
            cluster.start_all()
            expect(harness.eventually(lambda: unless_transient(cluster.listed)), (700, [PREFIX, b"\xff"]))
            for name in names:
                check_not_older(cluster.client(name).by_lease(key=KEY), revision, name)


def repeated(case, *args, **options):
    return functools.partial(until_reached, case, *args, **options)


if __name__ == "__main__":
    harness.finish(read_leases_cluster.main({
        "a paused follower": repeated(paused_holder, harness.follower, voters=3),
        "a paused learner behind a relay": repeated(paused_holder, lambda cluster: cluster.relay_and_child()[1]),
        "a paused learner whose relay is paused": repeated(isolated_holder, pause),
        "a paused learner whose relay is killed": repeated(isolated_holder, lambda cluster, name: cluster.kill(name)),
        "held writes delay no others, and canceled ones are dropped":
            repeated(held_writes_delay_no_others, flags=["--threads=1", f"--memory-budget={1 << 30}"]),
        "a relay that stops gracefully returns its leases": repeated(relay_stops_gracefully),
        "a late holder stays barred after a restart": repeated(late_holder_restarts),
        "the leader is killed while holders read": leader_is_killed,
        "the list survives restarts of all nodes": list_survives_restarts}))
