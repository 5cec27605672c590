#!/usr/bin/env python3
"""The library that emulates machines. With `long`, whole clusters run on them, which needs some idle CPU."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import harness

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from scale_out import dilation, experiment, hosts, options, plan  # noqa: E402

FACTOR = 20
TWO_BUSY_THREADS = """
import json, threading, time
def burn():
    while time.thread_time() < 0.02:
        time.monotonic()
print(flush=True)
input()
began, threads = time.monotonic(), [threading.Thread(target=burn) for _ in range(2)]
[one.start() for one in threads], [one.join() for one in threads]
print(json.dumps(time.monotonic() - began))
"""


def run(one_core):
    """Returns the machine, and the seconds that passed on its clock and on the real one."""
    with tempfile.TemporaryDirectory() as folder:
        machine = dilation.Machine(Path(folder), "test", one_core)
        with subprocess.Popen([*machine.prefix, sys.executable, "-c", TWO_BUSY_THREADS], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            assert machine.charged_s == 0, "the setup runs at full speed"
            dilation.slow_down([machine], FACTOR)
            began = time.monotonic()
            return machine, json.loads(process.communicate(b"\n")[0]), time.monotonic() - began


def the_threads_of_a_server_share_one_slow_core():
    machine, emulated, real = run(one_core=True)
    assert machine.charged_s > 0.02 and 0.02 < emulated <= real / FACTOR, (machine.charged_s, emulated, real)


def a_generator_has_only_the_slow_clock():
    machine, emulated, real = run(one_core=False)
    assert machine.charged_s == 0 and 0 < emulated <= real / FACTOR, (machine.charged_s, emulated, real)


def learners_that_get_no_reads_show_no_gain():
    """The third layout is the control: the same servers, with the clients at the learners."""
    args, entries = options.parse(["--keys=1000", "--factor=60", "--settle=0", "--seconds=0.5", "--no-latency"])
    layouts = [plan.Layout("voter", 1), plan.Layout("voter", 1, 3), plan.Layout("learner", 1, 3)]
    cells = [plan.Cell("reads", layout, "read-only", "linearizable", "emulated") for layout in layouts]
    with hosts.connected(entries, args) as connected:
        samples = experiment.Experiment(connected, args, {}, None).measure(cells)
    alone, unused, used = (sample["rate"] for sample in samples)
    assert unused < 1.2 * alone and used > 2 * alone, (alone, unused, used)
    assert max(samples[1]["result"]["busy"]["learner"]) < 0.2 < min(samples[2]["result"]["busy"]["learner"])


def a_point_is_invalid_if_the_real_machine_is_too_small():
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    args, entries = options.parse(["--only=linearizable", "--keys=1000", "--factor=2", "--settle=0", "--no-latency"])
    with hosts.connected(entries, args) as connected:
        sample, = experiment.Experiment(connected, args, {}, None).measure(plan.cells(args)[:1])
    assert "the real machine was short of CPU" in sample["problems"], sample


def main():
    results = harness.Results()
    results.each([learners_that_get_no_reads_show_no_gain, a_point_is_invalid_if_the_real_machine_is_too_small]
                 if "long" in sys.argv else
                 [the_threads_of_a_server_share_one_slow_core, a_generator_has_only_the_slow_clock])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
