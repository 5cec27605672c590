#!/usr/bin/python3
"""Keep-alive, stream limit, gateway, size and log flags on every tier; --help; bandwidth probes; the token cookie."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import socket
import struct
import subprocess
import tempfile

import grpc
import websocket

import harness
from harness import eventually
from cluster.metrics import Scrape
from support.traced_calls import PUT, RANGE, ROLES, caller, free_address, message

DATA, HEADERS, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 4, 6, 7, 8
END_STREAM = ACK = 1
END_HEADERS = 4
MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 3, 4
GO_PROBE = bytes([2, 4, 16, 16, 9, 14, 7, 7])
PLAIN_PING = bytes(8)
LARGE = 1_400_000


class Http2(contextlib.AbstractContextManager):
    """A client that sends single frames. Only the connection's window limits what it receives."""

    def __init__(self, address):
        host, port = address.split(":")
        self.socket = socket.create_connection((host, port), timeout=harness.WAIT_S)
        self.input = self.socket.makefile("rb")
        self.output = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        self.stream = -1
        self.send(SETTINGS, struct.pack(">HI", INITIAL_WINDOW_SIZE, 1 << 30))
        self.settings = dict(struct.iter_unpack(">HI", self.expect(SETTINGS)))
        self.send(SETTINGS, b"", ACK)
        self.flush()

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()

    def send(self, kind, payload, flags=0, stream=0):
        self.output += len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload

    def flush(self):
        self.socket.sendall(self.output)
        self.output = b""

    def frames(self):
        """Flushes, and yields (type, flags, payload) until the server closes the connection."""
        self.flush()
        while head := self.input.read(9):
            yield head[3], head[4], self.input.read(int.from_bytes(head[:3], "big"))

    def expect(self, wanted, wanted_flags=0):
        for kind, flags, payload in self.frames():
            if kind == wanted and flags & wanted_flags == wanted_flags:
                return payload
            assert kind != GOAWAY, f"GOAWAY: {payload[8:]}"
        raise AssertionError("the server closed the connection")

    def get(self, key):
        self.stream += 2
        fields = {":method": "POST", ":scheme": "http", ":authority": "test", ":path": "/" + RANGE,
                  "content-type": "application/grpc"}
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items())
        self.send(HEADERS, block.encode(), END_HEADERS, self.stream)
        self.send(DATA, struct.pack(">BI", 0, len(message(key))) + message(key), END_STREAM, self.stream)


def put_large(address, size):
    length = bytes([size & 127 | 128, size >> 7 & 127 | 128, size >> 14])
    with caller(address) as call:
        call(PUT, message(b"large") + b"\x12" + length + bytes(size)).result()


def post(address, path, body, *options):
    """Returns the status and the body."""
    done = subprocess.run(["curl", "-sS", "--noproxy", "*", "-w", "%{http_code}", "-d", json.dumps(body), *options,
                           f"http://{address}/v3/{path}"], capture_output=True, text=True, timeout=60, check=True)
    return int(done.stdout[-3:]), done.stdout[:-3]


def only_silent_clients_are_disconnected(cluster):
    def check(node):
        with Http2(node.client) as silent, Http2(node.client) as answering:
            for _ in range(2):
                answering.send(PING, answering.expect(PING), ACK)
            assert PING in [kind for kind, _, _ in silent.frames()]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(check, cluster.nodes()))


def frequent_pings_are_allowed(address):
    with Http2(address) as client:
        for _ in range(20):
            client.send(PING, PLAIN_PING)
            client.expect(PING, ACK)


def the_stream_limit_is_announced(address):
    with Http2(address) as client:
        assert client.settings[MAX_CONCURRENT_STREAMS] == 7, client.settings


def the_gateway_is_off(address):
    for version in ("--http1.1", "--http2-prior-knowledge"):
        status, text = post(address, "kv/put", {"key": "b2Zm"}, version)
        assert status == 404 and "--enable-grpc-gateway" in text, (version, status, text)
    try:
        websocket.create_connection(f"ws://{address}/v3/watch", timeout=harness.WAIT_S).close()
        raise AssertionError("a WebSocket was accepted")
    except websocket.WebSocketBadStatusException as error:
        assert error.status_code == 404, error
    assert [harness.http_get(address, path)[0] for path in ("/version", "/health", "/metrics")] == [200] * 3
    with caller(address) as call:
        assert b"off" not in call(RANGE, message(b"off")).result()


