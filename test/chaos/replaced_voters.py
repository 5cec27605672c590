"""Checks H1: learners and proxies answer from a single history when all voters are wiped or rolled back."""

import base64
import contextlib
import dataclasses
import functools
import http.client
import itertools
import json
import shutil
import signal
import threading
from pathlib import Path

from rig import BACK_S, becomes_true
from scenario import Scenario
from cluster import ClusterError, gateway

ALL_KEYS = {"key": gateway.b64("h/"), "range_end": gateway.b64("h0")}
BROKEN = (OSError, http.client.HTTPException)
DOWN, PAUSED = "l2", "p2"  # during a replacement; l1, p1 and l3, which follows l1, run on


@dataclasses.dataclass
class History:
    keys: list  # in the order of their creation, which is also their sort order
    token: str = ""  # empty without authentication


def headers(token):
    return {"Authorization": token} if token else {}


def key_of(kv):
    return base64.b64decode(kv["key"]).decode()


class Watch(threading.Thread):
    """Watch collects the keys that one stream sees created, from the first revision on."""

    def __init__(self, address, token):
        super().__init__(daemon=True)
        self.address, self.token, self.keys, self.last_line = address, token, [], b""
        self.start()

    def run(self):
        request = {"create_request": {**ALL_KEYS, "start_revision": 1}}
        with contextlib.suppress(*BROKEN, ValueError), gateway.stream(
                self.address, "/v3/watch", request, headers(self.token), timeout_s=10 * BACK_S) as lines:
            for line in lines:
                self.last_line = line
                result = json.loads(line).get("result", {})
                self.keys += [key_of(e["kv"]) for e in result.get("events", []) if e["kv"]["version"] == "1"]
                if result.get("canceled"):
                    return


class Lister(threading.Thread):
    """Lister lists the keys at one node with the token of each history, until it is stopped."""

    def __init__(self, address, histories):
        super().__init__(daemon=True)
        self.address, self.histories, self.stopped = address, histories, threading.Event()
        self.answers = set()  # (keys, token, the oldest history that may answer)
        self.start()

    def run(self):
        while not self.stopped.wait(0.1):
            for history, serializable in itertools.product(list(self.histories), (True, False)):
                self._list(history.token, serializable)

    def _list(self, token, serializable):
        oldest = 0 if serializable else len(self.histories) - 1
        with contextlib.suppress(*BROKEN):
            reply = gateway.request(self.address, "/v3/kv/range", {**ALL_KEYS, "serializable": serializable},
                                    headers(token), timeout_s=1)
            if reply.status == 200:
                self.answers.add((tuple(map(key_of, reply.json().get("kvs", []))), token, oldest))

    def follows(self):
        newest = self.histories[-1]
        return (tuple(newest.keys), newest.token, len(self.histories) - 1) in self.answers


def call_voter(rig, method, body, token=""):
    """Repeats an idempotent call until it has taken effect."""
    replies = []

    def done():
        replies.append(gateway.request(rig.cluster.node("v1").client, "/v3/" + method, body, headers(token)))
        return replies[-1].status == 200 or "already exists" in replies[-1].text

    if not becomes_true(done):
        raise ClusterError(f"{method}: {replies[-1].text}")
    return replies[-1].json()


def enable_auth(rig, password):
    login = {"name": "root", "password": password}
    call_voter(rig, "auth/user/add", login)
    call_voter(rig, "auth/user/grant", {"user": "root", "role": "root"})
    call_voter(rig, "auth/enable", {})
    return call_voter(rig, "auth/authenticate", login)["token"]


def write(rig, histories, count):
    history = histories[-1]
    for _ in range(count):
        history.keys.append(f"h/{len(histories)}/{len(history.keys):04}")
        call_voter(rig, "kv/put", {"key": gateway.b64(history.keys[-1])}, history.token)


@contextlib.contextmanager
def voters_down(rig):
    """Yields the voters' data directories."""
    voters = rig.names("voter")
    for name in voters:
        rig.cluster.kill(name)
    yield [Path(rig.folder, name) for name in voters]
    for name in voters:
        rig.cluster.start(name)
    rig.back(voters)


