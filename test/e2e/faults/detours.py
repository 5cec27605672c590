#!/usr/bin/python3
"""A node that is cut off from only the leader forwards writes and keep-alives through another node. Writes
that are on their way to a leader that stops are answered."""

import harness
from cluster.gateway import b64, stream
from support import stubs
from support.auth_client import Client
from support.relayed import relayed
from support.writers import no_write_fails


def requiring_leader(cluster, name, method, body):
    with stream(cluster.node(name).client, f"/v3/{method}", body, {"hasleader": "true"}) as response:
        return response.status


def serves_through_a_cut(cluster, network, name):
    leader, key = harness.leader(cluster), {"key": b64(name)}
    with stubs.channel(cluster.node(name).client) as channel:
        lease = {"ID": stubs.ask(channel, "Lease", "LeaseGrant", {"TTL": 60}).ID}
        network.block(name, leader)
        network.block(leader, name)
        try:
            assert next(stubs.ask(channel, "Lease", "LeaseKeepAlive", lease)).TTL == 60
            stubs.ask(channel, "KV", "Put", key)
            if name.startswith("v"):
                harness.eventually(lambda: "NO LEADER" in harness.http_get(cluster.node(name).client, "/health")[1])
                harness.eventually(lambda: requiring_leader(cluster, name, "lease/keepalive", lease) == 200)
                assert requiring_leader(cluster, name, "watch", {"create_request": key}) == 503
            stubs.ask(channel, "KV", "Put", key)
        finally:
            network.heal()
        stubs.ask(channel, "KV", "Put", key)
        assert stubs.ask(channel, "KV", "Range", key).kvs[0].version == 3


def a_stopping_leader_awaits_writes(cluster, network, name):
    cluster.wait_ready(cluster.config["names"])
    leader = harness.leader(cluster)
    network.delay(name, leader, 0.2)
    try:
        with stubs.channel(cluster.node(name).client) as channel, no_write_fails(Client(channel)):
            cluster.stop([leader])
    finally:
        network.heal()
        cluster.start(leader)


def main():
    results = harness.Results()
    with relayed(3, 1) as (cluster, network):
        results.case("a learner", serves_through_a_cut, cluster, network, "l1")
        results.case("a follower", serves_through_a_cut, cluster, network, harness.follower(cluster))
        for name in ("l1", "p1"):
            results.case(f"a stopping leader awaits {name}", a_stopping_leader_awaits_writes, cluster, network, name)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
