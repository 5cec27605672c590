#!/usr/bin/env python3
"""The cluster version and Downgrade, with nodes of this release. test/upgrade/rolling.py mixes releases."""

import sys

from harness import Results, coppice, eventually, leader
from support.releases import (NO_READ_LEASES, add_unix_member, ctl, downgrade, grant, overview, post, read_lease,
                              read_lease_list, try_ctl, try_read_lease)

IN_PROGRESS = "etcdserver: cluster has a downgrade job in progress"


def every_node_reports(cluster):
    eventually(lambda: [node["version"] for node in overview(cluster, "l1")["nodes"]] == ["0.16"] * 5, 60)
    eventually(lambda: overview(cluster, "l1")["cluster_version"] == "0.16", 60)


def earlier_releases_from_the_second_on_are_targets(cluster):
    for version in ("", "2", "0.x", "0.2.0.0"):
        assert downgrade(cluster, "VALIDATE", version) == "etcdserver: wrong downgrade target version format"
    for version in ("0.1", "0.16", "3.6"):
        assert downgrade(cluster, "ENABLE", version) == "etcdserver: invalid downgrade target version"
    for version in ("0.2.0", "0.3", "0.3.0", "0.4", "0.7"):
        assert downgrade(cluster, "VALIDATE", version) == "0.16"


def a_downgrade_holds_back_new_features(cluster):
    assert downgrade(cluster, "ENABLE", "0.2") == "0.2"
    name = leader(cluster)
    cluster.stop([name])
    cluster.start(name)
    cluster.wait_ready([name], 60)
    eventually(lambda: "downgrade job in progress" in downgrade(cluster, "VALIDATE", "0.2"), 60)
    eventually(lambda: post(cluster, "status").get("downgradeInfo") == {"enabled": True, "targetVersion": "0.2.0"}, 60)
    assert "a downgrade to 0.2 is in progress" in add_unix_member(cluster).stderr
    ctl(cluster, "p1", "lease", "revoke", grant(cluster, "p1", 600))
    assert downgrade(cluster, "CANCEL") == "0.16"


def a_used_feature_rules_out_a_downgrade(cluster):
    eventually(lambda: add_unix_member(cluster).returncode == 0, 60)
    assert "has used a feature of version 0.3" in downgrade(cluster, "VALIDATE", "0.2")
    eventually(lambda: overview(cluster, "l1")["storage_version"] == "0.3", 60)


def a_member_that_never_started_holds_back_read_leases(cluster):
    eventually(lambda: "(version unknown)" in try_read_lease(cluster, "p1", "add", "config/").stderr, 60)
    spare, = eventually(lambda: [member["ID"] for member in ctl(cluster, "p1", "member", "list")["members"]
                                 if member.get("peerURLs") == ["unix://spare:1"]], 60)
    eventually(lambda: "member not found" in try_ctl(cluster, "p1", "member", "remove", f"{spare:x}").stderr, 60)
    every_node_reports(cluster)


def a_downgrade_holds_back_read_leases(cluster):
    """The features of 0.3 stay available, and having used one does not rule out this downgrade."""
    eventually(lambda: downgrade(cluster, "VALIDATE", "0.3") == "0.16", 60)
    eventually(lambda: downgrade(cluster, "ENABLE", "0.3") in ("0.3", IN_PROGRESS), 60)
    for words in (["add", "config/"], ["duration", "3s"]):
        eventually(lambda: "a downgrade to 0.3 is in progress" in try_read_lease(cluster, "p1", *words).stderr, 60)
    assert read_lease_list(cluster, "p1") == NO_READ_LEASES
    eventually(lambda: try_ctl(cluster, "p1", "role", "add", "reader").returncode == 0
               or "reader" in try_ctl(cluster, "p1", "role", "list").stdout, 60)
    eventually(lambda: downgrade(cluster, "CANCEL") == "0.16", 60)
    eventually(lambda: downgrade(cluster, "VALIDATE", "0.3") == "0.16", 60)


def read_leases_rule_out_a_downgrade_for_good(cluster):
    """Neither removing the prefix nor a later use of an older feature lowers the storage version."""
    read_lease(cluster, "p1", "add", "config/")
    eventually(lambda: "has used a feature of version 0.4" in downgrade(cluster, "ENABLE", "0.3"), 60)
    eventually(lambda: "is not a read lease prefix" in try_read_lease(cluster, "p1", "remove", "config/").stderr, 60)
    eventually(lambda: "role name not found" in try_ctl(cluster, "p1", "role", "delete", "reader").stderr, 60)
    names = cluster.config["names"]
    cluster.stop(names)
    for name in names:
        cluster.start(name)
    cluster.wait_ready(names, 60)
    for version in ("0.2", "0.3"):
        eventually(lambda: "has used a feature of version 0.4" in downgrade(cluster, "VALIDATE", version), 60)
    eventually(lambda: overview(cluster, "l1")["storage_version"] == "0.4", 60)
    eventually(lambda: downgrade(cluster, "VALIDATE", "0.4") == "0.16", 60)


def main():
    results = Results()
    with coppice(3, 1, 1) as cluster:
        results.each((every_node_reports, earlier_releases_from_the_second_on_are_targets,
                      a_downgrade_holds_back_new_features, a_used_feature_rules_out_a_downgrade,
                      a_member_that_never_started_holds_back_read_leases, a_downgrade_holds_back_read_leases,
                      read_leases_rule_out_a_downgrade_for_good), cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
