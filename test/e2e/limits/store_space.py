#!/usr/bin/python3
"""A store at its quota, and on a full or slow disk. Arguments select the cases whose names contain them."""

import concurrent.futures
import contextlib
import errno
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

import harness
from harness import eventually
from support import auth_cluster, namespaces
from support.auth_client import DENIED, OK, RESOURCE_EXHAUSTED, Client, expect, prefix
from support.stubs import channel

MIB, MB, QUOTA = 1 << 20, 10**6, 8 * 10**6
NO_SPACE = (RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
can_mount = False


class Voter(auth_cluster.Coppice):
    def __init__(self, folder, flags):
        super().__init__(folder, flags, certificates=False)
        self.disk, self.failpoints = pathlib.Path(folder, "v1"), pathlib.Path(folder, "failpoints")

    def launch(self, _node):
        return [], dict(harness.server_environment(), COPPICE_FAILPOINTS=str(self.failpoints))

    def arm(self, *lines):
        self.failpoints.with_suffix(".new").write_text("".join(line + "\n" for line in lines))
        self.failpoints.with_suffix(".new").rename(self.failpoints)

    def fill_disk(self, left_mib=0):
        with open(self.disk / "filler", "ab", 0) as file:
            try:
                while not left_mib or shutil.disk_usage(self.disk).free > left_mib * MIB:
                    file.write(bytes(MIB))
            except OSError as error:
                assert error.errno == errno.ENOSPC, error

    def crash_onto_full_disk(self):
        self.kill("v1")
        self.fill_disk()
        self.start("v1")
        eventually(lambda: self.pid("v1") is None or harness.http_get(self.node("v1").client, "/version")[0] == 200)
        assert self.pid("v1"), "the voter cannot restart"

    def tables_mb(self):
        total = 0
        for path in self.disk.glob("member/store/*.sst"):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_size
        return total / MB


@contextlib.contextmanager
def lone_voter(*flags, disk_mib=0):
    if disk_mib and not can_mount:
        raise harness.Skip("mount namespaces are not permitted")
    with tempfile.TemporaryDirectory(prefix="coppice-space-") as folder, contextlib.ExitStack() as later:
        voter, port = Voter(folder, [flag.format(folder=folder) for flag in flags]), harness.free_base_port()
        later.callback(harness.give_back, port)
        voter.create(1, 0, 0, port)
        voter.arm()
        if disk_mib:
            voter.disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_mib}m,mode=700", "disk", voter.disk], check=True)
            later.callback(subprocess.run, ["umount", "--lazy", voter.disk], check=True)
        later.callback(voter.close)
        try:
            voter.start_all()
            yield voter, voter.client("v1")
        except BaseException:
            print(voter.last_lines("v1", 10))
            raise


def load(client, megabytes):
    """Alternates between the prefixes 0/ and 1/, so that each SST file has both. Returns the value."""
    value = os.urandom(MB)
    for i in range(megabytes):
        client.put(b"%d/%d" % (i % 2, i), value)
    return value


def delete_and_compact(client, key):
    revision = client.call("DeleteRange", **prefix(key))["header"]["revision"]
    client.call("Compact", revision=revision, physical=True)


def defragmentation_works_in_parts():
    with lone_voter("--wal-dir={folder}/wal", disk_mib=600) as (voter, client):
        value = load(client, 180)
        client.call("Defragment")
        voter.fill_disk(left_mib=100)
        client.call("Defragment")
        client.put(b"k")
        voter.fill_disk(left_mib=50)
        delete_and_compact(client, b"0/")
        client.call("Defragment")
        assert voter.tables_mb() < 95, voter.tables_mb()
        voter.crash_onto_full_disk()
        expect(client.call("Range", count_only=True, **prefix(b"1/"))["count"], "90")
        assert client.get(b"1/179") == value


