#!/usr/bin/python3
"""Repeated metadata never weakens a read, and lock reads and those outside a listener's prefixes are linearizable."""

import contextlib
import http.client
import itertools

import grpc

import harness
from support import network, stubs

MODE, STALENESS, REVISION = "coppice-consistency", "coppice-max-staleness", "coppice-min-revision"
BOUNDED = [(MODE, "bounded"), (STALENESS, "60s")]
QUEUE = {"key": b"lock/", "range_end": b"lock0"}


def served(address, metadata, rpc="Range", **fields):
    """The consistency with which the request was served, or its error code."""
    path, _, request, _ = stubs.METHODS["KV", rpc]
    with stubs.channel(address) as channel:
        try:
            _, call = channel.unary_unary(path).with_call(request(**fields or {"key": b"k"}).SerializeToString(),
                                                          timeout=harness.WAIT_S, metadata=metadata)
        except grpc.RpcError as error:
            return error.code().name
        return dict(call.trailing_metadata())["coppice-served-consistency"]


def served_by_gateway(address, metadata):
    body = b'{"key": "aw=="}'
    with contextlib.closing(http.client.HTTPConnection(address, timeout=harness.WAIT_S)) as connection:
        connection.putrequest("POST", "/v3/kv/range")
        for index, (name, value) in enumerate(metadata):
            connection.putheader("Grpc-Metadata-" * (index % 2) + name, value)
        connection.putheader("Content-Length", len(body))
        connection.endheaders(body)
        response = connection.getresponse()
        if b"future revision" in response.read():
            return "OUT_OF_RANGE"
        return next((value for name, value in response.getheaders() if name.lower().endswith("served-consistency")),
                    response.status)


def strictest_value_holds(ask, address):
    for more, expected in (([(MODE, "linearizable")], "linearizable"), ([(MODE, "serializable")], "bounded"),
                           ([(REVISION, "1"), (REVISION, "1000")], "OUT_OF_RANGE")):
        for metadata in itertools.permutations(BOUNDED + more):
            assert (got := ask(address, metadata)) == expected, (metadata, got)


def underscores_are_honored(ask, address):
    def underscored(metadata):
        return [(name.replace("-", "_"), value) for name, value in metadata]

    for metadata, expected in ((underscored(BOUNDED), "bounded"),
                               (underscored([(REVISION, "1000")]), "OUT_OF_RANGE"),
                               (BOUNDED + underscored([(MODE, "linearizable")]), "linearizable"),
                               (underscored(BOUNDED) + [(MODE, "linearizable")], "linearizable"),
                               (BOUNDED + [("coppice_trace", "the application's own")], "bounded")):
        for ordered in (metadata, metadata[::-1]):
            assert (got := ask(address, ordered)) == expected, (ordered, got)


def a_default_is_limited_to_its_prefixes(address):
    report = [(REVISION, "0")]
    inside = [{"key": b"/config/a"}, {"key": b"/config/", "range_end": b"/config0"}, {"key": b"a,b"}]
    outside = [{"key": b"/config"}, {"key": b"/config/", "range_end": b"b"}, {"key": b"a,", "range_end": b"\0"}]
    for read in inside + outside:
        both = [{"request_range": inside[0]}, {"request_range": read}]
        got = {served(address, report, **read), served(address, report, "Txn", success=both),
               served(address, report, "Txn", compare=[read])}
        assert got == {"bounded" if read in inside else "linearizable"}, (read, got)
    assert served(address, BOUNDED, **outside[0]) == "bounded"
    assert served_by_gateway(address, report) == "linearizable"


def without_a_quorum_only_the_prefixes_are_read(address):
    path, _, request, _ = stubs.METHODS["KV", "RangeStream"]
    with stubs.channel(address) as channel:
        def stream(key, timeout_s):
            return list(channel.unary_stream(path)(request(key=key).SerializeToString(), timeout=timeout_s))

        assert stream(b"/config/a", harness.WAIT_S)
        with contextlib.suppress(grpc.RpcError):
            assert not stream(b"/other", 0.3)


