#!/usr/bin/env python3
"""Makes each tier the bottleneck on emulated machines, checks the verdict and follows its advice.

It needs about one idle core. Arguments select cases by a part of their names.
"""

import contextlib
import os
import subprocess
import sys
import time
from pathlib import Path

import harness
from cluster import gateway
from harness import coppicectl, eventually

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from scale_out import dilation, fleet  # noqa: E402

FACTOR = 12
WINDOW_S = 8  # the nodes' five seconds, and the delay of polling
GAIN_MIN = 1.25
READS = ("range", "--streams=300")
PUTS = ("put", "--streams=300")
ONE_WRITER = ("put", "--connections=1", "--streams=1")


class Rig:
    """Rig is a cluster whose nodes each have an emulated one-core machine."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.machines = {node.name: dilation.Machine(Path(cluster.folder), node.name, cores=1)
                         for node in cluster.nodes()}
        self.machines["generator"] = dilation.Machine(Path(cluster.folder), "generator", cores=0)
        self.generator = fleet.Generator(self.machines["generator"].prefix)
        cluster.launch = lambda node: (list(self.machines[node.name].prefix), None)

    def start(self, *names):
        for name in names:
            self.cluster.start(name)
        self.cluster.wait_ready(names)

    def set(self, role, field, value):
        for node in self.cluster.nodes(role):
            self.machines[node.name].fields[field] = value

    def arguments(self, load):
        proxies = [node.client for node in self.cluster.nodes("proxy") if self.cluster.pid(node.name)]
        return [load[0], f"--target={','.join(proxies)}", "--keys=100000", "--value-size=64", "--connections=6",
                *load[1:]]

    def rate(self, load):
        result, = fleet.run_together([self.generator], [[*self.arguments(load), "--warmup=0.7s", "--duration=1s"]])
        assert not result["bad"], result["errors"]
        return result["requests_per_s"]

    @contextlib.contextmanager
    def running(self, load):
        command = self.generator.command([*self.arguments(load), "--duration=100s", "--quiet"])
        with subprocess.Popen(command) as process:
            try:
                yield
                assert process.poll() is None, "the generator has failed"
            finally:
                process.kill()

    def status(self):
        status = coppicectl.json(self.cluster.node("v1").client, "--command-timeout=30s", "cluster")
        print(f"    {status['utilization']} {status['verdict']}", flush=True)
        for node in gateway.request(self.cluster.node("v1").metrics, "/ui/data", {}).json()["nodes"]:
            print(f"      {node['name']}: {node.get('figures', {}).get('load')}", flush=True)
        return status

    def limited(self):
        return [labels["resource"] for node in self.cluster.nodes("voter")
                for labels, value in self.cluster.scrape(node.name).series("coppice_cluster_limited") if value]

    def expect_silence(self, load):
        with self.running(load):
            for _ in range(WINDOW_S):
                time.sleep(FACTOR)
                assert not self.limited(), self.status()
            assert not self.status()["verdict"]

    def expect_verdict(self, load, resource, advice):
        """The metric comes first, so that no other request has started a poll."""
        with self.running(load):
            try:
                eventually(lambda: self.limited() == [resource], 2 * WINDOW_S * FACTOR, every_s=1)
            finally:
                status = self.status()
            assert status["limited_by"] == resource and advice in status["verdict"] and not status["problems"], status
            done = coppicectl.run(self.cluster.node("p1").client, "--command-timeout=30s", "cluster")
            assert done.returncode == 0 and advice in done.stderr and "Limited" not in done.stdout, done

    def gain(self, load, change):
        before = self.rate(load)
        change()
        after = self.rate(load)
        print(f"    {before:.0f} -> {after:.0f} requests/s", flush=True)
        return after / before


@contextlib.contextmanager
def emulated(names):
    extra = {role: ["--threads=1"] for role in ("voter", "learner", "proxy")}
    with harness.coppice(names.count("v"), 3, 6, extra, started=["p1"], ready=False) as cluster:
        cluster.kill("p1")  # it is not on its machine yet
        rig = Rig(cluster)
        rig.start(*names.split())
        rig.rate(("range", "--preload", "--rate=100"))
        time.sleep(WINDOW_S)  # the preload leaves the nodes' averages
        dilation.slow_down(rig.machines.values(), FACTOR)
        yield rig
        for name in filter(cluster.pid, cluster.config["names"]):
            cluster.kill(name)  # a clean stop is slow on this clock


def proxies():
    with emulated("v1 l1 p1") as rig:
        rig.rate(READS)  # a blip
        rig.expect_silence((*READS, "--rate=20000", "--send-interval=2ms"))
        rig.expect_verdict(READS, "proxies", "add a proxy")
        assert rig.gain(READS, lambda: rig.start("p2")) > GAIN_MIN


def learners():
    lists = ("list", "--streams=100")  # with many more, the proxies would merge them
    with emulated("v1 l1 p1 p2 p3 p4 p5 p6") as rig:
        rig.expect_verdict(lists, "learners", "add a learner")
        # The voter serves a third of the lists so far, so one more learner's gain would be within the noise.
        assert rig.gain(lists, lambda: rig.start("l2", "l3")) > GAIN_MIN


def reads_at_a_voter():
    with emulated("v1 p1 p2 p3 p4 p5 p6") as rig:
        rig.expect_verdict(READS, "learners", "add a learner")
        assert rig.gain(READS, lambda: rig.start("l1")) > GAIN_MIN


def leader():
    with emulated("v1 v2 v3 p1 p2 p3") as rig:
        rig.expect_silence(ONE_WRITER)
        rig.expect_verdict(PUTS, "leader", "faster CPUs")
        assert rig.gain(PUTS, lambda: rig.set("voter", dilation.CORES, 0)) > GAIN_MIN


def disks():
    writers = ("put", "--streams=32")
    with emulated("v1 v2 v3 p1") as rig:
        rig.set("voter", dilation.SYNC_TIME, 20_000_000)
        rig.expect_silence(ONE_WRITER)
        rig.expect_verdict(writers, "disks", "faster disks")
        assert rig.gain(writers, lambda: rig.start("l1", "p2")) < GAIN_MIN
        assert rig.gain(writers, lambda: rig.set("voter", dilation.SYNC_TIME, 2_000_000)) > GAIN_MIN


def main():
    results = harness.Results()
    results.each(case for case in (proxies, learners, reads_at_a_voter, leader, disks)
                 if any(part in case.__name__ for part in sys.argv[1:] or [""]))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
