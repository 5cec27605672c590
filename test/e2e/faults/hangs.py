#!/usr/bin/python3
"""A hung node fails its health checks and exits. A node that is paused, or whose disk is full, does not."""

import contextlib
import os
import pathlib
import signal
import tempfile
import time

import harness
from cluster.gateway import b64
from support import stubs

FOR_EVER = "delay=3600000"
TIMEOUT_S = 6
EXIT_HUNG = 70
SERVING, NOT_SERVING = 1, 2


def arm(cluster, name, *failpoints):
    new = pathlib.Path(cluster.folder, "failpoints.new")
    new.write_text("\n".join(failpoints) + "\n", encoding="utf-8")
    new.replace(pathlib.Path(cluster.folder, name + ".failpoints"))


def ask(cluster, service, rpc, request):
    with stubs.channel(cluster.node("v1").client) as channel:
        answer = stubs.ask(channel, service, rpc, request)
        return list(answer) if stubs.streams(service, rpc) else answer


@contextlib.contextmanager
def running(learners, flags, started, backup=None):
    """A voter, learners and a proxy that obey `arm`. They are killed at the end, because hung ones ignore SIGTERM."""
    extra = dict.fromkeys(("voter", "learner", "proxy"), flags)
    with harness.coppice(1, learners, 1, extra, started=["v1"], backup=backup) as cluster:
        cluster.stop(["v1"])
        cluster.launch = lambda node: ([], dict(
            os.environ, COPPICE_FAILPOINTS=os.path.join(cluster.folder, node.name + ".failpoints")))
        try:
            for name in started:
                cluster.start(name)
            cluster.wait_ready(started)
            yield cluster
        finally:
            for name in filter(cluster.pid, cluster.config["names"]):
                cluster.kill(name)


def assert_fails_checks(cluster, name, thread):
    metrics = cluster.node(name).metrics
    harness.eventually(lambda: f"{thread} has made no progress" in harness.http_get(metrics, "/livez")[1])
    for path in ("/livez", "/readyz", "/health", "/health?serializable=true"):
        code, body = harness.http_get(metrics, path)
        assert code == 503 and thread in body, (name, path, code, body)


def health_checks_fail(backup):
    """Each tier keeps the loops that answer: the first client connection and the metrics port are not on io1."""
    names = ["v1", "l1", "p1"]
    with running(1, ["--threads=3", "--hang-timeout=0"], names) as cluster, contextlib.ExitStack() as stack:
        watches = [stubs.ask(stack.enter_context(stubs.channel(cluster.node(name).client)), "Health", "Watch", {},
                             timeout_s=4 * harness.WAIT_S) for name in names]
        assert [next(watch).status for watch in watches] == [SERVING] * 3
        channel = stack.enter_context(stubs.channel(cluster.node("v1").client))
        for batch in range(12):
            puts = [{"request_put": {"key": b64(f"k{batch}-{i}")}} for i in range(100)]
            stubs.ask(channel, "KV", "Txn", {"success": puts})
        backup.write_bytes(b"".join(part.blob for part in ask(cluster, "Maintenance", "Snapshot", {})))
        for name in ("l1", "p1"):
            arm(cluster, name, f"loop.io1 {FOR_EVER}")
        arm(cluster, "v1", f"worker.apply {FOR_EVER}")
        path, _, request, _ = stubs.METHODS["KV", "DeleteRange"]  # of so many keys that a worker applies it
        delete = channel.unary_unary(path).future(request(key=b"k", range_end=b"l").SerializeToString())
        stack.callback(delete.cancel)
        for name, thread in zip(names, ("worker thread apply", "loop io1", "loop io1")):
            assert_fails_checks(cluster, name, thread)
        assert [next(watch).status for watch in watches] == [NOT_SERVING] * 3


def only_hung_nodes_exit(backup):
    """The voter is restored from a backup, so each new learner installs a snapshot."""
    flags = ["--threads=1", f"--hang-timeout={TIMEOUT_S}s"]
    with running(4, flags, ["v1", "l1", "l2", "l3", "p1"], str(backup)) as cluster:
        cluster.signal("l2", signal.SIGSTOP)
        arm(cluster, "l3", "store.write enospc", "flush.due on")
        arm(cluster, "l1", f"apply.before {FOR_EVER}")
        arm(cluster, "p1", f"loop.io0 {FOR_EVER}")
        arm(cluster, "l4", f"worker.state {FOR_EVER}")
        cluster.start("l4")
        ask(cluster, "KV", "Put", {"key": b64("k")})
        harness.eventually(lambda: "failpoint store.write" in cluster.log_text("l3"))
        disk_full_at = time.monotonic()
        assert_exits(cluster, "l1", "loop io0", "applying entries")
        assert_exits(cluster, "p1", "loop io0")
        assert_exits(cluster, "l4", "worker thread state", "(state): state S")
        harness.eventually(lambda: time.monotonic() > disk_full_at + TIMEOUT_S + 1)
        assert harness.http_get(cluster.node("l3").metrics, "/livez")[0] == 200
        cluster.signal("l2", signal.SIGCONT)
        cluster.wait_ready(["l2"])
        time.sleep(0.5)  # for two samples of the resumed node
        assert cluster.pid("l2") and cluster.pid("l3")


def assert_exits(cluster, name, thread, *texts):
    assert cluster._children[name].wait(2 * harness.WAIT_S) == EXIT_HUNG, name
    log = cluster.log_text(name)
    for text in (f"health checks fail: {thread}", f"this process is hung and exits: {thread}", *texts):
        assert text in log, (text, log[-2000:])


def main():
    results = harness.Results()
    with tempfile.TemporaryDirectory() as folder:
        backup = pathlib.Path(folder, "backup.db")
        results.case("a hung loop or apply worker fails all health checks", health_checks_fail, backup)
        results.case("hung nodes exit; a paused one and one with a full disk do not", only_hung_nodes_exit, backup)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
