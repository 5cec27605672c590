"""What learners add to the reads of a busy cluster: `coppice-loadgen run read-scale-out`.

5 voters and 2 proxies have 32,000 reads in flight, with each number of learners in turn. Each voter
and learner is capped to the same small share of a core, so that they are the limit, as on machines of their
own; proxies and the load generator are not capped. The parts:

  reads   read-only, 0 to 5 learners; linearizable, bounded (500 ms) and serializable; 5 rounds
  mixes   5 % and 20 % puts, 8,192 requests in flight; clusters with 0, 1 and 3 learners side by side;
          linearizable and bounded; 5 rounds
  puts    p99 of puts at a third of their peak rate, beside as many reads as are answered: with clients at the
          proxies, where voters help the learners, and at the learners, which then do all reads; 5 rounds
  haproxy read-only, with 1 to 5 learners directly behind HAProxy instead of the proxies; 5 rounds
  etcd    read-only, etcd's voters under the same caps, with far fewer reads in flight; runs only if --only names it

Writes results/NAME/ in the checkout, or in the current folder if installed: run.json (raw), plots, README.md. As it
stands it takes half an hour, and the machine has to be quiet. The caps need root; --cap 1 runs without them, which
shows scaling only on a machine with a core for each process. The short form takes five minutes:

  coppice-loadgen run read-scale-out --only linearizable --fit-cap
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import json
import os
import shlex
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from cluster.layout import INSTALLED, ROOT
from measure import results
from measure.clients import run_load
from measure.rounds import FAILURES, failure
from measure.systems import Coppice, Etcd

from .caps import Caps
from .load_balancer import learners_behind_haproxy
from .results_page import page
from .samples import MIXES, MODES, PARTS, matching, problems

MIXED_MODES = ("linearizable", "bounded")
# A capped leader does one or two thousand puts/s: of more puts in flight a sample would not see the end.
IN_FLIGHT = {"reads": ("--connections", 32, "--streams", 1000), "mixes": ("--connections", 32, "--streams", 256),
             "puts": ("--connections", 8, "--streams", 128),
             # A learner has no proxy in front of it that holds back what it has no room for.
             "learners": ("--connections", 32, "--streams", 64),
             # A capped etcd serves about a thousand reads/s, so more would time out.
             "etcd": ("--connections", 10, "--streams", 32)}
IDLE_TRIM_S = 14  # nodes free their caches 10 s after the preload, which would take seconds under a cap
FIT_STEPS_MAX = 3
FIT_IDLE_MIN = 0.2  # of the machine
CONNECTIONS_PER_LEARNER = 12  # behind HAProxy, of 128 streams each
# The parts in the order in which they run, and their shares of --minutes: a slow machine does fewer rounds.
SHARES = {"reads": 14, "puts": 3, "haproxy": 8, "etcd": 4.5, "mixes": 7.5}
# Saturation is seen by a process that has used a whole core, so each has one thread on any machine.
ONE_THREAD = {role: ["--threads=1"] for role in ("voter", "learner", "proxy")}


def try_load(*what, **how):
    """What run_load returns, or None if it failed."""
    try:
        return run_load(*what, **how)
    except (RuntimeError, subprocess.TimeoutExpired) as error:
        print(f"  left out: {error}", file=sys.stderr)
        return None


def in_turns(modes, number):
    """Their order in this round: none is always the last."""
    return modes[::-1] if number % 2 else modes


class Run:
    """Collects samples: what is measured (`part`, `learners`, `mode`, `mix`, `round`) and the load
    generator's `result`."""

    def __init__(self, args, system, caps):
        self.args, self.system, self.caps = args, system, caps
        self.samples = []
        self.began = time.monotonic()
        self.settled = True

    def switch(self, learners):
        """So many learners serve from now on. They start and catch up without caps."""
        self.caps.set(False)
        self.system.use_learners(learners)
        self.caps.put(self.system.nodes())
        self.caps.set(True)
        self.settled = False

    def load(self, scenario, *options, seconds=None, system=None, **how):
        """A result, or None if it failed. After a switch the nodes first find out how much they can do:
        that is not measured."""
        warmup = self.args.warmup if self.settled else self.args.warmup + self.args.settle
        self.settled = True
        return try_load(scenario, system or self.system, "--keys", self.args.keys, *options,
                        seconds=seconds or self.args.seconds, warmup=warmup, **how)

    def add(self, result, **what):
        self.samples.append({**what, "result": result})
        rate = f"{result['requests_per_s']:>9,.0f}/s" if result else "   failed"
        wrong = "; ".join(problems(result)) if result else ""
        print(f"{time.monotonic() - self.began:5.0f} s  {what['part']:<7} {what['learners']} learners  "
              f"{what['mode']:<13} {what['mix']:<9} {rate}  {wrong}", flush=True)

    def rounds(self, part, count):
        """Their numbers, as long as there is time for one more."""
        chosen = [p for p in SHARES if p in self.args.parts]
        end = sum(SHARES[p] for p in chosen[:chosen.index(part) + 1]) / sum(SHARES[p] for p in chosen)
        longest = 0
        for number in range(count):
            begun = time.monotonic()
            if number and begun - self.began + longest > end * self.args.minutes * 60:
                print(f"  no time for more than {number} rounds of {part}", file=sys.stderr)
                return
            yield number
            longest = max(longest, time.monotonic() - begun)

    def fit_cap(self) -> None:
        """Lowers the cap while the most learners leave the machine too little headroom. The report has the result."""
        for _ in range(FIT_STEPS_MAX):
            self.switch(max(self.args.learners))
            result = self.load("range", *IN_FLIGHT["reads"], seconds=self.args.seconds / 2)
            if not result or (not problems(result) and result["machine_idle"] > FIT_IDLE_MIN):
                return
            self.args.cap = self.caps.share = float(f"{0.8 * self.args.cap:.2g}")
            print(f"  little headroom: lowering the cap to {self.args.cap}", file=sys.stderr)

    def reads(self):
        """A round goes down to no learners, and the next one up again."""
        for number in self.rounds("reads", self.args.rounds):
            for learners in in_turns(sorted({0, *self.args.learners}, reverse=True), number):
                self.switch(learners)
                for mode in in_turns(self.args.modes, number):
                    result = self.load("range", "--consistency", mode, *IN_FLIGHT["reads"])
                    self.add(result, part="reads", learners=learners, mode=mode, mix="read-only", round=number)

    def haproxy(self):
        """Only the learners serve: the voters answer their ReadIndex rounds, and the proxies are idle."""
        for number in self.rounds("haproxy", self.args.rounds):
            for learners in filter(None, in_turns(self.args.learners, number)):
                self.switch(learners)
                for mode in in_turns(self.args.modes, number):
                    with learners_behind_haproxy(self.system) as front:
                        result = self.load("range", "--consistency", mode, "--streams", 128, "--connections",
                                           CONNECTIONS_PER_LEARNER * learners, system=front)
                    self.add(result, part="haproxy", learners=learners, mode=mode, mix="read-only", round=number)

    def etcd(self):
        """Its samples are twice as long, because a garbage collection takes seconds under a cap."""
        with Etcd(self.args.voters) as peer:
            run_load("put", peer, "--preload", "--keys", self.args.keys, seconds=0.5)
            self.caps.put(peer.tiers()["etcd"])
            self.caps.set(True)
            self.settled = False
            try:
                for number in self.rounds("etcd", self.args.rounds):
                    for mode in in_turns([m for m in self.args.modes if m != "bounded"], number):
                        result = self.load("range", "--consistency", mode, *IN_FLIGHT["etcd"], system=peer,
                                           seconds=2 * self.args.seconds)
                        self.add(result, part="etcd", learners=0, mode=mode, mix="read-only", round=number)
            finally:
                self.caps.set(False)

    def mixes(self, systems):
        """`systems`: a cluster for each number of learners. All are measured at once, and for long: a node that
        flushes its store is slow for seconds, twice a minute."""
        modes = [m for m in self.args.modes if m in MIXED_MODES]
        with concurrent.futures.ThreadPoolExecutor(len(systems)) as beside:
            for number in self.rounds("mixes", self.args.rounds):
                for mix, mode in itertools.product(("95/5", "80/20"), in_turns(modes, number)):
                    options = ("--keys", self.args.keys, "--consistency", mode, "--read-ratio", MIXES[mix],
                               *IN_FLIGHT["mixes"])
                    loads = {learners: beside.submit(try_load, "mixed", system, *options, seconds=self.args.mix_seconds,
                                                     warmup=self.args.warmup + self.args.settle)
                             for learners, system in systems.items()}
                    for learners, load in loads.items():
                        self.add(load.result(), part="mixes", learners=learners, mode=mode, mix=mix, round=number)

    def puts(self):
        learners = self.args.put_learners
        self.switch(learners)
        peaks = [r for _ in range(3) if (r := self.load("put", *IN_FLIGHT["puts"]))]
        if not peaks:
            return
        peak = statistics.median(r["requests_per_s"] for r in peaks)
        for number in self.rounds("puts", self.args.rounds):
            for who in ("all", "learners"):
                result = self.puts_beside_reads(who, peak / 3)
                if result is not None:
                    result["peak"] = peak
                self.add(result, part="puts", learners=learners, mode="linearizable",
                         mix="puts", round=number, readers=who)

    def puts_beside_reads(self, who, rate):
        """The result of puts at this rate; `reads` in it is that of the reads beside them."""
        seconds = 2 * self.args.seconds
        shape = IN_FLIGHT["reads"]
        if who == "learners":
            shape = (*IN_FLIGHT[who], "--target", ",".join(n.client for n in self.system.running("learner")))
        with concurrent.futures.ThreadPoolExecutor(1) as beside:
            reads = beside.submit(self.load, "range", *shape,
                                  seconds=seconds + self.args.warmup + 1)  # to the end of the puts
            time.sleep(self.args.warmup)
            puts = self.load("put", "--rate", round(rate), *IN_FLIGHT["puts"], seconds=seconds)
            if puts is None or reads.result() is None:
                return None
        puts["reads"] = reads.result()
        return puts


