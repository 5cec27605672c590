#!/usr/bin/env python3
"""An overloaded node serves keep-alives, then clients, then newcomers, and spends nothing on callers that have left.
Failpoints slow the node down, so no case depends on the machine's speed."""

import contextlib
import http.client
import os
import signal
import socket
import ssl
import sys
import threading
import time

import harness
from cluster import gateway
from cluster.gateway import b64
from harness import eventually
from support import failpoints, http2

LEASE = 7
NAMES_LEASE = bytes([0x08, LEASE])  # a keep-alive or a revocation
ONE_THREAD = {"voter": ["--threads=1", "--bcrypt-cost=4"], "proxy": ["--threads=1"]}


@contextlib.contextmanager
def voter_and_proxy(tls=False):
    with harness.coppice(1, 0, 1, ONE_THREAD, started=["v1"], ready=False, tls=tls) as cluster:
        cluster.stop(["v1"])
        failpoints.start_all(cluster)
        with contextlib.ExitStack() as sockets:
            yield cluster, sockets


def metric(cluster, name, of):
    return cluster.scrape(name).sum(of)


def call(cluster, method, body):
    reply = gateway.request(cluster.node("v1").client, "/v3/" + method, body)
    assert reply.status == 200, reply.text
    return reply.json()


def callers(cluster, sockets, count, name="p1"):
    """Connections that have each finished a call."""
    made = [sockets.enter_context(contextlib.closing(http2.Caller(cluster.node(name).client))) for _ in range(count)]
    for caller in made:
        caller.connection.call(1, b"/etcdserverpb.KV/Range", http2.field(1, b"k"))
        eventually(lambda caller=caller: caller.listen(1), 20, 0)
    return made


@contextlib.contextmanager
def into_an_overloaded_proxy(cluster):
    """What the block sends arrives together, at a loop that then takes 50 ms for each client."""
    os.kill(cluster.require_pid("p1"), signal.SIGSTOP)
    try:
        failpoints.arm(cluster, "p1", "client.read delay=50")
        yield
    finally:
        os.kill(cluster.require_pid("p1"), signal.SIGCONT)


def a_keep_alive_passes_a_backlog_of_reads():
    with voter_and_proxy() as (cluster, sockets):
        call(cluster, "lease/grant", {"ID": LEASE, "TTL": 600})
        holder, *readers = callers(cluster, sockets, 61)

        def renew():
            holder.tail = b""
            holder.data(3, http2.message(NAMES_LEASE))

        def await_renewal():
            eventually(lambda: holder.listen(1) or bytes([0x10, LEASE, 0x18]) in holder.tail, 30, 0)

        holder.open(3, b"/etcdserverpb.Lease/LeaseKeepAlive")
        for _ in range(2):
            renew()
            await_renewal()
        with into_an_overloaded_proxy(cluster):
            for reader in readers:
                reader.connection.call(3, b"/etcdserverpb.KV/Range", http2.field(1, b"k"))
            renew()
        await_renewal()
        answered = sum(bool(reader.listen(0)) for reader in readers)
        failpoints.arm(cluster, "p1", "")
        assert answered < len(readers) // 2, f"{answered} reads went first"


def of_clients_that_have_left_only_a_revocation_runs():
    with voter_and_proxy() as (cluster, sockets):
        call(cluster, "lease/grant", {"ID": LEASE, "TTL": 600})
        *writers, revoker = callers(cluster, sockets, 21)
        with into_an_overloaded_proxy(cluster):
            for i, writer in enumerate(writers):
                writer.connection.call(3, b"/etcdserverpb.KV/Put", http2.field(1, b"late/%d" % i))
                writer.socket.shutdown(socket.SHUT_WR)
            revoker.connection.call(3, b"/etcdserverpb.Lease/LeaseRevoke", NAMES_LEASE)
            revoker.connection.send(http2.frame(http2.RST_STREAM, 0, 3, bytes([0, 0, 0, 8])))
            revoker.socket.shutdown(socket.SHUT_WR)
        eventually(lambda: not call(cluster, "lease/leases", {}).get("leases"), 30)
        failpoints.arm(cluster, "p1", "")
        written = call(cluster, "kv/range", {"key": b64("late/"), "range_end": b64("late0")}).get("kvs", [])
        # The first turns cannot know yet that the loop is behind.
        assert len(written) < len(writers) // 2, written


def a_revocation_runs_if_the_connection_closes_behind_its_cancellation():
    with voter_and_proxy() as (cluster, sockets):
        for lease, name in enumerate(("p1", "v1"), 1):
            call(cluster, "lease/grant", {"ID": lease, "TTL": 600})
            revoker, = callers(cluster, sockets, 1, name)
            cluster.signal(name, signal.SIGSTOP)
            revoker.connection.call(3, b"/etcdserverpb.Lease/LeaseRevoke", bytes([0x08, lease]))
            revoker.connection.send(http2.frame(http2.RST_STREAM, 0, 3, bytes([0, 0, 0, 8])))
            revoker.socket.shutdown(socket.SHUT_WR)
            cluster.signal(name, signal.SIGCONT)
            eventually(lambda: not call(cluster, "lease/leases", {}).get("leases"), 30)


def client_context(cluster):
    files = dict(flag[2:].split("=", 1) for flag in cluster.client_flags())
    context = ssl.create_default_context(cafile=files["cacert"])
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(files["cert"], files["key"])
    return context


