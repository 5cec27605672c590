"""Lock clients that retry at another node, repeat calls and cancel them, while nodes hang and die."""

import concurrent.futures
import http.client
import random
import threading
import time

import harness  # noqa: F401  (extends sys.path)
from cluster import gateway
from process_faults import rounds
from rig import becomes_true
from scenario import Scenario

CONTENDERS = 3
LEASE_TTL_S = 3600  # no lease expires, so a key that is left behind stops the lock
PATIENCE_S = 2
STALL_MAX_S = 60


class Contender:
    """Contender takes turns at one lock through the JSON gateway. It cancels a call by closing its connection."""

    def __init__(self, addresses, rng, holding, stop):
        self.addresses, self.rng, self.holding, self.stop = addresses, rng, holding, stop
        self.turns, self.violations = 0, []

    def ask(self, method, request, timeout_s=PATIENCE_S):
        """Returns the response of a random node, or None."""
        try:
            reply = gateway.request(self.rng.choice(self.addresses), "/v3/" + method, request, timeout_s=timeout_s)
        except (OSError, http.client.HTTPException):
            return None
        return reply.json() if reply.status == 200 or "lease not found" in reply.text else None

    def ask_briefly(self, method, request):
        return self.ask(method, request, PATIENCE_S / 2 ** self.rng.randrange(12))

    def insist(self, ask, method, request):
        while (response := ask(method, request)) is None:
            if self.stop.wait(0.02):
                raise InterruptedError
        return response

    def create_revision(self, key):
        return [kv["create_revision"] for kv in self.insist(self.ask, "kv/range", {"key": key}).get("kvs", [])]

    def hold(self, key, request):
        if not self.holding.acquire(blocking=False):
            self.violations.append("a second holder")
            return
        try:
            created = self.create_revision(key)
            self.ask_briefly("lock/lock", request)
            time.sleep(self.rng.uniform(0, 0.1))
            if not created or self.create_revision(key) != created:
                self.violations.append("the holder lost its key")
        finally:
            self.holding.release()
        self.turns += 1

    def run(self):
        while not self.stop.is_set():
            lease = self.insist(self.ask, "lease/grant", {"TTL": LEASE_TTL_S})["ID"]
            request = {"name": gateway.b64("lock"), "lease": lease}
            while self.rng.random() > 0.05 and not self.stop.is_set():
                if locked := self.ask_briefly("lock/lock", request):
                    self.hold(locked["key"], request)
                    self.insist(self.ask_briefly, "lock/unlock", {"key": locked["key"]})
            self.insist(self.ask, "lease/revoke", {"ID": lease})


def contend(rig, until):
    addresses, holding, stop = [node.client for node in rig.cluster.nodes()], threading.Lock(), threading.Event()
    contenders = [Contender(addresses, random.Random(rig.rng.random()), holding, stop) for _ in range(CONTENDERS)]

    def turns():
        return sum(contender.turns for contender in contenders)

    with concurrent.futures.ThreadPoolExecutor(CONTENDERS) as pool:
        running = [pool.submit(contender.run) for contender in contenders]
        try:
            for number in rounds(rig, until):
                name, kills = rig.rng.choice(rig.names()), number % 3 == 2
                rig.did("killed" if kills else "paused", name)
                (rig.kill if kills else rig.pause)(name, rig.rng.uniform(0.3, 2))
                rig.back([name])
                goal = turns() + CONTENDERS
                rig.expect("the lock keeps moving", becomes_true(lambda goal=goal: turns() >= goal, STALL_MAX_S))
        finally:
            stop.set()
    errors = [each.exception() for each in running if not isinstance(each.exception(), (InterruptedError, type(None)))]
    violations = [violation for contender in contenders for violation in contender.violations]
    rig.say(f"{turns()} turns; violations: {violations[:5]}; errors: {errors}")
    rig.expect("the lock has one holder, who keeps its key", not violations and not errors)


SCENARIOS = [Scenario("locks", "clients retry, repeat and cancel Lock while nodes hang and die", contend,
                      shape=(3, 1, 2), seconds_min=15)]
