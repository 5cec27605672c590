"""Hostile clients of watches: as many watchers as a stream may have, and questions about all of them."""

import time

import harness  # noqa: F401  (extends sys.path)
from hostile import unharmed
from scenario import Scenario
from support import http2

WATCH = b"/etcdserverpb.Watch/Watch"
WATCHERS = 100_000
PROGRESS = 20_000
BATCH = 5000  # watchers created at a time
LAST_ID = 1 << 40  # and above: of watches that show that all before was answered
PROGRESS_REQUEST = http2.message(http2.field(3, b""))


def create(key, watch_id=0):
    wanted = b"\x38" + varint(watch_id) if watch_id else b""
    return http2.message(http2.field(1, http2.field(1, key) + wanted))


def varint(number):
    out = b""
    while number >= 128:
        out += bytes([number % 128 + 128])
        number //= 128
    return out + bytes([number])


class WatchStream:
    """One Watch call on its own connection, whose answers are taken, or never."""

    def __init__(self, address, reads):
        self.caller = http2.Caller(address, window=1 << 30 if reads else 65535)
        self.caller.open(1, WATCH)
        self.caller.listen(1)
        self.asked = 0

    def send(self, messages, timeout_s=10):
        """As much as the other end takes in time."""
        data, until = memoryview(b"".join(messages)), time.monotonic() + timeout_s
        while data and time.monotonic() < until:
            data = data[self.caller.data(1, data):]
            self.caller.listen(0.1 if data else 0)

    def ask(self, messages, timeout_s=10):
        """Sends them and a create behind them; whether that was answered."""
        self.asked += 1
        last = varint(LAST_ID + self.asked)
        self.send([*messages, create(b"last", LAST_ID + self.asked)])
        until = time.monotonic() + timeout_s
        while last not in self.caller.tail and time.monotonic() < until:
            self.caller.listen(0.1)
        return last in self.caller.tail


def many_watchers(rig, until, reads=True):
    del until  # once at each tier
    targets = (rig.leader(), rig.names("learner")[0], rig.names("proxy")[0])
    how = "" if reads else ", nothing read"
    for name in targets:
        what = f"{WATCHERS} watchers, {PROGRESS} progress requests{how}: {name}"
        with unharmed(rig, what):
            stream = WatchStream(rig.cluster.node(name).client, reads)
            creates = [create(b"w%x" % i) for i in range(WATCHERS)]
            if reads:
                answered = all(stream.ask(creates[at:at + BATCH])
                               for at in range(0, WATCHERS, BATCH))
                rig.expect(f"{what}: all are created", answered)
                rig.expect(f"{what}: all is answered", stream.ask([PROGRESS_REQUEST] * PROGRESS))
            else:
                stream.send(creates + [PROGRESS_REQUEST] * PROGRESS, timeout_s=3)
                time.sleep(1)
            stream.caller.close()


SCENARIOS = [
    Scenario("hostile-watchers", "100,000 watchers and 20,000 progress requests on one stream",
             many_watchers, targets="vlp"),
    Scenario("hostile-unread-watchers", "the same from a client that reads no answer",
             lambda rig, until: many_watchers(rig, until, reads=False), targets="vlp"),
]
