"""Makes etcd3 and aetcd raise an error for a watch that the server cancels or refuses.

Both act only on a compaction revision. After any other cancellation, their watch would stay silent for good. Like
_attach.py, this file uses their private attributes.
"""

import logging
from typing import Any


def _error(kind: type[Exception], response: Any) -> Exception | None:
    if not response.canceled or response.compact_revision:
        return None
    verb = "refused" if response.created else "canceled"
    return kind(f"the server {verb} the watch: {response.cancel_reason or 'no reason given'}")


def raise_cancellations_in_etcd3(watcher: Any) -> None:
    from etcd3.exceptions import Etcd3Exception

    handle_others = watcher._handle_response

    def handle(response: Any) -> None:
        error = _error(Etcd3Exception, response)
        if not error:
            handle_others(response)
            return
        with watcher._lock:
            if response.created and watcher._new_watch:
                watcher._new_watch.err = error
                watcher._new_watch_cond.notify_all()
            # There is no callback if the program has canceled the watch itself.
            callback = None if response.created else watcher._callbacks.pop(response.watch_id, None)
        try:
            if callback:
                callback(error)
        except Exception:  # It must not end the thread that all watches share.
            logging.getLogger(__name__).exception("a watch's callback failed")

    watcher._handle_response = handle


def raise_cancellations_in_aetcd(watcher: Any) -> None:
    from aetcd.exceptions import ClientError

    handle_others = watcher._handle_response

    async def handle(response: Any) -> None:
        error = _error(ClientError, response)
        if not error:
            await handle_others(response)
            return
        async with watcher._lock:
            if response.created and watcher._new_callback:
                watcher._new_callback.error = error
                watcher._new_callback_ready.notify_all()
            callback = None if response.created else watcher._callbacks.pop(response.watch_id, None)
        if callback:
            await watcher._process_callback(callback, error)

    watcher._handle_response = handle
