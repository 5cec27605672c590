#!/usr/bin/env python3
"""Measures the jobs whose cost grows with the data, with etcd's Go client.

  loadgen/growth.py [--part PART] [--rounds N] [--scale F] [--out DIR]

lists, compaction and watches compare one voter with one etcd member, and take about three minutes a round. large fills
one voter with 10 million keys and 16 GiB of values under a 6 GiB memory limit, restarts it and adds a learner. It needs
54 GiB of disk and up to half an hour. Parts that are not chosen keep their results.
"""

import argparse
import contextlib
import json
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import bench_env
import side_by_side
import upkeep
from drivers import cpu_us, run_go
from side_by_side import Json, Plan, Sample, alternate, compared, failure_notes, number, table

env: Any = bench_env  # these have no type annotations
tools: Any = upkeep

GIB = 1 << 30
LIMIT_S = 1800  # of one job
FILL_KEYS = 100  # in each request of the driver's scenario `fill`
IDLE_CORES = 0.03
FLUSH_INTERVAL_S = 30
LARGE_KEYS = 10_000_000
LARGE_VALUE_BYTES = 1718  # 16 GiB in all
LARGE_MEMORY_BYTES = 6 * GIB
LARGE_DISK_BYTES = 54 * GIB  # two stores, a log that still has every write, and room for RocksDB to merge files


def job(scenario: str, system: Any, *options: object, times: int = 1) -> Sample:
    """Returns the CPU time of all servers for one of that many requests."""
    result = run_go(scenario, system, "--operations", times, "--timeout", f"{LIMIT_S}s", *options,
                    seconds=LIMIT_S, warmup=0)
    return {"cpu_ms": env.server_us(result) / 1000}


def total_cpu_ms(system: Any) -> float:
    return sum(cpu_us(system).values()) / 1000


def await_idle(system: Any) -> None:
    for _ in range(LIMIT_S):
        before = total_cpu_ms(system)
        time.sleep(1)
        if total_cpu_ms(system) - before < 1000 * IDLE_CORES:
            return
    raise RuntimeError("the servers do not become idle")


