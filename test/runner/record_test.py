#!/usr/bin/env python3
"""Tests the record, --resume, --report and --strict, with stand-in steps in a scratch repository."""

import contextlib
import functools
import io
import json
import os
import shutil
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import record
import run_tests
import suites
from step import Options
from steps import Definition, Level

PASS, FAIL = "echo '2 passed, 0 failed'", "echo 'FAIL a case'; echo '1 passed, 1 failed'"
EVERYTHING = ["a", "b", "build", "unit"]


class RecordTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.root, self.file = self.folder / "checkout", self.folder / "logs" / "results.jsonl"
        self.enterContext(mock.patch.dict(os.environ, {"PATH": os.environ["PATH"]}, clear=True))
        record.git(self.folder, "init", "checkout")
        self.first = self.commit("one")
        for name in EVERYTHING:
            self.script(name, PASS)
        steps = [Definition("build", lambda step: step.must(self.folder / "build"), Level.DEFAULT),
                 Definition("unit", lambda step: step.check(self.folder / "unit"), Level.DEFAULT),
                 Definition("e2e", lambda step: suites.run(step, [["a"], ["b", "long"]], self.folder), Level.CI)]
        self.enterContext(mock.patch.multiple(run_tests, ROOT=self.root, STEPS=steps,
                                              Options=functools.partial(Options, logs=self.file.parent)))

    def commit(self, text):
        (self.root / "source").write_text(text)
        record.git(self.root, "add", ".")
        record.git(self.root, "-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "-m", text)
        return record.commit_id(self.root, "HEAD")

    def script(self, name, text):
        (self.folder / name).write_text(f"#!/bin/sh\necho {name} >> {self.folder}/ran\n{text}\n")
        (self.folder / name).chmod(0o755)

    def expect(self, words, ran, code=0):
        (self.folder / "ran").write_text("")
        with mock.patch("sys.argv", ["test.sh", "--jobs=1", *words.split()]), \
                contextlib.redirect_stdout(io.StringIO()) as printed:
            self.assertEqual(run_tests.main(), code, printed.getvalue())
        self.assertCountEqual((self.folder / "ran").read_text().split(), ran)
        return printed.getvalue()

    def test_only_resume_uses_the_record(self):
        self.expect("--ci", EVERYTHING)
        rows = [json.loads(line) for line in self.file.read_text().splitlines()]
        self.assertEqual([(row["commit"], row["suite"], row["passed"]) for row in rows if row["step"] == "e2e"],
                         [(self.first, "a", 2), (self.first, "b long", 2), (self.first, "", 4)])
        self.expect("--ci", EVERYTHING)
        self.assertTrue(self.expect("--ci --resume", ["build"]).endswith("\n5 passed, 0 failed\n"))

    def test_the_short_form_does_not_count(self):
        self.expect("", ["build", "unit"])
        self.expect("--ci --resume", EVERYTHING)

    def test_a_failure_supersedes_a_pass_and_stays_visible(self):
        self.expect("--ci", EVERYTHING)
        self.script("b", FAIL)
        self.expect("--ci", EVERYTHING, 1)
        self.assertEqual(self.expect("--ci --resume", ["build", "b"], 1).count("FAIL a case"), 1)
        self.expect("--ci --report", [], 1)
        self.script("b", PASS)
        for words, ran in (("--resume", ["build", "b"]), ("--resume", ["build"]), ("--report", [])):
            self.assertIn("e2e: b long: failed in 2 earlier", self.expect(f"--ci {words}", ran))
        self.assertIn("FAIL a case", self.file.with_name("e2e.log").read_text())

    def test_an_interrupted_run_continues_with_its_suite(self):
        self.script("b", f"kill {os.getpid()}; exec sleep 600")
        wait = suites.concurrent.futures.Future.result

        def polling(future, _timeout=None):
            """The signal may reach another thread, and its handler runs only once the main one wakes."""
            while not suites.concurrent.futures.wait([future], 0.05).done:
                pass
            return wait(future)
        with mock.patch("concurrent.futures.Future.result", polling), self.assertRaises(SystemExit):
            self.expect("--ci", [])
        self.file.write_text(self.file.read_text() + '{"step": "e2')
        self.assertRegex(self.expect("--ci --report", [], 1), "e2e +not run")
        self.script("b", PASS)
        self.assertNotIn("retried", self.expect("--only e2e --resume", ["b"]))
        self.assertEqual(json.loads(self.file.read_text().splitlines()[-2])["suite"], "b long")

    def test_any_change_invalidates_the_passes(self):
        for change in (lambda: None, lambda: self.commit("two"), lambda: (self.root / "source").write_text("three"),
                       (self.root / "new").touch, lambda: os.environ.update(COPPICE_BIN_DIR=".")):
            change()
            self.expect("--only unit --resume", ["unit"])
            self.expect("--only unit --resume", [])

    def test_a_change_during_the_run_counts_for_no_commit(self):
        self.script("b", f"touch {self.root}/new; {PASS}")
        self.expect("--ci", EVERYTHING)
        (self.root / "new").unlink()
        self.expect("--ci --resume", ["build", "b"])

    def test_without_git_everything_runs(self):
        shutil.rmtree(self.root / ".git")
        os.environ["GIT_CEILING_DIRECTORIES"] = str(self.folder)
        for _ in range(2):
            self.expect("--ci --resume", EVERYTHING)

    def test_after_a_late_fix_the_report_names_both_commits(self):
        self.script("b", FAIL)
        self.expect("--ci", EVERYTHING, 1)
        second = self.commit("fix")
        self.script("b", PASS)
        self.expect("--ci --resume HEAD~", ["build", "b"])
        self.assertRegex(self.expect("--ci --report", []),
                         f"unit .*{self.first}.*\ne2e .*{second}.*\n1 not repeated:\n  e2e: a: passed on {self.first}")
        self.expect("--ci --resume", ["build", "unit", "a"])

    def test_an_unexpected_skip_runs_again_and_fails_only_with_strict(self):
        self.script("a", f"echo 'skip Accounting.AMillionNamesTakeLessThanAMebibyte'; echo 'retry an election'; {PASS}")
        self.expect("--ci --strict", EVERYTHING)
        self.script("b", "echo 'skip all cases: no Helm'; echo '0 passed, 0 failed'")
        self.expect("--ci", EVERYTHING)
        printed = self.expect("--ci --strict --resume", ["build", "b"], 1)
        self.assertIn("FAIL unexpected skip: b: all cases: no Helm", printed)
        self.assertIn("1 retried:\n  e2e: a: an election\n2 skipped:", printed)


if __name__ == "__main__":
    unittest.main()
