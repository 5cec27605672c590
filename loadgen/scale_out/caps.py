"""Caps the CPU of single processes with control groups, v1 or v2."""

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path

from cluster.wait import becomes_true

PERIOD_MIN_US = 12500
QUOTA_MIN_US = 1000  # the kernel's


def removed(group: Path) -> bool:
    with contextlib.suppress(OSError):  # a group that has processes stays
        group.rmdir()
    return not group.exists()


class Caps:
    """Caps gives each process the same share of a core. Leaving its `with` block removes the groups.

    A share of 1 creates no groups, because a node with one event loop can use little more than a core.
    """

    def __init__(self, share: float) -> None:
        self.share = share  # a change takes effect at the next `set`
        self.v1 = os.path.isdir("/sys/fs/cgroup/cpu")
        base = Path("/sys/fs/cgroup/cpu" if self.v1 else "/sys/fs/cgroup")
        self.root = base / f"coppice-{os.getpid()}" if share < 1 else None
        try:
            if self.root:
                self.root.mkdir()
                for group in () if self.v1 else (base, self.root):
                    (group / "cgroup.subtree_control").write_text("+cpu")
        except OSError as error:
            raise RuntimeError(f"cannot create a control group for the CPU caps: {error}\n"
                               "Run it as root, or with --cap 1 for no limits") from error

    def __enter__(self) -> "Caps":
        return self

    def __exit__(self, *_: object) -> None:
        for group in [*self.groups(), self.root] if self.root else ():
            becomes_true(lambda: removed(group), 2)  # killed processes leave after a moment

    def groups(self) -> list[Path]:
        return [path for path in self.root.iterdir() if path.is_dir()] if self.root else []

    def put(self, pids: Iterable[int]) -> None:
        """Moves each process into a group of its own, without a cap yet."""
        for group in self.groups():
            removed(group)
        for pid in pids:
            if self.root and not (group := self.root / str(pid)).is_dir():
                group.mkdir()
                (group / "cgroup.procs").write_text(str(pid))

    def set(self, on: bool) -> None:
        for group in self.groups():
            self.limit(int(group.name), self.share if on else 0)

    def limit(self, pid: int, cores: float) -> None:
        """Gives one process a cap of its own. 0 lifts it."""
        if not self.root:
            return
        group = self.root / str(pid)
        period = max(PERIOD_MIN_US, int(QUOTA_MIN_US / (cores or 1)))
        quota = max(QUOTA_MIN_US, round(period * cores))
        if self.v1:
            (group / "cpu.cfs_quota_us").write_text("-1")
            (group / "cpu.cfs_period_us").write_text(str(period))
            if cores:
                (group / "cpu.cfs_quota_us").write_text(str(quota))
        else:
            (group / "cpu.max").write_text(f"{quota if cores else 'max'} {period}")
