#!/usr/bin/env python3
"""Runs the traffic and the validators of etcd's robustness tests against Coppice, under chaos faults.

Each run has a new cluster, and a seed that is one more than the previous run's. The seed selects the traffic and the
faults, but not their timing. docs/internals/chaos.md has the method. The last line is `N passed, N failed`.
"""

import argparse
import collections
import dataclasses
import json
import os
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "chaos"))

import harness  # noqa: E402
import network_faults  # noqa: E402
import process_faults  # noqa: E402
from chaos.namespaces import INSIDE, enter_namespaces, make_network  # noqa: E402
from rig import BACK_S, Rig  # noqa: E402
from run_report import RunReport, markdown_table  # noqa: E402
from scenario import Scenario  # noqa: E402
from support import conda, toolchains  # noqa: E402

BUILD = Path(harness.ROOT, "build")
SOURCE = Path(__file__).resolve().with_name("go")
PROGRAM = BUILD / "robustness"
DECODER = shutil.which("log-requests", path=os.pathsep.join([harness.BIN_DIR, str(BUILD / "bin")]))
KEPT = BUILD / "test-logs" / "robustness"
GO_VERSION = (1, 26)

# The lengths of these lists have no common factor, so consecutive seeds go through all combinations.
TRAFFICS = ["etcd-leases", "kubernetes", "etcd-puts", "kubernetes"]
PROCESS_FAULTS = [scenario for scenario in process_faults.SCENARIOS
                  if scenario.name in ("kill-random", "kill-points", "stop-leader", "stop-read-index", "slow-disk")]
NETWORK_FAULTS = network_faults.SCENARIOS

FAULT_S = 7  # for each of a run's two scenarios, which then finish their round
QUIET_S = 1  # before and after the faults
NODE_FLAGS = ["--watch-progress-notify-interval=100ms"]  # as in etcd's tests
LEAST_PER_NODE = {"reads": 20, "writes": 10, "events": 100}
LEAST_PER_RUN = {"reads": 300, "past_reads": 10, "writes": 200}
# For each planted fault, the check that must fail, and how its verdict begins.
PLANTED = {"stale-read": ("linearization", "Failure: illegal"), "dropped-event": ("watch", "Failure: broke Reliable"),
           "empty-log": ("log", "Failure"), "cut-log": ("log", "Failure")}
COUNTS = {"faults": "faults", "reads": "reads", "writes": "writes", "failed": "failed requests", "events": "events",
          "logged": "logged requests", "status": "Status regressions"}


@dataclasses.dataclass
class Run:
    seed: int
    counts: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    passed: bool = False
    found: list[str] = dataclasses.field(default_factory=list)  # the planted faults that failed validation

    @property
    def traffic(self) -> str:
        return TRAFFICS[self.seed % len(TRAFFICS)]

    @property
    def scenarios(self) -> list[Scenario]:
        return [each[self.seed % len(each)] for each in (PROCESS_FAULTS, NETWORK_FAULTS)]

    @property
    def scenario_names(self) -> str:
        return ", ".join(scenario.name for scenario in self.scenarios)


def build() -> bool:
    """Builds PROGRAM. Returns False if no Go is recent enough."""
    try:
        go = toolchains.tool("go", GO_VERSION, "version")
    except toolchains.LeftOut:
        if not (go := conda.installed("go-nocgo", "go")):
            return False
    subprocess.run([go, "build", "-tags=robustness", "-buildvcs=false", "-o", PROGRAM], cwd=SOURCE, check=True)
    return True


def last_json(output: str) -> dict:
    return next((json.loads(line) for line in reversed(output.splitlines()) if line.startswith('{"')), {})


def cut_off_readers(rig: Rig) -> None:
    """Lets a learner and a proxy fall behind while their clients still reach them. Every run has this fault."""
    side = [rig.rng.choice(rig.names(role)) for role in ("learner", "proxy")]
    network_faults.cut(rig, side, network_faults.others(rig, *side))
    network_faults.for_a_while(rig, "cut off", " ".join(side), 2, 3)


