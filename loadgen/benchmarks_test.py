"""Checks the benchmarks' statistics and their presentation on made-up samples."""

import dataclasses
import json
import unittest
from pathlib import Path

from measure import clients, rounds, stats, tables
from rehearsal import steps
from scenarios import breadth, breadth_pages, cells, fast_reads, fast_reads_pages, fleet_section, losses, pages, rows
from scenarios.setups import Plan

STEADY, NOISY = [10, 11, 12, 13, 20], [10, 11, 12, 13, 21]


def run_of(ours, theirs, value="cpu_us", row="read"):
    found = [{"coppice": {value: a}, "peer": {value: b}} for a, b in zip(ours, theirs)]
    return {"rows": {row: {"rounds": found, "failures": []}}, "plan": dataclasses.asdict(Plan()), "peer": "etcd 3.7.1"}


def saved(path):
    return json.loads((Path(__file__).resolve().parents[1] / path).read_bytes())


def with_features(**found):
    """Each feature has its time and CPU at the voter and through the proxy. etcd's are 10."""
    run = saved(pages.RESULTS / "run.json")
    run["rows"] = {name.replace("_", "-"): {"failures": [], "rounds": 3 * [
        {side: {"ms": ms, "cpu_ms": cpu_ms} for side, (ms, cpu_ms) in zip(("peer", "coppice", "proxy"), sides)}]}
        for name, figures in found.items() for sides in [((10, 10), *figures)]}
    return run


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
        self.assertEqual(cells.compared(run_of([10, 12, 19], [19, 11, 16]), "read", "cpu_us"),
                         ["12.0 (10.0 to 19.0)", "16.0 (11.0 to 19.0)", "0.75"])  # the median ratio is 1.1

    def test_a_noisy_control_is_marked_in_both_kinds_of_table(self):
        run = run_of([52, 37], [4.59, 286])
        self.assertEqual(cells.ratio(run, "read", "cpu_us"), "inconclusive")
        self.assertEqual(cells.both(run, "read", "cpu_us")[1], "145, inconclusive")

    def test_a_noisy_control_does_not_hide_the_size_of_a_loss(self):
        self.assertEqual(cells.ratio(run_of([24] * 5, NOISY), "read", "cpu_us"), "**2.0**, inconclusive")

    def test_a_win_of_grpc_proxy_is_marked(self):
        run = run_of([2], [9])
        for theirs, cell in ((1, "**1.00**, better than Coppice"), (3, "3.00")):
            run["rows"]["read"]["rounds"][0]["proxied"] = {"cpu_us": theirs}
            self.assertEqual(pages.proxied(run, "read", "cpu_us"), cell)

    def test_our_own_noise_does_not_excuse_a_loss(self):
        self.assertEqual(cells.ratio(run_of(NOISY, [6] * 5), "read", "cpu_us"), "**2.0**")
        self.assertEqual(cells.ratio(run_of(NOISY, [24] * 5, "per_s"), "read", "per_s"), "**0.50**")

    def test_the_readme_marks_a_loss_and_a_noisy_control(self):
        for control, cell in (([24] * 5, "0.50x"), ([6] * 5, "**2.0x**"), (NOISY, "inconclusive")):
            self.assertIn(f" | {cell} |\n", pages.summary(run_of(STEADY, control, row="read-spread")))

    def test_the_readme_leaves_commits_to_the_benchmarks_page(self):
        run = saved(pages.RESULTS / "run.json")
        run["rows"]["outage"]["provenance"] = saved(pages.FLEET_RUN) | {"commit": "abc"}
        found = pages.fields(run, None, saved(pages.PGO_RUN), None, saved(pages.FAST_READS_RUN))
        self.assertNotRegex(pages.filled("README.md.in", found), "[Cc]ommit|profile-guided")
        self.assertIn("`outage`. Commit `abc`", pages.filled("benchmarks.md.in", found))

    def test_the_range_at_fixed_rates_includes_the_everyday_loads(self):
        run = run_of([4], [10], row="latency-low")
        for name, ours in (("tiers-high", 9), ("tiers-idle", 20)):
            run["rows"] |= run_of([ours], [10], "cpu_ms_s", name)["rows"]
        self.assertEqual(pages.fixed_rates(run), "0.40x to 0.90x")

    def test_any_row_that_etcd_wins_is_listed_as_a_loss(self):
        lost, won = run_of(STEADY, [6] * 5), run_of(STEADY, [24] * 5)
        self.assertIn("| Read of one key, CPU µs | 12.0 | 6.00 | **2.0x** |", losses.section(lost))
        self.assertIn('at "Read of one key".', losses.sentence(lost))
        self.assertNotIn("Read", losses.section(won))
        self.assertEqual(losses.sentence(won), "")

    def test_a_lower_rate_is_a_loss_unless_the_rate_is_fixed(self):
        self.assertEqual(losses.standalone(run_of([9], [10], "per_s")), {"read": "per_s"})
        self.assertEqual(losses.standalone(run_of([9], [10], "per_s", "latency-low")), {})

    def test_a_comparison_with_ourselves_is_no_loss_to_etcd(self):
        self.assertEqual(losses.standalone(run_of(STEADY, [6] * 5, row="read-loops")), {})

    def test_builds_are_compared_only_if_their_samples_are_apart(self):
        for plain, differ in (([12, 13], True), ([8, 9], True), ([11, 30], False), ([30], False)):
            self.assertEqual(pages.builds_differ(run_of([10, 11], plain), "read", "cpu_us"), differ)
        self.assertIn("inconclusive:** in 5 of 6 rows", pages.pgo_verdict(run_of([1, 2], [3, 4], row="read-spread")))

    def test_too_few_rounds_are_disclosed(self):
        self.assertIn("fewer than 5", pages.warnings(run_of([1] * 4, STEADY)))
        self.assertNotIn("fewer than 5", pages.warnings(run_of([1] * 5, STEADY)))


