#!/usr/bin/python3
"""Tracing with bad flags, bad headers and collectors that fail. tracing_otlp.py checks the spans themselves."""

import contextlib
import os
import socket
import subprocess
import tempfile
import time

import grpc

import harness
from harness import eventually
from support.traced_calls import (CALLER_SPAN, PUT, RANGE, ROLES, caller, free_address, message, new_trace, serving,
                                  span_count, traceparent, tracing_flags)

ALWAYS = "--distributed-tracing-sampling-rate=1000000"


@contextlib.contextmanager
def collector(address, answer=lambda context: b""):
    """Gives the bytes of all exports so far."""
    received = bytearray()

    def export(request, context):
        received.extend(request)
        return answer(context)

    service = grpc.method_handlers_generic_handler("opentelemetry.proto.collector.trace.v1.TraceService",
                                                   {"Export": grpc.unary_unary_rpc_method_handler(export)})
    with serving(address, lambda server: server.add_generic_rpc_handlers([service])):
        yield received


def bad_flags_are_refused():
    bad = [("sampling-rate", value, "integer") for value in ("-1", "1000001", "often")]
    bad += [("address", value, "HOST:PORT") for value in ("localhost", "localhost:0", "https://localhost:1", "a b:1")]
    with tempfile.TemporaryDirectory() as folder:
        for role in ROLES:
            own = [] if role == "voter" else [f"--upstream=http://{free_address()}"]
            own += ["--name=n", f"--listen-client-urls=http://{free_address()}"]
            own += [] if role == "proxy" else [f"--listen-peer-urls=http://{free_address()}"]
            for name, value, expected in bad:
                flag = f"--distributed-tracing-{name}"
                done = subprocess.run([os.path.abspath(os.path.join(harness.BIN_DIR, f"coppice-{role}")), *own,
                                       *tracing_flags(free_address(), f"{flag}={value}")], cwd=folder,
                                      capture_output=True, text=True, timeout=harness.WAIT_S, check=False)
                assert done.returncode == 2 and flag in done.stderr and expected in done.stderr, (role, value, done)


def nothing_is_traced_while_off():
    address = free_address()
    flags = [f"--distributed-tracing-address={address}", "--distributed-tracing-sampling-rate=2000000"]
    with collector(address) as received:
        with harness.coppice(extra={"voter": flags}) as cluster, caller(cluster.node("v1").client) as call:
            call(PUT, message(b"k"), traceparent=traceparent(new_trace())).result()
        assert not received


def bad_headers_are_served_but_not_traced():
    with tempfile.TemporaryDirectory() as folder, collector(f"unix://{folder}/otlp") as received:
        flags = ["--experimental-enable-distributed-tracing", "--experimental-distributed-tracing-service-name=kv-a",
                 f"--experimental-distributed-tracing-address=unix://{folder}/otlp"]
        bad, good = "ab" + new_trace()[2:], new_trace()
        headers = ["", "x", traceparent(bad).upper(), traceparent(bad)[:-1], traceparent(bad) + "-" + "0" * 4000,
                   "ff" + traceparent(bad)[2:], f"00-{bad}-{'0' * 16}-01", traceparent(bad, "00"), traceparent(good)]
        with harness.coppice(1, 1, 1, extra=dict.fromkeys(ROLES, flags)) as cluster:
            for node in cluster.nodes():
                with caller(node.client) as call:
                    for header in headers:
                        call(PUT, message(b"k"), traceparent=header).result()
            # A write has four spans, and one more if it is forwarded.
            eventually(lambda: received.count(bytes.fromhex(good)) == 4 + 5 + 5)
        assert bytes.fromhex(bad) not in received and b"kv-a" in received
        assert received.count(bytes.fromhex(CALLER_SPAN)) == 3


