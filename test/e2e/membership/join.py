#!/usr/bin/env python3
"""A learner joins under load: `deploy/local.sh add-learner` makes it ready to work at once, and no
client sees an error."""

import sys
import time

import harness
from support.load import checked_load, forwarded
from support.operations import local


def joins_under_load(cluster):
    with checked_load(cluster.node("p1").client):
        before = forwarded(cluster, "l1")
        harness.eventually(lambda: forwarded(cluster, "l1") > before)
        name = local(cluster, "add-learner")
        ready = time.monotonic()
        cluster.config["names"].append(name)
        # Proxies fill one learner after the other: the new one is needed as soon as the first leaves.
        local(cluster, "stop", "l1")
        harness.eventually(lambda: forwarded(cluster, name) > 0, every_s=0.02)
        print(f"     first reads at {name} {time.monotonic() - ready:.2f} s after it was ready, and l1 "
              "stopped", flush=True)
        harness.eventually(lambda: forwarded(cluster, name) > 100)


def main():
    results = harness.Results()
    results.case("a learner joins under load", harness.with_stable_leader, lambda: harness.coppice(3, 1, 1),
                 joins_under_load)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
