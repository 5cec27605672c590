#!/usr/bin/env python3
"""Runs the manual's shell examples, and compares its reference pages with the programs.

The examples run in a network namespace that has the pages' addresses. The cases fill in what a page leaves to
its reader, such as the other voters or a member ID. Every example needs a case or an entry in NOT_RUN.
"""

import contextlib
import os
import re
import shlex
import subprocess
import sys

import docs_reference
from harness import Results, etcd, eventually, skip_suite
from support.docs_pages import ROOT, Page, assert_none, manual
from support.network import namespaces
from support.shell import Shell, for_voters, start_voters

# Command prefixes, and why they are not run here.
NOT_RUN = {
    "deploy/setup.sh": "installs packages",
    "deploy/quickstart.sh": "installs packages and builds",
    "deploy/test.sh": "runs this test",
    "test/e2e/docs": "this test and docs_text.py",
    "cmake": "covered by the build step of deploy/test.sh",
    **dict.fromkeys(("go ", "export GOPRIVATE", "pip ", "python3 main.py", "npm ", "node "),
                    "client_packages.py installs the packages and runs the programs"),
    "mkdocs": "covered by the docs step",
    "build-mutants/bin/coppice-sim-mutants": "covered by the mutants step",
    "build/bin/coppice-sim --seeds": "covered by the sim step",
    "build/bin/coppice-sim --minutes": "takes an hour",
    "build/bin/coppice-sim --seed 42 --shrink": "needs a failing seed",
    "build-debug/": "covered by the unit step, with another preset",
    **dict.fromkeys(("haproxy", "etcdctl --endpoints=10.0.3.1:"), "haproxy.py runs this configuration with etcdctl"),
    "prom": "monitoring.py runs prometheus and promtool",
    **{f"coppicectl {words}": "undo.py runs it"
       for words in ("snapshot save incident.db", "history", "diff", "undo", "snapshot extract")},
    "deploy/fuzz.py": "covered by the fuzz step",
    "deploy/chaos.sh": "covered by the e2e and hostile steps",
}
# Pages whose examples another suite runs.
OTHER_SUITES = {
    "docs/using/fast-reads.md": "fast_reads.py",
    "docs/reference/stamps.md": "stamps.py",
    "docs/reference/grpc-proxy.md": "grpc_proxy_flags.py",
    "docs/operating/kubernetes.md": "helm.py",
    "docs/operating/install.md": "packages.py, containers.py and from_source.py",
    "docs/operating/kubernetes-store.md": "kube_manual.py",
}
# Sections whose examples another suite runs.
OTHER_SECTIONS = {
    "docs/operating/back-up.md": {"Archive continuously": "archive.py"},
    "docs/operating/recover.md": dict.fromkeys(("Recover the data from a learner", "Kept stores"),
                                                         "kept_stores.py"),
    "docs/using/history-and-undo.md": {"Undo from the archive": "archive.py"},
}
ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.7", "10.0.1.1", "10.0.1.2", "10.0.2.1", "10.0.2.2"]


class Examples:
    """Examples hands out the manual's shell blocks and remembers which ones a case has taken."""

    def __init__(self):
        self.blocks = [(page.name, [command for command in block if not command.startswith(tuple(NOT_RUN))])
                       for page in manual() if page.name not in OTHER_SUITES
                       for block in page.without(*OTHER_SECTIONS.get(page.name, ())).shell_blocks()]
        self.taken = set()

    def block(self, page, text):
        """The commands of the first block in PAGE.md that contains `text`."""
        for number, (name, block) in enumerate(self.blocks):
            if os.path.basename(name) == page + ".md" and any(text in command for command in block):
                self.taken.add(number)
                return block
        raise AssertionError(f"{page}.md has no example with `{text}`")

    def check_all_taken(self):
        assert_none(f"{name}: no case runs `{block[0]}`" for number, (name, block) in enumerate(self.blocks)
                    if block and number not in self.taken)


def check_watch(shell, watch, key):
    log = shell.start(watch)
    eventually(lambda: shell.run(f"etcdctl put {key} changed") and "changed" in shell.read(log), 30)


