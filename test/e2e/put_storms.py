#!/usr/bin/python3
"""Crowds of clients send large requests at once. All succeed, and no node exceeds its --memory-limit.

  test/e2e/put_storms.py [long]     `long` instead has 1,000 clients write megabytes each, at every tier; it needs Go
"""

import collections
import concurrent.futures
import contextlib
import http.client
import json
import re
import resource
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import harness
from cluster.gateway import b64
from support import http2, stubs
from support.go_clients import go
from support.http2 import field
from support.operations import failpoints

LIMIT_MIB = 256
PATIENCE_S = 600
VALUE = b"x" * 1_000_000
PUT = field(1, b"k") + field(2, VALUE)
JSON_PUT = json.dumps({"key": b64("k"), "value": b64(VALUE)}).encode()
PUT_PATH = "/etcdserverpb.KV/Put"
POOL_HOLDS = 9  # such puts


def waiting(cluster, name="p1"):
    return cluster.scrape(name).sum("coppice_requests_waiting")


def start_put(channel):
    return channel.unary_unary(PUT_PATH).future(PUT, timeout=PATIENCE_S)


def grpc_storm(cluster, name, clients, puts_each=1):
    with contextlib.ExitStack() as stack:
        channels = [stack.enter_context(stubs.channel(cluster.node(name).client)) for _ in range(clients)]
        for channel in channels:
            stubs.ask(channel, "KV", "Range", {"key": b64("small"), "serializable": True})
        calls = [start_put(channel) for channel in channels * puts_each]
        for channel in channels[::10]:
            stubs.ask(channel, "KV", "Put", {"key": b64("small")}, PATIENCE_S)
        errors = collections.Counter(call.details() for call in calls if call.exception())
    assert not errors, errors


def go_storm(cluster, program, name, *flags):
    name = {"leader": harness.leader, "follower": harness.follower}.get(name, lambda _: name)(cluster)
    tls = cluster.authority.client_flags("client") if cluster.authority else []
    counts = json.loads(subprocess.check_output([program, f"--endpoint={cluster.node(name).client}", *tls, *flags]))
    print(f"     {counts}", flush=True)
    assert not any(name.startswith("failed") for name in counts), counts


def storm_on_a_slow_disk(cluster, program):
    with failpoints(cluster, "v1") as arm:
        arm("disk.sync delay=200\napply.before delay=30\n")
        go_storm(cluster, program, "p1", "--clients=300")


def json_storm(cluster, clients):
    def post(number):
        with contextlib.closing(http.client.HTTPConnection(cluster.node("p1").client, timeout=PATIENCE_S)) as link:
            chunked = number % 2
            link.request("POST", "/v3/kv/put", [JSON_PUT] if chunked else JSON_PUT, {"Grpc-Timeout": f"{PATIENCE_S}S"})
            return link.getresponse().status

    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        statuses = collections.Counter(pool.map(post, range(clients)))
    assert statuses == {200: clients}, statuses