def record(rig: Rig, run: Run, history: Path) -> dict:
    """Sends traffic during the faults. Returns the counts of each node's clients, and of those of `all` nodes."""
    nodes = [f"{node.name}={node.client}" for node in rig.cluster.nodes()]
    with subprocess.Popen([PROGRAM, "record", "-traffic", run.traffic, history, *nodes], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as traffic:
        try:
            assert traffic.stdout.readline() == "started\n", "the traffic did not start"
            time.sleep(QUIET_S)
            for scenario in rig.rng.sample(run.scenarios, len(run.scenarios)):
                before = sum(rig.faults.values())
                rig.first_round = rig.rng.randrange(60)  # there is no time for all of a scenario's rounds
                scenario.inject(rig, time.monotonic() + FAULT_S)
                rig.heal()
                assert sum(rig.faults.values()) > before, f"{scenario.name} injected no fault"
            cut_off_readers(rig)
            rig.heal()
            time.sleep(QUIET_S)
            output, _ = traffic.communicate(timeout=BACK_S)
        finally:
            traffic.kill()
    assert traffic.returncode == 0, "the traffic or a watch failed"
    run.counts["status"] = output.count("status went back")
    return last_json(output)


def logged_requests(rig: Rig) -> list[str]:
    """Stops the voters, and returns the longest of their logs, with which the others must agree."""
    voters = rig.names("voter")
    assert not rig.cluster.stop(voters), "a voter did not stop on SIGTERM"
    logs = [subprocess.check_output([DECODER, Path(rig.folder, name)], text=True).splitlines(keepends=True)
            for name in voters]
    longest = max(logs, key=len)
    assert all(log == longest[:len(log)] for log in logs), "the voters' logs differ"
    return longest


def validate(history: Path, *flags: str) -> tuple[subprocess.CompletedProcess, dict]:
    done = subprocess.run([PROGRAM, "validate", *flags, history], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)
    return done, last_json(done.stdout)


def require_enough(name: str, counts: dict, least: dict) -> None:
    for what, wanted in least.items():
        assert counts[what] >= wanted, f"{name} has only {counts[what]} successful {what}, and needs {wanted}"


def judge(rig: Rig, run: Run, history: Path) -> None:
    by_node = record(rig, run, history)
    rig.check_hashes()
    requests = logged_requests(rig)
    (history / "requests.jsonl").write_text("".join(requests), encoding="utf-8")
    for counts in (*by_node.values(), {"faults": sum(rig.faults.values()), "logged": len(requests)}):
        run.counts.update(counts)
    rig.say(", ".join(f"{run.counts[key]} {name}" for key, name in COUNTS.items()))
    began = time.monotonic()
    done, _ = validate(history)
    rig.say(f"validation took {time.monotonic() - began:.1f} s")
    assert done.returncode == 0, f"validation failed:\n{done.stdout[-5000:]}"
    for name in rig.names():
        require_enough(name, by_node[name], LEAST_PER_NODE)
    require_enough("the run", run.counts, LEAST_PER_RUN)
    assert not run.counts["status"] or any("killed" in what for what in rig.faults), "Status went back without a crash"
    unmet = [what for what, holds in rig.expected if not holds]
    assert not unmet, f"expected that {'; '.join(unmet)}"


def find_planted(run: Run, history: Path, fault: str) -> None:
    check, verdict = PLANTED[fault]
    done, verdicts = validate(history, "-plant", fault)
    assert done.returncode == 1 and verdicts.get(check, "").startswith(verdict), done.stdout[-5000:]
    run.found.append(fault)


def carry_out(run: Run, results: harness.Results, plant: bool) -> None:
    name = f"seed {run.seed}: {run.traffic} under {run.scenario_names}"
    print(name, flush=True)
    layout = dataclasses.replace(run.scenarios[1], shape=(3, 2, 2),
                                 extra={role: NODE_FLAGS for role in ("voter", "learner", "proxy")})
    with Rig(layout, 0, random.Random(run.seed), make_network(layout)) as rig:
        history = Path(rig.folder, "history")
        run.passed = results.case(name, judge, rig, run, history)
        if not run.passed:
            rig.cluster.stop(rig.names())
            kept = KEPT / str(run.seed)
            shutil.rmtree(kept, ignore_errors=True)
            shutil.copytree(rig.folder, kept, ignore=shutil.ignore_patterns("store*"))
            print(f"the history and the logs are in {kept}", flush=True)
        for fault in PLANTED if plant and run.passed else ():
            results.case(f"seed {run.seed}: validation fails with a planted {fault}", find_planted, run, history, fault)


def write_report(report: RunReport, runs: list[Run], results: harness.Results) -> None:
    def cells(counts: collections.Counter) -> list[str]:
        return [f"{counts[key]:,}" for key in COUNTS]

    rows = [[str(run.seed), run.traffic, run.scenario_names, *cells(run.counts), "valid" if run.passed else "FAILED"]
            for run in runs]
    valid = f"{sum(run.passed for run in runs)} of {len(runs)}"
    total = sum((run.counts for run in runs), collections.Counter())
    found = collections.Counter(fault for run in runs for fault in run.found)
    report.write(f"{results.passed} checks passed and {results.failed} failed. {valid} runs are valid: they passed "
                 "the linearization, watch and serializable checks of `go.etcd.io/etcd/tests/v3`.",
                 markdown_table(["seed", "traffic", "scenarios", *COUNTS.values(), "verdict"], *rows,
                                ["all", "", "", *cells(total), valid]),
                 markdown_table(["planted fault", "check that must fail", "histories in which it did"],
                                *([fault, check, str(found[fault])] for fault, (check, _) in PLANTED.items())))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=10, help="default 10, which covers all traffic and faults")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="of the first run")
    parser.add_argument("--report", metavar="FILE", help="write the totals as Markdown, with the programs' commit")
    args = parser.parse_args()
    if not DECODER:
        sys.exit("log-requests is missing; build it: cmake --build build --target log-requests")
    if INSIDE not in os.environ and not build():  # the namespaces have no route to Go's module proxy
        return harness.skip_suite("it needs Go {}.{} or micromamba".format(*GO_VERSION))
    enter_namespaces()
    report = args.report and RunReport(args.report, "etcd's robustness tests", "test/robustness/run.py")
    results, runs = harness.Results(), [Run(args.seed + number) for number in range(args.runs)]
    for number, run in enumerate(runs):
        carry_out(run, results, plant=number < 2)  # one has etcd's traffic, and one has Kubernetes'
    if report:
        write_report(report, runs, results)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
