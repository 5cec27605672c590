#!/usr/bin/python3
"""With watch-start=local, a watch opens without the leader, but not before what its connection has written."""

import signal

import grpc

import harness
from cluster.gateway import b64
from support import failpoints, listeners, stubs

LOCAL = dict.fromkeys(("learner", "proxy"), ["watch-start=local"])
KEY = {"key": b64("k")}


def watch(channel, timeout_s=harness.WAIT_S):
    return stubs.ask(channel, "Watch", "Watch", {"create_request": KEY}, timeout_s)


def times_out(call):
    try:
        call()
    except grpc.RpcError as error:
        return error.code() == grpc.StatusCode.DEADLINE_EXCEEDED
    return False


def opens_while_the_leader_hangs(cluster, name, address):
    with stubs.channel(address) as local, stubs.channel(cluster.node(name).client) as default:
        before = stubs.ask(local, "KV", "Range", KEY).header.revision
        cluster.signal("v1", signal.SIGSTOP)
        try:
            opened = watch(local)
            assert next(opened).header.revision == before
            assert times_out(lambda: next(watch(default, 0.3)))
            assert times_out(lambda: stubs.ask(local, "KV", "Range", KEY, 0.3))
        finally:
            cluster.signal("v1", signal.SIGCONT)
        written = stubs.ask(local, "KV", "Put", KEY).header.revision
        assert next(opened).events[0].kv.mod_revision == written


def starts_after_the_connections_write(cluster, _, address):
    failpoints.arm(cluster, "l1", "apply.before delay=200")
    try:
        with stubs.channel(address) as channel:
            for _ in range(3):
                written = stubs.ask(channel, "KV", "Put", KEY).header.revision
                assert next(watch(channel)).header.revision >= written
    finally:
        failpoints.arm(cluster, "l1", "")


def main():
    results = harness.Results()
    with harness.coppice(1, 1, 1, started=["v1"], ready=False) as cluster:
        cluster.stop(["v1"])
        addresses = listeners.add_listeners(cluster, LOCAL)
        failpoints.start_all(cluster)
        for name in ("l1", "p1"):
            for case in (opens_while_the_leader_hangs, starts_after_the_connections_write):
                results.case(f"{name}: {case.__name__.replace('_', ' ')}", case, cluster, name, addresses[name][0])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
