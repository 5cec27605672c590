#!/usr/bin/python3
"""Runs clients through Debian's nginx, with the configurations of docs/reference/load-balancers.md.

  nginx.py          the quick cases; for idle streams, nginx's default timeouts are shortened
  nginx.py long     planned stops, and streams that are idle for longer than the real default of a minute
"""

import contextlib
import os
import queue
import re
import select
import shutil
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import grpc

import harness
from harness import etcdctl
from support import commands, lost_backend, network, stubs
from support.docs_pages import Page
from support.etcdctl_load import BACK_S, WRITERS, Clients, requests

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
# The timeouts that cut a silent stream by default, by the block in which they can be given another default.
IDLE_TIMEOUTS = {"stream": ["proxy_timeout"], "http": ["client_body_timeout", "grpc_read_timeout"]}
LEASE_S = 15
TEMPORARY_FOLDERS = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]


def replaced(text, old, new):
    assert text.count(old) == 1, f"the recipe has `{old}` {text.count(old)} times"
    return text.replace(old, new)


class Nginx:
    """Nginx runs a recipe with other addresses and files until the `with` block ends."""

    def __init__(self, recipe, backends):
        self.endpoint = f"{harness.HOST}:{harness.free_port()}"
        self.folder = Path(tempfile.mkdtemp(prefix="nginx-e2e-"))
        self.log = self.folder / "error.log"
        text = replaced(recipe, "listen 2379", f"listen {self.endpoint}")
        for number, backend in enumerate(backends, 1):
            text = replaced(text, f"10.0.2.{number}:2379", backend)
        text = replaced(text, "/run/nginx.pid", f"{self.folder}/pid")
        text = replaced(text, "/var/log/nginx/error.log", f"{self.log} notice")
        text = replaced(text, "worker_processes auto", "worker_processes 2")
        text = replaced(text, "user www-data;", "")
        folders = "".join(f"{name}_temp_path {self.folder}/{name};" for name in TEMPORARY_FOLDERS)
        self.config = self.folder / "nginx.conf"
        self.config.write_text(text.replace("http {", "http {" + folders), encoding="utf-8")

    def __enter__(self):
        self.process = subprocess.Popen([NGINX, "-c", self.config, "-g", "daemon off;"], stdin=subprocess.DEVNULL)
        try:
            harness.eventually(lambda: self.process.poll() is not None or self.logged("start worker processes"))
            assert self.process.poll() is None, "nginx refused the configuration"
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, error=None, *_):
        self.process.terminate()
        self.process.wait()
        if error and self.log.exists():
            for line in re.findall(r".*\[(?:warn|error|crit|alert|emerg)\].*", self.log.read_text())[-10:]:
                print("    ", line)
        shutil.rmtree(self.folder)

    def logged(self, text):
        return self.log.read_text(encoding="utf-8").count(text) if self.log.exists() else 0

    def reload(self, old, new):
        """Edits the configuration, and returns once the old workers have stopped accepting connections."""
        self.config.write_text(replaced(self.config.read_text(encoding="utf-8"), old, new), encoding="utf-8")
        before = self.logged("gracefully shutting down")
        self.process.send_signal(signal.SIGHUP)
        harness.eventually(lambda: self.logged("gracefully shutting down") == before + 2)


class Stream:
    """Stream is one bidirectional call. Unlike etcdctl it does not reconnect, so a cut shows as an error."""

    def __init__(self, channel, service, rpc):
        path, _, self.request_class, answer_class = stubs.METHODS[service, rpc]
        self.requests = queue.SimpleQueue()
        method = channel.stream_stream(path, self.request_class.SerializeToString, answer_class.FromString)
        self.answers = method(iter(self.requests.get, None), timeout=300)

    def ask(self, **fields):
        self.requests.put(self.request_class(**fields))
        return next(self.answers)

    def close(self):
        self.requests.put(None)
        self.answers.cancel()


def call(channel, service, rpc, metadata=(), **fields):
    """Returns the answer and its trailers."""
    path, _, request_class, answer_class = stubs.METHODS[service, rpc]
    method = channel.unary_unary(path, request_class.SerializeToString, answer_class.FromString)
    answer, ended = method.with_call(request_class(**fields), timeout=harness.WAIT_S, metadata=metadata)
    return answer, dict(ended.trailing_metadata())


def refusal(*arguments, **fields):
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code(), error.details()
    raise AssertionError("the call succeeded")


