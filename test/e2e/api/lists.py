#!/usr/bin/python3
"""A list shows one revision, the one in its header, while other clients write."""

import concurrent.futures
import contextlib
import itertools
import threading
import time

import harness
from cluster.gateway import b64
from support import stubs

KEYS = 10
VALUE = b64("v" * 8000)  # together they make a response that is sent in parts
PREFIX = {"key": b64("list/"), "range_end": b64("list0")}
RACE_S = 3


def put(channel, key):
    stubs.ask(channel, "KV", "Put", {"key": b64(key), "value": VALUE})


@contextlib.contextmanager
def writing(channel, keys):
    stopping = threading.Event()

    def write():
        for key in itertools.takewhile(lambda _: not stopping.is_set(), itertools.cycle(keys)):
            put(channel, key)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write) for _ in range(3)]
        try:
            yield
        finally:
            stopping.set()
        for writer in writers:
            writer.result()


def no_key_is_newer_than_the_header(channel):
    """The core loop publishes views while an I/O loop begins the response."""
    with writing(channel, [f"list/{number}" for number in range(KEYS)]):
        end = time.monotonic() + RACE_S
        while time.monotonic() < end:
            listed = stubs.ask(channel, "KV", "Range", PREFIX | {"serializable": True})
            assert max(kv.mod_revision for kv in listed.kvs) == listed.header.revision


def main():
    results = harness.Results()
    with harness.coppice(1, extra={"voter": ["--threads=3"]}) as cluster:
        channel = stubs.channel(cluster.node("v1").client)
        for number in range(KEYS):
            put(channel, f"list/{number}")
        results.case("no key is newer than the header", no_key_is_newer_than_the_header, channel)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
