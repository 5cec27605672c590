"""Writes that go on while a test disturbs the cluster."""

import collections
import contextlib
import threading

from support.auth_client import OK
from support.harness import eventually


@contextlib.contextmanager
def no_write_fails(*clients):
    def write(client):
        while not ended.wait(0.002):
            outcomes.append(client.status("Put", key=b"busy"))

    def progress():
        count = len(outcomes)
        eventually(lambda: len(outcomes) > count + 20)

    outcomes, ended = [], threading.Event()
    writers = [threading.Thread(target=write, args=(client,)) for client in clients for _ in range(4)]
    for writer in writers:
        writer.start()
    try:
        progress()
        yield
        progress()
    finally:
        ended.set()
        for writer in writers:
            writer.join()
    assert set(outcomes) == {OK}, collections.Counter(outcomes)
