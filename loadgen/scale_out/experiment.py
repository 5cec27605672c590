"""Measures the cells that a report lacks, in rounds, and saves it after each."""

import concurrent.futures
import dataclasses
import statistics
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence

from measure.rounds import Json, progress

from . import fleet, plan, search
from .plan import Cell, Layout
from .servers import Servers
from .trials import Trials, check_replies, disturbances

IDLE_TRIM_S = 12  # nodes free their caches 10 s after the preload, which would take seconds under a cap
FLUSH_INTERVAL_S = 30  # of a node, at most
FLUSH_TRIALS_MAX = 8
REQUEST_RATES = (20, 10_000_000)  # the search's bounds
ETCD_GUESS = 0.15  # of a workload's


def without_histograms(result: Json) -> Json:
    for series in (*result["series"], result["watch"]):
        series.pop("histogram_us", None)
    return result


def starting_rate(report: Json, cell: Cell, cores: float) -> tuple[float, bool]:
    """Returns where a search starts, and whether the result should be near: at the cell's earlier results, else at
    those with other numbers of learners or another consistency, else at a guess."""
    def rates(other: Cell) -> list[float]:
        return [sample["rate"] for sample in other.samples(report) if sample["rate"]]

    if own := rates(cell):
        return statistics.median(own[-3:]), True
    voters, learners = report["args"]["voters"], cell.layout.learners
    for count in sorted({0, *report["args"]["learners"]}, key=lambda count: abs(int(count) - learners)):
        if found := rates(dataclasses.replace(cell, layout=Layout(cell.layout.front, count))):
            gain = 1 if cell.workload.writes else (voters + learners) / (voters + count)
            return found[-1] * gain, abs(count - learners) == 1
    for mode in plan.MODES:
        if found := rates(dataclasses.replace(cell, mode=mode)):
            return found[-1], False
    return cell.workload.guess * cores * (ETCD_GUESS if cell.layout.front == "etcd" else 1), False


