"""The command `coppice-loadgen run read-scale-out`: it opens or resumes a report, measures, and writes the results."""

import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.etcd import PeerError
from cluster.layout import INSTALLED, ROOT
from measure import results
from measure.clients import raise_file_limit
from measure.rounds import FAILURES, Json, failure, progress
from measure.systems import etcd

from . import agent, dilation, figures, hosts, options, plan, results_page
from .experiment import Experiment
from .servers import homes

# The options that may differ when a run resumes.
INCIDENTAL = {"name", "resume", "check", "minutes", "rounds", "hosts", "ssh_config", "base_port", "fit_cap", "only",
              "factor", "row_seconds", "event_rate", "curve_rounds"}


def check_programs(connected: Sequence[hosts.Host], args: Namespace) -> list[str]:
    """Drops HAProxy or etcd from a default run if a host lacks it, and returns why."""
    notes = []
    if "emulated" in (args.machines, *(cell.machines for cell in plan.cells(args))):
        dilation.find_library()
    if "etcd" in args.parts and not args.hosts:
        with contextlib.suppress(PeerError):
            found = shutil.which(etcd.find())
            connected[0].facts["programs"]["etcd"] = found and os.path.abspath(found)
    for role, placed in homes(connected).items():
        optional = role in ("haproxy", "etcd")
        lacking = sorted({host.name for host in placed if not host.program(role)})
        if lacking and (role in args.parts or not optional):
            notes.append(f"{'' if optional else 'coppice-'}{role} is not installed on {', '.join(lacking)}")
            if args.only or not optional:
                raise RuntimeError(notes[-1])
            args.parts.remove(role)
            progress(f"left out: {notes[-1]}")
    return notes


def new_report(connected: Sequence[hosts.Host], args: Namespace, argv: Sequence[str]) -> Json:
    left_out = check_programs(connected, args)
    facts, member = homes(connected)["voter"][0].facts, homes(connected)["etcd"][0]
    if args.against:  # the report identifies the baseline by its version, wherever it was installed
        hidden = {args.against: "BIN_DIR", f"--against={args.against}": "--against=BIN_DIR"}
        argv, args.against = [hidden.get(word, word) for word in argv], facts["baseline"]["version"]
    command = ("" if INSTALLED else "build/bin/") + shlex.join(["coppice-loadgen", "run", "read-scale-out", *argv])
    return {"command": command,
            **{name: facts[name] for name in ("when", "commit", "release", "optimized", "machine")},
            "etcd": member.call("version", member.program("etcd")) if "etcd" in args.parts else None,
            "hosts": [{"name": host.name, "roles": list(host.entry.roles), **host.facts["machine"]}
                      for host in connected],
            "args": vars(args), "minutes": 0, "left_out": left_out, "samples": [], "failures": []}


def conditions(report: Json) -> Json:
    """Returns what must be equal for two runs' samples to be combined."""
    return {"commit": report["commit"], "etcd": report.get("etcd"),
            **{name: value for name, value in report["args"].items() if name not in INCIDENTAL},
            "hosts": [[host[name] for name in ("name", "roles", "cpu", "cores")] for host in report.get("hosts", [])]}


def resume(report: Json, saved: Json) -> None:
    """Takes over the saved samples. A complete but disturbed figure moves to `discarded`, with its whole group."""
    before = conditions(saved)
    for name, value in conditions(report).items():
        if before.get(name) != value:
            old, new = ("unset" if one is None else one for one in (before.get(name), value))
            raise RuntimeError(f"cannot resume: the saved run has {name} {old}, not {new}")
    args = Namespace(**report["args"])
    disturbed = {one.cell: one.rate.rounds for one in figures.of(saved) if one.disturbed}
    again = [sample for group in plan.groups(args)
             if any(disturbed.get(cell, 0) >= plan.rounds(args, group) for cell in group)
             for cell in group for sample in cell.samples(saved)]
    report.update(minutes=saved["minutes"], samples=[sample for sample in saved["samples"] if sample not in again],
                  discarded=saved.get("discarded", []) + again)
    if again:
        progress(f"measuring {len(again)} samples of disturbed figures again; run.json keeps them as `discarded`")


