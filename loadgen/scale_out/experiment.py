"""Measures the cells that a report lacks, in rounds, and saves it after each measurement."""

import contextlib
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence

from measure.rounds import Json, progress

from . import core_rows, fleet, machines, plan
from .hosts import Host, call_all
from .plan import Cell
from .servers import Servers
from .trials import Load, Trials, delivered, disturbances, timed

IDLE_TRIM_S = 12  # nodes free their caches 10 s after a large preload
OPEN_LOOP_SHARE = 0.7  # of the capacity
SEND_INTERVAL_US = 500
KEPT_UP_SHARE = 0.97  # of the offered events


def without_histograms(result: Json) -> Json:
    for series in (*result["series"], result["watch"]):
        series.pop("histogram_us", None)
    return result


def latency_of(result: Json) -> Json:
    latency = fleet.merge_latency(timed(result))["latency_us"]
    return {"p50_ms": latency["p50"] / 1000, "p99_ms": latency["p99"] / 1000, "delivered": round(delivered(result)),
            "problems": disturbances(result) + ["the open loop missed its rate"] * result["missed_rate"]}


def request_capacity(result: Json, generators: int) -> float:
    """Returns each generator's share. In a closed loop, puts can outrun their events, so the events count."""
    fan_out = plan.FAN_OUT * generators if result["unit"] == "event" else 1
    return max(1, delivered(result) / fan_out / generators)


