#!/usr/bin/env python3
"""Renews the headline figures, with etcd beside each, within 20 minutes. The machine must be otherwise idle.

  loadgen/headline.py [--parts PART[,PART]] [--out results/headline]

Prints the tables, and writes them with plots and raw data to --out after each row. A part that fails does not stop
the others, and a slow machine does fewer rounds. With --parts, the other parts already in --out are kept.

  clients     etcd's Go client and h2load; see real_clients.py
  throughput  coppice-loadgen: reads, puts, a simulated kube-apiserver, and reads over mutual TLS
  small       3 voters, 64 clients and values of 64 bytes, with a fixed number of requests
  failover    the write outage when the leader hangs
  restart     a restart with a million keys
  threads     CPU with 1, 4 and 32 event loops; see thread_sweep.py
  scale-out   0 to 5 learners under CPU caps, through proxies and behind HAProxy; needs root

The first run builds etcd and the Go client's driver, which is not part of the 20 minutes.
"""

import argparse
import contextlib
import json
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

import bench_env
import drivers
import headline_page
import headline_parts
import side_by_side
from headline_parts import PARTS, Rows, Setup
from side_by_side import Json, Plan, progress

env: Any = bench_env  # it has no type annotations

OVERRUN_S = 120  # a part may take this much of the time of the parts after it
RESERVE_S = 45  # of --minutes, for the last part's overrun
CLOSING_S = 15  # of --minutes, for stopping and plotting


class OutOfTime(BaseException):
    """OutOfTime stops a part. It is no Exception, so that a part does not take it for a failed round."""


@contextlib.contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    def expire(_signal: int, frame: FrameType | None) -> None:
        if any(caller.f_code.co_name == "__exit__" for caller, _ in traceback.walk_stack(frame)):
            signal.setitimer(signal.ITIMER_REAL, 1)  # an interrupted cleanup would leave servers running
        else:
            raise OutOfTime(f"it was stopped after {seconds:.0f} s")

    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 0.001))
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def run_part(rows: Rows, limit_s: float, part: Json, save: Callable[[], None]) -> None:
    """Collects the rows into `part`, and records a failure there instead of raising it."""
    began = time.monotonic()
    part["failure"] = "it was interrupted"
    try:
        with contextlib.closing(rows), time_limit(limit_s):
            for row in rows:
                part["rows"].append(row)
                save()
        part["failure"] = None
    except (Exception, OutOfTime) as error:
        if not isinstance(error, (OutOfTime, *side_by_side.FAILURES)):
            traceback.print_exc()
        part["failure"] = str(error)[-400:] or repr(error)
        progress(f"FAILED: {part['failure']}")
    finally:
        part["seconds"] = time.monotonic() - began
        save()


def is_complete(part: Json) -> bool:
    return not part["failure"] and not any(row.get("failures") or row.get("failure") for row in part["rows"])


def run_parts(args: argparse.Namespace, found: Json, save: Callable[[], None]) -> None:
    end = time.monotonic() + args.minutes * 60 - CLOSING_S
    origin = {name: found[name] for name in ("time", "commit", "machine")}
    for index, name in enumerate(args.parts):
        measure, share = PARTS[name]
        fraction = share / sum(PARTS[later][1] for later in args.parts[index:])
        plan = Plan(args.rounds, args.seconds, end - RESERVE_S).share(fraction)
        progress(f"part {index + 1} of {len(args.parts)}: {name}, for up to {plan.deadline - time.monotonic():.0f} s")
        found["parts"][name] = {**origin, "keys": args.keys, "seconds": 0, "rows": []}
        with contextlib.redirect_stdout(sys.stderr):  # standard output is for the tables
            run_part(measure(Setup(plan, args.keys, args.cap, args.out)),
                     min(plan.deadline + OVERRUN_S, end) - time.monotonic(), found["parts"][name], save)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parts", default=",".join(PARTS), metavar="PART[,PART]", help="default: all")
    parser.add_argument("--out", default=os.path.join(env.ROOT, "results", "headline"), metavar="DIR")
    parser.add_argument("--minutes", type=float, default=20, help="time limit; default 20")
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--seconds", type=float, default=2, help="measured in each sample; default 2")
    parser.add_argument("--keys", type=int, default=100_000, help="default 100000; restart has ten times as many")
    parser.add_argument("--cap", type=float, default=0.025,
                        help="of a core, for each node of scale-out; default 0.025. Lower it if the machine saturates")
    args = parser.parse_args()
    if not 0.001 <= args.cap <= 1:
        parser.error("--cap must be from 0.001 to 1")
    if unknown := set(args.parts.split(",")) - set(PARTS):
        parser.error(f"--parts: there is no {', '.join(sorted(unknown))}; choose from {', '.join(PARTS)}")
    if not (args.rounds >= 1 and args.seconds > 0 and args.minutes >= 2 and args.keys >= 1000):
        parser.error("--rounds and --seconds must be positive, --minutes at least 2, and --keys at least 1000")
    if not os.access(os.path.join(env.BIN, "coppice-loadgen"), os.X_OK):
        parser.error(f"there is no coppice-loadgen in {env.BIN}: build it, or set COPPICE_BIN_DIR")
    args.parts = [name for name in PARTS if name in args.parts.split(",")]
    return args


def earlier_parts(folder: str) -> Json:
    with contextlib.suppress(OSError, ValueError), open(os.path.join(folder, "run.json"), encoding="utf-8") as file:
        return dict(json.load(file).get("parts", {}))
    return {}


def main() -> int:
    args = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters are stopped
    side_by_side.raise_file_limit()
    headline_parts.prepare(args.parts)
    try:
        version = drivers.peer.version_of(drivers.peer.find())
    except side_by_side.FAILURES as error:
        sys.exit(f"headline.py: {error}")
    found = {**side_by_side.provenance(), "etcd": version,
             "parts": earlier_parts(args.out) if len(args.parts) < len(PARTS) else {}}
    del found["arguments"]  # each part records its own sizes

    def save() -> None:
        env.write_results(args.out, found, headline_page.page(found))

    try:
        run_parts(args, found, save)
    except KeyboardInterrupt:
        progress("interrupted")
    print(headline_page.page(found), flush=True)
    with contextlib.suppress(*side_by_side.FAILURES):  # the script has printed why
        env.draw("headline_plot.py", args.out)
    failed = [name for name in args.parts if name not in found["parts"] or not is_complete(found["parts"][name])]
    progress(f"see {args.out}/README.md" + (f"; incomplete, repeat with --parts {','.join(failed)}" if failed else ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
