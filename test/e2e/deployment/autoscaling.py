#!/usr/bin/python3
"""Kubernetes' autoscaling algorithm, with the chart's settings, scales real learners and proxies behind HAProxy.

Every server has an emulated core (ADR 0056), so the chart's CPU requests and the proxies' routing thresholds apply
unchanged. The autoscaler's periods and the connection age are compressed by one factor. etcd's Go client sends the
load and checks every reply. It takes about seven minutes, and needs up to a core and a half.

Arguments go to `helm template`, such as --set learners.autoscaling.targetCPUUtilization=30.
"""

import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import yaml

import harness
import helm_values
from support import conda
from support.autoscaler import SYNC_PERIOD_S, TOLERANCE, Autoscaler
from support.balancer import HaProxy, recipes, with_addresses

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from measure.clients import checked, go_driver  # noqa: E402
from scale_out import dilation  # noqa: E402

DILATION = 20  # real seconds per second of the servers
COMPRESSION = 120  # the autoscaler's seconds per second of the servers, whose shortest connection age is 1 s
# The learners' CPU may fall only once fewer proxies send larger batches, so the last phase spans both tiers' windows.
PHASES = [(1, 3), (4, 12), (1, 24)]  # units of load, and the autoscaler's minutes
SETTLED_SAMPLES = 8  # at the end of a phase
KEYS = 2000
UNIT = {"range": (100, 20), "batch": (100, 20), "put": (10, 1)}  # requests per real second, and connections
UNIT_CORES = 1  # The rates are scaled so that a unit costs the proxies about this much on any machine.


class Tier:
    """Tier starts and stops the processes of one role, as its autoscaler and workload controller would."""

    def __init__(self, role, objects):
        own = {each["kind"]: each["spec"] for each in objects if each["metadata"]["name"] == f"coppice-{role}"}
        spec = own["HorizontalPodAutoscaler"]
        container, = own[spec["scaleTargetRef"]["kind"]]["template"]["spec"]["containers"]
        self.autoscaler = Autoscaler(spec, float(str(container["resources"]["requests"]["cpu"]).replace("m", "e-3")))
        self.role, self.least, self.most = role, spec["minReplicas"], spec["maxReplicas"]
        self.ready_delay_s = container["readinessProbe"].get("initialDelaySeconds", 0)
        flags = dict(arg.split("=", 1) for arg in container["args"])
        age, = (each["value"] for each in container["env"] if each["name"] == "COPPICE_MAX_CONNECTION_AGE")
        age_ms = 60_000 * int(flags.get("--max-connection-age", age).removesuffix("m"))
        delay_ms = 1000 * int(flags["--shutdown-delay"].removesuffix("s"))  # for HAProxy, which has the real clock
        self.flags = [f"--threads={flags['--threads']}", f"--max-connection-age={age_ms // COMPRESSION}ms",
                      f"--shutdown-delay={delay_ms // DILATION}ms"]
        self.probed_from = {f"{role[0]}{i + 1}": 0 for i in range(self.least)}  # of each pod, in the order of starts
        self.ready = set(self.probed_from)

    def step(self, machines, now_s):
        """Returns the cores that each pod used since the last step."""
        cluster = machines.cluster
        cores = {name: machines.take_cores(name) for name in self.probed_from}
        wanted = self.autoscaler.step(now_s, [cores[name] if name in self.ready else None for name in cores])
        self.ready |= {name for name in cores.keys() - self.ready
                       if now_s >= self.probed_from[name] and not cluster.not_ready(name)}
        while len(self.probed_from) < wanted:
            name = cluster.add(self.role[0])
            cluster.start(name)
            self.probed_from[name] = now_s + self.ready_delay_s
        while len(self.probed_from) > wanted:
            cluster.signal(self.probed_from.popitem()[0], signal.SIGTERM)
        return list(cores.values())


