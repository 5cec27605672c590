"""Tests client/python with one library: python_package.py aetcd|etcd3 [unittest's arguments]

client_packages.py starts the clusters, and describes them in the environment. Every client logs in over TLS.
"""

import asyncio
import importlib
import inspect
import logging
import math
import os
import shlex
import subprocess
import sys
import types
import unittest
import uuid
from datetime import datetime, timedelta, timezone
from pathlib import Path

import grpc

import coppice

library = importlib.import_module(sys.argv.pop(1))
AETCD = library.__name__ == "aetcd"
CA, KEY, CERT, USER, PASSWORD = (os.environ["APP_" + name] for name in ("CA", "KEY", "CERT", "USER", "PASSWORD"))
TLS = grpc.ssl_channel_credentials(*(Path(name).read_bytes() for name in (CA, KEY, CERT)))
WATCH_ERROR = library.ClientError if AETCD else library.exceptions.Etcd3Exception


async def done(result):
    """Lets one test drive both libraries."""
    return await result if inspect.isawaitable(result) else result


async def put_new(client, prefix=b"/app/py/"):
    key = prefix + uuid.uuid4().hex.encode()
    await done(client.put(key, b"value"))
    return key


async def in_range(client, key, serializable=True):
    found = await done(client.get(key, serializable=serializable))
    return (found if AETCD else found[0]) is not None


async def in_comparison(client, key):
    succeeded, responses = await done(client.transaction([client.transactions.version(key) == 0], [], []))
    return not succeeded and not responses


async def next_event(watch):
    return await asyncio.wait_for(anext(aiter(watch)) if AETCD else asyncio.to_thread(next, watch[0]), 30)


def as_root(*words):
    subprocess.run([*shlex.split(os.environ["COPPICECTL_AS_ROOT"]), *words], check=True, stdout=subprocess.DEVNULL)


class Case(unittest.IsolatedAsyncioTestCase):
    def connect(self, node, session=None, password=PASSWORD, user=USER, **options):
        host, port = os.environ[node].split(":")
        if AETCD:
            client = coppice.attach(library.Client(host, int(port), user, password, timeout=30), session, tls=TLS,
                                    **options)
        else:
            client = coppice.attach(library.client(host, port, CA, KEY, CERT, 30, user, password), session, **options)
        self.addAsyncCleanup(self.close, client)
        return client

    async def close(self, client):
        if AETCD:  # etcd3's watch thread would raise
            await client.close()


class Stamps(Case):
    async def test_a_time_has_a_revision(self):
        session = coppice.Session()
        client = self.connect("COPPICE_CURRENT", session)
        await put_new(client)
        written, then = session.position()[1], datetime.now(timezone.utc)
        await put_new(client)
        self.assertIn(await done(coppice.revision_at(client, then)), range(written, session.position()[1]))
        with self.assertRaises(ValueError):
            coppice.revision_at(client, datetime.now())


