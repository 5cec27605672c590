#!/usr/bin/env python3
"""Runs the repository's tests. Without options: linters, the build, the core's unit tests, 20 simulator seeds and a
small cluster that loses its leader.

Prints a line for each step, names what was retried or skipped, and ends with `N passed, N failed`. Exits with 0 only if
nothing failed. The logs are in build/test-logs. With --ci, --extra, --all or --only, results.jsonl in that folder
collects the result of each step and suite, with its commit.
"""

import argparse
import contextlib
import dataclasses
import itertools
import os
import re
import signal
import sys
import time
from collections.abc import Sequence

from idle import COMPILERS
from record import Record, Result, commit_id, unexpected
from step import RESUMED, ROOT, Failure, Options, Step
from steps import STEPS, Definition, Level

LEVELS = {None: {Level.DEFAULT}, "ci": {Level.DEFAULT, Level.CI}, "extra": {Level.EXTRA}, "all": set(Level)}
CI_LIMIT_S = 85 * 60  # CI is cut off after 90 minutes, and a run that hangs should still print its logs
CONFIGURE_LIMIT_S = 600
FAILURE_LINE = re.compile(r"FAIL(?!POINTS)|error:|Error:|ERROR|: Failure$|\[[a-z-]+\]$")
EXCEPTION_LINE = re.compile(r"[\w.]*(Error|Exception|TimeoutExpired)\b")


def describe(steps: Sequence[Definition]) -> str:
    return "\n".join(f"  {step.name:<14}{step.level.name.lower():<9}{step.run.__doc__}" for step in steps)


def parse_args(words: Sequence[str]) -> argparse.Namespace:
    """The result also has `steps`, the selected definitions, and `options`."""
    parser = argparse.ArgumentParser(prog="deploy/test.sh", description=__doc__, epilog="steps:\n" + describe(STEPS),
                                     formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    modes = parser.add_mutually_exclusive_group()
    for mode, what in (("ci", "run the default steps in full and the ci steps, with fixed seeds"),
                       ("extra", "run only what --all has beyond --ci"), ("all", "run every step")):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=what)
    parser.add_argument("--only", action="append", default=[], choices=[step.name for step in STEPS], metavar="STEP",
                        help="run this step alone, as --ci and --all run it (may be repeated)")
    parser.add_argument("--resume", nargs="*", metavar="COMMIT",
                        help="leave out the steps and suites that have passed on this commit, or on those given")
    parser.add_argument("--strict", action="store_true", help="fail if a test skips for lack of a tool or privilege")
    parser.add_argument("--report", action="store_true", help="print each step's last result and its commit, and exit")
    parser.add_argument("--list", action="store_true", help="print the selected steps and exit")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)), help="default: one per core")
    args = parser.parse_args(words)
    if args.jobs < 1:
        parser.error("--jobs must be at least 1")
    if args.only and not args.mode:
        args.mode = "all"
    if (args.report or args.resume is not None) and not args.mode:
        parser.error("--resume and --report need --ci, --extra, --all or --only")
    if args.resume:
        args.resume = [commit_id(ROOT, name) or parser.error(f"{name} is not a commit") for name in args.resume]
    args.steps = [step for step in STEPS
                  if step.level in LEVELS[args.mode] and (not args.only or step.name in args.only)]
    for name in sorted(set(args.only) - {step.name for step in args.steps}):
        parser.error(f"{name} is not a step of --{args.mode}; leave out --{args.mode} to run it")
    args.options = Options(args.jobs, short=args.mode is None, strict=args.strict)
    return args


def print_failure(step: Step) -> None:
    """Prints the log's last lines, and its failure lines with their context, such as a traceback's last frame."""
    lines = step.log_path.read_text(encoding="utf-8").rpartition(RESUMED + "\n")[2].splitlines()
    hits = [i for i, line in enumerate(lines) if FAILURE_LINE.search(line) or EXCEPTION_LINE.match(line)]
    shown = set(range(len(lines))[-15:])
    for i in hits[:15] + hits[-15:]:
        shown.update(range(i - 3 if EXCEPTION_LINE.match(lines[i]) else i, i + 4))
    for line in (line for i, line in enumerate(lines) if i in shown):
        print("    | " + (line if len(line) <= 600 else line[:200] + " ... " + line[-400:]))
    print(f"    the whole log: {os.path.relpath(step.log_path, ROOT)}", flush=True)