def client_hello(context):
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def handshakes_queue_behind_established_clients_and_abandoned_ones_are_dropped():
    with voter_and_proxy(tls=True) as (cluster, sockets):
        context = client_context(cluster)
        host, port = cluster.node("p1").client.rsplit(":", 1)

        def read(connection):
            connection.request("POST", "/v3/kv/range", b'{"key":"aw=="}')
            assert b"header" in connection.getresponse().read()

        def connect():
            return sockets.enter_context(contextlib.closing(
                http.client.HTTPSConnection(host, int(port), context=context, timeout=30)))

        established = connect()
        read(established)
        failpoints.arm(cluster, "p1", "worker.handshakes delay=1000")
        hello = client_hello(context)
        crowd = [sockets.enter_context(socket.create_connection((host, int(port)))) for _ in range(500)]
        for newcomer in crowd:
            newcomer.sendall(hello)
        status_page = cluster.node("v1").metrics
        eventually(lambda: "Limited by TLS handshakes at p1" in gateway.request(status_page, "/ui/data", {}).text)
        read(established)
        assert metric(cluster, "p1", "coppice_handshakes_waiting") >= 250
        for newcomer in crowd:
            newcomer.close()
        failpoints.arm(cluster, "p1", "")
        read(connect())
        assert metric(cluster, "p1", "coppice_handshakes_waiting") == 0
        assert metric(cluster, "p1", "coppice_handshakes_abandoned_total") >= 250


def enable_auth(cluster):
    call(cluster, "auth/user/add", {"name": "root", "password": "secret"})
    call(cluster, "auth/user/grant", {"user": "root", "role": "root"})
    call(cluster, "auth/enable", {})


def logins_queue_and_abandoned_ones_are_dropped():
    with voter_and_proxy() as (cluster, sockets):
        enable_auth(cluster)
        failpoints.arm(cluster, "v1", "worker.passwords delay=1000")
        guesser = sockets.enter_context(contextlib.closing(http2.Connection(cluster.node("v1").client)))
        for i in range(200):
            guesser.call(2 * i + 1, b"/etcdserverpb.Auth/Authenticate",
                         http2.field(1, b"root") + http2.field(2, b"guess %d" % i))
        eventually(lambda: metric(cluster, "v1", "coppice_logins_waiting") >= 100)
        guesser.close()
        failpoints.arm(cluster, "v1", "")
        assert call(cluster, "auth/authenticate", {"name": "root", "password": "secret"})["token"]
        eventually(lambda: metric(cluster, "v1", "coppice_logins_abandoned_total") >= 100)


def post(connection, path, body):
    """Returns whether the request succeeds within the connection's timeout."""
    with contextlib.closing(connection), contextlib.suppress(OSError):
        connection.request("POST", path, body)
        return connection.getresponse().status == 200
    return False


@contextlib.contextmanager
def impatient_crowd(attempt, size=100, timeout_s=1.5):
    """Each client calls attempt(number, timeout_s) once per timeout, and they are spread evenly."""
    over = threading.Event()

    def repeat(number):
        due = time.monotonic() + timeout_s * number / size
        while not over.wait(due - time.monotonic()):
            attempt(number, timeout_s)
            due += timeout_s

    crowd = [threading.Thread(target=repeat, args=(number,)) for number in range(size)]
    for client in crowd:
        client.start()
    try:
        yield
    finally:
        over.set()
        for client in crowd:
            client.join()


def patient_logins_pass_an_impatient_crowd():
    with voter_and_proxy() as (cluster, _):
        enable_auth(cluster)

        def login(password, timeout_s):
            return post(http.client.HTTPConnection(cluster.node("v1").client, timeout=timeout_s),
                        "/v3/auth/authenticate", '{"name":"root","password":"%s"}' % password)

        failpoints.arm(cluster, "v1", "worker.passwords delay=400")
        with impatient_crowd(lambda number, timeout_s: login(f"old{number}", timeout_s)):
            eventually(lambda: metric(cluster, "v1", "coppice_logins_abandoned_total") >= 50, 30)
            assert all(login("secret", 6) for _ in range(3))


def patient_and_impatient_handshakes_both_succeed_under_overload():
    with voter_and_proxy(tls=True) as (cluster, _):
        context, port = client_context(cluster), cluster.node("p1").client
        served = []

        def read(timeout_s):
            return post(http.client.HTTPSConnection(port, context=context, timeout=timeout_s), "/v3/kv/range",
                        '{"key":"aw=="}')

        failpoints.arm(cluster, "p1", "worker.handshakes delay=200")
        with impatient_crowd(lambda _, timeout_s: served.append(read(timeout_s))):
            eventually(lambda: metric(cluster, "p1", "coppice_handshakes_abandoned_total") >= 50, 30)
            served.clear()
            assert all(read(10) for _ in range(3))
            eventually(lambda: sum(served) >= 3, 30)


def main():
    results = harness.Results()
    results.each([a_keep_alive_passes_a_backlog_of_reads, of_clients_that_have_left_only_a_revocation_runs,
                  a_revocation_runs_if_the_connection_closes_behind_its_cancellation,
                  handshakes_queue_behind_established_clients_and_abandoned_ones_are_dropped,
                  logins_queue_and_abandoned_ones_are_dropped, patient_logins_pass_an_impatient_crowd,
                  patient_and_impatient_handshakes_both_succeed_under_overload])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
