#!/usr/bin/env python3
"""Measures what authentication costs, with etcd beside Coppice in the same run. Takes about 8 minutes.

  loadgen/auth_costs.py [--name NAME] [--rounds N] [--seconds S]

1. Server CPU per read through a proxy, with authentication on against off; also with 1,000 users and 10,000 ranges.
2. The p99 of puts while 100 clients log in at once, against the same puts alone.
3. Upstream subscriptions for one range that 100 users watch, against one user.

Prints a table. With --name, it also writes results/NAME/run.json and README.md. etcd is measured without a proxy.
"""

import argparse
import base64
import concurrent.futures
import contextlib
import ctypes
import http.client
import json
import os
import re
import resource
import secrets
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any
from unittest import mock

import bench_env

Json = dict[str, Any]
env: Any = bench_env  # it has no type annotations

VOTERS = 3
KEYS = 10_000
CLIENTS = 100  # that log in at once, and that watch
USERS = 1000
RANGES_PER_USER = 10
PUTS_PER_S = 500
PASSWORD = "benchmark"
TIMEOUT_S = 120


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def new_hash() -> str:
    """Returns a bcrypt hash of PASSWORD with a new salt and the default cost."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    return str(crypt(PASSWORD.encode(), f"$2a$10${secrets.token_hex(11)}".encode()).decode())


def prefix(key: str) -> Json:
    return {"key": b64(key), "range_end": b64(key[:-1] + chr(ord(key[-1]) + 1))}


class Gateway:
    """Gateway is one connection to a node's JSON gateway."""

    def __init__(self, address: str, token: str = "") -> None:
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
        self.token = token

    def post(self, path: str, **request: Any) -> http.client.HTTPResponse:
        self.connection.request("POST", f"/v3/{path}", json.dumps(request),
                                {"Authorization": self.token} if self.token else {})
        return self.connection.getresponse()

    def call(self, path: str, **request: Any) -> Json:
        response = self.post(path, **request)
        body: Json = json.load(response)
        if response.status != 200:
            raise RuntimeError(f"{path}: HTTP {response.status}: {body}")
        return body

    def login(self, user: str) -> str:
        return str(self.call("auth/authenticate", name=user, password=PASSWORD)["token"])

    def close(self) -> None:
        self.connection.close()


@dataclass
class System:
    """System is a cluster under measurement, with authentication off between measurements."""

    name: str
    cluster: Any  # bench_env's Coppice or EtcdPeer

    @property
    def address(self) -> str:
        return str(self.cluster.target().split(",")[0])

    def call(self, path: str, token: str = "", **request: Any) -> Json:
        with contextlib.closing(Gateway(self.address, token)) as gateway:
            return gateway.call(path, **request)

    def login(self, user: str) -> str:
        with contextlib.closing(Gateway(self.address)) as gateway:
            return gateway.login(user)

    def call_all(self, calls: list[tuple[str, Json]]) -> None:
        """Makes independent calls on several connections, so that they share log syncs."""
        def run(share: list[tuple[str, Json]]) -> None:
            with contextlib.closing(Gateway(self.address)) as gateway:
                for path, request in share:
                    gateway.call(path, **request)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(run, [calls[i::8] for i in range(8)]))

    def add_users(self, names: list[str], ranges: int) -> None:
        """Gives each user a role of its own, with the benchmark's keys and `ranges` - 1 other ranges."""
        self.call_all([("auth/role/add", {"name": name}) for name in names])
        self.call_all([("auth/role/grant", {"name": name, "perm": {"permType": "READWRITE", **prefix(key)}})
                       for name in names for key in ["bench/", *(f"{name}/{i}/" for i in range(1, ranges))]])
        self.call_all([("auth/user/add", {"name": name, "password": PASSWORD}) for name in names])
        self.call_all([("auth/user/grant", {"user": name, "role": name}) for name in names])

    def catch_up(self) -> None:
        """Waits until every endpoint has applied the log. etcd sends this call through it, also to refuse it."""
        for address in self.cluster.target().split(","):
            with contextlib.closing(Gateway(address)) as gateway:
                gateway.post("auth/status").read()

    @contextlib.contextmanager
    def authenticating(self) -> Iterator[None]:
        self.call("auth/enable")
        self.catch_up()
        yield
        self.call("auth/disable", self.login("root"))
        self.catch_up()

    def load(self, scenario: str, *options: object, seconds: float) -> Json:
        result: Json = env.run_load(scenario, self.cluster, "--keys", KEYS, *options, seconds=seconds)
        if result["errors"]:
            raise RuntimeError(f"{self.name}: {scenario} had errors: {result['errors']}")
        return result

    def watch_counts(self) -> tuple[int, int]:
        """Client watches, and the subscriptions that serve them. In etcd each watch is its own."""
        if self.name == "etcd":
            address, names = self.address, ["etcd_debugging_mvcc_watcher_total"] * 2
        else:
            address = self.cluster.running("proxy")[0].metrics
            names = ["coppice_proxy_watchers", "coppice_proxy_subscriptions"]
        values = dict(re.findall(r"^(\w+) (\S+)$", env.http_get(address, "/metrics")[1], re.M))
        return int(float(values[names[0]])), int(float(values[names[1]]))


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {TIMEOUT_S} s for {what}")
        time.sleep(0.02)


