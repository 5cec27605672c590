#!/usr/bin/env python3
"""coppicectl keeps its leases and locks while endpoints restart or hang."""

import contextlib
import signal
import sys
import time

import harness
from support.ctl_tool import Tool


@contextlib.contextmanager
def proxy_killed(cluster):
    cluster.kill("p1")
    try:
        yield
    finally:
        cluster.start("p1")
        cluster.wait_ready(["p1"])


@contextlib.contextmanager
def proxy_hung(cluster):
    cluster.signal("p1", signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.signal("p1", signal.SIGCONT)


def contenders(tool, name):
    return tool.ok(f"get --prefix --keys-only {name}/").split()


def keep_alive_survives_a_restart(cluster, voter, proxy):
    lease = voter.ok("lease grant 15").split()[1]
    with proxy.background(f"lease keep-alive {lease}") as keeper:
        keeper.expect("keepalived")
        with proxy_killed(cluster):
            time.sleep(5.5)  # a renewal is due after 5 s
        keeper.expect("keepalived.*keepalived")


def commands_fail_when_the_outage_outlasts_the_lease(cluster, voter, proxy):
    lease = voter.ok("lease grant 4").split()[1]
    with proxy.background(f"lease keep-alive {lease}") as keeper, proxy.background("lock --ttl=4 lost") as holder:
        keeper.expect("keepalived")
        holder.expect("lost/")
        with proxy_killed(cluster):
            assert keeper.process.wait(harness.WAIT_S) == 2 and "cannot connect" in keeper.stderr, keeper.stderr
            assert holder.process.wait(harness.WAIT_S) == 1 and "session expired" in holder.stderr, holder.stderr


def renewals_stay_away_from_a_hung_endpoint(cluster, voter, proxy):
    """A renewal that waited for the proxy first would come too late."""
    both = Tool(f"{proxy.endpoints},{voter.endpoints}")
    with proxy_hung(cluster), both.background("--dial-timeout=4s --command-timeout=20s lock --ttl=4 kept") as holder:
        holder.expect("kept/")
        time.sleep(6)
        assert holder.process.poll() is None, holder.stderr
        assert voter.ok("get --prefix kept/")


def a_lock_is_released_past_a_hung_endpoint(cluster, voter, proxy):
    both = Tool(f"{proxy.endpoints},{voter.endpoints}")
    with both.background("--command-timeout=10s lock --ttl=600 freed") as holder:
        holder.expect("freed/")
        with proxy_hung(cluster):
            holder.process.terminate()
            assert holder.process.wait(harness.WAIT_S) == 0, holder.stderr
            assert not contenders(voter, "freed")


def a_failed_release_is_reported(cluster, _voter, proxy):
    with proxy.background("--command-timeout=2s lock --ttl=600 stuck") as holder:
        holder.expect("stuck/")
        with proxy_hung(cluster):
            holder.process.terminate()
            assert holder.process.wait(harness.WAIT_S) == 0 and "cannot revoke lease" in holder.stderr, holder.stderr


def waiters_leave_a_hung_endpoint(cluster, voter, proxy):
    """They wait at the first proxy, because the second is down when they start."""
    both = Tool(f"{proxy.endpoints},{cluster.node('p2').client}")
    flags = "--keepalive-time=200ms --keepalive-timeout=2s --dial-timeout=4s --command-timeout=10s"
    cluster.kill("p2")
    with voter.background("lock moved") as holder, voter.background("elect vote a") as leader:
        holder.expect("moved/")
        leader.expect("vote/")
        with both.background(f"{flags} lock --ttl=600 moved") as waiter, \
                both.background(f"{flags} elect vote b") as candidate, \
                both.background(f"{flags} elect --listen vote") as listener:
            listener.expect("\na\n")
            harness.eventually(lambda: len(contenders(voter, "moved") + contenders(voter, "vote")) == 4)
            before = contenders(voter, "moved")
            cluster.start("p2")
            cluster.wait_ready(["p2"])
            with proxy_hung(cluster):
                holder.process.terminate()
                leader.process.terminate()
                waiter.expect("moved/")
                candidate.expect("\nb\n")
                listener.expect("\nb\n")
            # The resumed proxy deletes the canceled call's key, so the lock must have another.
            held = waiter.stdout.split()[0]
            assert held not in before and contenders(voter, "moved") == [held], (held, before)


def a_lost_lease_is_reported_at_once(cluster, _voter, proxy):
    with proxy.background("lock --ttl=4 late -- sh -c 'echo running; exec cat'") as holder:
        holder.expect("running")
        with proxy.background("lock --ttl=4 late") as waiter:
            harness.eventually(lambda: len(contenders(proxy, "late")) == 2)
            with proxy_hung(cluster):
                assert waiter.process.wait(harness.WAIT_S) == 1 and "session expired" in waiter.stderr, waiter.stderr
                assert holder.process.wait(harness.WAIT_S) == 1 and "was stopped" in holder.stderr, holder.stderr


def a_slow_grant_does_not_cost_the_lock(cluster, _voter, proxy):
    proxy.ok("put connected 1")
    cluster.signal("v1", signal.SIGSTOP)
    with proxy.background("lock --ttl=3 slow") as holder:
        time.sleep(3)
        cluster.signal("v1", signal.SIGCONT)
        holder.expect("slow/")
        holder.process.terminate()
        assert holder.process.wait(harness.WAIT_S) == 0, holder.stderr


def main():
    results = harness.Results()
    with harness.coppice(1, 0, 2) as cluster:
        voter, proxy = (Tool(cluster.node(name).client) for name in ("v1", "p1"))
        results.each((keep_alive_survives_a_restart, commands_fail_when_the_outage_outlasts_the_lease,
                      renewals_stay_away_from_a_hung_endpoint, a_slow_grant_does_not_cost_the_lock,
                      a_lock_is_released_past_a_hung_endpoint, a_failed_release_is_reported,
                      waiters_leave_a_hung_endpoint, a_lost_lease_is_reported_at_once),
                     cluster, voter, proxy)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
