"""Sends a read until its session accepts the response."""

import time
from typing import Any

from ._session import Read


def time_left(timeout: float | None, begun: float) -> float | None:
    return None if timeout is None else timeout - (time.monotonic() - begun)


def send(method: Any, read: Read, timeout: float | None, options: dict[str, Any]) -> Any:
    begun = time.monotonic()
    while True:
        try:
            response, call = method.with_call(read.request, timeout=time_left(timeout, begun), metadata=read.metadata,
                                              **options)
        except Exception as error:
            if read.follow(error):
                continue
            raise
        if read.accept(response, tuple(call.trailing_metadata() or ()) if read.needs_trailers else ()):
            return response


async def send_async(method: Any, read: Read, timeout: float | None, options: dict[str, Any]) -> Any:
    begun = time.monotonic()
    while True:
        call = method(read.request, timeout=time_left(timeout, begun), metadata=read.metadata, **options)
        try:
            response = await call
        except Exception as error:
            if read.follow(error):
                continue
            raise
        if read.accept(response, tuple(await call.trailing_metadata() or ()) if read.needs_trailers else ()):
            return response