def read_cost(system: System, seconds: float, many_users: bool) -> Json:
    """Server CPU per read, in microseconds. With `many_users`, each user has a connection with one read in flight.

    The order is off, on, on, off, so that a drift in the machine's speed affects both sides equally.
    """
    shape = ["--consistency", "linearizable", *(["--connections", USERS, "--streams", 1] if many_users else [])]
    login = ["--user", f"user:{PASSWORD}", "--users", USERS] if many_users else ["--user", f"app:{PASSWORD}"]

    def cpu_us(*options: object) -> float:
        return float(env.server_us(system.load("range", *shape, *options, seconds=seconds / 2)))
    off = cpu_us()
    with system.authenticating():
        on = cpu_us(*login) + cpu_us(*login)
    return {"base": (off + cpu_us()) / 2, "measured": on / 2}


def log_in_at_once(system: System) -> Json:
    """Each client repeats its login until it succeeds."""
    def log_in(number: int) -> int:
        with contextlib.closing(Gateway(system.address)) as gateway:
            for refusals in range(10 * TIMEOUT_S):
                response = gateway.post("auth/authenticate", name=f"user{number}", password=PASSWORD)
                body = response.read()
                if response.status == 200:
                    return refusals
                if response.status not in (429, 503):
                    break
                time.sleep(0.1)
        raise RuntimeError(f"{system.name}: a login failed: {body!r}")
    begun = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        refusals = sum(pool.map(log_in, range(CLIENTS)))
    return {"logins_s": time.monotonic() - begun, "refusals": refusals}


def login_cost(system: System, seconds: float) -> Json:
    """The p99 of puts in milliseconds. The logins start during the warm-up and should outlast the measurement."""
    def p99_ms() -> float:
        result = system.load("put", "--user", f"app:{PASSWORD}", "--rate", PUTS_PER_S, seconds=seconds)
        return float(result["series"][0]["latency_us"]["p99"]) / 1000

    # Each user gets a new hash, because Coppice checks a shared or an earlier hash only once.
    system.call_all([("auth/user/changepw", {"name": f"user{number}", "hashedPassword": b64(new_hash())})
                     for number in range(CLIENTS)])
    with system.authenticating(), concurrent.futures.ThreadPoolExecutor(1) as background:
        steady, token = p99_ms(), system.login("app")

        def revision() -> int:
            return int(system.call("kv/range", token, key=b64("bench/"))["header"]["revision"])
        before, puts = revision(), background.submit(p99_ms)
        wait_until(lambda: puts.done() or revision() > before, "the first put")
        logins = log_in_at_once(system)
        return {"base": steady, "measured": puts.result(), **logins}


def subscriptions(system: System, users: list[str]) -> int:
    """Opens one watch of the same range for each entry of `users`, each with its own token and connection."""
    wait_until(lambda: system.watch_counts() == (0, 0), "earlier watches to end")
    with contextlib.ExitStack() as stack:
        for user in users:
            gateway = stack.enter_context(contextlib.closing(Gateway(system.address, system.login(user))))
            response = stack.enter_context(gateway.post("watch", create_request=prefix("bench/")))
            created = json.loads(response.readline())
            if not created.get("result", {}).get("created") or created["result"].get("canceled"):
                raise RuntimeError(f"{system.name}: a watch was refused: {created}")
        wait_until(lambda: system.watch_counts()[0] == len(users), "the watches to be counted")
        count = system.watch_counts()[1]
    return count


