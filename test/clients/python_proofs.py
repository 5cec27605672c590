"""Tests the cache of client/python with a scripted driver and clock: python_proofs.py aetcd|etcd3

The library only supplies the messages. test/e2e/clients/caches.py runs the faults on real processes.
"""

import asyncio
import importlib
import logging
import math
import sys
import time
import unittest
from unittest import mock

import coppice
from coppice import _cache
from coppice._calls import AsyncCalls, BlockingCalls
from coppice._effects import Call, Change, Failure, Open, Send
from coppice._thread_driver import ThreadDriver

rpc = importlib.import_module({"aetcd": "aetcd.rpc", "etcd3": "etcd3.etcdrpc"}[sys.argv.pop(1)])
KEY = b"/c/k"


def header(revision, cluster=0xC1):
    return rpc.ResponseHeader(cluster_id=cluster, member_id=0xA1, revision=revision)


def ranged(revision, *keys, more=False, cluster=0xC1):
    response = rpc.RangeResponse(header=header(revision, cluster), count=len(keys), more=more)
    for key in keys:
        response.kvs.add(key=key, value=b"listed", mod_revision=5)
    return response


def watched(revision, *events, **fields):
    """An event is a revision, a key, and a value or None."""
    response = rpc.WatchResponse(header=header(revision), **fields)
    for mod_revision, key, value in events:
        event = response.events.add(type=int(value is None))
        event.kv.key, event.kv.value, event.kv.mod_revision = key, value or b"", mod_revision
    return response


class Missed(Exception):
    """The read has gone to the server."""


class Case(unittest.TestCase):
    """Case is the driver of a cache of /c/ with a maximum age of 1 s."""

    def setUp(self):
        self.now, self.session, self.wakes, self.waits = 100.0, coppice.Session(), 0, []
        patch = mock.patch.object(_cache, "clock", lambda: self.now)
        patch.start()
        self.addCleanup(patch.stop)
        self.begin()

    def begin(self, limit=1 << 20):
        self.cache = coppice.Cache(rpc, self.session, b"/c/", 1.0, limit, lambda _: self)
        self.calls, self.changes, self.progress = BlockingCalls(self.session, [self.cache]), [], 0
        self.cache._start()
        self.step()

    def wake(self):
        self.wakes += 1

    def until(self, condition, timeout):
        self.waits.append(timeout)
        self.meanwhile()

    def meanwhile(self):
        pass

    def step(self, outcome=None):
        effects, self.deadline = self.cache._step(outcome)
        for effect in effects:
            if isinstance(effect, Open):
                self.stream = effect
            elif isinstance(effect, Call):
                self.call = effect
            elif isinstance(effect, Change):
                self.changes.append((effect.revision, [event.kv.key for event in effect.events], effect.reloaded))
            self.progress += isinstance(effect, Send)

    def advance(self, seconds=None):
        self.now = self.deadline if seconds is None else self.now + seconds
        self.step()

    def receive(self, response, history="h1"):
        self.step(lambda core, now: core.received(now, self.stream, response, history))

    def end(self, code="UNAVAILABLE", history=None):
        self.step(lambda core, now: core.ended(now, self.stream, Failure(code, code.lower()), history))

    def answer(self, response):
        self.step(lambda core, now: core.answered(now, self.call, response))

    def refuse(self, code, message="refused"):
        self.step(lambda core, now: core.failed(now, self.call, Failure(code, message)))

    def load(self, history="h1", revision=10):
        self.receive(watched(revision, created=True), history)
        self.answer(ranged(revision, KEY))
        self.answer(ranged(revision))

    def read(self, bound=None, key=KEY, metadata=None, **fields):
        """Returns the values from the cache, or None after a miss."""
        with coppice.serializable() if bound is None else coppice.bounded(bound) as self.reads:
            try:
                self.response = self.calls.range(mock.Mock(**{"with_call.side_effect": Missed}),
                                                 rpc.RangeRequest(key=key, **fields), metadata=metadata)
            except Missed:
                return None
        return [kv.value for kv in self.response.kvs]

    def through_session(self, request, response):
        stub = mock.Mock(return_value=response)
        stub.with_call.return_value = response, mock.Mock(**{"trailing_metadata.return_value": ()})
        BlockingCalls(self.session, []).unary(stub, request)

    def watch_in_session(self, key, *responses):
        request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key))
        list(self.calls.watch(lambda requests: list(requests) and responses, iter([request])))


