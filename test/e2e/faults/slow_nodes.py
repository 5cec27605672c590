#!/usr/bin/python3
"""A node that applies too slowly is unready and live, and its lag shows. A delay that all voters share makes none
unready. The argument `long` runs the cases that CI leaves out."""

import contextlib
import statistics
import subprocess
import sys
import time

import harness
from harness import coppicectl, eventually, http_get
from cluster import gateway
from cluster.gateway import b64
from support.failpoints import arm, start_all
from support.relayed import relayed

SLOW = "worker.apply delay=1000"  # for each batch of up to 512 entries
SLOW_LEADER = "worker.apply delay=400"
BURST = "--connections=32 --streams=500"
REASON = "applies entries too slowly"
READ_CHECKS = ("/readyz", "/readyz/linearizable_read", "/health")
PATIENCE_S = 60


@contextlib.contextmanager
def running(voters, learners):
    """Puts are applied on their own thread, so `worker.apply` delays them and not Raft. `apply.before` would also
    block the core loop, which applies entries such as a node's registration."""
    extra = dict.fromkeys(("voter", "learner"), ["--write-pipeline=always"])
    with harness.coppice(voters, learners, 1, extra, started=["p1"], ready=False) as cluster:
        start_all(cluster)
        try:
            yield cluster
        finally:
            for name in cluster.config["names"]:
                arm(cluster, name, "")


def puts(cluster, name, options):
    return [harness.LOADGEN, "run", "put", f"--target={cluster.node(name).client}", "--keys=100", *options.split()]


def write(cluster, name, options):
    subprocess.run(puts(cluster, name, options), capture_output=True, timeout=90, check=True)


@contextlib.contextmanager
def writing(cluster, name, options):
    """Puts until the block ends. Some may time out."""
    command = puts(cluster, name, options + " --warmup=0s --duration=300s")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def status(cluster, name):
    return gateway.request(cluster.node(name).client, "/v3/maintenance/status", {}).json()


def applied(cluster, name):
    return int(status(cluster, name)["raftAppliedIndex"])


def check(cluster, name, path="/readyz"):
    return http_get(cluster.node(name).metrics, path)


def lags_in_table(cluster, asked):
    nodes = coppicectl.json(cluster.node(asked).client, "cluster")["nodes"]
    return {node["name"]: node["lag_entries"] for node in nodes}


def lags_on_page(cluster, asked):
    report = gateway.request(cluster.node(asked).metrics, "/ui/data", {}).json()
    return {node["name"]: node.get("lag", 0) for node in report["nodes"]}


def assert_lag_shows(cluster, asked, leader, lagging):
    """No writes are going on, so the distance only shrinks."""
    for lags_of in (lags_in_table, lags_on_page):
        for _ in range(5):  # A report is cached for a moment, and the first one may lack some nodes.
            lags = lags_of(cluster, asked)
            distances = {name: applied(cluster, leader) - applied(cluster, name) for name in lagging}
            if all(lag >= distances[name] > 0 if name in lagging else lag == 0 for name, lag in lags.items()):
                break
            time.sleep(0.9)
        else:
            raise AssertionError(f"{lags_of.__name__} of {asked}: {lags}, but the distances are {distances}")


def await_unready_and_live(cluster, name):
    def says_why(path):
        code, body = check(cluster, name, path)
        return code == 503 and REASON in body

    eventually(lambda: all(map(says_why, READ_CHECKS)), PATIENCE_S)
    assert check(cluster, name, "/livez")[0] == check(cluster, name, "/health?serializable=true")[0] == 200
    assert cluster.scrape(name).sum("coppice_ready") == 0


def fall_behind(cluster):
    """Gives a follower and the learner a backlog of over a minute. Returns the leader and that follower."""
    leader, slow = harness.leader(cluster), harness.follower(cluster)
    for name in (slow, "l1"):
        arm(cluster, name, SLOW)
    eventually(lambda: gateway.call(cluster.node(leader).client, "kv/put", {"key": b64("k")})
               and all("failpoint worker.apply" in cluster.log_text(name) for name in (slow, "l1")))
    with writing(cluster, leader, "--connections=2 --streams=200"):
        eventually(lambda: applied(cluster, leader) > 40000, PATIENCE_S)
    return leader, slow


