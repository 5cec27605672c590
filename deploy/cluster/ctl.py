"""Runs coppicectl or etcdctl."""

import dataclasses
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

from .wait import WAIT_S


def environment(**variables: str) -> dict[str, str]:
    """The environment without the user's settings for either program."""
    return {name: value for name, value in os.environ.items()
            if not name.startswith(("ETCDCTL_", "COPPICECTL_"))} | variables


@dataclasses.dataclass(frozen=True)
class Tool:
    """Tool runs one of the two programs. Every method takes the endpoints, or None, and then the command's words.

    Input and output are UTF-8, and `encode(errors="surrogateescape")` gives the bytes of the output back.
    """

    program: str
    flags: Sequence[str] = ()  # for every command
    wait_s: int | None = WAIT_S  # --dial-timeout and --command-timeout unless a command has them; None omits both
    env: Mapping[str, str] | None = None  # None is environment()

    def command(self, endpoints: str | None, *words: str) -> list[str]:
        timeouts = [f"{flag}={self.wait_s}s" for flag in ("--dial-timeout", "--command-timeout")
                    if self.wait_s and not any(word.startswith(flag) for word in (*self.flags, *words))]
        return [self.program, *([f"--endpoints={endpoints}"] if endpoints else []), *timeouts, *self.flags, *words]

    def start(self, endpoints: str | None, *words: str, **options: Any) -> "subprocess.Popen[Any]":
        """Starts a command without waiting for it. The options are Popen's."""
        options = {"env": self.env or environment(), "stdin": subprocess.DEVNULL, **options}
        return subprocess.Popen(self.command(endpoints, *words), **options)

    def run(self, endpoints: str | None, *words: str, stdin: str | bytes = "", timeout_s: float = 240,
            **options: Any) -> "subprocess.CompletedProcess[str]":
        """Runs a command, which may fail. The options are those of subprocess.run."""
        options = {"env": self.env or environment(), "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
        done = subprocess.run(self.command(endpoints, *words), timeout=timeout_s, check=False,
                              input=stdin.encode() if isinstance(stdin, str) else stdin, **options)
        out, err = ((data or b"").decode(errors="surrogateescape") for data in (done.stdout, done.stderr))
        return subprocess.CompletedProcess(done.args, done.returncode, out, err)

    def __call__(self, endpoints: str | None, *words: str, **options: Any) -> str:
        """Returns the output of a command that must succeed."""
        done = self.run(endpoints, *words, **options)
        if done.returncode != 0:
            raise AssertionError(f"{' '.join(done.args)[:500]}: exit status {done.returncode}: {done.stderr[-1000:]}")
        return done.stdout

    def json(self, endpoints: str | None, *words: str, **options: Any) -> Any:
        return json.loads(self(endpoints, "--write-out=json", *words, **options))

    def fails(self, endpoints: str | None, *words: str, **options: Any) -> str:
        """Returns the error of a command that must fail."""
        done = self.run(endpoints, *words, **options)
        if done.returncode == 0:
            raise AssertionError(f"{' '.join(done.args)[:500]} succeeded: {done.stdout[-1000:]}")
        return done.stderr
