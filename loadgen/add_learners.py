#!/usr/bin/env python3
"""Learners are added, one by one, to a cluster that is asked for more reads than it can serve.

  loadgen/add_learners.py [--rounds N] [--learners N] [--slot S] [--out results/adding-learners]

deploy/local.sh makes 5 voters and 2 proxies, and adds the learners. Each voter and learner is capped to 2.5 %
of a core, a new one once it is ready and has saved its keys. One load runs all the time: 32,000 linearizable reads
in flight, as in `coppice-loadgen run read-scale-out`. Each number of learners has a slot, at whose beginning one is
added and of which the last seconds count. A round does this twice: with clients at the proxies, and behind HAProxy as
docs/operating/load-balancers.md sets it up. Takes 17 minutes, on a machine that has to be quiet.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time

import bench_env
from bench_env import BIN, Caps, Cluster, ROOT
from scale_out_samples import IDLE_MIN, spread

sys.path.append(os.path.join(ROOT, "test", "e2e"))

import haproxy  # noqa: E402  (needs the path above)

CAP = 0.025
KEYS = 100_000
IN_FLIGHT = ("--connections", "32", "--streams", "1000")
COUNTED_S = 6
DIRECT = "at the proxies"
WAYS = (DIRECT, "behind HAProxy")


class Local:
    """What deploy/local.sh does, with a cluster that `with` makes and removes."""

    def __init__(self, voters, proxies):
        self.shape = ("--voters", str(voters), "--learners", "0", "--proxies", str(proxies))
        self.scratch = tempfile.TemporaryDirectory(prefix="coppice-adding-")
        self.folder = os.path.join(self.scratch.name, "cluster")

    def __enter__(self):
        try:
            self("up", *self.shape, "--base-port", str(bench_env.base_port()))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self("down")
        self.scratch.cleanup()

    def __call__(self, *words):
        done = subprocess.run([os.path.join(ROOT, "deploy", "local.sh"), *words, "--bin-dir", BIN, "--dir",
                               self.folder],
                              capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"local.sh {' '.join(words)}: {done.stderr.strip()}")
        return done.stdout.strip()

    def nodes(self, role):
        return Cluster(self.folder, BIN).nodes(role)


class Load:
    """One load for `seconds`; `rates` has (when, requests/s) of each second."""

    def __init__(self, target, seconds, result):
        self.rates = []
        self.result = result
        self._process = subprocess.Popen(
            [os.path.join(BIN, "coppice-loadgen"), "run", "range", "--target", target, "--keys", str(KEYS), *IN_FLIGHT,
             "--warmup", "0s", "--duration", f"{seconds}s", "--json", result],
            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self._reader = threading.Thread(target=self._read)

    def __enter__(self):
        self._reader.start()
        return self

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        self._process.wait()
        self._reader.join()

    def _read(self):
        for line in self._process.stderr:
            if found := re.match(r" *\d+ s +(\d+)/s", line):
                self.rates.append((time.monotonic(), int(found.group(1))))

    def since(self, begin):
        return [rate for when, rate in self.rates if when > begin]

    def finish(self):
        """Its whole result."""
        self._process.wait(60)
        with open(self.result, encoding="utf-8") as f:
            return json.load(f)


def preload(target):
    subprocess.run([os.path.join(BIN, "coppice-loadgen"), "run", "put", "--target", target, "--preload", "--quiet",
                    "--keys", str(KEYS), "--duration", "0.5s", "--warmup", "0s"], stdout=subprocess.DEVNULL, check=True)


@contextlib.contextmanager
def entrance(local, way):
    """The addresses that clients are given."""
    if way == DIRECT:
        yield local("endpoints", "proxy")
        return
    port = bench_env.base_port()
    recipe = re.sub(r".*server p3 .*\n", "", haproxy.recipes()[0][0])
    with haproxy.HaProxy(haproxy.with_addresses(recipe, local.nodes("proxy"), port), port) as front:
        yield front.endpoint


def cap(local, caps, nodes):
    pids = [local("pid", node.name) for node in nodes]
    bench_env.flush(nodes)
    caps.put(pids)
    caps.set(True)


def count(load, end):
    """What it did in the seconds before `end`."""
    begin = end - COUNTED_S
    if time.monotonic() > begin:
        raise RuntimeError("a learner was ready too late: use a longer --slot")
    time.sleep(begin - time.monotonic())
    busy, total = bench_env.cpu_times()
    time.sleep(end - time.monotonic())
    busy_after, total_after = bench_env.cpu_times()
    return {"reads_per_s": statistics.mean(load.since(begin)),
            "machine_idle": 1 - (busy_after - busy) / (total_after - total)}


def measure(args, way):
    """One cluster, from no learner to all."""
    slots = []
    with Caps(CAP) as caps, Local(5, 2) as local, entrance(local, way) as target, tempfile.NamedTemporaryFile() as out:
        preload(target)
        cap(local, caps, local.nodes("voter"))
        with Load(target, args.slot * (args.learners + 1), out.name) as load:
            began = time.monotonic()
            for learners in range(args.learners + 1):
                if learners:
                    local("add-learner")
                    cap(local, caps, local.nodes("learner")[-1:])
                slots.append(count(load, began + args.slot * (learners + 1)))
            reads = load.finish()["series"][0]
        caps.set(False)
    print(f"{way}: {rates(slots)} reads/s, {reads['errors']} errors", flush=True)
    return {"way": way, "slots": slots, "reads": reads, "each_second": " ".join(map(str, load.since(0)))}


def rates(slots):
    return ", ".join(f"{slot['reads_per_s'] / 1000:.0f}" for slot in slots) + " k"


def section(way, runs):
    by_learners = [[slot["reads_per_s"] for slot in slots] for slots in zip(*(run["slots"] for run in runs))]
    steps = [[b / a for a, b in zip(before, after)] for before, after in zip(by_learners, by_learners[1:])]
    table = "\n".join(f"| {learners} | {spread(reads, '{:,.0f}')} | {spread(step)} | "
                      + (f"{sum(s > 1 for s in step)} of {len(step)}" if step else "-") + " |"
                      for learners, (reads, step) in enumerate(zip(by_learners, [[], *steps])))
    idle = min(slot["machine_idle"] for run in runs for slot in run["slots"])
    verdict = ("**not valid**" if idle < IDLE_MIN else
               "yes" if all(statistics.median(step) > 1 for step in steps) else "**no**")
    total = {what: sum(run["reads"][what] for run in runs) for what in ("ok", "errors", "wrong", "missing")}
    return f"""## Clients {way}

