"""Clients whose reads take long, are canceled at once, or are never read to their end."""

import contextlib
import struct
import threading
import time

import harness  # noqa: F401  (extends sys.path)
from client_faults import RANGE, TXN
from hostile import unharmed
from process_faults import rounds
from rig import becomes_true
from scenario import Scenario
from support import http2

CANCEL = struct.pack(">I", 8)
TXN_OPS = 128  # the most that one transaction may have
KEYS = 100_000
EVERY_KEY = http2.field(1, b"\0") + http2.field(2, b"\0")


def number(field, value):
    """A varint protobuf field; both small."""
    return bytes([field << 3, value])


SORTED_BY_VALUE = EVERY_KEY + number(5, 2) + number(6, 4) + number(7, 1)


def put_many(rig, keys, value, at_once=64):
    """In transactions, so many at once. Whether they were all done."""
    leader = rig.leader()
    before = rig.cluster.metric(leader, "coppice_revision")
    bodies = (b"".join(
        http2.field(2, http2.field(2, http2.field(1, key) + http2.field(2, value(key))))
        for key in keys[begin:begin + TXN_OPS]) for begin in range(0, len(keys), TXN_OPS))
    http2.call_all(rig.cluster.node(leader).client, TXN, bodies, at_once)
    done = lambda: rig.cluster.metric(leader, "coppice_revision") - before >= len(keys) / TXN_OPS
    return becomes_true(done, 5)


def fill(rig):
    """Data that takes a while to sort: each value is long, and equal but for its end."""
    keys = [b"hostile/%06d" % n for n in range(KEYS)]
    rig.expect("the data is there", put_many(rig, keys, lambda key: b"v" * 200 + key[::-1]))


def sorted_ranges(rig, until):
    fill(rig)
    for _ in rounds(rig, until):
        for name in (rig.leader(), "l1", "p1"):
            with unharmed(rig, f"ranges of {KEYS} keys sorted by value, at {name[0]}"):
                client = rig.cluster.node(name).client
                rig.expect("they are answered",
                           http2.call_all(client, RANGE, [SORTED_BY_VALUE] * 4) == 4)


def canceled_ranges(rig, until):
    fill(rig)
    for _ in rounds(rig, until):
        for name in (rig.leader(), "p1"):
            with unharmed(rig, f"200 such ranges, canceled at once, at {name[0]}"):
                client = rig.cluster.node(name).client
                with contextlib.closing(http2.Connection(client, window=1 << 30)) as connection:
                    headers, message = http2.call_headers(RANGE), http2.message(SORTED_BY_VALUE)
                    connection.send(*(
                        http2.frame(http2.HEADERS, http2.END_HEADERS, stream, headers)
                        + http2.frame(http2.DATA, http2.END_STREAM, stream, message)
                        + http2.frame(http2.RST_STREAM, 0, stream, CANCEL)
                        for stream in range(1, 401, 2)))
                    time.sleep(1)


def slow_reader(rig, until):
    """Reads 100 bytes a second of all there is, while others overwrite a part of it again and again: what
    they replace must not stay in memory."""
    fill(rig)
    hot = [b"hostile/%06d" % n for n in range(TXN_OPS)]
    for _ in rounds(rig, until):
        with unharmed(rig, "a client that reads 100 bytes a second"):
            connection = http2.Connection(rig.cluster.node(rig.leader()).client)
            done = threading.Event()

            def read(connection=connection, done=done):
                while not done.wait(1):
                    more = struct.pack(">I", 100)
                    connection.send(http2.frame(http2.WINDOW_UPDATE, 0, 0, more),
                                    http2.frame(http2.WINDOW_UPDATE, 0, 1, more))
            connection.call(1, RANGE, EVERY_KEY)
            reader = threading.Thread(target=read)
            reader.start()
            for _ in range(6):
                rig.expect("others write", put_many(rig, hot * 100, lambda _: b"n" * 4096, 16))
            done.set()
            reader.join()
            connection.close()


SCENARIOS = [
    Scenario("sorted-ranges", "ranges of all keys, sorted by value, several at once", sorted_ranges,
             targets="plv", apart_s=30),
    Scenario("canceled-ranges", "200 ranges of all keys that are canceled as soon as they are sent",
             canceled_ranges, targets="plv", apart_s=30),
    Scenario("slow-reader", "a large answer that is read at 100 bytes a second, under writes",
             slow_reader, shape=(3, 0, 0), targets="v", apart_s=90),
]
