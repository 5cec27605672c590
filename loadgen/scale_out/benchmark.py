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
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.etcd import PeerError
from cluster.layout import INSTALLED, ROOT
from measure import results
from measure.rounds import FAILURES, Json, failure, progress
from measure.systems import etcd

from . import agent, figures, hosts, options, results_page
from .experiment import Experiment
from .servers import Servers

# The options that may differ when a run resumes.
INCIDENTAL = {"name", "resume", "check", "minutes", "rounds", "hosts", "ssh_config", "base_port", "fit_cap", "only"}


def check_programs(servers: Servers) -> list[str]:
    """Drops HAProxy or etcd from a default run if a host lacks it, and returns why."""
    args, notes = servers.args, []
    if "etcd" in args.parts and not args.hosts:
        with contextlib.suppress(PeerError):
            found = shutil.which(etcd.find())
            servers.hosts[0].facts["programs"]["etcd"] = found and os.path.abspath(found)
    for role, placed in servers.placed.items():
        optional = role in ("haproxy", "etcd")
        lacking = sorted({server.host.name for server in placed if not server.program})
        if lacking and (role in args.parts or not optional):
            notes.append(f"{'' if optional else 'coppice-'}{role} is not installed on {', '.join(lacking)}")
            if args.only or not optional:
                raise RuntimeError(notes[-1])
            args.parts.remove(role)
            progress(f"left out: {notes[-1]}")
    return notes


def new_report(servers: Servers, argv: Sequence[str]) -> Json:
    left_out = check_programs(servers)
    facts, member = servers.placed["voter"][0].host.facts, servers.placed["etcd"][0]
    command = ("" if INSTALLED else "build/bin/") + shlex.join(["coppice-loadgen", "run", "read-scale-out", *argv])
    return {"command": command, **{name: facts[name] for name in ("when", "commit", "optimized", "machine")},
            "etcd": member.host.call("version", member.program) if "etcd" in servers.args.parts else None,
            "hosts": [{"name": host.name, "roles": list(host.entry.roles), **host.facts["machine"]}
                      for host in servers.hosts],
            "args": vars(servers.args), "minutes": 0, "left_out": left_out, "samples": [], "failures": []}


def conditions(report: Json) -> Json:
    """Returns what must be equal for two runs' samples to be combined."""
    return {"commit": report["commit"], "etcd": report.get("etcd"),
            **{name: value for name, value in report["args"].items() if name not in INCIDENTAL},
            "hosts": [[host[name] for name in ("name", "roles", "cpu", "cores")] for host in report.get("hosts", [])]}


def resume(report: Json, saved: Json) -> None:
    """Takes over the saved samples. All rounds of a complete but disturbed figure move to `discarded`."""
    before = conditions(saved)
    for name, value in conditions(report).items():
        if before.get(name) != value:
            old, new = ("unset" if one is None else one for one in (before.get(name), value))
            raise RuntimeError(f"cannot resume: the saved run has {name} {old}, not {new}")
    again = [sample for one in figures.of(saved) if one.disturbed and one.rate.rounds >= report["args"]["rounds"]
             for sample in one.samples]
    report.update(minutes=saved["minutes"], samples=[sample for sample in saved["samples"] if sample not in again],
                  discarded=saved.get("discarded", []) + again)
    if again:
        progress(f"measuring {len(again)} samples of disturbed figures again; run.json keeps them as `discarded`")


def measure(argv: Sequence[str], saved: Json | None, save: Callable[[Json], None]) -> Json:
    """Raises an error if it cannot start. Later errors are in the report's `failures`. A report that was saved
    midway has a failure too."""
    args, entries = options.parse(argv)
    with hosts.connected(entries, args) as connected:
        servers = Servers(connected, args)
        report = new_report(servers, argv)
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
            Experiment(servers, args, report, checkpoint).run()
            report["failures"] = []
        except FAILURES as error:
            report["failures"] = [failure("scale-out", error)]
        finally:
            checkpoint()
    return report


def draw(report: Json, name: str, path: Path) -> bool:
    """Draws a plot with whichever Python has matplotlib. Returns whether there is one."""
    if not (figures.curve(report) if name in ("reads", "latency") else
            any(sample["part"] == name for sample in report["samples"])):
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


def main() -> None:
    argv = sys.argv[1:]
    if argv == ["--agent"]:
        return agent.main()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    args = options.make_parser().parse_args(argv)
    folder = Path(os.getcwd() if INSTALLED else ROOT, "results", args.name)
    if not args.check and not os.access(next(filter(os.path.exists, (folder, *folder.parents))), os.W_OK):
        sys.exit(f"read-scale-out: cannot write the results to {folder}")
    hint = f"to continue, repeat the command with --resume --name {shlex.quote(args.name)}"
    path = folder / "run.json"
    if args.resume and not path.exists():
        sys.exit(f"read-scale-out: cannot resume: there is no {path}; name the run with --name")
    try:
        if path.exists() and not (args.resume or args.check):
            back_up(path)
        report = measure(argv, json.loads(path.read_bytes()) if args.resume else None,
                         lambda report: results.write(path, results.to_json(report)))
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
    if report["failures"]:
        sys.exit(f"read-scale-out: failed; {hint}")
