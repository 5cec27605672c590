#!/usr/bin/env python3
"""Authentication in coppicectl, coppice-loadgen and deploy/local.sh, on a Coppice cluster."""

import contextlib
import json
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import termios

import harness
from harness import COPPICECTL, LOADGEN, coppicectl
from cluster import gateway
from support import ctl_tool, passwords

ROOT = "--user=root:rootpw"
ANN = "--user=ann:annpw"
DENIED = "etcdserver: permission denied"
WRONG_PASSWORD = "etcdserver: authentication failed, invalid user ID or password"

# Command lines that etcdctl 3.4 has too, in order. What follows " < " is the input.
COMPARED = [
    "user list", "role list", "auth enable", f"{ANN} put early 1",
    "user add root:rootpw", "user add root:again", "user add ann < annpw\nannpw\n", "user add bob < one\ntwo\n",
    "user add bob < \n", "user add bob --interactive=false < bobpw\n", "user add :pw", "user add",
    "user add a:b --new-user-password=c:d -w json", "user add cert --no-password -w fields",
    "user list", "user list -w json", "user list -w fields", "user list -w table", "user list extra",
    "role add app", "role add app", "role add spare -w json", "role add", "role get app", "role get absent",
    "role grant-permission app readwrite app/ --prefix", "role grant-permission app READ one -w json",
    "role grant-permission app write c e -w fields", "role grant-permission app read x --from-key",
    "role grant-permission app sing a", "role grant-permission app read", "role grant-permission absent read a",
    "role grant-permission app read a b --prefix", "role grant-permission app read a b --from-key",
    "role grant-permission app read a --prefix --from-key", "role grant-permission spare read '' --prefix",
    "role get app", "role get app -w json", "role get app -w fields", "role get spare", "role get spare -w json",
    "role list", "role list -w json", "role list -w fields",
    "user grant-role ann app", "user grant-role ann spare -w json", "user grant-role ann absent", "user grant-role ann",
    "user get ann", "user get ann -w json", "user get ann --detail", "user get bob", "user get absent",
    "user revoke-role ann spare", "user revoke-role ann spare", "role delete spare", "role delete spare",
    "auth enable now", "auth enable",
    "get app/a", f"{ANN} put app/a 1", f"{ANN} get app/a", f"{ANN} put other 1", f"{ANN} del one", f"{ANN} get c",
    f"{ANN} user list", f"{ANN} user get ann", f"{ANN} role add mine", f"{ANN} auth disable",
    "--user=ann --password=annpw get app/a", "--user=ann get app/a < annpw\n", "--user=a:b --password=c:d get app/a",
    "--user=ann:wrong get app/a", "--user=absent:pw get app/a", "--user=ann:wrong lease grant 60",
    "--user=ann:wrong watch app/a", "--user=ann txn < annpw\n\nget app/a\n\n\n",
    f"{ROOT} user passwd bob < new\nnew\n", "--user=bob:bobpw get app/a", "--user=bob:new get app/a",
    "--user=root user passwd bob --interactive=false < newer\nrootpw\n", "--user=bob:newer get app/a",
    f"{ROOT} role revoke-permission app one", f"{ROOT} role revoke-permission app one",
    f"{ROOT} role revoke-permission app c e", f"{ROOT} role revoke-permission app x --from-key",
    f"{ROOT} role revoke-permission app app/ --prefix -w json", f"{ANN} get app/a",
    f"{ROOT} user delete root", f"{ROOT} user delete bob", f"{ROOT} user delete bob", f"{ROOT} auth disable",
    "get app/a",
]


class Ctl(ctl_tool.Tool):
    """Runs coppicectl, or etcdctl, against one endpoint."""

    @property
    def words(self):
        return coppicectl.command(self.endpoints)

    @contextlib.contextmanager
    def background(self, line):
        """Yields the process, and a function that returns its output so far."""
        with tempfile.NamedTemporaryFile("r") as log, open(log.name, "a", encoding="utf-8") as out:
            process = subprocess.Popen(self.words + shlex.split(line), stdin=subprocess.DEVNULL, stdout=out, stderr=out)

            def output():
                log.seek(0)
                return log.read()

            try:
                yield process, output
            except AssertionError as error:
                raise AssertionError(f"{error}\n  `{line}` printed: {output()}") from error
            finally:
                process.kill()
                process.wait()

    def end_tokens(self, user, password):
        passwords.end_tokens(self.endpoints, "rootpw", user, password)