class Experiment:
    def __init__(self, servers: Servers, args: Namespace, report: Json, save: Callable[[], None]) -> None:
        self.servers, self.args, self.report, self.save = servers, args, report, save
        self.trials = Trials(servers, args)
        self.layout: Layout | None = None
        self.settled = False
        self.began = time.monotonic()

    def run(self) -> None:
        for writes in (False, True):
            cells = [cell for cell in plan.cells(self.args)
                     if cell.workload.writes == writes and len(cell.samples(self.report)) < self.args.rounds]
            puts = writes and "puts" in self.args.parts
            if fronts := [cell.layout.front for cell in cells] + ["proxy"] * puts:
                self.create_stores(set(fronts), writes)
                self.measure(cells)
            if puts:
                self.put_latency()

    def create_stores(self, fronts: set[str], writes: bool) -> None:
        self.servers.reset(writes)
        self.layout = None
        coppice = Layout("proxy", len(self.servers.placed["learner"]))
        for layout in [coppice] * (fronts != {"etcd"}) + [Layout("etcd")] * ("etcd" in fronts):
            progress(f"{layout.name}: writing {self.trials.keys:,} keys")
            self.use(layout)
            self.trials.preload(layout)
        time.sleep(IDLE_TRIM_S if self.args.cap < 1 and not writes else 0)

    def rounds(self) -> Iterator[int]:
        for number in range(self.args.rounds):
            if number and self.args.minutes and time.monotonic() - self.began > 60 * self.args.minutes:
                progress(f"--minutes {self.args.minutes:g} has passed; starting no further round")
                return
            yield number

    def measure(self, cells: Sequence[Cell]) -> None:
        """Every other round has the reverse order, which cancels a steady drift."""
        ordered = sorted(cells, key=lambda cell: (cell.layout.front, -cell.layout.learners))
        for number in self.rounds():
            for cell in ordered[::-1 if number % 2 else 1]:
                if all(sample["round"] != number for sample in cell.samples(self.report)):
                    sample = self.sample(cell)
                    self.add({**cell.fields, "round": number, **sample})
                    progress(f"round {number + 1}: {cell.row}; {cell.layout.name}: {sample['rate']:,.0f} "
                             f"({'; '.join([str(len(sample['trials'])) + ' trials', *sample['problems']])})")

    def add(self, sample: Json) -> None:
        self.report["samples"].append(sample)
        self.save()

    def use(self, layout: Layout) -> None:
        if layout != self.layout:
            self.servers.use(layout)
            self.layout, self.settled = layout, False

    def trial(self, cell: Cell, rate: float) -> tuple[bool, Json]:
        """A trial with writes that passes between two flushes is repeated. etcd commits ten times a second."""
        args, writes = self.args, cell.workload.writes
        needs_flush = writes and cell.layout.front != "etcd" and args.mix_seconds * FLUSH_TRIALS_MAX >= FLUSH_INTERVAL_S
        for _ in range(FLUSH_TRIALS_MAX):
            result = self.trials.at_rate(cell, rate, args.warmup + (0 if self.settled else args.settle))
            self.settled = True
            check_replies(result)
            if not search.meets(result, rate, args.p99_ms) or writes and not result["compacted"]:
                self.servers.recover(cell.layout)
                return False, result
            if result["flushes"] or not needs_flush:
                break
        return True, result

    def sample(self, cell: Cell) -> Json:
        """Searches once. `result` is that of the fastest trial that passed."""
        self.use(cell.layout)
        cores = self.servers.cores(cell.layout)
        sample: Json = {"cores": round(cores, 4), "trials": [], "result": None,
                        "problems": ["the generators' highest rate passed"]}

        def passes(rate: float) -> bool:
            passed, result = self.trial(cell, rate)
            latency = fleet.merge_latency(search.timed(result))["latency_us"]
            sample["trials"].append({"rate": round(rate), "passed": passed, "errors": result["bad"],
                                     "delivered": round(search.delivered(result)),
                                     "p50_ms": latency["p50"] / 1000, "p99_ms": latency["p99"] / 1000})
            # The search narrows, so the last trial of each outcome is the one that decides.
            if passed:
                sample["result"] = without_histograms(result)
            else:
                sample["problems"] = disturbances(result)
            return passed

        start, near = starting_rate(self.report, cell, cores)
        lowest, highest = (rate * self.trials.fan_out(cell) for rate in REQUEST_RATES)
        resolution = search.WRITE_STEP if cell.workload.writes else search.STEP
        sample["rate"] = round(search.highest_rate(passes, start, (lowest, highest), near, resolution))
        if sample["result"] and cell.workload.writes and cell.layout.front != "etcd":
            sample["problems"] += ["no node flushed"] * (not sample["result"]["flushes"])
        return sample

    def put_latency(self) -> None:
        """Sends puts at a third of their peak rate, beside a closed loop of reads at the proxies or the learners."""
        args, layout = self.args, Layout("proxy", self.args.put_learners)
        self.use(layout)
        times = (args.warmup + args.settle, args.mix_seconds)
        peak = self.trials.run(layout, ["put"], 1024, times)["requests_per_s"]
        learners = ",".join(server.client for server in self.servers.of(layout, "learner"))
        loads = {"all": (["range"], 32_000), "learners": (["range", f"--target={learners}"], 2048)}
        for number in self.rounds():
            for readers, load in loads.items():
                fields = {"part": "puts", "learners": layout.learners, "mix": "puts", "mode": "linearizable",
                          "round": number, "readers": readers}
                if any(fields.items() <= sample.items() for sample in self.report["samples"]):
                    continue
                with concurrent.futures.ThreadPoolExecutor(1) as pool:
                    reads = pool.submit(self.trials.run, layout, *load, times)
                    rate = f"--rate={max(peak, 3) / 3 / len(self.trials.hosts):.3f}"
                    puts = self.trials.run(layout, ["put", rate], 1024, times, compact=True)
                for result in (puts, reads.result()):
                    check_replies(without_histograms(result))
                self.add({**fields, "result": {**puts, "peak": peak, "reads": reads.result()},
                          "problems": disturbances(puts) + ["requests failed"] * bool(puts["bad"])})
