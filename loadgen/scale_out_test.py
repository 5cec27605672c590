"""Checks which scale-out samples are taken and repeated, without starting servers."""

import unittest

from scale_out import benchmark, cores_page, figures, options, results_page
from scale_out.experiment import Experiment


class MadeUp(Experiment):
    def measure(self, cells):
        return [{**cell.fields, "rate": 1000, "problems": []} for cell in cells]


def measured(*words, saved=None):
    args, _ = options.parse(["--factor=100", *words])
    report = {"args": vars(args), "commit": "abc", "minutes": 0, "samples": []}
    if saved:
        benchmark.resume(report, saved)
    MadeUp([], args, report, lambda: None).run()
    return report


def rounds_of(found):
    return {one.rate.rounds for one in found}


class CurveRounds(unittest.TestCase):
    def test_only_the_curve_and_the_layouts_beside_it_are_repeated(self):
        report = measured("--curve-rounds=3")
        self.assertEqual([rounds_of(figures.curve(report, part)) for part in ("reads", "haproxy", "proxies")],
                         [{3}, {3}, {1}])
        self.assertEqual(rounds_of(one for row in figures.rows(report).values() for one in row), {1})
        self.assertIn("in 1 round. The curve of learners, and any layout compared with it, has 3 rounds.",
                      results_page.method(report))

    def test_the_curve_never_has_fewer_rounds_than_the_rest(self):
        self.assertEqual(rounds_of(figures.of(measured("--rounds=3", "--curve-rounds=2"))), {3})

    def test_a_disturbed_curve_is_discarded_only_once_it_has_all_its_rounds(self):
        saved = measured()
        figures.curve(saved)[0].samples[0]["problems"].append("the leader changed")
        self.assertTrue(measured(saved=saved)["discarded"])
        longer = measured("--curve-rounds=3", saved=saved)
        self.assertEqual((longer["discarded"], rounds_of(figures.curve(longer))), ([], {3}))


class CoreRounds(unittest.TestCase):
    def test_an_interrupted_round_counts_only_for_the_rows_that_it_reached(self):
        report = measured("--only=cores", "--rounds=2")
        report["samples"] = [one for one in report["samples"] if one["round"] == 0 or one["mix"] == "mix20"]
        self.assertTrue(cores_page.rounds_text(figures.of(report)).endswith("1 round. The row `mix20` has 2 rounds."))

    def test_a_run_that_is_cut_short_claims_only_the_rounds_that_it_took(self):
        found = figures.of(measured("--only=cores", "--rounds=3", "--minutes=1e-12"))
        self.assertTrue(cores_page.rounds_text(found).endswith("in 1 round."))


if __name__ == "__main__":
    unittest.main(buffer=True)
