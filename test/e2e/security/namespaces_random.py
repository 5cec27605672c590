#!/usr/bin/python3
"""Sends the same random requests to a namespace and to a reference, and compares the responses and events.

The reference is etcd's grpc-proxy with --namespace. For what that lacks or gets wrong, it is a Coppice without a
namespace that holds no other keys: locks, RangeStream, and namespaces that end in \\xff.
COPPICE_E2E_SEED sets the seed.
"""

import base64
import contextlib
import random
import subprocess
import tempfile
import threading
import urllib.parse

import grpc

import harness
from cluster.gateway import b64
from support import listeners, stubs

STEPS = 400
LEASES = (0x71, 0x72)
NEIGHBOURS_LEASE = 0x73
ALL = {"key": b64("\0"), "range_end": b64("\0")}


class Requests:
    def __init__(self, rng):
        self.rng = rng

    def key(self):
        return b64(b"".join(self.rng.choices([b"\0", b"a", b"b", b"/", b"\xff", b"x" * 120], k=self.rng.randint(1, 2))))

    def span(self):
        return {"key": self.key(), "range_end": self.rng.choice(["", b64("\0"), self.key()])}

    def range(self):
        return dict(self.span(), limit=self.rng.choice([0, 0, 2]), keys_only=self.rng.random() < 0.2,
                    count_only=self.rng.random() < 0.1, sort_order=self.rng.choice(["NONE", "NONE", "DESCEND"]))

    def put(self):
        return {"key": self.key(), "value": b64("v" * self.rng.choice([0, 5, 110])), "prev_kv": self.rng.random() < 0.5,
                "lease": self.rng.choice([0, *LEASES])}

    def delete_range(self):
        return dict(self.span() if self.rng.random() < 0.3 else {"key": self.key()}, prev_kv=self.rng.random() < 0.7)

    def txn(self, depth=2):
        """Each branch has at most one write: etcd overlooks some overlaps that a namespace makes it notice."""
        def branch():
            kinds = ["range"] * self.rng.randint(0, 2) + [self.rng.choice(["put", "delete_range", "txn"])]
            self.rng.shuffle(kinds)
            return [{"request_" + kind: self.txn(depth - 1) if kind == "txn" else getattr(self, kind)()}
                    for kind in kinds if depth or kind != "txn"]

        compares = [dict(self.span(), target="VERSION", result=self.rng.choice(["GREATER", "LESS"]), version=1)
                    for _ in range(self.rng.randint(0, 2))]
        return {"compare": compares, "success": branch(), "failure": branch()}

    def next(self, own_calls):
        """Returns the calls of one step, as (RPC, request)."""
        lease, name = self.rng.choice(LEASES), b"lock" + base64.b64decode(self.key())
        steps = [[("Range", self.range())], [("Put", self.put())], [("Put", self.put())], [("Txn", self.txn())],
                 [("DeleteRange", self.delete_range())],
                 [("LeaseTimeToLive", {"ID": self.rng.choice([lease, NEIGHBOURS_LEASE]), "keys": True})]]
        if own_calls:
            release = ("Unlock", {"key": b64(name + b"/%x" % lease)})
            steps += [[("RangeStream", dict(self.range(), sort_order="NONE"))],
                      [("Lock", {"name": b64(name), "lease": lease}), ("Range", ALL), release],
                      [("Campaign", {"name": b64(name), "lease": lease, "value": b64("me")}),
                       ("Leader", {"name": b64(name)}), release]]
        return self.rng.choice(steps)


def comparable(value):
    """Leaves out headers and a lease's remaining time. A lease's keys have no order."""
    if isinstance(value, list):
        return [comparable(item) for item in value]
    if not isinstance(value, dict):
        return value
    return {name: sorted(item) if name == "keys" else comparable(item)
            for name, item in value.items() if name not in ("header", "TTL")}


def answer(channel, rpc, request):
    try:
        response = stubs.ask(channel, stubs.SERVICES[rpc], rpc, request)
        return comparable([stubs.as_json(each) for each in (response if rpc == "RangeStream" else [response])])
    except grpc.RpcError as error:
        return error.code().name, error.details()


