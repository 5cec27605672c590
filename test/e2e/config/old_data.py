#!/usr/bin/env python3
"""A stopped cluster of each release starts with all its data, and raises its cluster version.

test/upgrade/make_fixture.py wrote the fixtures.
"""

import json
import os
import shutil
import sys
import tempfile
from unittest import mock

from harness import BIN_DIR, Cluster, Results, coppice, eventually, skip_suite
from support import attached, quiet
from support.network import namespaces
from support.releases import (CURRENT, FIXTURES, NO_READ_LEASES, PREVIOUS, ctl, history, identity, overview,
                              read_lease_list, stamps, try_ctl, wait_for_version)


def check_cluster(cluster, expected):
    names = cluster.config["names"]
    for name in names:
        cluster.start(name)
    cluster.wait_ready(names, 60)
    for name in names:
        assert history(cluster, name) == expected["history"], f"{name} serves other keys"
        assert identity(cluster, name) == expected["identity"], f"{name} is in another cluster"
        if stamped := expected.get("stamps"):
            assert stamps(cluster, name, stamped[0]["revision"]) == stamped, f"{name} has other stamps"
    if swept_at := expected.get("swept_at"):
        assert {quiet.outcome(cluster, name, "swept/", swept_at) for name in names} == {"compacted"}
        assert {quiet.outcome(cluster, name, "swept/", swept_at + 1) for name in names} == {"served"}
    assert read_lease_list(cluster, "l1") == expected.get("read_leases", NO_READ_LEASES)
    assert attached.status(cluster, env=os.environ)["mode"] == expected.get("attach_mode", "none")
    for lease in expected["leases"]:
        assert ctl(cluster, "l1", "lease", "timetolive", lease)["ttl"] > 0
        ctl(cluster, "l1", "lease", "revoke", lease)
        assert "kvs" not in ctl(cluster, "l1", "get", "leased")
    ctl(cluster, "v1", "put", "kept", "3")
    assert ctl(cluster, "l1", "get", "kept")["kvs"][0]["version"] == 3
    check_versions(cluster)


def check_versions(cluster):
    """The learners and proxies of the stored registry either return with this release or expire."""
    names = cluster.config["names"]
    started = sorted((name, CURRENT) for name in names)
    eventually(lambda: started == sorted((node["name"], node["version"])
                                         for node in overview(cluster, "v1")["nodes"] if node["name"]), 60)
    has_unstarted_member = len(overview(cluster, "v1")["nodes"]) > len(names)
    wait_for_version(cluster, names, PREVIOUS if has_unstarted_member else CURRENT)


def check_rights(cluster):
    for name in cluster.config["names"]:
        assert "user name is empty" in try_ctl(cluster, name, "get", "kept").stderr, name
        assert ctl(cluster, name, "--user=reader:secret", "get", "kept")["count"] == 1, name
        assert "permission denied" in try_ctl(cluster, name, "--user=reader:secret", "get", "large").stderr, name


def opens(fixture):
    with tempfile.TemporaryDirectory() as folder:
        shutil.unpack_archive(os.path.join(FIXTURES, fixture), folder)
        with open(os.path.join(folder, "expected.json"), encoding="utf-8") as file:
            expected = json.load(file)
        cluster = Cluster(folder, BIN_DIR)
        credentials = {"ETCDCTL_USER": expected["user"]} if "user" in expected else {}
        try:
            with mock.patch.dict(os.environ, credentials):
                check_cluster(cluster, expected)
            if "user" in expected:
                check_rights(cluster)
        finally:
            cluster.stop(cluster.config["names"])
        if "backup" in expected:
            backup = os.path.join(folder, "backup.db")
            with coppice(backup=backup) as restored, mock.patch.dict(os.environ, credentials):
                # A login is refused until the restored cluster has made its token key.
                eventually(lambda: try_ctl(restored, "v1", "get", "kept").returncode == 0, 60)
                assert history(restored, "v1") == expected["backup"]
                assert read_lease_list(restored, "v1") == expected.get("backup_read_leases", NO_READ_LEASES)


def main():
    if not namespaces.enter():  # where the ports stored in a fixture are free
        return skip_suite("namespaces are not permitted here")
    results = Results()
    for fixture in sorted(os.listdir(FIXTURES)):
        results.case(f"{fixture} opens with its history, members, leases and read lease list", opens, fixture)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