@contextlib.contextmanager
def open_cluster():
    """Yields the address of a proxy, once the cluster accepts changes to users and roles."""
    with harness.coppice(1, 1, 1) as cluster:
        ctl = Ctl(cluster.node("p1").client)
        harness.eventually(lambda: ctl.run("role add probe").returncode == 0)
        ctl.ok("role delete probe")
        yield ctl.endpoints


def secure(ctl):
    for line in ("user add root:rootpw", "user add ann:annpw", "role add app", "user grant-role ann app",
                 "role grant-permission app readwrite app/ --prefix", "auth enable"):
        ctl.ok(line)


def comparable(done):
    """The exit status, the output without IDs and terms, and the error without etcdctl's log lines."""
    out = re.sub(r'"header":\{[^}]*\}', "HEADER", done.stdout)
    out = re.sub(r'(^"(ClusterID|MemberID|Revision|RaftTerm)" : \d+\n)+', "HEADER\n", out, flags=re.M)
    return done.returncode, out, re.findall(r"^Error: .*", done.stderr, re.M)


def same_as_etcdctl():
    answers = []
    for tool in ("etcdctl", COPPICECTL):
        with open_cluster() as endpoint:
            answers.append([comparable(Ctl(endpoint, tool).run(line)) for line in COMPARED])
    differences = [f"{line!r}\n  etcdctl    {theirs}\n  coppicectl {ours}"
                   for line, theirs, ours in zip(COMPARED, *answers) if theirs != ours]
    assert not differences, "\n" + "\n".join(differences)


def enable_and_status(ctl):
    """Also prepares the cluster for the other cases. etcdctl 3.4 has no `auth status`."""
    assert re.fullmatch(r"Authentication Status: false\nAuthRevision: \d+\n", ctl.ok("auth status"))
    ctl.ok("role add root")
    secure(ctl)
    status = json.loads(ctl.ok(f"{ROOT} auth status -w json"))
    assert status["enabled"] is True and status["authRevision"] > 1, status
    assert ctl.ok(f"{ROOT} auth status") == f"Authentication Status: true\nAuthRevision: {status['authRevision']}\n"
    assert ctl.ok(f"{ROOT} role get root") == "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n"


def environment_and_tokens(ctl):
    ctl.ok("ETCDCTL_USER=ann:annpw put app/env 1")
    ctl.ok("COPPICECTL_USER=ann COPPICECTL_PASSWORD=annpw put app/env 2")
    token = gateway.call(ctl.endpoints, "auth/authenticate", {"name": "ann", "password": "annpw"})["token"]
    assert ctl.ok(f"--auth-jwt-token={token} get app/env") == "app/env\n2\n"
    ctl.ok(f"ETCDCTL_AUTH_JWT_TOKEN={token} get app/env")
    ctl.fails("--auth-jwt-token=nonsense get app/env", 1, "etcdserver: invalid auth token")
    ctl.fails("'--auth-jwt-token=a\nb' get app/env", 128, "not printable")
    ctl.fails("--user=ann get app/env < " + "x" * 5000, 128, "the password is longer than")
    assert ctl.ok("--user=ann put app/piped < annpw\nthe value") == "Password: \nOK\n"
    assert ctl.ok(f"{ANN} get app/piped") == "app/piped\nthe value\n"


def a_password_on_stdin_is_text(ctl):
    ctl.ok(f"{ROOT} user add bom --interactive=false < \ufeffbompw\r\n")
    ctl.ok("--user=bom:bompw user get bom")
    ctl.ok("--user=bom user get bom < \ufeffbompw\r\n")
    for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
        done = coppicectl.run(ctl.endpoints, "--user=bom", "user", "get", "bom", stdin="bompw\r\n".encode(encoding))
        assert done.returncode == 3 and "is UTF-16" in done.stderr, done
    ctl.fails("--user=bom user get bom < \ufeff", 2, "the password on standard input is empty")
    ctl.ok(f"{ROOT} user delete bom")


def a_new_password_is_neither_cut_nor_empty(ctl):
    for command in ("add phrase", "passwd ann"):
        line = f"{ROOT} user {command} --interactive=false < "
        for text in ("two words\n", "two\twords", "cr\ralone\r"):
            ctl.fails(line + text, 128, "cannot contain whitespace")
        for text in ("\n", " \r\n", "\ufeff", "\nsecond\n"):
            ctl.fails(line + text, 128, "is empty")
    ctl.fails(f"{ROOT} user add phrase:", 128, "is empty")
    ctl.ok(f"{ANN} user get ann")
    ctl.ok(f"{ROOT} user add phrase < \ufefftwo words\r\ntwo words\r\n")
    ctl.ok("'--user=phrase:two words' user get phrase")
    ctl.ok(f"{ROOT} user delete phrase")