def watch_all(channel, until):
    """grpc-proxy ends a stream whose client has no more requests, so this one stays open until that event."""
    path, _, request, response = stubs.METHODS["Watch", "Watch"]

    def requests():
        yield request(create_request={"key": b"\0", "range_end": b"\0", "prev_kv": True})
        until.wait()

    return channel.stream_stream(path, request.SerializeToString, response.FromString)(requests(), timeout=300)


def events_until(watch, key):
    events = []
    while not events or events[-1]["kv"]["key"] != b64(key):
        events += stubs.as_json(next(watch)).get("events", [])
    return events


def compare(ours, reference, own_calls):
    print(f"     seed {harness.SEED}", flush=True)
    requests = Requests(random.Random(harness.SEED))
    with stubs.channel(ours) as one, stubs.channel(reference) as other, contextlib.ExitStack() as stack:
        over = threading.Event()
        stack.callback(over.set)
        watches = [watch_all(channel, over) for channel in (one, other)]
        assert all(next(watch).created for watch in watches)
        calls = [each for _ in range(STEPS) for each in requests.next(own_calls)] + [("Put", {"key": b64("last")})]
        served = 0
        for rpc, request in calls:
            got, wanted = answer(one, rpc, request), answer(other, rpc, request)
            assert got == wanted, f"{rpc} {request}:\n{got}\n{wanted}"
            served += isinstance(got, list)
        assert served > 0.9 * len(calls), f"only {served} calls succeeded"
        got, wanted = (events_until(watch, "last") for watch in watches)
        assert got == wanted and len(got) > STEPS // 5, next(pair for pair in zip(got, wanted) if pair[0] != pair[1])


def prepare(address, keys, lease=0):
    for each in (*LEASES, NEIGHBOURS_LEASE):
        stubs.call(address, "LeaseGrant", {"ID": each, "TTL": 3600})
    for key in keys:
        assert stubs.call(address, "Put", {"key": b64(key), "lease": lease}) == {}


def neighbours(namespace):
    """Keys just outside."""
    stem = namespace.rstrip(b"\xff")
    after = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\x02"
    return [b"\x01", namespace[:-1] + bytes([namespace[-1] - 1]) + b"\xff", after, after + b"\0"]


@contextlib.contextmanager
def grpc_proxy(endpoint, namespace):
    address = f"{harness.HOST}:{harness.free_port()}"
    command = ["etcd", "grpc-proxy", "start", f"--endpoints={endpoint}", f"--listen-addr={address}",
               f"--advertise-client-url={address}", f"--namespace={namespace}"]
    with tempfile.TemporaryDirectory() as folder, \
            subprocess.Popen(command, cwd=folder, stderr=subprocess.DEVNULL) as proxy:
        try:
            harness.eventually(lambda: harness.http_get(address, "/health")[0] == 200)
            yield address
        finally:
            proxy.kill()


@contextlib.contextmanager
def namespace_at(role, namespace):
    options = {role: ["namespace=" + urllib.parse.quote(namespace)]}
    with listeners.cluster_with(options, 1, role == "learner", role == "proxy") as (cluster, addresses):
        voter = cluster.node("v1").client
        prepare(voter, neighbours(namespace), NEIGHBOURS_LEASE)
        yield addresses[role[0] + "1"][0]
        for key in neighbours(namespace):
            assert stubs.call(voter, "Range", {"key": b64(key)})["kvs"][0]["version"] == "1"


def a_proxy_answers_as_grpc_proxy_does():
    with harness.etcd() as etcd, grpc_proxy(etcd["client"], "/team/") as theirs, \
            namespace_at("proxy", b"/team/") as ours:
        prepare(etcd["client"], neighbours(b"/team/"), NEIGHBOURS_LEASE)
        compare(ours, theirs, own_calls=False)


def answers_as_a_cluster_of_its_own(role, namespace):
    with harness.coppice() as alone, namespace_at(role, namespace) as ours:
        address = alone.node("v1").client
        prepare(address, [b"gone"] * 3)  # to the same revision
        stubs.call(address, "DeleteRange", ALL)
        compare(ours, address, own_calls=True)


def main():
    results = harness.Results()
    results.each([a_proxy_answers_as_grpc_proxy_does])
    for role, namespace in (("voter", b"a\xff"), ("learner", b"\xff"), ("proxy", b"/" + b"n" * 126 + b"\xff\xff")):
        results.case(f"a {role} answers as a cluster of its own", answers_as_a_cluster_of_its_own, role, namespace)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