class Experiment:
    def __init__(self, hosts: Sequence[Host], args: Namespace, report: Json, save: Callable[[], None]) -> None:
        self.hosts, self.args, self.report, self.save = hosts, args, report, save
        self.began = time.monotonic()

    def run(self) -> None:
        """Every other round has the reverse order, which cancels a steady drift."""
        for number in self.rounds():
            for group in plan.groups(self.args):
                if number >= plan.rounds(self.args, group):
                    continue
                left = [cell for cell in group[::1 if number % 2 else -1]
                        if all(sample["round"] != number for sample in cell.samples(self.report))]
                at_once = [cell for cell in left
                           if cell.machines == "emulated" or cell.cpu_only and not self.args.hosts]
                for cells in filter(None, [at_once, *([cell] for cell in left if cell not in at_once)]):
                    self.add(number, self.measure(cells))
            if "puts" in self.args.parts and number < self.args.rounds and not any(
                    (sample["part"], sample["round"]) == ("puts", number) for sample in self.report["samples"]):
                self.add(number, self.put_latency())

    def rounds(self) -> Iterator[int]:
        total = plan.rounds(self.args, plan.cells(self.args))
        for number in range(total):
            if number and self.args.minutes and time.monotonic() - self.began > 60 * self.args.minutes:
                progress(f"--minutes {self.args.minutes:g} has passed; starting no further round")
                return
            progress(f"round {number + 1} of {total}")
            yield number

    def add(self, number: int, samples: Sequence[Json]) -> None:
        self.report["samples"] += [{"round": number, **sample} for sample in samples]
        self.save()

    @contextlib.contextmanager
    def clusters(self, cells: Sequence[Cell]) -> Iterator[tuple[Trials, list[Servers]]]:
        """Starts a new cluster for each cell, so that no sample depends on an earlier one."""
        cpu = machines.KINDS[cells[0].machines](self.hosts, self.args, cells)
        trials, clusters = Trials(cpu), [Servers(cpu, cell, slot) for slot, cell in enumerate(cells)]
        progress(f"starting {sum(len(one.of()) for one in clusters)} {cells[0].machines} servers"
                 + f", {cpu.factor} times slower than real ones" * (cpu.factor > 1))
        for one in clusters:
            progress(f"loading the keys: {one.cell.name}")
            one.start("etcd", "voter", "learner")
            trials.preload(one)
        if (row := cells[0].core_row) and row.flushes:
            trials.fill_buffers(clusters, row)
        trimmed_at = time.monotonic() + IDLE_TRIM_S * (self.args.keys > 10_000 and not row)
        for one in clusters:
            one.start("proxy", "haproxy")
        time.sleep(max(0, trimmed_at - time.monotonic()))
        cpu.limit()
        yield trials, clusters
        call_all(self.hosts, "reset")

    def offered_events(self, servers: Servers) -> float:
        """Returns the events per second of a load that is meant to exceed the capacity, or 0 for other loads."""
        return float(self.args.event_rate * servers.width) if servers.cell.mix == "proxy-events" else 0

    def load(self, servers: Servers, rate: float = 0) -> Load:
        """Returns a closed loop, or with each generator's `rate` an open one."""
        cell, layout = servers.cell, servers.cell.layout
        mode = "serializable" if (layout.front, cell.mode) == ("etcd", "bounded") else cell.mode
        options = [*cell.workload.options, f"--consistency={mode}"]
        if events := self.offered_events(servers):  # every generator's watchers get all generators' puts
            generators = sum(host.entry.roles.count("generator") for host in self.hosts)
            options += [f"--rate={events / core_rows.FAN_OUT / generators ** 2:.3f}"]
        if cell.clients:
            return Load(servers, options, self.args.in_flight or cell.clients.in_flight)
        in_flight = self.args.in_flight or cell.in_flight * servers.width
        if rate:
            options += [f"--rate={rate:.3f}", f"--send-interval={SEND_INTERVAL_US}us"]
            return Load(servers, options, 2 * in_flight)
        return Load(servers, options, in_flight, compacts=cell.workload.writes and cell.mix != "watches")

    def measure(self, cells: Sequence[Cell]) -> list[Json]:
        """Finds the cells' capacities at the same time, and then their latencies."""
        args = self.args
        seconds = args.mix_seconds if all(cell.workload.writes for cell in cells) else args.seconds
        warmup = args.settle + args.warmup
        if row := cells[0].core_row:
            warmup, seconds = row.warmup, args.row_seconds or (row.quick_seconds if args.quick else row.seconds)
        with self.clusters(cells) as (trials, clusters):
            closed = trials.run([self.load(one) for one in clusters], warmup, seconds)
            samples: list[Json] = [
                {**one.cell.fields, "rate": round(delivered(result)), "cores": round(one.cores, 4),
                 "factor": trials.machines.factor, "problems": disturbances(result),
                 "p99_ms": max((series["latency_us"]["p99"] for series in timed(result)), default=0) / 1000,
                 "result": without_histograms(result)} for one, result in zip(clusters, closed)]
            for cell, one, sample in zip(cells, clusters, samples):
                if 0 < KEPT_UP_SHARE * self.offered_events(one) < sample["rate"]:
                    sample["problems"].append("--event-rate is too low to saturate the proxy")
                progress("; ".join([*[cell.row] * (not row), f"{cell.name}: {sample['rate']:,}/s",
                                    *sample["problems"]]))
            if not args.no_latency and not row:
                loads = [self.load(one, OPEN_LOOP_SHARE * request_capacity(result, len(trials.hosts)))
                         for one, result in zip(clusters, closed)]
                for sample, result in zip(samples, trials.run(loads, args.warmup, seconds / 2)):
                    sample["latency"] = latency_of(result)
        return samples

    def put_latency(self) -> list[Json]:
        """Sends puts at a third of their peak rate, beside a closed loop of reads at the proxies or the learners."""
        args, samples = self.args, []
        layout = plan.proxied(args, args.put_learners, plan.WORKLOADS["puts"])
        cell = Cell("puts", layout, "puts", "linearizable", args.machines)
        times = (args.warmup + args.settle, args.mix_seconds)
        with self.clusters([cell]) as (trials, (servers,)):
            peak = trials.run([Load(servers, ["put"], 1024)], *times)[0]["requests_per_s"]
            paced = Load(servers, ["put", f"--rate={max(peak, 3) / 3 / len(trials.hosts):.3f}"], 1024, compacts=True)
            learners = ",".join(server.client for server in servers.of("learner"))
            for readers, load in (("all", Load(servers, ["range"], 32_000)),
                                  ("learners", Load(servers, ["range", f"--target={learners}"], 2048))):
                puts, reads = map(without_histograms, trials.run([paced, load], *times))
                samples.append({**cell.fields, "readers": readers, "result": {**puts, "peak": peak, "reads": reads},
                                "problems": disturbances(puts)})
        return samples
