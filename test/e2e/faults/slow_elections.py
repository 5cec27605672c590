#!/usr/bin/python3
"""With a long election timeout, a watch that requires a leader outlasts a long outage at a learner or proxy."""

import contextlib
import queue
import signal
import time

import grpc

import harness
from cluster.gateway import b64
from support import stubs

TIMEOUT = ["--election-timeout", "10000"]
OUTAGE_S = 5  # more than three default election timeouts


def watch_outlasts_outage(cluster, name):
    path, _, request, response = stubs.METHODS["Watch", "Watch"]

    def open_watch():
        requests = queue.Queue()
        requests.put(request(create_request={"key": b"k"}).SerializeToString())
        stack.callback(requests.put, None)
        stream = channel.stream_stream(path, response_deserializer=response.FromString)(
            iter(requests.get, None), timeout=120, metadata=[("hasleader", "true")])
        with contextlib.suppress(grpc.RpcError):  # the previous case's outage may not be over at this node
            return next(stream).created and stream

    with stubs.channel(cluster.node(name).client) as channel, contextlib.ExitStack() as stack:
        watch = harness.eventually(open_watch)
        cluster.signal("v1", signal.SIGSTOP)
        time.sleep(OUTAGE_S)
        cluster.signal("v1", signal.SIGCONT)
        with stubs.channel(cluster.node("v1").client) as voter:
            stubs.ask(voter, "KV", "Put", {"key": b64("k"), "value": b64("after")})
        assert next(watch).events[0].kv.value == b"after"


def main():
    results = harness.Results()
    with harness.coppice(1, 1, 1, {"voter": TIMEOUT, "learner": TIMEOUT, "proxy": TIMEOUT}, timeout_s=60) as cluster:
        results.case("a learner's watch outlasts the outage", watch_outlasts_outage, cluster, "l1")
        results.case("a proxy's watch outlasts the outage", watch_outlasts_outage, cluster, "p1")
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
