"""Records the resources of the soak test's processes, judges whether they level off, and plots them."""

import contextlib
import csv
import os
import statistics
import string
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import harness  # noqa: F401  (extends sys.path)
from cluster import ClusterError, disk_mib, is_paused, memory_mib, threads_of
from cluster.metrics import Scrape
from rig import SoakCluster

SAMPLE_S = 2
ROUNDS_MIN = 3  # to judge growth
GROWTH_MAX = 0.1
# Growth up to these amounts is noise: thread pools grow on demand, and the log has segments of 64 MiB.
NOISE = {"memory_mib": 24, "descriptors": 12, "extra_threads": 3, "store_mib": 48, "log_mib": 96}
TITLES = {"memory_mib": "resident memory, MiB", "descriptors": "descriptors", "threads": "threads",
          "extra_threads": "extra threads", "store_mib": "disk without log, MiB", "log_mib": "log on disk, MiB",
          "requests_per_s": "client requests/s"}
COLOURS = {"pause": "gold", "kill": "red", "restart": "darkorange", "snapshot": "royalblue", "NOSPACE": "purple",
           "certificates": "black", "idle": "green", "storm": "deeppink"}


class Sample(NamedTuple):
    seconds: float
    node: str
    pid: int
    at_rest: int  # 1 for the sample that each round takes after the idle trim
    memory_mib: int
    descriptors: int
    threads: int
    extra_threads: int
    store_mib: int
    log_mib: int
    requests_per_s: int
    thread_names: str = ""  # with their counts, to explain a growth


class Mark(NamedTuple):
    begin: float
    end: float
    kind: str
    what: str


class Level(NamedTuple):
    node: str
    resource: str
    earlier: float
    later: float

    def grows(self) -> bool:
        return self.later - self.earlier > max(GROWTH_MAX * self.earlier, NOISE[self.resource])


def levels(samples: Sequence[Sample]) -> list[Level]:
    """Compares each resource's median in the last third of the rounds with that in the middle third.

    The first third is for warming up. Memory is compared at rest, when caches hide no leak. A restart resets all but
    the disk, so the other resources are judged only for a process that lived through both thirds. A snapshot empties
    a voter's log, so of the logs, the largest at rest is compared.
    """
    result, logs = [], []
    for node in sorted({sample.node for sample in samples}):
        own = sorted(sample for sample in samples if sample.node == node)
        ends = [sample.seconds for sample in own if sample.at_rest]
        third = len(ends) // ROUNDS_MIN
        if not third:
            continue
        parts = [[s for s in own if ends[last - third] < s.seconds <= ends[last]] for last in (-1 - third, -1)]
        logs.append([max(s.log_mib for s in part if s.at_rest) for part in parts])
        survived = parts[0][0].pid == parts[1][-1].pid
        for resource in ["store_mib", *(["memory_mib", "descriptors", "extra_threads"] if survived else [])]:
            medians = (statistics.median(getattr(s, resource) for s in part if s.at_rest or resource != "memory_mib")
                       for part in parts)
            result.append(Level(node, resource, *medians))
    return result + [Level("any", "log_mib", *map(max, zip(*logs)))] if logs else []


def thread_names(pid: int) -> Counter[str]:
    """Counts a process's threads by name, without a trailing number."""
    return Counter(name.rstrip(string.digits) for name in threads_of(pid))


def extra_threads(names: Counter[str], loops: int) -> int:
    """Each event loop starts one worker thread of each kind on first use, however late. Counts the other threads."""
    return sum(max(count - loops, 0) for count in names.values())


