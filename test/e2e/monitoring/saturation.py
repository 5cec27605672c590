#!/usr/bin/env python3
"""The busy ratios and the verdict tell apart a full write stage, a full loop, full CPUs and a contended machine.

With the argument `long`, it runs the cases that need two idle CPUs instead.
"""

import contextlib
import itertools
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

import harness
from cluster import gateway
from cluster.wait import becomes_true
from harness import eventually

STAGES = "coppice_write_stage_busy_ratio"
READS = ("range", "--consistency=serializable", "--streams=1000")
CPUS = sorted(os.sched_getaffinity(0))


def pin(pid, cpu):
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), {cpu})


@contextlib.contextmanager
def running(cpu, *command):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            pin(process.pid, cpu)
            yield
            assert process.poll() is None, f"{command} has ended"
        finally:
            process.kill()


def load(cluster, names, *arguments):
    targets = ",".join(cluster.node(name).client for name in names)
    return running(CPUS[-1], harness.LOADGEN, "run", *arguments, f"--target={targets}", f"--connections={len(names)}",
                   "--keys=1000", "--preload", "--duration=600s", "--quiet")


def report(cluster):
    return gateway.request(cluster.node("v1").metrics, "/ui/data", {}).json()


def loads(cluster):
    return {node["name"]: node.get("figures", {}).get("load", {}) for node in report(cluster)["nodes"]}


def expect_verdict(cluster, *parts):
    def text():
        return (report(cluster)["verdict"] or {}).get("text", "")

    def matches(verdict):
        return all(part in verdict for part in parts)

    assert becomes_true(lambda: matches(text()), 30, every_s=0.5), (text(), loads(cluster))


def a_busy_worker_shows_as_its_write_stage():
    with harness.coppice(1, 1, extra={"learner": ["--threads=2"]}, started=["v1"]) as cluster:
        failpoints = Path(cluster.folder, "failpoints")
        cluster.launch = lambda _: ([], dict(harness.server_environment(), COPPICE_FAILPOINTS=str(failpoints)))
        cluster.start("l1")
        cluster.wait_ready(["l1"])
        # One long task would count as a hang, and an unready node is left out of the verdict.
        failpoints.write_text("worker.apply delay=1000\n", encoding="utf-8")
        stopping = threading.Event()

        def add_roles():  # the worker applies changes to roles
            for number in itertools.count():
                gateway.request(cluster.node("v1").client, "/v3/auth/role/add", {"name": f"reader{number}"})
                if stopping.wait(0.85):
                    return

        writer = threading.Thread(target=add_roles)
        writer.start()
        try:
            expect_verdict(cluster, "applying writes at l1", "apply stage", "More nodes would not help")
            scrape = cluster.scrape("l1")
            assert scrape.sum(STAGES, stage="apply") >= 0.9 and loads(cluster)["l1"]["write_stage"] == "apply"
            assert max(scrape.sum(STAGES, stage="send"), scrape.sum("coppice_read_busy_ratio")) < 0.65
        finally:
            stopping.set()
            writer.join()
            cluster.kill("l1")


def the_request_rate_covers_all_loops():
    """Each call of coppicectl may reach another loop, and the load is on one."""
    def rate():
        return harness.coppicectl.json(cluster.node("v1").client, "cluster")["nodes"][0]["requests_per_second"]

    with harness.coppice(1, 0, extra={"voter": ["--threads=16"]}) as cluster:
        with load(cluster, ["v1"], *READS, "--rate=500"):
            eventually(lambda: all(250 < rate() < 1000 for _ in range(3)), 20)
        eventually(lambda: rate() < 100)


def one_connection_calls_for_more_connections():
    with harness.coppice(1, 1, extra={"learner": ["--threads=16"]}) as cluster, load(cluster, ["l1"], *READS):
        expect_verdict(cluster, "one thread of l1", "more connections")
        assert cluster.scrape("l1").sum("coppice_read_busy_ratio") <= 0.55


def the_busy_ratio_follows_a_new_affinity():
    """Writes use the learner's CPU, but leave its I/O loop idle."""
    def ratio_covers_the_cpu():
        began, before = time.monotonic(), cluster.scrape("l1")
        time.sleep(2)
        after = cluster.scrape("l1")
        used = after.sum("process_cpu_seconds_total") - before.sum("process_cpu_seconds_total")
        cores, ratio = used / (time.monotonic() - began), after.sum("coppice_busy_ratio")
        print(f"    {cores:.2f} cores, busy ratio {ratio}", flush=True)
        return cores > 0.1 and ratio > 0.85 * cores and after.count("coppice_read_busy_ratio") < ratio / 2

    with harness.coppice(1, 1, extra={"learner": ["--threads=2"]}) as cluster:
        pin(cluster.pid("l1"), CPUS[0])
        pin(cluster.pid("v1"), CPUS[-1])
        with load(cluster, ["v1"], "put", "--streams=300", "--value-size=64"):
            eventually(lambda: ratio_covers_the_cpu() and ratio_covers_the_cpu(), 20)


def starved_learners_are_both_named():
    with harness.coppice(1, 3, extra={"learner": ["--threads=1"]}) as cluster:
        for name in ("l1", "l2"):
            pin(cluster.pid(name), CPUS[0])
        with running(CPUS[0], sys.executable, "-c", "while True: pass"), load(cluster, ["l1", "l2"], *READS):
            expect_verdict(cluster, "CPU contention", "l1", "l2")


def main():
    results = harness.Results()
    if sys.argv[1:] != ["long"]:
        results.each([a_busy_worker_shows_as_its_write_stage, the_request_rate_covers_all_loops])
    elif len(CPUS) < 2:
        results.skip("all cases", "they need two CPUs")
    else:
        results.each([one_connection_calls_for_more_connections, the_busy_ratio_follows_a_new_affinity,
                      starved_learners_are_both_named])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