class Sessions:
    """These cases hold on Coppice and on etcd."""

    async def asyncSetUp(self):
        self.session = coppice.Session()
        self.current = self.connect(self.system + "_CURRENT", self.session)
        self.lagging = self.connect(self.system + "_LAGGING", self.session)
        await in_range(self.lagging, b"/app/key", serializable=False)  # a login takes as long as the lag

    async def test_reads_see_own_writes(self):
        for read in (in_range, in_comparison):
            for block in (coppice.serializable(), coppice.bounded(3600)):
                with block:
                    self.assertTrue(await read(self.lagging, await put_new(self.current)), read.__name__)

    async def test_reads_miss_writes_without_the_session(self):
        with coppice.without_session(), coppice.serializable():
            for _ in range(100):
                if not await in_range(self.lagging, await put_new(self.current)):
                    return
        self.fail("the node does not lag")

    async def test_linearizable_overrides_the_serializable_field(self):
        with coppice.without_session(), coppice.linearizable():
            for read in (in_range, in_comparison):
                self.assertTrue(await read(self.lagging, await put_new(self.current)), read.__name__)

    async def test_reads_include_watched_events(self):
        key = b"/app/py/" + uuid.uuid4().hex.encode()
        events = await done(self.current.watch(key))
        await done(self.connect(self.system + "_CURRENT").put(key, b"value"))
        await next_event(events)
        with coppice.serializable():
            self.assertTrue(await in_range(self.lagging, key))

    async def test_reads_include_a_revocation(self):
        lease = await done(self.current.lease(600))
        await done(self.current.put(b"/app/py/expiring", b"value", lease))
        await done(lease.refresh())
        with coppice.serializable():
            self.assertTrue(await in_range(self.lagging, b"/app/py/expiring"))
            await done(lease.revoke())
            self.assertFalse(await in_range(self.lagging, b"/app/py/expiring"))

    async def test_only_responses_that_touch_keys_advance_the_session(self):
        before = self.session.position()
        await put_new(self.connect(self.system + "_CURRENT"))
        lease = await done(self.current.lease(600))
        await done(lease.refresh())
        await done(self.current.get_lease_info(lease.id))
        self.assertEqual(self.session.position(), before)
        await done(lease.revoke())
        self.assertGreater(self.session.position(), before)

    async def test_a_refused_watch_raises(self):
        with self.assertRaisesRegex(WATCH_ERROR, "refused the watch.*permission denied"):
            await done(self.current.watch(b"/forbidden"))

    async def test_a_lost_revision_fails_reads_but_not_writes(self):
        header = types.SimpleNamespace(cluster_id=self.session.position()[0], revision=99999999)
        self.session.observe(types.SimpleNamespace(header=header))
        with self.assertRaisesRegex(Exception, "revision 99999999" if self.system == "ETCD" else "future revision"):
            await in_range(self.current, b"/app/key")
        await done(self.current.transaction([], [self.current.transactions.put(b"/app/py/written", b"value")], []))

    async def test_another_cluster_fails_reads(self):
        other, error = (("COPPICE", library.exceptions.PreconditionFailedError) if self.system == "ETCD"
                        else ("ETCD", coppice.SessionError))
        with self.assertRaises(error):
            await in_range(self.connect(other + "_CURRENT", self.session), b"/app/key")


class OnEtcd(Sessions, Case):
    system = "ETCD"

    async def test_served_claims_no_freshness(self):
        with coppice.bounded(1) as reads:
            await in_range(self.current, b"/app/key")
        self.assertEqual((reads.served.consistency, reads.served.staleness), (None, math.inf))
        self.assertGreater(int(reads.served.by, 16), 0)

    async def test_a_newer_response_of_another_cluster_makes_etcd_catch_up(self):
        """That cluster may be attached to this etcd."""
        self.session.observe(types.SimpleNamespace(header=types.SimpleNamespace(cluster_id=1, revision=99999999)))
        with coppice.serializable():
            self.assertTrue(await in_range(self.lagging, await put_new(self.connect("ETCD_CURRENT"))))


