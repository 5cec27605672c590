#!/usr/bin/python3
"""Crowds of clients send large requests at once. All succeed, and no node exceeds its --memory-limit.

  put_storms.py [long]     `long` instead has 1,000 clients write megabytes each, at every tier; it needs Go
"""

import collections
import concurrent.futures
import contextlib
import http.client
import json
import random
import re
import resource
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import grpc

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
CROWD = 40  # such puts are more than a node lets arrive at once


def waiting(cluster, name="p1"):
    return cluster.scrape(name).sum("coppice_requests_waiting")


def start_put(channel, put=PUT, **options):
    return channel.unary_unary(PUT_PATH).future(put, timeout=PATIENCE_S, **options)


def grpc_storm(cluster, name, clients, puts_each=1, **options):
    with contextlib.ExitStack() as stack:
        channels = [stack.enter_context(stubs.channel(cluster.node(name).client)) for _ in range(clients)]
        for channel in channels:
            stubs.ask(channel, "KV", "Range", {"key": b64("small"), "serializable": True})
        calls = [start_put(channel, **options) for channel in channels * puts_each]
        for channel in channels[::10]:
            stubs.ask(channel, "KV", "Put", {"key": b64("small")}, PATIENCE_S)
        errors = collections.Counter(call.details() for call in calls if call.exception())
    assert not errors, errors


