"""Clients of a voter that has lost its quorum: what it may say, and how it ends what it cannot do."""

import contextlib
import signal
import time

import client_faults
import harness  # noqa: F401  (extends sys.path)
import hostile
from cluster import http_get
from process_faults import rounds
from rig import becomes_true
from scenario import Scenario
from support import http2

WRITES, CONNECTIONS = 60_000, 8
MINE = http2.field(1, http2.field(3, b"chaos/lock"))  # a transaction: is the lock's version 0?


@contextlib.contextmanager
def alone(rig, name):
    """The other voters are stopped."""
    others = [n for n in rig.names("voter") if n != name]
    try:
        for other in others:
            rig.cluster.signal(other, signal.SIGSTOP)
        yield
    finally:
        for other in others:
            rig.cluster.signal(other, signal.SIGCONT)


def answers(connection, count, timeout_s):
    """What came for each stream until `count` of them have ended: its message, or nothing."""
    bodies, unread, ended = {}, b"", 0
    connection.socket.settimeout(timeout_s)
    with contextlib.suppress(OSError):
        while ended < count:
            received = connection.socket.recv(1 << 20)
            if not received:
                break
            frames, unread = http2.frames_in(unread + received)
            for kind, flags, stream, payload in frames:
                if kind == http2.DATA:
                    bodies[stream] = bodies.get(stream, b"") + payload
                elif kind == http2.HEADERS and flags & http2.END_STREAM:
                    bodies.setdefault(stream, b"")
                    ended += 1
    return bodies


def request(stream, path, body, timeout):
    return (http2.frame(http2.HEADERS, http2.END_HEADERS, stream,
                        http2.call_headers(path, [(b"grpc-timeout", timeout)]))
            + http2.frame(http2.DATA, http2.END_STREAM, stream, http2.message(body)))


# --- "Is my lock still mine?"

def compares(rig, until):
    for _ in rounds(rig, until):
        name = rig.rng.choice(rig.names("voter"))
        rig.did("a transaction of compares without a quorum", name)
        with alone(rig, name):
            rig.expect("a voter alone has no leader", becomes_true(
                lambda n=name: rig.cluster.metric(n, "etcd_server_has_leader") == 0, 10))
            connection = http2.Connection(rig.cluster.node(name).client)
            connection.send(request(1, client_faults.TXN, MINE, b"1S"))
            rig.expect("compares are not answered without a quorum",
                       answers(connection, 1, 5) == {1: b""})
            connection.close()
            health = [http_get(rig.cluster.node(name).metrics, "/health" + query)[0]
                      for query in ("", "?serializable=true")]
            rig.expect("its health is bad, and no reason to restart it", health == [503, 200])


# --- Writes that wait for a quorum.

def expire(rig, until):
    for _ in rounds(rig, until):
        name = rig.leader()
        pid, stalled = rig.cluster.require_pid(name), hostile.stalls(rig, [name])
        rig.did(f"{WRITES} writes expire without a quorum", name)
        with contextlib.ExitStack() as stack:
            connections = [http2.Connection(rig.cluster.node(name).client)
                           for _ in range(CONNECTIONS)]
            for connection in connections:
                stack.callback(connection.close)
            each = WRITES // CONNECTIONS
            put = http2.field(1, b"late") + http2.field(2, b"v")
            batch = b"".join(request(2 * n + 1, client_faults.PUT, put, b"2S") for n in range(each))
            time.sleep(0.2)  # for the other end's settings: until they are in force, it allows less
            for connection in connections:
                connection.send(http2.frame(http2.SETTINGS, http2.ACK, 0))
            stack.enter_context(alone(rig, name))
            for connection in connections:
                connection.send(batch)
            ended = sum(len(answers(connection, each, 10)) for connection in connections)
            rig.say(f"{ended} of them ended")
            rig.expect("all writes end", ended == each * CONNECTIONS)
        rig.expect("the leader lives on", rig.cluster.pid(name) == pid)
        held_up = hostile.stalls(rig, [name])[name] - stalled[name]
        rig.expect("its loop is not held up for 100 ms", held_up == 0)


SCENARIOS = [
    Scenario("lone-compares", "transactions of compares alone at a voter without a quorum", compares,
             alone=True),
    Scenario("expiring-writes", "60,000 writes that expire at a leader without a quorum", expire,
             alone=True),
]