def one_voter(block, shell):
    shell.serve(*block("getting-started", "coppice-voter"))
    *commands, watch = block("getting-started", "etcdctl put")
    assert "world" in shell.run_all(commands), "the value is read back"
    check_watch(shell, watch, "hello")
    check_watch(shell, *block("watches", "watch"), "config/a")

    assert "blue" in shell.run_all(block("consistency", "REV=")), "the session sees its write"
    assert shell.run_all(block("consistency", "=bounded")).count("blue") == 3, "each consistency sees the value"
    shell.serve(*block("consistency", "coppice-proxy"))
    assert "bounded" in shell.run("coppicectl --endpoints=localhost:2481 get colour --show-served"), "the default"
    shell.serve(*block("consistency", "prefix="))
    for key, served in (("/config/a", "bounded"), ("colour", "linearizable")):
        assert served in shell.run(f"coppicectl --endpoints=localhost:2483 get {key} --show-served"), key
    response = shell.run_all(block("clients", "curl"))
    assert '"kvs"' in response and "bounded" in response, response
    python, = (code for code in Page("docs/using/clients.md").code("python") if "import etcd3" in code)
    command = ["env", f"PYTHONPATH={ROOT}/client/python", "/usr/bin/python3", "-c", python]
    assert "blue" in shell.run(shlex.join(command)), "the Python example prints the value"

    assert "services/web" in shell.run_all(block("leases-and-locks", "lease grant")), "the lease has its key"
    assert "locked" in shell.run_all(block("leases-and-locks", "lock")), "the command runs under the lock"
    assert "counter 1\nunlocked" in shell.run_all(block("cpp-client", "example-lock")), "the C++ example counts"
    for command in block("leases-and-locks", "elect"):
        shell.await_text(shell.start(command), "node-a")
    shell.run_all(block("load-generator", "report") + block("load-generator", "--existing-keys")
                  + block("history-checker", "--record"))


def read_leases(block, shell):
    shell.serve("coppice-voter --name v1 --data-dir v1")
    shell.run_all(block("read-leases", "read-lease add"))
    get, = block("read-leases", "--consistency=leased")
    assert "dark" in shell.retry(f"{get} 2>&1 | grep -z 'consistency leased'"), "a lease serves the value"
    shell.serve(*block("read-leases", "coppice-proxy"))
    shell.retry("coppicectl --endpoints=localhost:2482 get /config/theme --show-served 2>&1 | grep leased")
    assert "/config/" in shell.run_all(block("read-leases", "read-lease list")), "the prefix is listed"
    shell.run_all(block("read-leases", "read-lease remove"))
    assert "/config/" not in shell.run("coppicectl read-lease list"), "the prefix is removed"


def share_a_cluster(block, shell):
    shell.serve("coppice-voter --name v1 --data-dir v1")
    shell.serve(*block("namespaces", "coppice-proxy"))
    assert "/team-a/colour\ngreen\n/team-b/colour\nblue" in shell.run_all(block("namespaces", "put colour"))


def local_cluster(block, shell):
    assert "green" in shell.run_all(block("getting-started", "coppice-local up")), "the value is read back"
    *commands, _down = block("getting-started", "add-learner")
    shell.run_all(commands + block("README", "local.sh down"))
    shell.run_all(block("security", "--tls"))


def start_all_tiers(block, shell):
    """Starts three voters, a learner and a proxy, writes a key, and returns the voters' logs."""
    voters = start_voters(shell, block("clustering", "coppice-voter"))
    shell.run_all(block("clustering", "endpoint health"))
    shell.retry("etcdctl put hello world")
    shell.serve(*block("learners", "coppice-learner"), *block("learners", "coppice-proxy"))
    shell.retry(*block("learners", "readyz"))
    for address in ("10.0.1.1", "10.0.2.1"):
        assert "world" in shell.retry(f"etcdctl_at {address} get hello"), f"{address} serves the key"
    return voters