class Machines:
    """Machines gives each process of a cluster an emulated machine, and measures its CPU."""

    def __init__(self, cluster):
        self.cluster, self.machines, self.taken, self.slow = cluster, {}, {}, False
        cluster.launch = self.launch

    def launch(self, node):
        machine = self.machines[node.name] = dilation.Machine(Path(self.cluster.folder), node.name, cores=1)
        if self.slow:
            dilation.slow_down([machine], DILATION)
        self.taken[node.name] = time.monotonic(), 0
        return list(machine.prefix), harness.server_environment()

    def slow_down(self):
        self.slow = True
        dilation.slow_down(self.machines.values(), DILATION)

    def take_cores(self, name):
        """The emulated cores that a running process used since the last call."""
        assert self.cluster.pid(name), f"{name} exited:\n{self.cluster.last_lines(name)}"
        then, before = self.taken[name]
        now, charged = self.taken[name] = time.monotonic(), self.machines[name].charged_s
        return DILATION * (charged - before) / (now - then)


@contextlib.contextmanager
def emulated_cluster(learners, proxies):
    with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder:
        cluster = harness.Cluster(folder, harness.BIN_DIR)
        cluster.create(3, learners.least, proxies.least, harness.free_base_port(),
                       {"voter": ["--threads=1"], "learner": learners.flags, "proxy": proxies.flags})
        machines = Machines(cluster)
        try:
            for name in cluster.config["names"]:
                cluster.start(name)
            cluster.wait_ready(cluster.config["names"])
            checked(json.loads(subprocess.check_output([go_driver(), "fill", f"--target={cluster.endpoints('voter')}",
                                                        f"--keys={KEYS}", f"--operations={KEYS // 100}"])))
            machines.slow_down()
            yield machines
        finally:
            for name in filter(cluster.pid, cluster.config["names"]):
                cluster.kill(name)


