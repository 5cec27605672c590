"""Tests the caches and batches of client/python on real servers: python_fast_reads.py aetcd|etcd3

It takes the further arguments and the environment of python_package.py.
"""

import asyncio
import itertools
import logging
import threading
import time
import unittest
import uuid

import coppice
import python_package
from python_package import AETCD, as_root, done, library

rpc = library.rpc if AETCD else library.etcdrpc
LOOSE = 99  # seconds; a bound that holds however busy the machine is


async def eventually(condition):
    end = time.monotonic() + 30
    while not await done(condition()):
        assert time.monotonic() < end, "timed out"
        await asyncio.sleep(0.01)


async def call(client, method, request):
    if AETCD:
        await client.connect()
    return await done(getattr(client.kvstub, method)(request, timeout=30, metadata=client.metadata))


async def get(client, key):
    """Returns the value, and the consistency that applied."""
    with coppice.bounded(LOOSE) as reads:
        found = await done(client.get(key))
    return found and found.value if AETCD else found[0], reads.served.consistency


async def hits(client, key, value):
    return await get(client, key) == (value, "cache")


class Case(python_package.Case):
    system = "COPPICE"

    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.prefix, self.node = b"/app/py/%s/" % uuid.uuid4().hex.encode(), self.system + "_CURRENT"
        self.key, self.writer = self.prefix + b"key", self.connect(self.node)
        await done(self.writer.put(self.key, b"first"))

    async def cached(self, **options):
        client = self.connect(self.node, cache={self.prefix: 0.5}, **options)
        self.cache = coppice.cache_of(client, self.prefix)
        if not AETCD:  # Its client stays open, because etcd3's watch thread would raise.
            self.addCleanup(self.cache._driver.stop)
        await done(self.cache.wait(30))
        return client


class Caches:
    """These cases hold on Coppice and on etcd."""

    async def test_each_option_gives_what_the_server_gives(self):
        lease = await done(self.writer.lease(600))
        for name, value in ("b2", "a3", "d1", "c2", "a0", "a4", "d5"):
            await done(self.writer.put(self.prefix + name.encode(), value.encode(), lease if name == "c" else None))
        client, end = await self.cached(), self.prefix[:-1] + b"0"
        middle = (await call(self.writer, "Range", rpc.RangeRequest(key=self.prefix + b"c"))).kvs[0].mod_revision
        spans = ((self.prefix, end), (self.prefix + b"b", self.prefix + b"d"), (self.key, b""), (self.prefix, b""))
        extras = ({}, {"keys_only": True}, {"count_only": True}, {"min_mod_revision": middle},
                  {"max_mod_revision": middle}, {"min_create_revision": middle}, {"max_create_revision": middle - 1})
        served = 0
        for (key, end), order, target, limit, extra in itertools.product(spans, range(3), range(5), (0, 2), extras):
            if key != self.prefix and (order, target) not in ((0, 0), (2, 4)) or not end and target:
                continue
            request = rpc.RangeRequest(key=key, range_end=end, sort_order=order, sort_target=target, limit=limit,
                                       serializable=True, **extra)
            with coppice.record() as reads:
                ours = await call(client, "Range", request)
            if reads.served.consistency != "cache":
                continue
            served += 1
            theirs = await call(self.writer, "Range", request)
            ours.header.revision = theirs.header.revision  # Other tests write too.
            self.assertEqual(ours, theirs, request)
        self.assertGreater(served, 150)

    async def test_reads_see_own_writes_and_come_to_hit_again(self):
        client = await self.cached()
        for value in (b"%d" % i for i in range(20)):
            await done(client.put(self.key, value))
            self.assertEqual((await get(client, self.key))[0], value)
        await eventually(lambda: hits(client, self.key, value))

    async def test_a_read_reaches_the_start_of_an_own_watch(self):
        client = await self.cached()
        revision = (await done(self.writer.put(b"/app/py/elsewhere", b"x"))).header.revision
        await done(client.watch(self.key))
        with coppice.serializable():
            self.assertGreaterEqual((await call(client, "Range", rpc.RangeRequest(key=self.key))).header.revision,
                                    revision)

    async def test_a_callback_gets_whole_revisions_once_they_are_readable(self):
        def note(change):
            seen.append(([(event.kv if AETCD else event).key for event in change.events], self.cache.stats().bytes))

        seen, keys = [], [self.prefix + b"a", self.prefix + b"b"]
        client = await self.cached()
        self.cache.on_change(lambda change: 1 / 0)
        stop = self.cache.on_change(note)
        with self.assertLogs("coppice", logging.ERROR):
            await done(self.writer.transaction([], [client.transactions.put(key, b"x") for key in keys], []))
            await eventually(lambda: seen)
            self.assertEqual(seen, [(keys, self.cache.stats().bytes)])
            stop()
            await done(self.writer.put(self.key, b"second"))
            await eventually(lambda: hits(client, self.key, b"second"))
        self.assertEqual(len(seen), 1)

    async def test_a_denied_prefix_fails_the_wait(self):
        self.prefix = b"/forbidden/"
        with self.assertRaisesRegex(coppice.CacheError, "permission denied"):
            await self.cached()


