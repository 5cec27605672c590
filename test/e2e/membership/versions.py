#!/usr/bin/env python3
"""The cluster version and Downgrade, with nodes of this release. test/upgrade/rolling.py mixes releases."""

import sys

from harness import Results, coppice, eventually, leader
from support.releases import (CURRENT, PREVIOUS, add_unix_member, ctl, downgrade, overview, post, read_lease, try_ctl,
                              try_read_lease, wait_for_version)


def every_node_reports(cluster):
    eventually(lambda: [node["version"] for node in overview(cluster, "l1")["nodes"]] == [CURRENT] * 5, 60)
    wait_for_version(cluster, ["v1", "v2", "v3", "l1"], CURRENT)


def only_the_previous_release_is_a_target(cluster):
    for version in ("", "2", "0.x", "0.2.0.0"):
        assert downgrade(cluster, "VALIDATE", version) == "etcdserver: wrong downgrade target version format"
    for version in ("0.2", "0.16", CURRENT, "3.6"):
        assert downgrade(cluster, "ENABLE", version) == "etcdserver: invalid downgrade target version"
    for version in (PREVIOUS, PREVIOUS + ".0"):
        assert downgrade(cluster, "VALIDATE", version) == CURRENT


def a_downgrade_outlasts_the_leader_until_it_is_canceled(cluster):
    assert downgrade(cluster, "ENABLE", PREVIOUS) == PREVIOUS
    name = leader(cluster)
    cluster.stop([name])
    cluster.start(name)
    cluster.wait_ready([name], 60)
    eventually(lambda: "downgrade job in progress" in downgrade(cluster, "VALIDATE", PREVIOUS), 60)
    enabled = {"enabled": True, "targetVersion": PREVIOUS + ".0"}
    eventually(lambda: post(cluster, "status").get("downgradeInfo") == enabled, 60)
    assert downgrade(cluster, "CANCEL") == CURRENT


def a_member_that_never_started_holds_the_version_but_no_feature(cluster):
    eventually(lambda: add_unix_member(cluster).returncode == 0, 60)
    wait_for_version(cluster, ["l1"], PREVIOUS)
    assert overview(cluster, "l1")["storage_version"] == "0.3"
    read_lease(cluster, "p1", "add", "config/")
    spare, = eventually(lambda: [member["ID"] for member in ctl(cluster, "p1", "member", "list")["members"]
                                 if member.get("peerURLs") == ["unix://spare:1"]], 60)
    eventually(lambda: "member not found" in try_ctl(cluster, "p1", "member", "remove", f"{spare:x}").stderr, 60)
    every_node_reports(cluster)


def the_storage_version_never_falls(cluster):
    """Neither removing the prefix nor a later use of an older feature lowers it."""
    eventually(lambda: "is not a read lease prefix" in try_read_lease(cluster, "p1", "remove", "config/").stderr, 60)
    eventually(lambda: "already exists" in try_ctl(cluster, "p1", "role", "add", "reader").stderr, 60)
    names = cluster.config["names"]
    cluster.stop(names)
    for name in names:
        cluster.start(name)
    cluster.wait_ready(names, 60)
    eventually(lambda: overview(cluster, "l1")["storage_version"] == "0.4", 60)
    eventually(lambda: downgrade(cluster, "VALIDATE", PREVIOUS) == CURRENT, 60)


def main():
    results = Results()
    with coppice(3, 1, 1) as cluster:
        results.each((every_node_reports, only_the_previous_release_is_a_target,
                      a_downgrade_outlasts_the_leader_until_it_is_canceled,
                      a_member_that_never_started_holds_the_version_but_no_feature,
                      the_storage_version_never_falls), cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