class Proofs(Case):
    def test_a_proof_counts_from_before_its_read_less_its_bound(self):
        self.load()
        self.advance()
        self.assertEqual(dict(self.call.metadata), {"coppice-consistency": "bounded", "coppice-min-revision": "c1/10",
                                                    "coppice-max-staleness": "200000us"})
        self.advance(0.25)
        self.answer(ranged(10))
        self.assertEqual((self.read(0.44), self.read(0.46), self.progress), (None, [b"listed"], 0))
        self.assertEqual((self.reads.served.by, self.reads.served.consistency), ("a1", "cache"))
        self.assertAlmostEqual(self.reads.served.staleness, 0.45)

    def test_progress_alone_proves_nothing(self):
        self.load()
        self.advance(3)
        self.refuse("DEADLINE_EXCEEDED")
        self.receive(watched(11))
        self.assertEqual((self.read(3), self.read()), (None, [b"listed"]))
        self.assertIn("the proof failed", str(self.cache.stats().error))

    def test_a_proof_waits_for_the_watch_and_an_events_header_does_not_count(self):
        self.load()
        self.advance(2)
        self.answer(ranged(20))
        self.receive(watched(20, (12, KEY, b"old")))
        self.assertEqual((self.read(1), self.progress), (None, 1))
        self.advance()
        self.assertEqual(self.progress, 2)
        self.receive(watched(20))
        self.assertEqual((self.read(1), self.response.header), ([b"old"], header(20)))

    def test_a_slow_server_gets_no_more_progress_requests(self):
        self.load()
        self.advance()
        self.advance(0.2)
        self.answer(ranged(20))
        self.advance(0.25)
        self.assertEqual(self.progress, 1)

    def test_an_event_that_progress_has_overtaken_is_not_lost(self):
        self.load()
        self.receive(watched(20))
        self.receive(watched(20, (12, KEY, b"late")))
        self.assertEqual((self.read(), self.response.header.revision), ([b"late"], 20))

    def test_a_stalled_watch_is_replaced_and_the_pending_proofs_are_bounded(self):
        self.load()
        stream = self.stream
        for revision in range(11, 1000):
            self.advance()
            if self.stream is not stream:
                break
            self.answer(ranged(revision))
        self.assertEqual(self.stream.request.create_request.start_revision, 11)
        self.assertLess(self.progress, 50)

    def test_proofs_and_lists_are_jittered(self):
        proofs, lists = set(), set()
        for _ in range(20):
            self.begin()
            self.load(history=None)
            proofs.add(self.deadline - self.now)
            self.end()
            lists.add(self.deadline - self.now)
        self.assertEqual((len(proofs), len(lists)), (20, 20))
        self.assertLess(max(proofs) + 0.2, 1)

    @unittest.skipUnless(sys.platform == "linux", "other systems have other clocks")
    def test_the_clock_counts_system_sleep(self):
        self.doCleanups()
        self.assertEqual(_cache.clock.args, (time.CLOCK_BOOTTIME,))


