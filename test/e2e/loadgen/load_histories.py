#!/usr/bin/python3
"""A recorded run ends only when its watches have every write that the history checker expects of them."""

import concurrent.futures
import contextlib
import itertools
import subprocess
import tempfile
import time

import grpc

import harness
from support import stubs

LAG_S = 0.5


class LateStore:
    """LateStore fails the first put, and commits it after the second, which is the run's last. The first watch stream
    gets that event LAG_S later than everyone else."""

    def __init__(self, after_reads):
        self.after_reads = after_reads  # whether reads are served before the late put commits
        self.failed = None
        self.log = []
        self.streams = itertools.count()

    def put(self, request, context):
        if self.failed is None:
            self.failed = request
            context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")
        self.log = [{"key": put.key, "value": put.value, "mod_revision": revision, "version": 1}
                    for revision, put in enumerate((request, self.failed), 2)]
        return {"header": {"revision": 2}}

    def range(self, request, _):
        visible = self.log[:1] if self.after_reads else self.log
        found = [kv for kv in visible if kv["key"] == request.key]
        return {"header": {"revision": 1 + len(visible)}, "kvs": found, "count": len(found)}

    def watch(self, requests, _):
        watch_id = next(requests).create_request.watch_id
        lags = next(self.streams) == 0
        yield {"header": {"revision": 1}, "watch_id": watch_id, "created": True}
        harness.eventually(lambda: self.log)
        for batch in (self.log[:1], self.log[1:]) if lags else (self.log,):
            yield {"header": {"revision": batch[-1]["mod_revision"]}, "watch_id": watch_id,
                   "events": [{"kv": kv} for kv in batch]}
            time.sleep(LAG_S)
        with contextlib.suppress(grpc.RpcError):
            list(requests)  # until the client leaves


def handler(store, service, rpc):
    _, kind, request, response = stubs.METHODS[service, rpc]
    method = getattr(grpc, f"{kind}_rpc_method_handler")(
        getattr(store, rpc.lower()), request.FromString, lambda fields: response(**fields).SerializeToString())
    return grpc.method_handlers_generic_handler(f"etcdserverpb.{service}", {rpc: method})


def record_and_check(store, watchers):
    methods = (("KV", "Put"), ("KV", "Range"), ("Watch", "Watch"))
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), [handler(store, *one) for one in methods])
    port = server.add_insecure_port(f"{harness.HOST}:0")
    server.start()
    try:
        with tempfile.NamedTemporaryFile() as history:
            run = ["run", "put", f"--endpoints={harness.HOST}:{port}", "--etcd", "--keys=1", "--operations=1",
                   "--connections=1", "--streams=1", f"--watchers={watchers}", f"--watch-streams={watchers}",
                   "--watch-connections=1", f"--record={history.name}"]
            ran, checked = (subprocess.run([harness.LOADGEN, *words], capture_output=True, text=True, timeout=60,
                                           check=False) for words in (run, ["check", history.name]))
    finally:
        server.stop(0).wait()
    assert checked.returncode == 0 and "1 of those seen" in checked.stdout, (checked, ran)


def watches_get_a_late_put_that_a_read_saw():
    record_and_check(LateStore(after_reads=False), watchers=1)


def watches_get_a_late_put_that_another_watch_saw():
    record_and_check(LateStore(after_reads=True), watchers=2)


def main():
    results = harness.Results()
    results.each((watches_get_a_late_put_that_a_read_saw, watches_get_a_late_put_that_another_watch_saw))
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
