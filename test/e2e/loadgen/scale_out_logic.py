#!/usr/bin/env python3
"""The scale-out benchmark's plan, statistics and hosts file. It starts no process."""

import copy
import json
import math
import os
import sys
import tempfile
from pathlib import Path
from unittest import mock

import harness

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from scale_out import benchmark, figures, hosts_file, machines, options, plan, results_page, threads  # noqa: E402
from scenarios import pages  # noqa: E402

HOSTS = "# the lab\nvoter a\nlearner,proxy me@b address=10.0.0.2 data='/mnt/a b'  # Bob's\ngenerator c\n"


def error_of(function, *arguments):
    try:
        function(*arguments)
    except (ValueError, RuntimeError) as error:
        return str(error)
    raise AssertionError(f"accepted {arguments}")


def parsed(cores, *arguments):
    with mock.patch.multiple(machines, physical_cpus=lambda: range(cores), idle_cores=lambda: cores):
        return options.parse(arguments)[0]


def real_cores_are_used_if_there_are_enough():
    for cores, arguments, expected in ((2, [], "emulated"), (128, [], "pinned"), (128, ["--factor=9"], "emulated"),
                                       (2, ["--cap=1"], "unlimited"), (2, ["--fit-cap"], "capped"),
                                       (2, ["--only=etcd"], "capped")):
        assert parsed(cores, *arguments).machines == expected, (cores, arguments)


def the_default_run_has_two_curves_and_two_layouts_for_each_other_workload():
    _, learners, proxies, *rows = plan.groups(parsed(2))
    assert [cell.layout.learners for cell in learners if cell.part == "reads"] == [0, 2, 5, 10]
    assert {cell.part for cell in learners} == {"reads", "haproxy", "calibration"}
    assert [cell.layout.proxies for cell in proxies] == [1, 4, 8, 16]
    assert [len(row) for row in rows] == [2] * 6


def the_bottleneck_is_named_only_for_a_valid_point():
    figure = figures.curve(report_of([1000]))[0]
    for learners, proxies, expected in (([1, 0.9], [0.6], "learners"), ([1, 0], [1], "proxies"),
                                        ([1, 0], [0.5], "uneven load on learners"), ([0.5], [0.5], "round trips")):
        figure.samples[0]["result"]["busy"] = {"leader": [0.2], "learner": learners, "proxy": proxies}
        assert figure.bottleneck == expected
    for learners, expected in (([0.95], "learners"), ([0.5], "leader")):
        figure.samples[0]["result"]["busy"] = {"leader": [1], "learner": learners}
        assert figure.bottleneck == expected
    figure.samples[0]["problems"] = ["the real machine was short of CPU"]
    assert (figure.bottleneck, figure.label) == ("unknown", "1,000†")


def every_server_is_capped_and_the_compared_layouts_have_equal_cpu():
    args = options.parse(["--cap=0.04", "--voters=3", "--learners=1,4"])[0]
    cells = plan.cells(args)
    for layout, writes in {(cell.layout, cell.workload.writes) for cell in cells}:
        caps = plan.caps(args, layout, writes)
        total = sum(count * caps[role] for role, count in layout.processes.items())
        assert math.isclose(total, plan.total_cores(args)) == (layout.front == "etcd" or layout.learners == 4), layout
    assert [cell.row for cell in cells if cell.layout.learners == 1] == ["Linearizable reads/s"]
    assert len({cell.row for cell in cells}) == 7


def report_of(*rates):
    """Takes the rates of each round without learners, and with five."""
    args = options.parse(["--only=linearizable", "--learners=5", "--cap=1"])[0]
    samples = [{**cell.fields, "round": number, "rate": rate, "cores": 1, "result": {"busy": {}}, "problems": []}
               for cell, found in zip(plan.cells(args), rates) for number, rate in enumerate(found)]
    return {"args": vars(args), "samples": samples, "commit": "abc", "minutes": 1}


def gain(report):
    return figures.ratio(*figures.curve(report)[::-1])


def a_ratio_equals_its_columns_or_is_inconclusive():
    report = report_of([900, 1004, 1004, 1100, 1200], [2496] * 5)
    assert results_page.headline(report).startswith("From 0 learners and 2 proxies to 5 learners and 2 proxies, "
                                                    "linearizable reads/s go from 1,000 to 2,500 (2.50x)")
    assert "| 1,000 (900 to 1,200) |" in results_page.curve_table(report, "reads")
    for control in ([1000] * 4, [490] + [1000] * 4, [0] * 5):
        assert gain(report_of(control, [2000] * 5)) == "inconclusive", control
    for sample, expected in zip(report["samples"], ("2.50x", "2.50x", "inconclusive")):
        sample["problems"] = ["a generator was saturated"]
        assert gain(report) == expected


def resuming_keeps_sound_samples_and_refuses_other_conditions():
    saved, report = report_of([1000] * 5, [2000] * 3), report_of()
    benchmark.resume(report, saved)
    assert report["samples"] == saved["samples"]
    saved["samples"][0]["rate"] = 400
    benchmark.resume(report, saved)
    benchmark.resume(later := report_of(), report)
    assert (later["samples"], later["discarded"]) == ([], saved["samples"]), "compared layouts are repeated together"
    other = copy.deepcopy(saved)
    other["args"]["keys"] = 7
    assert "has keys 7, not 100000" in error_of(benchmark.resume, report, other)
    threaded = {**report, "args": {**report["args"], "threads": 2}}
    assert "has threads unset, not 2" in error_of(benchmark.resume, threaded, saved)
    assert "has commit def" in error_of(benchmark.resume, report, {**saved, "commit": "def"})


