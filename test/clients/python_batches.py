"""Tests the batching of client/python against scripted stubs: python_batches.py aetcd|etcd3

The library only supplies the messages, so this also runs where aetcd is not installed.
"""

import asyncio
import importlib
import sys
import unittest
from unittest import mock

import coppice
from coppice import _batch_sizes, _batches
from coppice._calls import AsyncCalls

rpc = importlib.import_module({"aetcd": "aetcd.rpc", "etcd3": "etcd3.etcdrpc"}[sys.argv.pop(1)])
TRAILERS = (("coppice-served-by", "a1"), ("coppice-served-consistency", "bounded"), ("coppice-staleness", "3ms"))
SERVED = coppice.Served("a1", "bounded", 0.003)


def header(revision=7):
    return rpc.ResponseHeader(cluster_id=0xC1, member_id=0xA1, revision=revision, raft_term=2)


def found(key, head, size=0):
    response = rpc.RangeResponse(header=head, count=1)
    response.kvs.add(key=key, value=key + bytes(size))
    return response


class Call(asyncio.Future):
    """Call is a gRPC call that the test answers."""

    def __init__(self, request, timeout, metadata):
        super().__init__()
        self.request, self.timeout, self.metadata = request, timeout, dict(metadata)
        self.is_batch = request.DESCRIPTOR.name == "TxnRequest"
        self.ranges = [op.request_range for op in request.success] if self.is_batch else [request]
        self.keys = [each.key for each in self.ranges]

    async def trailing_metadata(self):
        return TRAILERS

    def answer(self, revision=7, size=0):
        if not self.is_batch:
            return self.set_result(found(self.request.key, header(revision), size))
        self.set_result(rpc.TxnResponse(header=header(revision), succeeded=True, responses=[
            rpc.ResponseOp(response_range=found(key, rpc.ResponseHeader(revision=revision), size))
            for key in self.keys]))


async def settle():
    """Runs everything that is ready."""
    for _ in range(10):
        await asyncio.sleep(0)


