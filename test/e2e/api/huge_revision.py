#!/usr/bin/python3
"""A revision with over 512 MiB of events cancels only the watches that need it. The voter takes up to 2 GiB."""

import harness
from cluster.gateway import b64
from support import stubs


def a_proxy_passes_on_the_cancellation():
    with harness.coppice(1, 0, 1) as cluster, stubs.channel(cluster.node("p1").client) as channel:
        def watch(**fields):
            call = stubs.ask(channel, "Watch", "Watch", {"create_request": {"prev_kv": True, **fields}}, 60)
            assert next(call).created
            return call

        value, prefix = b64(bytes(1 << 20)), {"key": b64("a/"), "range_end": b64("a0")}
        for number in range(530):
            stubs.ask(channel, "KV", "Put", {"key": b64(f"a/{number}"), "value": value})
        wide, untouched = watch(**prefix), watch(key=b64("a/other"))
        revision = stubs.ask(channel, "KV", "DeleteRange", prefix).header.revision
        later = watch(**prefix, start_revision=revision + 1)
        stubs.ask(channel, "KV", "Put", {"key": b64("a/other")})
        for ended in (next(wide), next(watch(**prefix, start_revision=revision))):
            assert "exceed the memory limit" in ended.cancel_reason and ended.compact_revision == revision + 1, ended
        for call in (untouched, later):
            assert [event.kv.key for event in next(call).events] == [b"a/other"]


def main():
    results = harness.Results()
    results.each([a_proxy_passes_on_the_cancellation])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