def a_full_disk_allows_restarts_deletes_and_compactions():
    with lone_voter(disk_mib=400) as (voter, client):
        load(client, 40)
        client.call("Defragment")
        voter.crash_onto_full_disk()
        delete_and_compact(client, b"0/")
        code, message = client.status("Defragment")
        assert code == RESOURCE_EXHAUSTED and "free disk space" in message, (code, message)
        delete_and_compact(client, b"1/")
        voter.arm("flush.due on")
        eventually(lambda: voter.tables_mb() < 1)  # without a defragmentation
        for _ in range(3):
            voter.crash_onto_full_disk()
            delete = client.status("DeleteRange", key=b"k")
            expect(delete, OK, "after another program took the reserve")


def authentication_goes_on_with_a_full_disk():
    with lone_voter("--wal-dir={folder}/wal", "--auth-token-ttl=16", disk_mib=80) as (voter, client):
        root = voter.enable()
        root.add_user("ann", "READ", b"a/")
        ann = voter.login("v1", "ann")
        voter.fill_disk()
        floor = voter.disk / "member/rules.floor"
        for _ in range(2):  # session ticks
            before = floor.read_bytes()
            eventually(lambda: root.status("DeleteRange", key=b"k") != OK or floor.read_bytes() != before)
            root.call("DeleteRange", key=b"k")
            ann.call("Range", key=b"a/k")
        root.call("UserRevokeRole", name="ann", role="ann")
        expect(ann.status("Range", key=b"a/k"), DENIED)
        expect(root.status("Defragment")[0], RESOURCE_EXHAUSTED)
        voter.crash_onto_full_disk()
        expect(ann.status("Range", key=b"a/k", serializable=True), DENIED)
        root.call("DeleteRange", key=b"k")
        (voter.disk / "filler").unlink()
        eventually(lambda: root.status("Defragment") == OK)


def slow_store_syncs_block_no_loop():
    with lone_voter("--threads=1", "--auth-token-ttl=16") as (voter, client):
        root = voter.enable()
        voter.arm("store.sync delay=4000")
        change, slowest = root.start("RoleAdd", name="new"), 0
        while voter.log_text("v1").count("store.sync") < 4:  # the tables, the directory and the MANIFEST
            began = time.monotonic()
            root.call("Status")
            root.put(b"k")
            slowest = max(slowest, time.monotonic() - began)
            time.sleep(0.05)
        change.result()
        assert slowest < 2.8, f"a request took {slowest:.1f} s"


def in_parallel(voter, count, write):
    def run(number):
        with channel(voter.node("v1").client) as connection:
            return write(Client(connection), number)
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(run, range(count)))


def a_burst_stops_at_the_quota():
    for writers, size in ((1, MB), (32, MB), (32, 10_000)):
        def write(client, number):
            count = 0
            while (status := client.status("Put", key=b"%d" % number, value=os.urandom(size))) == OK:
                count += 1
            expect(status, NO_SPACE)
            return count * size

        with lone_voter(f"--quota-backend-bytes={QUOTA}", "--threads=16") as (voter, client):
            accepted = sum(in_parallel(voter, writers, write))
            assert QUOTA - MB <= accepted <= QUOTA, f"{writers} writers stored {accepted} bytes"
            expect(client.call("Alarm")["alarms"][0]["alarm"], "NOSPACE")


def writes_that_leave_nothing_raise_no_alarm():
    with lone_voter(f"--quota-backend-bytes={QUOTA}", "--threads=16") as (voter, client):
        value = os.urandom(MB)
        never = {"compare": [{"key": b"none", "target": "VERSION", "version": 1}],
                 "success": [{"request_put": {"key": b"k", "value": value}}]}
        in_parallel(voter, 32, lambda each, _: each.call("Txn", **never))
        for _ in range(25):
            client.call("Compact", revision=[client.put(b"k", value) for _ in range(4)][-1], physical=True)
        assert "alarms" not in client.call("Alarm")


CASES = [defragmentation_works_in_parts, a_full_disk_allows_restarts_deletes_and_compactions,
         authentication_goes_on_with_a_full_disk, slow_store_syncs_block_no_loop, a_burst_stops_at_the_quota,
         writes_that_leave_nothing_raise_no_alarm]

if __name__ == "__main__":
    can_mount = namespaces.enter("--mount")
    results = harness.Results()
    results.each(case for case in CASES if any(word in case.__name__ for word in sys.argv[1:] or [""]))
    harness.finish(results.close())
