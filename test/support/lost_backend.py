"""A proxy loses its only backend while clients are in the middle of a large list. For /usr/bin/python3."""

import concurrent.futures
import contextlib
import select
import socket
import socketserver
import threading

from cluster.ctl import Tool
from cluster.gateway import b64
from support import harness, http2, stubs

KEYS, VALUE_BYTES = 40, 1_000_000  # more than the buffers on the way hold
GO_KEYS = 25  # few enough for the proxy to gather them
PAUSE_AFTER_BYTES = 100_000
PATIENCE_S = 120
ALL = {"key": b64("list/"), "range_end": b64("list0")}


@contextlib.contextmanager
def filled_cluster():
    with harness.coppice(1, 0, 1, {"proxy": ["--memory-limit=256MiB"]}) as cluster:
        puts = (http2.field(1, b"list/%d" % number) + http2.field(2, b"x" * VALUE_BYTES) for number in range(KEYS))
        assert http2.call_all(cluster.node("v1").client, b"/etcdserverpb.KV/Put", puts, at_once=2) == KEYS
        yield cluster


@contextlib.contextmanager
def pausing_relay(endpoint, resume):
    """Yields an address that leads to `endpoint`, and an event: a response has begun, and waits for `resume`."""
    paused = threading.Event()

    def relay(client, *_):
        with contextlib.suppress(OSError), socket.create_connection(endpoint.split(":")) as server:
            received = 0
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                (server if source is client else client).sendall(data)
                received += len(data)
                if received > PAUSE_AFTER_BYTES:
                    paused.set()
                    resume.wait()

    with socketserver.ThreadingTCPServer((harness.HOST, 0), relay) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, args=(0.02,)).start()
        try:
            yield "%s:%d" % listener.server_address, paused
        finally:
            resume.set()
            listener.shutdown()


def python_gets_unavailable(endpoint):
    answer = stubs.call(endpoint, "Range", ALL, PATIENCE_S)
    assert isinstance(answer, tuple), "the list was not interrupted"
    assert answer[0] == "UNAVAILABLE" and "RST_STREAM" not in answer[1], answer


def go_gets_the_list(endpoint):
    """etcd's client retries a read only after Unavailable."""
    done = Tool("etcdctl", wait_s=PATIENCE_S).run(endpoint, "get", "--prefix", "list/", "--print-value-only",
                                                  f"--limit={GO_KEYS}")
    assert done.returncode == 0, done.stderr[-200:]
    assert done.stdout.split() == ["x" * VALUE_BYTES] * GO_KEYS


def check(cluster, endpoint):
    """`endpoint` is the proxy of a filled_cluster(), or a load balancer in front of it."""
    resume, calls = threading.Event(), []
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        for client in (python_gets_unavailable, go_gets_the_list):
            address, paused = stack.enter_context(pausing_relay(endpoint, resume))
            calls.append(pool.submit(client, address))
            assert paused.wait(PATIENCE_S)
        cluster.kill("v1")
        cluster.start("v1")
        cluster.wait_ready(["v1", "p1"])
        resume.set()
        errors = [call.exception() for call in calls if call.exception()]
    assert not errors, errors
