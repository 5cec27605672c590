#!/usr/bin/python3
"""Watch streams that nobody reads hold back no other call of their connection. etcd is the control."""

import harness
from cluster.gateway import b64
from support import stubs


def others_pass(address, streams, puts, value_bytes):
    with stubs.channel(address) as channel, stubs.channel(address) as writer:
        def put(key, size):
            return stubs.ask(writer, "KV", "Put", {"key": b64(key), "value": b64(bytes(size))}).header.revision

        def watch(key):
            call = stubs.ask(channel, "Watch", "Watch", {"create_request": {"key": b64(key)}}, 300)
            assert next(call).created
            return call

        def revisions(call, count):
            seen = []
            while len(seen) < count:
                seen += [event.kv.mod_revision for event in next(call).events]
            return seen

        unread = [watch("busy") for _ in range(streams)]
        read = watch("busy")
        written = [put("busy", value_bytes) for _ in range(puts)]
        for size in (5000, 1_000_000):
            put("other", size)
            assert len(stubs.ask(channel, "KV", "Range", {"key": b64("other")}).kvs[0].value) == size
        lease = stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": 60}).ID
        assert next(stubs.ask(channel, "Lease", "LeaseKeepAlive", {"ID": lease})).TTL > 0
        for call in (read, unread[-1], unread[0]):
            assert revisions(call, puts) == written


def main():
    results = harness.Results()
    with harness.etcd() as etcd:
        results.case("etcd", others_pass, etcd["client"], 70, 40, 20_000)
    # At the learner, the unread bytes exceed the connection's account too.
    with harness.coppice(1, 1, 1, {"learner": ["--memory-limit=1GiB"]}) as cluster:
        for node in cluster.nodes():
            results.case(f"{node.role}: events of 20 kB", others_pass, node.client, 70, 40, 20_000)
            results.case(f"{node.role}: events of 1 MB", others_pass, node.client, 300, 2, 1_000_000)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
