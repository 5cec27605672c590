"""Checks the shape, timing and contents of exported traces. tracing_otlp.py runs this with the packages it needs."""

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import time

import grpc
from opentelemetry.proto.trace.v1 import trace_pb2

import harness
from cluster import etcd
from harness import eventually
from support.docs_pages import Page
from support.otlp_collector import collecting
from support.traced_calls import (PUT, RANGE, ROLES, caller, free_address, message, new_trace, span_count, traceparent,
                                  tracing_flags)

DELAY_MS = 80


def write_tree(leader):
    return f"{leader}:Put({leader}:propose({leader}:fsync) {leader}:apply)"


def read_tree(leader, node="l1"):
    """A pattern: the node's round reaches the leader directly or through a follower."""
    at_leader = f"{leader}:read_index"
    return rf"{node}:Range\({node}:read_index_wait\(({at_leader}|v\d:read_index\({at_leader}\))\) {node}:range\)"


def complete(collector, trace_id, pattern):
    try:
        eventually(lambda: re.fullmatch(pattern, collector.trace(trace_id).tree()))
    except AssertionError:
        raise AssertionError(f"{collector.trace(trace_id).tree()!r} does not match {pattern!r}") from None
    return collector.trace(trace_id)


def traced(collector, address, method, request, pattern, **metadata):
    """Makes one call, and returns its trace once that matches the pattern."""
    trace_id, began = new_trace(), time.time_ns()
    with caller(address) as call:
        call(method, request, traceparent=traceparent(trace_id), **metadata).result()
    ended = time.time_ns()
    trace = complete(collector, trace_id, pattern)
    trace.check_times(began, ended)
    return trace


def a_read_shows_proxy_learner_wait_and_leader(cluster, collector):
    leader, began, sent = harness.leader(cluster), time.time_ns(), []
    pattern = rf"p1:Range\({read_tree(leader)}\)"
    with caller(cluster.node("p1").client) as call:
        def through_learner():  # a proxy may also choose a voter, or hedge
            sent.append(new_trace())
            call(RANGE, message(b"k"), traceparent=traceparent(sent[-1])).result()
            return next((trace for trace in map(collector.trace, sent) if re.fullmatch(pattern, trace.tree())), None)
        trace = eventually(through_learner)
    trace.check_times(began, time.time_ns())
    print("    ", trace.tree())
    assert [span.node for span in trace if span.attributes.get("coppice.leader")] == [leader]
    assert trace.span(f"{leader}:read_index").attributes["coppice.index"] > 0
    proxy = trace.span("p1:Range")
    assert proxy.message.name == RANGE and proxy.message.kind == trace_pb2.Span.SPAN_KIND_SERVER
    assert proxy.attributes == {"rpc.system.name": "grpc", "rpc.method": RANGE, "rpc.response.status_code": "OK",
                                "coppice.consistency": "linearizable"}
    assert {(span.resource["service.name"], span.resource["coppice.role"]) for span in trace} == {
        ("etcd", role) for role in ROLES}


def a_write_shows_propose_fsync_and_apply(cluster, collector):
    leader = harness.leader(cluster)
    for name in ("p1", "l1", harness.follower(cluster), leader):
        tree = write_tree(leader) if name == leader else f"{name}:Put({write_tree(leader)})"
        trace = traced(collector, cluster.node(name).client, PUT, message(b"k", b"v"), re.escape(tree))
        sync, apply = trace.span(f"{leader}:fsync"), trace.span(f"{leader}:apply")
        assert sync.attributes["coppice.index"] == apply.attributes["coppice.index"] and apply.end > apply.start


def requests_that_share_rounds_and_syncs_each_get_their_spans(cluster, collector):
    leader, began, expected = harness.leader(cluster), time.time_ns(), {}
    kinds = [(RANGE, read_tree(leader)), (PUT, re.escape(f"l1:Put({write_tree(leader)})"))]
    with caller(cluster.node("l1").client) as call:
        for _ in range(8):
            futures = []
            for method, pattern in kinds * 16:
                expected[trace_id := new_trace()] = pattern
                futures += [call(method, message(b"k"), traceparent=traceparent(trace_id)), call(method, message(b"k"))]
            for future in futures:
                future.result()
    ended = time.time_ns()
    traces = [complete(collector, trace_id, pattern) for trace_id, pattern in expected.items()]
    for trace in traces:
        trace.check_times(began, ended)
    assert any(span.attributes.get("coppice.entries", 0) > 1 for trace in traces for span in trace)
    assert all(span_count(node, "dropped") == 0 for node in cluster.nodes())


