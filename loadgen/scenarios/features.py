"""Measures one operation at a time: the clusters and the samples of the section `breadth`."""

import contextlib
import os
import resource
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from cluster import gateway
from cluster.ctl import Tool
from cluster.wait import eventually
from measure.clients import checked, output_of, run_go, sample_of
from measure.rounds import Sample
from measure.systems import BIN, MAINTENANCE_LIMIT_S, Store

from .samples import Keys, await_answer, cold_start
from .setups import Pair, Plan, Setup, shaped

SAMPLE_SHARE = 1 / 5  # of the plan's seconds; one client needs no time to reach a steady state
PASSWORD = "benchmark"
SMALL = Keys("small/", 1)
MANY = Keys("many/", 50_000, writes=100_000)

Step = Callable[[Store, Plan], object]


class Puts(Keys):
    """Puts is a data set with a revision for each write."""

    def write(self, store: Store, plan: Plan) -> None:
        checked(run_go("put", store, *self.options(plan), "--clients=100", "--operations", plan.scaled(self.writes)))
        store.await_idle()


@dataclass(frozen=True)
class Operation:
    """Operation is a feature of the Go driver, with its input."""

    feature: str
    keys: Keys = SMALL
    most: int = 0  # operations in a sample, if its time is not the only limit
    before: tuple[Step, ...] = ()  # not measured, and repeated for each sample
    flags: tuple[str, ...] = ()

    def __call__(self, store: Store, plan: Plan, tier: str = "voter") -> Sample:
        """At a voter, the idle proxy's CPU is left out."""
        for step in self.before:
            step(store, plan)
        store.await_idle(window_s=min(0.25 if self.before else 0.05, plan.warmup))
        ctl, utl = store.tools()
        result = run_go("feature", store, "--feature", self.feature, *self.keys.options(plan), *self.flags,
                        "--ctl", ctl, "--utl", utl, "--folder", store.folder, "--target", store.target(tier),
                        "--operations", self.most, f"--timeout={MAINTENANCE_LIMIT_S}s",
                        seconds=SAMPLE_SHARE * plan.seconds)
        found = sample_of(result)
        cpu_us = found["cpu_us"] - found.get("proxy_us", 0) * (tier != "proxy")
        return {"ms": found["p50_ms"], "cpu_ms": round(cpu_us / 1000, 5), "operations": result["series"][0]["ok"]}

    def through_proxy(self, store: Store, plan: Plan) -> Sample:
        return self(store, plan, "proxy")


def cold(store: Store, plan: Plan) -> Sample:
    return {"ms": 1000 * cold_start(store, plan)["seconds"], "cpu_ms": 1000 * store.cpu_s()}


def spent_s(store: Store) -> float:
    """Returns the CPU time of the store's processes, and of all of this script's children that have exited."""
    exited = resource.getrusage(resource.RUSAGE_CHILDREN)
    return store.cpu_s() + exited.ru_utime + exited.ru_stime


def timed_restart(store: Store, plan: Plan, end: Callable[[], None]) -> Sample:
    """Counts from the signal to the first read, because a store can do its work before it exits or after it starts."""
    count = {"key": gateway.b64(MANY.prefix), "range_end": gateway.b64(MANY.prefix + "~"), "count_only": True}
    store.await_idle(window_s=min(0.25, plan.warmup))
    revision = store.call("kv/range", count)["header"]["revision"]
    began, spent = time.monotonic(), spent_s(store)
    end()
    store.start()
    await_answer(store, "kv/range", every_s=0.005)
    sample = {"ms": 1000 * (time.monotonic() - began), "cpu_ms": 1000 * (spent_s(store) - spent)}
    after = store.call("kv/range", count)
    if (after["header"]["revision"], int(after["count"])) != (revision, plan.scaled(MANY.count)):
        raise RuntimeError(f"the store restarted with other data: {after}")
    return sample


def restart(store: Store, plan: Plan) -> Sample:
    return timed_restart(store, plan, store.stop)


def rewrite(store: Store, plan: Plan) -> None:
    """Writes each key of MANY once more, without a flush."""
    Keys(MANY.prefix, MANY.count).fill(store, plan)


def recover(store: Store, plan: Plan) -> Sample:
    rewrite(store, plan)
    return timed_restart(store, plan, store.kill)


@contextlib.contextmanager
def with_users(plan: Plan, token: str, tls: bool) -> Iterator[Pair]:
    """The user `client` may use only the keys of SMALL. That is also the name in the client's certificate."""
    with tempfile.TemporaryDirectory() as folder:
        if token == "jwt":
            private, public = (os.path.join(folder, name) for name in ("private.pem", "public.pem"))
            output_of(["openssl", "ecparam", "-genkey", "-noout", "-name", "prime256v1", "-out", private])
            output_of(["openssl", "pkey", "-pubout", "-in", private, "-out", public])
            token += f",sign-method=ES256,priv-key={private},pub-key={public}"
        with shaped(1, 0, 1, tls, auth_token=token)(plan) as pair:
            for store in pair:
                ctl, address = Tool(os.path.join(BIN, "coppicectl"), store.client_flags()), store.target("voter")
                # A new cluster refuses this until it has agreed on its version.
                eventually(lambda: ctl.run(address, "role", "add", "root").returncode == 0)
                for command in ("role add client", f"role grant-permission client --prefix readwrite {SMALL.prefix}",
                                *(f"user add {name}:{PASSWORD}" for name in ("root", "client")),
                                *(f"user grant-role {name} {name}" for name in ("root", "client")), "auth enable"):
                    ctl(address, *command.split())
            yield pair


def authenticated(token: str = "simple", tls: bool = False) -> Setup:
    return lambda plan: with_users(plan, token, tls)
