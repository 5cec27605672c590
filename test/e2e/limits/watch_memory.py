#!/usr/bin/env python3
"""Watches, streams, connections and leases are charged what they take, and leaked watches stay within --memory-limit.

  test/e2e/limits/watch_memory.py [long]     `long` runs the other tiers and shapes
"""

import collections
import contextlib
import ctypes
import itertools
import re
import resource
import socket
import sys

import harness
from cluster import gateway
from cluster.gateway import b64
from support import http2
from support.http2 import field

MIB = 1 << 20
LIMIT_MIB = 128
CHARGES = ("coppice_watch_memory_bytes", "coppice_memory_budget_used_bytes", "coppice_index_bytes")
NUMBERS = itertools.count()
CREATED = re.compile(rb"(\x10[\x80-\xff]*[\x00-\x7f])?\x18\x01")  # after a WatchResponse's header
PR_SET_THP_DISABLE = 41
OF_CONNECTIONS = 0.7  # of their charge; the rest is for buffers that are only resident within huge pages


def shared():
    return field(1, b"/shared")


def distinct():
    return field(1, b"/k/%d" % next(NUMBERS))


def prefixes():
    prefix = b"/registry/services/endpoints/%0100d" % next(NUMBERS)
    return field(1, prefix + b"/") + field(2, prefix + b"0")


class Client(http2.Caller):
    """One connection. It counts responses without decoding them, because there are hundreds of thousands."""

    def __init__(self, address):
        super().__init__(address)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.ids = itertools.count(1, 2)
        self.partial = collections.defaultdict(bytes)
        self.responses = self.answered = self.refused = 0
        self.lost = False  # a stream has ended

    def _take(self, kind, flags, stream, payload):
        super()._take(kind, flags, stream, payload)
        self.lost |= kind == http2.HEADERS and bool(flags & http2.END_STREAM)
        if kind != http2.DATA:
            return
        data, at = self.partial[stream] + payload, 0
        while len(data) >= (end := at + 5 + int.from_bytes(data[at + 1:at + 5], "big")):
            self.responses += 1
            self.answered += bool(CREATED.match(data, at + 7 + data[at + 6], end))
            self.refused += b"too many" in data[at:end]
            at = end
        self.partial[stream] = data[at:]

    def stream(self):
        self.open(stream := next(self.ids), b"/etcdserverpb.Watch/Watch")
        return stream

    def watch(self, streams, shape, count):
        """Asks for `count` watches on each stream. Returns how many were created, or 0 if a stream has ended."""
        expected, refused = self.answered + count * len(streams), self.refused
        unsent = {stream: b"".join(http2.message(field(1, shape())) for _ in range(count)) for stream in streams}
        while self.answered < expected and not self.lost:
            unsent = {stream: data[self.data(stream, data):] for stream, data in unsent.items() if data}
            assert self.poll.poll(1000 * harness.WAIT_S) and not self.ended, "no response"
            self.listen(0)
        return 0 if self.lost else count * len(streams) - (self.refused - refused)


class Nodes:
    def __init__(self, stack, names, limit_mib, threads):
        """`limit_mib` is by role."""
        extra = {role: [f"--memory-limit={limit_mib.get(role, 2048)}MiB", f"--threads={threads}"]
                 for role in ("voter", "learner", "proxy")}
        self.stack = stack
        self.cluster = stack.enter_context(harness.coppice(1, int("l1" in names), int("p1" in names), extra))

    def connect(self, name):
        return self.stack.enter_context(contextlib.closing(Client(self.cluster.node(name).client)))

    def status(self, name, line):
        with open(f"/proc/{self.cluster.require_pid(name)}/status", encoding="utf-8") as status:
            return int(re.search(rf"{line}:\s*(\d+)", status.read()).group(1)) << 10

    def sanitized(self):
        return self.status("v1", "VmSize") > 1 << 42  # shadow memory

    def charged(self, name):
        scrape = self.cluster.scrape(name)
        return sum(scrape.count(metric) for metric in CHARGES)


