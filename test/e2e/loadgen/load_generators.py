#!/usr/bin/env python3
"""Several load generators as one, and the benchmarks' rounds. Nothing asserts a time.

The suite runs itself in a network and mount namespace, and gives each generator a further one as its host. Where
namespaces are not permitted, the cases that need them are reported as skipped.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import urllib.request

import harness
from cluster import Cluster, Node
from cluster.metrics import Scrape

LOADGEN = os.path.join(harness.ROOT, "loadgen")
sys.path.append(LOADGEN)

from measure import rounds  # noqa: E402
from scale_out import fleet  # noqa: E402

UNSHARE = ["unshare", "--mount", "--net", "--map-root-user"]
SERVER = "10.78.0.1"
# Hosts a and b reach the server through a veth pair each. Host c has no link.
NETWORK = f"""set -e
mount -n -t tmpfs hosts /run
ip link set lo up
ip address add {SERVER}/32 dev lo
ip netns add c
for host in a:1 b:2; do
  name=${{host%:*}} net=10.78.${{host#*:}}
  ip netns add $name
  ip link add to-$name type veth peer name eth0 netns $name
  ip address add $net.1/24 dev to-$name
  ip link set to-$name up
  ip -n $name address add $net.2/24 dev eth0
  ip -n $name link set eth0 up
  ip -n $name route add default via $net.1
done
"""
# Like ssh, it hands the command to a shell on the host.
MOCK_SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
echo "a login script's greeting"
exec ip netns exec "$2" sh -c "$3"
"""


class Remote(Cluster):
    def make_node(self, name):
        return Node(name, self.config["base_port"], SERVER)


@contextlib.contextmanager
def one_voter(isolated):
    with tempfile.TemporaryDirectory() as folder:
        with open(os.open(os.path.join(folder, "ssh"), os.O_WRONLY | os.O_CREAT, 0o700), "w") as ssh:
            ssh.write(MOCK_SSH)
        cluster = (Remote if isolated else Cluster)(folder, harness.BIN_DIR)
        cluster.create(1, 0, 0, harness.free_base_port())
        try:
            cluster.start("v1")
            cluster.wait_ready(["v1"])
            yield cluster
        finally:
            cluster.stop(["v1"])


def revision(cluster):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{cluster.endpoints('voter')}/v3/kv/range", b'{"key": "aw=="}', harness.WAIT_S) as reply:
        return int(json.load(reply)["header"]["revision"])


def run_fleet(cluster, *arguments):
    return subprocess.run([sys.executable, os.path.join(LOADGEN, "fleet.py"), *arguments, "--target",
                           cluster.endpoints("voter")], capture_output=True, text=True, timeout=120, check=False,
                          env=dict(os.environ, PATH=f"{cluster.folder}:{os.environ['PATH']}"))


def generators_on_two_hosts_send_the_operations_asked_for(cluster):
    before, path = revision(cluster), os.path.join(cluster.folder, "merged.json")
    done = run_fleet(cluster, "mixed", "--on", "ip netns exec a", "--ssh", "b", "--operations", "501", "--keys", "20",
                     "--preload", "--read-ratio", "0.5", "--prefix", "a b;", "--json", path)
    assert done.returncode == 0 and "generators: 2" in done.stdout, done.stderr
    with open(path, encoding="utf-8") as file:
        merged = json.load(file)
    series = {one["name"]: one for one in merged["series"]}
    assert series["put"]["ok"] + series["linearizable"]["ok"] == 501, series
    assert revision(cluster) - before == 20 + series["put"]["ok"], "one preload, and each counted put"
    assert merged["bad"] == series["linearizable"]["missing"] == 0, "no read starts before the preload has ended"
    assert all(sum(count for _, count in one["histogram_us"]) == one["ok"] for one in series.values()), series
    assert [use["name"] for use in merged["cpu"]] == ["loadgen"] * 2, merged["cpu"]


def no_generator_starts_if_one_cannot_connect(cluster):
    before = revision(cluster)
    done = run_fleet(cluster, "put", "--on", "ip netns exec a", "--on", "ip netns exec c", "--operations", "10")
    assert done.returncode == 1 and "ip netns exec c: " in done.stderr, done.stderr
    assert revision(cluster) == before
    done = run_fleet(cluster, "put", "--on", "ip netns exec a", "--operations", "10", "--duration", "1s")
    assert done.returncode == 1 and "--operations cannot be combined" in done.stderr, done.stderr


def ctrl_c_gives_the_partial_results_of_all_generators(cluster):
    before, path = revision(cluster), os.path.join(cluster.folder, "partial.json")
    command = [sys.executable, os.path.join(LOADGEN, "fleet.py"), "put", "--on=env", "--on=env", "--rate=100",
               "--warmup=0s", "--duration=60s", "--value-size=1KiB", f"--endpoints={cluster.endpoints('voter')}"]
    refused = subprocess.run([*command, f"--json={path}/absent"], capture_output=True, timeout=30, check=False)
    assert refused.returncode == 1 and revision(cluster) == before, refused
    with subprocess.Popen([*command, f"--json={path}"], stdout=subprocess.PIPE, text=True,
                          start_new_session=True) as process:
        try:
            harness.eventually(lambda: revision(cluster) > before + 40)
        finally:
            os.killpg(process.pid, signal.SIGINT)  # as a terminal does
        table = process.communicate(timeout=30)[0]
    assert process.returncode == 130 and "of 1024 B" in table and ", partial" in table, table
    with open(path, encoding="utf-8") as file:
        merged = json.load(file)
    assert merged["partial"] and merged["series"][0]["values"]["count"] == merged["series"][0]["ok"] > 0, merged


def generate(cluster, *arguments):
    done = subprocess.run([os.path.join(harness.BIN_DIR, "coppice-loadgen"), "run", *arguments, "--json=-", "--target",
                           cluster.endpoints("voter")], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


def threads_divide_the_preload_and_the_operations(cluster):
    before = revision(cluster)
    result, _ = generate(cluster, "put", "--threads=16", "--operations=101", "--keys=10", "--preload")
    assert (result["series"][0]["ok"], revision(cluster) - before) == (101, 111), result


def every_transaction_writes_and_reaches_the_watchers(cluster):
    def transactions():
        return Scrape(cluster.endpoints("voter")).count("grpc_server_handled_total", grpc_method="Txn")

    before, handled = revision(cluster), transactions()
    result, _ = generate(cluster, "txn", "--operations=50", "--keys=2", "--watchers=3", "--prefix=txn/")
    assert (result["series"][0]["ok"], result["watch"]["watchers"], result["bad"]) == (50, 3, 0), result
    assert revision(cluster) - before == transactions() - handled == 51, "the last one ends the watches"


def threads_take_turns_at_a_low_rate(cluster):
    before = revision(cluster)
    generate(cluster, "put", "--threads=16", "--rate=1", "--warmup=0s", "--duration=2s")
    assert 0 < revision(cluster) - before < 16  # the last thread's turn is after 15 s


def lists_notice_absent_keys(cluster):
    for flags, missing in ((["--keys=25", "--list-keys=10", "--preload"], 0), (["--keys=26"], 50)):
        result, _ = generate(cluster, "list", "--prefix=list/", "--operations=50", "--rate=500", "--threads=2",
                             "--send-interval=5ms", *flags)
        assert [result["series"][0][name] for name in ("ok", "wrong", "missing")] == [50, 0, missing], result


def watchers_time_the_puts_of_every_thread(cluster):
    watch = generate(cluster, "watch", "--threads=3", "--watchers=10", "--keys=2", "--rate=100", "--warmup=0s",
                     "--duration=2s", "--histograms")[0]["watch"]
    assert watch["watchers"] == 10 and sum(count for _, count in watch["histogram_us"]) == watch["events"] > 0, watch


def a_missed_rate_is_reported(cluster):
    load = ("range", "--rate=600000", "--connections=1", "--streams=1", "--operations=200")
    result, log = generate(cluster, *load)
    assert result.get("missed_rate") and "warning: missed the requested rate" in log, result
    assert "warning: generator 1: missed the requested rate" in run_fleet(cluster, *load, "--on=env").stdout


def reads_of_unwritten_keys_name_preload(cluster):
    for scenario in ("range", "list", "mixed"):
        load = (scenario, f"--prefix=unwritten-{scenario}/", "--keys=100", "--operations=50")
        assert "add --preload" in generate(cluster, *load)[1]
        assert "--preload" not in generate(cluster, *load, "--preload")[1] + generate(cluster, *load)[1]


def the_demo_load_fails_on_a_wrong_reply_and_leaves_no_keys(cluster):
    """A wrapper shortens the run, and then falsifies its result or its history."""
    endpoint = cluster.endpoints("voter")
    for fault, cause in (("", ""), ('s/"bad": 0/"bad": 1/', "wrong reply"),
                         (r'/"get"/s/"value": *"/&f/', "violates the guarantees")):
        with tempfile.TemporaryDirectory() as folder:
            wrapper = f"""() {{
                [ "$1" = run ] || {{ command coppice-loadgen "$@"; return; }}
                command coppice-loadgen "$@" --rate=200 --duration=1s && sed -i '{fault}' "$TMPDIR"/*/*; }}"""
            variables = {"PATH": f"{harness.BIN_DIR}:{os.environ['PATH']}", "TMPDIR": folder,
                         "BASH_FUNC_coppice-loadgen%%": wrapper}
            done = subprocess.run([os.path.join(harness.ROOT, "deploy/demo-load.sh"), endpoint], text=True,
                                  capture_output=True, env=os.environ | variables, check=False)
            assert done.returncode == bool(fault) and cause in done.stderr and not os.listdir(folder), done
        assert not harness.coppicectl(endpoint, "get", "demo-load", "--prefix")


def percentiles_come_from_the_summed_histograms():
    def part(histogram, slowest):
        return {**dict.fromkeys(fleet.COUNTS, 0), "name": "put", "ok": sum(count for _, count in histogram),
                "errors": 1, "values": {"count": 0}, "histogram_us": histogram, "latency_us": {"max": slowest}}

    merged = fleet.merge_series([part([[10, 890], [50, 90]], 50), part([[10, 10], [1007, 10]], 1003)], seconds=2)
    assert merged["latency_us"] == {"p50": 10, "p90": 10, "p99": 50, "p99_9": 1003, "max": 1003}, merged
    assert (merged["ok"], merged["errors"], merged["per_s"]) == (1000, 2, 500), merged


def rounds_alternate_and_a_failed_one_is_left_out():
    order = []

    def measure(cost):
        order.append(cost)
        if len(order) == 6:
            raise RuntimeError("a wrong reply")
        return {"cpu_us": cost}

    sides = {"coppice": lambda: measure(1), "peer": lambda: measure(4)}
    found = rounds.alternate("row", sides, 3)
    assert order == [1, 4, 4, 1, 1, 4], order
    assert rounds.ratios(found["rounds"], "cpu_us") == [0.25, 0.25], found
    assert found["failures"] == ["row, round 3, peer: a wrong reply"], found


def isolate():
    """Restarts the suite in its own namespaces and makes the hosts there. Returns False if that is not permitted."""
    here = " ".join(os.readlink(f"/proc/self/ns/{kind}") for kind in ("mnt", "net"))
    outer = os.environ.get("COPPICE_OUTER_NAMESPACES")
    if not outer:
        if subprocess.run([*UNSHARE, "sh", "-c", NETWORK], capture_output=True, check=False).returncode != 0:
            return False
        os.environ["COPPICE_OUTER_NAMESPACES"] = here
        os.execvp(UNSHARE[0], [*UNSHARE, sys.executable, *sys.argv])
    assert not set(outer.split()) & set(here.split())
    del os.environ["COPPICE_OUTER_NAMESPACES"]
    subprocess.run(["sh", "-c", NETWORK], check=True)
    return True


def main():
    isolated = isolate()
    results = harness.Results()
    for case in (percentiles_come_from_the_summed_histograms, rounds_alternate_and_a_failed_one_is_left_out):
        results.case(case.__name__.replace("_", " "), case)
    with one_voter(isolated) as cluster:
        for case in (threads_divide_the_preload_and_the_operations, lists_notice_absent_keys,
                     watchers_time_the_puts_of_every_thread, a_missed_rate_is_reported,
                     every_transaction_writes_and_reaches_the_watchers,
                     threads_take_turns_at_a_low_rate, reads_of_unwritten_keys_name_preload,
                     ctrl_c_gives_the_partial_results_of_all_generators,
                     the_demo_load_fails_on_a_wrong_reply_and_leaves_no_keys):
            results.case(case.__name__.replace("_", " "), case, cluster)
        for case in (generators_on_two_hosts_send_the_operations_asked_for, no_generator_starts_if_one_cannot_connect):
            if isolated:
                results.case(case.__name__.replace("_", " "), case, cluster)
            else:
                results.skip(case.__name__.replace("_", " "), "namespaces are not permitted here")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
