"""Checks the benchmarks' statistics and their presentation on made-up samples."""

import dataclasses
import json
import unittest
from pathlib import Path

from measure import clients, rounds, stats, tables
from rehearsal import steps
from scenarios import fleet_section, pages
from scenarios.setups import Plan

STEADY, NOISY = [10, 11, 12, 13, 20], [10, 11, 12, 13, 21]


def run_of(ours, theirs, value="cpu_us", row="read"):
    found = [{"coppice": {value: a}, "peer": {value: b}} for a, b in zip(ours, theirs)]
    return {"rows": {row: {"rounds": found, "failures": []}}, "plan": dataclasses.asdict(Plan()), "peer": "etcd 3.7.1"}


def compare(control):
    left = iter(control)
    return rounds.compare("row", {"coppice": lambda: {"x": 1}, "peer": lambda: {"x": float(next(left))}}, 5, "x")


class Statistics(unittest.TestCase):
    def test_an_outlier_moves_the_range_but_not_the_median(self):
        self.assertEqual(stats.summarize([3, 900, 1, 2, 4]), stats.Summary(3, 1, 900, 5))

    def test_only_more_than_twofold_is_inconclusive(self):
        verdicts = [stats.summarize(found).inconclusive for found in (STEADY, NOISY, [0, 0], [0, 1])]
        self.assertEqual(verdicts, [False, True, False, True])

    def test_a_range_needs_two_samples(self):
        self.assertEqual([tables.spread(found) for found in ([], [1], [1, 3])], ["-", "1.00", "2.00 (1.00 to 3.00)"])

    def test_a_quotient_divides_the_printed_figures(self):
        self.assertEqual(tables.quotient(1004, 1996), 0.5)
        self.assertEqual([tables.quotient(*pair) for pair in ((None, 1), (1, None), (1, 0))], [None] * 3)


class Repeats(unittest.TestCase):
    def test_a_steady_control_is_measured_once(self):
        self.assertNotIn("discarded", compare(STEADY))

    def test_the_second_attempt_counts_even_if_it_is_noisier(self):
        for second in (STEADY, [1, 2, 3, 4, 5]):
            found = compare(NOISY + second)
            self.assertEqual([rounds.values(found[part], "peer", "x") for part in ("discarded", "rounds")],
                             [NOISY, second])

    def test_a_repeat_does_not_hide_a_failure(self):
        self.assertEqual(len(compare([1, 9, "no figure", 1, 1] + STEADY)["failures"]), 1)