def add_watches(shape, count):
    def add(nodes, name):
        clients = [nodes.connect(name) for _ in range(4)]
        for client, stream in [(client, client.stream()) for client in clients]:
            assert sum(client.watch([stream], shape, 250) for _ in range(count // 1000)) == count // 4
        return count
    return add


def add_streams(nodes, name):
    for client in [nodes.connect(name) for _ in range(4)]:
        for _ in range(10):
            assert client.watch([client.stream() for _ in range(200)], shared, 1) == 200
    return 8000


def add_connections(nodes, name):
    for client in [nodes.connect(name) for _ in range(1000)]:
        assert client.watch([client.stream()], shared, 1) == 1
    return 1000


def add_leases(nodes, name):
    grant = b"\x08\xff\x7f"  # a TTL of hours
    address = nodes.cluster.node(name).client
    assert http2.call_all(address, b"/etcdserverpb.Lease/LeaseGrant", [grant] * 130_000, at_once=2000) == 130_000
    return 130_000


def charge_follows_growth(stack, names, threads, add, limit_mib=2048, resident_share=1):
    """Adds to the first of `names`. The first half is not measured, because it also fills buffers and caches."""
    nodes = Nodes(stack, names, {"voter": limit_mib}, threads)
    add(nodes, names[0])
    before = {name: (nodes.charged(name), nodes.status(name, "RssAnon")) for name in names}
    count = add(nodes, names[0])
    for name, (charged, resident) in before.items():
        charge, growth = (nodes.charged(name) - charged) * resident_share, nodes.status(name, "RssAnon") - resident
        print(f"     {name}: each is charged {charge / count:.0f} bytes, and takes {growth / count:.0f}", flush=True)
        assert abs(charge - growth) <= growth / 5 + 2 * MIB or nodes.sanitized(), f"{name} is charged wrongly"


def leak(nodes, name, shape):
    """Opens streams with watches until a new stream gets no more than a few, or a proxy ends one that no backend
    serves. Returns the clients."""
    clients, total = [], 0
    while total < 1_200_000:
        clients.append(client := nodes.connect(name))
        stream, created = client.stream(), 0
        while not client.refused and not client.lost:
            created += client.watch([stream], shape, 1000)
        total += created
        if created < 1000 or client.lost:
            break
    print(f"     {total} watches on {len(clients)} streams", flush=True)
    return clients


def a_leak_stays_within_the_limit(stack, entry, limited, threads, shape):
    """The watches are opened at `entry`, and only `limited` has little memory."""
    role = {"v": "voter", "l": "learner", "p": "proxy"}[limited[0]]
    nodes = Nodes(stack, [entry, limited], {role: LIMIT_MIB}, threads)
    address = nodes.cluster.node(entry).client
    lease = gateway.call(address, "lease/grant", {"TTL": 600})["ID"]
    old = nodes.connect(entry)
    assert old.watch([old.stream()], lambda: field(1, b"old"), 1) == 1
    leakers = leak(nodes, entry, shape)
    assert entry != limited or not any(client.lost for client in leakers), "open watches were ended"
    peak = nodes.status(limited, "VmHWM")
    print(f"     {limited}: peak {peak / MIB:.0f} of {LIMIT_MIB} MiB", flush=True)
    assert peak >= LIMIT_MIB * MIB * 3 / 4 - 2 * MIB, "watches were refused too early"
    assert peak <= LIMIT_MIB * MIB or nodes.sanitized(), f"{limited} exceeded its limit"

    gateway.call(address, "kv/put", {"key": b64("old"), "value": b64(bytes(500_000)), "lease": lease})
    assert gateway.call(address, "kv/range", {"key": b64("old")})["kvs"][0]["value"] == b64(bytes(500_000))
    assert int(gateway.call(address, "lease/keepalive", {"ID": lease})["result"]["TTL"]) > 0
    harness.eventually(lambda: old.listen(0.1) or old.responses == 2)
    new = nodes.connect(entry)
    assert new.watch([new.stream()], distinct if entry == limited else lambda: field(1, b"old"), 10) == 10

    for client in leakers:
        client.close()
    harness.eventually(lambda: nodes.cluster.scrape(limited).sum("coppice_watch_memory_bytes") < MIB)


def small_streams_stay_within_the_limit(stack, name, role):
    """Streams with few watches may use the reserve, so they take the node furthest."""
    nodes = Nodes(stack, [name], {role: LIMIT_MIB}, 1)
    streams = ((client, client.stream()) for client in (nodes.connect(name) for _ in range(100)) for _ in range(50))
    assert any(client.watch([stream], distinct, 100) < 100 for client, stream in streams), "no watch was refused"
    assert nodes.status(name, "VmHWM") <= LIMIT_MIB * MIB or nodes.sanitized(), f"{name} exceeded its limit"


SHORT = [
    ("distinct watches are charged at a proxy and its backend", charge_follows_growth, ["p1", "v1"], 1,
     add_watches(distinct, 30_000)),
    ("streams are charged", charge_follows_growth, ["v1"], 1, add_streams),
    ("connections are charged", charge_follows_growth, ["v1"], 1, add_connections, 2048, OF_CONNECTIONS),
    ("a leak at a proxy", a_leak_stays_within_the_limit, "p1", "p1", 1, distinct),
]
LONG = [
    ("shared watches are charged at a voter", charge_follows_growth, ["v1"], 1, add_watches(shared, 200_000)),
    ("shared watches are charged at a proxy", charge_follows_growth, ["p1"], 1, add_watches(shared, 200_000)),
    ("shared watches are charged at a proxy's loops", charge_follows_growth, ["p1"], 4, add_watches(shared, 100_000)),
    ("distinct watches are charged at a learner", charge_follows_growth, ["l1"], 4, add_watches(distinct, 60_000)),
    ("long prefixes are charged at a proxy's loops and its backend", charge_follows_growth, ["p1", "v1"], 4,
     add_watches(prefixes, 30_000)),
    ("streams are charged at a proxy's loops", charge_follows_growth, ["p1"], 4, add_streams),
    ("connections are charged at a proxy", charge_follows_growth, ["p1"], 1, add_connections, 2048, OF_CONNECTIONS),
    # A low limit keeps the log's buffers small.
    ("leases are charged", charge_follows_growth, ["v1"], 1, add_leases, 256),
    ("a leak at a voter", a_leak_stays_within_the_limit, "v1", "v1", 1, prefixes),
    ("a leak of one range at a voter", a_leak_stays_within_the_limit, "v1", "v1", 1, shared),
    ("a leak at a learner", a_leak_stays_within_the_limit, "l1", "l1", 4, distinct),
    ("a leak of one range at a proxy's loops", a_leak_stays_within_the_limit, "p1", "p1", 4, shared),
    ("a leak at a proxy's backend", a_leak_stays_within_the_limit, "p1", "v1", 1, prefixes),
    ("a leak of small streams at a proxy", small_streams_stay_within_the_limit, "p1", "proxy"),
    ("a leak of small streams at a voter", small_streams_stay_within_the_limit, "v1", "voter"),
]


def run(case, *args):
    with contextlib.ExitStack() as stack:
        case(stack, *args)


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # The servers inherit this. Huge pages would make untouched memory resident, until a node nears its limit.
    assert ctypes.CDLL(None).prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0) == 0
    results = harness.Results()
    for name, *case in LONG if "long" in sys.argv[1:] else SHORT:
        results.case(name, run, *case)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
