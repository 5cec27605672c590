"""What a fault scenario is, and the list of all."""

import dataclasses
import typing


@dataclasses.dataclass(frozen=True)
class Scenario:
    """`inject(rig, until)` does faults, one round at least, until time.monotonic() passes `until`;
    what it leaves broken (paused, ended, cut off) is mended afterwards."""

    name: str
    what: str
    inject: typing.Callable
    shape: tuple = (3, 1, 1)  # voters, learners, proxies
    rate: int = 400  # requests/s
    targets: str = "p"  # of the load: letters of roles
    modes: tuple = ("linearizable", "bounded", "serializable")  # that reads use in turn
    load: tuple = ()  # more words for coppice-loadgen; the last one of an option counts
    extra: dict = None  # more flags by role
    prepare: typing.Callable = None  # (rig), before the first start
    before_load: typing.Callable = None  # (rig), for faults that the history checker cannot span
    network: str = ""  # "": none; "any": namespaces if permitted; "proxy": the fault proxy
    needs_mounts: bool = False  # small disks
    apart_s: int = 0  # beside others its rounds begin so far apart: what it writes stays in the logs
    cuts_log: bool = False  # so no log has all that the history could be compared with
    alone: bool = False  # of a hostile client: it needs more than a client can do
    short: bool = False  # part of deploy/chaos.sh --short
    seconds_min: int = 8  # of load, that it needs
    judge: typing.Callable = None  # (rig), once the history was checked: what more to expect