| learners | reads/s | against one learner fewer | runs in which they rose |
|---|---|---|---|
{table}

In the median, reads rise each time: {verdict}. The machine was {idle:.0%} idle at least. Over the whole time clients had
{total["ok"]:,} answers, {total["errors"]:,} errors, {total["wrong"]:,} wrong answers and {total["missing"]:,} keys that were not found.
"""


def page(found):
    machine = found["machine"]
    sections = "\n".join(section(way, [run for run in found["runs"] if run["way"] == way]) for way in WAYS)
    return f"""# Learners added to a busy cluster

`loadgen/add_learners.py`, {found["time"]}, commit `{found["commit"][:12]}`. {machine["cpu"]}, {machine["cores"]} cores.

5 voters and 2 proxies as `deploy/local.sh up` makes them, and 32,000 linearizable reads in flight all the time. Each
voter and learner is capped to {CAP:.1%} of a core. `deploy/local.sh add-learner` adds one every {found["slot"]} s, of which the last
{COUNTED_S} count. It is capped once it is ready and has saved its keys. The speed of a shared machine can change by more than
one learner adds, so the tables show medians of several runs (lowest to highest).

{sections}
HAProxy runs [the TCP recipe](../../docs/operating/load-balancers.md) in front of the proxies, with `/readyz` as its check.
[run.json](run.json) has the rate of every second.
"""


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--learners", type=int, default=5)
    parser.add_argument("--slot", type=int, default=16, help="seconds for each number of learners; default 16")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--out", default=os.path.join(ROOT, "results", "adding-learners"))
    args = parser.parse_args()
    found = {"time": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
             "commit": bench_env.commit(), "machine": bench_env.machine(), "slot": args.slot}
    found["runs"] = [measure(args, way) for _ in range(args.rounds) for way in WAYS]
    bench_env.write_results(args.out, found, page(found))


if __name__ == "__main__":
    main()