class Lists(Case):
    def test_pages_have_the_watchs_revision_and_events_wait_for_the_last(self):
        self.receive(watched(10, created=True))
        self.answer(ranged(15, b"/c/a", more=True))
        self.receive(watched(12, (11, b"/c/a", None), (11, KEY, b"new"), (12, b"/c/z", b"z")))
        self.assertEqual((self.call.request.key, self.call.request.revision, self.read()), (b"/c/a\0", 10, None))
        self.answer(ranged(16, KEY))
        self.assertEqual((self.read(key=b"/c/", range_end=b"/c0"), self.read(99)), ([b"new", b"z"], None))
        self.assertEqual(self.changes, [(10, [], True), (11, [b"/c/a", KEY], False), (12, [b"/c/z"], False)])

    def test_a_refused_page_is_repeated_later_without_restarting_the_list(self):
        self.receive(watched(10, created=True))
        self.answer(ranged(10, b"/c/a", more=True))
        stream, refused = self.stream, self.call
        self.refuse("RESOURCE_EXHAUSTED", "rate limit")
        self.assertIs(self.call, refused)
        self.assertIn("rate limit", str(self.cache.stats().error))
        self.advance()
        self.assertIs(self.stream, stream)
        self.assertEqual((self.call.request.key, self.call.request.revision), (b"/c/a\0", 10))
        self.answer(ranged(10, KEY))
        self.assertEqual((self.read(), self.cache.stats().lists), ([b"listed"], 1))

    def test_only_the_same_history_resumes(self):
        for first, trailer, second, lists in (("h1", None, "h1", 1), ("h1", "h2", "h2", 1), ("h1", "h2", "h1", 2),
                                              ("h1", None, "h2", 2), ("h1", None, None, 2), (None, None, None, 2)):
            self.begin()
            self.load(first)
            self.end(history=trailer)
            self.advance()
            self.receive(watched(30, created=True), second)
            if lists == 2 and first:
                self.advance()
                self.receive(watched(30, created=True), second)
            self.assertEqual((self.cache.stats().lists, self.stream.request.create_request.start_revision),
                             (lists, 11 if lists == 1 else 0))
            self.assertEqual((self.read(), self.response.header.revision), ([b"listed"], 10))

    def test_a_stream_that_ends_during_its_list_does_not_name_the_old_contents(self):
        self.load(None)
        self.end()
        self.advance()
        self.receive(watched(30, created=True), "h2")
        self.end(history="h2")
        self.advance()
        self.assertEqual(self.stream.request.create_request.start_revision, 0)

    def test_it_is_emptied_when_its_data_may_be_forbidden_or_foreign(self):
        for fault in (lambda: self.refuse("PERMISSION_DENIED"), lambda: self.refuse("UNAUTHENTICATED"),
                      lambda: self.refuse("OUT_OF_RANGE"), lambda: self.end("FAILED_PRECONDITION"),
                      lambda: self.answer(ranged(9)), lambda: self.answer(ranged(99, cluster=2)),
                      lambda: self.receive(watched(10, canceled=True, cancel_reason="permission denied"))):
            self.begin()
            self.load()
            self.advance()
            fault()
            stats = self.cache.stats()
            self.assertEqual((self.read(), stats.bytes, stats.age), (None, 0, math.inf))
            self.assertEqual(self.changes[-1], (0, [], True))
            self.assertIsInstance(stats.error, coppice.CacheError)

    def test_the_limit_covers_the_list_its_deferred_events_and_later_ones(self):
        large = watched(11, (11, KEY, bytes(1000)))
        for prepare, exceed in ((self.load, lambda: self.receive(large)),
                                (lambda: self.receive(watched(10, created=True)), lambda: self.receive(large)),
                                (lambda: self.receive(watched(10, created=True)),
                                 lambda: self.answer(ranged(10, *(b"/c/%d" % i for i in range(9)), more=True)))):
            self.begin(limit=1000)
            prepare()
            exceed()
            self.assertIsNone(self.read())
            self.assertRaisesRegex(coppice.CacheError, "limit of 1000 bytes", self.cache._check_loaded)

    def test_lists_that_keep_failing_become_rare(self):
        self.begin(limit=1)
        while self.now < 3700:
            self.receive(watched(10, created=True))
            self.answer(ranged(10, KEY))
            self.advance()
        self.assertLess(self.cache.stats().lists, 200)


