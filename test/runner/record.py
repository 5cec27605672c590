"""Keeps the result of every step and suite, with the commit that it was run on."""

import contextlib
import dataclasses
import hashlib
import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

# These also skip on a machine that has root, micromamba and all of `deploy/setup.sh --all`.
EXPECTED_SKIPS = re.compile("|".join([
    # Sanitizers open descriptors and replace the allocator.
    r"Polling\.NothingNeedsANewDescriptorAfterTheStart",
    r"StallTest\.AFlushWithoutADescriptorWaitsForOneAndTheStoreGoesOn",
    r"Accounting\.AMillionNamesTakeLessThanAMebibyte",
    # Debian 12 lacks this program.
    r"^ctl_completion\.py: completion in pwsh:",
    # The step `deployment` builds that etcd, and repeats the suite.
    r"^backup\.py: the same with etcd v",
]))


@dataclasses.dataclass
class Result:
    step: str
    suite: str = ""  # its command; empty for the whole step
    passed: int = 0
    failed: int = 0
    skips: list[str] = dataclasses.field(default_factory=list)
    retries: list[str] = dataclasses.field(default_factory=list)
    carried: list[str] = dataclasses.field(default_factory=list)  # parts that passed on another commit
    seconds: int = 0
    commit: str = ""
    ended: str = ""  # UTC


def unexpected(skips: Sequence[str]) -> list[str]:
    return [what for what in skips if not EXPECTED_SKIPS.search(what)]


def git(root: Path, *words: str) -> bytes:
    return subprocess.check_output(["git", "--no-optional-locks", *words], cwd=root, stderr=subprocess.DEVNULL)


def commit_id(root: Path, name: str) -> str:
    """Returns the short ID of a commit, or "" if git does not know it."""
    try:
        return git(root, "rev-parse", "--verify", "--end-of-options", name + "^{commit}").decode()[:12]
    except (OSError, subprocess.CalledProcessError):
        return ""


def tested_commit(root: Path) -> str:
    """Returns HEAD's ID, followed by + and a hash if files differ from it or COPPICE_BIN_DIR replaces its programs.
    Returns "" if that cannot be determined."""
    try:
        changes = git(root, "diff-index", "--patch", "--binary", "HEAD")
        untracked = git(root, "ls-files", "-z", "--others", "--exclude-standard").split(b"\0")
        files = [root / os.fsdecode(name) for name in untracked if name]
        if programs := os.environ.get("COPPICE_BIN_DIR"):
            files += sorted((root / programs).iterdir())
        changes += b"".join(bytes(file) + b" %d" % file.lstat().st_mtime_ns for file in files)
    except (OSError, subprocess.CalledProcessError):
        return ""
    return commit_id(root, "HEAD") + ("+" + hashlib.sha256(changes).hexdigest()[:8] if changes else "")


class Record:
    """Record appends results to a file of JSON lines, and looks up those of earlier runs. Any thread may call it.

    `resume` is None if everything must run. Otherwise it lists the commits whose passes count besides this one's.
    """

    def __init__(self, path: Path, root: Path, resume: Sequence[str] | None = None) -> None:
        self.commit = tested_commit(root)
        self.resumes = resume is not None
        self._path, self._root = path, root
        self._accepted = {self.commit, *(resume or [])} - {""}
        self._lock = threading.Lock()
        self._earlier: list[Result] = []
        text = path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""
        for line in text.splitlines():
            with contextlib.suppress(ValueError, TypeError):  # a killed run can leave half a line
                self._earlier.append(Result(**json.loads(line)))
        self._separator = "\n" if text and not text.endswith("\n") else ""

    def add(self, result: Result) -> None:
        """Stores the result, and notes in its retries if it passed only after failed runs."""
        failures = sum(bool(each.failed) for each in self._runs(result.step, result.suite)
                       if each.commit == self.commit)
        if failures and not result.failed:
            result.retries.append(f"{result.suite or 'the step'}: failed in {failures} earlier run(s) of this commit")
        # If the checkout has changed since the run began, the result is evidence for neither version.
        result.commit = self.commit if tested_commit(self._root) == self.commit else ""
        result.ended = time.strftime("%Y-%m-%d %H:%M", time.gmtime())
        with self._lock, self._path.open("a", encoding="utf-8") as file:
            file.write(self._separator + json.dumps(dataclasses.asdict(result)) + "\n")
            self._separator = ""

    def reusable(self, step: str, suite: str = "") -> Result | None:
        """Returns the earlier result that makes running this step or suite unnecessary."""
        # An interrupted run records only suites, and they supersede an older result of the whole step.
        runs = self._runs(step, suite or None)
        if not self.resumes or not runs:
            return None
        last = runs[-1]
        # A step with carried parts is put together from its suites again, since their commits may not count now.
        if last.suite != suite or last.failed or last.carried or unexpected(last.skips):
            return None
        if last.commit == self.commit:
            return last
        return dataclasses.replace(last, carried=[f"{suite or 'the step'}: passed on {last.commit}"])

    def latest(self, step: str) -> Result | None:
        """Returns the step's last result on any commit, or that of a suite which has failed since."""
        return next((each for each in reversed(self._earlier)
                     if each.step == step and (each.failed or not each.suite)), None)

    def _runs(self, step: str, suite: str | None) -> list[Result]:
        return [each for each in self._earlier
                if each.commit in self._accepted and each.step == step and suite in (None, each.suite)]