def maintain_and_restore(block, shell):
    voters = start_all_tiers(block, shell)
    shell.run_all(block("monitoring", "readyz"))
    eventually(lambda: '"cluster_version":"0.18"' in shell.run_all(block("upgrades", "cluster")), 30)
    assert "version 0.17" in shell.run_all(block("upgrades", "enable")), "the downgrade lowers the cluster version"
    assert "version 0.18" in shell.run_all(block("upgrades", "cancel")), "canceling raises it again"
    for text in ("hashkv", "compaction"):
        shell.run_all(block("maintenance", text))
    shell.run_all(block("backup-and-restore", "snapshot save") + block("backup-and-restore", "--stdout"))
    shell.stop(*voters)
    assert "Snapshot saved" in shell.run_all(block("backup-and-restore", "--allow-unconfirmed"))
    assert "applied index" in shell.run_all(block("backup-and-restore", "save --data-dir"))
    shell.run_all(block("backup-and-restore", "--continued-by"))
    shell.run_all(for_voters(*block("backup-and-restore", "snapshot restore")))
    start_voters(shell, block("backup-and-restore", "coppice-voter"))
    count = shell.retry(*block("backup-and-restore", "--count-only"))
    assert '"Count" : 1' in count and '"Revision" : 100000000' in count, count


def replace_and_recover(block, shell):
    v1, v2, v3 = start_all_tiers(block, shell)
    shell.stop(v3)
    export, members, remove = block("members", "member remove")
    shell.run(export)
    member = re.search(r"^(\w+), \w+, v3,", shell.retry(members), re.M)[1]
    shell.retry(re.sub(r"[0-9a-f]{16}", member, remove))
    shell.retry(*block("members", "member add"))
    v4, = shell.serve(*block("members", "coppice-voter"))
    shell.retry(*block("members", "readyz"))
    assert "world" in shell.retry("etcdctl_at 10.0.0.4 get hello"), "the new voter has the key"

    shell.stop(v2, v4)
    status = shell.run_all(block("disaster-recovery", "endpoint status"))
    assert status.count("RaftAppliedIndex") == 2, status
    shell.stop(v1)
    shell.run_all(block("disaster-recovery", "survivor.db"))
    shell.serve(*block("disaster-recovery", "--force-new-cluster"))
    assert "world" in shell.run("etcdctl_at 10.0.0.1 get hello"), "the survivor has the key"


def certify_nodes(shell, commands):
    for command in commands:
        shell.run_all(for_voters(command))
        for name, address in (("l1", "10.0.1.1"), ("l2", "10.0.1.2"), ("p1", "10.0.2.1"), ("p2", "10.0.2.2")):
            shell.run(command.replace("v1", name).replace("10.0.0.1", address))


def turn_on_tls(block, shell):
    voters = start_voters(shell, block("clustering", "coppice-voter"))
    shell.retry("etcdctl_at 10.0.0.1 put hello world")
    shell.stop(*voters)
    shell.run_all(block("security", "NEW_CERT="))
    certify_nodes(shell, block("security", "subjectAltName"))
    logs = start_voters(shell, block("security", "coppice-voter"))
    variable, *servers = block("security", "coppice-learner")
    shell.run(variable)
    servers += [re.sub(r"\b([lp]|10\.0\.[12]\.)1\b", r"\g<1>2", server) for server in servers]
    logs += shell.serve(*servers)
    health, = block("security", "etcdctl")
    shell.retry(health)
    assert "world" in shell.retry(health.replace("endpoint health", "get hello")), "the data survives the conversion"
    shell.run("! curl --cacert ca.crt https://10.0.0.1:2379/version")
    eventually(lambda: shell.run_all(block("security", "coppicectl cluster")).count(" ok ") == 7, 30)
    rotate_cas(block, shell, list(zip(logs, for_voters(block("security", "coppice-voter")[1]) + servers)))


def rotate_cas(block, shell, nodes):
    """`nodes` has the log and the command of each node. After each step, a node and a client connect anew."""
    def restart(index):
        log, command = nodes[index]
        shell.stop(log)
        nodes[index] = shell.serve(command)[0], command
        shell.retry("coppicectl put rotation done")

    shell.run("cp app.crt old.crt && cp app.key old.key && cp p1-peer.crt old-peer.crt && cp p1-peer.key old-peer.key")
    shell.run_all(block("security", "/CN=ca-2") + block("security", ">> ca.crt"))
    restart(0)
    certify_nodes(shell, block("security", "-CAkey peer-ca-2.key"))
    restart(1)
    shell.run_all(block("security", "ca-2.key -subj /CN=app"))
    old_client = "curl -f --cacert ca.crt --cert old.crt --key old.key https://10.0.2.1:2379/version"
    shell.run(old_client)
    shell.run_all(block("security", "cp ca-2.crt"))
    shell.run("! " + old_client)
    for index in range(len(nodes)):
        restart(index)
    eventually(lambda: shell.run("coppicectl cluster").count(" ok ") == 7, 30)
    log, proxy = nodes[-1]
    shell.stop(log)
    shell.await_text(shell.start(proxy.replace("p2-peer", "old-peer")), "unknown ca")


