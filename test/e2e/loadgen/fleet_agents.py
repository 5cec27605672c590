#!/usr/bin/env python3
"""The load generator's fleet survives a killed proxy, and notices when it does not. Nothing asserts a time."""

import os
import resource
import signal
import subprocess
import sys

import harness

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from rehearsal import sites, steps  # noqa: E402
from rehearsal.agents import FAULTS, Plan, agents_of  # noqa: E402

AGENTS = 300


def a_killed_proxy_costs_no_lease_and_no_event(site):
    rows = []
    failures = steps.rehearse(site, Plan(AGENTS, 60, processes=2, idle_s=0.1), ["kill"], rows.append)
    assert not failures and not any(row[name] for row in rows for name in FAULTS), (failures, rows)
    assert [row["moves"] for row in rows] == [0, AGENTS // 2] and "max_ms" in rows[1], rows


def quiet_watches_resume_after_a_compaction(site):
    rows = []
    failures = steps.rehearse(site, Plan(55, 60, rate=0, processes=2, idle_s=0.1), [steps.COMPACT], rows.append)
    assert not failures and not any(row[name] for row in rows for name in FAULTS), (failures, rows)
    assert (rows[1]["moves"], rows[1]["relists"]) == (55, 0), rows
    assert all(site.ctl("get", f"{sites.PREFIX}groups/{group}/note").get("kvs") for group in range(6))


def a_revoked_lease_is_reported_and_watches_that_missed_a_change_list_again(site):
    with agents_of(site, Plan(20, 60, rate=0)) as agents:
        address = site.fronts["p2"]
        agents.start()
        key = harness.coppicectl.json(address, "get", f"{sites.PREFIX}groups/1/3")["kvs"][0]
        harness.coppicectl(address, "lease", "revoke", f"{int(key['lease']):x}")
        assert agents.check().counts["lost"] == 1
        generator = agents.processes[0].popen
        generator.send_signal(signal.SIGSTOP)
        site.end("p1", gracefully=False)
        for key in (f"{sites.PREFIX}config/0", "other"):
            revision = harness.coppicectl.json(address, "put", key, "missed")["header"]["revision"]
        harness.coppicectl(address, "compaction", str(revision))
        generator.send_signal(signal.SIGCONT)
        agents.wait_for("the moves", lambda status: status.all_up and status.at == [0, 20])
        failure, = agents.end()
    for text in ("status 1", "1 leases lost, 0 overdue, 0 unconfirmed", "10 agents, all back after",
                 "0 gaps, 0 repeats, 0 wrong, 0 canceled, 0 behind", "10 moves, 10 lists after a compaction"):
        assert text in failure, failure


def too_few_open_files_are_named(site):
    done = subprocess.run([harness.LOADGEN, "run", "fleet", f"--target={site.fronts['p2']}", "--agents=500"],
                          preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100)),
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and "the limit is 100 (ulimit -Hn)" in done.stderr, done


def main():
    results = harness.Results()
    with sites.site_of("coppice", sites.Layout(voters=1, proxies=2), sites.Kind()) as site:
        results.each([a_killed_proxy_costs_no_lease_and_no_event, quiet_watches_resume_after_a_compaction,
                      a_revoked_lease_is_reported_and_watches_that_missed_a_change_list_again,
                      too_few_open_files_are_named], site)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
