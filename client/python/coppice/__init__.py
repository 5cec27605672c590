"""Adds Coppice's read consistencies and sessions to the etcd clients aetcd and etcd3.

    client = coppice.attach(aetcd.Client("localhost", 2379))
    with coppice.bounded(0.5) as reads:
        await client.get(b"colour")
    print(reads.served)

A `with` block applies to the attached clients' reads in its thread or task, and in tasks that it creates. A block in
a generator applies to that generator's own reads, and never weakens those of its caller or of new tasks.
Outside any block, the listener's default applies. etcd serves all four consistencies as linearizable, except for
a read in serializable() that also passes serializable=True.
"""

from ._attach import attach, cache_of
from ._blocks import bounded, leased, linearizable, record, serializable, without_session
from ._cache import Cache, CacheError, CacheStats
from ._effects import Change
from ._scope import Reads, Served
from ._session import Session, SessionError
from ._stamps import revision_at

__all__ = ["Cache", "CacheError", "CacheStats", "Change", "Reads", "Served", "Session", "SessionError", "attach",
           "bounded", "cache_of", "leased", "linearizable", "record", "revision_at", "serializable", "without_session"]