class Floors(Case):
    def needs(self, act):
        """Returns the revision from which the cache serves again."""
        self.session = coppice.Session()
        self.begin()
        self.load()
        act()
        for revision in range(10, 30):
            self.receive(watched(revision))
            if self.read():
                return revision

    def test_each_call_raises_the_floor_as_far_as_it_has_seen_the_prefix(self):
        put, exists = rpc.PutResponse(header=header(20)), ranged(20, KEY)
        exists.kvs[0].mod_revision = 15
        deleted, txn = rpc.DeleteRangeResponse(header=header(20)), rpc.TxnResponse(header=header(20))
        nested = rpc.TxnRequest(failure=[rpc.RequestOp(request_txn=rpc.TxnRequest(failure=[
            rpc.RequestOp(request_put=rpc.PutRequest(key=KEY))]))])
        nested_done = rpc.TxnResponse(header=header(20), responses=[rpc.ResponseOp(response_txn=rpc.TxnResponse(
            responses=[rpc.ResponseOp(response_put=rpc.PutResponse())]))])
        for request, response, floor in (
                (rpc.PutRequest(key=KEY), put, 20), (rpc.PutRequest(key=b"/c0"), put, 10),
                (rpc.DeleteRangeRequest(key=b"/", range_end=b"\0"), deleted, 20),
                (rpc.DeleteRangeRequest(key=b"/", range_end=b"/c/"), deleted, 10),
                (rpc.RangeRequest(key=KEY), exists, 15), (rpc.RangeRequest(key=KEY), ranged(20), 20),
                (rpc.RangeRequest(key=b"/", range_end=b"/d"), exists, 20),
                (rpc.RangeRequest(key=b"/d"), ranged(20), 10), (nested, nested_done, 20),
                (rpc.TxnRequest(compare=[rpc.Compare(key=KEY)]), txn, 20),
                (rpc.LeaseRevokeRequest(), rpc.LeaseRevokeResponse(header=header(20)), 20),
                (rpc.LeaseTimeToLiveRequest(), rpc.LeaseTimeToLiveResponse(header=header(20), keys=[KEY]), 20),
                (rpc.LeaseTimeToLiveRequest(), rpc.LeaseTimeToLiveResponse(header=header(20), keys=[b"/d"]), 10)):
            self.assertEqual(self.needs(lambda: self.through_session(request, response)), floor, request)
        self.assertEqual(self.needs(lambda: self.session.observe(put)), 20)

    def test_so_does_each_watch(self):
        for key, response, floor in ((KEY, watched(20, created=True), 20), (b"/d", watched(20, created=True), 10),
                                     (KEY, watched(20, (15, KEY, b"x")), 15),
                                     (b"/d", watched(20, (15, b"/d", b"x")), 10),
                                     (KEY, watched(20), 10), (KEY, watched(20, compact_revision=17), 17)):
            self.assertEqual(self.needs(lambda: self.watch_in_session(key, response)), floor, response)

    def test_a_new_cache_starts_at_its_sessions_revision(self):
        self.session.observe(ranged(20))
        self.begin()
        self.load()
        self.assertEqual((self.read(), self.progress), (None, 1))
        with coppice.without_session():
            self.assertEqual(self.read(), [b"listed"])

    def test_a_hit_advances_the_session_and_other_caches_to_the_last_change(self):
        self.load()
        behind = self.calls
        self.begin()
        self.load()
        self.receive(watched(20, (12, KEY, b"new")))
        self.receive(watched(20))
        self.assertEqual(self.session.position(), (0, 0))
        self.assertEqual((self.read(), self.session.position()), ([b"new"], (0xC1, 12)))
        self.calls = behind
        self.assertIsNone(self.read())

    def test_a_read_waits_once_for_a_watch_that_lacks_only_the_floor(self):
        self.load()
        self.through_session(rpc.PutRequest(key=KEY), rpc.PutResponse(header=header(11)))
        self.assertEqual((self.wakes, self.read(), self.read(), len(self.waits)), (1, None, None, 1))
        self.receive(watched(11, (11, KEY, b"own")))
        self.through_session(rpc.PutRequest(key=KEY), rpc.PutResponse(header=header(12)))
        self.meanwhile = lambda: self.receive(watched(12, (12, KEY, b"awaited")))
        self.assertEqual((self.read(), self.cache.stats().misses), ([b"awaited"], 2))

    def test_a_write_at_a_revision_that_the_cache_had_passed_empties_it(self):
        self.load()
        self.through_session(rpc.PutRequest(key=KEY), rpc.PutResponse(header=header(10)))
        self.assertIsNone(self.read())
        self.step()
        self.assertEqual(self.changes[-1], (0, [], True))

    def test_the_session_of_another_cluster_gets_no_hit(self):
        self.load()
        self.session.observe(ranged(1, cluster=2))
        self.assertIsNone(self.read())


