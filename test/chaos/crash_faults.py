"""Checks S3: a voter or learner never serves a revision below one that it has served, even after a crash."""

import http.client

from process_faults import rounds
from rig import becomes_true
from scenario import Scenario
from cluster import gateway


def first_revision(rig, name):
    """Returns the revision of the node's first successful serializable read, or 0 if there is none."""
    found = [0]

    def read():
        try:
            reply = gateway.request(rig.cluster.node(name).client, "/v3/kv/range",
                                    {"key": gateway.b64("k"), "serializable": True})
        except (OSError, http.client.HTTPException):
            return False
        if reply.status == 200:
            found[0] = int(reply.json()["header"]["revision"])
        return reply.status == 200

    becomes_true(read, every_s=0.002)
    return found[0]


def crash_stores(rig, until):
    """Kills all stores under load. One voter and the learners then have to recover without a quorum."""
    for _ in rounds(rig, until):
        voter, learners = rig.rng.choice(rig.names("voter")), rig.names("learner")
        served = {name: first_revision(rig, name) for name in learners}
        for name in learners:
            rig.cluster.kill(name)
        # A linearizable read gives this voter all that the learners had.
        becomes_true(lambda: rig.ctl(rig.cluster.node(voter).client, "get", "k").returncode == 0)
        served[voter] = first_revision(rig, voter)
        for name in rig.names("voter"):
            rig.cluster.kill(name)
        rig.did("killed all stores", f"at {served}")
        for name in (voter, *learners):
            rig.cluster.start(name)
            rig.expect(f"S3: {name} returns to revision {served[name]}", first_revision(rig, name) >= served[name] > 0)
        rig.heal()


SCENARIOS = [
    Scenario("kill-served", "SIGKILL of all stores, which return to their revisions without a quorum", crash_stores,
             shape=(3, 2, 1), short=True),
]