def a_dead_collector_loses_spans_until_it_is_back():
    address = free_address()
    with harness.coppice(extra={"voter": tracing_flags(address, ALWAYS)}) as cluster:
        node = cluster.node("v1")
        with caller(node.client) as call:
            for _ in range(100):  # three spans each; the queue and one batch hold 8,704
                for future in [call(RANGE, message(b"k")) for _ in range(32)]:
                    future.result()
        assert span_count(node, "dropped") >= 9600 - 8704 and span_count(node, "exported") == 0
        eventually(lambda: "cannot export traces" in cluster.log_text("v1"))
        with collector(address):
            eventually(lambda: span_count(node, "exported") + span_count(node, "dropped") == 9600)
            assert span_count(node, "exported") >= 8192
            eventually(lambda: "trace export has resumed" in cluster.log_text("v1"))
            assert cluster.log_text("v1").count("cannot export traces") == 1


def a_silent_collector_delays_neither_requests_nor_exits():
    with socket.create_server((harness.HOST, 0)) as silent, contextlib.ExitStack() as accepted:
        silent.settimeout(harness.WAIT_S)
        flags = tracing_flags(f"{harness.HOST}:{silent.getsockname()[1]}", ALWAYS)
        with harness.coppice(1, 1, 1, extra=dict.fromkeys(ROLES, flags)) as cluster:
            with caller(cluster.node("p1").client) as proxy, caller(cluster.node("l1").client) as learner:
                for call in (proxy, learner):
                    call(PUT, message(b"k")).result()
                for _ in ROLES:
                    accepted.enter_context(silent.accept()[0])
                proxy(RANGE, message(b"k")).result()
            for name in ("p1", "l1", "v1"):
                assert not cluster.stop([name])
                assert "no answer within" not in cluster.log_text(name), f"{name} waited for its export"


def refused_spans_count_as_dropped():
    address = free_address()
    rejects_one = message(b"\x08\x01")
    with harness.coppice(extra={"voter": tracing_flags(address, ALWAYS)}) as cluster:
        node = cluster.node("v1")
        with caller(node.client) as call:
            with collector(address, lambda context: context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no thanks")):
                call(PUT, message(b"k")).result()
                eventually(lambda: span_count(node, "dropped") == 4)
                eventually(lambda: "no thanks" in cluster.log_text("v1"))
            with collector(address, lambda context: rejects_one):
                call("etcdserverpb.Maintenance/Status", b"").result()
                eventually(lambda: span_count(node, "dropped") == 5)
        assert span_count(node, "exported") == 0


def retryable_refusals_lose_no_spans():
    address = free_address()
    retry_info = message(b"type.googleapis.com/google.rpc.RetryInfo", message(b"\x08\x01"))  # one second
    details = [("grpc-status-details-bin", b"\x08\x08\x1a" + bytes([len(retry_info)]) + retry_info)]
    refusals, times = [], []

    def answer(context):
        times.append(time.monotonic())
        if refusals:
            code, trailers = refusals.pop()
            context.set_trailing_metadata(trailers)
            context.abort(grpc.StatusCode[code], "later")
        return b""

    with collector(address, answer), harness.coppice(extra={"voter": tracing_flags(address, ALWAYS)}) as cluster:
        node = cluster.node("v1")

        def dropped_after(code, trailers=()):
            before = span_count(node, "exported") + span_count(node, "dropped")
            refusals.append((code, trailers))
            with caller(node.client) as call:
                call("etcdserverpb.Maintenance/Status", b"").result()
            eventually(lambda: span_count(node, "exported") + span_count(node, "dropped") > before)
            return span_count(node, "dropped")

        for code in ("CANCELLED", "ABORTED", "OUT_OF_RANGE", "DATA_LOSS"):
            assert dropped_after(code) == 0, code
        assert dropped_after("RESOURCE_EXHAUSTED", details) == 0
        assert times[-1] - times[-2] >= 0.99, "the collector's delay was not kept"
        assert dropped_after("RESOURCE_EXHAUSTED") == 1


def main():
    results = harness.Results()
    results.each((bad_flags_are_refused, nothing_is_traced_while_off, bad_headers_are_served_but_not_traced,
                  a_dead_collector_loses_spans_until_it_is_back, a_silent_collector_delays_neither_requests_nor_exits,
                  refused_spans_count_as_dropped, retryable_refusals_lose_no_spans))
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