def logs_go_to_every_output(cluster, path):
    eventually(lambda: all("cannot open" in cluster.last_lines(node.name, 1000) for node in cluster.nodes()))
    kept, *lines = path.read_text(encoding="utf-8").splitlines()
    assert kept == "kept" and lines
    for node in cluster.nodes():
        assert set(lines) & set(cluster.log_text(node.name).splitlines())


def probes_are_not_too_many_pings(address):
    with Http2(address) as client:
        for _ in range(10):
            client.get(b"missing")
            client.expect(HEADERS, END_STREAM)
            client.send(PING, GO_PROBE)
        for _ in range(4):
            client.send(PING, PLAIN_PING)
        assert client.expect(GOAWAY).endswith(b"too_many_pings")


def round_trips_of_a_large_read(address, probe):
    """Reads with grpc-go's rule for the window: it becomes twice the bytes that arrived while a probe was unanswered,
    if those filled two thirds of it. The client replies only when the window is used up, so the count is exact."""
    with Http2(address) as client:
        client.get(b"missing")
        sample = len(client.expect(DATA))
        client.expect(HEADERS, END_STREAM)
        client.send(PING, probe)
        client.get(b"large")
        window, credit, probing, received = 65535, 65535 - sample, True, 0
        for round_trips in range(1, 100):
            for kind, flags, payload in client.frames():
                if kind == PING:
                    probing = False
                    window = 2 * sample if sample >= 0.66 * window else window
                elif kind == DATA:
                    if not probing:
                        client.send(PING, probe)
                        probing, sample = True, 0
                    sample, credit, received = sample + len(payload), credit - len(payload), received + len(payload)
                    if received > LARGE:
                        return round_trips
                    if credit == 0:
                        break
            client.send(WINDOW_UPDATE, struct.pack(">I", window))
            credit = window
    raise AssertionError(f"only {received} bytes arrived")


def probes_cost_a_large_read_no_round_trips(address):
    put_large(address, LARGE)
    counts = [round_trips_of_a_large_read(address, probe) for probe in (GO_PROBE, PLAIN_PING)]
    assert counts[0] == counts[1] <= 8, f"{counts[0]} round trips, and {counts[1]} if every PING is answered at once"


def the_cookie_logs_in_unless_cross_site(cluster):
    def read(node, cookie, **options):
        with contextlib.closing(websocket.create_connection(
                f"ws://{node.client}/v3/kv/range", timeout=harness.WAIT_S, cookie=cookie, **options)) as stream:
            stream.send('{"key": "aw=="}')
            return json.loads(stream.recv()).get("message", "served")

    voter, learner, proxy = (cluster.node(name) for name in ("v1", "l1", "p1"))
    assert read(voter, "token=of-another-application") == "served"
    root = {"name": "root", "password": "secret"}
    for path, body in (("user/add", root), ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        assert post(voter.client, "auth/" + path, body)[0] == 200
    token = json.loads(post(voter.client, "auth/authenticate", root)[1])["token"]
    for node in (voter, proxy):
        assert read(node, f"csrftoken=x; token={token}; token=y", suppress_origin=True) == "served"
        assert read(node, f'token="{token}"', origin=f"http://{node.client}") == "served"
        assert read(node, "token=old", subprotocols=["Bearer", token]) == "served"
        assert "invalid auth token" in read(node, "token=old")
        assert "user name is empty" in read(node, f"token={token}", origin="http://localhost:3000")
    for node, status in ((voter, 403), (proxy, 200)):
        assert post(node.client, "auth/authenticate", root, "-H", "Origin: https://ui.test")[0] == status
    assert read(learner, f"token={token}", origin="https://ui.test") == "served"
    assert "user name is empty" in post(voter.client, "kv/range", {"key": "aw=="}, "-b", f"token={token}")[1]


def sizes_take_units_everywhere():
    client, peer = free_address(), free_address()
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "voter.yml").write_text(
            f"listen-client-urls: http://{client}\nlisten-peer-urls: http://{peer}\nquota-backend-bytes: 8GiB\n"
            "max-request-bytes: 0.5 MiB\nmemory-budget: 256Mi\nvalue-cache-bytes: 100MB\n", encoding="utf-8")
        with subprocess.Popen([program("voter"), "--config-file=voter.yml"], cwd=folder,
                              stderr=subprocess.DEVNULL) as voter:
            try:
                eventually(lambda: voter.poll() is not None or harness.http_get(client, "/health")[0] == 200)
                assert voter.poll() is None, "the voter refused its file"
                assert Scrape(client).sum("etcd_server_quota_backend_bytes") == 8 << 30
                put_large(client, 520_000)
                try:
                    put_large(client, 530_000)
                    raise AssertionError("a write above the limit was accepted")
                except grpc.RpcError as error:
                    assert "too large" in error.details(), error
            finally:
                voter.terminate()
    # The proxy gets as far as the flag that is missing.
    done = subprocess.run([program("proxy")], env={"COPPICE_WATCH_BUFFER_BYTES": "1GiB"}, capture_output=True,
                          text=True, timeout=60, check=False)
    assert "--upstream is required" in done.stderr, done.stderr


