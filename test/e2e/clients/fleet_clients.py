#!/usr/bin/env python3
"""2,000 of etcd's Go clients keep their leases and miss no event while proxies and the leader fail.

The steps are those of loadgen/rehearse.py.
"""

import argparse
import os
import shutil
import sys
import tempfile

import harness
from support import toolchains

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from measure import clients  # noqa: E402
from rehearsal import sites, steps  # noqa: E402
from rehearsal.agents import FAULTS, Plan  # noqa: E402


def pass_the_steps(plan, kind):
    rows = []
    with sites.site_of("coppice", sites.Layout(learners=2), sites.Kind.parse(kind)) as site:
        failures = steps.rehearse(site, plan, steps.STEPS, rows.append)
    print(steps.report(rows), flush=True)
    assert not failures and not any(row[name] for row in rows for name in FAULTS), failures
    assert len(rows) == 5 and all("max_ms" in row for row in rows), "a step had no events"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=2000)
    parser.add_argument("--ttl", type=int, default=20, help="of the leases, in seconds; a step takes two thirds of it")
    parser.add_argument("--kinds", default="plain,ecdsa+password", help="as in loadgen/rehearse.py")
    args = parser.parse_args()
    clients.raise_file_limit()
    results = harness.Results()
    with tempfile.TemporaryDirectory() as folder:
        source = shutil.copytree(os.path.join(toolchains.CLIENTS, "go"), os.path.join(folder, "go"))
        try:
            plan = Plan(args.agents, args.ttl, start_rate=500, idle_s=1, program=toolchains.go(source, "./agents"))
        except toolchains.LeftOut as why:
            return harness.skip_suite(why)
        for kind in args.kinds.split(","):
            results.case(f"{args.agents} Go clients lose no lease and no event: {kind}", pass_the_steps, plan, kind)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