def gzip_storm(cluster):
    put = field(1, b"k") + field(2, random.Random(1).randbytes(70_000) + VALUE)
    grpc_storm(cluster, "p1", 300, put=put, compression=grpc.Compression.Gzip)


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
        self.unsent = memoryview(JSON_PUT if as_json else http2.message(PUT))
        if as_json:
            self.streams[1] = 0
            self.connection.send(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, http2.headers(
                [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/v3/kv/put"), (b":authority", b"x")])))
        else:
            self.open(1, PUT_PATH.encode())
        self.answered = False

    def send(self, size=sys.maxsize):
        """Returns whether the call is over."""
        self.answered |= bool(self.listen(0))
        self.unsent = self.unsent[self.data(1, self.unsent[:size], end=size >= len(self.unsent)):]
        return self.answered


class SocketSender:
    """SocketSender is a Sender for HTTP/1 or WebSocket."""

    def __init__(self, address, websocket=False):
        self.socket = socket.create_connection(address.split(":"))
        self.close = self.socket.close
        if websocket:
            self.socket.sendall(b"GET /v3/kv/put HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                                b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
            assert b" 101 " in self.socket.recv(1000)
            self.socket.sendall(b"\x81\xff" + len(JSON_PUT).to_bytes(8, "big") + bytes(4))
        else:
            self.socket.sendall(b"POST /v3/kv/put HTTP/1.0\r\nContent-Length: %d\r\n\r\n" % len(JSON_PUT))
        self.socket.setblocking(False)
        self.unsent = memoryview(JSON_PUT)

    def send(self, size=sys.maxsize):
        with contextlib.suppress(BlockingIOError):
            if self.unsent:
                self.unsent = self.unsent[self.socket.send(self.unsent[:size]):]
            return bool(self.socket.recv(1, socket.MSG_PEEK))
        return False


WAYS_IN = {"gRPC": Sender, "JSON over HTTP/2": lambda address: Sender(address, as_json=True),
           "HTTP/1": SocketSender, "WebSocket": lambda address: SocketSender(address, websocket=True)}


def senders(stack, cluster, count, way="gRPC"):
    return [stack.enter_context(contextlib.closing(WAYS_IN[way](cluster.node("p1").client))) for _ in range(count)]


def fill_memory(cluster, crowd):
    """Sends all but the end of each request, until some have to wait."""
    def send():
        for sender in crowd:
            sender.send(min(max(len(sender.unsent) - 300_000, 0), 100_000))
        return waiting(cluster) >= len(crowd) // 4

    harness.eventually(send, every_s=0.01)


def finish(cluster, crowd, puts):
    harness.eventually(lambda: all([sender.send() for sender in crowd]), PATIENCE_S, 0.001)
    assert stubs.call(cluster.node("p1").client, "Range", {"key": b64("k")})["kvs"][0]["version"] == str(puts)


def storm_in_step(cluster, way, clients):
    """No request ends before the memory is full of incomplete ones."""
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, clients, way)
        fill_memory(cluster, crowd)
        finish(cluster, crowd, clients)


def a_fast_put_passes_slow_senders(cluster, rounds=5):
    with contextlib.ExitStack() as stack, stubs.channel(cluster.node("p1").client) as channel:
        slow = [sender for way in WAYS_IN for sender in senders(stack, cluster, CROWD // len(WAYS_IN), way)]

        def trickle():
            assert not any([sender.send(5000) for sender in slow])

        for _ in range(rounds):
            trickle()
            time.sleep(0.2)
        put = start_put(channel)
        harness.eventually(lambda: trickle() or put.done(), 20, 0.2)
        put.result()
        finish(cluster, slow, len(slow) + 1)


def put_beside_fading_senders(address, count, way="gRPC"):
    """Each sender delivers 550 kB as fast as it may, and then 10 kB/s. Returns them, and what closes them."""
    with contextlib.ExitStack() as stack, stubs.channel(address) as channel:
        crowd = [stack.enter_context(contextlib.closing(WAYS_IN[way](address))) for _ in range(count)]
        fast_until = len(crowd[0].unsent) - 550_000

        def send():
            for sender in crowd:
                with contextlib.suppress(ConnectionError):
                    sender.send(max(len(sender.unsent) - fast_until, 1000))

        for _ in range(15):
            send()
            time.sleep(0.1)
        put = start_put(channel)
        harness.eventually(lambda: send() or put.done(), 30, 0.1)
        put.result()
        assert any(sender.unsent for sender in crowd), "the put has waited for all of them"
        return crowd, stack.pop_all()


def senders_that_slow_down_block_no_fast_one(cluster):
    """Half of the budget holds what they were granted, so they all finish too."""
    crowd, stack = put_beside_fading_senders(cluster.node("p1").client, 30)
    with stack:
        finish(cluster, crowd, len(crowd) + 1)


def too_many_senders_that_slow_down_give_way(cluster, way):
    put_beside_fading_senders(cluster.node("p1").client, 130, way)[1].close()


def etcd_passes_senders_that_slow_down():
    with harness.etcd() as etcd:
        put_beside_fading_senders(etcd["client"], 30)[1].close()


def small_calls_pass_a_put_that_waits(cluster):
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, CROWD)
        fill_memory(cluster, crowd)
        for sender in crowd:
            sender.open(3, PUT_PATH.encode())
        unsent = dict.fromkeys(crowd, http2.message(field(1, b"small") + field(2, bytes(10_000))))

        def all_answered():
            for sender, rest in list(unsent.items()):
                unsent[sender] = rest[sender.data(3, rest, end=True):]
                if 3 in sender.listen(0):
                    del unsent[sender]
            return not unsent

        harness.eventually(all_answered, every_s=0.01)
        small = stubs.call(cluster.node("p1").client, "Range", {"key": b64("small")})
        assert small["kvs"][0]["version"] == str(CROWD) and waiting(cluster) > 0


def stalled_senders_give_way(cluster, way="gRPC"):
    with contextlib.ExitStack() as stack, stubs.channel(cluster.node("p1").client) as channel:
        fill_memory(cluster, senders(stack, cluster, CROWD, way))
        harness.eventually(lambda: "stopped sending" in cluster.log_text("p1"))
        start_put(channel).result()


def rate_limited_puts_leave_the_pool(cluster, way):
    """If each kept its memory for the second before its refusal, they would need about 20 s."""
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, CROWD, way)
        harness.eventually(lambda: all([sender.send() for sender in crowd]), 14, 0.001)


def idle_connections_leave_a_writer_its_window(cluster):
    with contextlib.ExitStack() as stack:
        callers = [stack.enter_context(contextlib.closing(http2.Caller(cluster.node("p1").client))) for _ in range(300)]
        for caller in callers:
            caller.listen(PATIENCE_S)
        writer = callers[-1]
        for stream in (1, 3, 5, 7):
            writer.open(stream, PUT_PATH.encode())
            writer.data(stream, http2.message(field(1, b"k") + field(2, bytes(15_000))), end=True)
        harness.eventually(lambda: [writer.listen(0)] and writer.window > 1 << 20 and writer.first_window > 15_000)


def a_put_may_be_behind_another_on_the_wire(cluster):
    with contextlib.ExitStack() as stack:
        crowd = senders(stack, cluster, CROWD)
        fill_memory(cluster, crowd)
        for stream in range(3, 100, 2):
            for sender in crowd:
                sender.listen(0)
                sender.open(stream, PUT_PATH.encode())
                sender.data(stream, http2.message(PUT)[:1000])
                sender.connection.send(http2.frame(http2.RST_STREAM, 0, stream, bytes(4)))
            time.sleep(0.1)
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
        lone[0].send(20_000)
        time.sleep(6)
        finish(cluster, lone, 1)


def run(case, *arguments, voters=1, learners=0, threads=4, tls=False, proxy_flags=()):
    flags = [f"--memory-limit={LIMIT_MIB}MiB", f"--threads={threads}"]
    extra = {"voter": flags + ["--election-timeout=5000"] * (voters > 1), "learner": flags,
             "proxy": [*flags, *proxy_flags]}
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


def protocol_cases(results, limits):
    limits.write_text("all network=::/0 requests=1\n")
    for way in WAYS_IN:
        results.case(f"{way}: 500 puts in step", run, storm_in_step, way, 500)
        results.case(f"{way}: stalled senders give way", run, stalled_senders_give_way, way)
        results.case(f"{way}: too many senders that slow down give way", run,
                     too_many_senders_that_slow_down_give_way, way)
        results.case(f"{way}: rate-limited puts leave the pool", lambda way=way: run(
            rate_limited_puts_leave_the_pool, way, proxy_flags=[f"--limits-file={limits}", "--memory-budget=8MiB"]))


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    results = harness.Results()
    if "long" in sys.argv[1:]:
        with tempfile.TemporaryDirectory() as folder:
            go_cases(results, f"{folder}/bulk")
            protocol_cases(results, Path(folder, "limits"))
        results.case("1,000 clients with 2 puts each", run, grpc_storm, "p1", 1000, 2)
        results.case("50 clients with 10 puts each", run, grpc_storm, "v1", 50, 10)
        results.case("1,000 puts through the gateway", run, json_storm, 1000)
        results.case("slow senders are not evicted", run, a_fast_put_passes_slow_senders, 80)
        results.each((gzip_storm, a_lone_sender_may_pause, a_put_may_be_behind_another_on_the_wire), through=run)
    else:
        results.case("300 puts at a proxy", run, grpc_storm, "p1", 300)
        results.case("40 puts through the gateway", run, json_storm, 40)
        for way in ("JSON over HTTP/2", "WebSocket"):
            results.case(f"{way}: {CROWD} puts in step", run, storm_in_step, way, CROWD)
        results.each((a_fast_put_passes_slow_senders, small_calls_pass_a_put_that_waits, stalled_senders_give_way,
                      idle_connections_leave_a_writer_its_window, senders_that_slow_down_block_no_fast_one),
                     through=run)
        results.each([etcd_passes_senders_that_slow_down])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