class Breadth(unittest.TestCase):
    RUN = with_features(one_get=[(1, 5), (6, 10)], one_put=[(2, 3), (12, 9)], one_ctl_version=[(4, 20)])

    def test_each_row_has_its_own_name_and_each_feature_its_own_label(self):
        self.assertEqual(len(rows.ROWS), sum(len(section.rows) for section in rows.SECTIONS))
        labels = [one.label for group in breadth.GROUPS for one in group.features]
        self.assertEqual(len(labels), len(set(labels)))
        self.assertFalse(set(losses.CAUSES) - set(rows.ROWS))

    def test_the_summary_counts_each_feature_once_for_each_of_its_figures(self):
        for line in ("| Time at a voter | 3 | 3 | 0 | 0 |", "| CPU at a voter | 3 | 2 | 0 | 1 |",
                     "| Time through a proxy | 2 | 0 | 1 | 1 |", "| CPU through a proxy | 2 | 0 | 2 | 0 |"):
            self.assertIn(line, breadth_pages.sections(self.RUN))

    def test_a_loss_in_any_figure_gets_one_line(self):
        self.assertEqual(losses.features_table(self.RUN).splitlines()[2:],
                         ["| Put | 0.20x | 0.30x | **1.2x** | 0.90x |  |",
                          "| `coppicectl version` | 0.40x | **2.0x** |  |  |  |"])
        self.assertIn("at 2 of 3 single operations.", losses.sentence(self.RUN))

    def test_a_proxy_is_compared_with_the_proxy_of_another_build(self):
        run = with_features(one_get=[(5, 5), (20, 20)])
        run["rows"]["one-get"]["rounds"][0][rows.PEER_PROXY] = {"ms": 40}
        self.assertEqual([cells.relative(run, "one-get", "ms", side) for side in ("coppice", "proxy")], [0.5, 0.5])

    def test_a_failed_feature_is_reported_and_not_counted(self):
        run = with_features(one_get=[(1, 1), (1, 1)])
        run["rows"]["one-put"] = {"rounds": [], "failures": ["no leader"]}
        self.assertIn("**Failed:** no leader", breadth_pages.page(run))
        self.assertIn("| CPU at a voter | 1 | 1 | 0 | 0 |", breadth_pages.page(run))

    def test_a_run_without_the_sections_has_no_trace_of_them(self):
        run = with_features()
        self.assertEqual(breadth_pages.sections(run), "")
        self.assertNotIn("every-feature", losses.section(run))

    def test_idle_cpu_is_a_loss(self):
        run = run_of([30] * 3, [10] * 3, "cpu_ms_s", "tiers-idle")
        self.assertIn("2 proxies, idle, CPU ms/s | 30.0 | 10.0 | **3.0x** |", losses.section(run))
        self.assertIn("at idle CPU.", losses.sentence(run))

    def test_a_longer_tail_at_an_everyday_rate_is_a_loss(self):
        run = run_of([30] * 3, [10] * 3, "p99_ms", "voters-high")
        self.assertIn("requests/s, p99, ms | 30.0 | 10.0 | **3.0x** |", losses.section(run))


