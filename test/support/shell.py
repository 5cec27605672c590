"""A shell that runs the manual's examples as a reader would."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile

from support.harness import BIN_DIR, ROOT, eventually

READY = "ready to serve client requests"


class Shell:
    """A reader's shell, in a folder that looks like the repository's."""

    def __init__(self):
        self.folder = tempfile.mkdtemp(prefix="coppice-docs-")
        os.mkdir(os.path.join(self.folder, "build"))
        os.symlink(os.path.abspath(BIN_DIR), os.path.join(self.folder, "build", "bin"))
        os.symlink(os.path.join(ROOT, "deploy"), os.path.join(self.folder, "deploy"))
        env = dict(os.environ, PATH=BIN_DIR + ":" + os.environ["PATH"], ETCDCTL_API="3",
                   COPPICE_LOCAL_DIR=os.path.join(self.folder, "local"))
        self.bash = subprocess.Popen(["bash"], stdin=subprocess.PIPE, cwd=self.folder, env=env, text=True,
                                     start_new_session=True)
        self.count = 0

    def close(self):
        local = os.path.join(self.folder, "local")
        if os.path.exists(local):  # Its processes are not in the shell's process group.
            subprocess.run([os.path.join(ROOT, "deploy", "local.sh"), "down", "--force"], capture_output=True,
                           check=False, env=dict(os.environ, COPPICE_LOCAL_DIR=local))
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.bash.pid, signal.SIGKILL)
        self.bash.wait()
        eventually(lambda: not subprocess.check_output(["ss", "-Hltn"]), 30)  # The next case uses the same ports.
        shutil.rmtree(self.folder, ignore_errors=True)

    def read(self, name):
        with contextlib.suppress(FileNotFoundError), \
                open(os.path.join(self.folder, name), encoding="utf-8", errors="replace") as f:
            return f.read()
        return ""

    def run(self, command, timeout_s=60):
        """Its output. Variables that it sets are there for the next."""
        self.count += 1
        out, code = f"{self.count}.out", f"{self.count}.code"
        self.bash.stdin.write(f"{{ {command}\n}} > {out} 2>&1 < /dev/null; echo $? > {code}\n")
        self.bash.stdin.flush()
        eventually(lambda: self.read(code).endswith("\n"), timeout_s)
        assert self.read(code) == "0\n", f"`{command}` ended with {self.read(code)}{self.read(out)[-1500:]}"
        return self.read(out)

    def run_all(self, commands):
        return "".join(self.run(command) for command in commands)

    def retry(self, command):
        """Repeats a command until it succeeds, as a reader would while the cluster settles."""
        return self.run(f"(for _ in $(seq 150); do {command} && exit; sleep 0.2; done; exit 1)")

    def start(self, command):
        """Starts a command in the background and returns the name of its log."""
        self.count += 1
        log = f"{self.count}.log"
        self.bash.stdin.write(f"{command} > {log} 2>&1 < /dev/null & echo $! > {log}.pid\n")
        self.bash.stdin.flush()
        return log

    def stop(self, *logs):
        pids = " ".join(f"$(cat {log}.pid)" for log in logs)
        self.run(f"kill {pids} && {{ wait {pids} || true; }}")

    def await_text(self, log, text, timeout_s=30):
        try:
            eventually(lambda: text in self.read(log), timeout_s)
        except AssertionError as error:
            raise AssertionError(f"no `{text}` within {timeout_s} s: {self.read(log)[-1500:]}") from error

    def serve(self, *commands):
        """Starts servers and returns their logs' names once all are ready."""
        logs = [self.start(command) for command in commands]
        for log in logs:
            self.await_text(log, READY)
        return logs


def for_voters(command):
    """Adapts a command that is written for v1 to each voter."""
    return [command.replace("v1", f"v{i}").replace("10.0.0.1", f"10.0.0.{i}") for i in (1, 2, 3)]


def start_voters(shell, block):
    variable, voter = block
    shell.run(variable)
    return shell.serve(*for_voters(voter))