class Batches(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.patch(_batches, "WRITE_OFF_S", 3600)
        self.patch(_batch_sizes, "_PAUSES_S", (3600, 3600))
        self.session, self.sent = coppice.Session(), []
        self.calls = AsyncCalls(self.session, [])
        self.batcher = self.calls.batcher = _batches.Batcher(rpc, self.session, self.stub, self.stub)

    def patch(self, *arguments):
        patch = mock.patch.object(*arguments)
        patch.start()
        self.addCleanup(patch.stop)

    def stub(self, request, timeout, metadata):
        self.sent.append(Call(request, timeout, metadata))
        return self.sent[-1]

    def read(self, key, block=coppice.record, timeout=None, metadata=None, **fields):
        async def read():
            with block() as reads:
                response = await self.calls.range(self.stub, rpc.RangeRequest(key=key, **fields), timeout, metadata)
            return response, reads.served
        return asyncio.create_task(read())

    async def take(self):
        await settle()
        sent, self.sent = self.sent, []
        return sent

    async def take_keys(self):
        return [call.keys for call in await self.take()]

    async def batch(self, *keys, **options):
        """Returns a batch in flight, and its callers."""
        self.read(b"first", **options)
        callers = [self.read(key, **options) for key in keys]
        (first,) = await self.take()
        first.answer()
        (call,) = await self.take()
        self.assertEqual(call.keys, list(keys))
        return call, callers

    async def test_a_lone_read_leaves_unchanged_and_at_once(self):
        for _ in range(2):
            caller = self.read(b"a", keys_only=True)
            await asyncio.sleep(0)
            (call,), self.sent = self.sent, []
            self.assertEqual(call.request, rpc.RangeRequest(key=b"a", keys_only=True))
            call.answer()
            await caller
        self.assertEqual(self.batcher._lanes, {})

    async def test_each_caller_gets_its_own_response_with_the_outer_header_and_its_record(self):
        call, callers = await self.batch(b"a", b"b", b"a")
        call.answer(revision=9)
        results = await asyncio.gather(*callers)
        self.assertEqual(results, [(found(key, header(9)), SERVED) for key in call.keys])
        results[0][0].kvs.pop()
        self.assertEqual(results[2][0], found(b"a", header(9)))
        self.assertEqual(self.session.position(), (0xC1, 9))
        await settle()
        self.assertEqual((self.batcher._lanes, self.batcher._sent), ({}, {}))

    async def test_no_read_joins_a_call_that_was_sent(self):
        call, _ = await self.batch(b"a", b"b")
        late = self.read(b"a")
        self.assertEqual(await self.take(), [])
        call.answer()
        (alone,) = await self.take()
        self.assertEqual((alone.is_batch, alone.keys, late.done()), (False, [b"a"], False))

    async def test_the_callers_of_one_batch_share_the_next(self):
        async def twice(key):
            for _ in range(2):
                await self.calls.range(self.stub, rpc.RangeRequest(key=key))

        callers = [asyncio.create_task(twice(key)) for key in (b"a", b"b", b"c")]
        for expected in ([b"a"], [b"b", b"c", b"a"], [b"b", b"c"]):
            (call,) = await self.take()
            self.assertEqual(call.keys, expected)
            call.answer()
        await asyncio.gather(*callers)

    async def test_many_gathered_reads_leave_before_the_previous_callers_run(self):
        call, (caller, _) = await self.batch(b"a", b"b")
        for i in range(40):
            self.read(b"%d" % i)
        await settle()
        call.answer()
        while not self.sent:
            await asyncio.sleep(0)
        self.assertEqual((len(self.sent[0].keys), caller.done()), (40, False))

    async def test_a_full_batch_leaves_at_once(self):
        for i in range(200):
            self.read(b"%d" % i)
        self.assertEqual(list(map(len, await self.take_keys())), [1, 128])

    async def test_only_reads_with_the_same_terms_share_a_call(self):
        kinds = ({}, {"serializable": True}, {"block": coppice.serializable}, {"block": coppice.without_session},
                 {"block": lambda: coppice.bounded(1)}, {"block": lambda: coppice.bounded(2)},
                 {"metadata": [["token", "other"]]})
        for _ in range(3):
            for i, kind in enumerate(kinds):
                self.read(b"%d" % i, **kind)
        firsts = await self.take()
        for call in firsts:
            call.answer()
        for first, call in zip(firsts, await self.take(), strict=True):
            self.assertEqual(call.ranges, first.ranges * 2)
            minimum = {"coppice-min-revision": "0" if first.keys == [b"3"] else "c1/7"}
            self.assertEqual(call.metadata, first.metadata | minimum)

    async def test_leased_reads_locks_lists_and_old_revisions_go_alone(self):
        for key, options in ((b"a", {"block": coppice.leased}), (b"/locks/a", {}), (b"a/694d7a5c3b2e1f01", {}),
                             (b"a", {"range_end": b"b"}), (b"a", {"revision": 3}), (b"", {})):
            for _ in range(3):
                self.read(key, **options)
            self.assertEqual(await self.take_keys(), [[key]] * 3)

    async def test_a_denied_key_fails_only_its_caller_and_suspends_batching(self):
        call, (allowed, denied) = await self.batch(b"a", b"secret")
        call.set_exception(PermissionError("of the batch"))
        first, second = await self.take()
        for key in (b"c", b"d", b"e"):
            self.read(key)
        self.assertEqual(await self.take_keys(), [[b"c"], [b"d"], [b"e"]])
        first.answer()
        second.set_exception(PermissionError("its own"))
        self.assertEqual(await allowed, (found(b"a", header()), SERVED))
        with self.assertRaisesRegex(PermissionError, "its own"):
            await denied

    async def test_batches_shrink_to_the_servers_limit(self):
        call, _ = await self.batch(*(b"%d" % i for i in range(20)))
        call.set_exception(ValueError("etcdserver: too many operations in txn request"))
        self.assertEqual(len(await self.take()), 20)
        for i in range(40):
            self.read(b"%d" % i)
        self.assertEqual(list(map(len, await self.take_keys())), [16, 16])

    async def test_a_hung_call_is_written_off(self):
        self.patch(_batches, "WRITE_OFF_S", 0.001)
        hung, callers = self.read(b"hung"), [self.read(b"a"), self.read(b"b")]
        while len(self.sent) < 2:
            await asyncio.sleep(0.001)
        self.sent[1].answer()
        await asyncio.gather(*callers)
        self.assertFalse(hung.done())

    async def test_large_values_stop_batching_until_they_have_passed(self):
        call, _ = await self.batch(b"a", b"b")
        call.answer(size=1 << 20)
        await settle()
        for _ in range(100):
            self.read(b"small")
        alone = await self.take()
        self.assertEqual(len(alone), 100)
        for call in alone:
            call.answer()
        await settle()
        await self.batch(*(b"%d" % i for i in range(100)))

    async def test_a_call_is_canceled_only_with_its_last_caller(self):
        call, (canceled, kept) = await self.batch(b"a", b"b")
        canceled.cancel()
        await settle()
        call.answer()
        self.assertEqual(await kept, (found(b"b", header()), SERVED))
        self.assertTrue(canceled.cancelled())

        call, callers = await self.batch(b"a", b"b")
        for caller in callers:
            self.assertFalse(call.cancelled())
            caller.cancel()
            await settle()
        self.assertEqual((call.cancelled(), self.batcher._lanes, self.sent), (True, {}, []))

    async def test_canceled_reads_neither_leave_nor_hold_up_others(self):
        first, gone, *_ = [self.read(key) for key in (b"first", b"gone", b"a", b"b")]
        await self.take()
        gone.cancel()
        first.cancel()
        self.assertEqual(await self.take_keys(), [[b"a", b"b"]])

    async def test_each_caller_keeps_its_own_deadline(self):
        self.read(b"first")
        patient, _, hasty = (self.read(key, timeout=s) for key, s in ((b"a", 3600), (b"b", 600), (b"c", 0.05)))
        while not self.sent:
            await asyncio.sleep(0)
        self.sent[0].answer()
        while len(self.sent) < 3:
            await asyncio.sleep(0.001)
        expired, call = sorted(self.sent[1:], key=lambda each: each.is_batch)
        self.assertEqual(expired.keys, [b"c"])
        self.assertLessEqual(expired.timeout, 0)  # so gRPC raises its own error
        self.assertGreater(call.timeout, 600)
        call.answer()
        self.assertEqual(((await patient)[0].kvs[0].key, hasty.done()), (b"a", False))

    async def test_the_sessions_revision_is_taken_when_the_batch_leaves(self):
        for key in (b"first", b"a", b"b"):
            self.read(key)
        (first,) = await self.take()
        self.session.observe(rpc.PutResponse(header=header(50)))
        first.answer()
        self.assertEqual([call.metadata["coppice-min-revision"] for call in await self.take()], ["c1/50"])

    async def test_a_batch_that_etcd_answers_from_old_data_is_repeated_linearizably(self):
        call, callers = await self.batch(b"a", b"b", serializable=True)
        call.answer(revision=6)
        (again,) = await self.take()
        self.assertEqual([[each.serializable for each in sent.ranges] for sent in (call, again)],
                         [[True, True], [False, False]])
        again.answer(revision=8)
        self.assertEqual([response.header.revision for response, _ in await asyncio.gather(*callers)], [8, 8])

    async def test_closing_cancels_the_callers_and_leaves_no_task(self):
        call, callers = await self.batch(b"a", b"b")
        callers.append(self.read(b"gathering"))
        await settle()
        await asyncio.wait(self.batcher.stop())
        await settle()
        self.assertEqual([each.cancelled() for each in (call, *callers)], [True] * 4)
        self.assertEqual((asyncio.all_tasks(), self.sent), ({asyncio.current_task()}, []))


class Sizes(unittest.TestCase):
    def test_pauses_double_up_to_a_limit_and_shrink_after_successes(self):
        sizes = _batch_sizes.BatchSizes()
        for _ in range(100):
            sizes.failed(0, 10, "permission denied")
        self.assertEqual((sizes.limit(1.9), sizes.limit(2)), (1, 128))
        for _ in range(10):
            sizes.answered(10, 1000)
        sizes.failed(5, 10, "permission denied")
        self.assertEqual((sizes.limit(5), sizes.limit(5.02)), (1, 128))

    def test_a_servers_limit_is_tried_again_later(self):
        sizes = _batch_sizes.BatchSizes()
        for reads, limit in ((128, 64), (17, 16), (128, 16), (2, 1)):
            sizes.failed(0, reads, "too many operations")
            self.assertEqual(sizes.limit(1), limit)
        self.assertEqual(sizes.limit(60), 128)


if __name__ == "__main__":
    unittest.main()
