#!/usr/bin/env python3
"""Measures Coppice beside etcd, and regenerates the benchmarks page. It needs an idle machine for about three hours.

Without options it replaces docs/benchmarks.md, its plot, the README's figures and results/benchmarks. So do --resume,
--redo, --update and --redraw. With any option that changes what is measured, it writes them to --out or a new temporary
folder. It saves after each row, goes on after a failure, and then exits with status 1.

The sections about a fleet of agents, fast reads and profile-guided optimization have saved runs of their own, which
only --fleet, --fast-reads and --pgo replace.

COPPICE_BIN_DIR names Coppice's programs, and COPPICE_ETCD etcd's. Needs Go.
"""

import argparse
import dataclasses
import json
import math
import os
import signal
import sys
import tempfile
import textwrap
from pathlib import Path

from measure import clients, results
from measure.rounds import FAILURES, Json, progress
from measure.systems import BIN, etcd
from scenarios import breadth_pages, fast_reads, fleet_section, pages
from scenarios.rows import ORDER, ROWS, SCALE_OUT, SECTIONS, abridged
from scenarios.runner import Runner
from scenarios.setups import Plan

ROOT = Path(__file__).resolve().parents[1]
QUICK = Plan(rounds=2, seconds=0.2, scale=0.01, low_rate=100, high_rate=500, cap=1)
PGO = Plan(rounds=3, seconds=3)
# What each word of --only stands for.
GROUPS = {section.name: [row.name for row in section.rows] or [SCALE_OUT] for section in SECTIONS}
GROUPS |= {"all": ORDER, **{name: [name] for name in ROWS}}


def names_of(text: str) -> list[str]:
    words = text.split(",")
    if unknown := [word for word in words if word not in GROUPS]:
        raise argparse.ArgumentTypeError(f"there is no section or row '{unknown[0]}'; --help lists them")
    return [name for name in ORDER if any(name in GROUPS[word] for word in words)]


