#!/usr/bin/env python3
"""SIGTERM and SIGINT end every program as process 1 of a PID namespace, as they end any other process.

Each case is a context manager that starts a program, and yields it once it waits at the stage under test.
"""

import contextlib
import errno
import os
import pty
import signal
import socket
import subprocess
import sys
import tempfile
import termios
from pathlib import Path

import harness
from cluster.ctl import environment
from support import network
from support.commands import written_to
from support.ctl_tool import Tool
from support.network import namespaces

AS_PROCESS_1 = namespaces.unshare("--pid", "--kill-child")
KILLED = None  # in place of an exit status: the signal's default action


class Program:
    def __init__(self, process, output, first):
        self.process, self.output, self.first = process, output, first

    def expect(self, text):
        harness.eventually(lambda: text in written_to(self.output), every_s=0.01)

    def pid(self):
        pid = self.process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text()) if self.first else pid


@contextlib.contextmanager
def launch(first, name, *words, stdin=subprocess.PIPE):
    """Runs a program, as process 1 if `first`."""
    command = [*(AS_PROCESS_1 if first else []), os.path.join(harness.BIN_DIR, name), *words]
    variables = {key: value for key, value in environment().items() if not key.startswith("COPPICE_")}
    with tempfile.TemporaryFile() as output, \
            subprocess.Popen(command, stdin=stdin, stdout=output, stderr=output, env=variables) as process:
        try:
            yield Program(process, output, first)
        except Exception:
            print(written_to(output)[-1000:])
            raise
        finally:
            process.kill()


def server(first, role, *words):
    own = [] if role == "proxy" else ["--data-dir=data"]
    return launch(first, f"coppice-{role}", "--name=node", f"--listen-client-urls={network.url()}", *own, *words)


@contextlib.contextmanager
def blocked_on(path, starting):
    """Makes `path` a FIFO that never delivers data, and yields the program once it has opened that."""
    def writer():
        try:
            return open(os.open(path, os.O_WRONLY | os.O_NONBLOCK), "wb")
        except OSError as error:
            assert error.errno == errno.ENXIO, error  # no reader yet
            return None

    os.mkfifo(path)
    with starting as program, harness.eventually(writer, every_s=0.01):
        yield program


@contextlib.contextmanager
def unanswered(start):
    """Yields the program start(address) once it has connected to an address that never answers."""
    with socket.create_server((harness.HOST, 0)) as listener:
        listener.settimeout(harness.WAIT_S)
        with start(f"{harness.HOST}:{listener.getsockname()[1]}") as program, listener.accept()[0]:
            yield program


@contextlib.contextmanager
def printed(text, starting):
    with starting as program:
        program.expect(text)
        yield program


@contextlib.contextmanager
def loading(first, role, *words):
    """Restarts a node whose store never finishes opening."""
    words += (f"--listen-peer-urls={network.url()}",)
    with server(False, role, *words):
        current = harness.eventually(lambda: [*Path("data").glob("**/CURRENT")], every_s=0.01)[0]
    current.unlink()
    with blocked_on(current, server(first, role, *words)) as program:
        yield program


def server_cases(node):
    upstream, peer = f"--upstream=http://{node.peer}", network.url()
    yield "a voter loads its store", KILLED, lambda first: loading(first, "voter")
    yield "a learner loads its store", KILLED, lambda first: loading(first, "learner", upstream)
    yield "a proxy reads its configuration", KILLED, lambda first: blocked_on(
        "config", launch(first, "coppice-proxy", "--config-file=config"))
    yield "a voter waits for peers", 0, lambda first: unanswered(lambda other: server(
        first, "voter", f"--listen-peer-urls={peer}", f"--initial-cluster=node={peer},other=http://{other}"))
    yield "a learner waits for its upstream", 0, lambda first: printed("waiting for an upstream", server(
        first, "learner", f"--listen-peer-urls={peer}", f"--upstream={network.url()}"))
    yield "a proxy serves", 0, lambda first: printed("ready to serve", server(first, "proxy", upstream))


@contextlib.contextmanager
def password_prompt(first, address):
    ours, terminal = pty.openpty()
    try:
        with printed("Password", launch(first, "coppicectl", f"--endpoints={address}", "--user=me", "get", "k",
                                        stdin=terminal)) as program:
            assert not termios.tcgetattr(terminal)[3] & termios.ECHO
            yield program
        assert termios.tcgetattr(terminal)[3] & termios.ECHO, "the terminal's echo stays off"
    finally:
        os.close(ours)
        os.close(terminal)


def tool_cases(node):
    def ctl(first, line, address=node.client):
        return launch(first, "coppicectl", f"--endpoints={address}", "--dial-timeout=5m", "--command-timeout=5m",
                      *line.split())

    tool = Tool(node.client)
    tool.ok("put key value")
    lease = tool.ok("lease grant 3600").split()[1]
    for line, text, status in (("watch key --rev=1", "value", KILLED), (f"lease keep-alive {lease}", "TTL", KILLED),
                               ("lock held", "held/", 0), ("elect seat me", "seat/", 0)):
        yield f"coppicectl {line}", status, lambda first: printed(text, ctl(first, line))
    for line in ("get key", "snapshot save backup"):
        yield f"coppicectl {line} connects", KILLED, lambda first: unanswered(lambda to: ctl(first, line, to))
    yield "coppicectl make-mirror", KILLED, lambda first: unanswered(
        lambda to: ctl(first, f"make-mirror --prefix=key {to}"))
    yield "coppicectl asks for a password", KILLED, lambda first: password_prompt(first, node.client)
    yield "coppice-loadgen", KILLED, lambda first: printed(
        "ready", launch(first, "coppice-loadgen", "run", "range", "--target", node.client, "--await-start"))


def ends(case, status):
    for first, number in ((True, signal.SIGTERM), (True, signal.SIGINT), (False, signal.SIGTERM)):
        with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder, contextlib.chdir(folder), \
                case(first) as program:
            os.kill(program.pid(), number)
            harness.eventually(lambda: program.process.poll() is not None, every_s=0.01)
            expected = status if status is not KILLED else 128 + number if first else -number
            assert program.process.returncode == expected, (first, number, program.process.returncode)


def servers_ignore_sighup():
    with harness.coppice(1, 1, 1) as cluster:
        for node in cluster.nodes():
            os.kill(cluster.require_pid(node.name), signal.SIGHUP)
            harness.etcdctl(node.client, "get", "key")


def main():
    if not namespaces.permitted(AS_PROCESS_1):
        return harness.skip_suite("PID namespaces are not permitted here")
    results = harness.Results()
    with harness.coppice(1) as cluster:
        for cases in (server_cases, tool_cases):
            for name, status, case in cases(cluster.node("v1")):
                results.case(name, ends, case, status)
    results.each([servers_ignore_sighup])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