def await_reason_in_status(cluster, name):
    """The I/O loop that answers learns of a change just after the health checks."""
    eventually(lambda: REASON in str(status(cluster, name).get("errors")))


def a_slow_follower_and_learner_are_unready_and_show_their_lag(cluster):
    leader, slow = fall_behind(cluster)
    for asked in (leader, "p1"):
        assert_lag_shows(cluster, asked, leader, (slow, "l1"))
    for name in (slow, "l1"):
        await_unready_and_live(cluster, name)
    await_reason_in_status(cluster, slow)
    own = status(cluster, slow)
    assert int(own["raftIndex"]) >= int(own["raftAppliedIndex"]), own
    assert check(cluster, slow, "/readyz/serving")[0] == 200
    cluster.wait_ready(set(cluster.config["names"]) - {slow, "l1"})
    assert coppicectl(cluster.node("p1").client, "get", "k").startswith("k")
    for name in (slow, "l1"):
        arm(cluster, name, "")
    cluster.wait_ready([slow, "l1"])
    assert cluster.log_text(slow).count(REASON) <= 1, "it has flapped"


def slow_nodes_give_the_reason_while_they_also_catch_up():
    """The follower catches up after an election that needs its vote, and the learner once it is too stale."""
    with running(3, 1) as cluster:
        leader, slow = fall_behind(cluster)
        cluster.kill(leader)
        for name in (slow, "l1"):
            await_unready_and_live(cluster, name)
            eventually(lambda name=name: "not caught up" in check(cluster, name, "/readyz/serving")[1])
            await_reason_in_status(cluster, name)
            assert cluster.log_text(name).count(REASON) == 1


def a_learner_behind_a_slow_link_shows_its_lag():
    with relayed(1, 1) as (cluster, network):
        network.throttle("l1", 20_000)
        write(cluster, "v1", "--operations=4000 --value-size=500 --streams=50")
        for asked in ("v1", "p1", "l1"):
            assert_lag_shows(cluster, asked, "v1", ["l1"])


def a_burst_that_delays_all_voters_leaves_them_ready(count):
    with running(count, 0) as cluster:
        leader, voters = harness.leader(cluster), [node.name for node in cluster.nodes("voter")]
        for name in voters:
            arm(cluster, name, SLOW_LEADER)
        with writing(cluster, leader, BURST):
            eventually(lambda: lags_in_table(cluster, leader)[leader] > 13000)  # ten seconds of work
            until = time.monotonic() + 15
            while time.monotonic() < until:
                for name in voters:
                    assert check(cluster, name) == (200, "ok\n"), (name, check(cluster, name))
                time.sleep(0.2)


def a_slow_leader_is_unready():
    with running(3, 0) as cluster:
        leader = harness.leader(cluster)
        arm(cluster, leader, SLOW_LEADER)
        with writing(cluster, leader, BURST):
            await_unready_and_live(cluster, leader)
            cluster.wait_ready(set(cluster.config["names"]) - {leader})
            coppicectl(cluster.node("p1").client, "get", "k")
        arm(cluster, leader, "")
        cluster.wait_ready([leader])


def healthy_nodes_show_no_lag_under_writes():
    """One put is in flight at a time, and hundreds pass while the nodes are sampled."""
    with running(3, 1) as cluster, writing(cluster, harness.leader(cluster), "--connections=1 --streams=1"):
        eventually(lambda: applied(cluster, "l1") > 1000)
        for lags_of in (lags_in_table, lags_on_page):
            worst = []
            for asked in cluster.config["names"] * 2:
                worst.append(max(lags_of(cluster, asked).values()))
                time.sleep(0.2)
            assert statistics.median(worst) <= 100, worst


def main():
    results = harness.Results()
    if sys.argv[1:] == ["long"]:
        for count in (1, 3):
            results.case(f"a burst that delays all of {count} voters leaves them ready",
                         a_burst_that_delays_all_voters_leaves_them_ready, count)
        results.each((a_slow_leader_is_unready, healthy_nodes_show_no_lag_under_writes))
    else:
        results.each((a_slow_follower_and_learner_are_unready_and_show_their_lag,),
                     through=lambda case: harness.with_stable_leader(lambda: running(3, 1), case))
        results.each((slow_nodes_give_the_reason_while_they_also_catch_up, a_learner_behind_a_slow_link_shows_its_lag))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