class Rounds(unittest.TestCase):
    def test_every_figure_that_is_not_exact_has_three_rounds(self):
        for plan in (Plan(), Plan(rounds=3), Plan(rounds=7)):
            self.assertEqual([name for name, row in rows.ROWS.items() if row.rounds_in(plan) < 3], ["program-size"])
        self.assertEqual([rows.ROWS["one-get"].rounds_in(Plan(rounds=count)) for count in (1, 5, 7)], [1, 3, 7])

    def test_the_manual_names_the_figures_that_have_fewer(self):
        self.assertIn("except the disk writes (1 round).",
                      pages.rounds_sentence(run_of([1], [1], "written", "disk-writes"), None))
        run = run_of([1] * 3, [1] * 3, "written", "disk-writes")
        self.assertTrue(pages.rounds_sentence(run, None).endswith("at least 3 rounds."))
        self.assertNotIn("fewer than", pages.warnings(run))

    def test_a_whole_section_is_named_instead_of_its_rows(self):
        self.assertEqual(rows.abridged(["put", *rows.names_in("breadth"), "outage"]), ["put", "breadth", "outage"])


class Fleet(unittest.TestCase):
    def test_lateness_comes_from_the_histogram(self):
        self.assertEqual(steps.lateness({9000: 1, 1000: 50, 2000: 49}), {"p50_ms": 1, "p99_ms": 2, "max_ms": 9})
        self.assertEqual(steps.lateness({}), {})

    def test_a_row_counts_overdue_leases_as_lost_and_omits_the_memory_of_a_small_fleet(self):
        found = {"system": "etcd", "kind": "password", "agents": 100,
                 "start": {"lost": 1, "overdue": 0, "agent_kib": 900.0, "idle_cores": 0.02},
                 "kill": {"lost": 2, "overdue": 4, "moves": 33, "cpu_us": 500.0, "back_s": 1.5}}
        self.assertEqual(fleet_section.line({"peer": "etcd 3.7.1", "agents": 3000}, [found]),
                         ["Plain, shared password", "etcd 3.7.1", "33 of 100", "500", "2,000", "1.5", "7",
                          "n/a", "n/a"])

    def test_rounds_give_medians_but_hide_no_lost_lease(self):
        found = [{"system": system, "kind": "plain", "agents": 3000,
                  "start": {"lost": 0, "overdue": 0, "agent_kib": 30.0, "idle_cores": 0.02},
                  "kill": {"lost": lost, "overdue": 0, "moves": 1000, "cpu_us": cpu_us, "back_s": 1.5}}
                 for lost, cpu_us in ((0, 900.0), (5, 100.0), (0, 200.0)) for system in ("coppice", "etcd")]
        text = fleet_section.text(saved(pages.FLEET_RUN) | {"agents": 3000, "samples": found, "quiet": []})
        self.assertEqual(text.count("| 1,000 of 3,000 | 200 | 5,000 | 1.5 | 5 | 30 | 20 |"), 2)
        self.assertIn("Each row has 3 rounds.", text)

    def test_the_lists_after_a_compaction_are_shown_only_if_they_were_measured(self):
        self.assertEqual(fleet_section.quiet_part({"peer": "etcd 3.7.1"}), [])
        found = {"system": "etcd", "agents": 1000, "compact": {"moves": 1000, "relists": 2000, "back_s": 1.5}}
        found["provenance"] = saved(pages.FLEET_RUN)
        self.assertIn("| etcd 3.7.1 | 1,000 of 1,000 | 2,000 | 1.5 |",
                      fleet_section.quiet_part({"peer": "etcd 3.7.1", "quiet": [found]})[1])


