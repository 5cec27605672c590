#!/usr/bin/python3
"""A large response reaches a slow reader although its connection is ending."""

import concurrent.futures
import signal
import socket
import ssl
import struct
import sys
import time

import harness
from cluster import gateway
from support import http2

VALUES, VALUE_BYTES = 6, 1 << 20
READ_S = 3
LAST_STREAM = (1 << 30) + 1  # the server answers it with a GOAWAY, as when it rebalances


def context(cluster, protocol):
    if not cluster.authority:
        return None
    tls = ssl.create_default_context(cafile=cluster.authority.path("ca.pem"))
    tls.load_cert_chain(*cluster.authority.certify("client"))
    tls.set_alpn_protocols([protocol])
    return tls


def connect(node, tls):
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    connection.settimeout(harness.WAIT_S)
    connection.connect((node.host, node.client_port))
    return tls.wrap_socket(connection, server_hostname=node.host) if tls else connection


def slowly(connection, size):
    """Yields what arrives, at a rate at which `size` bytes take READ_S."""
    due = time.monotonic()
    while data := connection.recv(1 << 16):
        yield data
        due += READ_S * len(data) / size
        time.sleep(max(0, due - time.monotonic()))


def read_grpc(node, tls, stream=1):
    """Like read_http1, this yields once the response has begun, and then reads the rest."""
    def window_update(size):
        return http2.frame(http2.WINDOW_UPDATE, 0, 0, struct.pack(">I", size))

    with connect(node, tls) as connection:
        connection.sendall(b"".join([
            http2.PREFACE, http2.frame(http2.SETTINGS, 0, 0, struct.pack(">HI", 4, 16 << 20)), window_update(16 << 20),
            http2.frame(http2.HEADERS, http2.END_HEADERS, stream, http2.call_headers(b"/etcdserverpb.KV/Range")),
            http2.frame(http2.DATA, http2.END_STREAM, stream,
                        http2.message(http2.field(1, b"a") + http2.field(2, b"b")))]))
        unread, size = b"", 0
        for data in slowly(connection, VALUES * VALUE_BYTES):
            frames, unread = http2.frames_in(unread + data)
            for kind, flags, _, payload in frames:
                if kind == http2.PING:
                    connection.sendall(http2.frame(http2.PING, http2.ACK, 0, payload))
                elif kind == http2.DATA and payload:
                    size += len(payload)
                    connection.sendall(window_update(len(payload)))
                elif kind == http2.HEADERS and not flags & http2.END_STREAM:
                    yield
                elif kind == http2.HEADERS and size > VALUES * VALUE_BYTES:
                    return
        raise AssertionError(f"the response ended after {size} bytes")


def read_http1(node, tls):
    body = b'{"key": "YQ==", "range_end": "Yg=="}'
    with connect(node, tls) as connection:
        connection.sendall(b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
                           % (len(body), body))
        assert connection.recv(12) == b"HTTP/1.1 200"
        yield
        time.sleep(2.2)
        response = b"".join(slowly(connection, 4 * VALUES * VALUE_BYTES))
        assert b'"count":"%d"' % VALUES in response[-100:], f"the response ended after {len(response)} bytes"


def finishes_after_goaway(cluster, node):
    list(read_grpc(node, context(cluster, "h2"), LAST_STREAM))


def finishes_after_sigterm(cluster, node):
    readers = [read_http1(node, context(cluster, "http/1.1")), read_grpc(node, context(cluster, "h2"))]
    for reader in readers:
        next(reader)
    cluster.signal(node.name, signal.SIGTERM)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        errors = [read.exception() for read in [pool.submit(list, reader) for reader in readers]]
    assert not any(errors), f"HTTP/1 and gRPC: {errors}"
    harness.eventually(lambda: cluster.pid(node.name) is None)


def main():
    results = harness.Results()
    for tls in (False, True):
        with harness.coppice(1, int(not tls), 1, tls=tls) as cluster:
            for number in range(VALUES):
                put = {"key": gateway.b64(f"a{number}"), "value": gateway.b64(bytes(VALUE_BYTES))}
                gateway.call(cluster.node("v1").client, "kv/put", put, tls=context(cluster, "http/1.1"))
            how = "with TLS" if tls else "without TLS"
            results.case(f"GOAWAY, {how}", finishes_after_goaway, cluster, cluster.node("p1"))
            for node in reversed(cluster.nodes()):
                results.case(f"SIGTERM to a {node.role}, {how}", finishes_after_sigterm, cluster, node)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