@contextlib.contextmanager
def loaded_cluster(args, learners, caps):
    """With its keys on disk, and capped."""
    with Coppice(args.voters, learners, args.proxies, ONE_THREAD) as system:
        run_load("put", system, "--preload", "--keys", args.keys, seconds=0.5)
        system.defragment()  # flushing what was written without a cap would take most of one for 15 s
        time.sleep(IDLE_TRIM_S if args.cap < 1 else 0)
        caps.put(system.nodes())
        caps.set(True)
        try:
            yield system
        finally:
            caps.set(False)  # even a process that is killed needs CPU to end


@contextlib.contextmanager
def optional(part, report):
    """If this part fails, the others are still worth a page."""
    try:
        yield
    except FAILURES as error:
        report["failures"].append(failure(part, error))


def measure(args, report):
    """Adds each sample to the report as it is taken."""
    began = time.monotonic()
    try:
        with Caps(args.cap) as caps:
            with loaded_cluster(args, max(*args.learners, args.put_learners), caps) as system:
                run = Run(args, system, caps)
                report["samples"] = run.samples
                if args.fit_cap and args.cap < 1:
                    run.fit_cap()
                for part in ("reads", "puts", "haproxy"):
                    if part in args.parts:
                        with optional(part, report):
                            getattr(run, part)()
            if "etcd" in args.parts:
                with optional("etcd", report):
                    run.etcd()
            if "mixes" in args.parts:
                with optional("mixes", report), contextlib.ExitStack() as stack:
                    run.mixes({learners: stack.enter_context(loaded_cluster(args, learners, caps))
                               for learners in sorted({0, *args.mix_learners})})
    finally:
        report["minutes"] = round((time.monotonic() - began) / 60, 1)


