"""The soak test's storms: bursts of lists and events that need more memory than a node has, unless it paces them."""

from typing import NamedTuple

from rig import LEARNER, NODES

LIMIT_MIB, THREADS, KEYS, QUOTA_BYTES = 256, 16, 1000, 2 << 30  # of the storm round's cluster
MB = 1_000_000


class Storm(NamedTuple):
    command: str  # of client/commands.go
    nodes: list[str]
    clients: int
    size_bytes: int

    def __str__(self) -> str:
        where = "all nodes" if self.nodes == NODES else " and ".join(self.nodes)
        return f"{self.command}, {self.clients:,} x {self.size_bytes / MB:g} MB at {where}"


SIZES = {
    "small": [Storm("relist", ["p1"], 200, MB), Storm("fan-out", ["p1"], 200, MB // 10),
              Storm("slow watchers", NODES, 7, 16 * MB), Storm("prev_kv delete", ["p1"], 1, 24 * MB)],
    "full": [Storm("relist", ["p1"], 3000, MB), Storm("relist", ["v1", LEARNER], 1000, MB),
             Storm("fan-out", ["p1"], 2000, MB // 10), Storm("fan-out", [LEARNER], 1000, MB // 10),
             Storm("slow watchers", NODES, 7, 300 * MB), Storm("prev_kv delete", ["p1", "v1"], 2, 300 * MB)],
}
