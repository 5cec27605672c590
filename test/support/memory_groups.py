"""Has the kernel enforce each node's memory limit, with control groups v1 or v2."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")


class MemoryGroups:
    """MemoryGroups has one group per node. They are below this process's own group, whose limits thus still apply."""

    def __init__(self, parent: Path, v1: bool) -> None:
        self.parent, self.v1 = parent, v1

    def path(self, name: str) -> Path:
        return self.parent / f"coppice-{os.getpid()}-{name}"

    def set_limit(self, name: str, limit_bytes: int) -> None:
        limit, swap = ("memory.limit_in_bytes", "memory.swappiness") if self.v1 else ("memory.max", "memory.swap.max")
        (self.path(name) / limit).write_text(str(limit_bytes))
        if (self.path(name) / swap).exists():
            (self.path(name) / swap).write_text("0")
        if self.v1:  # a group inherits a disabled OOM killer, and would hang at its limit
            (self.path(name) / "memory.oom_control").write_text("0")

    def launcher(self, name: str) -> list[str]:
        """Returns a command prefix. The process joins before it starts, because earlier pages would not count."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path(name) / "cgroup.procs")]

    def kills(self, name: str) -> int:
        events = (self.path(name) / ("memory.oom_control" if self.v1 else "memory.events")).read_text()
        return int(dict(line.split() for line in events.splitlines()).get("oom_kill", 0))


def own_group() -> MemoryGroups:
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" not in paths:
        return MemoryGroups(Path(os.environ.get("TEST_CGROUP") or MOUNT / paths.get("", "").lstrip("/")), v1=False)
    own = MOUNT / "memory" / paths["memory"].lstrip("/")
    return MemoryGroups(own if own.is_dir() else MOUNT / "memory", v1=True)  # a container sees its group as the root


def delegate(groups: MemoryGroups, undo: contextlib.ExitStack) -> None:
    """In v2, a group that has processes cannot limit its children. So this process moves to a child of its own."""
    control, members = groups.parent / "cgroup.subtree_control", groups.parent / "cgroup.procs"
    if "memory" in control.read_text().split():
        return
    if members.read_text().split() != [str(os.getpid())]:
        raise OSError(f"{groups.parent} has other processes; use systemd-run --scope -p Delegate=yes")
    leaf = groups.path("test")
    leaf.mkdir()
    undo.callback(leaf.rmdir)
    (leaf / "cgroup.procs").write_text(str(os.getpid()))
    undo.callback(members.write_text, str(os.getpid()))
    control.write_text("+memory")
    undo.callback(control.write_text, "-memory")


@contextlib.contextmanager
def memory_groups(names: list[str], limit_mib: int, data_folder: str) -> Iterator[MemoryGroups]:
    """Raises OSError if the limits cannot be enforced here. The processes must exit before the block ends."""
    if subprocess.check_output(["stat", "-f", "-c", "%T", data_folder], text=True).strip() == "tmpfs":
        raise OSError("the data is on a tmpfs, where it would count as memory")
    groups = own_group()
    with contextlib.ExitStack() as undo:
        if not groups.v1:
            delegate(groups, undo)
        for name in names:
            groups.path(name).mkdir()
            undo.callback(groups.path(name).rmdir)
            groups.set_limit(name, limit_mib << 20)
        yield groups
