"""Runs a program as the foreground job of a pseudo-terminal."""

import contextlib
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import termios

from support.harness import eventually

HOME, ENTER, LEAVE = b"\x1b[H", b"\x1b[?1049h", b"\x1b[?1049l"


class Terminal:
    """Terminal holds an interactive bash, because Ctrl-Z stops only a job whose shell has job control."""

    def __init__(self, term="xterm"):
        self._master, self._slave = os.openpty()
        self.output = b""
        self.resize(80, 24)
        self.modes_at_start = self.modes()
        self._shell = subprocess.Popen(
            ["setsid", "--ctty", "bash", "--norc", "--noediting", "+o", "history", "-i"], stdin=self._slave,
            stdout=self._slave, stderr=self._slave, env={"PATH": os.environ["PATH"], "TERM": term, "PS1": "$ "})

    def close(self):
        with contextlib.suppress(OSError):
            if self.job() > 0:
                os.killpg(self.job(), signal.SIGKILL)
        os.close(self._master)
        os.close(self._slave)
        self._shell.kill()
        self._shell.wait()

    def job(self):
        """The process group in the foreground."""
        return os.tcgetpgrp(self._master)

    def modes(self):
        return termios.tcgetattr(self._slave)

    def resize(self, columns, lines):
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def type(self, text):
        """Forgets the output so far, and types."""
        self.read()
        self.output = b""
        os.write(self._master, text.encode())

    def read(self):
        while select.select([self._master], [], [], 0)[0]:
            self.output += os.read(self._master, 65536)
        return self.output

    def screen(self):
        """The last frame, without the sequences that erase lines."""
        _, home, frame = self.read().rpartition(HOME)
        return re.sub(rb"\x1b\[[KJ]|\r", b"", frame).decode(errors="replace") if home else ""

    def wait(self, condition):
        try:
            eventually(condition, every_s=0.02)
        except AssertionError:
            raise AssertionError(f"the terminal shows {self.output[-2500:]!r}") from None

    def await_screen(self, pattern):
        self.wait(lambda: re.search(pattern, self.screen(), re.S))

    def await_output(self, text):
        self.wait(lambda: text in self.read())
