"""Drives the small programs that put a cache of each client package behind one line protocol.

A program's arguments are ENDPOINTS PREFIX MAX_AGE_MS LIMIT_BYTES [USER PASSWORD]. It answers each line with one line
of JSON, which is {"error": text} after any failure. Its calls time out after 2 s.

  wait                               returns once the cache is loaded
  stats                              hits, misses, lists, age_ms, bytes, cache_error
  get KEY MODE [MIN_REVISION]        kvs, count, revision, and the record's `served` and staleness_ms. MODE is
  list PREFIX MODE                     linearizable, leased, serializable, or a bound in milliseconds.
  count PREFIX MODE
  put KEY VALUE [LEASE], del KEY     revision
  revoke LEASE, keepalive LEASE      revision
  grant TTL                          lease
  changes                            those since the last such line, each with revision, keys and reloaded
  other LINE                         a get, put or del through a client of the same session that has no cache
"""

import concurrent.futures
import contextlib
import json
import os
import queue
import shutil
import subprocess
import sys
import tempfile
import threading

from cluster.wait import becomes_true
from support import harness

# The module has the soak client's versions, so with these settings the two share Go's build cache.
GO_SETTINGS = {"CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false", "GOTOOLCHAIN": "local"}
PYTHON_SHELL = os.path.join(harness.ROOT, "test/clients/python_cache.py")


def _go(folder):
    if not shutil.which("go"):
        raise harness.Skip("there is no go")
    program = os.path.join(folder, "cacheshell")
    subprocess.run(["go", "build", "-o", program, "./internal/cacheshell"], env=os.environ | GO_SETTINGS,
                   cwd=os.path.join(harness.ROOT, "client/go"), check=True)
    return [program]


def _aetcd(_folder):
    for python in (sys.executable, shutil.which("python3")):
        if python and subprocess.run([python, "-c", "import aetcd"], capture_output=True, check=False).returncode == 0:
            return [python, PYTHON_SHELL, "aetcd"]
    return None


# Each returns a program's command, or None for an optional one that is not installed. It may build in the folder.
PROGRAMS = {"go": _go, "etcd3": lambda _: [sys.executable, PYTHON_SHELL, "etcd3"], "aetcd": _aetcd,
            "cpp": lambda _: [os.path.join(harness.BIN_DIR, "cache-shell")]}


class Shell:
    """Shell runs one program. Thread: one at a time."""

    def __init__(self, name, command):
        self.name = name
        self.noted = None  # for a case, between its steps
        environment = harness.server_environment() | {"PYTHONPATH": os.path.join(harness.ROOT, "client/python")}
        self._log = tempfile.TemporaryFile()
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
                                        stderr=self._log, env=environment)
        self._lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        with self.process.stdout:
            for line in self.process.stdout:
                self._lines.put(line)
        self._lines.put(None)

    def close(self):
        self.process.kill()
        self.process.wait()
        with self._log, contextlib.suppress(OSError):
            self.process.stdin.close()

    def log_end(self):
        size = os.fstat(self._log.fileno()).st_size
        return os.pread(self._log.fileno(), 500, max(size - 500, 0)).decode(errors="replace")

    def send(self, line):
        self.process.stdin.write(line + "\n")

    def receive(self):
        try:
            line = self._lines.get(timeout=harness.WAIT_S)
        except queue.Empty:
            raise AssertionError(f"no answer within {harness.WAIT_S} s") from None
        assert line is not None, f"the program exited with {self.process.wait()}"
        return json.loads(line)

    def attempt(self, line):
        self.send(line)
        return self.receive()

    def __call__(self, line):
        """Returns the answer to a line that must succeed."""
        answer = self.attempt(line)
        assert "error" not in answer, f"`{line}`: {answer['error']}"
        return answer

    def until(self, line, accept, timeout_s=harness.WAIT_S):
        """Repeats a line until accept(answer) holds. That also sees errors."""
        answer = {}

        def accepted():
            nonlocal answer
            answer = self.attempt(line)
            return accept(answer)
        assert becomes_true(accepted, timeout_s, 0.02), f"`{line}` still gives {answer!s:.300}; {self.attempt('stats')}"
        return answer


class Shells:
    """Shells runs each step of a case in all programs at once. A program that fails sits out the remaining steps."""

    def __init__(self, shells):
        self.running, self.failures = list(shells), []

    def each(self, step):
        with concurrent.futures.ThreadPoolExecutor(len(self.running)) as pool:
            outcomes = [(shell, pool.submit(step, shell)) for shell in self.running]
        for shell, outcome in outcomes:
            if error := outcome.exception():
                self.running.remove(shell)
                self.failures.append(f"{shell.name}, in {step.__name__}: {type(error).__name__}: {error}; "
                                     f"its log ends with {shell.log_end()!r}")
        assert self.running, "\n     ".join(self.failures)


@contextlib.contextmanager
def started(commands, *arguments):
    """Yields Shells for the commands by name, and fails afterwards if any of them has failed."""
    with contextlib.ExitStack() as stack:
        shells = Shells(stack.enter_context(contextlib.closing(Shell(name, [*command, *map(str, arguments)])))
                        for name, command in commands.items())
        yield shells
        assert not shells.failures, "\n     ".join(shells.failures)
