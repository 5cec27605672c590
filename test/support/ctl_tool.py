"""Runs coppicectl or etcdctl with command lines that are written as in a shell."""

import contextlib
import json
import re
import shlex
import subprocess
import tempfile

from cluster import ctl, gateway
from support import harness
from support.commands import written_to
from support.harness import COPPICECTL


class Tool:
    """Tool runs command lines. A line may begin with NAME=VALUE words, and what follows " < " is its input."""

    def __init__(self, endpoints, program=COPPICECTL):
        self.program, self.endpoints = program, endpoints

    def _parse(self, line):
        words, variables = shlex.split(line), {}
        while words and re.match(r"[A-Z_]+=", words[0]):
            name, value = words.pop(0).split("=", 1)
            variables[name] = value
        endpoints = None if "ENDPOINTS=" in line or "--endpoints" in line else self.endpoints
        return ctl.Tool(self.program, env=ctl.environment(**variables)), [endpoints, *words]

    def run(self, line, **options):
        line, _, text = line.partition(" < ")
        tool, words = self._parse(line)
        return tool.run(*words, stdin=text, **options)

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
        tool, words = self._parse(line)
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err, \
                tool.start(*words, stdin=subprocess.PIPE, stdout=out, stderr=err, bufsize=0) as child:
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


def raise_alarm(address, member_id):
    gateway.call(address, "maintenance/alarm",
                 {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str(int(member_id, 16))})
