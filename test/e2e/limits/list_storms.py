#!/usr/bin/python3
"""Crowds of clients list at once. All get their answers, and no node exceeds its --memory-limit.

  test/e2e/limits/list_storms.py [long]     `long` runs the remaining kinds of lists instead
"""

import asyncio
import contextlib
import functools
import json
import os
import re
import signal
import ssl
import struct
import sys

import harness
from cluster.gateway import b64
from support import http2
from support.http2 import field, frame

LIMITS_MIB = {"v1": 160, "p1": 96}
LIST_BYTES = 1_000_000
WIDE = 1 << 30
PATIENCE_S = 120


def listing(number=0, prefix=b"a"):
    """A RangeRequest. Those with different numbers cannot be coalesced."""
    return field(1, prefix) + field(2, prefix + b"~%d" % number)


def newest_first(number=0, prefix=b"a"):
    return listing(number, prefix) + bytes([5 << 3, 2, 6 << 3, 3])


def transaction(number):
    return field(2, field(1, listing(number)))


@functools.cache
def tls_context(cluster, protocol):
    context = ssl.create_default_context(cafile=cluster.authority.path("ca.pem"))
    context.load_cert_chain(*cluster.authority.certify("client"))
    context.set_alpn_protocols([protocol])
    return context


async def connect(cluster, name, protocol, source="127.0.0.1"):
    context = tls_context(cluster, protocol) if cluster.authority else None
    return await asyncio.open_connection(*cluster.node(name).client.split(":"), ssl=context, local_addr=(source, 0))


class Call:
    """A gRPC call on its own connection. It takes nothing of the response before `finish`."""

    def __init__(self, streams):
        self.reader, self.writer = streams
        self.writer.write(http2.PREFACE + frame(http2.SETTINGS, 0, 0, struct.pack(">HI", 4, 0)))

    def start(self, rpc, request, deadline=True):
        head = http2.call_headers(b"/etcdserverpb.KV/" + rpc, [(b"grpc-timeout", b"%dS" % PATIENCE_S)] * deadline)
        self.writer.write(frame(http2.HEADERS, http2.END_HEADERS, 1, head)
                          + frame(http2.DATA, http2.END_STREAM, 1, http2.message(request)))

    def grant(self, size):
        self.writer.write(b"".join(frame(http2.WINDOW_UPDATE, 0, each, struct.pack(">I", size)) for each in (0, 1)))

    async def finish(self):
        """Returns the size of the response."""
        self.grant(WIDE)
        size = 0
        with contextlib.closing(self.writer):
            while True:
                head = await self.reader.readexactly(9)
                payload = await self.reader.readexactly(int.from_bytes(head[:3], "big"))
                size += len(payload) if head[3] == http2.DATA else 0
                if head[3] == http2.RST_STREAM or (head[3] == http2.HEADERS and head[4] & http2.END_STREAM):
                    return size


async def post(cluster, name, path, request):
    """Returns the streams of a gateway call."""
    reader, writer = await connect(cluster, name, "http/1.1")
    body = json.dumps(request).encode()
    writer.write(b"POST /v3/kv/%s HTTP/1.0\r\nGrpc-Timeout: 120S\r\nContent-Length: %d\r\n\r\n%s"
                 % (path, len(body), body))
    return reader, writer


async def response(streams):
    """Returns its start and its size."""
    with contextlib.closing(streams[1]):
        text = await streams[0].read()
    return text[:500], len(text)


def json_listing(prefix=b"a"):
    return {"key": b64(prefix), "range_end": b64(prefix + b"~")}


async def fill(cluster, prefix, count, size):
    for number in range(count):
        put = {"key": b64(b"%s%04d" % (prefix, number)), "value": b64(bytes(size))}
        text, _ = await response(await post(cluster, "v1", b"put", put))
        assert b" 200 " in text, text


async def start_all(cluster, name, rpc, requests):
    """The node finds all the requests at once."""
    calls = [Call(await connect(cluster, name, "h2")) for _ in requests]
    os.kill(cluster.require_pid(name), signal.SIGSTOP)
    try:
        for call, request in zip(calls, requests):
            call.start(rpc, request)
    finally:
        os.kill(cluster.require_pid(name), signal.SIGCONT)
    return calls


