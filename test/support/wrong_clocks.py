"""Gives the nodes of a cluster wall clocks that a test can shift."""

import struct
import subprocess
from pathlib import Path

from support import harness

LIBRARY = r"""
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static volatile long* seconds;
__attribute__((constructor)) static void load() {
  seconds = (long*)mmap(0, sizeof(long), PROT_READ, MAP_SHARED, open(getenv("CLOCK_SHIFT"), O_RDONLY), 0);
}
extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  const long result = syscall(SYS_clock_gettime, clock, time);
  if (seconds && clock == CLOCK_REALTIME) time->tv_sec += *seconds;
  return result;
}
"""


class Clocks:
    """Clocks affects the nodes that start after it is made."""

    def __init__(self, cluster):
        self.folder = Path(cluster.folder)
        subprocess.run(["c++", "-shared", "-fPIC", "-xc++", "-", "-o", self.folder / "clock.so"], input=LIBRARY,
                       text=True, check=True)
        cluster.launch = lambda node: ([], {**harness.server_environment(), "LD_PRELOAD": str(self.folder / "clock.so"),
                                            "CLOCK_SHIFT": str(self._file(node.name))})

    def _file(self, name):
        path = self.folder / f"{name}.shift"
        if not path.exists():
            path.write_bytes(struct.pack("l", 0))
        return path

    def shift(self, name, seconds):
        with open(self._file(name), "r+b") as file:
            file.write(struct.pack("l", seconds))