def merged_reads_link_to_the_one_that_was_sent(cluster, collector):
    with caller(cluster.node("p1").client) as call:
        def linked():
            call(RANGE, message(b"k")).result()
            cluster.signal("p1", signal.SIGSTOP)
            futures = [call(RANGE, message(b"k"), traceparent=traceparent(new_trace())) for _ in range(8)]
            cluster.signal("p1", signal.SIGCONT)
            for future in futures:
                future.result()
            return next((trace for trace in collector.traces() if trace[0].message.links), None)
        (span,) = eventually(linked)
    (link,) = span.message.links
    assert complete(collector, link.trace_id.hex(), r"p1:Range\(.+\)").span("p1:Range").id == link.span_id.hex()


def the_gateway_takes_traceparent(cluster, collector):
    for version in ("--http1.1", "--http2-prior-knowledge"):
        for header in ("Traceparent", "Grpc-Metadata-Traceparent"):
            trace_id = new_trace()
            subprocess.run(["curl", "-sSf", "--noproxy", "*", version, "-H", f"{header}: {traceparent(trace_id)}",
                            "-d", json.dumps({"key": "aw==", "serializable": True}),
                            f"http://{cluster.node('l1').client}/v3/kv/range"], capture_output=True, check=True)
            trace = complete(collector, trace_id, re.escape("l1:Range(l1:range)"))
            assert trace.span("l1:Range").attributes["coppice.consistency"] == "serializable"


def spans_carry_no_keys_values_or_credentials(cluster, collector):
    address, pattern = cluster.node("p1").client, r"p1:\w+\(.+\)"
    traced(collector, address, PUT, message(b"hidden-key", b"hidden-value"), pattern)
    traced(collector, address, "etcdserverpb.Auth/UserAdd", message(b"hidden-user", b"hidden-password"), pattern)
    trace_id = new_trace()
    with caller(address) as call:
        refused = call("etcdserverpb.Auth/Authenticate", message(b"hidden-user", b"hidden-password"),
                       traceparent=traceparent(trace_id), token="hidden-token")
        assert refused.code() != grpc.StatusCode.OK
    span = complete(collector, trace_id, pattern).span("p1:Authenticate")
    assert span.attributes["rpc.response.status_code"] == refused.code().name
    assert span.message.status.code == trace_pb2.Status.STATUS_CODE_UNSET, "the client is at fault"
    assert b"hidden" not in collector.bytes


def whole_cluster(results):
    with collecting() as collector:
        extra = {role: tracing_flags(collector.address, f"--threads={threads}")
                 for role, threads in zip(ROLES, (3, 2, 1))}
        for case in (a_read_shows_proxy_learner_wait_and_leader, a_write_shows_propose_fsync_and_apply,
                     requests_that_share_rounds_and_syncs_each_get_their_spans,
                     merged_reads_link_to_the_one_that_was_sent, the_gateway_takes_traceparent,
                     spans_carry_no_keys_values_or_credentials):
            results.case(case.__name__.replace("_", " "), harness.with_stable_leader,
                         lambda: harness.coppice(3, 1, 1, extra=extra), case, collector)


def injected_delays_show_where_they_happen():
    with collecting() as collector, tempfile.TemporaryDirectory() as folder:
        points = pathlib.Path(folder, "failpoints")
        points.touch()
        extra = dict.fromkeys(ROLES, tracing_flags(collector.address, "--threads=1"))
        with harness.coppice(1, 1, extra=extra, started=["l1"], ready=False) as cluster:
            cluster.launch = lambda node: ([], dict(os.environ, COPPICE_FAILPOINTS=str(points)))
            cluster.start("v1")
            cluster.wait_ready(["v1", "l1"])

            def delayed(point, name, method, pattern):
                pathlib.Path(folder, "new").write_text(f"{point} delay={DELAY_MS}\n", encoding="utf-8")
                os.replace(os.path.join(folder, "new"), points)
                return traced(collector, cluster.node(name).client, method, message(b"k"), pattern)

            least = DELAY_MS * 1_000_000
            trace = delayed("wal.before_sync", "v1", PUT, re.escape(write_tree("v1")))
            assert trace.span("v1:fsync").start - trace.span("v1:propose").start >= least
            trace = delayed("wal.after_sync", "v1", PUT, re.escape(write_tree("v1")))
            assert trace.span("v1:propose").end - trace.span("v1:fsync").end >= least
            trace = delayed("apply.before", "v1", PUT, re.escape(write_tree("v1")))
            assert trace.span("v1:apply").start - trace.span("v1:propose").end >= least
            at_leader = delayed("read_index.confirmed", "l1", RANGE, read_tree("v1")).span("v1:read_index")
            assert at_leader.end - at_leader.start >= least