def parse() -> tuple[argparse.Namespace, Plan]:
    listed = "\n".join(textwrap.fill(f"  {one.name:<14}{one.seconds:>4} s  {' '.join(row.name for row in one.rows)}",
                                     120, subsequent_indent=" " * 24, break_on_hyphens=False) for one in SECTIONS)
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"sections, their duration and their rows:\n{listed}",
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add, what = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    what("--only", "--rows", type=names_of, metavar="NAME[,NAME]", help="measure only these sections or rows")
    what("--redo", type=names_of, metavar="NAME[,NAME]", help="measure these again into the saved run, with its plan")
    what("--update", type=names_of, metavar="NAME[,NAME]", help="like --redo, for another commit")
    what("--resume", action="store_true", help="measure the saved run's missing and failed rows, on any machine")
    what("--redraw", action="store_true", help="write the pages from the saved run, without measuring")
    what("--fleet", action="store_true", help="measure only the fleet's section, which takes 12 minutes")
    what("--fast-reads", action="store_true", help="measure only the client packages' batching and cache; "
         f"{fast_reads.PLAN.rounds} rounds of {fast_reads.PLAN.seconds} s take about ten minutes")
    what("--pgo", action="store_true", help="measure only the gain of profile-guided optimization over the plain "
         f"build in --against; {PGO.rounds} rounds with reads of {PGO.seconds} s take five minutes")
    add("--out", type=Path, metavar="DIR", help="write below this folder, in the checkout's layout")
    add("--quick", action="store_true", help="tiny sizes, to test the setup")
    add("--against", metavar="BIN_DIR", help="compare with these Coppice programs, not etcd")
    add("--profile", type=Path, metavar="DIR", help="after each row, run it again under perf into DIR/ROW.data")
    add("--minutes", type=float, default=math.inf, help="then stop after the current row or scale-out sample")
    for flag, kind, text in (("rounds", int, "of each row"), ("seconds", float, "measured in each sample"),
                             ("low-rate", int, "reads/s of the latency rows"), ("high-rate", int, "their second rate"),
                             ("cap", float, "a CPU quota for each node of scale-out, which adds etcd and needs root")):
        add(f"--{flag}", type=kind, help=f"{text}; default {getattr(Plan, flag.replace('-', '_'))}")
    args = parser.parse_args()
    args.redo = args.redo or args.update
    given = {field.name: value for field in dataclasses.fields(Plan)
             if (value := getattr(args, field.name, None)) is not None}
    if args.against:
        given["against"] = os.path.abspath(args.against)
    usual = PGO if args.pgo else fast_reads.PLAN if args.fast_reads else Plan()
    plan = dataclasses.replace(QUICK if args.quick else usual, **given)
    if not (min(plan.rounds, plan.seconds, plan.low_rate, plan.high_rate, args.minutes) > 0 and 0 <= plan.cap <= 1):
        parser.error("numbers must be positive, and --cap at most 1")
    if (args.redo or args.resume or args.redraw) and (args.quick or set(given) - {"cap"}):
        parser.error("--redo, --update, --resume and --redraw keep the plan of the saved run")
    if args.fleet and (given or args.quick and not args.out):
        parser.error("--fleet has fixed sizes, and with --quick it needs --out")
    if args.fast_reads and (set(given) - {"rounds", "seconds"} or plan != usual and not args.out):
        parser.error("--fast-reads can change only --rounds, --seconds and --quick, and then needs --out")
    if args.pgo and not args.against:
        parser.error("--pgo needs --against with the plain programs, such as build/bin")
    if args.pgo and not args.out and (args.quick or not results.optimized(BIN) or results.optimized(args.against)):
        parser.error("--pgo needs --out, unless it compares COPPICE_BIN_DIR=build-optimized/bin with a plain build "
                     "at full size")
    if args.cap and (args.redraw or args.resume or args.redo and SCALE_OUT not in args.redo):
        parser.error("--cap needs the section scale-out")
    for folder in () if args.redraw else filter(None, (BIN, plan.against)):
        if not os.access(os.path.join(folder, "coppice-voter"), os.X_OK):
            parser.error(f"there is no coppice-voter in {folder}")
    return args, plan


def peer_of(plan: Plan) -> str:
    """Names the peer. It builds etcd if necessary."""
    return f"Coppice {results.commit(plan.against)}" if plan.against else f"etcd {etcd.version_of(etcd.find())}"


def new_run(plan: Plan) -> Json:
    return {**results.provenance(), "peer": peer_of(plan), "plan": dataclasses.asdict(plan), "rows": {},
            "known_rows": list(ROWS)}


def open_run(args: argparse.Namespace, plan: Plan) -> tuple[Json, Path]:
    """Returns a new or the saved run, and the folder below which its files go."""
    root = args.out or ROOT
    path = root / pages.RESULTS / "run.json"
    if args.only and args.out and path.exists() and set(json.loads(path.read_bytes())["rows"]) - set(args.only):
        raise RuntimeError(f"{path} has other rows, which would be lost; use --redo or another --out")
    if not (args.redo or args.resume or args.redraw):
        complete = plan == Plan() and not args.only
        return new_run(plan), args.out or Path(ROOT if complete else tempfile.mkdtemp(prefix="coppice-benchmarks-"))
    run: Json = json.loads(path.read_bytes())
    if not args.redraw:
        saved, now = (run["commit"], run["peer"]), (results.commit(), peer_of(Plan(**run["plan"])))
        if saved != now and not (args.update and run["peer"] in now):
            raise RuntimeError(f"the saved run is of {', '.join(saved)}, not of {', '.join(now)}")
        run["plan"]["cap"] = args.cap or run["plan"]["cap"]
    return run, root


