#!/usr/bin/python3
"""Repeated metadata never weakens a read, and the reads that decide who owns a lock are linearizable."""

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


def on_every_tier(nodes, results):
    peer = network.url()
    for role in ("voter", "learner", "proxy"):
        urls = network.url(), network.url()
        flags = {"listen_peer_urls": peer} if role == "voter" else {"upstream": peer}
        nodes.start(role, role, listen_client_urls=",".join(urls) + "?consistency=bounded&max-staleness=60s", **flags)
        network.await_ok(urls[0], "/readyz")
        plain, bounded = (url.removeprefix("http://") for url in urls)
        results.case(f"{role}: the strictest metadata holds", strictest_value_holds, served, plain)
        results.case(f"{role}: the strictest header holds", strictest_value_holds, served_by_gateway, plain)
        for name, *arguments in (("bounded metadata", plain, BOUNDED, "bounded"),
                                 ("serializable metadata", plain, [(MODE, "serializable")], "serializable"),
                                 ("a bounded listener", bounded, [(REVISION, "0")], "bounded")):
            results.case(f"{role}: ownership reads with {name}", ownership_reads_are_linearizable, *arguments)


def main():
    results = harness.Results()
    network.run(on_every_tier, results)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
