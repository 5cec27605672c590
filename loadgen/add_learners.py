#!/usr/bin/env python3
"""Learners are added, one by one, to a cluster that is asked for more reads than it can serve.

  loadgen/add_learners.py [--learners N] [--slot S] [--out results/adding-learners]

deploy/local.sh makes 5 voters and 2 proxies, and adds the learners. Each voter and learner is capped to 2.5 %
of a core, a new one once it is ready. One load runs all the time: 32,000 linearizable reads in flight, as in
`coppice-loadgen run read-scale-out`. Each number of learners has a slot of 50 s, at whose beginning one is added
and of which the last 15 s count: by then the new one has flushed what it caught up on. What a share of a core is
worth changes on a shared machine, so a control runs beside it: one voter with the same cap and a load of its own.
Takes 6 minutes, on a machine that has to be quiet.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import tempfile
import threading
import time

import bench_env
from bench_env import BIN, Caps, ROOT
from scale_out_samples import IDLE_MIN

CAP = 0.025
KEYS = 100_000
FLUSH_S = 33  # after its start a voter has saved what was written in its first 30 s: that takes seconds of its cap
IN_FLIGHT = ("--connections", "32", "--streams", "1000")
IN_FLIGHT_CONTROL = ("--connections", "4", "--streams", "250")
COUNTED_S = 15


class Local:
    """What deploy/local.sh does, with a cluster that `with` makes and removes."""

    def __init__(self, voters, proxies):
        self.shape = ("--voters", str(voters), "--learners", "0", "--proxies", str(proxies))
        self.scratch = tempfile.TemporaryDirectory(prefix="coppice-adding-")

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
                               os.path.join(self.scratch.name, "cluster")],
                              capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"local.sh {' '.join(words)}: {done.stderr.strip()}")
        return done.stdout.strip()


class Load:
    """One load for `seconds`; `rates` has (when, requests/s) of each second."""

    def __init__(self, target, in_flight, seconds, result):
        self.rates = []
        self.result = result
        self._process = subprocess.Popen(
            [os.path.join(BIN, "coppice-loadgen"), "run", "range", "--target", target, "--keys", str(KEYS), *in_flight,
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


def count(load, control, end):
    """What both did in the seconds before `end`."""
    begin = end - COUNTED_S
    if time.monotonic() > begin:
        raise RuntimeError("a learner was ready too late: use a longer --slot")
    time.sleep(begin - time.monotonic())
    busy, total = bench_env.cpu_times()
    time.sleep(end - time.monotonic())
    busy_after, total_after = bench_env.cpu_times()
    reads, controls = statistics.mean(load.since(begin)), statistics.mean(control.since(begin))
    return {"reads_per_s": reads, "control_per_s": controls, "against_control": reads / controls,
            "machine_idle": 1 - (busy_after - busy) / (total_after - total), "each_second": load.since(begin)}


def measure(args):
    rows, seconds = [], args.slot * (args.learners + 1)
    with Caps(CAP) as caps, Local(5, 2) as local, Local(1, 0) as alone, tempfile.NamedTemporaryFile() as out:
        started, proxies, voter = time.monotonic(), local("endpoints", "proxy"), alone("endpoints", "voter")
        preload(proxies)
        preload(voter)
        time.sleep(max(0, started + FLUSH_S - time.monotonic()))
        caps.put([alone("pid", "v1"), *(local("pid", f"v{i}") for i in range(1, 6))])
        caps.set(True)
        with Load(proxies, IN_FLIGHT, seconds, out.name) as load, \
                Load(voter, IN_FLIGHT_CONTROL, seconds, os.devnull) as control:
            began = time.monotonic()
            for learners in range(args.learners + 1):
                slot = time.monotonic()
                if learners:
                    caps.put([local("pid", local("add-learner"))])
                    caps.set(True)
                rows.append({"learners": learners, "ready_s": time.monotonic() - slot,
                             **count(load, control, began + args.slot * (learners + 1))})
                print(f"{learners} learners: {rows[-1]['reads_per_s']:,.0f} reads/s", flush=True)
            return rows, load.finish()


def rises(rows, figure):
    if min(row["machine_idle"] for row in rows) < IDLE_MIN:
        return "**not valid**, as the machine itself was near saturation"
    fell = [str(row["learners"]) for row, before in zip(rows[1:], rows) if row[figure] <= before[figure]]
    return "**no**, not with learner " + ", ".join(fell) if fell else "yes"


def page(found):
    rows = found["rows"]
    table = "\n".join(
        f"| {row['learners']} | {row['reads_per_s']:,.0f} | {row['control_per_s']:,.0f} | "
        f"{row['against_control'] / rows[0]['against_control']:.2f}x | "
        + (f"{row['ready_s']:.1f} s" if row["learners"] else "-") + f" | {row['machine_idle']:.0%} |" for row in rows)
    reads = found["load"]["series"][0]
    machine = found["machine"]
    return f"""# Learners added to a busy cluster

`{found["command"]}`, {found["time"]}, commit `{found["commit"][:12]}`. {machine["cpu"]}, {machine["cores"]} cores.

5 voters and 2 proxies as `deploy/local.sh up` makes them, and 32,000 linearizable reads in flight all the time. Each
voter and learner is capped to {CAP:.1%} of a core. `deploy/local.sh add-learner` adds one after the other, each
capped once it is ready. The control is a lone voter with the same cap, busy at the same time: it shows how the machine's
speed changes. Means of the last {COUNTED_S} of each {found["slot"]} seconds:

| learners | reads/s | the control's | against none, at equal speed of the control | the new one was ready after | machine idle |
|---|---|---|---|---|---|
{table}

Reads rise each time: {rises(rows, "reads_per_s")}. Against the control: {rises(rows, "against_control")}.
Over the whole time clients
had {reads["ok"]:,} answers, {reads["errors"]:,} errors, {reads["wrong"]:,} wrong answers and {reads["missing"]:,}
keys that were not found.

[run.json](run.json) has the rate of every second.
"""


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--learners", type=int, default=5)
    parser.add_argument("--slot", type=int, default=50, help="seconds for each number of learners; default 50")
    parser.add_argument("--out", default=os.path.join(ROOT, "results", "adding-learners"))
    args = parser.parse_args()
    found = {"command": "loadgen/add_learners.py", "time": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
             "commit": bench_env.commit(), "machine": bench_env.machine(), "slot": args.slot}
    found["rows"], found["load"] = measure(args)
    bench_env.write_results(args.out, found, page(found))


if __name__ == "__main__":
    main()