def cpu_ticks(pids: Sequence[int]) -> tuple[int, int]:
    """Returns the clock ticks of all CPUs since boot, and a counter of those used by other processes than `pids`."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
    idle, waiting_for_disk = ticks[3:5]
    own = sum(int(field) for pid in pids
              for field in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])
    return sum(ticks), sum(ticks) - idle - waiting_for_disk - own


class Recorder:
    """Recorder samples every node on a thread of its own while it is entered, and then writes its files."""

    def __init__(self, cluster: SoakCluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder
        self.samples: list[Sample] = []
        self.marks: list[Mark] = []
        self._began = time.monotonic()
        self._requests: dict[int, tuple[float, float]] = {}  # the time and count of each process's last scrape
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> "Recorder":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()
        self.samples.sort()
        for name, fields, rows in (("samples", Sample._fields, self.samples), ("faults", Mark._fields, self.marks)):
            with open(self.folder / f"{name}.csv", "w", encoding="utf-8", newline="") as file:
                csv.writer(file, lineterminator="\n").writerows([fields, *rows])

    def now(self) -> float:
        return round(time.monotonic() - self._began, 1)

    def say(self, text: str) -> None:
        print(f"{self.now():6.0f} s  {text}", flush=True)

    @contextlib.contextmanager
    def marking(self, kind: str, what: str) -> Iterator[None]:
        begin = self.now()
        self.say(f"{kind} {what}")
        try:
            yield
        finally:
            self.marks.append(Mark(begin, self.now(), kind, what))

    def rest(self) -> None:
        self.samples += [self._sample(node.name, at_rest=1) for node in self.cluster.nodes()]

    def _run(self) -> None:
        while not self._ended.wait(SAMPLE_S):
            for node in self.cluster.nodes():
                with contextlib.suppress(ClusterError, OSError, StopIteration):  # it is down or exiting
                    self.samples.append(self._sample(node.name, at_rest=0))

    def _sample(self, name: str, at_rest: int) -> Sample:
        pid = self.cluster.require_pid(name)
        data = os.path.join(self.cluster.folder, name)
        log = disk_mib(os.path.join(data, "member", "wal"))
        rest = max(disk_mib(data) - log, 0)
        threads = thread_names(pid)
        return Sample(self.now(), name, pid, at_rest, round(memory_mib(pid)), len(os.listdir(f"/proc/{pid}/fd")),
                      threads.total(), extra_threads(threads, self.cluster.threads[name]), round(rest), round(log),
                      self._rate(name, pid), ";".join(f"{kind}={count}" for kind, count in sorted(threads.items())))

    def _rate(self, name: str, pid: int) -> int:
        if is_paused(pid):
            return 0
        try:
            count = Scrape(self.cluster.node(name).metrics).count("coppice_requests_total")
        except AssertionError:  # it is starting
            return 0
        now = time.monotonic()
        then, before = self._requests.get(pid, (now, count))
        self._requests[pid] = now, count
        return round((count - before) / max(now - then, 0.1))


def plot(samples: Sequence[Sample], marks: Sequence[Mark], title: str, path: Path) -> bool:
    """Returns False if matplotlib is missing."""
    try:
        from matplotlib.figure import Figure
        from matplotlib.patches import Patch
    except ImportError:
        return False
    figure = Figure(figsize=(13, 13), layout="constrained")
    axes = figure.subplots(len(TITLES) + 1, sharex=True, height_ratios=[1] + [4] * len(TITLES))
    for axis, (column, label) in zip(axes[1:], TITLES.items()):
        for node in sorted({sample.node for sample in samples}):
            own = sorted(sample for sample in samples if sample.node == node)
            axis.plot([s.seconds / 60 for s in own], [getattr(s, column) for s in own], label=node, linewidth=0.8)
        if column == "requests_per_s":
            axis.set_yscale("symlog", linthresh=10)
        axis.set(ylabel=label, ylim=(0, None))
        axis.grid(alpha=0.3)
    for mark in marks:
        for axis in axes:
            axis.axvspan(mark.begin / 60, max(mark.end, mark.begin + 1) / 60, color=COLOURS[mark.kind], linewidth=0,
                         alpha=0.9 if axis is axes[0] else 0.07)
    axes[0].set(title=title, ylabel="faults", yticks=[])
    axes[-1].set(xlabel="minutes", xlim=(0, None))
    faults = [Patch(color=colour, label=kind) for kind, colour in COLOURS.items()]
    axes[1].legend(handles=axes[1].get_lines(), loc="upper left", bbox_to_anchor=(1, 1))
    axes[2].legend(handles=faults, loc="upper left", bbox_to_anchor=(1, 1))
    figure.savefig(path, dpi=90)
    return True