def turn_on_peer_secret(block, shell):
    logs = start_voters(shell, block("clustering", "coppice-voter"))
    shell.run_all(block("security", "openssl rand"))
    optional, = block("security", "--peer-secret-optional")
    shown = Page("docs/operating/secure.md").section("Turn on the peer secret").code("text")[0].splitlines()
    for step in (optional, optional.replace("--peer-secret-optional", "")):
        for number, command in enumerate(for_voters(step)):
            shell.stop(logs[number])
            logs[number], = shell.serve(command)
            log = shell.read(logs[number])
            assert all(message in log for message in shown) == (step == optional), log
    shell.retry("etcdctl_at 10.0.0.1 put hello world")


def add_users(block, shell):
    shell.serve("coppice-voter --name v1 --data-dir v1")
    shell.run("ROOT_PASSWORD=one WEB_PASSWORD=two")
    shell.run_all(block("security", "auth enable"))
    shell.run_all(block("security", "role add"))
    assert "green" in shell.run("etcdctl --user web:two get /app/colour")
    assert "permission denied" in shell.run("! etcdctl --user web:two get /other")


def migrate(block, shell):
    with etcd() as old:
        shell.run(f"OLD={old['client']}; NEW=localhost:2379; etcdctl --endpoints=$OLD put old one")
        shell.run_all(block("migration", "$OLD snapshot save"))
        voter, = shell.serve("coppice-voter --name v1 --data-dir v1")
        counts = [shell.run(command) for command in block("migration", "--count-only")]
        revisions = [re.search(r'"Revision" : (\d+)', count)[1] for count in counts]
        assert revisions[0] == revisions[1] and all('"Count" : 1' in count for count in counts), counts

        mirror = shell.start(*block("migration", "make-mirror"))
        shell.run("etcdctl --endpoints=$OLD put new two")
        shell.retry("etcdctl --endpoints=$NEW get new | grep two")
        shell.stop(mirror)
    *commands, start = block("migration", "--data-dir default.etcd")
    shell.run_all(commands)
    shell.stop(voter)
    shell.serve(start)
    assert "two" in shell.run("etcdctl get new"), "etcd has Coppice's data"


def attach(block, shell):
    """Another Coppice stands in for etcd, because Debian's is too old to attach to."""
    old, = shell.serve("coppice-voter --name old --data-dir old")
    shell.run("ETCD=http://localhost:2379; etcdctl put first one")
    trial, = shell.serve(*block("README", "--attach-etcd"))
    assert "one" in shell.retry("coppicectl --endpoints=localhost:2479 get first"), "the README's voter has the key"
    shell.stop(trial)
    shell.serve(*block("attach", "--name v1"))
    tried = shell.run_all(block("attach", "--keys-only"))
    assert "Mode: following" in tried and "first" in tried, tried
    assert "two" in shell.run("coppicectl put second two && etcdctl get second"), "the write reaches etcd"
    add, voter = block("attach", "member add")
    shell.retry(add)
    shell.serve(voter)
    shell.retry(add.replace("v2", "v3").replace("0.0.2", "0.0.3"))
    shell.serve(voter.replace("v2", "v3").replace("0.0.2", "0.0.3") + ",v2=http://10.0.0.2:2380")
    assert "Direct use of http://localhost:2379" in shell.run_all(block("attach", "--direct-use"))
    assert "the mode is own" in shell.retry(*block("attach", "cutover"))
    assert "corrupt cluster" in shell.run("! etcdctl put third three"), "etcd is fenced"
    shell.stop(old)
    assert "two" in shell.run("coppicectl put third three && coppicectl get second"), "Coppice serves alone"


def top_row(text, heading):
    """The cells of the first row under a heading of `coppicectl top`."""
    return re.split(r"  +", re.search(heading + r"\n(.*)", text)[1].strip())


