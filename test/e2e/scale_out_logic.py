#!/usr/bin/env python3
"""The scale-out benchmark's search, statistics and hosts file. It starts no process."""

import copy
import math
import os
import sys

import harness

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from scale_out import benchmark, experiment, figures, hosts_file, options, plan, results_page, search  # noqa: E402

HOSTS = "# the lab\nvoter a\nlearner,proxy me@b address=10.0.0.2 data='/mnt/a b'  # Bob's\ngenerator c\n"


def error_of(function, *arguments):
    try:
        function(*arguments)
    except (ValueError, RuntimeError) as error:
        return str(error)
    raise AssertionError(f"accepted {arguments}")


def searched(capacity, start, near):
    tried = []
    return search.highest_rate(lambda rate: tried.append(rate) or rate <= capacity, start, (20, 1e7), near), len(tried)


def the_search_finds_any_capacity_from_any_start():
    for capacity in (20, 21, 999, 54_321, 9e6):
        for start in (1, 1000, 1e9):
            for near in (False, True):
                found, trials = searched(capacity, start, near)
                assert found <= capacity < found * search.STEP * 1.002 and trials < 35, (capacity, start, found)
    assert [searched(capacity, 1000, True)[0] for capacity in (19, math.inf)] == [0, 1e7]
    assert [searched(capacity, 1000, True)[1] for capacity in (950, 1050)] == [2, 2]


def a_brief_change_of_speed_moves_a_search_by_one_step_for_each_trial():
    for outcome in (False, True):
        for trials in (1, 2, 3):
            outcomes = iter([outcome] * trials + [not outcome] + [outcome] * 9)
            found = search.highest_rate(lambda _: next(outcomes), 1000, (20, 1e7), True)
            assert math.isclose(found, 1000 * search.STEP ** (trials - 1 if outcome else -trials)), (trials, found)


def slow_failed_and_unanswered_requests_all_count():
    def meets(fast, slow=0, bad=0):
        series = {"ok": fast + slow, "per_s": (fast + slow) / 10, "histogram_us": [[99_000, fast], [101_000, slow]]}
        return search.meets({"unit": "request", "seconds": 10, "bad": bad, "missed_rate": False,
                             "series": [series] * bool(fast)}, 1000, 100)

    assert meets(9910, slow=90) and meets(9900)
    assert not any([meets(9890, slow=110), meets(9880, slow=60, bad=60), meets(9700), meets(0)])


def every_server_is_capped_and_the_compared_layouts_have_equal_cpu():
    args = options.parse(["--voters=3", "--learners=1,4"])[0]
    cells = plan.cells(args)
    for layout, writes in {(cell.layout, cell.workload.writes) for cell in cells}:
        caps = plan.caps(args, layout, writes)
        total = sum(count * caps[role] for role, count in plan.processes(args, layout).items())
        assert math.isclose(total, plan.total_cores(args)) == (layout.front == "etcd" or layout.learners == 4), layout
    assert [cell.row for cell in cells if cell.layout.learners == 1] == ["Linearizable reads/s"]
    assert len({cell.row for cell in cells}) == 8


def report_of(*rates):
    """Takes the rates of each round without learners, and with five."""
    args = options.parse(["--only=linearizable", "--learners=5"])[0]
    samples = [{**cell.fields, "round": number, "rate": rate, "cores": 1, "trials": [], "result": None, "problems": []}
               for cell, found in zip(plan.cells(args), rates) for number, rate in enumerate(found)]
    return {"args": vars(args), "samples": samples, "commit": "abc", "minutes": 1}


def gain(report):
    return figures.ratio(*figures.curve(report)[::-1])


def a_ratio_equals_its_columns_or_is_inconclusive():
    report = report_of([900, 1004, 1004, 1100, 1200], [2496] * 5)
    assert "1,000 linearizable reads/s with 0 learners and 2,500 with 5 (2.50x)" in results_page.headline(report)
    assert "| 1,000 (900 to 1,200) |" in results_page.curve_table(report)
    for control in ([1000] * 4, [490] + [1000] * 4, [0] * 5):
        assert gain(report_of(control, [2000] * 5)) == "inconclusive", control
    for sample, expected in zip(report["samples"], ("2.50x", "2.50x", "inconclusive")):
        sample["problems"] = ["a generator was saturated"]
        assert gain(report) == expected
    for rates, expected in (([1100] * 5, "5 learners behind proxies"), ([990] + [1100] * 4, "ranges overlap")):
        assert figures.winner(*figures.rows(report_of([1000] * 5, rates)).values()) == expected


def a_search_starts_from_its_neighbour():
    cell = plan.Cell(plan.Layout("proxy", 5), "read-only", "linearizable")
    assert experiment.starting_rate(report_of([1000]), cell, 1) == (2000, False)
    assert experiment.starting_rate(report_of([1000], [1800, 1700, 30, 0]), cell, 1) == (1700, True)


def resuming_keeps_sound_samples_and_refuses_other_conditions():
    saved, report = report_of([400] + [1000] * 4, [2000] * 3), report_of()
    benchmark.resume(report, saved)
    assert [sample["rate"] for sample in report["samples"]] == [2000] * 3
    benchmark.resume(later := report_of(), report)
    assert [sample["rate"] for sample in later["discarded"]] == [400] + [1000] * 4
    other = copy.deepcopy(saved)
    other["args"]["keys"] = 7
    assert "has keys 7, not 100000" in error_of(benchmark.resume, report, other)
    threaded = {**report, "args": {**report["args"], "threads": 2}}
    assert "has threads unset, not 2" in error_of(benchmark.resume, threaded, saved)
    assert "has commit def" in error_of(benchmark.resume, report, {**saved, "commit": "def"})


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
    for case in (the_search_finds_any_capacity_from_any_start, slow_failed_and_unanswered_requests_all_count,
                 a_brief_change_of_speed_moves_a_search_by_one_step_for_each_trial,
                 every_server_is_capped_and_the_compared_layouts_have_equal_cpu,
                 a_ratio_equals_its_columns_or_is_inconclusive, a_search_starts_from_its_neighbour,
                 resuming_keeps_sound_samples_and_refuses_other_conditions, a_hosts_file_is_read_however_it_was_saved,
                 a_malformed_hosts_file_is_named_with_its_line):
        results.case(case.__name__.replace("_", " "), case)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
