#!/usr/bin/env python3
"""Tests what keeps end-to-end suites independent of each other and of the machine's load."""

import contextlib
import io
import socket
import subprocess
import sys
import unittest
from pathlib import Path
from unittest import mock

import harness
from cluster import ports


class PortTest(unittest.TestCase):
    def test_another_process_does_not_get_a_port_that_is_reserved_but_unused(self):
        code = f"from cluster import ports; ports.SINGLE_PORTS = [{ports.free_port()}]; ports.free_port()"
        done = subprocess.run([sys.executable, "-c", code], cwd=Path(harness.ROOT, "deploy"), capture_output=True,
                              text=True)
        self.assertIn("no free port", done.stderr)

    def test_a_port_in_use_is_not_given_out(self):
        with socket.create_server((harness.HOST, 0)) as taken, \
                mock.patch.object(ports, "SINGLE_PORTS", [taken.getsockname()[1]]):
            self.assertRaisesRegex(RuntimeError, "no free port", harness.free_port)


class StableLeaderTest(unittest.TestCase):
    def attempt(self, terms, outcomes, pid=1):
        """Returns whether the case passed, and how often it ran."""
        cluster = mock.Mock(nodes=lambda _: [mock.Mock()], pid=lambda _: pid)
        case = mock.Mock(side_effect=outcomes)
        with mock.patch("support.harness.raft_term", side_effect=terms), contextlib.redirect_stdout(io.StringIO()):
            try:
                harness.with_stable_leader(lambda: contextlib.nullcontext(cluster), case)
            except AssertionError:
                return False, case.call_count
        return True, case.call_count

    def test_a_failure_during_an_election_is_repeated(self):
        self.assertEqual(self.attempt([1, 2, 1], [AssertionError, None]), (True, 2))

    def test_a_failure_without_an_election_counts(self):
        self.assertEqual(self.attempt([1, 1], [AssertionError, None]), (False, 1))

    def test_a_voter_that_crashed_counts(self):
        self.assertEqual(self.attempt([1, 2], [AssertionError, None], pid=None), (False, 1))

    def test_a_case_that_always_causes_an_election_fails(self):
        self.assertEqual(self.attempt([1, 2] * 3, AssertionError), (False, 3))


if __name__ == "__main__":
    unittest.main()
