"""Reads random keys with aetcd, with or without the checkout's Python package, and checks every reply.

It expects the keys that the Go driver's `fill` wrote, and prints a result in that driver's format, without latencies.
The first error or wrong reply ends it with status 1. loadgen/measure/clients.py runs it.
"""

import argparse
import asyncio
import contextlib
import json
import os
import random
import sys
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "client" / "python"))

import aetcd  # noqa: E402
import coppice  # noqa: E402

TIMEOUT_S = 30
PAGE_KEYS = 5000
BUSY_KEY = b"~busy"  # outside --prefix


def seconds(text: str) -> float:
    return float(text.removesuffix("s"))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--target", required=True, help="HOST:PORT")
    add("--cpu-of", required=True, help="processes to measure, as NAME=PID,NAME=PID")
    add("--prefix", type=str.encode, required=True)
    add("--keys", type=int, required=True)
    add("--value-size", type=int, required=True)
    add("--duration", type=seconds, required=True)
    add("--warmup", type=seconds, required=True)
    add("--clients", type=int, default=1, help="tasks, each with one read in flight")
    add("--rate", type=int, default=0, help="reads per second in an open loop, instead of --clients")
    add("--package", action="store_true", help="attach the client")
    add("--batching", action="store_true", help="with --package: batch the reads")
    add("--cache", type=seconds, help="with --package: cache --prefix with this maximum age, and bound the reads by it")
    add("--one-block", action="store_true", help="with --cache: enter one block for all reads, not one for each")
    add("--busy", type=seconds, help="with this pause, also renew a lease, and write and read another key")
    args = parser.parse_args()
    if (args.batching or args.cache) and not args.package or args.one_block and not args.cache:
        parser.error("--batching and --cache need --package, and --one-block needs --cache")
    return args


def require(condition: object, what: str) -> None:
    if not condition:
        raise RuntimeError(f"wrong reply: {what}")


def new_client(target: str) -> Any:
    host, port = target.split(":")
    return aetcd.Client(host, int(port), timeout=TIMEOUT_S)


async def stored(args: argparse.Namespace) -> list[tuple[bytes, bytes]]:
    """Lists the keys and values with a plain client."""
    found = []
    async with new_client(args.target) as client:
        for first in range(0, args.keys, PAGE_KEYS):
            bounds = (b"%s%08d" % (args.prefix, number) for number in (first, min(first + PAGE_KEYS, args.keys)))
            found += [(kv.key, kv.value) for kv in (await client.get_range(*bounds)).kvs]
    require(len(found) == args.keys, "keys are missing; did fill write them?")
    require(all(len(value) == args.value_size and value.startswith(key + b":") for key, value in found),
            "a value is not the one written")
    return found


class Workload:
    """Workload sends the reads, and counts those that were answered correctly."""

    def __init__(self, args: argparse.Namespace, client: Any, data: list[tuple[bytes, bytes]]) -> None:
        self.args, self.client, self.data = args, client, data
        self.bound = None if args.one_block else args.cache  # of each read's own block
        self.reads = 0
        self.revision = 0  # the highest of the linearizable reads

    async def read(self) -> None:
        key, value = self.data[int(random.random() * len(self.data))]
        before = self.revision
        if self.bound:
            with coppice.bounded(self.bound):
                found = await self.client.get(key)
        else:
            found = await self.client.get(key)
        require(found and found.key == key and found.value == value, "a key or value is not the one written")
        if not self.args.cache:
            require(found.header.revision >= before, "a linearizable read was stale")
            self.revision = max(self.revision, found.header.revision)
        self.reads += 1

    async def closed_loop(self, end: float) -> None:
        with coppice.bounded(self.args.cache) if self.args.one_block else contextlib.nullcontext():
            while time.monotonic() < end:
                await self.read()

    async def load(self, duration_s: float) -> None:
        """Starts reads for that long, and waits for their replies."""
        began = time.monotonic()
        if not self.args.rate:
            await asyncio.gather(*(self.closed_loop(began + duration_s) for _ in range(self.args.clients)))
            return
        reads = []
        for turn in range(round(duration_s * self.args.rate)):
            await asyncio.sleep(began + turn / self.args.rate - time.monotonic())
            reads.append(asyncio.create_task(self.read()))
        await asyncio.gather(*reads)

    async def other_traffic(self, done: asyncio.Event) -> None:
        lease = await self.client.lease(3600)
        while not done.is_set():
            value = b"%d" % random.getrandbits(63)
            await self.client.put(BUSY_KEY, value)
            require((await self.client.get(BUSY_KEY)).value == value, "a read missed the put before it")
            require((await lease.refresh()).TTL > 0, "a keep-alive did not renew its lease")
            await asyncio.sleep(self.args.busy)


async def measure(workload: Workload) -> dict[str, Any]:
    args = workload.args
    processes = [part.split("=") for part in f"{args.cpu_of},loadgen={os.getpid()}".split(",")]

    def cpu_s() -> list[float]:
        return [time.clock_gettime(~int(pid) << 3 | 2) for _, pid in processes]  # as clock_getcpuclockid(3)

    await workload.load(args.warmup)
    workload.reads, began, before = 0, time.monotonic(), cpu_s()
    await workload.load(args.duration)
    used, took_s = [after - first for first, after in zip(before, cpu_s())], time.monotonic() - began
    return {"requests_per_s": workload.reads / took_s, "bad": 0, "series": [],
            "cpu": [{"name": name, "us_per_request": 1e6 * used_s / workload.reads, "cores": used_s / took_s,
                     "incomplete": False} for (name, _), used_s in zip(processes, used)]}


async def run(args: argparse.Namespace) -> dict[str, Any]:
    data, client = await stored(args), new_client(args.target)
    if args.package:
        coppice.attach(client, batching=args.batching, cache={args.prefix: args.cache} if args.cache else None)
    async with client:
        cache = coppice.cache_of(client, args.prefix) if args.cache else None
        if cache:
            await cache.wait(TIMEOUT_S)
        workload, done = Workload(args, client, data), asyncio.Event()
        measuring = asyncio.create_task(measure(workload))
        measuring.add_done_callback(lambda _: done.set())
        result, *_ = await asyncio.gather(measuring, *([workload.other_traffic(done)] if args.busy else []))
        if cache:
            stats = cache.stats()
            result["caches"] = {"hits": stats.hits, "misses": stats.misses, "lists": stats.lists,
                                "errors": int(stats.error is not None)}
        return dict(result)


if __name__ == "__main__":
    print(json.dumps(asyncio.run(run(parse()))), flush=True)
    os._exit(0)  # gRPC's daemon threads can crash the interpreter while it is being torn down