async def storm(cluster, name, rpc, requests):
    calls = await start_all(cluster, name, rpc, requests)
    await asyncio.sleep(0.7)
    sizes = await asyncio.gather(*(call.finish() for call in calls))
    failed = sum(size < LIST_BYTES for size in sizes)
    assert not failed, f"{failed} of {len(calls)} lists failed at {name}"


async def identical_lists_share_reads(cluster):
    await storm(cluster, "p1", b"Range", [listing()] * 400)
    reads = cluster.scrape("v1").sum("coppice_forwarded_requests_total")
    assert reads < 200, f"{reads} reads at the backend"


async def distinct_lists_fit_through_many_threads(cluster):
    await storm(cluster, "p1", b"Range", [listing(number) for number in range(600)])


async def lists_fit_with_tls(cluster):
    """The connections alone use up the proxy's budget."""
    for name in LIMITS_MIB:
        await storm(cluster, name, b"Range", [listing()] * 600)


async def sorted_lists_wait_for_memory(cluster):
    for name in LIMITS_MIB:
        await storm(cluster, name, b"Range", [newest_first(number) for number in range(150)])


async def transactions_fit(cluster):
    for name in LIMITS_MIB:
        await storm(cluster, name, b"Txn", [transaction(number) for number in range(300)])


async def range_streams_fit(cluster):
    for name in LIMITS_MIB:
        await storm(cluster, name, b"RangeStream", [listing(number) for number in range(400)])


async def a_range_stream_fits_when_its_values_grow(cluster):
    await fill(cluster, b"b0", 150, 1)
    await fill(cluster, b"b1", 45, LIST_BYTES)
    call, = await start_all(cluster, "p1", b"RangeStream", [listing(0, b"b")])
    assert await call.finish() > 45 * LIST_BYTES


async def json_lists_fit(cluster):
    for name in LIMITS_MIB:
        calls = [await post(cluster, name, b"range", json_listing()) for _ in range(200)]
        for text, size in await asyncio.gather(*map(response, calls)):
            assert size > LIST_BYTES, text


async def stopped_readers_give_way(cluster):
    for name in LIMITS_MIB:
        stopped = await start_all(cluster, name, b"Range", [listing(number) for number in range(300)])
        harness.eventually(lambda: cluster.scrape(name).sum("coppice_responses_waiting") > 0)
        await storm(cluster, name, b"Range", [listing()])
        assert cluster.scrape(name).sum("coppice_responses_waiting") > 100, "it waited for the backlog"
        harness.eventually(lambda: "stopped reading" in cluster.log_text(name))
        assert min(await asyncio.gather(*(call.finish() for call in stopped))) < LIST_BYTES


async def trickle(calls):
    """Each takes 20 KB/s."""
    while True:
        for call in calls:
            call.grant(5000)
        await asyncio.sleep(0.25)


