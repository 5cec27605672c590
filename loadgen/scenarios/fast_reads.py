"""Measures batching and the cache of the client packages. This section has a saved run of its own."""

import dataclasses
import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from measure import clients, results
from measure.rounds import Json, Sample, alternate, progress
from measure.systems import Store, etcd

from .samples import Keys
from .setups import Pair, Plan, shaped

PLAN = Plan(seconds=2)
KEYS, FLAGS = Keys("fast/", 100_000), Keys("flags/", 10)
MAX_AGE_S = 1  # also the bound of the reads
HIT_RATE = 500  # reads per second. In a closed loop, the few slow misses would vanish among the hits.
CACHES, CACHES_MAX_AGE_S = 10_000, 10  # with more frequent proofs, the clients and servers fill two cores

Side = Callable[[Pair, Plan], Sample]


@dataclass(frozen=True)
class Comparison:
    """Comparison has the sides that take turns. Its factors multiply the plan's rounds and seconds."""

    sides: Mapping[str, Side]
    rounds: int = 1
    seconds: float = 1


def sample_of(result: Json) -> Sample:
    """Returns the rate, the CPU per read, the cores in use, and the percentage of hits if there is a cache."""
    sample = {name: value for name, value in clients.sample_of(result).items() if not name.endswith("_ms")}
    sample |= {"cores": sample["cpu_us"] * sample["per_s"] / 1e6, "proxy_cores": clients.cores_of(result, "proxy"),
               "client_cores": clients.cores_of(result, "loadgen")}
    if counts := result.get("caches"):
        sample |= {"hits": 100 * counts["hits"] / (counts["hits"] + counts["misses"]), "lists": counts["lists"],
                   "cache_errors": counts["errors"]}
    return sample


def one_target(store: Store) -> str:
    """A single client gets one socket at either system. At etcd it goes to the leader, which saves a hop."""
    return store.nodes()[store.leader_pid()] if store.is_etcd else store.target()


def go(*options: str, callers: int = 1000, connections: int = 1, at_etcd: bool = False) -> Side:
    def side(pair: Pair, plan: Plan) -> Sample:
        store = pair[at_etcd]
        return sample_of(clients.run_go(
            "get", store, *KEYS.options(plan), *options, "--target", one_target(store), f"--clients={callers}",
            f"--connections={connections}", seconds=plan.seconds, warmup=plan.warmup))
    return side


def python(*options: str) -> Side:
    return lambda pair, plan: sample_of(clients.run_python(pair[0], *KEYS.options(plan), *options,
                                                           seconds=plan.seconds, warmup=plan.warmup))


def caches(count: int) -> Side:
    """Another key is written between any two proofs, so each needs a progress request. The reads show by their hits
    that the caches keep up."""
    def side(pair: Pair, plan: Plan) -> Sample:
        age = f"{CACHES_MAX_AGE_S}s"
        result = clients.run_go("get", pair[0], *FLAGS.options(plan), "--package", f"--cache={age}", f"--bound={age}",
                                f"--connections={plan.scaled(count)}", "--consistency=bounded", f"--rate={HIT_RATE}",
                                "--busy=1s", seconds=plan.seconds, warmup=plan.warmup)
        pair[0].await_idle()  # it closes the connections
        return sample_of(result)
    return side


PACKAGE, BATCHING, CACHE = ("--package",), ("--package", "--batching"), ("--package", f"--cache={MAX_AGE_S}s")
BOUNDED, BUSY = ("--consistency=bounded", f"--bound={MAX_AGE_S}s"), ("--busy=0.02s", f"--rate={HIT_RATE}")
COMPARISONS = {
    "go": Comparison({"batching": go(*BATCHING), "package": go(*PACKAGE), "etcd": go(at_etcd=True),
                      "etcd-batching": go(*BATCHING, at_etcd=True)}),
    "go-clients": Comparison({"batching": go(*BATCHING, connections=100), "package": go(*PACKAGE, connections=100)}),
    # A lone caller's rate varies most, so it gets more and shorter rounds.
    "go-alone": Comparison({"batching": go(*BATCHING, callers=1), "package": go(*PACKAGE, callers=1)}, 2, 0.5),
    "python-alone": Comparison({"batching": python(*BATCHING), "package": python(*PACKAGE)}, 2, 0.5),
    "python": Comparison({"batching": python(*BATCHING, "--clients=200"), "plain": python("--clients=200")}),
    "go-cache": Comparison({"cache": go(*CACHE, *BOUNDED), "package": go(*PACKAGE, *BOUNDED),
                            "etcd": go("--consistency=serializable", at_etcd=True)}),
    "python-cache": Comparison({"cache": python(*CACHE), "one-block": python(*CACHE, "--one-block"),
                                "plain": python()}),
    "hits": Comparison({"go": go(*CACHE, *BOUNDED, *BUSY), "python": python(*CACHE, *BUSY)}),
    # A sample lasts as long as the interval between a cache's proofs.
    "caches": Comparison({"many": caches(CACHES), "one": caches(1)}, seconds=2.75),
}


def measure(plan: Plan) -> Json:
    """Returns the run. A failed sample does not stop it."""
    clients.go_driver()
    aetcd = clients.output_of([clients.aetcd_python(), "-c",
                               "import importlib.metadata as m; print(m.version('aetcd'))"]).strip()
    run: Json = {**results.provenance(), "peer": f"etcd {etcd.version_of(etcd.find())}", "aetcd": aetcd,
                 "plan": dataclasses.asdict(plan), "rows": {}}
    with shaped(3, 1, 1)(plan) as pair:
        FLAGS.fill(pair[0], plan)
        for store in pair:
            KEYS.write(store, plan)
        for name, one in COMPARISONS.items():
            progress(name)
            own = dataclasses.replace(plan, seconds=plan.seconds * one.seconds)
            sides = {side: functools.partial(take, pair, own) for side, take in one.sides.items()}
            run["rows"][name] = alternate(name, sides, plan.rounds * one.rounds)
    return run
