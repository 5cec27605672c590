#!/usr/bin/python3
"""Runs the release programs with their default flags under a checked load, while nodes are paused, killed and
restarted. docs/internals/chaos.md says what must hold. COPPICE_BIN_DIR selects the programs, and TMPDIR the place
for their data.
"""

import argparse
import contextlib
import ctypes
import os
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import harness
import samples
import storms
from archive import ArchiveCheck
from rig import NODES, Client, Setup, SoakCluster
from rounds import PATHS, RECOVERY_S, Recovery, Rounds
from support.go_clients import go
from support.memory_groups import memory_groups

ROUND_S, ROUND_S_PER_KEY = 180, 120e-6  # which keeps the average load well below one core
FREE_BYTES_MIN, FREE_BYTES_PER_KEY = 4 << 30, 3000
LIMIT_MIB_MIN, KEYS_PER_MIB = 4096, 500  # from 4 GiB on, a node's buffers have their full size
FULL_STORMS_MINUTES = 9
PR_SET_THP_DISABLE = 41


def parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60,
                        help="default 60; a round that has begun is finished; 0 runs only the storm round")
    parser.add_argument("--keys", type=int, default=1_000_000, help="default 1000000")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="repeats choices, but not timing")
    parser.add_argument("--out", type=Path, default=Path(harness.ROOT) / "build" / "soak",
                        help="the folder for the report, samples, plot and logs; default build/soak")
    parser.add_argument("--storms", choices=list(storms.SIZES),
                        help=f"their size in the storm round; default full from {FULL_STORMS_MINUTES} minutes on")
    parser.add_argument("--no-huge-pages", action="store_true",
                        help="steadies resident memory, so that three rounds can show a leak")
    args = parser.parse_args()
    args.storms = args.storms or ("full" if args.minutes >= FULL_STORMS_MINUTES else "small")
    if args.keys < 1000 or args.minutes < 0:
        parser.error("--keys must be at least 1000, and --minutes at least 0")
    needed = FREE_BYTES_MIN + FREE_BYTES_PER_KEY * args.keys
    if shutil.disk_usage(tempfile.gettempdir()).free < needed:
        parser.error(f"{tempfile.gettempdir()} needs {needed / 2**30:.1f} GiB of free space; set TMPDIR")
    return args


def run_rounds(rounds: Rounds, minutes: float, keys: int) -> None:
    """Rounds share the time equally. If they overrun, there are fewer, but enough to judge growth if planned."""
    planned = max(1, round(minutes * 60 / (ROUND_S + ROUND_S_PER_KEY * keys)))
    end = time.monotonic() + minutes * 60
    rounds.client.do("start")
    while rounds.done < min(planned, samples.ROUNDS_MIN) or rounds.done < planned and time.monotonic() < end:
        rounds.recorder.say(f"round {rounds.done + 1} of {planned}")
        rounds.run(time.monotonic() + (end - time.monotonic()) / (planned - rounds.done))
    rounds.finish()


def require_level(levels: list[samples.Level]) -> None:
    growing = [level for level in levels if level.grows()]
    assert not growing, f"still growing: {growing}"


def memory_report(cluster: SoakCluster) -> str:
    return (f"The kernel {'enforced' if cluster.groups else 'did not enforce'} the limit of {cluster.setup.limit_mib} "
            f"MiB. Peak resident MiB: {', '.join(f'{name} {mib}' for name, mib in cluster.peak_mib.items())}.")


def report(title: str, passed: bool, rounds: Rounds, levels: list[samples.Level], archive: list[str]) -> str:
    slowest = max(rounds.recoveries, default=Recovery(0, 0, "none"))
    own_s = max((recovery.own_s for recovery in rounds.recoveries), default=0)
    times = os.times()
    lines = [f"# {title}", "",
             f"{'Passed' if passed else '**Failed**'} after {rounds.recorder.now() / 60:.1f} minutes, "
             f"{rounds.done} rounds and {rounds.client.revision:,} revisions. "
             f"Servers, clients and checker used {sum(times[:4]):.0f} s of CPU time.", "",
             f"After each of {len(rounds.recoveries)} faults, every node served a linearizable read within "
             f"{slowest.wall_s:.1f} s (slowest: {slowest.fault}). Without other programs' share of the CPUs, "
             f"that is at most {own_s:.1f} s; the limit is {RECOVERY_S} s.", "",
             memory_report(rounds.cluster), "",
             " ".join([f"After a round, the archive took at most {rounds.archive_mib:.0f} MiB.", *archive]), "",
             "| Rare path | Times proven |", "|---|---|",
             *(f"| {path} | {rounds.proven[path]} |" for path in PATHS), "",
             "| History | Count |", "|---|---|",
             *(f"| {kind} | {count:,} |" for kind, count in sorted(rounds.client.checked.items())), ""]
    if levels:
        lines += ["| Node | Resource | Middle third | Last third |", "|---|---|---|---|",
                  *(f"| {node} | {samples.TITLES[resource]} | {earlier:g} | {later:g} |"
                    for node, resource, earlier, later in levels)]
    else:
        lines.append(f"Growth was not judged: that takes {samples.ROUNDS_MIN} rounds.")
    return "\n".join(lines) + "\n"