def numbers(text):
    return [int(n) for n in text.split(",")]


def parse_args(argv):
    parser = argparse.ArgumentParser(prog="coppice-loadgen run read-scale-out", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--name", default=time.strftime("read-scale-out-%Y%m%d-%H%M"),
                        help="of the folder in results/")
    parser.add_argument("--only", default="", metavar="WORD[,WORD]",
                        help=f"parts ({', '.join(PARTS)}) or consistencies ({', '.join(MODES)}: of reads, if no "
                             "part is named)")
    parser.add_argument("--learners", type=numbers, default=[1, 2, 3, 4, 5], metavar="N[,N]",
                        help="a round has each of these, and none; default 1,2,3,4,5")
    parser.add_argument("--mix-learners", type=numbers, default=[1, 3], metavar="N[,N]",
                        help="of mixes: a cluster for each runs beside one without learners; default 1,3")
    parser.add_argument("--put-learners", type=int, default=3, help="of the part about puts; default 3")
    for flag, default, text in (
            ("--rounds", 5, "of each part"), ("--voters", 5, ""),
            ("--proxies", 2, ""), ("--keys", 100000, "of 256 bytes")):
        parser.add_argument(flag, type=int, default=default, help=f"{text} (default {default})".strip())
    for flag, default, text in (
            ("--seconds", 3.0, "measured in each sample"), ("--warmup", 1.5, "seconds before each"),
            ("--settle", 1.5, "more of them after learners came or went"),
            ("--mix-seconds", 15.0, "measured in each sample of a mix"),
            ("--minutes", 38, "at most: rounds for which there is no time are left out"),
            ("--cap", 0.025, "of a core, each voter and learner; 1 needs no root")):
        parser.add_argument(flag, type=float, default=default, help=f"{text} (default {default})")
    parser.add_argument("--fit-cap", action="store_true",
                        help="first lower --cap, to half at most, until the machine is not near saturation")
    args = parser.parse_args(argv)
    if not 0 < args.cap <= 1:
        parser.error("--cap must be above 0 and at most 1")
    words = set(filter(None, args.only.split(",")))
    if words - {*PARTS, *MODES}:
        parser.error(f"--only: there is no {', '.join(sorted(words - {*PARTS, *MODES}))}")
    args.modes = [m for m in MODES if m in words] or list(MODES)
    args.parts = [p for p in PARTS if p in words] or (["reads"] if words else [p for p in PARTS if p != "etcd"])
    args.learners = [n for n in args.learners if n] or [0]
    return args