def measure_fleet(root: Path, quick: bool) -> int:
    """Replaces the fleet's saved run, and writes the pages with the saved figures of the other sections."""
    try:
        others = json.loads((root / pages.RESULTS / "run.json").read_bytes())
        run = fleet_section.measure(quick)
    except FAILURES as error:
        sys.exit(f"benchmarks.py: {error}")
    results.write(root / pages.FLEET_RUN, results.to_json(run))
    pages.write_pages(others, root)
    print(fleet_section.text(run))
    return 1 if run["failures"] else 0


def measure_fast_reads(root: Path, plan: Plan) -> int:
    """Like `measure_fleet`, but only a complete run replaces the saved one, because the README quotes it."""
    try:
        others = json.loads((root / pages.RESULTS / "run.json").read_bytes())
        run = fast_reads.measure(plan)
    except (*FAILURES, KeyboardInterrupt) as error:
        sys.exit(f"benchmarks.py: {str(error) or 'interrupted'}")
    print(pages.fast_reads_section(run), flush=True)
    if failed := [name for name, row in run["rows"].items() if row["failures"]]:
        sys.exit(f"benchmarks.py: {', '.join(failed)} failed, so nothing was saved")
    results.write(root / pages.FAST_READS_RUN, results.to_json(run))
    pages.write_pages(others, root)
    return 0


def measure_pgo(root: Path, plan: Plan) -> int:
    """Like `measure_fleet`, but only a complete run replaces the saved one."""
    try:
        others, run = json.loads((root / pages.RESULTS / "run.json").read_bytes()), new_run(plan)
        with tempfile.TemporaryDirectory() as scratch:
            Runner(run, Path(scratch), list(pages.PGO_ROWS), math.inf, None).measure_all()
    except (*FAILURES, KeyboardInterrupt) as error:
        sys.exit(f"benchmarks.py: {str(error) or 'interrupted'}")
    if run["pending"]:
        sys.exit(f"benchmarks.py: {', '.join(run['pending'])} failed, so nothing was saved")
    del run["plan"]["against"]  # a path on this machine
    results.write(root / pages.PGO_RUN, results.to_json(run))
    pages.write_pages(others, root)
    print(pages.pgo_section(run).strip())
    return 0


def main() -> int:
    args, plan = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters are stopped
    clients.raise_file_limit()
    if args.fleet:
        return measure_fleet(args.out or ROOT, args.quick)
    if args.fast_reads:
        return measure_fast_reads(args.out or ROOT, plan)
    if args.pgo:
        return measure_pgo(args.out or ROOT, plan)
    names = [] if args.redraw else args.redo or args.only or ORDER
    try:
        run, root = open_run(args, plan)
        if args.resume:
            names = list(run.get("pending", ()))
        if absent := set(names) & set(pages.left_out(run)):
            progress(pages.LEFT_OUT.format(**run))
            names = [name for name in names if name not in absent]
        if set(names) - {SCALE_OUT}:  # builds before the clock starts
            clients.go_driver()
            clients.floor_program()
        if any(name.startswith("tool") for name in names):
            clients.etcd_benchmark()
    except (*FAILURES, ValueError) as error:
        sys.exit(f"benchmarks.py: {error}")
    runner = Runner(run, root, names, args.minutes, args.profile)
    if names and (args.update or not results.alike(run["machine"], results.provenance()["machine"])):
        runner.labels["provenance"] = results.provenance()

    def again() -> str:
        left = abridged([name for name in names if name in run["pending"]])
        return f"--out {root} " + (f"--update {','.join(left)}" if args.update else "--resume")

    try:
        runner.measure_all()
    except KeyboardInterrupt:
        sys.exit(f"benchmarks.py: interrupted; continue with {again()}")
    plotted = pages.publish(run, root)
    print(pages.details(run), *[breadth_pages.page(run)] * bool(breadth_pages.measured(run)), sep="\n\n", flush=True)
    failed = pages.incomplete(run, names)
    progress(f"see {root / pages.RESULTS / 'README.md'}")
    if failed:
        progress(f"incomplete; repeat with {again()}")
    return 0 if plotted and not failed else 1


if __name__ == "__main__":
    sys.exit(main())