class Pages(unittest.TestCase):
    def test_a_ratio_equals_its_columns(self):
        self.assertEqual(pages.compared(run_of([10, 12, 19], [19, 11, 16]), "read", "cpu_us"),
                         ["12.0 (10.0 to 19.0)", "16.0 (11.0 to 19.0)", "0.75"])  # the median ratio is 1.1

    def test_a_noisy_control_is_marked_in_both_kinds_of_table(self):
        run = run_of([52, 37], [4.59, 286])
        self.assertEqual(pages.ratio(run, "read", "cpu_us"), "inconclusive")
        self.assertEqual(pages.both(run, "read", "cpu_us")[1], "145, inconclusive")

    def test_a_noisy_control_does_not_hide_the_size_of_a_loss(self):
        self.assertEqual(pages.ratio(run_of([24] * 5, NOISY), "read", "cpu_us"), "**2.0**, inconclusive")

    def test_a_win_of_grpc_proxy_is_marked(self):
        run = run_of([2], [9])
        for theirs, cell in ((1, "**1.00**, better than Coppice"), (3, "3.00")):
            run["rows"]["read"]["rounds"][0]["proxied"] = {"cpu_us": theirs}
            self.assertEqual(pages.proxied(run, "read", "cpu_us"), cell)

    def test_our_own_noise_does_not_excuse_a_loss(self):
        self.assertEqual(pages.ratio(run_of(NOISY, [6] * 5), "read", "cpu_us"), "**2.0**")
        self.assertEqual(pages.ratio(run_of(NOISY, [24] * 5, "per_s"), "read", "per_s"), "**0.50**")

    def test_the_readme_marks_a_loss_and_a_noisy_control(self):
        for control, cell in (([24] * 5, "0.50x"), ([6] * 5, "**2.0x**"), (NOISY, "inconclusive")):
            self.assertIn(f" | {cell} | ", pages.summary(run_of(STEADY, control, row="read-spread")))

    def test_the_readme_names_the_commit_of_an_updated_row(self):
        run = run_of(STEADY, STEADY, "seconds", "outage")
        run["rows"]["outage"]["provenance"] = {"commit": "abc"}
        self.assertIn("timeouts, s (commit `abc`) | 12.0 |", pages.summary(run))

    def test_any_row_that_etcd_wins_is_listed_as_a_loss(self):
        lost, won = run_of(STEADY, [6] * 5), run_of(STEADY, [24] * 5)
        self.assertIn("| Read of one key, CPU µs | 12.0 | 6.00 | **2.0x** |", pages.losses_table(lost))
        self.assertIn('at "Read of one key".', pages.losses_sentence(lost))
        self.assertNotIn("Read", pages.losses_table(won))
        self.assertEqual(pages.losses_sentence(won), "")

    def test_a_comparison_with_ourselves_is_no_loss_to_etcd(self):
        self.assertEqual(pages.standalone_losses(run_of(STEADY, [6] * 5, row="read-loops")), [])

    def test_the_quickstart_gets_the_range_of_the_conclusive_plain_ratios(self):
        run = run_of([10] * 5, NOISY, row="put-sustained")
        self.assertEqual(pages.quickstart(run), pages.quickstart(None))
        self.assertIn("do not measure the difference", pages.quickstart(None))
        run["rows"] |= run_of([10] * 5, STEADY, row="read-spread")["rows"]
        self.assertIn("use 1.20x the CPU per request.", pages.quickstart(run))
        run["rows"] |= run_of([10], [9], row="read-learners")["rows"]
        self.assertIn("use 0.900x to 1.20x the CPU per request.", pages.quickstart(run))
        self.assertLess(len(pages.quickstart(run)), len(pages.quickstart(None)))

    def test_too_few_rounds_are_disclosed(self):
        self.assertIn("fewer than 5", pages.warnings(run_of([1] * 4, STEADY)))
        self.assertNotIn("fewer than 5", pages.warnings(run_of([1] * 5, STEADY)))


class Fleet(unittest.TestCase):
    def test_lateness_comes_from_the_histogram(self):
        self.assertEqual(steps.lateness({9000: 1, 1000: 50, 2000: 49}), {"p50_ms": 1, "p99_ms": 2, "max_ms": 9})
        self.assertEqual(steps.lateness({}), {})

    def test_a_row_counts_overdue_leases_as_lost_and_omits_the_memory_of_a_small_fleet(self):
        found = {"system": "etcd", "kind": "password", "agents": 100,
                 "start": {"lost": 1, "overdue": 0, "agent_kib": 900.0, "idle_cores": 0.02},
                 "kill": {"lost": 2, "overdue": 4, "moves": 33, "cpu_us": 500.0, "back_s": 1.5}}
        self.assertEqual(fleet_section.line({"peer": "etcd 3.7.1", "agents": 3000}, found),
                         ["Plain, shared password", "etcd 3.7.1", "33 of 100", "500", "2,000", "1.5", "7",
                          "n/a", "n/a"])

    def test_the_lists_after_a_compaction_are_shown_only_if_they_were_measured(self):
        self.assertEqual(fleet_section.quiet_part({"peer": "etcd 3.7.1"}), [])
        found = {"system": "etcd", "agents": 1000, "compact": {"moves": 1000, "relists": 2000, "back_s": 1.5}}
        found["provenance"] = json.loads((Path(__file__).resolve().parents[1] / pages.FLEET_RUN).read_bytes())
        self.assertIn("| etcd 3.7.1 | 1,000 of 1,000 | 2,000 | 1.5 |",
                      fleet_section.quiet_part({"peer": "etcd 3.7.1", "quiet": [found]})[1])


class EtcdBenchmark(unittest.TestCase):
    REPORT = "  Requests/sec:\t4872.5\n  50% in 0.1250 secs.\n  99% in 0.5000 secs.\n  99.9% in 1.1182 secs.\n"

    def test_a_report_gives_rate_and_latency(self):
        self.assertEqual(clients.parse_benchmark(self.REPORT), {"per_s": 4872.5, "p50_ms": 125, "p99_ms": 500})

    def test_errors_or_an_empty_report_fail_the_sample(self):
        for report in ("", self.REPORT + "Error distribution:\n  [3]\tetcdserver: no leader\n"):
            self.assertRaises(RuntimeError, clients.parse_benchmark, report)


if __name__ == "__main__":
    unittest.main(buffer=True)
