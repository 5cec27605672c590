#!/usr/bin/python3
"""Coppice attaches to etcd, follows it and takes over.

  test/e2e/attach/attach.py [3.5] [3.6] [3.7] [follow] [diverge] [cutover] [users] [refusals] [history]
                     [rules] [upkeep] [single] [link]

A release runs the cases against that etcd, which is built with Go on first use. Without one, or if it cannot be built,
a second Coppice cluster takes etcd's place, and the slow cases and those that depend on etcd's own behaviour do not
run. The other arguments select groups of cases.
"""

import sys

import harness
from attach_cutover import cutover, users
from attach_follow import diverge, follow
from attach_history import history
from attach_link import link
from attach_operate import rules, single, upkeep
from attach_refusals import refusals
from cluster.etcd import RELEASES
from support import attached

GROUPS = {group.__name__: group
          for group in (follow, diverge, cutover, users, refusals, history, rules, upkeep, single, link)}


def main():
    words = sys.argv[1:]
    if not set(words) <= {*RELEASES, *GROUPS}:
        sys.exit(__doc__)
    results = harness.Results()
    for release in [word for word in words if word in RELEASES] or [None]:
        try:
            program = release and attached.etcd_program(release)
        except harness.Skip as reason:
            results.skip(f"etcd {release}", reason)
            program = None
        print(f"     attached to {f'etcd {RELEASES[release]}' if program else 'Coppice'}", flush=True)
        for name in [word for word in words if word in GROUPS] or GROUPS:
            GROUPS[name](results, program)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
