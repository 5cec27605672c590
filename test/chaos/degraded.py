#!/usr/bin/env python3
"""Runs Coppice and etcd under the same degraded conditions, and prints a table (docs/internals/chaos.md).

It fails if Coppice is worse in any row. COPPICE_BIN_DIR names Coppice's programs, and COPPICE_ETCD etcd's.
"""

import argparse
import concurrent.futures
import fnmatch
import json
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import harness
from cluster import etcd
from degraded_rows import ATTACHED_ROWS, ROWS
from degraded_score import TIMEOUT_S, Score, attached_losses, losses, violations
from namespaces import why_unavailable
from run_report import RunReport
from support.go_clients import go

COLUMNS = {"failed_writes": "Failed writes", "failed_reads": "Failed reads", "sessions": "Ended sessions",
           "leases": "Expired leases", "elections": "Elections", "falsely_ready": "Falsely ready",
           "lost_writes": "Lost writes", "heal_s": "Heals in, s"}
HEADER = f"| Row | {' | '.join(COLUMNS.values())} | Worse than etcd |\n{'|---' * (len(COLUMNS) + 2)}|\n"


def parse_args():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", metavar="ROW", help="such as narrow/all, narrow or '*/lone'")
    parser.add_argument("--list", action="store_true", help="describe the rows")
    parser.add_argument("--attached", action="store_true", help="attach to etcd, with direct clients as the control")
    parser.add_argument("--jobs", type=int, default=5, help="rows that run at once; default 5")
    parser.add_argument("--seconds", type=int, default=22, help="that a condition lasts; default 22")
    parser.add_argument("--threads", type=int, help="of each Coppice node")
    parser.add_argument("--once", action="store_true", help="do not repeat a row that is worse")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs and requests in this new directory")
    parser.add_argument("--without-etcd", action="store_true", help="compare with a flawless run instead")
    parser.add_argument("--report", metavar="FILE", help="write the table as Markdown, with the programs' commit")
    args = parser.parse_args()
    if args.attached and args.without_etcd:
        parser.error("--attached needs etcd")
    args.rows, known = {}, ATTACHED_ROWS if args.attached else ROWS
    for pattern in args.patterns or ["*"]:
        if not (found := fnmatch.filter(known, pattern if "/" in pattern else pattern + "/*")):
            parser.error(f"no row matches {pattern}; --list names them")
        args.rows |= {name: known[name] for name in found}
    if args.seconds <= TIMEOUT_S or args.jobs < 1:
        parser.error(f"--seconds must exceed the request timeout of {TIMEOUT_S} s, and --jobs must be positive")
    if args.keep and args.keep.exists():
        parser.error(f"--keep: {args.keep} already exists")
    return args


class Trials:
    """Trials runs each row on both stores at the same time, so that other load on the machine affects both."""

    def __init__(self, args, scratch, etcd_program):
        self.folder = (args.keep or scratch).resolve()
        self.stores = {"coppice": {"threads": args.threads}}
        self.attached = args.attached
        if args.attached:
            self.stores["coppice"]["attach"] = etcd_program
        elif etcd_program:
            self.stores["etcd"] = {"etcd": etcd_program}
        self.options = {"client": str(scratch / "client"), "seconds": args.seconds}
        self._lock, self._processes, self._stopped = threading.Lock(), [], False
        go("build", "-o", self.options["client"], "./degraded")

    def _start(self, row, attempt, store):
        folder = self.folder / row.name / f"{store}-{attempt}"
        options = {"name": row.name, "folder": str(folder), **self.options, **self.stores[store]}
        with self._lock:
            assert not self._stopped
            self._processes.append(subprocess.Popen(
                [sys.executable, Path(__file__).with_name("degraded_trial.py"), json.dumps(options)],
                stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True))
            return self._processes[-1]

    def run(self, row, attempt):
        """Returns Coppice's score and etcd's."""
        processes = [self._start(row, attempt, store) for store in self.stores]
        scores = []
        for store, (output, errors) in zip(self.stores, [process.communicate() for process in processes]):
            assert output, f"the run on {store} broke off:\n{errors}"
            if "skip" in (result := json.loads(output)):
                raise harness.Skip(result["skip"])
            scores += [Score(**each) for each in result]
        return [*scores, Score()][:2]

    def stop(self):
        with self._lock:
            self._stopped = True
            for process in self._processes:
                process.terminate()


def table_line(row, scores, verdict):
    def cell(score, field):
        if score.heal_s is None and field in ("heal_s", "leases", "lost_writes"):
            return "never" if field == "heal_s" else "?"
        return f"{getattr(score, field):.0f}"
    cells = [" / ".join(cell(score, field) for score in scores) for field in COLUMNS]
    return f"| `{row.name}` | {' | '.join(cells)} | {verdict} |\n"


def judge(trials, row, once):
    """Returns the table's line, the losses and the errors. After a loss, the majority of three runs decides."""
    for attempt in (1, 2, 3):
        if attempt > 1:
            harness.note_retry(f"{row.name}: run {attempt}, after a loss in the first")
        ours, theirs = trials.run(row, attempt)
        worse = (attached_losses(ours, theirs, row.where.startswith("etcd")) if trials.attached else
                 losses(ours, theirs, sum(row.layout), leader_affected="leader" in row.roles))
        if once or violations(ours) or bool(worse) == (attempt > 1):
            break
    verdict = f"**{', '.join(worse)}**" if worse else "no" if attempt == 1 else "no, in 2 of 3 runs"
    if trials.attached and not worse and not row.covered(["any"], ["any"]) and row.where in ("all", "lone"):
        verdict = "not covered"
    return table_line(row, (ours, theirs), verdict), worse, ours.errors


def run_rows(args, trials, results):
    """Returns the table's lines by row name."""
    def report(name, future):
        lines[name], worse, errors = future.result()
        assert not worse, lines[name].strip() + "".join(f"\n{count:8} {error}" for error, count in errors.items())

    lines = {}
    with concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        try:
            futures = {name: pool.submit(judge, trials, row, args.once) for name, row in args.rows.items()}
            for name, future in futures.items():
                results.case(name, report, name, future)
        finally:
            trials.stop()
    return lines


def main():
    args = parse_args()
    if args.list:
        print(*(f"{name:<28}{row.label}" for name, row in args.rows.items()), sep="\n")
        return 0
    if reason := why_unavailable():
        return harness.skip_suite(f"network namespaces are unavailable: {reason}")
    program = None if args.without_etcd else etcd.find()
    control = f"etcd {etcd.version_of(program)}" if program else "a flawless run"
    if control.startswith("etcd 3.4."):
        return harness.skip_suite(f"{control} has no /readyz; install Go 1.26 or set COPPICE_ETCD")
    title = "Degraded conditions" + (", attached to etcd" if args.attached else "")
    report = args.report and RunReport(args.report, title, "test/chaos/degraded.py")
    results = harness.Results()
    with tempfile.TemporaryDirectory(prefix="coppice-degraded-") as scratch:
        lines = run_rows(args, Trials(args, Path(scratch), program), results)
    table = HEADER + "".join(lines.values())
    print(f"\nCoppice / {control}\n\n{table}")
    if report:
        report.write(f"{results.passed} rows passed, {results.failed} failed and {results.skipped} were skipped. "
                     f"Each cell gives Coppice's figure, then that of {control}.", table,
                     "\n".join(f"- `{name}` was skipped or broke off." for name in args.rows if name not in lines))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
