"""Defines the rows of the part `cores`, whose servers have several cores each."""

from dataclasses import dataclass

CORES = 16
QUICK_KEYS = 20_000
# A node's memtable and log windows are each 1/64 of its memory limit, up to 64 MiB. With this limit, a fraction of a
# second includes a flush.
QUICK_MEMORY_MIB = 384
BUFFER_MIB = 64
WATCH_CONNECTIONS = 240
FAN_OUT = 960  # watchers of each key, for each generator
# Events per second that are offered to each real or emulated core of a proxy. In a closed loop, puts would outrun
# their events without bound.
EVENT_RATES = (5_000_000, 1_500_000)


@dataclass(frozen=True)
class Clients:
    connections: int  # to each target, from all generators
    in_flight: int  # in total


@dataclass(frozen=True)
class Row:
    title: str
    options: tuple[str, ...]  # of coppice-loadgen run
    front: str  # the role to which clients connect; of the voters, they use the leader
    clients: Clients
    demand: float  # the cores that one cluster of 16-core machines and its generator may keep busy; 0: not emulated
    mode: str = "linearizable"
    learners: int | None = 1  # None: as many as the options say
    one_core: Clients | None = None  # adds a layout in which the role `front` has one core
    warmup: float = 0.1
    seconds: float = 7
    quick_seconds: float = 0.7
    value_size: int = 0  # 0: --value-size
    keys: int = 0  # 0: --keys, or --mix-keys
    quick_memory_mib: int = QUICK_MEMORY_MIB
    proxy_flags: tuple[str, ...] = ()

    @property
    def flushes(self) -> bool:
        """Whether it measures writes, so that a sample without a flush is invalid."""
        return self.front != "proxy"

    @property
    def cpu_only(self) -> bool:
        """Whether its result is CPU time on real cores, which a saturated machine does not invalidate."""
        return not self.demand


def mix(percent: int, mode: str, in_flight: int, demand: float) -> Row:
    return Row(f"Requests/s, {mode} reads with {percent}% writes", ("mixed", f"--read-ratio={1 - percent / 100:g}"),
               "learner", Clients(15, in_flight), demand, mode, learners=None)


ROWS = {
    "mix20": mix(20, "linearizable", 12_000, 60),
    "mix20-bounded": mix(20, "bounded", 3750, 65),
    "mix5-bounded": mix(5, "bounded", 6000, 85),
    "put-rate": Row("Puts/s", ("put",), "voter", Clients(30, 3000), 26, learners=0, one_core=Clients(2, 3000),
                    seconds=15, quick_seconds=1.5),
    "txn-rate": Row("Transactions/s of 2 KiB", ("txn", "--watchers=3"), "voter", Clients(3, 900), 28, seconds=3,
                    value_size=2048, keys=2000, quick_memory_mib=1024),
    "put-cpu": Row("CPU of the leader's busiest thread per put, µs", ("put",), "voter", Clients(15, 3000), 0,
                   warmup=2, seconds=25, quick_seconds=12),
    "proxy-reads": Row("Reads/s of a proxy, two seconds into the load", ("range",), "proxy", Clients(48, 9600), 44,
                       one_core=Clients(48, 960), warmup=1.7, seconds=0.3, quick_seconds=0.3),
    "proxy-events": Row("Watch events/s of a proxy",
                        ("watch", f"--watchers={10 * FAN_OUT}", f"--watch-streams={WATCH_CONNECTIONS}",
                         f"--watch-connections={WATCH_CONNECTIONS}"),
                        "proxy", Clients(1, 160), 44, one_core=Clients(1, 10), warmup=0.05, seconds=0.5,
                        quick_seconds=0.2, keys=10, proxy_flags=("--connections-per-thread=1",)),
}