class OnEtcd(Caches, Case):
    system = "ETCD"


class OnCoppice(Caches, Case):
    async def test_a_prefix_can_exceed_grpcs_largest_message(self):
        for i in range(6):
            await done(self.writer.put(self.prefix + b"%d" % i, bytes(800_000)))
        self.assertTrue(await hits(await self.cached(), self.prefix + b"5", bytes(800_000)))
        with self.assertRaisesRegex(coppice.CacheError, "limit of 1000000 bytes"):
            await self.cached(cache_limit=1_000_000)

    async def test_an_invalid_token_empties_the_cache_until_the_program_logs_in(self):
        name = uuid.uuid4().hex
        as_root("user", "add", f"{name}:{name}")
        as_root("user", "grant-role", name, python_package.USER)
        client = await self.cached(user=name, password=name)
        as_root("user", "delete", name)
        await eventually(lambda: "invalid auth token" in str(self.cache.stats().error))
        self.assertEqual(self.cache.stats().bytes, 0)
        with self.assertRaisesRegex(Exception, "invalid auth token"):
            await get(client, self.key)
        if AETCD:
            as_root("user", "add", f"{name}:{name}")
            as_root("user", "grant-role", name, python_package.USER)
            await client.close()
            await eventually(lambda: hits(client, self.key, b"first"))

    async def test_closing_leaves_nothing_running(self):
        def running():
            return asyncio.all_tasks() | {each for each in threading.enumerate() if "coppice" in each.name}

        before = running()
        client = await self.cached(batching=AETCD)
        for value in (b"second", b"third") if AETCD else (b"second",):
            await done(self.writer.put(self.key, value))
            await eventually(lambda: hits(client, self.key, value))
            reads = [asyncio.create_task(client.get(self.key)) for _ in range(200 * AETCD)]
            await asyncio.sleep(0)
            await done(client.close())
            await asyncio.gather(*reads, return_exceptions=True)
            await eventually(lambda: running() <= before)
            self.assertEqual((self.cache.stats().bytes, client.coppice_session._floors), (0, ()))
        if not AETCD:
            self.assertRaisesRegex(coppice.CacheError, "closed", self.cache.wait)

    async def test_a_callback_can_read_and_close(self):
        async def read_and_close(change):
            seen.append(await get(client, self.key))
            await done(client.close())

        seen, client = [], await self.cached()
        self.cache.on_change(read_and_close if AETCD else lambda change: asyncio.run(read_and_close(change)))
        await done(self.writer.put(self.key, b"second"))
        await eventually(lambda: "closed" in str(self.cache.stats().error))
        self.assertEqual(seen, [(b"second", "cache")])

    async def test_mistakes_are_refused(self):
        for options in ({"cache": {b"/a": 0}}, {"cache": {b"/a": "1s"}}, {"cache": {b"/a": float("nan")}},
                        {"cache_limit": 0}, *([] if AETCD else [{"batching": True}])):
            self.assertRaises(ValueError, self.connect, self.node, **options)
        self.assertRaises(TypeError, self.connect, self.node, cache={1: 1})
        self.assertRaisesRegex(KeyError, "no cache", coppice.cache_of, self.writer, b"/a")


@unittest.skipUnless(AETCD, "only aetcd batches")
class BatchesOnCoppice(Case):
    async def test_each_caller_gets_what_it_would_get_alone(self):
        async def outcome(client, key):
            try:
                with coppice.linearizable() as reads:
                    response = await call(client, "Range", rpc.RangeRequest(key=key))
            except rpc.AioRpcError as error:
                return error.code(), error.details()
            self.assertGreater(response.header.revision, 0)
            response.header.revision = 0  # Other tests write too.
            return response, reads.served.by, reads.served.consistency

        client, sizes = self.connect(self.node, batching=True), []
        await client.connect()
        plain = client.kvstub.Range.func.__self__.batcher._txn
        client.kvstub.Range.func.__self__.batcher._txn = \
            lambda request, **options: sizes.append(len(request.success)) or plain(request, **options)
        for keys in ([self.key, self.prefix] * 20, [self.key, b"/forbidden", b"", self.prefix] * 10):
            self.assertEqual(await asyncio.gather(*(outcome(client, key) for key in keys)),
                             [await outcome(self.writer, key) for key in keys])
        self.assertEqual(sizes, [39, 29])

    async def test_a_caller_that_runs_out_of_time_gets_grpcs_error(self):
        client = self.connect(self.system + "_LAGGING", batching=True)
        await client.connect()
        request = rpc.RangeRequest(key=self.key)
        *answered, late = await asyncio.gather(*(client.kvstub.Range(request, timeout, client.metadata)
                                                 for timeout in (30, 30, 30, 0.001)), return_exceptions=True)
        self.assertEqual(([each.count for each in answered], late.code().name), ([1] * 3, "DEADLINE_EXCEEDED"))


class BatchesOnEtcd(BatchesOnCoppice):
    system = "ETCD"


if __name__ == "__main__":
    logging.getLogger("coppice").setLevel(logging.ERROR)
    python_package.main()
