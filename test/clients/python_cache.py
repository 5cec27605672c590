"""Runs the commands of test/e2e/clients/caches.py through a cache of client/python.

  python_cache.py aetcd|etcd3 ENDPOINTS PREFIX MAX_AGE_MS LIMIT_BYTES [USER PASSWORD]

Each line of input gives one line of JSON. Only the first endpoint is used.
"""

import asyncio
import importlib
import inspect
import json
import math
import os
import sys
from datetime import timedelta
from unittest import mock

import coppice
from coppice._thread_driver import ThreadDriver

library = importlib.import_module(sys.argv[1])
AETCD = library.__name__ == "aetcd"
rpc = library.rpc if AETCD else library.etcdrpc
TIMEOUT_S = 2
# By default, gRPC waits for up to two minutes between attempts to connect.
OPTIONS = {"grpc.initial_reconnect_backoff_ms": 100, "grpc.max_reconnect_backoff_ms": 500}


async def done(result):
    return await result if inspect.isawaitable(result) else result


def create(address, user=None, password=None):
    host, port = address.rsplit(":", 1)
    if AETCD:
        return library.Client(host, int(port), user, password, timeout=TIMEOUT_S, options=OPTIONS)
    client = library.client(host, int(port), timeout=TIMEOUT_S, user=user, password=password,
                            grpc_options=list(OPTIONS.items()))
    client.call_credentials = None  # They need TLS, and the token is in the metadata too.
    return client


def milliseconds(seconds):
    return None if seconds == math.inf else seconds * 1000


class Shell:
    def __init__(self, client, cache=None, other=None):
        self.client, self.cache, self.other_shell, self.seen = client, cache, other, []
        if cache:
            cache.on_change(self.seen.append)

    async def run(self, command, *words):
        return await getattr(self, "do_" + command)(*words)

    async def call(self, stub, method, request, *metadata):
        """The libraries' own methods hide the header of some responses."""
        if AETCD:
            await self.client.connect()
        return await done(getattr(getattr(self.client, stub), method)(
            request, timeout=TIMEOUT_S, metadata=(*(self.client.metadata or ()), *metadata)))

    async def read(self, key, mode, minimum=None, **options):
        block = coppice.bounded(timedelta(milliseconds=int(mode))) if mode.isdigit() else getattr(coppice, mode)()
        with block as reads:
            response = await self.call("kvstub", "Range", rpc.RangeRequest(key=key.encode(), **options),
                                       *([("coppice-min-revision", minimum)] if minimum else []))
        return {"kvs": {kv.key.decode(): kv.value.decode() for kv in response.kvs}, "count": response.count,
                "revision": response.header.revision, "served": reads.served.consistency or "",
                "staleness_ms": milliseconds(reads.served.staleness)}

    async def write(self, stub, method, request):
        return {"revision": (await self.call(stub, method, request)).header.revision}

    async def do_wait(self):
        await done(self.cache.wait(TIMEOUT_S))
        return {}

    async def do_stats(self):
        stats = self.cache.stats()
        return {"hits": stats.hits, "misses": stats.misses, "lists": stats.lists, "age_ms": milliseconds(stats.age),
                "bytes": stats.bytes, "cache_error": str(stats.error or "")}

    async def do_get(self, key, mode, minimum=None):
        return await self.read(key, mode, minimum)

    async def do_list(self, prefix, mode, **options):
        return await self.read(prefix, mode, range_end=(prefix[:-1] + chr(ord(prefix[-1]) + 1)).encode(), **options)

    async def do_count(self, prefix, mode):
        return await self.do_list(prefix, mode, count_only=True)

    async def do_put(self, key, value, lease=0):
        return await self.write("kvstub", "Put", rpc.PutRequest(key=key.encode(), value=value.encode(),
                                                                lease=int(lease)))

    async def do_del(self, key):
        return await self.write("kvstub", "DeleteRange", rpc.DeleteRangeRequest(key=key.encode()))

    async def do_grant(self, ttl):
        return {"lease": str((await done(self.client.lease(int(ttl)))).id)}

    async def do_revoke(self, lease):
        return await self.write("leasestub", "LeaseRevoke", rpc.LeaseRevokeRequest(ID=int(lease)))

    async def do_keepalive(self, lease):
        renewed = await done(self.client.refresh_lease(int(lease)))
        return {"revision": (renewed if AETCD else list(renewed)[0]).header.revision}

    async def do_changes(self):
        changes = [self.seen.pop(0) for _ in range(len(self.seen))]
        return {"changes": [{"revision": change.revision, "reloaded": change.reloaded,
                             "keys": [(event.kv if AETCD else event).key.decode() for event in change.events]}
                            for change in changes]}

    async def do_other(self, *words):
        return await self.other_shell.run(*words)


async def main(endpoints, prefix, max_age_ms, limit, *login):
    session, address = coppice.Session(), endpoints.split(",")[0]
    other = coppice.attach(create(address, *login), session)
    # etcd3's cache starts at once, and could load before the shell has registered for its changes.
    with mock.patch.object(ThreadDriver, "start"):
        client = coppice.attach(create(address, *login), session, cache={prefix: int(max_age_ms) / 1000},
                                cache_limit=int(limit))
    shell = Shell(client, coppice.cache_of(client, prefix), Shell(other))
    await done(client.connect() if AETCD else shell.cache._driver.start())
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            reply = await shell.run(*line.split())
        except Exception as error:
            reply = {"error": error.details() if hasattr(error, "details") else f"{type(error).__name__}: {error}"}
        print(json.dumps(reply), flush=True)
    for each in (client, other):
        await done(each.close())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[2:]))
    os._exit(0)  # grpcio's daemon threads can crash the interpreter while it is being torn down
