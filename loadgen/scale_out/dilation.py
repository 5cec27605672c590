"""Controls the preloaded library of loadgen/dilation, through one mapped file for each emulated machine."""

import mmap
import time
from collections.abc import Iterable
from pathlib import Path

from cluster.layout import BIN_DIR
from measure.systems import BIN

LIBRARY = "lib/coppice-loadgen/libdilation.so"  # beside the folder `bin`
SYNC_US = 250
CORES, SYNC_TIME, FACTOR, SLOW_FROM, CHARGED, LOST, ACCOUNTS = range(7)  # the library's struct Machine
CORES_MAX, ACCOUNTS_MAX = 64, 1024
NOTICE_S = 0.1  # so that no process reads a time that the slow clock would then take back


def find_library() -> Path:
    """COPPICE_BIN_DIR may name a release that has no library."""
    for folder in (BIN, BIN_DIR):
        if (path := Path(folder).resolve().parent / LIBRARY).exists():
            return path
    raise RuntimeError(f"there is no {path}; it is built and installed with coppice-loadgen")


class Machine:
    """Machine runs at the real speed until `slow_down`. A process runs on it if its command begins with `prefix`."""

    def __init__(self, folder: Path, name: str, cores: int) -> None:
        """With 0 cores, only the clock is slow."""
        path, library = folder / f"{name}.machine", folder / "libdilation.so"
        if not library.exists():  # LD_PRELOAD cannot name a path with spaces
            library.symlink_to(find_library())
        path.write_bytes(bytes(8 * (ACCOUNTS + 2 * ACCOUNTS_MAX)))
        with path.open("r+b") as file:
            self.fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.fields[CORES], self.fields[SYNC_TIME] = cores, 1000 * SYNC_US
        self.prefix = ("env", f"LD_PRELOAD={library}", f"DILATION_FILE={path}")

    @property
    def charged_s(self) -> float:
        return self.fields[CHARGED] / 1e9

    @property
    def charged_s_by_thread(self) -> dict[str, float]:
        accounts = zip(self.fields[ACCOUNTS::2], self.fields[ACCOUNTS + 1::2])
        return {str(thread): charged / 1e9 for thread, charged in accounts if thread}

    @property
    def lost_s(self) -> float:
        return self.fields[LOST] / 1e9


def slow_down(machines: Iterable[Machine], factor: int) -> None:
    """Gives all machines the same slow clock, for the rest of their lives."""
    start = time.monotonic_ns() + round(1e9 * NOTICE_S)
    for machine in machines:
        machine.fields[FACTOR] = factor
        machine.fields[SLOW_FROM] = start
    time.sleep(NOTICE_S)
