"""Runs a cache in threads, for an etcd3 client."""

import queue
import threading
from collections.abc import Callable
from typing import Any

from ._cache import LOG, Cache, Input
from ._driving import INBOX_MAX, OUTBOX_MAX, answered, delay_until, ended, failed, history_in, received
from ._effects import Call, Change, Close, Open, Send


class ThreadDriver:
    """ThreadDriver runs a cache until the close() of an etcd3 client."""

    def __init__(self, client: Any, rpc: Any, cache: Cache) -> None:
        self._client, self._cache = client, cache
        self._kv, self._watch = rpc.KVStub(client.channel), rpc.WatchStub(client.channel)
        self._inbox: queue.SimpleQueue[tuple[Input | None, threading.Semaphore | None]] = queue.SimpleQueue()
        self._stepped = threading.Condition()
        self._stopping = self._has_opened = False
        self._main = threading.Thread(target=self._run, name="coppice-cache", daemon=True)
        self._call: Any = None
        self._stream: Any = None

    def start(self) -> None:
        self._cache._start()
        self._main.start()

    def stop(self) -> None:
        self._stopping = True
        self.wake()
        if threading.current_thread() is not self._main:  # A callback may close.
            self._main.join()

    def wake(self) -> None:
        if self._inbox.empty():
            self._inbox.put((None, None))

    def wait(self, timeout: float | None) -> None:
        self.until(self._cache._is_settled, timeout)
        self._cache._check_loaded()

    def until(self, condition: Callable[[], bool], timeout: float | None) -> None:
        with self._stepped:
            self._stepped.wait_for(condition, timeout)

    def _run(self) -> None:
        try:
            outcome = None
            while not self._stopping:
                effects, deadline = self._cache._step(outcome)
                self._announce()
                for effect in sorted(effects, key=lambda each: isinstance(each, Change)):
                    if not self._stopping:
                        self._perform(effect)
                outcome = self._next(deadline)
        finally:
            self._cache._stop()
            self._announce()
            self._close()

    def _announce(self) -> None:
        with self._stepped:
            self._stepped.notify_all()

    def _next(self, deadline: float) -> Input | None:
        try:
            outcome, credit = self._inbox.get(timeout=delay_until(deadline))
        except queue.Empty:
            return None
        if credit:
            credit.release()
        return outcome

    def _perform(self, effect: Open | Send | Call | Close | Change) -> None:
        if isinstance(effect, Open):
            self._open(effect)
        elif isinstance(effect, Call):
            self._begin_call(effect)
        elif isinstance(effect, Close):
            self._close()
        elif isinstance(effect, Change):
            self._notify(effect)
        elif self._stream and self._outbox.qsize() < OUTBOX_MAX:
            self._outbox.put(effect.request)

    def _options(self, effect: Open | Call) -> dict[str, Any]:
        return {"metadata": self._cache._metadata(self._client.metadata, effect.metadata),
                "credentials": self._client.call_credentials}

    def _notify(self, change: Change) -> None:
        from etcd3.events import new_event

        for notify in self._cache._notifications(change, new_event):
            try:
                notify()
            except Exception:
                LOG.exception("a cache's callback failed")

    def _begin_call(self, effect: Call) -> None:
        def finish(call: Any) -> None:
            if not call.cancelled():
                error = call.exception()
                self._inbox.put((failed(effect, error) if error else answered(effect, call.result()), None))

        try:
            self._call = self._kv.Range.future(effect.request, timeout=effect.timeout, **self._options(effect))
            self._call.add_done_callback(finish)
        except Exception as error:
            self._inbox.put((failed(effect, error), None))

    def _open(self, effect: Open) -> None:
        self._outbox: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._outbox.put(effect.request)
        # Unless a call waits, gRPC's blocking channel takes about 15 s to reconnect. The first failure names the cause.
        waits, self._has_opened = self._has_opened, True
        try:
            self._stream = self._watch.Watch(iter(self._outbox.get, None), wait_for_ready=waits,
                                             **self._options(effect))
        except Exception as error:
            self._inbox.put((ended(effect, error), None))
            return
        self._credit = threading.Semaphore(INBOX_MAX)
        self._reader = threading.Thread(target=self._follow, args=(effect, self._stream, self._credit),
                                        name="coppice-cache-watch", daemon=True)
        self._reader.start()

    def _follow(self, effect: Open, stream: Any, credit: threading.Semaphore) -> None:
        try:
            history = history_in(stream.initial_metadata())
            for response in stream:
                credit.acquire()
                self._inbox.put((received(effect, response, history), credit))
            outcome = ended(effect, None)
        except Exception as error:
            outcome = ended(effect, error)
        self._inbox.put((outcome, None))

    def _close(self) -> None:
        if self._call:
            self._call.cancel()
        if self._stream:
            self._stream.cancel()
            self._outbox.put(None)
            self._credit.release(INBOX_MAX)
            self._reader.join()
        self._call = self._stream = None
