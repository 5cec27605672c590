"""Shared by the tests of tracing: flags, calls with a traceparent header, and a collector's gRPC server.

Requests are encoded here, because tracing_otlp.py runs with another release of protobuf than stubs.py needs.
"""

import concurrent.futures
import contextlib
import secrets

import grpc

from cluster.metrics import Scrape
from support import harness

CALLER_SPAN = "00f0e0d0c0b0a090"
RANGE = "etcdserverpb.KV/Range"
PUT = "etcdserverpb.KV/Put"
ROLES = ("voter", "learner", "proxy")
# From the global pool, a new channel could get a connection to a server that has ended.
CHANNEL_OPTIONS = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]


def tracing_flags(address, *more):
    return ["--enable-distributed-tracing", f"--distributed-tracing-address={address}", *more]


def free_address():
    return f"{harness.HOST}:{harness.free_port()}"


def new_trace():
    return secrets.token_hex(16)


def traceparent(trace, flags="01"):
    return f"00-{trace}-{CALLER_SPAN}-{flags}"


def message(*fields):
    """A protobuf message whose first fields are these short strings."""
    return b"".join(bytes([number << 3 | 2, len(field)]) + field for number, field in enumerate(fields, 1))


@contextlib.contextmanager
def caller(address):
    """Gives a function that starts a unary call, and returns its future."""
    with grpc.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
        yield lambda method, request, **metadata: channel.unary_unary("/" + method).future(
            request, timeout=harness.WAIT_S, metadata=list(metadata.items()))


@contextlib.contextmanager
def serving(address, register):
    """Runs a gRPC server, to which register(server) adds the collector's service."""
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
    register(server)
    server.add_insecure_port(address)
    server.start()
    try:
        yield
    finally:
        server.stop(None).wait()


def span_count(node, outcome):
    """The node's count of `exported` or `dropped` spans."""
    return Scrape(node.metrics).sum(f"coppice_trace_spans_{outcome}_total")
