"""Runs the commands of one test step, with its log, time limit and case counts."""

import contextlib
import dataclasses
import os
import re
import shlex
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path

from record import Record, Result

ROOT = Path(__file__).resolve().parents[2]
RESUMED = "# resumed"  # in a log, this line follows the output of earlier runs
STOP_GRACE_S = 30  # a suite stops its servers when it gets SIGTERM


class Failure(Exception):
    """The step could not be carried out."""


@dataclasses.dataclass(frozen=True)
class Options:
    jobs: int
    short: bool  # the form that deploy/test.sh runs without options
    logs: Path = ROOT / "build" / "test-logs"
    strict: bool = False  # an unexpected skip fails
    record: Record | None = None


def stop_group(process: subprocess.Popen[bytes]) -> None:
    """Stops a process group. SIGTERM comes first, because only then does ninja stop its compilers."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(STOP_GRACE_S)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Step:
    """Step runs commands until its deadline and counts test cases. Any thread may call it."""

    def __init__(self, name: str, limit_s: float, options: Options) -> None:
        self.name, self.options = name, options
        self.passed = self.failed = 0
        self.skips: list[str] = []  # what did not run on this machine, and why
        self.retries: list[str] = []  # what needed another attempt
        self.carried: list[str] = []  # what passed on another commit and was not repeated
        self.log_path = options.logs / f"{name}.log"
        self._deadline = time.monotonic() + limit_s
        self._lock = threading.Lock()
        options.logs.mkdir(parents=True, exist_ok=True)
        if options.record and options.record.resumes:
            self.log(RESUMED)
        else:
            self.log_path.write_text("")

    def log(self, text: str) -> None:
        with self._lock, self.log_path.open("a", encoding="utf-8") as log:
            log.write(text + "\n")

    def count(self, passed: int, failed: int, exit_code: int = 0) -> None:
        """Adds a program's cases. A program that exits with an error has at least one failure."""
        with self._lock:
            self.passed += passed
            self.failed += max(failed, int(exit_code != 0))

    def skip(self, what: str) -> None:
        with self._lock:
            self.skips.append(what)

    def include(self, result: Result) -> None:
        self.count(result.passed, result.failed)
        with self._lock:
            self.skips += result.skips
            self.retries += result.retries
            self.carried += result.carried

    def cancel(self) -> None:
        """Makes running and later commands raise Failure."""
        self._deadline = 0

    def run(self, *command: str | Path, env: Mapping[str, str] | None = None, limit_s: float = float("inf"),
            quiet: bool = False) -> tuple[int, str]:
        """Returns the exit code and the output, which is logged in one piece (if `quiet`, only on failure)."""
        shown = shlex.join(map(str, command))
        begun = time.monotonic()
        if begun >= self._deadline:
            raise Failure(f"no time left for: {shown}")
        # Not a pipe: a server that outlives the command would keep that open.
        with tempfile.TemporaryFile("a+", encoding="utf-8", errors="replace") as file:
            try:
                process = subprocess.Popen(command, cwd=ROOT, env={**os.environ, **(env or {})}, stdout=file,
                                           stderr=file, stdin=subprocess.DEVNULL, start_new_session=True)
            except OSError as error:
                raise Failure(f"cannot run {shown}: {error.strerror}") from error
            try:
                while process.returncode is None:
                    if time.monotonic() >= min(self._deadline, begun + limit_s):
                        raise Failure(f"stopped at its time limit: {shown}")
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        process.wait(0.2)
            finally:
                if process.returncode is None:
                    stop_group(process)
                file.seek(0)
                output = file.read()
                if process.returncode != 0 or not quiet:
                    self.log(f"$ {shown}  # exit {process.returncode}, {time.monotonic() - begun:.0f} s\n{output}")
        return process.wait(), output

    def must(self, *command: str | Path, quiet: bool = False) -> str:
        """Runs a command without which the step cannot go on, and returns its output."""
        code, output = self.run(*command, quiet=quiet)
        if code != 0:
            raise Failure(f"failed: {shlex.join(map(str, command))}")
        return output

    def check(self, *command: str | Path) -> None:
        """Runs a command that is one case."""
        code, _ = self.run(*command)
        self.count(int(code == 0), 0, code)

    def suite(self, *command: str | Path, env: Mapping[str, str] | None = None, limit_s: float = float("inf")) -> None:
        """Runs a program that ends with `N passed, N failed`, unless the record has a pass to resume from.

        It prints `skip WHAT: WHY` for what it leaves out, and `retry WHY` for each further attempt. It fails
        without its last line, or if it neither ran nor skipped a case.
        """
        name, record = shlex.join([Path(command[0]).name, *map(str, command[1:])]), self.options.record
        if record and (earlier := record.reusable(self.name, name)):
            self.log(f"$ {name}  # passed on {earlier.commit} at {earlier.ended}")
            self.include(earlier)
            return
        result, begun = Result(self.name, name), time.monotonic()
        try:
            self._read_cases(result, command[0], *self.run(*command, env=env, limit_s=limit_s))
        except Failure as error:
            self.log(f"FAIL {error}")
            result.failed = 1
            if begun >= self._deadline:  # it was canceled or never started, which says nothing about the suite
                record = None
        result.seconds = round(time.monotonic() - begun)
        if record:
            record.add(result)
        self.include(result)

    def _read_cases(self, result: Result, program: str | Path, code: int, output: str) -> None:
        totals = re.findall(r"^(\d+) passed, (\d+) failed$", output, re.M)
        result.skips = [f"{Path(program).name}: {what}" for what in re.findall(r"^skip (.*)$", output, re.M)]
        result.retries = [f"{result.suite}: {why}" for why in re.findall(r"^retry (.*)$", output, re.M)]
        if not totals or (totals[-1] == ("0", "0") and not result.skips):
            raise Failure(f"{program} exited with {code} and did not report its cases")
        if code != 0 and totals[-1][1] == "0":
            self.log(f"FAIL {program} exited with {code} after its cases had passed: {output[-300:]!r}")
        result.passed, result.failed = int(totals[-1][0]), max(int(totals[-1][1]), int(code != 0))

    def fail(self, error: Failure) -> None:
        self.log(f"FAIL {error}")
        self.count(0, 1)