def slow_cluster(block, shell):
    """The culprit at 10.0.0.7 lists /jobs/ in a loop."""
    shell.run("touch limits.conf")
    log, = shell.serve("coppice-voter --limits-file limits.conf --warning-unary-request-duration 1us")
    shell.run(f"ln -s {log} coppice.log; for i in 1 2 3 4; do printf %0100000d 0 | coppicectl put /jobs/$i; done")
    shell.run("""list_jobs() { while sleep 0.02; do curl -so /dev/null --interface 10.0.0.7 \\
        127.0.0.1:2379/v3/kv/range -d '{"key": "L2pvYnMv", "range_end": "L2pvYnMw"}'; done; }""")
    shell.start("list_jobs")
    search, top = block("tracing", "slow request")
    eventually(lambda: re.search(r"Range of .{2}/jobs/.* from 10.0.0.7:.* 4 keys scanned", shell.retry(search)), 30)
    eventually(lambda: top_row(shell.run(top), "CLIENT")[-1] == "10.0.0.7", 30)
    assert top_row(shell.run(top), "PREFIX")[-1] == "/jobs/", "top names the prefix"

    limit, top = block("tracing", "limits.conf")
    shell.run(limit)

    def is_limited():
        _, size, _, _, limited, *_, name = top_row(shell.run(top), "CLIENT")
        return name == "10.0.0.7" and float(limited) > 0 and re.fullmatch(r"\S+ kB|1\.\d MB", size)
    eventually(is_limited, 30)
    assert "OK" in shell.run("coppicectl put other client"), "others are served"


def full_quota(block, shell):
    shell.serve("coppice-voter --quota-backend-bytes 8000000")
    shell.run("coppicectl put /config/a kept && coppicectl put /jobs/open/1 kept")
    shell.run("for i in $(seq 12); do head -c 700000 /dev/urandom | base64 | coppicectl put /jobs/done/$i; done; true")
    shell.retry("coppicectl put /config/b new 2>&1 | grep 'space exceeded'")
    everything, inside, history = (shell.run(command) for command in block("troubleshooting", "coppicectl du"))
    assert everything.splitlines()[1].endswith(" /jobs/"), everything
    assert inside.splitlines()[1].endswith(" /jobs/done/"), inside
    assert "EST HISTORY" in history, history
    shell.run_all(block("troubleshooting", "alarm disarm"))
    used = "curl -s localhost:2379/metrics | grep ^coppice_quota_used_bytes"
    eventually(lambda: float(shell.run(used).split()[-1]) < 4_000_000, 30)
    assert "OK" in shell.run("coppicectl put /config/b new"), "puts work again"
    assert shell.run("coppicectl get --prefix /").count("kept") == 2, "the other keys remain"


def simulator(block, shell):
    shell.run_all(block("simulator", "--seed 42"))
    assert shell.read("trace.txt"), "the trace is written"


def in_a_shell(case, examples):
    with contextlib.closing(Shell()) as shell:
        shell.run('etcdctl_at() { ETCDCTL_ENDPOINTS=$1:2379 etcdctl "${@:2}"; }')
        shell.run("install -D -t usr/bin deploy/packaging/coppice-local && PATH=$PWD/usr/bin:$PATH && "
                  "mkdir -p usr/share/coppice && ln -s $PWD/deploy usr/share/coppice/")
        case(examples.block, shell)


def main():
    if not namespaces.enter():
        return skip_suite("namespaces are not permitted here")
    for address in ADDRESSES:
        subprocess.run(["ip", "address", "add", address + "/32", "dev", "lo"], check=True)
    examples = Examples()
    results = Results()
    results.each((one_voter, read_leases, share_a_cluster, local_cluster, maintain_and_restore, replace_and_recover,
                  turn_on_tls, turn_on_peer_secret, add_users, migrate, attach, slow_cluster, full_quota, simulator),
                 examples, through=in_a_shell)
    results.case("every example is run", examples.check_all_taken)
    results.case("the servers' flags match the reference", docs_reference.server_flags)
    results.case("the tools' commands and flags match the reference", docs_reference.tool_flags)
    results.case("the metrics match the reference", docs_reference.metrics)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