async def slow_readers_delay_only_their_own_kind(cluster):
    for name in LIMITS_MIB:
        slow = await start_all(cluster, name, b"Range", [listing(number) for number in range(100)])
        reading = asyncio.create_task(trickle(slow))
        await asyncio.sleep(5)
        five_keys = listing() + bytes([3 << 3, 5])
        for source, request, size in (("127.0.0.1", five_keys, LIST_BYTES // 10), ("127.0.1.1", listing(), LIST_BYTES)):
            call = Call(await connect(cluster, name, "h2", source))
            call.start(b"Range", request)
            assert await asyncio.wait_for(call.finish(), 10) > size
        reading.cancel()
        assert min(await asyncio.gather(*(call.finish() for call in slow))) > LIST_BYTES


async def slow_readers_of_huge_sorted_lists_delay_no_smaller_one(cluster):
    await fill(cluster, b"b", 30, LIST_BYTES)
    await fill(cluster, b"c", 5, LIST_BYTES)
    slow = await start_all(cluster, "v1", b"Range", [newest_first(0, b"b")] * 2)
    reading = asyncio.create_task(trickle(slow))
    harness.eventually(lambda: cluster.scrape("v1").sum("coppice_responses_waiting") > 0)
    await asyncio.wait_for(storm(cluster, "v1", b"Range", [newest_first(0, b"c")]), 10)
    reading.cancel()
    assert min(await asyncio.gather(*(call.finish() for call in slow))) > 30 * LIST_BYTES


async def waiting_for_memory_outlasts_the_default_timeout(cluster):
    await fill(cluster, b"b", 5, LIST_BYTES)
    holders = await start_all(cluster, "v1", b"Range", [newest_first(0, b"b")] * 5)
    holders += await start_all(cluster, "p1", b"Range", [newest_first(0, b"b")])
    reading = asyncio.create_task(trickle(holders))
    await asyncio.sleep(1)
    calls = [Call(await connect(cluster, name, "h2")) for name in LIMITS_MIB]
    for call in calls:
        call.start(b"Range", newest_first(1, b"b"), deadline=False)
    await asyncio.sleep(9)
    assert cluster.scrape("v1").sum("coppice_responses_waiting") >= 2
    reading.cancel()
    assert min(await asyncio.gather(*(call.finish() for call in holders + calls))) > 5 * LIST_BYTES


async def stopped_json_and_stream_readers_give_way(cluster):
    await fill(cluster, b"b", 10, LIST_BYTES)
    stopped = await post(cluster, "v1", b"range", json_listing(b"b"))
    await stopped[0].readline()
    assert (await response(await post(cluster, "v1", b"range", json_listing(b"b"))))[1] > 10 * LIST_BYTES
    assert (await response(stopped))[1] < 10 * LIST_BYTES
    streams = await start_all(cluster, "v1", b"RangeStream", [listing()] * 24)
    harness.eventually(lambda: cluster.scrape("v1").sum("coppice_responses_waiting") > 0)
    await storm(cluster, "v1", b"Range", [listing()])
    assert min(await asyncio.gather(*(call.finish() for call in streams))) < LIST_BYTES


async def what_can_never_fit_names_the_limit(cluster):
    await fill(cluster, b"b", 14, LIST_BYTES)
    text, _ = await response(await post(cluster, "p1", b"range", json_listing(b"b")))
    assert b"too large to convert to JSON" in text, text[:200]
    twice = {"success": [{"request_range": json_listing(b"b")}] * 2}
    text, _ = await response(await post(cluster, "p1", b"txn", twice))
    assert b"larger than the memory budget" in text, text[:200]
    calls = await start_all(cluster, "p1", b"Range", [listing(0, b"b")] * 3)
    assert min(await asyncio.gather(*(call.finish() for call in calls))) > 14 * LIST_BYTES


def run(case):
    threads = 16 if case is distinct_lists_fit_through_many_threads else 1
    flags = {"voter": [f"--memory-limit={LIMITS_MIB['v1']}MiB", "--threads=2"],
             "proxy": [f"--memory-limit={LIMITS_MIB['p1']}MiB", f"--threads={threads}", "--connections-per-thread=1"]}
    with harness.coppice(1, 0, 1, flags, tls=case is lists_fit_with_tls) as cluster:
        asyncio.run(fill(cluster, b"a", 50, LIST_BYTES // 50))
        asyncio.run(asyncio.wait_for(case(cluster), PATIENCE_S))
        peaks = {}
        for name in LIMITS_MIB:
            with open(f"/proc/{cluster.require_pid(name)}/status", encoding="utf-8") as status:
                peaks[name] = int(re.search(r"VmHWM:\s*(\d+)", status.read()).group(1)) // 1024
        print(f"     peaks in MiB: {peaks}", flush=True)
        assert all(peaks[name] <= limit for name, limit in LIMITS_MIB.items()), peaks


def main():
    results = harness.Results()
    short = (identical_lists_share_reads, distinct_lists_fit_through_many_threads, sorted_lists_wait_for_memory,
             stopped_readers_give_way, what_can_never_fit_names_the_limit)
    long = (lists_fit_with_tls, transactions_fit, range_streams_fit, a_range_stream_fits_when_its_values_grow,
            json_lists_fit, stopped_json_and_stream_readers_give_way, slow_readers_delay_only_their_own_kind,
            waiting_for_memory_outlasts_the_default_timeout, slow_readers_of_huge_sorted_lists_delay_no_smaller_one)
    results.each(long if "long" in sys.argv[1:] else short, through=run)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