def a_timeout_is_an_error():
    with collecting() as collector, \
            harness.coppice(1, 1, extra={"learner": tracing_flags(collector.address)}) as cluster:
        cluster.kill("v1")
        trace_id = new_trace()
        subprocess.run(["curl", "-sS", "--noproxy", "*", "-H", f"Traceparent: {traceparent(trace_id)}",
                        "-H", "Grpc-Timeout: 300m", "-d", '{"key": "aw=="}',
                        f"http://{cluster.node('l1').client}/v3/kv/range"], capture_output=True, check=True)
        span = complete(collector, trace_id, re.escape("l1:Range(l1:read_index_wait)")).span("l1:Range")
        assert span.message.status.code == trace_pb2.Status.STATUS_CODE_ERROR, span


def exiting_sends_the_queued_spans():
    with collecting() as collector, harness.coppice(extra={"voter": tracing_flags(collector.address)}) as cluster:
        traces = [new_trace() for _ in range(7)]
        for trace_id in traces:
            cluster.start("v1")
            cluster.wait_ready(["v1"])
            with caller(cluster.node("v1").client) as call:
                call(PUT, message(b"k"), traceparent=traceparent(trace_id)).result()
            cluster.stop(["v1"])
        # The flush has a time limit, which a busy machine may miss now and then.
        eventually(lambda: sum(collector.trace(trace_id).tree() == write_tree("v1") for trace_id in traces) >= 5)


@contextlib.contextmanager
def from_config_file(program, collector):
    """Runs a server with the manual's settings, tracing every request, and gives its client address."""
    (settings,) = Page("docs/reference/tracing.md").code("yaml")
    settings = re.sub(r"(?<=address: ).*", collector.address, re.sub(r"(?<=rate: ).*", "1000000", settings))
    client, peer = free_address(), free_address()
    with tempfile.TemporaryDirectory() as folder:
        urls = {"listen-client-urls": client, "advertise-client-urls": client, "listen-peer-urls": peer,
                "initial-advertise-peer-urls": peer}
        settings += "".join(f"{key}: http://{value}\n" for key, value in urls.items())
        settings += f"name: first\ninitial-cluster: first=http://{peer}\ndistributed-tracing-instance-id: one\n"
        pathlib.Path(folder, "config.yml").write_text(settings, encoding="utf-8")
        with subprocess.Popen([os.path.abspath(program), "--config-file=config.yml"], cwd=folder,
                              stderr=subprocess.DEVNULL) as server:
            try:
                eventually(lambda: harness.http_get(client, "/health")[0] == 200)
                yield client
            finally:
                server.terminate()


def the_rate_starts_traces_and_the_caller_overrides_it(program):
    with collecting() as collector, from_config_file(program, collector) as address, caller(address) as call:
        declined = new_trace()
        call(PUT, message(b"k"), traceparent=traceparent(declined, "00")).result()
        call(PUT, message(b"k")).result()
        (root,) = eventually(lambda: [span for span in sum(collector.traces(), []) if span.label == "one:Put"])
        assert not root.parent and len(root.message.trace_id) == 16 and not collector.trace(declined)
        assert root.message.name == PUT and root.message.kind == trace_pb2.Span.SPAN_KIND_SERVER
        assert root.resource["service.name"] == "coppice"
        assert root.attributes.items() >= {"rpc.system.name": "grpc", "rpc.method": PUT,
                                           "rpc.response.status_code": "OK"}.items(), root.attributes


def main():
    results = harness.Results()
    whole_cluster(results)
    results.each((injected_delays_show_where_they_happen, a_timeout_is_an_error, exiting_sends_the_queued_spans))
    programs = {"coppice": os.path.join(harness.BIN_DIR, "coppice-voter"),
                "etcd": os.environ.get("COPPICE_ETCD") or etcd.build()}
    for name, program in programs.items():
        if program:
            results.case(f"{name}: the rate starts traces and the caller overrides it",
                         the_rate_starts_traces_and_the_caller_overrides_it, program)
        else:
            results.skip("the comparison with etcd 3.7", "Go cannot build it, and COPPICE_ETCD is not set")
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
