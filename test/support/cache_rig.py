"""A cluster, the cache programs of all languages in front of it, and the checks that their reads must pass."""

import contextlib
import shutil
import time

from support import cache_shells, harness, stubs
from support.auth_client import Client, Refused
from support.auth_cluster import NodeChannel
from support.front import Front

PREFIX = "/c/"
KEY = PREFIX + "k"
MAX_AGE_MS = 300
TIGHT_MS = 500  # a bound that a fault soon breaks
LOOSE_MS = 600_000  # a bound that holds however busy the machine is


def is_hit(answer):
    return answer.get("served") == "cache"


def hit(shell, line):
    answer = shell(line)
    assert is_hit(answer), f"`{line}` missed: {answer}; {shell('stats')}"
    return answer


def miss(shell, line):
    answer = shell(line)
    assert not is_hit(answer), f"`{line}` came from the cache: {answer}"
    return answer


class Rig:
    """Rig changes a cluster's keys at v1, and remembers what it wrote under PREFIX."""

    def __init__(self, cluster, network, commands, stack):
        self.cluster, self.network, self._commands, self._stack = cluster, network, commands, stack
        self.front = self._shells = None
        self.contents = {}
        self._replaced_at = {}  # for each former value of KEY, or None, a time by which it had been replaced
        channel = NodeChannel(lambda: stubs.channel(cluster.node("v1").client), lambda: cluster.pid("v1"))
        self.root = Client(stack.enter_context(contextlib.closing(channel)))

    def start(self, at=None, limit_bytes=1 << 20, login=(), loads=True):
        """Starts the programs behind a Front that leads to the node `at`, by default the cluster's last."""
        self.front = Front(self.cluster.node(at or self.cluster.config["names"][-1]).client)
        self._stack.callback(self.front.close)
        self.put(KEY, "first")
        self._shells = self._stack.enter_context(
            cache_shells.started(self._commands, self.front.address, PREFIX, MAX_AGE_MS, limit_bytes, *login))
        if loads:
            self.each(lambda shell: shell.until("wait", lambda answer: answer == {}))
            self.await_caches()

    def each(self, step):
        self._shells.each(step)

    def _change(self, rpc, **request):
        """Repeats a request through an election. Returns its revision."""
        def attempt():
            with contextlib.suppress(Refused):
                return int(self.root.call(rpc, **request)["header"]["revision"])
        return harness.eventually(attempt)

    def put(self, key, value):
        revision = self._change("Put", key=key.encode(), value=value.encode())
        for former in (None, self.contents.get(key)) if key == KEY else ():
            self._replaced_at.setdefault(former, time.monotonic())
        if key.startswith(PREFIX):
            self.contents[key] = value
        return revision

    def put_together(self, values):
        self.contents |= values
        return self._change("Txn", success=[{"request_put": {"key": key.encode(), "value": value.encode()}}
                                            for key, value in values.items()])

    def delete(self, key):
        del self.contents[key]
        return self._change("DeleteRange", key=key.encode())

    def replace_data(self, prepare=lambda folder: None):
        """Restarts v1 with the same flags, and an empty data directory that prepare(folder) may fill."""
        self.cluster.kill("v1")
        shutil.rmtree(f"{self.cluster.folder}/v1")
        prepare(f"{self.cluster.folder}/v1")
        self.cluster.start("v1")
        self.cluster.wait_ready(["v1"])
        self._replaced_at = {self.contents[KEY]: time.monotonic()}
        self.contents = {}

    def await_caches(self, timeout_s=harness.WAIT_S):
        """Waits until each cache serves exactly what was written, with a recent proof."""
        def has_the_contents(shell):
            shell.until(f"list {PREFIX} {4 * TIGHT_MS}",
                        lambda answer: is_hit(answer) and answer["kvs"] == self.contents, timeout_s)
        self.each(has_the_contents)

    def check_age(self, answer, began, bound_ms):
        """Checks a bounded read of KEY that began no earlier than `began`. An error is no wrong answer."""
        if "error" in answer:
            return
        age_ms = 1000 * (began - self._replaced_at.get(answer["kvs"].get(KEY), began))
        assert age_ms <= bound_ms, f"{age_ms:.0f} ms old, bound {bound_ms}: {answer}"
        if is_hit(answer):
            assert age_ms - 1 <= answer["staleness_ms"] <= bound_ms, f"{age_ms:.0f} ms old, bound {bound_ms}: {answer}"

    def check_bounds(self, extra_s=0):
        """Reads KEY until a cache that had missed its last change would have broken the bound for a whole proof."""
        end = max(self._replaced_at.values()) + (TIGHT_MS + MAX_AGE_MS) / 1000 + extra_s

        def keeps_the_bound(shell):
            began = 0
            while began < end:
                began = time.monotonic()
                self.check_age(shell.attempt(f"get {KEY} {TIGHT_MS}"), began, TIGHT_MS)
                time.sleep(0.01)
        self.each(keeps_the_bound)