def measure(argv: Sequence[str], saved: Json | None, save: Callable[[Json], None]) -> Json:
    """Raises an error if it cannot start. Later errors are in the report's `failures`. A report that was saved
    midway has a failure too."""
    args, entries = options.parse(argv)
    with hosts.connected(entries, args) as connected:
        report = new_report(connected, args, argv)
        if saved:
            resume(report, saved)
        if args.check:
            return report
        began = time.monotonic() - 60 * report["minutes"]

        def checkpoint() -> None:
            report["minutes"] = round((time.monotonic() - began) / 60, 2)
            save(report)

        report["failures"] = ["the run was interrupted"]
        try:
            Experiment(connected, args, report, checkpoint).run()
            report["failures"] = []
        except FAILURES as error:
            report["failures"] = [failure("scale-out", error)]
        finally:
            checkpoint()
    return report


def draw(report: Json, name: str, path: Path) -> bool:
    """Draws a plot with whichever Python has matplotlib. Returns whether there is one."""
    if not any(one.cell.part == name.replace("latency", "reads") and (name != "latency" or one.latency_ms("p99"))
               for one in figures.of(report)):
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    for python in filter(os.path.exists, (sys.executable, "/usr/bin/python3")):
        done = subprocess.run([python, "-m", "scale_out.plots", name, path.resolve()], input=json.dumps(report),
                              cwd=Path(ROOT, "loadgen"), capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return True
    print(f"no {path.name}: plots need python3-matplotlib: {done.stderr.strip().splitlines()[-1]}", file=sys.stderr)
    return False


def back_up(path: Path) -> None:
    """Copies a saved run that a new one will replace, in case --resume was forgotten."""
    copy = path.with_name(time.strftime("run-%Y%m%d-%H%M%S.json", time.localtime(path.stat().st_mtime)))
    shutil.copy2(path, copy)
    progress(f"starting again; to continue the earlier run, rename {copy} to {path.name} and add --resume")


def save_run(path: Path, report: Json) -> None:
    """Also removes the page and plots of the run that it replaces."""
    if path.exists():
        for name in ("README.md", *(f"{plot}.png" for plot in results_page.PLOTS)):
            path.with_name(name).unlink(missing_ok=True)
    results.write(path, results.to_json(report))


def main() -> None:
    argv = sys.argv[1:]
    if argv == ["--agent"]:
        return agent.main()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    args = options.make_parser().parse_args(argv)
    folder = Path(os.getcwd() if INSTALLED else ROOT, "results", args.name)
    existing = next(filter(os.path.exists, (folder, *folder.parents)))
    if not args.check and not (existing.is_dir() and os.access(existing, os.W_OK)):
        sys.exit(f"read-scale-out: cannot write the results to {folder}")
    hint = f"to continue, repeat the command with --resume --name {shlex.quote(args.name)}"
    path = folder / "run.json"
    if args.resume and not path.exists():
        sys.exit(f"read-scale-out: cannot resume: there is no {path}; name the run with --name")
    raise_file_limit()
    try:
        if path.exists() and not (args.resume or args.check):
            back_up(path)
        report = measure(argv, json.loads(path.read_bytes()) if args.resume else None,
                         lambda report: save_run(path, report))
    except (*FAILURES, ValueError) as error:
        sys.exit(f"read-scale-out: {error}")
    except KeyboardInterrupt:
        sys.exit(f"read-scale-out: interrupted; {hint}")
    if args.check:
        return print(results_page.hosts_table(report))
    plotted = [name for name in results_page.PLOTS if draw(report, name, folder / f"{name}.png")]
    page = results_page.page(report, plotted)
    results.write(folder / "README.md", page)
    print(f"\n{page}\n\n{report['minutes']:.1f} minutes; see {os.path.relpath(folder)}/README.md")
    if any(one.disturbed for one in figures.of(report)):
        progress(f"figures with † are invalid, so stop other work on the machines, or raise --row-seconds if a node "
                 f"did not flush; {hint}")
    if report["failures"]:
        sys.exit(f"read-scale-out: failed; {hint}")
