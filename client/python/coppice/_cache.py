"""The cache of a prefix as programs see it. It joins the core to the session, the clock and a driver."""

import dataclasses
import functools
import logging
import math
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Protocol

from ._core import Core
from ._effects import Change, Effect
from ._floors import Floor
from ._ranges import Prefix, decides_ownership, is_lock_key
from ._scope import LINEARIZABLE, Metadata, Scope, Served
from ._session import Session
from ._terms import Terms, terms_of

LOG = logging.getLogger("coppice")

Input = Callable[[Core, float], None]  # passes an outcome to the core, with the time

# The clock must count system sleep, or a resumed machine would take its old proof for a new one.
if sys.platform == "linux":
    clock = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "darwin":
    clock = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    clock = time.monotonic


class CacheError(Exception):
    """CacheError says why a cache is not loaded, or cannot renew its proof."""


@dataclasses.dataclass(frozen=True)
class CacheStats:
    """CacheStats describes a cache at one moment."""

    hits: int
    misses: int  # bounded and serializable reads within the prefix that went to the server
    lists: int  # how often the cache has begun to list its prefix
    age: float  # the proven staleness in seconds; math.inf while the cache has no proof
    bytes: int
    error: CacheError | None  # the last failure, until the next list or proof succeeds


@dataclasses.dataclass(frozen=True)
class Behind:
    """Behind asks a read to wait briefly for the watch, because the cache lacks only the session's floor.

    A miss for a list or an absent key raises the floor, so under steady writes each miss would cause the next.
    """

    floor: int
    patience: float  # in seconds


class Driver(Protocol):
    """Driver performs a cache's effects with one library."""

    def wake(self) -> None:
        """Causes a step soon. Any thread may call it."""

    def wait(self, timeout: float | None) -> Any:
        """Implements Cache.wait()."""

    def until(self, condition: Callable[[], bool], timeout: float | None) -> Any:
        """Waits for a condition, which it checks after each step, or for the timeout."""


