"""Plants faults in made-up events, to check the counts and the verdict of the degraded conditions."""

import unittest

from degraded_score import Event, Score, attached_losses, losses, score, score_attached


def scored(*extra, **failing):
    """Scores a condition from 10 s to 40 s. `failing` gives the seconds in which each kind of request fails."""
    events = [Event(kind, "v1", at, at, "failed" * (at in failing.get(kind, ())), term=2)
              for at in range(60) for kind in ("put", "read", "probe")]
    return score([*events, *extra], ["v1"], began=10, cutoff=30, ended=40, healed=True)


class Attached(unittest.TestCase):
    def test_a_lease_counts_if_its_node_is_covered_and_any_direct_client_keeps_its_own(self):
        def verdict(*expired):
            events = [Event(kind, node, at, at) for at in range(60) for kind in ("put", "read", "probe")
                      for node in ("v1", "v2", "e1", "e2")] + [Event("lease expired", node, 0, 0) for node in expired]
            return attached_losses(*score_attached(events, ["v1", "v2"], ["v1"], ["e1", "e2"], 10, 30, 40, True))
        self.assertEqual([verdict("v1", "e1"), verdict("v2"), verdict("v1", "e1", "e2")], [["leases"], [], []])

    def test_reads_count_if_only_etcd_is_degraded_and_serves_all_of_its_own(self):
        self.assertEqual([attached_losses(Score(failed_reads=7), Score(failed_reads=direct), only_etcd)
                          for direct, only_etcd in ((0, True), (1, True), (0, False))], [["reads"], [], []])


class Counts(unittest.TestCase):
    def test_a_flawless_run_has_the_default_score(self):
        self.assertEqual(scored(), Score())

    def test_failures_count_except_between_the_cutoff_and_recovery(self):
        found = scored(put=[*range(29, 45), 50], read=[12])
        self.assertEqual((found.failed_writes, found.failed_reads, found.heal_s), (3, 1, 5))

    def test_only_a_long_outage_with_passing_probes_is_false_readiness(self):
        self.assertTrue(scored(put=range(10, 30)).falsely_ready)
        self.assertTrue(scored(read=range(10, 30)).falsely_ready)
        self.assertFalse(scored(put=range(10, 15)).falsely_ready)
        self.assertFalse(scored(put=range(10, 30), probe=range(15, 30)).falsely_ready)

    def test_terms_and_what_the_client_reports_as_lost_are_counted(self):
        reports = [Event(kind, "v1", 0, 0) for kind in ("session ended", "lease expired", "write lost")]
        self.assertEqual(scored(Event("put", "v1", 20, 20, term=5), *reports),
                         Score(sessions=1, leases=1, lost_writes=1, elections=3))


class Verdict(unittest.TestCase):
    def test_each_measure_loses_just_above_its_margin(self):
        for field, margin in dict(failed_writes=3, failed_reads=3, sessions=0, leases=0, elections=0, falsely_ready=0,
                                  heal_s=10).items():
            self.assertFalse(losses(Score(**{field: 1 + margin}), Score(**{field: 1}), 3, False), field)
            self.assertTrue(losses(Score(**{field: 2 + margin}), Score(**{field: 1}), 3, False), field)

    def test_an_affected_leader_may_be_replaced_once(self):
        self.assertFalse(losses(Score(elections=1), Score(), 3, True))
        self.assertTrue(losses(Score(elections=2), Score(), 3, True))

    def test_etcd_excuses_neither_lost_writes_nor_failing_to_heal(self):
        for both in (Score(lost_writes=1), Score(heal_s=None)):
            self.assertTrue(losses(both, both, 3, False))


if __name__ == "__main__":
    unittest.main()