class FastReads(unittest.TestCase):
    @staticmethod
    def run_with(**changed):
        """Every figure is 10, except in the sides of the comparison `go` that are named."""
        def sample(name, side, turn):
            value = changed[side][turn] if name == "go" and side in changed else 10
            return dict.fromkeys("per_s cpu_us client_us cores proxy_cores client_cores hits".split(), value)
        found = {name: {"rounds": [{side: sample(name, side, turn) for side in one.sides} for turn in range(5)]}
                 for name, one in fast_reads.COMPARISONS.items()}
        return saved(pages.FLEET_RUN) | {"rows": found, "plan": dataclasses.asdict(fast_reads.PLAN), "aetcd": "1.0"}

    def test_without_a_run_the_pages_have_no_figure(self):
        self.assertIn("no saved run", pages.fast_reads_section(None))
        self.assertEqual(fast_reads_pages.headlines(None, "etcd"), [])

    def test_every_cell_has_a_measured_side_and_every_side_a_cell(self):
        run = self.run_with()
        complete = pages.fast_reads_section(run)
        self.assertNotIn("| - ", complete)
        for name, one in fast_reads.COMPARISONS.items():
            for side in one.sides:
                rest = [{key: sample for key, sample in each.items() if key != side}
                        for each in run["rows"][name]["rounds"]]
                self.assertIn("| - ", pages.fast_reads_section(run | {"rows": run["rows"] | {name: {"rounds": rest}}}))

    def test_a_ratio_has_its_range_and_marks_a_loss_and_a_noisy_control(self):
        text = pages.fast_reads_section(self.run_with(batching=[40] * 5, package=STEADY, etcd=[50, 50, 80, 80, 160]))
        self.assertIn("| 40.0 | 12.0 | 3.33x (2.00 to 4.00) | 40.0 / 12.0 |", text)
        self.assertIn("| 40.0 | 80.0 | **0.500x** (0.250 to 0.800), inconclusive |", text)

    def test_the_readme_gains_two_rows_and_names_another_etcd(self):
        fast, run = self.run_with(batching=[40] * 5, etcd=[5] * 5), run_of(STEADY, STEADY)
        self.assertEqual(pages.summary(run, fast).count("\n"), pages.summary(run).count("\n") + 2)
        self.assertIn("own | 8.0x |\n| The same, if etcd gets our batching client too | 4.0x |",
                      pages.summary(run, fast))
        self.assertIn("etcd's own (etcd 3.4.23)", pages.summary(run, fast | {"peer": "etcd 3.4.23"}))

    def test_the_cost_of_caches_is_inconclusive_on_a_saturated_machine(self):
        for cores, saturated in ((22, True), (23, False)):
            cell = fast_reads_pages.cost(self.run_with() | {"machine": {"cores": cores}}, "many", 1)[1]
            self.assertEqual("inconclusive" in cell, saturated)

    def test_a_cache_that_ends_with_an_error_is_disclosed(self):
        run = self.run_with()
        self.assertEqual(fast_reads_pages.hits(run, "caches", "many"), "10% (10% to 10%)")
        run["rows"]["caches"]["rounds"][3]["many"]["cache_errors"] = 7
        self.assertIn("with an error: up to 7", fast_reads_pages.hits(run, "caches", "many"))

    def test_one_miss_is_not_rounded_away(self):
        self.assertEqual([fast_reads_pages.percent(value) for value in (99.99, 100)], ["99.9%", "100%"])


class EtcdBenchmark(unittest.TestCase):
    REPORT = "  Requests/sec:\t4872.5\n  50% in 0.1250 secs.\n  99% in 0.5000 secs.\n  99.9% in 1.1182 secs.\n"

    def test_a_report_gives_rate_and_latency(self):
        self.assertEqual(clients.parse_benchmark(self.REPORT), {"per_s": 4872.5, "p50_ms": 125, "p99_ms": 500})

    def test_errors_or_an_empty_report_fail_the_sample(self):
        for report in ("", self.REPORT + "Error distribution:\n  [3]\tetcdserver: no leader\n"):
            self.assertRaises(RuntimeError, clients.parse_benchmark, report)


if __name__ == "__main__":
    unittest.main(buffer=True)