class Cache:
    """Cache holds the keys of one prefix, and answers the bounded and serializable reads that it can prove.

    It calls with the client's login token. Neither library logs in again, so when the token expires, the cache empties
    itself and reports the error, and reads go to the server. It loads again after aetcd's close() and connect().
    Any thread may use it.
    """

    def __init__(self, rpc: Any, session: Session, prefix: bytes, max_age: float, limit: int,
                 make_driver: "Callable[[Cache], Driver]") -> None:
        self._prefix, self._session = Prefix(prefix), session
        self._lock = threading.Lock()  # guards the core and the counters
        self._core = Core(rpc, self._prefix, max_age, limit, random.Random())
        self._hits = self._misses = 0
        self._stalled_at = 0  # Reads do not wait again at the revision at which one has waited in vain.
        self._shown = 0, 0  # the cluster and the last change that the session has been told of
        self._identity: Metadata = ()  # the token with which the cache last called
        self._callbacks: dict[object, Callable[[Change], Any]] = {}
        self._driver = make_driver(self)
        self._floor = Floor(self._prefix, self._driver.wake)

    def wait(self, timeout: float | None = None) -> Any:
        """Waits until the cache is loaded and has a proof. With aetcd, await the result.

        Raises TimeoutError, with the cache's last error, after `timeout` seconds. Raises CacheError at once if the
        prefix exceeds the limit, the user may not read it, or the client closes. Unless closed, the cache keeps trying.
        """
        return self._driver.wait(timeout)

    def on_change(self, callback: Callable[[Change], Any]) -> Callable[[], None]:
        """Calls `callback` after each change has become readable, in order. Returns a function that stops that.

        It runs in the cache's own task or thread, so the cache ages while it runs. With aetcd, it may be async.
        The cache may have loaded before this call, so read the current values afterwards.
        """
        token = object()
        self._callbacks[token] = callback

        def stop() -> None:
            self._callbacks.pop(token, None)
        return stop

    def stats(self) -> CacheStats:
        with self._lock:
            core = self._core
            return CacheStats(self._hits, self._misses, core.lists, clock() - core.proven,
                              core.contents.bytes if core.contents else 0,
                              CacheError(core.error) if core.error else None)

    def _answer(self, request: Any, terms: Terms, scope: Scope, floor: int | None = None) -> Any:
        """Returns the response to a range, None if a server must answer, or Behind, unless its `floor` is given."""
        if terms.bound is None or not (terms.chosen or request.serializable):
            return None
        key, end = request.key, request.range_end
        if not self._prefix.covers(key, end) or (decides_ownership(request) if end else is_lock_key(key)):
            return None
        core, response = self._core, None
        with self._lock:
            age = clock() - core.proven
            if core.contents and age <= terms.bound and self._suits(terms, scope):
                needed = 0 if not scope.in_session else self._floor.revision if floor is None else floor
                if core.revision >= needed:
                    response = core.contents.answer(request, key, core.header)
                elif floor is not None:
                    self._stalled_at = core.revision
                elif core.patience() and core.revision != self._stalled_at:
                    return Behind(needed, core.patience())
            if response is None:
                self._misses += 1
                return None
            self._hits += 1
            member, shown = core.member, (core.cluster, core.last_change)
        if shown != self._shown:
            self._session._observe_cache(self._prefix, *shown)
            self._shown = shown
        if scope.recorders:
            scope.record(Served(member, "cache", age))
        return response

    def _suits(self, terms: Terms, scope: Scope) -> bool:
        core = self._core
        if self._floor.lost or core.revision < terms.min_revision or terms.identity != self._identity:
            return False
        if terms.clusters and terms.clusters != {core.cluster}:
            return False
        return not scope.in_session or self._session._admits(core.cluster)

    def _catch_up(self, behind: Behind, timeout: float | None) -> Any:
        """Waits for the watch, and leaves the server at least half of a read's timeout. With aetcd, await it."""
        return self._driver.until(lambda: self._core.revision >= behind.floor or not self._core.patience(),
                                  behind.patience if timeout is None else min(behind.patience, timeout / 2))

    # The rest is for the drivers.

    def _start(self) -> None:
        self._session._add_floor(self._floor)
        with self._lock:
            self._core.start(clock())

    def _stop(self) -> None:
        with self._lock:
            self._core.stop("the client is closed")
            self._floor.held = 0
        self._session._remove_floor(self._floor)

    def _step(self, outcome: Input | None) -> tuple[list[Effect], float]:
        """Returns the effects, and the time on clock() of the next step."""
        core, floor = self._core, self._floor
        with self._lock:
            now, error = clock(), core.error
            if floor.lost:
                floor.lost = False
                core.discard(now, "the cluster was replaced: a write had an older revision than the cache")
            if outcome:
                outcome(core, now)
            effects, floor.held = core.step(now, floor.revision), core.revision
            new_error, deadline = core.error if not error else "", core.deadline()
        if new_error:
            LOG.warning("the cache of %r: %s", self._prefix.text, new_error)
        return effects, deadline

    def _metadata(self, clients: Any, own: Metadata) -> Metadata:
        """Returns the metadata of a call: the client's without its consistency, and the call's own."""
        self._identity = terms_of(clients, LINEARIZABLE).identity
        return self._identity + own

    def _notifications(self, change: Change, convert: Callable[[Any], Any]) -> Iterator[Callable[[], Any]]:
        """Yields the calls that tell the program of a change. The session counts them as it does a watch's events."""
        for token, callback in self._callbacks.copy().items():
            if change.events and self._core.cluster:
                self._session._observe_cache(self._prefix, self._core.cluster, change.revision)
            if token in self._callbacks:
                yield functools.partial(callback, dataclasses.replace(change, events=(*map(convert, change.events),)))

    def _is_settled(self) -> bool:
        return self._core.proven > -math.inf or self._core.refused

    def _check_loaded(self) -> None:
        with self._lock:
            if self._core.proven == -math.inf:
                kind = CacheError if self._core.refused else TimeoutError
                raise kind(f"the cache of {self._prefix.text!r} is not loaded: {self._core.error or 'no answer yet'}")
