"""Moves sessions of client/python from etcd to a Coppice that is attached to it: python_attached.py aetcd|etcd3

client_packages.py runs this beside an etcd with two attached clusters, and again after the first's cutover.
"""

import asyncio
import importlib
import inspect
import logging
import os
import sys
import types
import unittest
import uuid

import coppice

library = importlib.import_module(sys.argv.pop(1))
AETCD = library.__name__ == "aetcd"
CUT_OVER = "CUT_OVER" in os.environ


async def done(result):
    return await result if inspect.isawaitable(result) else result


async def put_new(client):
    key = uuid.uuid4().hex.encode()
    return key, (await done(client.put(key, b"value"))).header


async def exists(client, key=b"key"):
    with coppice.serializable():
        found = await done(client.get(key, serializable=True))
    return (found if AETCD else found[0]) is not None


class Attached(unittest.IsolatedAsyncioTestCase):
    def connect(self, node, **options):
        host, port = os.environ["ATTACHED_" + node].split(":")
        create = library.Client if AETCD else library.client
        client = coppice.attach(create(host, int(port), timeout=30), self.session, **options)
        if AETCD:
            self.addAsyncCleanup(client.close)
        return client

    async def begin_at_etcd(self):
        self.session = coppice.Session()
        etcd = self.connect("ETCD")
        await exists(etcd)
        return etcd

    async def test_each_tier_continues_a_session(self):
        for node in ("VOTER", "LEARNER", "PROXY"):
            await self.begin_at_etcd()
            client = self.connect(node)
            for _ in range(2):
                key, header = await put_new(client)
                self.assertEqual(await asyncio.gather(exists(client, key), exists(client, key)), [True, True])
            self.assertEqual(self.session.position(), (header.cluster_id, header.revision))

    async def test_a_cache_serves_the_session_once_that_has_moved(self):
        await self.begin_at_etcd()
        client = self.connect("PROXY", cache={b"key": 1.0})
        if not AETCD:
            self.addCleanup(client.close)
        cache = coppice.cache_of(client, b"key")
        await done(cache.wait(30))
        for counts in ((0, 1), (1, 1)):
            await exists(client)
            self.assertEqual((cache.stats().hits, cache.stats().misses), counts)

    async def test_writes_before_the_first_read_are_in_the_session(self):
        await self.begin_at_etcd()
        client = self.connect("PROXY")
        _, header = await put_new(client)
        self.session.observe(types.SimpleNamespace(header=types.SimpleNamespace(cluster_id=header.cluster_id,
                                                                                revision=99999999)))
        with self.assertRaisesRegex(Exception, "future revision"):
            await exists(client)

    async def test_a_session_returns_to_etcd_unless_that_lacks_its_writes(self):
        etcd, client = await self.begin_at_etcd(), self.connect("PROXY")
        await exists(client)
        key, _ = await put_new(client)
        if CUT_OVER:
            with self.assertRaisesRegex(coppice.SessionError, "has seen revision"):
                await exists(etcd, key)
        else:
            self.assertTrue(await exists(etcd, key))
            _, header = await put_new(etcd)
            self.assertEqual(self.session.position()[1], header.revision)

    @unittest.skipIf(CUT_OVER, "the second cluster has stopped")
    async def test_a_session_does_not_move_on_to_another_cluster(self):
        for use in (exists, put_new):
            await self.begin_at_etcd()
            await use(self.connect("PROXY"))
            with self.assertRaises(library.exceptions.PreconditionFailedError):
                await exists(self.connect("SECOND"))


if __name__ == "__main__":
    logging.getLogger("asyncio").setLevel(logging.ERROR)  # it warns of every blocking call of etcd3
    passed = unittest.main(exit=False).result.wasSuccessful()
    sys.stderr.flush()
    os._exit(not passed)  # grpcio's daemon threads can crash the interpreter while it is being torn down
