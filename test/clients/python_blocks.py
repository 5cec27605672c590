"""Tests which blocks of client/python apply to a read. It needs no server, and runs with any supported Python."""

import asyncio
import contextlib
import contextvars
import gc
import types
import unittest
import warnings
import weakref
from concurrent.futures import ThreadPoolExecutor

import coppice
from coppice._scope import current_scope
from coppice._session import Read
from coppice._terms import terms_of

SESSION = coppice.Session()
RESPONSE = types.SimpleNamespace(header=types.SimpleNamespace(cluster_id=0xC1, member_id=1, revision=7))
SESSION.observe(RESPONSE)
BLOCKS = {"serializable": coppice.serializable, "leased": coppice.leased, "linearizable": coppice.linearizable,
          "bounded": lambda: coppice.bounded(1), "no session": coppice.without_session, "": coppice.record}
# What the caller of a generator sends while that is suspended in a block. The listener's default may be linearizable.
IN_DOUBT = dict.fromkeys(BLOCKS, "") | dict.fromkeys(("leased", "linearizable", "bounded"), "linearizable")


def read():
    """Returns the consistencies that a range sends, or "no session"."""
    request = types.SimpleNamespace(DESCRIPTOR=types.SimpleNamespace(name="RangeRequest"), serializable=False)
    scope = current_scope()
    prepared = Read(SESSION, request, terms_of((), scope.choice), scope)
    assert prepared.accept(RESPONSE, (("coppice-served-by", "1"),))
    words = [value for name, value in prepared.metadata if name == "coppice-consistency"]
    return " ".join(words + ["no session"] * (("coppice-min-revision", "0") in prepared.metadata))


async def read_later():
    await asyncio.sleep(0)
    return read()


def in_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


@contextlib.contextmanager
def wrapped(block):
    with block() as reads:
        yield reads


@contextlib.contextmanager
def delegated(block):
    yield from wrapped.__wrapped__(block)


@contextlib.contextmanager
def stacked(block):
    with contextlib.ExitStack() as stack:
        yield stack.enter_context(wrapped(block))


@contextlib.asynccontextmanager
async def async_wrapped(block):
    with block() as reads:
        await asyncio.sleep(0)
        yield reads


class Wrapper:
    def __init__(self, block):
        self.inner = block()

    def __enter__(self):
        return self.inner.__enter__()

    def __exit__(self, *error):
        return self.inner.__exit__(*error)


WRAPPERS = (lambda block: block(), wrapped, stacked, Wrapper)


def rows(block, wrapper=WRAPPERS[0]):
    with wrapper(block):
        while True:
            try:
                yield read()
            except KeyError:
                pass


def rows_by_helper(block):
    def enter(stack):
        stack.enter_context(block())
    with contextlib.ExitStack() as stack:
        enter(stack)
        while True:
            yield read()


def rows_by_delegation(block):
    with block():
        yield from iter(read, None)


async def async_rows(block):
    with block():
        while True:
            yield await read_later()


async def async_wrapped_rows(block):
    with contextlib.nullcontext():
        async with async_wrapped(block):
            while True:
                yield await read_later()


async def async_stacked_rows(block):
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(async_wrapped(block))
        while True:
            yield await read_later()


GENERATORS = (*(lambda block, wrapper=wrapper: rows(block, wrapper) for wrapper in WRAPPERS), rows_by_helper,
              rows_by_delegation)
ASYNC_GENERATORS = (async_rows, async_wrapped_rows, async_stacked_rows)


