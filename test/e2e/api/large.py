#!/usr/bin/env python3
"""Answers of 64 MiB through a learner and a proxy: whole, at each client's own pace, and in bounded
memory of the processes between."""

import contextlib
import hashlib
import re
import signal
import subprocess
import sys

import harness
from cluster import gateway
from harness import COPPICECTL, etcdctl

VALUES = 64
VALUE = b"0123456789abcdef" * (1 << 16)  # 1 MiB
GROWTH_MAX = 24 << 20
OPS = 11_000
BETWEEN = ("p1",)


def get(endpoint, *words, stdout=subprocess.PIPE):
    return etcdctl.start(endpoint, "--command-timeout=60s", "get", "large/", "--prefix", *words, stdout=stdout,
                         stderr=subprocess.STDOUT)


def peak_bytes(cluster, name):
    with open(f"/proc/{cluster.require_pid(name)}/status", encoding="utf-8") as f:
        return int(re.search(r"^VmHWM:\s+(\d+) kB$", f.read(), re.M).group(1)) << 10


def await_first_mib(process):
    """Waits until a client is in the middle of its answer, or past it."""
    def received():
        with open(f"/proc/{process.pid}/io", encoding="utf-8") as f:
            return int(re.search(r"^rchar: (\d+)$", f.read(), re.M).group(1))
    with contextlib.suppress(PermissionError):  # it has just exited
        harness.eventually(lambda: process.poll() is not None or received() > len(VALUE), every_s=0.002)


def fill(cluster):
    for i in range(VALUES):
        done = etcdctl.run(cluster.node("v1").client, "put", f"large/{i:03}", stdin=VALUE)
        assert done.returncode == 0, done
    expected = hashlib.sha256()
    for i in range(VALUES):
        expected.update(f"large/{i:03}\n".encode() + VALUE + b"\n")
    return expected.digest()


def whole(endpoint, expected, *words):
    process = get(endpoint, *words)
    actual, last = hashlib.sha256(), b""
    while chunk := process.stdout.read(1 << 20):
        actual.update(chunk)
        last = (last + chunk)[-200:]
    assert process.wait(60) == 0, last
    assert actual.digest() == expected, f"another answer, which ends in {last}"


def arrives(cluster, expected):
    for name in ("v1", "l1", "p1"):
        whole(cluster.node(name).client, expected)
    whole(cluster.node("p1").client, expected, "--consistency=s")


def bounded(cluster, expected):
    """Two readers that stop in the middle hold back nobody, and nothing is kept for them."""
    proxy = cluster.node("p1").client
    whole(proxy, expected)
    before = {name: peak_bytes(cluster, name) for name in BETWEEN}
    stopped = []
    try:
        for i in range(2):
            stopped.append(get(proxy, f"--limit={VALUES + i}", stdout=subprocess.DEVNULL))
            await_first_mib(stopped[-1])
            stopped[-1].send_signal(signal.SIGSTOP)
        for _ in range(3):
            whole(proxy, expected)
        growth = {name: peak_bytes(cluster, name) - before[name] for name in BETWEEN}
        print("     peak memory grew by " + ", ".join(
            f"{name} {bytes_ / (1 << 20):.1f} MiB" for name, bytes_ in growth.items()), flush=True)
        assert max(growth.values()) < GROWTH_MAX, growth
        for process in stopped:
            process.send_signal(signal.SIGCONT)
            assert process.wait(30) == 0
    finally:
        for process in stopped:
            process.kill()
            process.wait()


def without_values(cluster):
    done = get(cluster.node("p1").client, "--keys-only").communicate(timeout=30)[0]
    assert done.split() == [f"large/{i:03}".encode() for i in range(VALUES)], done[:200]


def gone_client(cluster, expected):
    """Clients killed in the middle: the connection goes on for the others."""
    proxy = cluster.node("p1").client
    for _ in range(5):
        process = get(proxy, stdout=subprocess.DEVNULL)
        await_first_mib(process)
        process.kill()
        process.wait()
    whole(proxy, expected)