def large_messages(front):
    value = os.urandom(1_400_000)
    prefix = f"large/{front.endpoint}/".encode()
    keys = {"key": prefix, "range_end": prefix + b"~"}
    with stubs.channel(front.endpoint) as channel, contextlib.closing(Stream(channel, "Watch", "Watch")) as watch:
        assert watch.ask(create_request=keys).created
        for number in range(4):
            call(channel, "KV", "Put", key=prefix + b"%d" % number, value=value)
            assert [event.kv.value for event in next(watch.answers).events] == [value]
        assert [kv.value for kv in call(channel, "KV", "Range", **keys)[0].kvs] == [value] * 4
        assert refusal(channel, "KV", "Put", key=prefix, value=value + value[:200_000]) == (
            grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: request is too large")
        for number in range(40):  # The requests of one stream add up to more than 1 MiB.
            assert watch.ask(create_request={"key": b"%d" % number + value[:32_000]}).created


def metadata(front):
    bounded = [("coppice-consistency", "bounded"), ("coppice-max-staleness", "10s")]
    with stubs.channel(front.endpoint) as channel:
        revision = call(channel, "KV", "Put", key=b"colour", value=front.endpoint.encode())[0].header.revision
        answer, trailers = call(channel, "KV", "Range", [*bounded, ("coppice-min-revision", str(revision))],
                                key=b"colour")
        assert answer.kvs[0].value == front.endpoint.encode()
        assert trailers["coppice-served-consistency"] == "bounded" and trailers["coppice-served-by"], trailers
        code, why = refusal(channel, "KV", "Range", [("coppice-consistency", "eventual")], key=b"colour")
        assert code == grpc.StatusCode.INVALID_ARGUMENT and "coppice-consistency" in why, why


def idle_streams(recipe, backends, silence_s):
    """A watch and a keep-alive stream still work after a silence, and the lease has been renewed."""
    with Nginx(recipe, backends) as front, stubs.channel(front.endpoint) as channel, \
            contextlib.closing(Stream(channel, "Watch", "Watch")) as watch, \
            contextlib.closing(Stream(channel, "Lease", "LeaseKeepAlive")) as renewals:
        lease = call(channel, "Lease", "LeaseGrant", TTL=600)[0].ID
        assert watch.ask(create_request={"key": b"idle"}).created
        assert renewals.ask(ID=lease).TTL == 600
        time.sleep(silence_s)
        call(channel, "KV", "Put", key=b"idle", value=b"woken")
        assert next(watch.answers).events[0].kv.value == b"woken"
        assert renewals.ask(ID=lease).TTL == 600


def idle_streams_with_short_defaults(recipe, backends):
    for block, names in IDLE_TIMEOUTS.items():
        recipe = recipe.replace(f"\n{block} {{", f"\n{block} {{" + "".join(f"{name} 500ms;" for name in names))
    idle_streams(recipe, backends, 1)
    try:
        idle_streams(re.sub(r"\w+_timeout 24h;", "", recipe), backends, 2)
    except grpc.RpcError:
        return
    raise AssertionError("the streams survive without the recipe's timeouts, so this case shows nothing")


class Trap:
    """Trap relays connections to backends. It withholds the answer to the first request that contains `marker`, and
    closes that connection when `spring` is set. To nginx, the backend has died after applying the request."""

    def __init__(self, marker):
        self.marker = marker
        self.unused = threading.Lock()
        self.spring = threading.Event()

    def relay(self, client, backend):
        host, port = backend.split(":")
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server:
            sent = b""
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                (server if source is client else client).sendall(data)
                sent += data if source is client else b""
                if self.marker in sent and self.unused.acquire(blocking=False):
                    return self.withhold(client, server)

    def withhold(self, client, server):
        while not self.spring.is_set():
            if select.select([client], [], [], 0.02)[0]:  # The end of the request may come separately.
                server.sendall(client.recv(65536))

    @contextlib.contextmanager
    def before(self, backend):
        # Without SO_REUSEADDR, this server could not bind one of free_port()'s ports that is in TIME_WAIT.
        address = (harness.HOST, 0)
        with socketserver.ThreadingTCPServer(address, lambda client, *_: self.relay(client, backend)) as server:
            server.daemon_threads = True
            threading.Thread(target=server.serve_forever, args=(0.02,)).start()
            try:
                yield "%s:%d" % server.server_address
            finally:
                self.spring.set()
                server.shutdown()


def write_is_not_repeated(recipe, backends):
    key = f"once/{os.urandom(8).hex()}"
    trap = Trap(key.encode())

    def versions():
        return [kv["version"] for kv in etcdctl.json(backends[0], "get", key).get("kvs", [])]

    def spring_when_applied():
        harness.eventually(versions)
        trap.spring.set()

    with contextlib.ExitStack() as stack:
        front = stack.enter_context(Nginx(recipe, [stack.enter_context(trap.before(one)) for one in backends]))
        threading.Thread(target=spring_when_applied).start()
        put = etcdctl.run(front.endpoint, "put", key, "x")
        assert versions() == [1], f"the key's versions are {versions()}"
        assert put.returncode != 0 and "Unavailable" in put.stderr, put


@contextlib.contextmanager
def lease_stays_alive(endpoint):
    """Yields a lease's ID while etcdctl renews it. At the end, the same process must renew it once more."""
    lease = etcdctl.run(endpoint, "lease", "grant", str(LEASE_S)).stdout.split()[1]
    with tempfile.TemporaryFile("w+") as out, \
            etcdctl.start(endpoint, "lease", "keep-alive", lease, stdout=out, stderr=out) as process:
        def renewals():
            assert process.poll() is None, f"the keep-alive ended: {commands.written_to(out)}"
            return commands.written_to(out).count(f"TTL({LEASE_S})")
        try:
            harness.eventually(renewals)
            yield lease
            before = renewals()
            harness.eventually(lambda: renewals() > before)
        finally:
            process.kill()


def nodes_stop_in_turn(cluster, front, stop, failed_puts_max):
    """Each proxy is stopped and started again under puts, gets, a watch and a keep-alive."""
    with lease_stays_alive(front.endpoint) as lease, \
            contextlib.closing(Clients(front.endpoint, f"{lease}/")) as clients:
        with clients:
            for node in cluster.nodes("proxy"):
                clients.progressed()
                with stop(cluster, front, node):
                    clients.progressed()
                    cluster.start(node.name)
                    cluster.wait_ready([node.name])
            harness.eventually(lambda: requests(cluster, "p1") > 0, BACK_S, 0.2)  # nginx uses it again.
        clients.check(failed_puts_max)


@contextlib.contextmanager
def killed(cluster, _front, node):
    cluster.kill(node.name)
    yield


@contextlib.contextmanager
def drained(cluster, front, node):
    front.reload(node.client, f"{node.client} down")
    assert not cluster.stop([node.name]), f"{node.name} did not stop"
    yield
    front.reload(f"{node.client} down", node.client)


def proxy_protocol(nodes, recipe):
    """nginx connects from another address than its client, and the node sees the client's."""
    address = network.url()
    network.serves(nodes.start("voter", "v", listen_proxy_protocol_urls=address,
                               proxy_protocol_trusted_networks="127.0.0.2"))
    recipe = replaced(recipe, "proxy_pass coppice;", "proxy_pass coppice; proxy_protocol on; proxy_bind 127.0.0.2;")
    with Nginx(recipe, [address.split("://")[1]] * 3) as front:
        commands.serves(front.endpoint, "proxied")
        harness.eventually(lambda: etcdctl(front.endpoint, "put", "/seen/a", "b")
                           and "/seen/" in harness.coppicectl(front.endpoint, "top"))
        assert "127.0.0.2" not in harness.coppicectl(front.endpoint, "top")


def proxy_loses_its_backend(recipe):
    with lost_backend.filled_cluster() as cluster, Nginx(recipe, [cluster.node("p1").client] * 3) as front:
        lost_backend.check(cluster, front.endpoint)


def quick_cases(results, cluster, mode, recipe):
    backends = cluster.endpoints("proxy").split(",")
    if mode == "TCP":
        results.case("TCP: the PROXY protocol", network.run, proxy_protocol, recipe)
    results.case(f"{mode}: a proxy loses its backend during a list", proxy_loses_its_backend, recipe)
    results.case(f"{mode}: idle streams survive", idle_streams_with_short_defaults, recipe, backends)
    results.case(f"{mode}: an unanswered write is not repeated", write_is_not_repeated, recipe, backends)
    with Nginx(recipe, backends) as front:
        results.case(f"{mode}: put, get, txn, watch", commands.serves, front.endpoint, mode)
        results.case(f"{mode}: large messages", large_messages, front)
        results.case(f"{mode}: metadata, trailers and errors", metadata, front)
        results.case(f"{mode}: killed, only puts in flight fail", nodes_stop_in_turn, cluster, front, killed,
                     WRITERS * len(backends))


def long_cases(results, cluster, mode, recipe):
    backends = cluster.endpoints("proxy").split(",")
    with Nginx(recipe, backends) as front:
        results.case(f"{mode}: drained, no error", nodes_stop_in_turn, cluster, front, drained, 0)
    if mode == "gRPC":
        results.case(f"{mode}: streams survive 80 s of silence", idle_streams, recipe, backends, 80)


def main():
    if sys.argv[1:] not in ([], ["long"]):
        sys.exit(__doc__)
    if not NGINX:
        sys.exit("nginx is missing; deploy/setup.sh --all installs it")
    results = harness.Results()
    with harness.coppice(1, 0, 3) as cluster:
        for mode, recipe in zip(("TCP", "gRPC"), Page("docs/reference/load-balancers.md").code("nginx"), strict=True):
            (long_cases if sys.argv[1:] else quick_cases)(results, cluster, mode, recipe)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