class Sender(http2.Caller):
    """Sender puts a value piece by piece."""

    def __init__(self, address, as_json=False):
        super().__init__(address)
        self.unsent = JSON_PUT if as_json else http2.message(PUT)
        if as_json:
            self.streams[1] = 0
            self.connection.send(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, http2.headers(
                [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/v3/kv/put"), (b":authority", b"x")])))
        else:
            self.open(1, PUT_PATH.encode())
        self.answered = False
        self.send(20_000)

    def send(self, size=sys.maxsize):
        """Returns whether the call is over."""
        self.answered |= bool(self.listen(0))
        self.unsent = self.unsent[self.data(1, self.unsent[:size], end=size >= len(self.unsent)):]
        return self.answered


def senders(stack, cluster, count, as_json=False):
    return [stack.enter_context(contextlib.closing(Sender(cluster.node("p1").client, as_json))) for _ in range(count)]


def finish(cluster, crowd, puts):
    harness.eventually(lambda: all([sender.send() for sender in crowd]), PATIENCE_S, 0.001)
    assert stubs.call(cluster.node("p1").client, "Range", {"key": b64("k")})["kvs"][0]["version"] == str(puts)


def small_calls_pass_a_put_that_waits_for_slow_senders(cluster, slow_s=0):
    with contextlib.ExitStack() as stack, stubs.channel(cluster.node("p1").client) as channel:
        slow = senders(stack, cluster, POOL_HOLDS + 1)

        def trickle_until(condition):
            harness.eventually(lambda: [sender.send(5000) for sender in slow] and condition(), PATIENCE_S, 0.2)

        def small_calls():
            lease = stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": 60}).ID
            assert next(stubs.ask(channel, "Lease", "LeaseKeepAlive", {"ID": lease})).TTL == 60
            stubs.ask(channel, "KV", "Put", {"key": b64("small"), "value": b64(bytes(10_000))})

        trickle_until(lambda: waiting(cluster) == 1)
        put = start_put(channel)
        trickle_until(lambda: waiting(cluster) == 2)
        small = stack.enter_context(concurrent.futures.ThreadPoolExecutor()).submit(small_calls)
        until = time.monotonic() + slow_s
        trickle_until(lambda: small.done() and time.monotonic() >= until)
        small.result()
        assert not put.done()
        harness.eventually(lambda: all([sender.send() for sender in slow]) and put.done())
        finish(cluster, slow, len(slow) + 1)


def json_over_http2_waits(cluster):
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, 8, as_json=True)
        harness.eventually(lambda: waiting(cluster) > 0)
        finish(cluster, crowd, len(crowd))


def stalled_senders_give_way(cluster, as_json=False):
    address = cluster.node("p1").client
    with contextlib.ExitStack() as stack, stubs.channel(address) as channel:
        if as_json:
            for _ in range(POOL_HOLDS):
                stack.enter_context(socket.create_connection(address.split(":"))).sendall(
                    b"POST /v3/kv/put HTTP/1.0\r\nContent-Length: %d\r\n\r\n{" % len(JSON_PUT))
        else:
            senders(stack, cluster, POOL_HOLDS + 1)
        harness.eventually(lambda: waiting(cluster) > 0)
        start_put(channel).result()
        harness.eventually(lambda: "stopped sending" in cluster.log_text("p1"))


def a_put_may_be_behind_another_on_the_wire(cluster):
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, POOL_HOLDS + 1)
        for sender in crowd:
            sender.open(3, PUT_PATH.encode())
        other = http2.message(PUT)
        for at in range(0, 50_000, 2000):
            for sender in crowd:
                sender.data(3, other[at:at + 2000])
            time.sleep(0.25)
        for sender in crowd:
            sender.connection.send(http2.frame(http2.RST_STREAM, 0, 3, bytes(4)))
        finish(cluster, crowd, len(crowd))


def slow_links_may_take_longer_than_the_time_limit(cluster, program):
    def pieces():
        for at in range(0, len(JSON_PUT), 10_000):
            time.sleep(0.3)
            yield JSON_PUT[at:at + 10_000]

    with (concurrent.futures.ThreadPoolExecutor() as pool,
          contextlib.closing(http.client.HTTPConnection(cluster.node("p1").client, timeout=PATIENCE_S)) as link):
        slow = pool.submit(go_storm, cluster, program, "p1", "--clients=3", "--rate=22000")
        crowd = pool.submit(go_storm, cluster, program, "p1", "--clients=300")
        link.request("POST", "/v3/kv/put", pieces())
        assert link.getresponse().status == 200
        slow.result()
        crowd.result()


def a_lone_sender_may_pause(cluster):
    with contextlib.ExitStack() as stack:
        lone = senders(stack, cluster, 1)
        time.sleep(6)
        finish(cluster, lone, 1)


def run(case, *arguments, voters=1, learners=0, threads=4, tls=False):
    flags = [f"--memory-limit={LIMIT_MIB}MiB", f"--threads={threads}"]
    extra = {"voter": flags + ["--election-timeout=5000"] * (voters > 1), "learner": flags, "proxy": flags}
    with harness.coppice(voters, learners, 1, extra, timeout_s=60, tls=tls) as cluster:
        try:
            case(cluster, *arguments)
        finally:
            peaks = {node.name: peak_mib(cluster.require_pid(node.name)) for node in cluster.nodes()}
            print(f"     peaks in MiB: {peaks}", flush=True)
        assert max(peaks.values()) <= LIMIT_MIB, peaks


def peak_mib(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))[1]) // 1024


def go_cases(results, program):
    def storm(title, *arguments, **options):
        results.case(f"1,000 Go clients: {title}", lambda: run(go_storm, program, *arguments, **options))

    go("build", "-o", program, "./bulk")
    storm("3 puts each at a proxy with TLS and 16 threads", "p1", "--puts=3", threads=16, tls=True)
    storm("10 puts of 60 kB each", "p1", "--puts=10", "--size=60000")
    storm("3 puts each at a learner", "l1", "--puts=3", learners=1)
    for name in ("follower", "leader"):
        storm(f"3 puts each at the {name}", name, "--puts=3", voters=2)
    results.each((storm_on_a_slow_disk, slow_links_may_take_longer_than_the_time_limit),
                 through=lambda case: run(case, program))


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    results = harness.Results()
    if "long" in sys.argv[1:]:
        with tempfile.TemporaryDirectory() as folder:
            go_cases(results, f"{folder}/bulk")
        results.case("1,000 clients with 2 puts each", run, grpc_storm, "p1", 1000, 2)
        results.case("50 clients with 10 puts each", run, grpc_storm, "v1", 50, 10)
        results.case("1,000 puts through the gateway", run, json_storm, 1000)
        results.case("slow senders are not evicted", run, small_calls_pass_a_put_that_waits_for_slow_senders, 6)
        results.case("stalled HTTP/1 senders give way", run, stalled_senders_give_way, True)
        results.each((a_lone_sender_may_pause, a_put_may_be_behind_another_on_the_wire), through=run)
    else:
        results.case("300 puts at a proxy", run, grpc_storm, "p1", 300)
        results.case("40 puts through the gateway", run, json_storm, 40)
        results.each((small_calls_pass_a_put_that_waits_for_slow_senders, json_over_http2_waits,
                      stalled_senders_give_way), through=run)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