def prompt_hides_the_password(ctl):
    for interrupt in (False, True):
        master, terminal = pty.openpty()
        shown = bytearray()

        def shows(text):
            if select.select([master], [], [], 0)[0]:
                shown.extend(os.read(master, 4096))
            return text in shown

        process = subprocess.Popen(ctl.words + ["--user=ann", "put", "app/tty", "1"], stdin=terminal, stdout=terminal)
        try:
            harness.eventually(lambda: shows(b"Password: "))
            if interrupt:
                process.terminate()
            else:
                os.write(master, b"annpw\n")
                harness.eventually(lambda: shows(b"OK"))
            assert process.wait(harness.WAIT_S) == (-signal.SIGTERM if interrupt else 0)
            assert b"annpw" not in shown, shown
            assert termios.tcgetattr(terminal)[3] & termios.ECHO, "the terminal's echo is still off"
        finally:
            process.kill()
            process.wait()
            os.close(master)
            os.close(terminal)


def endpoints_and_snapshots(ctl):
    ctl.fails(f"{ANN} get health", 1, DENIED)
    ctl.ok(f"{ANN} endpoint health")
    ctl.fails("--user=ann:wrong endpoint health", 1, WRONG_PASSWORD)
    for line in ("endpoint status", "endpoint hashkv", "member list", "lease list"):
        assert ctl.ok(f"{ROOT} {line}")
    nodes = json.loads(ctl.ok(f"{ROOT} cluster -w json"))["nodes"]
    assert nodes and all(node["healthy"] for node in nodes), nodes
    with tempfile.TemporaryDirectory() as folder:
        ctl.fails(f"{ANN} snapshot save {folder}/db", 5, DENIED)
        ctl.fails(f"--user=root:wrong snapshot save {folder}/db", 2, WRONG_PASSWORD)
        assert not os.listdir(folder)
        ctl.ok(f"{ROOT} snapshot save {folder}/db")
        assert "Password" not in ctl.ok(f"ETCDCTL_USER=root snapshot status {folder}/db")


def watch_outlives_its_token(ctl):
    ctl.fails(f"{ANN} watch other", 5, DENIED)
    ctl.fails("watch app/w", 5, "etcdserver: user name is empty")
    revision = json.loads(ctl.ok(f"{ANN} put app/w 0 -w json"))["header"]["revision"]
    with ctl.background(f"{ANN} watch app/w --rev={revision}") as (_, output):
        for value in (1, 2):
            harness.eventually(lambda: f"{value - 1}\n" in output())
            ctl.end_tokens("ann", "annpw")
            ctl.ok(f"{ROOT} put app/w {value}")
        harness.eventually(lambda: output() == "".join(f"PUT\napp/w\n{value}\n" for value in range(3)))


def keep_alive_outlives_its_token(ctl):
    lease = ctl.ok(f"{ANN} lease grant 9").split()[1]
    ctl.ok(f"{ANN} put app/leased 1 --lease={lease}")
    with ctl.background(f"{ANN} lease keep-alive {lease}") as (_, output):
        harness.eventually(output)
        ctl.end_tokens("ann", "annpw")
        renewals = output().count("keepalived")
        harness.eventually(lambda: output().count("keepalived") >= renewals + 2)
    ctl.fails(f"lease timetolive {lease} --keys", 2, "etcdserver: user name is empty")


def locks_and_elections(ctl):
    assert ctl.ok(f"{ANN} lock app/lock echo held") == "held\n"
    ctl.fails(f"{ANN} lock other true", 1, "permission denied")
    ctl.fails(f"{ANN} elect other me", 1, "permission denied")
    ctl.fails(f"{ANN} elect --listen other", 1, "permission denied")
    with ctl.background(f"{ANN} elect --listen app/vote") as (_, observed):
        for candidate in ("first", "second"):
            with ctl.background(f"{ANN} elect app/vote {candidate}") as (process, output):
                harness.eventually(lambda: candidate in output() and candidate in observed())
                ctl.end_tokens("ann", "annpw")
                process.terminate()
                assert process.wait(harness.WAIT_S) == 0
            assert not ctl.ok(f"{ANN} get app/vote --prefix"), "the candidate did not resign"


