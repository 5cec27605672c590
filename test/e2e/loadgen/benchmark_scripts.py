#!/usr/bin/env python3
"""Runs each benchmark script at a tiny size. Nothing asserts a speed. load_generators.py runs fleet.py."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import harness

ROOT = Path(harness.ROOT)
LOADGEN = ROOT / "loadgen"
GENERATED = ("README.md", "docs/benchmarks.md", "results/benchmarks/run.json", "results/benchmarks/README.md",
             "results/benchmarks/cores/README.md", "results/benchmarks/breadth.md")


def run(script, *arguments, status=0, **variables):
    """Unlike subprocess.run, it never kills the script, which has servers to stop."""
    process = subprocess.Popen([LOADGEN / script, *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                               text=True, env={**os.environ, "COPPICE_BIN_DIR": harness.BIN_DIR, **variables})
    try:
        output = process.communicate(timeout=900)
    except subprocess.TimeoutExpired:
        process.terminate()
        raise
    finally:
        process.wait()  # a signal that stops this suite reaches the script too
    done = subprocess.CompletedProcess(process.args, process.returncode, *output)
    assert done.returncode == status and "Traceback" not in done.stderr, f"{done.returncode}: {done.stderr[-3000:]}"
    return done


def saved(out):
    return json.loads((out / "results/benchmarks/run.json").read_text())


def a_quick_run_fills_every_table(out):
    shutil.copy(ROOT / "README.md", out)
    shutil.copytree(ROOT / "results/benchmarks/cores", out / "results/benchmarks/cores")
    run("benchmarks.py", "--quick", "--out", out)
    for name in ("docs/benchmarks.md", "README.md", "results/benchmarks/breadth.md"):
        text = (out / name).read_text()
        assert "| - |" not in text and "failed" not in text, text
    page = (out / "docs/benchmarks.md").read_text()
    assert page.count("Each server has 16 emulated cores") == 1
    assert page.partition("### Everyday rates")[2].partition("### Every feature")[0].count(" voters") >= 6
    assert "| grpc-proxy |" in page.partition("## In front of etcd")[2]
    assert (out / "docs/scale-out.png").read_bytes().startswith(b"\x89PNG")


def a_row_is_redone_only_into_a_run_of_the_same_commit(out):
    run("benchmarks.py", "--quick", "--only", "cold-start,program-size", "--out", out)
    before = saved(out)
    run("benchmarks.py", "--redo", "cold-start", "--out", out)
    after = saved(out)["rows"]
    assert after["program-size"] == before["rows"]["program-size"] and after != before["rows"]
    assert "would be lost" in run("benchmarks.py", "--only", "cold-start", "--out", out, status=1).stderr
    (out / "results/benchmarks/run.json").write_text(json.dumps({**before, "commit": "0000000"}))
    assert "saved run is of 0000000" in run("benchmarks.py", "--redo", "cold-start", "--out", out, status=1).stderr


def updated_rows_name_their_own_commit(out):
    before = saved(ROOT) | {"commit": "0000000"}
    before["plan"] |= {"scale": 0.01, "rounds": 2}
    (out / "results/benchmarks").mkdir(parents=True)
    (out / "results/benchmarks/run.json").write_text(json.dumps(before))
    run("benchmarks.py", "--update", "joining", "--out", out)
    after, page = saved(out), (out / "docs/benchmarks.md").read_text()
    assert after["commit"] == "0000000" and after["rows"]["read"] == before["rows"]["read"]
    older, _, newer = page.partition("Measured separately: `joining`. ")
    assert "Commit `0000000`" in older and newer.startswith(f"Commit `{after['rows']['join']['provenance']['commit']}`")
    assert [sample["written"] > 1 for samples in after["rows"]["disk-writes"]["rounds"]
            for sample in samples.values()] == [True] * 4
    run("benchmarks.py", "--redraw", "--out", out)
    assert (out / "docs/benchmarks.md").read_text() == page


def a_stopped_run_resumes_with_the_rows_that_it_lacks(out):
    stopped = run("benchmarks.py", "--quick", "--only", "cold-start,program-size", "--minutes=1e-6", "--out", out,
                  status=1)
    before = saved(out)
    assert "--resume" in stopped.stderr and before["pending"] == ["program-size"] and not (out / "docs").exists()
    before["machine"]["cpu"] = "Another model"
    (out / "results/benchmarks/run.json").write_text(json.dumps(before))
    run("benchmarks.py", "--resume", "--out", out)
    after = saved(out)
    assert "Measured separately: `program-size`." in (out / "docs/benchmarks.md").read_text()
    assert list(after["rows"]) == ["cold-start", "program-size"] and not after["pending"]
    assert after["rows"]["cold-start"] == before["rows"]["cold-start"]


def the_scale_out_section_stops_between_samples(out):
    run("benchmarks.py", "--quick", "--only", "scale-out", "--minutes=1e-6", "--out", out, status=1)
    before = saved(out)
    run("benchmarks.py", "--resume", "--out", out)
    after, first = saved(out), before["scale-out"]["samples"]
    assert before["pending"] == ["scale-out"] and not after["pending"] and not after["scale-out"]["failures"]
    kept = after["scale-out"]["samples"] + after["scale-out"]["discarded"]
    assert first and all(sample in kept for sample in first) and len(first) < len(after["scale-out"]["samples"])


def an_updated_scale_out_section_keeps_no_sample_of_another_commit(out):
    run("benchmarks.py", "--quick", "--only", "scale-out", "--minutes=1e-6", "--out", out, status=1)
    before = saved(out)
    commit, before["commit"], before["scale-out"]["commit"] = before["commit"], "0000000", "0000000"
    (out / "results/benchmarks/run.json").write_text(json.dumps(before))
    assert "scale-out starts again" in run("benchmarks.py", "--update", "scale-out", "--out", out).stderr
    after = saved(out)
    assert (after["commit"], after["scale-out"]["commit"], after["pending"]) == ("0000000", commit, [])
    assert not any(sample in after["scale-out"]["samples"] for sample in before["scale-out"]["samples"])
    assert f"Commit `{commit}`" in (out / "docs/benchmarks.md").read_text().partition("## How it scales")[2]


def features_are_compared_with_another_build_and_count_the_command(out):
    run("benchmarks.py", "--quick", "--only", "one-get,one-ctl-version", "--against", harness.BIN_DIR, "--out", out)
    rows = saved(out)["rows"]
    assert [sorted(samples) for samples in rows["one-get"]["rounds"]] == [
        ["coppice", "peer", "peer-proxy", "proxy"]] * 2, rows
    # The command calls no server, and no process starts in 0.1 ms.
    assert all(sample["cpu_ms"] > 0.1 for sample in rows["one-ctl-version"]["rounds"][0].values()), rows
    assert "| Get (`one-get`) | Time |" in (out / "results/benchmarks/breadth.md").read_text()


def a_command_that_prints_a_wrong_result_fails_its_row(out):
    (out / "bin").mkdir()
    for name in ("coppice-voter", "coppice-proxy"):
        (out / "bin" / name).symlink_to(Path(harness.BIN_DIR, name).resolve())
    (out / "bin/coppicectl").write_text("#!/bin/sh\n")
    (out / "bin/coppicectl").chmod(0o700)
    run("benchmarks.py", "--quick", "--only", "one-ctl-get", "--against", out / "bin", "--out", out, status=1)
    row = saved(out)["rows"]["one-ctl-get"]
    assert sorted(row["rounds"][0]) == ["coppice", "proxy"] and "wrong reply" in row["failures"][0], row


def the_manual_is_what_the_saved_run_gives(out):
    shutil.copytree(ROOT / "results/benchmarks", out / "results/benchmarks")
    shutil.copy(ROOT / "README.md", out)
    run("benchmarks.py", "--redraw", "--out", out)
    for name in GENERATED:
        assert (out / name).read_text() == (ROOT / name).read_text(), f"{name} was edited: change its template"


def the_fleet_is_measured_without_touching_other_sections(out):
    def others(root):
        before, _, rest = (root / "docs/benchmarks.md").read_text().partition("### A fleet of agents")
        # The introduction names the sections that have few rounds.
        return before.partition("## How it compares")[2], rest.partition("### Read leases")[2]

    shutil.copytree(ROOT / "results/benchmarks", out / "results/benchmarks")
    run("benchmarks.py", "--fleet", "--quick", "--out", out)
    page = (out / "docs/benchmarks.md").read_text()
    assert others(out) == others(ROOT) and saved(out) == saved(ROOT)
    assert page.count("| Coppice | 20 of 60 |") == 5 and page.count("| Plain, shared password |") == 2, page
    assert "| Coppice | 60 of 60 | 0 |" in page and "| 60 of 60 | 120 |" in page, page


def fast_reads_are_measured_without_touching_other_sections(out):
    def parts(root):
        before, _, rest = (root / "docs/benchmarks.md").read_text().partition("### Fast reads")
        return before, *rest.split("### Failover")

    shutil.copytree(ROOT / "results/benchmarks", out / "results/benchmarks")
    shutil.copy(ROOT / "README.md", out)
    assert "needs --out" in run("benchmarks.py", "--fast-reads", "--quick", status=2).stderr
    run("benchmarks.py", "--fast-reads", "--quick", "--rounds=1", "--out", out)
    before, section, after = parts(out)
    assert (before, after) == parts(ROOT)[::2] and saved(out) == saved(ROOT)
    assert "smoke run" in section and "| - " not in section and "| 0% |" not in section, section
    assert (out / "README.md").read_text().count("| Linearizable reads per second of one Go client") == 1


def only_a_complete_comparison_with_the_plain_build_is_published(out):
    shutil.copytree(ROOT / "results/benchmarks", out / "results/benchmarks", ignore=shutil.ignore_patterns("pgo"))
    shutil.copy(ROOT / "README.md", out)
    (out / "bin").mkdir()
    (out / "bin/coppice-voter").symlink_to(Path(harness.BIN_DIR, "coppice-voter").resolve())
    pgo = ("benchmarks.py", "--pgo", "--quick", "--rounds=1", "--against")
    assert "needs --out" in run(*pgo, harness.BIN_DIR, status=2).stderr
    assert "nothing was saved" in run(*pgo, out / "bin", "--out", out, status=1).stderr
    assert not (out / "results/benchmarks/pgo").exists()
    run(*pgo, harness.BIN_DIR, "--out", out)
    page, readme = (out / "docs/benchmarks.md").read_text(), (out / "README.md").read_text()
    section = page.partition("### Without profile-guided optimization")[2].partition("\n## ")[0]
    assert "in 6 of 6 rows" in section and "smoke run" in section and saved(out) == saved(ROOT), section
    assert readme == (ROOT / "README.md").read_text()
    run("benchmarks.py", "--redraw", "--out", out)
    assert (out / "docs/benchmarks.md").read_text() == page


def a_failed_setup_is_recorded_and_the_run_goes_on(out):
    (out / "bin").mkdir()
    (out / "bin/coppice-voter").symlink_to(Path(harness.BIN_DIR, "coppice-voter").resolve())
    run("benchmarks.py", "--quick", "--only", "read,cold-start", "--against", out / "bin", "--out", out, status=1)
    rows = saved(out)["rows"]
    assert "coppice-learner" in rows["read"]["failures"][0], rows
    assert saved(out)["pending"] == ["read"]
    assert [sorted(samples) for samples in rows["cold-start"]["rounds"]] == [["coppice", "peer"]] * 2, rows
    assert not (out / "docs").exists(), "the page is only about etcd"


def an_old_etcd_leaves_out_the_section_that_attaches(out):
    old = out / "etcd"
    old.write_text("#!/bin/sh\necho etcd Version: 3.5.17\n")
    old.chmod(0o700)
    done = run("benchmarks.py", "--quick", "--only", "attach", "--out", out, COPPICE_ETCD=str(old))
    for text in (done.stderr, (out / "docs/benchmarks.md").read_text()):
        assert "needs etcd 3.5.18 or newer" in text and "grpc-proxy" not in text, text
    assert not saved(out)["rows"]


def a_quick_run_leaves_the_manual_alone(out):
    before = [(ROOT / name).read_text() for name in GENERATED]
    assert "## idle-memory" in run("benchmarks.py", "--only=idle-memory", "--quick", TMPDIR=str(out)).stdout
    assert before == [(ROOT / name).read_text() for name in GENERATED]
    assert "short" in run("scale-out.sh", "--help").stdout


def every_part_of_the_scale_out_benchmark_runs(out):
    run("read_scale_out.py", f"--name={out}", "--only=reads,proxies,mixes,lists,watches,puts,haproxy,etcd,linearizable",
        "--cap=1", "--p99-ms=500",
        "--voters=3", "--learners=1,2", "--mix-learners=1", "--put-learners=1", "--rounds=1", "--keys=1000",
        "--seconds=0.3", "--mix-seconds=0.3", "--warmup=0.2", "--settle=0")
    report = json.loads((out / "run.json").read_text())
    assert {sample["part"] for sample in report["samples"] if sample["result"]} == set(report["args"]["parts"])
    assert not report["failures"] and (out / "README.md").read_text().count("\n## ") == 5
    assert sorted(path.stem for path in out.glob("*.png")) == ["haproxy", "latency", "lists", "mixes", "proxies",
                                                               "reads", "watches"]


def main():
    results = harness.Results()
    for case in (a_quick_run_fills_every_table, a_row_is_redone_only_into_a_run_of_the_same_commit,
                 a_stopped_run_resumes_with_the_rows_that_it_lacks, updated_rows_name_their_own_commit,
                 the_scale_out_section_stops_between_samples,
                 an_updated_scale_out_section_keeps_no_sample_of_another_commit,
                 features_are_compared_with_another_build_and_count_the_command,
                 a_command_that_prints_a_wrong_result_fails_its_row,
                 the_manual_is_what_the_saved_run_gives, the_fleet_is_measured_without_touching_other_sections,
                 fast_reads_are_measured_without_touching_other_sections,
                 only_a_complete_comparison_with_the_plain_build_is_published,
                 a_failed_setup_is_recorded_and_the_run_goes_on,
                 an_old_etcd_leaves_out_the_section_that_attaches, a_quick_run_leaves_the_manual_alone,
                 every_part_of_the_scale_out_benchmark_runs):
        name = case.__name__.replace("_", " ")
        if not shutil.which("go"):
            results.skip(name, "needs Go")
        elif all(word in name for word in sys.argv[1:]):
            with tempfile.TemporaryDirectory() as out:
                results.case(name, case, Path(out))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