class Case(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        catcher = warnings.catch_warnings(record=True)
        self.warnings = catcher.__enter__()
        self.addCleanup(catcher.__exit__, None, None, None)
        warnings.simplefilter("always")

    def each(self, makers):
        return [(name, block, make) for name, block in BLOCKS.items() for make in makers]

    def tearDown(self):
        self.assertEqual([str(each.message) for each in self.warnings], [])


class BlocksInGenerators(Case):
    def test_the_block_applies_to_the_generator_and_weakens_no_read_of_its_caller(self):
        for name, block, make in self.each(GENERATORS):
            kept = make(block)
            for _ in range(2):
                self.assertEqual((next(kept), read()), (name, IN_DOUBT[name]), make)
            kept.close()
            self.assertEqual(read(), "")

    async def test_so_it_does_in_an_async_generator(self):
        for name, block, make in self.each(ASYNC_GENERATORS):
            kept = make(block)
            for _ in range(2):
                self.assertEqual((await anext(kept), read()), (name, IN_DOUBT[name]), make)
            await asyncio.create_task(kept.aclose())
            self.assertEqual(read(), "")

    async def test_a_break_weakens_no_read_of_the_caller_or_its_tasks(self):
        for make in ASYNC_GENERATORS:
            async for _ in make(coppice.serializable):
                break
            for _ in range(5):  # The event loop closes the generator meanwhile, in another task.
                self.assertEqual((read(), await asyncio.create_task(read_later())), ("", ""))

    async def test_a_task_is_never_weaker_than_its_creator_chose(self):
        async def spawn(block):
            with block():
                yield await asyncio.create_task(read_later())

        for outer, inner, expected in (("", "no session", ""), ("", "bounded", "linearizable"),
                                       ("leased", "serializable", "leased"),
                                       ("serializable", "linearizable", "serializable linearizable")):
            with BLOCKS[outer]():
                async for inside in spawn(BLOCKS[inner]):
                    self.assertEqual((inside, await asyncio.create_task(read_later())), (expected, expected))
                self.assertEqual(await asyncio.create_task(read_later()), outer)

    def test_a_late_close_restores_no_block_that_has_ended(self):
        with coppice.serializable():
            kept = rows(coppice.record)
            self.assertEqual(next(kept), "serializable")
        self.assertEqual(next(kept), "")
        with coppice.leased():
            kept.close()
            self.assertEqual(read(), "leased")
        self.assertEqual(read(), "")

    def test_the_innermost_block_holds_whichever_began_first(self):
        def nested():
            with coppice.linearizable():
                while True:
                    with coppice.leased():
                        inner = read()
                    yield inner, read()

        kept = nested()
        next(kept)
        with coppice.serializable():
            self.assertEqual((next(kept), read()), (("leased", "linearizable"), "serializable"))

    def test_another_thread_or_context_can_resume_and_close_it(self):
        for elsewhere in (in_thread, contextvars.Context().run, contextvars.copy_context().run):
            kept = rows(coppice.serializable)
            next(kept)
            self.assertEqual(elsewhere(lambda: (next(kept), read())), ("serializable", ""))
            elsewhere(kept.close)
            self.assertEqual(read(), "")

    def test_a_wrapper_does_not_adopt_a_generator_that_it_iterates(self):
        @contextlib.contextmanager
        def first_row():
            for row in rows(coppice.serializable):
                yield row
                break

        with first_row() as row:
            self.assertEqual((row, read()), ("serializable", ""))

    def test_nor_one_to_which_it_delegates(self):
        for name, block in BLOCKS.items():
            with delegated(block):
                self.assertEqual(read(), IN_DOUBT[name])
            self.assertEqual(read(), "")

    async def test_a_block_without_a_yield_weakens_no_task_either_and_leaves_the_caller_alone(self):
        async def pages(block, wrapper):
            for _ in range(2):
                with wrapper(block):
                    page = [await read_later(), *await asyncio.gather(read_later(), asyncio.to_thread(read))]
                yield page

        for name, block, wrapper in self.each(WRAPPERS):
            self.assertEqual([(page, read()) async for page in pages(block, wrapper)],
                             [([name, IN_DOUBT[name], IN_DOUBT[name]], "")] * 2)

    async def test_a_coroutine_that_a_generator_awaits_passes_its_block_to_tasks(self):
        async def page():
            with coppice.serializable():
                return await asyncio.gather(read_later(), asyncio.to_thread(read))

        async def pages():
            yield await page()

        self.assertEqual([each async for each in pages()], [["serializable"] * 2])

    async def test_the_callers_reads_are_not_recorded_and_ended_blocks_are_freed(self):
        async def recorder():
            with coppice.record() as reads:
                yield reads

        kept = recorder()
        reads = weakref.ref(await anext(kept))
        read()
        self.assertIsNone(reads().served)
        await asyncio.create_task(kept.aclose())
        await asyncio.sleep(0)
        with coppice.record():
            gc.collect()
        self.assertIsNone(reads())


class OtherBlocks(Case):
    async def test_tasks_and_threads_inherit_a_block_and_outlive_it(self):
        for name, block, wrapper in self.each(WRAPPERS):
            with wrapper(block) as reads:
                self.assertEqual((read(), await asyncio.to_thread(read)), (name, name), wrapper)
                task = asyncio.create_task(read_later())
            self.assertEqual((read(), await task), ("", name), wrapper)
            self.assertIsNotNone(reads.served)

    async def test_async_wrappers_and_exit_stacks_apply(self):
        async with async_wrapped(coppice.serializable):
            self.assertEqual(await asyncio.create_task(read_later()), "serializable")
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(async_wrapped(coppice.leased))
            tuple(stack.enter_context(block()) for block in [coppice.without_session])
            self.assertEqual(await asyncio.create_task(read_later()), "leased no session")
        self.assertEqual(read(), "")

    async def test_a_wrapper_is_exempt_before_and_after_its_yield(self):
        seen = []

        @contextlib.asynccontextmanager
        async def around():
            with coppice.serializable():
                seen.append(await asyncio.create_task(read_later()))
            yield
            with coppice.leased():
                seen.append(await asyncio.create_task(read_later()))

        async with around():
            seen.append(read())
        self.assertEqual(seen, ["serializable", "", "leased"])

    def test_a_pytest_fixture_covers_its_test(self):
        set_up = eval("lambda fixture: next(fixture)", {"__name__": "_pytest.fixtures"})
        for name, block, make in self.each(GENERATORS):
            fixture = make(block)
            set_up(fixture)
            self.assertEqual(read(), name, make)
            fixture.close()
            self.assertEqual(read(), "")

    def test_a_block_decorates_a_function(self):
        def generator():
            yield coppice.serializable()(lambda: asyncio.run(read_later()))()

        self.assertEqual(in_thread(lambda: (next(generator()), read())), ("serializable", ""))

    async def test_blocks_can_end_in_any_order_and_context(self):
        first, second = contextlib.ExitStack(), contextlib.ExitStack()
        first.enter_context(coppice.serializable())
        second.enter_context(coppice.without_session())
        first.close()
        self.assertEqual(read(), "no session")
        in_thread(second.close)
        self.assertEqual((read(), await asyncio.create_task(read_later())), ("", ""))


if __name__ == "__main__":
    unittest.main()