def mirror(ctl):
    """Within one cluster: root reads keys that ann cannot, and ann writes the copies."""
    line = f"{ROOT} make-mirror {ctl.endpoints} --prefix=source/ --dest-prefix=app/copy/"
    ctl.fails(f"{line} --dest-user=ann:wrong", 2, WRONG_PASSWORD)
    ctl.ok(f"{ROOT} put source/a 1")
    ctl.fails(line, 1, "etcdserver: user name is empty")
    ctl.fails(f"{ANN} make-mirror {ctl.endpoints} --prefix=source/ --rev=1", 1, DENIED)
    with ctl.background(f"{line} --dest-user=ann --dest-password=annpw"):
        harness.eventually(lambda: ctl.ok(f"{ANN} get app/copy/a"))
        ctl.end_tokens("ann", "annpw")
        ctl.end_tokens("root", "rootpw")
        ctl.ok(f"{ROOT} put source/b 2")
        harness.eventually(lambda: ctl.ok(f"{ANN} get app/copy/b"))


def load_generator(ctl):
    def run(line):
        words = [LOADGEN, "run", *line.split(), f"--target={ctl.endpoints}", "--keys=5", "--streams=2", "--rate=100",
                 "--warmup=0s", "--duration=1s", "--quiet"]
        return subprocess.run(words, capture_output=True, text=True, timeout=90, check=False)

    ctl.ok(f"{ROOT} role add bench")
    ctl.ok(f"{ROOT} role grant-permission bench readwrite bench/ --prefix")
    for i in range(3):
        ctl.ok(f"{ROOT} user add u{i}:pw")
    for i in range(2):
        ctl.ok(f"{ROOT} user grant-role u{i} bench")
    for line in ("mixed --preload --user=u:pw --users=2", "watch --watchers=8 --user=u:pw --users=2",
                 "keepalive --user=u0:pw", f"kube {ROOT}"):
        done = run(line)
        assert done.returncode == 0 and "etcdserver" not in done.stdout, done
    for line, message in (("range --user=u0:wrong", "cannot log in as u0: " + WRONG_PASSWORD),
                          ("range --user=u:pw --users=4", "cannot log in as u3"),
                          ("watch --watchers=8 --user=u:pw --users=3 --connections=1", DENIED)):
        done = run(line)
        assert done.returncode == 1 and message in done.stderr, done


def load_generator_logs_in_again(ctl):
    def version():
        return sum(kv["version"] for kv in json.loads(ctl.ok(f"{ROOT} get app/load/ --prefix -w json")).get("kvs", []))

    process = subprocess.Popen([LOADGEN, "run", "put", f"--target={ctl.endpoints}", ANN, "--prefix=app/load/",
                                "--keys=1", "--connections=2", "--streams=2", "--rate=100", "--duration=5m", "--quiet"])
    try:
        harness.eventually(version)
        ctl.end_tokens("ann", "annpw")
        before = version()
        harness.eventually(lambda: version() > before + 20)
    finally:
        process.kill()
        process.wait()


def local_cluster():
    with tempfile.TemporaryDirectory() as top:
        def local(line):
            done = subprocess.run([os.path.join(harness.ROOT, "deploy", "local.sh"), f"--dir={top}/c",
                                   f"--bin-dir={harness.BIN_DIR}", *line.split()],
                                  capture_output=True, text=True, timeout=180, check=False)
            assert done.returncode == 0, done
            return done.stdout.strip()

        try:
            said = local(f"up --auth --voters=1 --learners=1 --proxies=1 --base-port={harness.free_base_port()}")
            ctl = Ctl(local("endpoints proxy"))
            ctl.fails("put a 1", 1, "etcdserver: user name is empty")
            script = f"{said.splitlines()[-1]}; {shlex.join(ctl.words)} put a 1"
            assert subprocess.check_output(["sh", "-c", script], timeout=60) == b"OK\n"
            assert local("leader") == "v1"
            for line in ("add-learner", "add-proxy", "add-voter", "stop p1", "up"):
                local(line)
            assert local("status").count(" ready ") == 6
        finally:
            local("down")


def main():
    results = harness.Results()
    results.case("coppicectl answers as etcdctl does", same_as_etcdctl)
    with open_cluster() as endpoint:
        if results.case("auth enable and status", enable_and_status, Ctl(endpoint)):
            for case in (environment_and_tokens, a_password_on_stdin_is_text, a_new_password_is_neither_cut_nor_empty,
                         prompt_hides_the_password, endpoints_and_snapshots, watch_outlives_its_token,
                         keep_alive_outlives_its_token, locks_and_elections, mirror, load_generator,
                         load_generator_logs_in_again):
                results.case(case.__name__.replace("_", " "), case, Ctl(endpoint))
    results.case("deploy/local.sh up --auth", local_cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