def watch_cost(system: System) -> Json:
    with system.authenticating():
        return {"base": subscriptions(system, ["app"] * CLIENTS),
                "measured": subscriptions(system, [f"user{number}" for number in range(CLIENTS)])}


def measure(systems: list[System], rounds: int, seconds: float) -> list[Json]:
    """Returns the figures. Within each, the systems take turns."""
    figures = []

    def figure(name: str, goal: float, cost: Callable[[System], Json], times: int = rounds) -> None:
        print(f"measuring: {name}", file=sys.stderr, flush=True)
        turns = [{system.name: cost(system) for system in systems} for _ in range(times)]
        figures.append({"name": name, "goal": goal, "turns": turns})

    users = [f"user{number}" for number in range(USERS)]
    for system in systems:
        system.load("put", "--preload", seconds=0.5)
        system.call("auth/user/add", name="root", password=PASSWORD)
        system.call("auth/user/grant", user="root", role="root")
        system.add_users(["app"], 1)
    figure("Server CPU per read, µs: off, on", 1.1, lambda system: read_cost(system, seconds, False))
    for system in systems:
        system.add_users(users, RANGES_PER_USER)
    figure(f"The same with {USERS:,} users and {USERS * RANGES_PER_USER:,} ranges", 1.1,
           lambda system: read_cost(system, seconds, True))
    figure(f"Subscriptions for {CLIENTS} watches: one user, {CLIENTS} users", 1, watch_cost, times=1)
    figure(f"p99 of puts, ms: steady, during {CLIENTS} logins", 2, lambda system: login_cost(system, seconds))
    return figures


def table(figures: list[Json], etcd_version: str) -> str:
    """Values are medians over the rounds; a ratio is the median of each round's."""
    lines = [f"| | Coppice | ratio | goal | etcd {etcd_version} | ratio |", "|---|---|---|---|---|---|"]
    for figure in figures:
        values, ratios = {}, {}
        for name in ("Coppice", "etcd"):
            turns = [turn[name] for turn in figure["turns"]]
            values[name] = ", ".join(f"{statistics.median(turn[key] for turn in turns):.4g}"
                                     for key in ("base", "measured"))
            ratios[name] = statistics.median(turn["measured"] / turn["base"] for turn in turns)
        goal = f"{figure['goal']}: " + ("met" if ratios["Coppice"] <= figure["goal"] else "**missed**")
        lines.append(f"| {figure['name']} | {values['Coppice']} | {ratios['Coppice']:.2f} | {goal} "
                     f"| {values['etcd']} | {ratios['etcd']:.2f} |")
    took = {name: statistics.median(turn[name]["logins_s"] for turn in figures[-1]["turns"])
            for name in ("Coppice", "etcd")}
    lines.append(f"\nThe logins took {took['Coppice']:.1f} s in Coppice and {took['etcd']:.1f} s in etcd.")
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--name", help="of the folder in results/")
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--seconds", type=float, default=2.5, help="of each measurement; default 2.5")
    args = parser.parse_args()
    if args.rounds < 1 or args.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # a connection for each user
    with contextlib.ExitStack() as stack:
        # The servers hash at cost 4, to add users quickly. The measured logins use the default cost.
        flags = {role: ["--bcrypt-cost=4"] for role in ("voter", "learner", "proxy")}
        ours = stack.enter_context(env.Coppice(VOTERS, 1, 1, flags))
        with mock.patch.dict(os.environ, ETCD_BCRYPT_COST="4"):
            etcd = stack.enter_context(env.EtcdPeer(VOTERS))
        figures = measure([System("Coppice", ours), System("etcd", etcd)], args.rounds, args.seconds)
    text = table(figures, etcd.version)
    print(text)
    if args.name:
        found = {"commit": env.commit(), "machine": env.machine(), "etcd": etcd.version, "seconds": args.seconds,
                 "figures": figures}
        page = f"# The cost of authentication\n\nMedians of {args.rounds} rounds of `loadgen/auth_costs.py`.\n\n{text}"
        env.write_results(os.path.join(env.ROOT, "results", args.name), found, page)


if __name__ == "__main__":
    main()
