"""Configures and compiles the CMake presets, and runs the unit tests and the simulator that they produce."""

import json
import os
import re
from collections.abc import Collection
from xml.etree import ElementTree

from step import ROOT, Failure, Step

SANITIZER_ENV = {
    "ASAN_OPTIONS": "detect_stack_use_after_return=0:check_initialization_order=1",
    "UBSAN_OPTIONS": "print_stacktrace=1",
    "TSAN_OPTIONS": f"halt_on_error=1:second_deadlock_stack=1:suppressions={ROOT}/test/runner/tsan_suppressions.txt",
}
SIM_TOO_MANY_INVALID = 3  # coppice-sim's exit code if 5% of the seeds did too little work
# Labels that a test program gets for linking a library.
LIBRARY_LABELS = {"libgrpc++": "grpc", "libprocess.a": "server", "libcheckers.a": "checker"}
UNIT_TEST_VARIABLES = {"COPPICE_REWRITE", "COPPICE_SEEDS"}


def without_settings() -> list[str]:
    """A command prefix that unsets the variables which the flag parsers under test would take for settings."""
    return ["env", *(f"--unset={name}" for name in os.environ
                     if name.startswith(("COPPICE_", "ETCD_")) and name not in UNIT_TEST_VARIABLES)]


def gtest_cases(output: str, succeeded: bool) -> tuple[int, int]:
    """Returns the passed and failed cases in GoogleTest output. A crash counts as one failure."""
    passed = sum(map(int, re.findall(r"^\[  PASSED  \] (\d+) test", output, re.M)))
    failed = sum(map(int, re.findall(r"^\[  FAILED  \] (\d+) test", output, re.M)))
    return (max(passed, 1), 0) if succeeded else (passed, max(failed, 1))


class Build:
    """Build drives the folder of one preset, which it configures on first use. Thread: main."""

    def __init__(self, preset: str, folder: str) -> None:
        self.preset, self.folder = preset, ROOT / folder
        self._configured = False
        self._labels: dict[str, set[str]] = {}

    def configure(self, step: Step) -> None:
        if not self._configured:
            step.must("cmake", "--preset", self.preset)
            self._configured = True

    def command(self, step: Step, targets: Collection[str]) -> list[str]:
        """Returns the command that compiles the targets."""
        self.configure(step)
        return ["ninja", "-C", str(self.folder), f"-j{step.options.jobs}", *sorted(targets)]

    def compile(self, step: Step, targets: Collection[str]) -> None:
        step.must(*self.command(step, targets))

    def tests(self, step: Step, label: str) -> set[str]:
        """Returns the test programs with a ctest label, or one of LIBRARY_LABELS."""
        if not self._labels:
            self.configure(step)
            listing = step.must("ctest", "--test-dir", self.folder, "--show-only=json-v1", quiet=True)
            # Around the JSON, ctest may complain about programs that are not built yet.
            for test in json.JSONDecoder().raw_decode(listing, listing.index("{"))[0]["tests"]:
                labels = {value for p in test["properties"] if p["name"] == "LABELS" for value in p["value"]}
                inputs = step.must("ninja", "-C", self.folder, "-t", "query", f"tests/{test['name']}", quiet=True)
                self._labels[test["name"]] = labels | {name for file, name in LIBRARY_LABELS.items() if file in inputs}
        return {name for name, labels in self._labels.items() if label in labels}

    def run_tests(self, step: Step, names: Collection[str]) -> None:
        self.compile(step, names)
        report = step.log_path.with_suffix(".xml")
        report.unlink(missing_ok=True)
        code, _ = step.run(*without_settings(), "ctest", "--test-dir", self.folder,
                           "--parallel", str(step.options.jobs),
                           "--output-on-failure", "--no-tests=error", "--test-output-size-passed", "9999999",
                           "--test-output-size-failed", "9999999", "--output-junit", report,
                           "-R", f"^({'|'.join(sorted(names))})$", env=SANITIZER_ENV)
        if not report.exists():
            raise Failure(f"ctest exited with {code} and wrote no report")
        outputs = [(case, case.findtext("system-out") or "") for case in ElementTree.parse(report).iter("testcase")]
        counts = [gtest_cases(output, case.get("status") == "run") for case, output in outputs]
        for case, output in outputs:
            for name in re.findall(r"^\[  SKIPPED \] (\S+\.\S+).* \(\d+ ms\)$", output, re.M):
                step.skip(f"{case.get('name')}: {name}")
        step.count(sum(passed for passed, _ in counts), sum(failed for _, failed in counts), code)

    def simulate(self, step: Step, *arguments: str, few: bool = False) -> str:
        """Runs simulator seeds and returns the hash of their traces.

        `few` means that the sample is too small to judge the share of seeds that did too little work.
        """
        self.compile(step, ["coppice-sim"])
        code, output = step.run(self.folder / "bin/coppice-sim", "--jobs", str(step.options.jobs), *arguments,
                                env=SANITIZER_ENV)
        total = re.search(r"^(\d+) seeds in .* (\d+) failed, .*, traces ([0-9a-f]+)$", output, re.M)
        if not total:
            raise Failure(f"coppice-sim exited with {code} and did not report its seeds")
        step.count(int(total[1]) - int(total[2]), int(total[2]), 0 if few and code == SIM_TOO_MANY_INVALID else code)
        return total[3]


RELEASE = Build("release", "build")
MUTANTS = Build("mutants", "build-mutants")
ARM64 = Build("arm64", "build-arm64")
ASAN = Build("asan-ubsan", "build-asan")
TSAN = Build("tsan", "build-tsan")
