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
    cluster.signal("p1", signal.SIGSTOP)
    try:
        with both.background("--dial-timeout=4s --command-timeout=20s lock --ttl=4 kept") as holder:
            holder.expect("kept/")
            time.sleep(6)
            assert holder.process.poll() is None, holder.stderr
            assert voter.ok("get --prefix kept/")
    finally:
        cluster.signal("p1", signal.SIGCONT)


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
    with harness.coppice(1, 0, 1) as cluster:
        voter, proxy = (Tool(cluster.node(name).client) for name in ("v1", "p1"))
        results.each((keep_alive_survives_a_restart, commands_fail_when_the_outage_outlasts_the_lease,
                      renewals_stay_away_from_a_hung_endpoint, a_slow_grant_does_not_cost_the_lock),
                     cluster, voter, proxy)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