class OnCoppice(Sessions, Case):
    system = "COPPICE"

    async def served(self, block):
        with block as reads:
            await in_range(self.current, b"/app/leased/key", serializable=False)
        return reads.served

    async def test_each_block_replaces_the_outer_choice(self):
        with coppice.linearizable() as outer:
            for _ in range(100):  # The first read only asks for the lease.
                if (await self.served(coppice.leased())).consistency == "leased":
                    break
                await asyncio.sleep(0.05)
            for name, block in (("leased", coppice.leased()), ("bounded", coppice.bounded(timedelta(minutes=1))),
                                ("serializable", coppice.serializable()), ("linearizable", coppice.record())):
                served = await self.served(block)
                self.assertEqual((served.consistency, outer.served), (name, served))
                self.assertLess(served.staleness, 60)

    async def test_concurrent_blocks_do_not_mix(self):
        async def read(name):
            with getattr(coppice, name)() as reads:
                await asyncio.sleep(0)
                await in_range(client, b"/app/key")
            return reads.served.consistency

        client = self.connect("COPPICE_CURRENT")  # not yet connected, if it is aetcd's
        names = ["serializable", "linearizable"] * 4
        self.assertEqual(await asyncio.gather(*map(read, names)), names)

    async def test_a_generators_block_does_not_reach_its_caller(self):
        async def consistencies():
            with coppice.serializable():
                while True:
                    yield (await self.served(coppice.record())).consistency

        async for consistency in consistencies():
            break
        self.assertEqual((consistency, (await self.served(coppice.record())).consistency),
                         ("serializable", "linearizable"))

    async def test_a_watch_raises_when_its_role_is_revoked(self):
        name = uuid.uuid4().hex
        as_root("role", "add", name)
        as_root("role", "grant-permission", name, "read", "/revoked")
        as_root("user", "add", f"{name}:{name}")
        for role in (name, USER):
            as_root("user", "grant-role", name, role)
        client, key = self.connect("COPPICE_CURRENT", password=name, user=name), b"/app/py/" + name.encode()
        revoked, kept = [await done(client.watch(each)) for each in (b"/revoked", key)]
        as_root("user", "revoke-role", name, name)
        with self.assertRaisesRegex(WATCH_ERROR, "canceled the watch.*permission denied"):
            await next_event(revoked)
        await done(self.current.put(key, b"value"))
        self.assertTrue(await next_event(kept))

    async def test_the_listeners_bound_holds(self):
        client = self.connect("COPPICE_TIGHT")
        await put_new(client)
        key = await put_new(self.current)
        await asyncio.sleep(0.002)
        with coppice.record() as reads:
            self.assertTrue(await in_range(client, key, serializable=False))
        self.assertEqual(reads.served.consistency, "bounded")
        client.metadata = (*client.metadata, ("coppice-consistency", "bounded"))
        with self.assertRaisesRegex(ValueError, "needs a maximum staleness"):
            await in_range(client, key)
        with coppice.bounded(0):
            self.assertTrue(await in_range(client, key))

    @unittest.skipIf("dist-packages" in library.__file__, "Debian's etcd3 cannot wait with Debian's Tenacity")
    async def test_a_contended_lock_waits(self):
        name = "/locks/" + uuid.uuid4().hex
        locks = [client.lock(name.encode() if AETCD else name) for client in (self.current, self.lagging)]
        self.assertEqual([await done(lock.acquire(timeout=3)) for lock in locks], [True, False])

    @unittest.skipUnless(AETCD, "etcd3 connects only once")
    async def test_aetcd_stays_attached_after_it_reconnects(self):
        await self.lagging.close()
        async with self.lagging:
            with coppice.serializable() as reads:
                self.assertTrue(await in_range(self.lagging, await put_new(self.current)))
        self.assertIsNotNone(reads.served)
        with self.assertRaises(library.InvalidArgumentError):
            await self.connect("COPPICE_CURRENT", password="wrong").connect()

    @unittest.skipUnless(AETCD, "etcd3 logs in by itself")
    async def test_a_timeout_names_the_login(self):
        host, port = os.environ["COPPICE_CURRENT"].split(":")
        client = coppice.attach(library.Client(host, int(port), USER, PASSWORD, timeout=1e-6), tls=TLS)
        with self.assertRaisesRegex(library.ConnectionTimeoutError, "login.*quorum"):
            await client.connect()

    async def test_mistakes_are_refused(self):
        for bound in (None, "500ms", -1, math.inf, math.nan):
            self.assertRaises(ValueError, coppice.bounded, bound)
        self.assertWarnsRegex(UserWarning, "means 500 seconds; write 0.5", coppice.bounded, 500)
        self.assertRaisesRegex(ValueError, "already attached", coppice.attach, self.current)
        self.assertRaises(TypeError, coppice.attach, object())
        connected = (library.Client if AETCD else library.client)(*os.environ["COPPICE_CURRENT"].split(":"))
        if AETCD:
            await connected.connect()
        self.addAsyncCleanup(self.close, connected)
        self.assertRaisesRegex(ValueError, "(?i)tls", coppice.attach, connected, tls=TLS)


def main():
    logging.getLogger("asyncio").setLevel(logging.ERROR)  # it warns of every blocking call of etcd3
    passed = unittest.main(exit=False).result.wasSuccessful()
    sys.stderr.flush()
    os._exit(not passed)  # grpcio's daemon threads can crash the interpreter while it is being torn down


if __name__ == "__main__":
    main()
