#!/usr/bin/env python3
"""The library that emulates machines. With `long`, whole clusters run on them, which needs some idle CPU."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from unittest import mock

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
# Four workers, of which AT_ONCE may run. Like a server's, they wait on a condition variable and read no slow clock.
WORKERS = r"""
#include <pthread.h>
#include <stdio.h>
pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
long done;
double Now(clockid_t clock) {
  timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}
void* Work(void* first) {
  for (long task = (long)first; task < TASKS; task += 4) {
    pthread_mutex_lock(&mutex);
    while (task >= done + AT_ONCE) pthread_cond_wait(&changed, &mutex);
    pthread_mutex_unlock(&mutex);
    for (double end = Now(CLOCK_THREAD_CPUTIME_ID) + TASK_S; Now(CLOCK_THREAD_CPUTIME_ID) < end;) continue;
    pthread_mutex_lock(&mutex);
    ++done;
    pthread_mutex_unlock(&mutex);
    pthread_cond_broadcast(&changed);
  }
  return nullptr;
}
int main() {
  puts("");
  fflush(stdout);
  getchar();
  const double began = Now(CLOCK_MONOTONIC);
  pthread_t threads[4];
  for (long i = 0; i < 4; ++i) pthread_create(&threads[i], nullptr, Work, (void*)i);
  for (pthread_t thread : threads) pthread_join(thread, nullptr);
  printf("%f", Now(CLOCK_MONOTONIC) - began);
}
"""


def run(cores, command=(sys.executable, "-c", TWO_BUSY_THREADS), factor=FACTOR):
    """Returns the machine, and the seconds that passed on its clock and on the real one."""
    with tempfile.TemporaryDirectory() as folder:
        machine = dilation.Machine(Path(folder), "test", cores)
        with subprocess.Popen([*machine.prefix, *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            assert machine.charged_s == 0, "the setup runs at full speed"
            dilation.slow_down([machine], factor)
            began = time.monotonic()
            return machine, json.loads(process.communicate(b"\n")[0]), time.monotonic() - began


def the_threads_of_a_server_share_one_slow_core():
    machine, emulated, real = run(cores=1)
    assert machine.charged_s > 0.02 and 0.02 < emulated <= real / FACTOR, (machine.charged_s, emulated, real)


def a_generator_has_only_the_slow_clock():
    machine, emulated, real = run(cores=0)
    assert machine.charged_s == 0 and 0 < emulated <= real / FACTOR, (machine.charged_s, emulated, real)


def a_server_sees_its_emulated_cores():
    assert run(13, (sys.executable, "-uc", "import os; input('\\n'); print(len(os.sched_getaffinity(0)))"))[1] == 13


def cores_used_by_workers(cores, at_once, tasks, task_s, factor=100):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # TMPDIR may forbid programs
        subprocess.run([os.environ.get("CXX", "c++"), "-xc++", "-", "-pthread", f"-DAT_ONCE={at_once}",
                        f"-DTASKS={tasks}", f"-DTASK_S={task_s}", "-o", f"{folder}/workers"],
                       input=WORKERS, text=True, check=True)
        machine, emulated, _ = run(cores, [f"{folder}/workers"], factor)
    workers = sorted(machine.charged_s_by_thread.values())[-4:]
    assert len(workers) == 4 and min(workers) > 0.8 * tasks / 4 * task_s, workers
    return tasks * task_s / emulated


def workers_use_no_more_cores_than_the_machine_has():
    assert (used := cores_used_by_workers(2, 4, 4, 0.005)) < 2.1, used


def workers_that_wait_for_each_other_do_not_overlap():
    assert (used := cores_used_by_workers(16, 1, 40, 0.0003)) < 1.1, used


def independent_workers_use_a_core_each():
    assert 3 < (used := cores_used_by_workers(16, 4, 4, 0.01, factor=400)) < 4.1, used


def a_sample_with_writes_is_valid_only_with_a_flush():
    args, entries = options.parse(["--only=put-rate", "--quick", "--voters=1", "--cores=4", "--keys=1000",
                                   "--value-size=1024", "--factor=50", "--row-seconds=0.8",
                                   f"--against={harness.BIN_DIR}"])
    cells = [cell for cell in plan.cells(args) if cell.baseline]
    with hosts.connected(entries, args) as connected:
        many, one = experiment.Experiment(connected, args, {}, None).measure(cells)
        args.in_flight, args.row_seconds = 1, 0.01
        with mock.patch.object(experiment.Trials, "fill_buffers"):
            idle, = experiment.Experiment(connected, args, {}, None).measure(cells[1:])
    assert "a node did not flush" in idle["problems"], idle
    for sample in (many, one):
        threads = sample["result"]["threads"]["leader"]
        assert min(sample["result"]["flushed_mib"]) > 1 and "a node did not flush" not in sample["problems"], sample
        assert max(map(max, threads.values())) < 1.02 and ("io" in threads) == (sample is many), threads
    assert one["result"]["cpu"][0]["cores"] < 1.02 < many["result"]["cpu"][0]["cores"]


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
    results.each([independent_workers_use_a_core_each, a_sample_with_writes_is_valid_only_with_a_flush,
                  learners_that_get_no_reads_show_no_gain, a_point_is_invalid_if_the_real_machine_is_too_small]
                 if "long" in sys.argv else
                 [the_threads_of_a_server_share_one_slow_core, a_generator_has_only_the_slow_clock,
                  a_server_sees_its_emulated_cores,
                  workers_use_no_more_cores_than_the_machine_has, workers_that_wait_for_each_other_do_not_overlap])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
