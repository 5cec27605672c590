"""Compiles for later steps on CPU time that the running step leaves unused."""

import contextlib
import os
import shlex
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from step import ROOT, stop_group


def signal_session(session: int, number: signal.Signals) -> None:
    """Signals every process of a session. Its process group would not do, because ninja gives each compiler its own."""
    seen: set[int] = set()
    found = True
    while found:  # a process may have forked before its signal arrived
        found = False
        for pid in sorted({int(name) for name in os.listdir("/proc") if name.isdigit()} - seen):
            seen.add(pid)
            with contextlib.suppress(OSError):
                if os.getsid(pid) == session:
                    os.kill(pid, number)
                    found = number == signal.SIGSTOP


class IdleWork:
    """IdleWork runs commands at the lowest priority. Any thread may pause them while the main one is in `running`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._session: int | None = None  # its leader is not reaped meanwhile, so the ID cannot be reused
        self._pauses = 0

    @contextlib.contextmanager
    def running(self, commands: Sequence[Sequence[str]], log_path: Path) -> Iterator[None]:
        """Runs the commands in turn until the block ends."""
        # With autogroups (sched(7)), SCHED_IDLE counts only within a session, and every server under test has its own.
        # So the commands' new session gets the lowest weight too.
        lines = ["echo 19 > /proc/self/autogroup", "trap exit TERM"]  # with the trap, the shell waits for its command
        lines += [shlex.join(["chrt", "--idle", "0", *command]) for command in commands]
        with log_path.open("a") as log:
            process = subprocess.Popen(["sh", "-c", "\n".join(lines)], cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log,
                                       stderr=log, start_new_session=True)
        self._session = process.pid
        try:
            yield
        finally:
            with self._lock:
                self._session = None
                signal_session(process.pid, signal.SIGCONT)
            stop_group(process)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Suspends the commands. Even at idle priority, they compete for the disk, the caches and a CPU quota."""
        try:
            self._add_pauses(1)
            yield
        finally:
            self._add_pauses(-1)

    def _add_pauses(self, count: int) -> None:
        with self._lock:
            self._pauses += count
            if self._session:
                signal_session(self._session, signal.SIGSTOP if self._pauses else signal.SIGCONT)


COMPILERS = IdleWork()