def raised_limits():
    """--max-request-bytes and --max-txn-ops hold on every tier, above what gRPC's defaults allow."""
    flags = ["--max-request-bytes=8388608", "--max-txn-ops=300"]
    txn = "\n" + "".join(f"put large/{i} {i}\n" for i in range(300)) + "\n\n"
    with harness.coppice(1, 1, 1, dict.fromkeys(("voter", "learner", "proxy"), flags)) as cluster:
        for name in ("v1", "l1", "p1"):
            for words, stdin, error in ((["put", "large/a"], "v" * (7 << 20), ""),
                                        (["put", "large/a"], "v" * (9 << 20), "larger than max"),
                                        (["put", "large/a"], "v" * 8388600, "request is too large"),
                                        (["txn"], txn, ""),
                                        (["txn"], "\nput b c\n" + txn[1:], "too many operations")):
                done = subprocess.run([COPPICECTL, f"--endpoints={cluster.node(name).client}", *words],
                                      input=stdin, capture_output=True, text=True, timeout=30,
                                      check=False)
                good = error in done.stderr if error else done.returncode == 0
                assert good and (done.returncode == 0) == (not error), (name, words, done)


def many_operations(cluster):
    """Only the longest of a transaction's three lists counts."""
    keys = [gateway.b64(f"ops/{i}") for i in range(OPS + 1)]
    puts = [{"request_put": {"key": key}} for key in keys]
    compares = [{"key": key, "target": "LEASE", "lease": 0} for key in keys[:OPS]]
    for name in ("v1", "l1", "p1"):
        client = cluster.node(name).client
        done = gateway.call(client, "kv/txn", {"compare": compares, "success": puts[:OPS], "failure": puts[:OPS]},
                            timeout_s=60)
        assert done["succeeded"] and len(done["responses"]) == OPS, name
        refused = gateway.request(client, "/v3/kv/txn", {"success": puts}, timeout_s=60).json()
        assert "too many operations" in refused["message"], refused


def previous_values(cluster):
    """They fit the leader's budget, and exceed the whole memory of the proxy that passes them on."""
    values = fill(cluster)
    process = etcdctl.start(cluster.node("p1").client, "--command-timeout=60s", "del", "large/", "--prefix",
                            "--prev-kv", stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    count, _, rest = process.communicate(timeout=90)[0].partition(b"\n")
    assert count == b"%d" % VALUES and hashlib.sha256(rest).digest() == values, count[:300]
    assert peak_bytes(cluster, "p1") < 64 << 20


def costly_writes(cluster):
    keys = [{"key": gateway.b64(f"costly/{i}")} for i in range(20)]
    everything = {"key": gateway.b64("costly/"), "range_end": gateway.b64("costly0")}
    for key in keys:
        gateway.call(cluster.node("v1").client, "kv/put", {**key, "value": gateway.b64(VALUE)})

    def error(path, body):
        return gateway.request(cluster.node("p1").client, f"/v3/kv/{path}", body, timeout_s=60).json()["message"]

    def with_lists(count):
        return {"success": [{"request_put": {"key": "aw=="}}] + [{"request_range": everything}] * count}

    assert "eighth of the leader's free memory budget" in error("txn", with_lists(10))
    assert "may return 256MiB" in error("txn", with_lists(20))
    assert "ignore_value" in error("txn", {"success": [{"request_put": {**key, "ignore_value": True}} for key in keys]})
    assert "was applied, but its response is too large" in error("deleterange", {**everything, "prev_kv": True})
    assert "kvs" not in gateway.call(cluster.node("l1").client, "kv/range", everything)


def main():
    results = harness.Results()
    results.case("raised limits", raised_limits)
    limits = {role: [f"--max-txn-ops={OPS}", f"--memory-limit={memory}"]
              for role, memory in (("voter", "4GiB"), ("learner", "256MiB"), ("proxy", "64MiB"))}
    with harness.coppice(1, 1, 1, limits) as cluster:
        results.case("a raised limit of operations applies", many_operations, cluster)
        results.case("a delete returns 64 MiB through a small proxy", previous_values, cluster)
        results.case("writes that return too much name their limit", costly_writes, cluster)
    with harness.coppice(1, 1, 1) as cluster:
        expected = fill(cluster)
        results.case("64 MiB from each tier", arrives, cluster, expected)
        results.case("a proxy's memory is bounded", bounded, cluster, expected)
        results.case("keys only", without_values, cluster)
        results.case("clients that leave in the middle", gone_client, cluster, expected)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
