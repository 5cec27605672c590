#!/usr/bin/python3
"""A call fails while its client has part of a message. nginx.py and haproxy.py repeat this behind load balancers."""

import contextlib
import signal
import struct

import harness
from support import http2, lost_backend, stubs
from support.http2 import field, frame


class Stream:
    """Stream is a call whose response arrives only as far as `read` allows."""

    def __init__(self, address, path, request):
        self.connection = http2.Connection(address, window=0)
        self.connection.socket.settimeout(harness.WAIT_S)
        self.connection.call(1, path, request)
        self.data, self.unread, self.ended = bytearray(), b"", False

    def read(self, size):
        goal = len(self.data) + size
        self.connection.send(*(frame(http2.WINDOW_UPDATE, 0, each, struct.pack(">I", size)) for each in (0, 1)))
        while len(self.data) < goal and not self.ended:
            more = self.connection.socket.recv(1 << 20)
            assert more, "the connection was closed"
            frames, self.unread = http2.frames_in(self.unread + more)
            for kind, flags, _, payload in frames:
                self.data += payload if kind == http2.DATA else b""
                self.ended |= kind == http2.HEADERS and bool(flags & http2.END_STREAM)

    def begin_message(self):
        """Returns its size."""
        self.read(5)
        return int.from_bytes(self.data[-4:], "big")

    def ends_after(self, size):
        expected = len(self.data) + size
        self.read(1 << 30)
        assert len(self.data) == expected, f"{len(self.data)} bytes before the trailers, not {expected}"

    def close(self):
        self.connection.close()


def a_proxy_loses_its_backend(cluster):
    lost_backend.check(cluster, cluster.node("p1").client)


def a_compacted_range_stream_completes_its_message(cluster):
    for number in range(11):  # one more than the first page
        harness.etcdctl(cluster.node("v1").client, "put", f"page/{number}", stdin="x" * 50_000)
    for node in cluster.nodes():
        request = field(1, b"page/") + field(2, b"page0")
        with contextlib.closing(Stream(node.client, b"/etcdserverpb.KV/RangeStream", request)) as stream:
            size = stream.begin_message()
            revision = harness.etcdctl.json(node.client, "put", "k", "v")["header"]["revision"]
            assert stubs.call(node.client, "Compact", {"revision": revision}) == {}
            stream.read(size - 1000)
            harness.eventually(lambda: cluster.scrape(node.name).count(
                "grpc_server_handled_total", grpc_method="RangeStream", grpc_code="OutOfRange"))
            stream.ends_after(1000)


def a_watch_completes_its_event_at_shutdown(cluster):
    proxy = cluster.node("p1").client
    with_previous_values = field(1, field(1, b"list/1") + field(2, b"list/2") + bytes([6 << 3, 1]))
    with contextlib.closing(Stream(proxy, b"/etcdserverpb.Watch/Watch", with_previous_values)) as stream:
        stream.read(stream.begin_message())
        harness.etcdctl(proxy, "del", "--prefix", "list/1")
        size = stream.begin_message()
        cluster.signal("p1", signal.SIGTERM)
        harness.eventually(lambda: harness.http_get(proxy, "/version")[0] == 0)
        stream.ends_after(size)


def main():
    results = harness.Results()
    with lost_backend.filled_cluster() as cluster:
        results.each((a_proxy_loses_its_backend, a_compacted_range_stream_completes_its_message,
                      a_watch_completes_its_event_at_shutdown), cluster)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