def counts(result: Result) -> str:
    others = {"FAILED": result.failed, "retried": len(result.retries), "skipped": len(result.skips)}
    text = f"{result.passed} passed" + "".join(f", {count} {what}" for what, count in others.items() if count)
    return "done" if text == "0 passed" else text


def resumed(definition: Definition, options: Options) -> Result | None:
    """The build always runs, because its folder may hold another commit's programs by now."""
    return options.record.reusable(definition.name) if options.record and definition.name != "build" else None


def run_step(definition: Definition, options: Options, deadline: float) -> Result:
    begun = time.monotonic()
    print(f"{definition.name:<13}", end="", flush=True)
    if earlier := resumed(definition, options):
        print(f"{counts(earlier):<28} on {earlier.commit} at {earlier.ended}", flush=True)
        return earlier
    step = Step(definition.name, min(definition.limit_minutes * 60, deadline - begun), options)
    try:
        definition.run(step)
    except Failure as error:
        step.fail(error)
    for what in unexpected(step.skips) if options.strict else []:
        step.fail(Failure(f"unexpected skip: {what}"))
    result = Result(step.name, "", step.passed, step.failed, step.skips, step.retries, step.carried,
                    round(time.monotonic() - begun))
    if options.record:
        options.record.add(result)
    print(f"{counts(result):<28} {result.seconds:6} s", flush=True)
    if step.failed:
        print_failure(step)
    return result


def precompiling(later: Sequence[Definition], options: Options) -> contextlib.AbstractContextManager[None]:
    """Compiles and analyzes in idle time for later steps. They finish the work, and report any error."""
    wanted = [definition.precompile for definition in later
              if definition.precompile and not resumed(definition, options)]
    if wanted:
        step = Step("precompile", CONFIGURE_LIMIT_S, options)
        with contextlib.suppress(Failure):
            return COMPILERS.running([command(step) for command in wanted], step.log_path)
    return contextlib.nullcontext()


def run_steps(definitions: Sequence[Definition], options: Options, limit_s: float) -> list[Result]:
    deadline = time.monotonic() + limit_s
    done: list[Result] = []
    for waits, group in itertools.groupby(definitions, lambda definition: definition.waits):
        with precompiling(definitions[len(done):] if waits else [], options):
            for definition in group:
                done.append(run_step(definition, options, deadline))
                if definition.name == "build" and done[-1].failed:
                    return done
    return done


def print_summary(done: Sequence[Result]) -> None:
    for title, field in (("not repeated", "carried"), ("retried", "retries"), ("skipped", "skips")):
        if lines := [f"  {result.step}: {what}" for result in done for what in sorted(getattr(result, field))]:
            print(f"{len(lines)} {title}:", *lines, sep="\n")
    print(f"{sum(result.passed for result in done)} passed, {sum(result.failed for result in done)} failed")


def print_report(definitions: Sequence[Definition], record: Record) -> bool:
    """Returns whether every step's last run passed."""
    results = [record.latest(definition.name) for definition in definitions]
    for definition, result in zip(definitions, results):
        print(f"{definition.name:<13}" + (
            f"{counts(result):<36} on {result.commit or 'an unknown commit'} at {result.ended}"
            if result else "not run"))
    print_summary([result for result in results if result])
    return all(result and not result.failed for result in results)


def main() -> int:
    args = parse_args(sys.argv[1:])
    if args.list:
        print(describe(args.steps))
        return 0
    if args.mode:
        record = Record(args.options.logs / "results.jsonl", ROOT, args.resume)
        if args.report:
            signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for `| head`
            return 0 if print_report(args.steps, record) else 1
        print(f"testing {record.commit or 'an unknown commit'}")
        args.options = dataclasses.replace(args.options, record=record)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # unwinding stops the running commands
    begun = time.monotonic()
    done = run_steps(args.steps, args.options, CI_LIMIT_S if args.mode == "ci" else float("inf"))
    print(f"took {(time.monotonic() - begun) / 60:.1f} minutes")
    print_summary(done)
    return 1 if any(step.failed for step in done) else 0


if __name__ == "__main__":
    sys.exit(main())
