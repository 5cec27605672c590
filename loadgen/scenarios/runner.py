"""Measures the rows of a run, and the scale-out benchmark."""

import functools
import itertools
import math
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from measure import results
from measure.rounds import FAILURES, Json, compare, failure, progress
from measure.stats import ROUNDS_FEW
from measure.systems import Store
from scale_out import benchmark, figures, options

from . import cells, pages
from .rows import ORDER, PEER_PROXY, PROXY, ROWS, SCALE_OUT, Row
from .setups import Pair, Plan


class Runner:
    """Runner measures rows into a run, and saves it after each. The run's `pending` lists what --resume measures."""

    def __init__(self, run: Json, root: Path, names: Sequence[str], minutes: float, profiles: Path | None) -> None:
        self.run, self.root, self.names, self.profiles = run, root, list(names), profiles
        self.plan = Plan(**run["plan"])
        self.end = time.monotonic() + 60 * minutes
        self.labels: Json = {}  # added to each measured row

    def save(self) -> None:
        results.write(self.root / pages.RESULTS / "run.json", results.to_json(self.run))

    def check_time(self) -> None:
        """Ends the run as an interrupt does if its time is up, so that no row has fewer rounds."""
        if time.monotonic() > self.end:
            self.end = math.inf  # the interrupted code saves once more
            progress("reached --minutes")
            raise KeyboardInterrupt

    def finished(self, name: str) -> None:
        if not pages.incomplete(self.run, [name]):
            self.run["pending"].remove(name)
        self.save()
        if name != self.names[-1]:
            self.check_time()

    def measure_all(self) -> None:
        if self.names:
            self.run["pending"] = [name for name in ORDER if name in (*self.names, *self.run.get("pending", ()))]
        self.save()
        for setup, group in itertools.groupby(self.names, lambda name: ROWS[name].setup if name in ROWS else None):
            if setup is None:
                self.scale_out()
                self.finished(SCALE_OUT)
                continue
            left = list(group)
            try:
                with setup(self.plan) as pair:
                    while left:
                        self.measure_row(ROWS[left[0]], pair)
                        self.finished(left.pop(0))
            except Exception as error:
                message = failure("the clusters", error)
                self.run["rows"] |= {name: {"rounds": [], "failures": [message]} for name in left}
                self.save()

    def measure_row(self, row: Row, pair: Pair) -> None:
        plan, began = self.plan, time.monotonic()
        sides = {"coppice": functools.partial(row.measure, pair[0], plan),
                 "peer": functools.partial(row.measure, pair[1], plan),
                 **{side: functools.partial(measure, pair[0], plan) for side, measure in row.beside.items()},
                 **{side: functools.partial(measure, pair[1], plan) for side, measure in row.at_peer.items()}}
        if plan.against and PROXY in row.beside:
            sides[PEER_PROXY] = functools.partial(row.beside[PROXY], pair[1], plan)
        try:
            for store in pair:
                if row.keys:
                    row.keys.prepare(store, plan)
            found = compare(row.name, sides, row.rounds_in(plan), row.value)
        except Exception as error:
            found = {"rounds": [], "failures": [failure(row.name, error)]}
        self.run["rows"][row.name] = found | self.labels | {"took_s": round(time.monotonic() - began, 1)}
        self.save()
        ours, theirs, ratio = cells.compared(self.run, row.name, row.value)
        progress(f"{row.name}: {row.value} {ours} against {theirs}, ratio {ratio.strip('*')}")
        if self.profiles:
            try:
                self.profile(row, pair[0], self.profiles / f"{row.name}.data")
            except FAILURES as error:
                failure(f"the profile of {row.name}", error)

    def profile(self, row: Row, store: Store, path: Path) -> None:
        """Runs the row once more, unmeasured, while perf records Coppice's processes."""
        path.parent.mkdir(parents=True, exist_ok=True)
        pids = ",".join(map(str, store.pids()))
        with subprocess.Popen(["perf", "record", "--quiet", "-g", "--pid", pids, "--output", path]) as perf:
            try:
                row.measure(store, self.plan)
            finally:
                perf.send_signal(signal.SIGINT)
        progress(f"see: perf report --no-children --sort comm,symbol --input {path}")

    def scale_out(self) -> None:
        """Runs that benchmark, or continues it if it was interrupted. Disturbed figures get a second attempt."""
        def save(report: Json) -> None:
            self.run[SCALE_OUT] = report
            self.save()
            if report["failures"]:  # it is not complete yet
                self.check_time()

        plan, saved = self.plan, self.run.get(SCALE_OUT)
        argv = ["--fit-cap", f"--cap={plan.cap:g}", f"--rounds={max(5, plan.rounds)}"] if plan.cap else []
        if plan.scale < 1:
            argv += ["--only=linearizable", "--learners=5", "--rounds=1", f"--keys={plan.scaled(100_000)}",
                     "--seconds=0.3", "--warmup=0.1", "--settle=0", "--p99-ms=500"]
        elif not plan.cap:
            argv += [f"--rounds={max(ROUNDS_FEW, options.parse(argv)[0].rounds)}"]
        resumes = saved and saved["failures"] and saved["command"].endswith(" ".join(argv))
        now = results.provenance()
        if resumes and saved and not (saved["commit"] == now["commit"]
                                      and results.alike(saved["machine"], now["machine"])):
            progress("scale-out starts again: its saved samples are from another commit or another kind of machine")
            resumes = False
        try:
            report = benchmark.measure(argv, saved if resumes else None, save)
            if plan.scale >= 1 and not report["failures"] and any(one.disturbed for one in figures.of(report)):
                benchmark.measure(argv, report, save)  # once; what is still disturbed is published as inconclusive
        except FAILURES as error:
            self.run.get(SCALE_OUT, {"failures": []})["failures"].append(failure(SCALE_OUT, error))
