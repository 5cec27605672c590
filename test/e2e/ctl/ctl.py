#!/usr/bin/env python3
"""coppicectl says what etcdctl says: each runs the same command lines against an etcd of its own."""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

import harness
from harness import COPPICECTL, coppicectl
from cluster.ctl import Tool
from support import commands

# etcdctl drops this flag silently.
UNUSED_FLAG = "Warning: --print-value-only has no effect inside a transaction"

# etcdctl 3.7 prints these differently from Debian's 3.4. ctl_etcdctl.py compares them with 3.7.
CHANGED_CASES = {"endpoint-status", "endpoint-health", "member-list"}


def as_in_3_7(text):
    """Updates the JSON of etcdctl 3.4."""
    text = re.sub(r'"Response(Range|Put|DeleteRange)"',
                  lambda found: '"response' + re.sub("[A-Z]", r"_\g<0>", found[1]).lower() + '"', text)
    text = text.replace('"Events":[]', '"Events":null')
    return text.replace('"Created":false}', '"Created":false,"CancelReason":""}')


def spoken(text):
    """Standard error without what etcdctl logs beside its message."""
    return "\n".join(line for line in text.splitlines()
                     if line and not line.startswith(("warn: ", "Warning: deleting every key")) and line != UNUSED_FLAG).strip()


def first_error(text):
    """`Error: ...`; what etcdctl prints of its usage before, and the two programs' own advice on
    words that are wrong, may differ."""
    return "\n".join(line for line in text.splitlines() if line.startswith("Error: "))[:20]


def compare(steps, name):
    answers = {}
    for tool in ("etcdctl", COPPICECTL):
        with harness.etcd("v1") as etcd:
            names = {etcd["client"]: "CLIENT", etcd["peer"]: "PEER"}
            answers[tool] = [
                (a.line, a.code, commands.normalized(as_in_3_7(a.out) if tool == "etcdctl" else a.out, a.line, names),
                 spoken(commands.normalized(a.err, a.line, names)))
                for a in commands.Runner(tool, etcd["client"]).run(steps)]
    for theirs, ours in zip(answers["etcdctl"], answers[COPPICECTL]):
        if name == "wrong-words":
            assert (theirs[1], first_error(theirs[3])) == (ours[1], first_error(ours[3])), \
                f"`{theirs[0]}`\n  etcdctl    {theirs}\n  coppicectl {ours}"
        else:
            assert theirs == ours, f"`{theirs[0]}`\n  etcdctl    {theirs}\n  coppicectl {ours}"


def fails_over():
    """A dead endpoint in front of a live one costs nothing but a refused connection."""
    with harness.etcd() as etcd:
        dead = f"127.0.0.1:{harness.free_port()}"
        runner = commands.Runner(COPPICECTL, f"{dead},{etcd['client']}")
        answers = runner.run([commands.Step("put a 1"), commands.Step("get a")])
        assert [a.out for a in answers] == ["OK\n", "a\n1\n"], answers
        alone = commands.Runner(COPPICECTL, dead).run([commands.Step("get a")])[0]
        assert alone.code == 2 and "cannot connect to any of" in alone.err, alone


def hides_the_password_of_a_url():
    dead = f"127.0.0.1:{harness.free_port()}"
    url = f"http://user:se,cret@{dead}"
    for endpoints, *words in ((url, "get", "a"), (f"{dead},{url}", "endpoint", "health", "--debug"),
                              (dead, "make-mirror", url)):
        done = coppicectl.run(endpoints, *words)
        assert not re.search("user:se|cret", done.stdout + done.stderr), done
        assert done.returncode == 128 and f"***@{dead}" in done.stderr and "--user" in done.stderr, done
    with tempfile.TemporaryDirectory() as folder:
        done = coppicectl.run(f"unix://{folder}/user@1000.sock", "get", "a")
    assert done.returncode == 2 and "user@1000.sock" in done.stderr, done