def ownership_reads_are_linearizable(address, metadata, otherwise):
    own = b"lock/%x" % int(stubs.call(address, "LeaseGrant", {"TTL": 60})["ID"])
    ahead = {**QUEUE, "sort_order": "DESCEND", "limit": 1}
    deciding = [{**ahead, "sort_target": "CREATE", "max_create_revision": 1},
                {**ahead, "sort_target": "MOD", "max_mod_revision": 1},
                {**QUEUE, "sort_target": "CREATE", "limit": 1}, {"key": own}, {"key": b"/locks/python"}]
    ordinary = [QUEUE, ahead, {**QUEUE, "sort_target": "CREATE"}, {"key": b"k/0000000000000001"},
                {"key": b"k/sixteen-letters!"}, {"key": own, "revision": 1}]
    for read in deciding + ordinary:
        nested = [{"request_txn": {"failure": [{"request_range": read}]}}]
        got = {served(address, metadata, **read), served(address, metadata, "Txn", success=nested)}
        assert got == {"linearizable" if read in deciding else otherwise}, (read, got)
    is_owner = [{"key": b"lock/1", "target": "CREATE", "create_revision": 5}]
    assert served(address, metadata, "Txn", compare=is_owner) == "linearizable"
    assert served(address, metadata, key=own, serializable=True) != "linearizable"


def outcome(address, rpc, metadata, timeout_s=harness.WAIT_S, **fields):
    """The code with which a call ends."""
    path, kind, request, _ = stubs.METHODS[stubs.SERVICES[rpc], rpc]
    with stubs.channel(address) as channel:
        try:
            answer = getattr(channel, kind)(path)(request(**fields).SerializeToString(), timeout_s, metadata)
            if kind == "unary_stream":
                list(answer)
        except grpc.RpcError as error:
            return error.code().name
    return "OK"


def every_call_follows_its_metadata(address):
    for rpc in ("Snapshot", "Lock", "Unlock", "Campaign", "Proclaim", "Leader", "Observe", "Resign"):
        assert (got := outcome(address, rpc, [(MODE, "linearisable")])) == "INVALID_ARGUMENT", (rpc, got)
    for rpc in ("Snapshot", "Leader"):
        for minimum, expected in (("1000", "OUT_OF_RANGE"), ("abc/1", "FAILED_PRECONDITION")):
            assert (got := outcome(address, rpc, [(REVISION, minimum)])) == expected, (rpc, minimum, got)
    for metadata in ([], BOUNDED, [(MODE, "leased")], [(MODE, "linearizable")] * 2):
        assert (got := outcome(address, "Snapshot", metadata)) == "OK", (metadata, got)


def without_a_quorum_no_backup_is_older_than_asked(address):
    for metadata in ([(MODE, "linearizable")] * 2, [(MODE, "serializable,linearizable")],
                     [(MODE, "bounded"), (STALENESS, "1us")], [(REVISION, "1000")]):
        assert (got := outcome(address, "Snapshot", metadata, 0.3)) in ("DEADLINE_EXCEEDED", "UNAVAILABLE"), got
    assert outcome(address, "Snapshot", []) == "OK"


def on_every_tier(nodes, results):
    peer, addresses = network.url(), {}
    for role in ("voter", "learner", "proxy"):
        urls = network.url(), network.url(), network.url()
        flags = {"listen_peer_urls": peer} if role == "voter" else {"upstream": peer}
        queries = ("", "?consistency=bounded&max-staleness=60s",
                   "?consistency=bounded&max-staleness=500m&prefix=/config/&prefix=a%2C")
        nodes.start(role, role, listen_client_urls=",".join(map("".join, zip(urls, queries))), **flags)
        network.await_ok(urls[0], "/readyz")
        plain, bounded, limited = (url.removeprefix("http://") for url in urls)
        addresses[role] = plain
        results.case(f"{role}: the strictest metadata holds", strictest_value_holds, served, plain)
        results.case(f"{role}: the strictest header holds", strictest_value_holds, served_by_gateway, plain)
        results.case(f"{role}: metadata with underscores", underscores_are_honored, served, plain)
        results.case(f"{role}: headers with underscores", underscores_are_honored, served_by_gateway, plain)
        results.case(f"{role}: a default for prefixes", a_default_is_limited_to_its_prefixes, limited)
        results.case(f"{role}: every call follows its metadata", every_call_follows_its_metadata, plain)
        results.case(f"{role}: 500m is warned of", network.await_log, role, "warn", "500m means 500 minutes")
        for name, *arguments in (("bounded metadata", plain, BOUNDED, "bounded"),
                                 ("serializable metadata", plain, [(MODE, "serializable")], "serializable"),
                                 ("a bounded listener", bounded, [(REVISION, "0")], "bounded")):
            results.case(f"{role}: ownership reads with {name}", ownership_reads_are_linearizable, *arguments)
    nodes.stop("voter")
    results.each([without_a_quorum_only_the_prefixes_are_read], limited)
    for role in ("learner", "proxy"):
        results.case(f"{role}: backups without a quorum", without_a_quorum_no_backup_is_older_than_asked,
                     addresses[role])


def main():
    results = harness.Results()
    network.run(on_every_tier, results)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
