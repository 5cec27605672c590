"""Runs coppicectl or etcdctl for ctl_commands.py, ctl_etcdctl.py and ctl_completion.py."""

import contextlib
import json
import os
import re
import shlex
import subprocess
import tempfile

from support import harness, network
from support.commands import written_to

COPPICECTL = os.path.abspath(os.path.join(harness.BIN_DIR, "coppicectl"))
LIMIT_S = 240


def environment(**variables):
    """The environment without the user's settings for either program."""
    return {name: value for name, value in os.environ.items()
            if not name.startswith(("ETCDCTL_", "COPPICECTL_"))} | variables


class Tool:
    """Tool runs command lines. A line may begin with NAME=VALUE words, and what follows " < " is its input."""

    def __init__(self, endpoints, program=COPPICECTL):
        self.program, self.endpoints = program, endpoints

    def _arguments(self, line):
        words, variables = shlex.split(line), {}
        while words and re.match(r"[A-Z_]+=", words[0]):
            name, value = words.pop(0).split("=", 1)
            variables[name] = value
        if "ENDPOINTS=" not in line and "--endpoints" not in line:
            words.insert(0, f"--endpoints={self.endpoints}")
        if "--command-timeout" not in line:
            words.insert(0, "--command-timeout=30s")
        if "--dial-timeout" not in line:
            words.insert(0, "--dial-timeout=30s")
        return {"args": [self.program, *words], "env": environment(**variables)}

    def run(self, line, stderr=subprocess.PIPE):
        """Output is decoded as UTF-8, and `encode(errors="surrogateescape")` gives its bytes back."""
        line, _, text = line.partition(" < ")
        done = subprocess.run(**self._arguments(line), input=text.encode(), stdout=subprocess.PIPE, stderr=stderr,
                              timeout=LIMIT_S, check=False)
        done.stdout, done.stderr = ((data or b"").decode(errors="surrogateescape")
                                    for data in (done.stdout, done.stderr))
        return done

    def ok(self, line):
        done = self.run(line)
        assert done.returncode == 0, done
        return done.stdout

    def json(self, line):
        return json.loads(self.ok(line + " -w json"))

    def fails(self, line, status, message):
        done = self.run(line)
        assert done.returncode == status and message in done.stderr, done
        return done

    def revision(self):
        return self.json("get any")["header"]["revision"]

    def member_ids(self):
        return {member["name"]: member["ID"] for member in self.json("member list --hex")["members"]
                if "name" in member}

    @contextlib.contextmanager
    def background(self, line):
        """Yields a Running, whose standard input stays open."""
        line, _, text = line.partition(" < ")
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err, \
                subprocess.Popen(**self._arguments(line), stdin=subprocess.PIPE, stdout=out, stderr=err,
                                 bufsize=0) as child:
            try:
                running = Running(child, out, err)
                running.send(text)
                yield running
            finally:
                child.kill()


class Running:
    def __init__(self, process, out, err):
        self.process, self._out, self._err = process, out, err

    stdout = property(lambda self: written_to(self._out))
    stderr = property(lambda self: written_to(self._err))
    returncode = property(lambda self: self.process.returncode)

    def send(self, text):
        if text:
            self.process.stdin.write(text.encode())

    def expect(self, pattern):
        try:
            harness.eventually(lambda: re.search(pattern, self.stdout, re.S), every_s=0.02)
        except AssertionError:
            raise AssertionError(f"{self.process.args}: no {pattern!r} in {self.stdout!r}; {self.stderr!r}") from None


def post(address, path, **body):
    status, answer = network.request(f"http://{address}", path, json.dumps(body))
    assert status == 200, (path, status, answer)
    return json.loads(answer)


def raise_alarm(address, member_id):
    post(address, "/v3/maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=str(int(member_id, 16)))


def await_cluster_version(tool):
    """A new cluster accepts downgrades and users once its nodes have reported their versions."""
    harness.eventually(lambda: tool.run("downgrade validate 0.2").returncode == 0, every_s=0.2)