def program(role):
    return os.path.abspath(os.path.join(harness.BIN_DIR, f"coppice-{role}"))


def help_is_grouped(role):
    text = subprocess.run([program(role), "--help"], capture_output=True, text=True, timeout=60, check=True).stdout
    sections = {title: re.findall(r"^  (?:-h,)?(--[\w-]+)", body, re.M)
                for title, body in re.findall(r"^([\w ]+):\n((?:  .*\n)+)", text, re.M)}
    assert next(iter(sections)) == "Common flags", list(sections)
    own = "--initial-cluster" if role == "voter" else "--upstream"
    assert {"--name", "--listen-client-urls", "--help", own} <= set(sections["Common flags"]), sections
    assert {"--cert-file", "--peer-crl-file", "--cipher-suites", "--tls-min-version"} <= set(sections["TLS"]), sections


def run_on_every_tier(results, cluster, *cases):
    for node in cluster.nodes():
        for case in cases:
            results.case(f"{node.name} {case.__name__}", case, node.client)


def main():
    os.environ["no_proxy"] = harness.HOST
    results = harness.Results()
    with tempfile.TemporaryDirectory() as folder:
        log = pathlib.Path(folder, "all.log")
        log.write_text("kept\n", encoding="utf-8")
        flags = ["--grpc-keepalive-min-time=1ns", "--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=4s",
                 "--max-concurrent-streams=7", "--enable-grpc-gateway=false",
                 f"--log-outputs={log},{folder}/missing/log"]
        with harness.coppice(1, 1, 1, extra=dict.fromkeys(ROLES, flags)) as cluster:
            results.case("only silent clients are disconnected", only_silent_clients_are_disconnected, cluster)
            results.case("logs go to every output", logs_go_to_every_output, cluster, log)
            run_on_every_tier(results, cluster, frequent_pings_are_allowed, the_stream_limit_is_announced,
                              the_gateway_is_off)
    flags = ["--grpc-keepalive-min-time=1h", "--bcrypt-cost=4"]
    extra = {"voter": flags, "learner": flags + ["--cors=https://ui.test"], "proxy": flags + ["--cors=*"]}
    with harness.coppice(1, 1, 1, extra=extra) as cluster:
        run_on_every_tier(results, cluster, probes_are_not_too_many_pings, probes_cost_a_large_read_no_round_trips)
        results.case("the cookie logs in unless cross-site", the_cookie_logs_in_unless_cross_site, cluster)
    results.case("sizes take units everywhere", sizes_take_units_everywhere)
    for role in ROLES:
        results.case(f"{role} help is grouped", help_is_grouped, role)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