def replace(rig, histories, imaged_keys):
    """Begins a history with a new password, from the image if there is one."""
    rig.cluster.kill(DOWN)
    rig.cluster.signal(PAUSED, signal.SIGSTOP)
    with voters_down(rig) as folders:
        for folder in folders:
            shutil.rmtree(folder)
            if imaged_keys:
                shutil.copytree(folder.with_suffix(".image"), folder)
        histories.append(History(list(imaged_keys)))
    rig.did("rolled back all voters" if imaged_keys else "wiped all voters")
    histories[-1].token = enable_auth(rig, f"password {len(histories)}")
    # A longer log makes the survivors seem merely behind.
    write(rig, histories, len(histories[-2].keys) + 30)
    rig.cluster.start(DOWN)
    rig.cluster.signal(PAUSED, signal.SIGCONT)


def await_followers(rig, histories, listers, watches):
    """Expects every survivor to serve the newest history, and adds watches with each history's token."""
    newest = histories[-1]
    rig.expect("every survivor follows", becomes_true(lambda: all(lister.follows() for lister in listers)))
    rig.expect("old watches end", becomes_true(lambda: not any(watch.is_alive() for watch in watches)))
    killed = rig.cluster.node(DOWN).client
    rig.expect("old watches are told of the replacement",
               all(b"was replaced" in watch.last_line for watch in watches if watch.keys and watch.address != killed))
    watches += [Watch(lister.address, history.token) for history in histories for lister in listers]
    rig.expect("new watches get the new events",
               becomes_true(lambda: all(watch.keys == newest.keys for watch in watches[-len(listers):])))


def judge(rig, histories, kind, answers):
    mixed, leaked = [], []
    for keys, token, oldest in answers:
        sources = [history for history in histories if history.keys[:len(keys)] == list(keys)]
        if not any(history in sources for history in histories[oldest:]):
            mixed.append(keys)
        # Every history that has a password enables it before its first write.
        if not set(keys) <= {key for history in histories if history.token in ("", token) for key in history.keys}:
            leaked.append(keys)
    for keys in mixed[:1] + leaked[:1]:
        rig.say(f"a wrong {kind}: {' '.join(keys)}")
    rig.expect(f"H1: every {kind} comes from one history, and no outdated one", not mixed)
    rig.expect(f"H1: no {kind} shows new keys to an old token or an anonymous client", not leaked)


def replace_twice(rig, rolls_back):
    """The first history has no authentication, and the other two have different passwords."""
    histories, watches, imaged_keys = [History([])], [], []
    if rolls_back:
        write(rig, histories, 5)
        imaged_keys = list(histories[0].keys)
        with voters_down(rig) as folders:
            for folder in folders:
                shutil.copytree(folder, folder.with_suffix(".image"))
    write(rig, histories, 20)
    listers = [Lister(node.client, histories) for node in rig.cluster.nodes() if node.role != "voter"]
    try:
        await_followers(rig, histories, listers, watches)
        for _ in range(2):
            replace(rig, histories, imaged_keys)
            await_followers(rig, histories, listers, watches)
    finally:
        for lister in listers:
            lister.stopped.set()
    for lister in listers:
        lister.join()
    judge(rig, histories, "list", [answer for lister in listers for answer in lister.answers])
    judge(rig, histories, "watch", [(watch.keys, watch.token, 0) for watch in watches])
    call_voter(rig, "auth/disable", {}, histories[-1].token)
    becomes_true(lambda: all(rig.ctl(lister.address, "get", "k").returncode == 0 for lister in listers))


def prepare(rig):
    secret = Path(rig.cluster.peer_secret_path)
    secret.touch(0o600)
    secret.write_text(rig.rng.randbytes(24).hex(), encoding="utf-8")
    for role in ("voter", "learner", "proxy"):
        rig.cluster.config["extra"].setdefault(role, []).append(f"--peer-secret-file={secret}")
    rig.cluster.relays["l3"] = "l1"


def replacement(name, what, rolls_back):
    return Scenario(name, f"all voters are {what}, while learners and proxies survive", lambda rig, until: None,
                    shape=(3, 3, 2), targets="lp", prepare=prepare,
                    before_load=functools.partial(replace_twice, rolls_back=rolls_back))


SCENARIOS = [
    replacement("voters-wipe", "wiped", rolls_back=False),
    replacement("voters-rollback", "rolled back to a disk image", rolls_back=True),
]