def new_report(args, argv):
    command = ("" if INSTALLED else "build/bin/") + "coppice-loadgen run read-scale-out " + shlex.join(argv)
    return {"command": command.strip(), **results.provenance(), "args": vars(args), "samples": [], "failures": []}


def draw(report: dict[str, Any], part: str, path: Path) -> bool:
    """Plots a part with whichever Python has matplotlib. Returns whether there is a plot."""
    if not matching(report, part=part):
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    for python in filter(os.path.exists, (sys.executable, "/usr/bin/python3")):
        done = subprocess.run([python, "-m", "scale_out.plots", part, path.resolve()], input=json.dumps(report),
                              cwd=Path(ROOT, "loadgen"), capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return True
    print(f"no {path.name}: plots need python3-matplotlib: {done.stderr.strip().splitlines()[-1]}", file=sys.stderr)
    return False


def publish(report, folder):
    results.write(folder / "run.json", results.to_json(report))
    plotted = [part for part in ("reads", "mixes", "haproxy") if draw(report, part, folder / f"{part}.png")]
    results.write(folder / "README.md", page(report, plotted))


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # unwinding stops the clusters
    args = parse_args(sys.argv[1:])
    home = os.getcwd() if INSTALLED else ROOT
    if not os.access(home, os.W_OK):
        sys.exit(f"read-scale-out: cannot write the results to {home}")
    folder = Path(home, "results", args.name)
    try:
        report = new_report(args, sys.argv[1:])
        measure(args, report)
    except FAILURES as error:
        sys.exit(f"read-scale-out: {error}")
    publish(report, folder)
    print(f"\n{(folder / 'README.md').read_text(encoding='utf-8')}")
    print(f"{report['minutes']} minutes; see {os.path.relpath(folder)}/README.md")