def loads_few_libraries():
    """Each shared library delays the start, and one beside its static copy would split that library's state."""
    loaded = subprocess.run(["ldd", COPPICECTL], capture_output=True, text=True, check=True).stdout
    assert "libcurl" not in loaded, loaded
    grpc = re.search(r"=> (/\S+)/libgrpc\.so", loaded)
    if grpc and (not Path(grpc[1], "libgrpc.a").exists() or re.search("lib[at]san", loaded)):
        raise harness.Skip("this build has only the shared gRPC")
    assert not re.search("libgrpc|libgpr|libprotobuf|libabsl|libre2", loaded), loaded


def names_the_missing_bound():
    with harness.etcd() as etcd:
        done = coppicectl.run(etcd["client"], "get", "a", "--consistency=bounded")
    assert done.returncode != 0 and "needs a maximum staleness" in done.stderr, done


def fails_if_its_output_is_lost():
    with harness.etcd() as etcd, open("/dev/full", "wb") as full:
        for value in ("small", "x" * 100_000):
            assert coppicectl.run(etcd["client"], "put", "a", value).returncode == 0
            for output in ("simple", "json", "fields", "protobuf"):
                done = coppicectl.run(etcd["client"], "get", "a", "-w", output, stdout=full)
                assert done.returncode == 1 and done.stderr.startswith("Error: cannot write to"), done
                assert "No space left" in done.stderr or "check the disk" in done.stderr, done


def shows_an_etcd_as_a_cluster():
    with harness.etcd("v1") as etcd:
        answer = commands.Runner(COPPICECTL, etcd["client"]).run([commands.Step("cluster")])[0]
        rows = [line.split() for line in answer.out.splitlines()]
        assert rows[0][:2] == ["NAME", "ROLE"] and rows[1][:2] == ["v1", "leader"], answer


def mirrors():
    """Under other names, within one etcd: as it was, then as it changes."""
    with harness.etcd("v1") as etcd:
        def run(*arguments):
            return coppicectl(etcd["client"], *arguments)

        for i in range(3):
            run("put", f"a/{i}", str(i))
        for flags, there in ((["--dest-prefix=b/"], "b/"), (["--no-dest-prefix"], ""), (["--rev=4", "--dest-prefix=c/"], "c/")):
            mirror = coppicectl.start(etcd["client"], "make-mirror", "--prefix=a/", *flags, etcd["client"])
            try:
                harness.eventually(lambda: run("get", there + "2"))
                assert bool(run("get", there + "0")) == ("--rev=4" not in flags), flags
                run("put", "a/3", "new")
                harness.eventually(lambda: "new" in run("get", there + "3"))
                run("del", "a/3")
                harness.eventually(lambda: not run("get", there + "3"))
            finally:
                mirror.kill()
                mirror.wait()
        lease = run("lease", "grant", "600").split()[1]
        run("put", "lock/a", "held", f"--lease={lease}")
        with coppicectl.start(etcd["client"], "make-mirror", "--prefix=lock/", "--dest-prefix=copy/", etcd["client"],
                              stderr=subprocess.PIPE, text=True) as mirror:
            try:
                harness.eventually(lambda: run("get", "copy/a"))
                run("lease", "revoke", lease)
                harness.eventually(lambda: not run("get", "copy/a"))
            finally:
                mirror.kill()
            assert '"lock/a" has a lease' in mirror.stderr.read()
    for arguments, said in (([], "one destination"), (["x", "--dest-prefix=b", "--no-dest-prefix"], "choose one"),
                            (["127.0.0.1:1"], "cannot connect")):
        done = Tool(COPPICECTL, wait_s=None).run("127.0.0.1:1", "make-mirror", *arguments, timeout_s=30)
        assert done.returncode != 0 and said in done.stderr, done


def main():
    results = harness.Results()
    for name, steps in commands.CASES.items():
        if name not in CHANGED_CASES:
            results.case(f"coppicectl {name}", compare, steps, name)
    results.case("coppicectl passes over a dead endpoint", fails_over)
    results.case("coppicectl names the missing bound of a bounded read", names_the_missing_bound)
    results.case("coppicectl hides the password of a URL", hides_the_password_of_a_url)
    results.case("coppicectl loads few libraries", loads_few_libraries)
    results.case("coppicectl fails if its output is lost", fails_if_its_output_is_lost)
    results.case("coppicectl make-mirror", mirrors)
    results.case("coppicectl cluster", shows_an_etcd_as_a_cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