class Reads(Case):
    def test_metadata_decides_as_at_a_server(self):
        self.load()
        for metadata, hits in (("coppice-min-revision=10", True), ("coppice_min_revision=11", False),
                               ("coppice-min-revision=c1/10,3", True), ("coppice-min-revision=c2/10", False),
                               ("coppice-min-revision=latest", False), ("coppice-unknown=1", False),
                               ("token=another", False)):
            self.assertEqual(bool(self.read(metadata=[tuple(metadata.split("="))])), hits, metadata)

    def test_only_the_calls_own_weak_choice_hits(self):
        def hits(serializable, **metadata):
            stub = mock.Mock(**{"with_call.return_value": (ranged(10), mock.Mock())})
            self.calls.range(stub, rpc.RangeRequest(key=KEY, serializable=serializable), metadata=metadata.items())
            return not stub.with_call.called

        self.load()
        self.assertEqual((hits(True), hits(False), hits(True, coppice_max_staleness="1s")), (True, False, False))
        for names, bounds, expected in (("bounded", "1s", True), ("serializable,bounded", "1s,100ms", False),
                                        ("bounded,linearizable", "1s", False), ("bounded,leased", "1s", False),
                                        ("bounded", "soon", False)):
            self.assertEqual(hits(True, coppice_consistency=names, coppice_max_staleness=bounds), expected, names)

    def test_locks_old_revisions_and_ranges_beyond_the_prefix_go_to_the_server(self):
        self.load()
        whole, targets = {"key": b"/c/", "range_end": b"/c0", "sort_order": 1}, rpc.RangeRequest
        for fields in ({"key": b"/c/694d7a5c3b2e1f"}, {"revision": 10}, {"range_end": b"\0"}, {"range_end": b"/c1"},
                       {"key": b"/c"}, {"range_end": b"/c/a"}, {**whole, "sort_target": targets.CREATE, "limit": 1},
                       {**whole, "sort_target": targets.MOD, "max_mod_revision": 9}):
            self.assertIsNone(self.read(**fields), fields)

    def test_answers_that_vary_among_releases_of_etcd_go_to_the_server(self):
        for history in ("h1", None):
            self.begin()
            self.load(history)
            leased = watched(11, (11, b"/c/a", b"listed"))
            leased.events[0].kv.lease = 1
            self.receive(leased)
            for fields in ({"keys_only": True}, {"sort_target": rpc.RangeRequest.VALUE}):
                self.assertEqual(self.read(key=b"/c/", range_end=b"/c0", **fields) is None, history is None)

    def test_a_mass_delete_does_not_move_the_index_for_each_key(self):
        class Index(list):
            def __delitem__(self, _):
                raise AssertionError("that takes quadratic time")

        self.load()
        keys = [b"/c/%04d" % i for i in range(1000)]
        self.receive(watched(11, *((11, key, b"x") for key in keys)))
        contents = self.cache._core.contents
        contents._keys = Index(contents._keys)
        self.receive(watched(13, *((12, key, None) for key in keys), (13, keys[5], b"again")))
        self.assertEqual(self.read(key=b"/c/", range_end=b"/c0"), [b"again", b"listed"])

    def test_callers_get_copies(self):
        self.load()
        for _ in range(2):
            self.assertEqual((self.read(), self.response.header.revision), ([b"listed"], 10))
            self.response.kvs[0].value, self.response.header.revision = b"changed", 1

    def test_tasks_that_poll_do_not_starve_the_event_loop(self):
        async def poll():
            for _ in range(10_000):
                await calls.range(None, rpc.RangeRequest(key=KEY, serializable=True))

        async def hits_in_two_turns():
            tasks = [asyncio.create_task(poll()) for _ in range(20)]
            for _ in range(2):
                await asyncio.sleep(0)
            for task in tasks:
                task.cancel()
            return self.cache.stats().hits

        self.load()
        calls = AsyncCalls(self.session, [self.cache])
        self.assertLess(asyncio.run(hits_in_two_turns()), 1000)


class Threads(unittest.TestCase):
    def test_only_the_first_stream_fails_at_once_without_a_connection(self):
        stubs = mock.MagicMock()
        driver = ThreadDriver(mock.Mock(), stubs, mock.Mock())
        for _ in range(2):
            driver._open(Open(rpc.WatchRequest(), ()))
            driver._close()
        calls = stubs.WatchStub.return_value.Watch.call_args_list
        self.assertEqual([bool(call.kwargs.get("wait_for_ready")) for call in calls], [False, True])


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    unittest.main()