def tear_down(cluster: SoakCluster, out: Path) -> None:
    cluster.stop(NODES)
    for log in Path(cluster.folder).glob("*.log"):
        shutil.copy(log, out)


@contextlib.contextmanager
def running(program: str, setup: Setup, seed: int, out: Path, data: Path | None = None) -> Iterator[Rounds]:
    """Starts a cluster, its client and a recorder. The nodes' data goes below `data`, by default TMPDIR."""
    out.mkdir(parents=True, exist_ok=True)
    rng = random.Random(seed)
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="coppice-soak-", dir=data))
        cluster = SoakCluster(folder, setup, rng)
        try:
            cluster.groups = stack.enter_context(memory_groups(NODES, setup.limit_mib, folder))
        except OSError as error:
            print(f"no memory cgroups: {error}", flush=True)
        stack.callback(tear_down, cluster, out)
        cluster.set_up()
        client = stack.enter_context(contextlib.closing(Client(program, cluster, setup.keys, seed)))
        yield Rounds(cluster, client, stack.enter_context(samples.Recorder(cluster, out)), rng)


def soak(program: str, title: str, args: argparse.Namespace, results: harness.Results) -> str:
    """Runs the rounds of faults, and returns their report."""
    setup = Setup(args.keys, (128 << 20) + 300 * args.keys, max(LIMIT_MIB_MIN, args.keys // KEYS_PER_MIB), (1, 4),
                  archives=True)
    with running(program, setup, args.seed, args.out) as rounds:
        archive = ArchiveCheck(rounds)
        if results.case("every rare path happens, nodes recover, and the history is correct",
                        run_rounds, rounds, args.minutes, args.keys):
            results.case("the archive is intact, and its export equals the cluster", archive.run)
    if levels := samples.levels(rounds.recorder.samples):
        results.case("memory, descriptors, threads and disk level off", require_level, levels)
    if not samples.plot(rounds.recorder.samples, rounds.recorder.marks, title, args.out / "soak.png"):
        print("no plot: matplotlib is missing")
    return report(title, not results.failed, rounds, levels, archive.findings)


def storm_round(program: str, args: argparse.Namespace, results: harness.Results) -> str:
    """Runs the storms at a new cluster with little memory and many threads, and returns their report."""
    setup = Setup(storms.KEYS, storms.QUOTA_BYTES, storms.LIMIT_MIB, (storms.THREADS, storms.THREADS))
    planned = storms.SIZES[args.storms]
    # TMPDIR may be a tmpfs.
    with running(program, setup, args.seed, args.out / "storms", data=args.out.resolve()) as rounds:
        passed = results.case("nodes withstand storms within their memory limit", rounds.run_storm_round, planned)
    if not rounds.cluster.groups:
        results.skip("kernel-enforced memory limits", "no memory cgroups; peak resident memory was checked instead")
    lines = ["", f"## Storm round, {storms.THREADS} threads", "",
             f"{'Passed' if passed else '**Failed**'}. {memory_report(rounds.cluster)}", "",
             "| Storm | Passed |", "|---|---|",
             *(f"| {storm} | {'yes' if rounds.proven[str(storm)] else 'no'} |" for storm in planned)]
    return "\n".join(lines) + "\n"


def disable_huge_pages() -> None:
    """The servers inherit this setting, and keep it."""
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_THP_DISABLE, *map(ctypes.c_ulong, (1, 0, 0, 0))) != 0:
        raise OSError(ctypes.get_errno(), "cannot disable huge pages")


def main() -> int:
    args, results = parse_args(), harness.Results()
    title = f"Soak test: {args.minutes:g} minutes, {args.keys:,} keys, seed {args.seed}"
    if args.no_huge_pages:
        disable_huge_pages()
        title += ", no huge pages"
    print(f"{title}; results go to {args.out}", flush=True)
    with tempfile.TemporaryDirectory(prefix="coppice-soak-") as folder:
        program = os.path.join(folder, "client")
        if not results.case("the client builds", go, "build", "-o", program, "."):
            return results.close()
        args.out.mkdir(parents=True, exist_ok=True)
        with open(args.out / "report.md", "w", encoding="utf-8") as file:
            file.write(soak(program, title, args, results) if args.minutes else f"# {title}\n")
            file.write(storm_round(program, args, results))
    print((args.out / "report.md").read_text(encoding="utf-8"))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
