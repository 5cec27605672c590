"""Clients that make a process hold much: requests that never end, answers that nobody reads, headers
that are small on the wire, connections that only stand there."""

import contextlib
import resource
import struct
import time

import client_faults
import harness  # noqa: F401  (extends sys.path)
from client_faults import PUT, RANGE, WATCH
from cluster import memory_mib
from hostile import unharmed
from rig import becomes_true
from scenario import Scenario
from support import http2

DEFRAGMENT = b"/etcdserverpb.Maintenance/Defragment"
LARGE = 1_400_000  # bytes of a value; a request may have 1.5 MiB
VALUE = b"edge/large"


def one_of_each(rig):
    """A proxy, a learner, and the voter that leads: what it suffers, everybody feels."""
    return ["p1", "l1", rig.leader()]


def send_all_but_the_end(sender, requests):
    """Of requests that the server takes, as it allows; for 6 s at most, or until it takes nothing."""
    size = (3 << 19) + (512 << 10)
    body = struct.pack(">BI", 0, size) + bytes(size - 1)
    sent = {stream: 0 for stream in range(1, 2 * requests, 2)}
    for stream in sent:
        sender.open(stream, PUT)
    until, moved = time.monotonic() + 6, time.monotonic()
    while sent and time.monotonic() < min(until, moved + 1):
        for stream in list(sent):
            more = sender.data(stream, memoryview(body)[sent[stream]:])
            sent[stream] += more
            moved = time.monotonic() if more else moved
            if sent[stream] == len(body):
                del sent[stream]
        for stream in sender.listen(0.01):
            sent.pop(stream, None)


def unfinished_requests(rig, _until):
    name = rig.rng.choice(one_of_each(rig))
    with unharmed(rig, "513 puts of 2 MiB that never end", growth_max_mib=200):
        sender = http2.Caller(rig.cluster.node(name).client)
        sender.listen(1)
        send_all_but_the_end(sender, 513)
        rig.expect("others are served meanwhile", client_faults.still_serves(rig, name))
        sender.close()


def put_large(rig):
    put = http2.field(1, VALUE) + http2.field(2, b"v" * LARGE)
    rig.expect("the large value is put",
               http2.call_all(rig.cluster.node("p1").client, PUT, [put], timeout_s=10) == 1)


def unread_answers(rig, _until):
    put_large(rig)
    body = http2.field(1, VALUE) + b"\x38\x01"  # serializable
    for name in one_of_each(rig):
        with unharmed(rig, "1,000 gets of 1.4 MB that nobody reads", growth_max_mib=250):
            connection = http2.Connection(rig.cluster.node(name).client, window=0)
            for stream in range(1, 2001, 2):
                connection.call(stream, RANGE, body)
            time.sleep(1)
            rig.expect("others are served meanwhile", client_faults.still_serves(rig, name))
            connection.close()


def literal(index, value):
    """A field whose name the static table has (RFC 7541, appendix A), not to be indexed."""
    name = bytes([index]) if index < 15 else bytes([15, index - 15])
    return name + http2.integer(len(value)) + value


def repeated_headers(rig, _until):
    # A token of 3,900 bytes goes into the table once, and comes four times a call as one byte each.
    token = b"\x40" + http2.integer(5) + b"token" + http2.integer(3900) + b"t" * 3900
    call = b"\x83\x86" + literal(4, WATCH) + literal(1, b"chaos") + literal(31, b"application/grpc")
    for name in one_of_each(rig):
        with unharmed(rig, "1 MB of headers that say 200 MB", growth_max_mib=100):
            connection = http2.Connection(rig.cluster.node(name).client)
            connection.send(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, call + token))
            block = call + b"\xbe" * 4
            for begin in range(3, 28003, 1000):
                connection.send(*[http2.frame(http2.HEADERS, http2.END_HEADERS, stream, block)
                                  for stream in range(begin, begin + 1000, 2)])
            time.sleep(0.5)
            rig.expect("others are served meanwhile", client_faults.still_serves(rig, name))
            connection.close()


def soft_limit(rig):
    for name in rig.names():
        rig.cluster.before[name] = ["prlimit", "--nofile=1024:2048"]


def idle_connections(rig, _until):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    names = one_of_each(rig)
    with unharmed(rig, "2,100 idle connections to each of three", growth_max_mib=80), \
            contextlib.ExitStack() as stack:
        for name in names:
            before = memory_mib(rig.cluster.require_pid(name))
            for _ in range(2100):
                with contextlib.suppress(OSError):
                    connection = http2.Connection(rig.cluster.node(name).client)
                    stack.callback(connection.close)
            held = rig.cluster.total(name, "coppice_client_connections")
            grown = memory_mib(rig.cluster.require_pid(name)) - before
            rig.say(f"{name} has {held:.0f} connections, {1024 * grown / max(held, 1):.0f} KiB each")
        # Files are opened for that, as for each flush.
        for name in rig.names("voter") + rig.names("learner"):
            # A client whose connection is refused tries again, while idle ones are ended.
            client = rig.cluster.node(name).client
            rig.expect("stores have the files that they need", becomes_true(
                lambda c=client: http2.call_all(c, DEFRAGMENT, [b""], timeout_s=5) == 1, 10))


SCENARIOS = [
    Scenario("unfinished-requests", "large requests on one connection that never end",
             unfinished_requests),
    Scenario("unread-answers", "large answers that nobody reads", unread_answers),
    Scenario("repeated-headers", "headers that are a thousand times larger than their bytes",
             repeated_headers),
    Scenario("idle-connections", "more idle connections than there may be open files",
             idle_connections, prepare=soft_limit, alone=True),
]