def fill(system: Any, versions: int, *data: object) -> None:
    job("fill", system, "--clients", 4, *data, times=-(-versions // FILL_KEYS))
    await_idle(system)


@contextlib.contextmanager
def one_node_each(proxies: int = 0) -> Iterator[list[Any]]:
    with env.Coppice(1, 0, proxies, {"voter": [f"--quota-backend-bytes={8 * GIB}"]}) as ours, env.EtcdPeer(1) as etcd:
        yield [ours, etcd]


def lists_of(keys: int, plan: Plan) -> Iterator[Json]:
    data = ("--keys", keys, "--value-size", 1024)

    def row(what: str, scenario: str, *options: object, times: int = 1) -> Json:
        return alternate(f"{what}, {keys:,} keys", systems, plan,
                         lambda system: job(scenario, system, *data, *options, times=times))

    with one_node_each() as systems:
        for system in systems:
            fill(system, keys, *data)
        old = tools.revision(systems[0])  # both have had the same writes
        for name, scenario in (("Pages of 500", "pages"), ("RangeStream", "stream")):
            yield row(name, scenario)
            yield row(f"{name}, one unrelated write", scenario, "--other-write")
        yield row("Count at an old revision", "count", "--revision", old, times=20)
        yield row("Keys only at an old revision", "keys", "--revision", old)
        for name, scenario in (("Pages of 500", "pages"), ("RangeStream", "stream")):
            yield row(f"{name}, 1,000 puts/s in the range", scenario, "--write-rate", 1000)


def lists(plan: Plan, scale: float) -> Iterator[Json]:
    for keys in (20_000, 200_000):
        yield from lists_of(round(keys * scale), plan)


def compaction(plan: Plan, scale: float) -> Iterator[Json]:
    versions = round(1_000_000 * scale)

    def measure(system: Any) -> Sample:
        """Counts until the last erasures are flushed and RocksDB has rewritten its files."""
        fill(system, versions, "--keys", 5000, "--value-size", 400)
        before = total_cpu_ms(system)
        tools.compact(system)
        if isinstance(system, env.Coppice):
            time.sleep(FLUSH_INTERVAL_S)
        await_idle(system)
        return {"cpu_ms": total_cpu_ms(system) - before}

    with one_node_each() as systems:
        yield alternate(f"Compacting {versions:,} versions of 5,000 keys", systems, plan, measure)


def watches(plan: Plan, scale: float) -> Iterator[Json]:
    watchers, history = round(10_000 * scale), round(200_000 * scale)
    data = ("--prefix", "watched/", "--keys", watchers, "--value-size", 64)

    def measure(system: Any) -> Sample:
        each = job("resume", system, *data, "--revision", 2, "--clients", watchers, "--connections", 200,
                   times=watchers)
        await_idle(system)
        return {"cpu_ms": each["cpu_ms"] * watchers}

    for proxies, where in enumerate(("at a voter", "through a proxy")):
        with one_node_each(proxies) as systems:
            for system in systems:
                fill(system, history, "--keys", 5000, "--value-size", 400)
                fill(system, watchers, *data)
            yield alternate(f"{watchers:,} watches resume over {history:,} versions, {where}", systems, plan, measure)


def memory_gib(pid: int, field: str) -> float:
    return int(env.first_line(f"/proc/{pid}/status", field).split()[0]) / (1 << 20)


def large(scale: float) -> Iterator[tuple[str, float]]:
    free, needed = shutil.disk_usage(tempfile.gettempdir()).free, LARGE_DISK_BYTES * scale
    if free < needed:
        sys.exit(f"growth.py: the part `large` needs {needed / GIB:.0f} GiB in {tempfile.gettempdir()}, which has "
                 f"{free / GIB:.0f} GiB free; free some, or set TMPDIR")
    keys, size = round(LARGE_KEYS * scale), ("--value-size", LARGE_VALUE_BYTES)
    limit = f"--memory-limit={max(round(LARGE_MEMORY_BYTES * scale), GIB // 2)}"
    with env.Coppice(1, 0, 0, {"voter": [limit, f"--quota-backend-bytes={32 * GIB}"], "learner": [limit]}) as system:
        fill(system, keys, "--keys", keys, *size)
        yield "Voter's peak memory while it is filled, GiB", memory_gib(system.pids("voter")[0], "VmHWM")
        began = time.monotonic()
        system.kill_and_start()
        system.cluster.wait_ready(system.cluster.config["names"], LIMIT_S)
        yield "Restart after a kill, s", time.monotonic() - began
        for which, count in (("10,000 keys", min(10_000, keys)), ("all keys", keys)):
            result = run_go("range", system, "--keys", count, *size, "--clients", 64, seconds=10, warmup=10)
            yield f"Server CPU per linearizable read, uniform over {which}, µs", env.server_us(result)
        began = time.monotonic()
        system.add_learner(LIMIT_S)
        yield "New learner until ready, s", time.monotonic() - began
        job("count", system, "--keys", keys, "--target", system.cluster.endpoints("learner"))
        for role in ("voter", "learner"):
            yield f"{role.capitalize()}'s peak memory since its start, GiB", memory_gib(system.pids(role)[0], "VmHWM")


COMPARISONS: dict[str, Callable[[Plan, float], Iterator[Json]]] = {
    "lists": lists, "compaction": compaction, "watches": watches}


def page(found: Json) -> str:
    text = "# Cost by size\n\nWritten by `loadgen/growth.py`. Ratios are medians and ranges over the rounds.\n"
    for name, part in found.items():
        machine = part["machine"]
        text += (f"\n## {name.capitalize()}\n\nCommit `{part['commit'][:7]}`{part['commit'][40:]}, "
                 f"scale {part['scale']:g}. {machine['cpu']}, {machine['cores']} cores.\n\n")
        if name in COMPARISONS:
            rows = [[row["what"], *compared(row["rounds"], "cpu_ms")] for row in part["rows"]]
            text += table(["Server CPU, ms", "Coppice", "etcd", "Ratio"], rows) + failure_notes(part["rows"])
        else:
            text += table(["Measurement", "Coppice"], [[what, number(value)] for what, value in part["rows"]])
    return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--part", action="append", choices=[*COMPARISONS, "large"], help="only this; may be repeated")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of keys, versions and watches")
    parser.add_argument("--out", type=Path, default=Path(env.ROOT) / "results" / "growth")
    args = parser.parse_args()
    if args.rounds < 1 or not 0.001 <= args.scale <= 9:
        parser.error("--rounds must be positive, and --scale from 0.001 to 9")
    side_by_side.raise_file_limit()
    saved = args.out / "run.json"
    found: Json = json.loads(saved.read_text(encoding="utf-8")) if saved.exists() else {}
    about = {"commit": env.commit(), "machine": env.machine(), "scale": args.scale}
    for name in args.part or [*COMPARISONS, "large"]:
        rows = COMPARISONS[name](Plan(args.rounds, seconds=0), args.scale) if name in COMPARISONS else large(args.scale)
        found[name] = {**about, "rows": list(rows)}
        env.write_results(args.out, found, page(found))
    print(page(found))


if __name__ == "__main__":
    main()
