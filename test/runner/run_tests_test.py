#!/usr/bin/env python3
"""Tests the test runner with stand-in commands. Nothing is compiled."""

import collections
import contextlib
import io
import json
import os
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import builds
import run_tests
import steps
import suites
from harness import eventually
from cluster import is_paused, start_time
from step import Failure, Options, Step
from steps import Definition, Level

LABELS = {"unit": {"quick", "server", "checker", "long", "grpc", "sim_test"}, "long": {"long", "sim_test"},
          "grpc": {"grpc"}, "server": {"server", "sim_test"}, "checker": {"checker", "sim_test"}, "threads": set()}


def selected(*words):
    return [step.name for step in run_tests.parse_args(words).steps]


def planned(mode):
    """Returns the suites that a mode's steps would run, and by preset the unit tests out of LABELS."""
    plan = collections.defaultdict(list)
    args = run_tests.parse_args([mode])
    step = mock.Mock(options=args.options, **{"run.return_value": (0, ""), "must.return_value": ""})
    step.suite.side_effect = lambda path, *words, env=None: plan["suites"].append(
        [path.name if path in suites.programs() else steps.ROOT / path, *words])

    def tests(build, _step, label):
        return LABELS[label] | ({"release_only"} if (build, label) == (builds.RELEASE, "unit") else set())

    with mock.patch("platform.machine", return_value="x86_64"), \
            mock.patch.multiple(builds.Build, tests=tests, configure=mock.Mock(), simulate=mock.Mock(),
                                run_tests=lambda build, _, names: plan[build.preset].extend(names)), \
            mock.patch.object(suites, "run", lambda _, some, beside=(): plan["suites"].extend([*some, *beside])):
        for definition in args.steps:
            definition.run(step)
    return plan


class SelectionTest(unittest.TestCase):
    def test_all_is_ci_plus_extra(self):
        self.assertCountEqual(selected("--all"), selected("--ci") + selected("--extra"))
        self.assertLess(set(selected()), set(selected("--ci")))

    def test_random_and_long_steps_are_not_in_ci(self):
        self.assertLessEqual({"sim-long", "fuzz-long", "tsan", "mutants", "chaos", "consumers", "upgrade"},
                             set(selected("--extra")))

    def test_only_runs_a_step_in_its_ci_form(self):
        self.assertTrue(run_tests.parse_args([]).options.short)
        for words in (["--only", "e2e"], ["--ci", "--only", "e2e"]):
            self.assertEqual(selected(*words), ["e2e"])
            self.assertEqual(run_tests.parse_args(words).options, run_tests.parse_args(["--ci"]).options)

    def test_contradictory_options_are_refused(self):
        for words in (["--ci", "--only", "tsan"], ["--ci", "--all"], ["--jobs", "0"], ["--resume"], ["--report"],
                      ["--all", "--resume", "no-such-commit"]):
            with contextlib.redirect_stderr(io.StringIO()), self.assertRaises(SystemExit):
                selected(*words)

    def test_each_name_means_one_suite_that_can_import_the_harness(self):
        for name, *_ in planned("--all")["suites"]:
            self.assertTrue(os.access(suites.find(name), os.X_OK), name)
        for path in suites.programs():
            self.assertEqual(suites.find(path.name), path)
            self.assertEqual(path.with_name("harness.py").resolve(), suites.FOLDER / "harness.py")

    def test_every_suite_runs_whole_in_some_step(self):
        executables = {path.name for path in suites.FOLDER.rglob("*.py") if os.access(path, os.X_OK)}
        in_ci, in_all = planned("--ci")["suites"], planned("--all")["suites"]
        self.assertLessEqual(executables - {"attach.py", "clients.py"},
                             {suite[0] for suite in in_all if len(suite) == 1})
        self.assertIn(["attach.py", "3.5"], in_ci)
        self.assertIn(["clients.py", "python", "etcdctl", "go", "old_go", "java", "rust"], in_all)
        self.assertIn(["clients.py", "python"], in_ci)
        self.assertIn(["client_packages.py"], in_ci)
        self.assertIn(["client_packages.py", "install"], in_all)
        self.assertNotIn(["patroni.py"], in_ci)
        self.assertNotIn(["arm64.py"], in_ci)
        self.assertLessEqual({"attach.py", "chaos.py", "conformance.py", "docs.py", "old_data.py", "../soak/soak.py"},
                             {suite[0] for suite in in_ci})

    def test_etcd_is_compiled_before_the_suites_that_attach_to_it(self):
        for run, release in ((steps.end_to_end, "3.5"), (steps.attach, "3.6"), (steps.deployment, "3.7")):
            step = mock.Mock(options=Options(2, short=False))
            with mock.patch.object(steps, "compile_programs"), self.assertRaises(Failure), \
                    mock.patch.object(suites, "run", side_effect=Failure):
                run(step)
            for program in ("etcd", "etcdutl"):
                self.assertIn(f"build({program!r}, etcd.RELEASES[{release!r}])", str(step.run.call_args_list))

    def test_arm64_gets_its_libraries_before_it_is_configured_and_skips_on_other_machines(self):
        for machine, expected in (("x86_64", ["deploy/setup.sh", "cmake", "ninja", "suite"]), ("aarch64", [])):
            step = mock.Mock(options=Options(2, short=False))
            with mock.patch("platform.machine", return_value=machine), \
                    mock.patch.multiple(steps, compile_programs=mock.Mock(), ARM64=builds.Build("arm64", "none")), \
                    mock.patch.object(suites, "run", lambda step, _: step.must("suite")):
                steps.arm64(step)
            self.assertEqual([call.args[0] for call in step.must.call_args_list], expected)
            self.assertEqual(step.skip.called, not expected)

    def test_ci_compiles_each_quick_unit_test_once(self):
        plan = planned("--ci")
        self.assertCountEqual(plan["asan-ubsan"], ["quick"])
        self.assertCountEqual(plan["release"], ["server", "checker", "long", "grpc", "release_only"])

    def test_all_runs_each_unit_test_once_in_each_build_that_can_run_it(self):
        plan = planned("--all")
        self.assertCountEqual(plan["asan-ubsan"], LABELS["unit"] - {"grpc"})
        self.assertCountEqual(plan["release"], LABELS["unit"] | {"release_only"})


class RunTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.options = Options(jobs=2, short=False, logs=self.folder)
        self.step = Step("test", 300, self.options)
        self.printed = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def script(self, name, text):
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    def counts(self):
        return self.step.passed, self.step.failed

    def test_a_test_is_labelled_by_the_libraries_that_it_links(self):
        inputs = {"tests/a": "common/process/libprocess.a", "tests/b": "common/process/libprocess_signals.a"}
        listing = {"tests": [{"name": name, "properties": [{"name": "LABELS", "value": ["unit"]}]} for name in "ab"]}
        build = builds.Build("fake", str(self.folder))
        with mock.patch.object(self.step, "must", lambda *words, **_: inputs.get(words[-1], json.dumps(listing))):
            self.assertEqual([build.tests(self.step, label) for label in ("unit", "server")], [{"a", "b"}, {"a"}])

    def test_a_suite_fails_if_it_is_missing_silent_or_exits_with_an_error(self):
        self.script("good", "echo '1 passed, 9 failed'; echo '3 passed, 0 failed'")
        self.script("silent", "true")
        self.script("crashes", "echo '2 passed, 0 failed'; exit 1")
        self.script("empty", "echo '0 passed, 0 failed'")
        suites.run(self.step, [["missing"], ["silent"], ["crashes"], ["empty"], ["good"]], self.folder)
        self.assertEqual(self.counts(), (5, 4))
        self.assertRegex(self.step.log_path.read_text(), "FAIL .*crashes exited with 1")

    def test_the_summary_counts_and_names_skipped_suites_and_cases(self):
        def suite(name, code):
            (self.folder / f"{name}.py").write_text(f"import sys\nfrom harness import *\n{code}\n")
            self.script(name, f"PYTHONPATH={suites.FOLDER} exec {sys.executable} {self.folder}/{name}.py")

        suite("whole", "sys.exit(skip_suite('no\\n browser'))")
        suite("partly", "def needs_root(): raise Skip('not root')\nresults = Results()\n"
                        "results.each([needs_root, int])\nresults.skip('fish', 'not installed')\n"
                        "sys.exit(results.close())")
        plan = [Definition("e2e", lambda step: suites.run(step, [["whole"], ["partly"]], self.folder), Level.CI)]
        run_tests.print_summary(run_tests.run_steps(plan, self.options, 300))
        step_line, *summary = self.printed.getvalue().splitlines()
        self.assertIn("1 passed, 3 skipped", step_line)
        self.assertEqual(summary, ["3 skipped:", "  e2e: partly: fish: not installed",
                                   "  e2e: partly: needs root: not root", "  e2e: whole: all cases: no browser",
                                   "1 passed, 0 failed"])

    def test_the_extra_lane_runs_at_the_same_time_and_counts(self):
        os.mkfifo(self.folder / "pipe")
        self.script("writes", f"echo '2 passed, 1 failed' > {self.folder}/pipe; echo '1 passed, 0 failed'")
        self.script("reads", f"cat {self.folder}/pipe")
        suites.run(self.step, [["writes"]], self.folder, beside=[["reads"]])
        self.assertEqual(self.counts(), (3, 1))

    def test_a_suites_data_is_removed(self):
        self.script("untidy", f"mktemp > {self.folder}/made && echo '1 passed, 0 failed'")
        suites.run(self.step, [["untidy"]], self.folder)
        self.assertEqual(self.counts(), (1, 0))
        self.assertFalse(Path((self.folder / "made").read_text().strip()).exists())

    def test_the_time_limit_stops_children_and_keeps_the_output(self):
        pid = self.folder / "pid"
        hangs = self.script("hangs", f"echo started; sleep 600 & echo $! > {pid}.new; mv {pid}.new {pid}; wait")
        with mock.patch("step.time") as clock, self.assertRaisesRegex(Failure, "time limit"):
            clock.monotonic = lambda: 10 if pid.exists() else 0
            self.step.run(hangs, limit_s=5)
        self.assertIn("started", self.step.log_path.read_text())
        eventually(lambda: start_time(int(pid.read_text())) is None)

    def test_only_a_failed_build_ends_the_run(self):
        plan = [Definition(name, lambda step: step.must("false"), Level.CI) for name in ("lint", "build", "unit")]
        done = run_tests.run_steps(plan, self.options, 300)
        self.assertEqual([(result.step, result.failed) for result in done], [("lint", 1), ("build", 1)])
        self.assertIn("FAIL failed: false", self.printed.getvalue())

    def test_a_failure_shows_the_statement_that_raised_it(self):
        self.script("suite", "echo 'COPPICE_FAILPOINTS is set'; echo 'FAIL a case: '\n"
                             f"{sys.executable} {self.folder}/case.py; seq 20; echo '0 passed, 1 failed'")
        (self.folder / "case.py").write_text("def case():\n    assert 503 == 200\ncase()\n")
        suites.run(self.step, [["suite"]], self.folder)
        run_tests.print_failure(self.step)
        self.assertIn("assert 503 == 200", self.printed.getvalue())
        self.assertNotIn("FAILPOINTS", self.printed.getvalue())

    def test_steps_fail_once_the_whole_run_is_out_of_time(self):
        step, = run_tests.run_steps([Definition("late", lambda step: step.check("true"), Level.CI)], self.options, 0)
        self.assertEqual((step.passed, step.failed), (0, 1))

    def test_precompilation_spans_the_waiting_steps_and_ends_before_its_own(self):
        events = []

        @contextlib.contextmanager
        def in_idle_time(commands, _log):
            events.append(commands)
            yield
            events.append("stopped")

        def define(name, **options):
            return Definition(name, lambda step: events.append(step.name), Level.CI, **options)

        with mock.patch.object(run_tests.COMPILERS, "running", in_idle_time):
            run_tests.run_steps([define("a"), define("b", waits=True), define("c", waits=True),
                                 define("d", precompile=lambda _: ["ninja"])], self.options, 300)
        self.assertEqual(events, ["a", [["ninja"]], "b", "c", "stopped", "d"])

    def test_compilers_pause_until_the_last_timed_suite_ends(self):
        file, compilers = self.folder / "pid", suites.COMPILERS
        # As under ninja, the compiler has its own process group.
        ninja = ("import os, subprocess; child = subprocess.Popen('cat', stdin=subprocess.PIPE, process_group=0); "
                 f"os.symlink(str(child.pid), '{file}'); child.wait()")
        self.script("bin/chrt", 'shift 2; exec "$@"')  # a busy machine has no idle time
        self.enterContext(mock.patch.dict(os.environ, PATH=f"{self.folder}/bin:{os.environ['PATH']}"))
        with compilers.running([[sys.executable, "-Sc", ninja]], self.folder / "idle.log"):
            eventually(file.is_symlink, 240)
            pid = int(os.readlink(file))
            stopped = f"grep -q '^State:.T' /proc/{pid}/status"
            self.script("chaos.py", f"until {stopped}; do sleep 0.05; done; echo '1 passed, 1 failed'")
            self.script("other.py", f"{stopped} || echo '1 passed, 0 failed'")
            for name in ("other.py", "chaos.py", "other.py"):
                suites.run(self.step, [[name]], self.folder)
            self.assertEqual(self.counts(), (3, 1))
            with compilers.paused():
                suites.run(self.step, [["chaos.py"]], self.folder)
                self.assertTrue(is_paused(pid))
        eventually(lambda: start_time(pid) is None, 240)

    def test_idle_seeds_fail_only_a_large_sample(self):
        self.script("bin/coppice-sim", "echo '10 seeds in 1.0 s (0 of them twice), 0 failed, 1 invalid (10.0 %), "
                                       "traces 00ab'; exit 3")
        build = builds.Build("fake", str(self.folder))
        with mock.patch.object(build, "compile"):
            self.assertEqual(build.simulate(self.step, few=True), "00ab")
            self.assertEqual(self.counts(), (10, 0))
            build.simulate(self.step)
            self.assertEqual(self.counts(), (20, 1))

    def test_a_sanitizer_report_after_the_last_case_is_a_failure(self):
        self.script("good", "echo '[  SKIPPED ] Disk.Full (0 ms)'; echo '[  PASSED  ] 3 tests.'")
        self.script("leaks", "echo '[  PASSED  ] 2 tests.'; exit 1")
        (self.folder / "CTestTestfile.cmake").write_text(
            "".join(f"add_test({name} {self.folder / name})\n" for name in ("good", "leaks", "good_too")))
        build = builds.Build("fake", str(self.folder))
        with mock.patch.object(build, "compile"):
            build.run_tests(self.step, ["good", "leaks"])
        self.assertEqual((self.counts(), self.step.skips), ((5, 1), ["good: Disk.Full"]))


if __name__ == "__main__":
    unittest.main()