@contextlib.contextmanager
def load(endpoint, units, speed, reports):
    """Runs open loops meanwhile, and appends their results to `reports`."""
    with contextlib.ExitStack() as stack:
        drivers = []
        for scenario, (rate, connections) in UNIT.items():
            rate = units * round(rate * speed)
            driver = stack.enter_context(subprocess.Popen(
                [go_driver(), scenario, f"--target={endpoint}", f"--keys={KEYS}", f"--rate={rate}", "--warmup=0s",
                 f"--connections={units * connections}", "--until-eof"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                env=dict(os.environ, GOMAXPROCS="2", GOGC="800")))
            stack.callback(driver.kill)
            drivers.append((driver, rate))
            assert driver.stdout.readline(), "the client could not start"
        yield
        reports += [json.loads(driver.communicate(timeout=60)[0]) | {"rate": rate} for driver, rate in drivers]


def calibrate(machines, endpoint, proxies):
    """Returns the factor for the rates of UNIT."""
    with load(endpoint, 1, 1, []):
        for seconds in (3, 10):  # a warm-up, and the sample
            time.sleep(seconds)
            cores = sum(map(machines.take_cores, proxies.ready))
    return UNIT_CORES / cores


def run_phase(machines, tiers, start_s, minutes):
    """Returns each tier's samples."""
    samples, began = {tier: [] for tier in tiers}, time.monotonic()
    for elapsed_s in range(SYNC_PERIOD_S, 60 * minutes + 1, SYNC_PERIOD_S):
        time.sleep(max(0, began + elapsed_s * DILATION / COMPRESSION - time.monotonic()))
        for tier in tiers:
            samples[tier].append(tier.step(machines, start_s + elapsed_s))
        if elapsed_s % 60 == 0:
            print(f"     minute {(start_s + elapsed_s) // 60:2}:", *(
                f"{tier.role} cores {' '.join(f'{each:.2f}' for each in samples[tier][-1]):35}" for tier in tiers),
                flush=True)
    return samples


def run(learners, proxies):
    """Returns the samples of each phase, and the clients' results. The first unit's clients stay throughout."""
    phases, reports, port, now_s = [], [], harness.free_port(), 0
    with emulated_cluster(learners, proxies) as machines:
        slots = [machines.cluster.make_node(f"p{i + 1}") for i in range(proxies.most)]
        (recipe, _), _ = recipes()
        with HaProxy(with_addresses(recipe, slots, port), port) as balancer:
            speed = calibrate(machines, balancer.endpoint, proxies)
            with load(balancer.endpoint, 1, speed, reports):
                for units, minutes in PHASES:
                    rate = units * speed * DILATION * sum(rate for rate, _ in UNIT.values())
                    print(f"     {rate:,.0f} requests per emulated second", flush=True)
                    with load(balancer.endpoint, units - 1, speed, reports) if units > 1 else contextlib.nullcontext():
                        phases.append(run_phase(machines, (learners, proxies), now_s, minutes))
                    now_s += 60 * minutes
    return phases, reports


def no_call_fails(reports):
    print(f"     {sum(series['ok'] for report in reports for series in report['series']):,} calls")
    for report in map(checked, reports):
        assert report["requests_per_s"] > 0.97 * report["rate"], report


def follows_the_load(tier, before, high, after):
    first, peak, last = (len(samples[-1]) for samples in (before, high, after))
    assert first < peak < tier.most and last < peak and last <= first + 1, (first, peak, last)
    ratio = statistics.median(map(tier.autoscaler.ratio, high[-SETTLED_SAMPLES:]))
    assert 0.5 < ratio <= 1 + TOLERANCE, f"the tier ended the peak at {ratio:.2f} times its target"


def does_not_oscillate(_tier, before, high, after):
    rising, falling = [len(cores) for cores in before + high], [len(cores) for cores in after]
    assert rising == sorted(rising) and falling == sorted(falling, reverse=True), (rising, falling)


def new_pods_get_load(_tier, before, high, _after):
    """Proxies may leave a learner idle again, so two minutes of load suffice. The newest pods may lack the time."""
    for pod in range(len(before[-1]), len(high[-2 * SETTLED_SAMPLES])):
        shares = [cores[pod] / statistics.mean(cores) for cores in high if pod < len(cores)]
        assert sum(share > 0.6 for share in shares) >= SETTLED_SAMPLES, (pod, shares)


def learners_do_not_run_away(high):
    """This load costs the learners less than the proxies. With too low a target, they grow as batches shrink."""
    learners, proxies = (len(samples[-1]) for samples in high.values())
    assert learners <= proxies + 1, (learners, proxies)


def the_algorithm_has_tolerance_windows_and_policies():
    def replicas(*samples):
        autoscaler = Autoscaler(yaml.safe_load("""
            {minReplicas: 2, maxReplicas: 9, metrics: [{resource: {name: cpu, target: {averageUtilization: 50}}}],
             behavior: {scaleUp: {policies: [{type: Percent, value: 100, periodSeconds: 200}]},
                        scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 200}]}}}"""), 2)
        return [autoscaler.step(100 * i, cores) for i, cores in enumerate(samples)]
    assert replicas([1.08] * 2, [1.2] * 2, [1.5, 1.5, None]) == [2, 3, 3]
    assert replicas([9] * 3, [9] * 6, [9] * 6) == [6, 6, 9]
    assert replicas(*[[0] * 4] * 4, *[[0] * 3] * 2, *[[0] * 2] * 2) == [4, 4, 4, 3, 3, 2, 2, 2]


def main():
    results = harness.Results()
    results.each([the_algorithm_has_tolerance_windows_and_policies])
    helm = conda.program("kubernetes-helm", "helm")
    if not helm or not shutil.which("go"):
        results.skip("the cases with a cluster", "Helm or Go is missing")
        return results.close()
    done = helm_values.render(helm, "--set=learners.autoscaling.enabled=true,proxies.autoscaling.enabled=true",
                              *sys.argv[1:])
    assert done.returncode == 0, done.stderr
    objects = list(filter(None, yaml.safe_load_all(done.stdout)))
    tiers = [Tier(role, objects) for role in ("learner", "proxy")]
    phases, reports = run(*tiers)
    results.each([no_call_fails], reports)
    results.each([learners_do_not_run_away], phases[1])
    for tier in tiers:
        for case in (follows_the_load, does_not_oscillate, new_pods_get_load):
            results.case(f"{tier.role} tier: {case.__name__.replace('_', ' ')}", case, tier,
                         *(phase[tier] for phase in phases))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
