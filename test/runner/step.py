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
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STOP_GRACE_S = 30  # a suite stops its servers when it gets SIGTERM


class Failure(Exception):
    """The step could not be carried out."""


@dataclasses.dataclass(frozen=True)
class Options:
    jobs: int
    short: bool  # the form that deploy/test.sh runs without options
    logs: Path = ROOT / "build" / "test-logs"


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
        self.log_path = options.logs / f"{name}.log"
        self._deadline = time.monotonic() + limit_s
        self._lock = threading.Lock()
        options.logs.mkdir(parents=True, exist_ok=True)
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
        """Runs a program that prints `skip WHAT: WHY` for what it leaves out, and ends with `N passed, N failed`.
        It fails without that last line, or if it neither ran nor skipped a case."""
        try:
            code, output = self.run(*command, env=env, limit_s=limit_s)
            totals = re.findall(r"^(\d+) passed, (\d+) failed$", output, re.M)
            skips = re.findall(r"^skip (.*)$", output, re.M)
            if not totals or (totals[-1] == ("0", "0") and not skips):
                raise Failure(f"{command[0]} exited with {code} and did not report its cases")
            if code != 0 and totals[-1][1] == "0":
                self.log(f"FAIL {command[0]} exited with {code} after its cases had passed: {output[-300:]!r}")
            self.count(int(totals[-1][0]), int(totals[-1][1]), code)
            for what in skips:
                self.skip(f"{Path(command[0]).name}: {what}")
        except Failure as error:
            self.fail(error)

    def fail(self, error: Failure) -> None:
        self.log(f"FAIL {error}")
        self.count(0, 1)


@contextlib.contextmanager
def in_idle_time(commands: Sequence[Sequence[str]], log_path: Path) -> Iterator[None]:
    """Runs the commands in turn, on CPU time that no other process wants, until the block ends."""
    # With autogroups (sched(7)), SCHED_IDLE counts only within a session, and every server under test has its own.
    # So the commands' new session gets the lowest weight too.
    lines = ["echo 19 > /proc/self/autogroup", "trap exit TERM"]  # with the trap, the shell waits for its command
    lines += [shlex.join(["chrt", "--idle", "0", *command]) for command in commands]
    with log_path.open("a") as log:
        process = subprocess.Popen(["sh", "-c", "\n".join(lines)], cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log,
                                   stderr=log, start_new_session=True)
    try:
        yield
    finally:
        stop_group(process)