def rows_with_many_cores_are_chosen_by_name_and_are_the_same_on_hosts():
    puts, cpu = plan.groups(parsed(128, "--only=put-cpu,put-rate", "--against=old"))
    assert len({(cell.one_core, cell.baseline) for cell in puts if cell.machines == "emulated"}) == 4
    assert [cell.machines for cell in cpu] == ["unlimited"] * 2
    with mock.patch.object(hosts_file, "read", lambda _: hosts_file.parse(HOSTS.encode(), "f")):
        remote = [cell for cell in plan.cells(parsed(2, "--only=cores,etcd", "--hosts=f")) if cell.part == "cores"]
    assert [(cell.mix, cell.one_core) for cell in remote if cell.layout.front != "etcd"] == [
        (cell.mix, cell.one_core) for cell in plan.cells(parsed(2, "--only=cores"))]
    assert len({cell.mix for cell in remote if cell.layout.front == "etcd"}) == 5


def only_a_flush_counts_as_flushed():
    before = {"names": {"1": "rocksdb:high", "2": "rocksdb:low"}, "cpu_s": {"1": 1}, "sst_bytes": {"a": 1 << 20}}
    for cpu_s, files, expected in (({"1": 2}, "abc", 2), ({"1": 2}, "a", 0), ({"1": 1, "2": 1}, "b", 0)):
        after = before | {"cpu_s": cpu_s, "sst_bytes": dict.fromkeys(files, 1 << 20)}
        assert threads.flushed_mib(before, after) == expected


def the_manual_shows_many_cores_once_they_are_measured():
    run = json.loads(Path(harness.ROOT, pages.RESULTS, "run.json").read_bytes())
    args = parsed(2, "--only=put-rate,put-cpu", "--against=0.1")
    result = {"seconds": 1, "cpu": [], "flushed_mib": [9, 6], "busy": {}, "machine_idle": 0.5,
              "threads": {"leader": {"main": [0.4], "io": [0.3, 0.3]}}}
    samples = [{**cell.fields, "rate": rate, "p99_ms": 5, "cores": 1, "factor": 9, "problems": [], "result": result}
               for cell, rate in zip(plan.cells(args), (800, 200, 400, 160, 100_000, 50_000))]
    with tempfile.TemporaryDirectory() as folder, mock.patch.object(benchmark, "draw"):
        def page():
            pages.publish(run, Path(folder))
            return Path(folder, "docs/benchmarks.md").read_text()

        assert "## Machines with many cores" not in page()
        saved = Path(folder, pages.CORES_RUN)
        saved.parent.mkdir()
        report = run["scale-out"] | {"args": vars(args), "samples": samples}
        saved.write_text(json.dumps(report))
        assert "| Puts/s | 5 voters | 800 | 5.0 | Leader, 1.0 cores | 200 |" in page()
        assert "Baseline" not in page() + saved.with_name("README.md").read_text(), "only one build is published"
    text = results_page.page(report, ())
    for cells in ("| 800 | 400 | 2.00x |", "| Gain over one core | 4.00x | 2.50x |", "| 4.00 | 8.00 | 0.500x |",
                  "| leader's `main`, 40% | 6.0 |", "| Baseline 0.1 | leader | 8.00 | 12.0 | 20.0 |"):
        assert cells in text, cells


def a_hosts_file_is_read_however_it_was_saved():
    entries = hosts_file.parse(HOSTS.encode(), "f")
    assert entries[1] == hosts_file.Entry(("learner", "proxy"), "me@b", "10.0.0.2", "", "/mnt/a b")
    for data in (HOSTS.encode("utf-8-sig"), HOSTS.encode("utf-16"), HOSTS.replace("lab", "café").encode("latin-1"),
                 *(HOSTS.replace(*pair).encode() for pair in (("\n", " \r\n\r\n"), (",", ", "), (" ", "\xa0"),
                                                              ("voter ", "\tVoter\t")))):
        assert hosts_file.parse(data, "f") == entries, data


def a_malformed_hosts_file_is_named_with_its_line():
    for line, cause in (("votr d", "not a role"), ("voter", "expected ROLE"), ("voter proxy d", "expected ROLE"),
                        ("voter d e", "one host"), ("voter d:22", "ssh's configuration"), ("voter -v", "not [USER@]"),
                        ("proxy a", "listed twice"), ("voter d address=0.0.0.0", "IPv4"), ("voter d bin=~", "absolute"),
                        ("voter d bin=/a bin=/b", "given twice"), ("voter 'd", "quotation")):
        error = error_of(hosts_file.parse, (HOSTS + line).encode(), "f")
        assert error.startswith("f:5: ") and cause in error, error
    assert error_of(hosts_file.parse, b"voter,proxy a", "f") == "f: no host has the role learner or generator"


def main():
    results = harness.Results()
    for case in (real_cores_are_used_if_there_are_enough, the_bottleneck_is_named_only_for_a_valid_point,
                 the_default_run_has_two_curves_and_two_layouts_for_each_other_workload,
                 every_server_is_capped_and_the_compared_layouts_have_equal_cpu,
                 a_ratio_equals_its_columns_or_is_inconclusive,
                 resuming_keeps_sound_samples_and_refuses_other_conditions, a_hosts_file_is_read_however_it_was_saved,
                 a_malformed_hosts_file_is_named_with_its_line, only_a_flush_counts_as_flushed,
                 rows_with_many_cores_are_chosen_by_name_and_are_the_same_on_hosts,
                 the_manual_shows_many_cores_once_they_are_measured):
        results.case(case.__name__.replace("_", " "), case)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
