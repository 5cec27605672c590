"""The command lines that ctl_etcdctl.py gives to both etcdctl 3.7 and coppicectl, in the syntax of ctl_tool.Tool.

ctl_etcdctl.py fills in the braces: {r2} is the second revision of the case; {lease} and {member} were created last.
"""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Until:
    """A command that is interrupted once its output matches `pattern` and the steps in `during` have run."""

    line: str
    pattern: str
    during: tuple = ()


@dataclasses.dataclass(frozen=True)
class Await:
    """A command that is repeated until its output matches `pattern`."""

    line: str
    pattern: str


def formats(*lines, names=("simple", "json", "fields", "protobuf", "table")):
    return [line.replace(" < ", f" -w {name} < ") if " < " in line else f"{line} -w {name}"
            for line in lines for name in names]


def with_hex(*lines):
    return formats(*(f"{line} --hex" for line in lines), names=("simple", "json", "fields"))


TEXT = ("simple", "json", "fields")
FILL = ["put k/b 3", "put k/a 1", "put k/d 2", "put k/c '<ü&>'", "put k/b 4", "del k/d"]

# These change nothing and run on the keys of FILL, so even revisions and protobuf bytes must be equal.
READS = [
    *formats("get k/ --prefix", "get none", "member list", "endpoint status", "endpoint health", "endpoint hashkv",
             "alarm list", "alarm disarm", "downgrade validate 0.17", "auth status", "user list", "role list",
             'txn < value("k/a") = "\\061"\n\nget k/a\n\n\n', "move-leader {leader} --endpoints={voters}"),
    *with_hex("get k/a", "member list", "endpoint status", "endpoint hashkv", "alarm list"),
    *(f"get k/ --prefix {flags}" for flags in (
        "--keys-only", "--print-value-only", "--count-only -w fields", "--count-only", "--limit=2 -w json",
        "--limit 0x1",
        "--rev={r3}", "--consistency=s", "--consistency=x", "--order=DESCEND", "--sort-by=MODIFY", "--sort-by=x",
        "--min-create-rev={r2}", "--max-create-rev={r2}", "--min-mod-rev={r4}", "--max-mod-rev={r4}",
        "--min-mod-rev=3 --max-mod-rev=2", "--min-create-rev=3 --max-create-rev=2",
        "--keys-only --count-only -w fields",
        "--stream", "--stream -w protobuf", "--stream --limit=1 -w json", "--stream --order=DESCEND", "--from-key",
        "--max-recv-bytes=10", "--max-recv-bytes=10000", "--max-request-bytes=3", "--print-value-only --write-out=json",
        "--keepalive-time=20s --keepalive-timeout=5s", "--command-timeout=20s --dial-timeout=20s", "--debug", "--cert=",
        "--rev=99999", "-w none", "--no-such-flag")),
    "get k/b --from-key", "get k/a k/c", "get", "g k/a", "--rev {r2} get k/a", "mem l", "end stat",
    "endpoint --cluster hashkv",
    "e", "--no-such-flag", "ETCDCTL_WRITE_OUT=json get k/a", "ETCDCTL_ENDPOINTS={v1} get k/a",
    "member list --consistency=s", "member list --consistency=x", "endpoint hashkv --rev={r2}",
    "endpoint hashkv --rev=99999",
    "endpoint hashkv --cluster", "endpoint status --cluster", "endpoint health --cluster", "defrag", "defrag --cluster",
    *(f"--endpoints={{dead}} --endpoints={{v1}} --command-timeout=3s {line}"
      for line in ("endpoint health", "endpoint status", "endpoint hashkv", "defrag")),
    *formats("--endpoints={dead} --command-timeout=200ms endpoint status", names=("json", "table")),
    "alarm list now", "alarm disarm now", "move-leader", "move-leader xyz", "move-leader 1234 --endpoints={voters}",
    "move-leader {leader} --endpoints={follower}", "downgrade validate", "downgrade enable 0.1", "downgrade cancel",
    "snapshot save {folder}/db", "snap s {folder}/db", "snapshot save", "snapshot save {folder}/missing/db",
    "check perf --load=x", "check datascale --load=x", "check perf --prefix=k/", "check datascale --prefix=k/",
    "completion", "completion csh",
    *(Until(f"watch k/a --rev={{r1}} -w {name}", pattern) for name, pattern in (
        ("simple", "1\n"), ("json", "\n"), ("fields", 'Lease" : 0\n'), ("protobuf", r"\*\x011"))),
    Until("watch k/ --prefix --prev-kv --progress-notify --rev={r5}", "DELETE\nk/d\n2\nk/d\n\n"),
    Until("ETCDCTL_WATCH_KEY=k/a ETCDCTL_WATCH_RANGE_END=k/c watch --rev={r5}", "4\n"),
    Until("watch k/a --rev={r1} -- sh -c 'env | grep ^ETCD_WATCH | sort'", "VALUE.*\n"),
    Until("watch -i < wrong\nwatch\nwatch a b --prefix\nwatch --prefix k/c --rev {r1} -- echo ran\n", "ran\n"),
    Until("watch --interactive < watch a\nwatch b\nprogress\n", "(progress notify: [0-9]+\n){2}"),
    "watch k/a --rev={r1} -- false", "watch k/a --rev={r1} -w table", "watch", "watch a b --prefix", "watch a --",
    "watch -i", "watch -i < watch --wrong\n", "ETCDCTL_WATCH_KEY=a watch b", "ETCDCTL_WATCH_RANGE_END=a watch b",
]

# Each program runs a whole case in turn. A case leaves the cluster as it found it.
CHANGES = {
    "keys": [
        *formats("put a 1", "del a"), *formats("put a 2 --prev-kv", names=TEXT), "put a --ignore-value",
        "put a 3 --ignore-lease",
        "put b < from stdin", "put b", "put c 123456 --max-request-bytes=4", "get a c -w json", "del a b",
        "del b c --range --prev-kv",
        *formats("txn < \nput t/a 1\ng t/a --min-mod-rev=1\ndel t/b t/c --range --prev-kv\n\n\n", names=TEXT),
        'txn -i < mod("t/a") = "1"\n\n\nget t/a\n\n', "txn --interactive < \n", "del t/ --prefix -w json", "put z 1",
        "del y --from-key --prev-kv -w fields", "compaction {r2}", "compaction --physical {r3}", "compact {r3}",
        *formats("watch a --rev={r1}", names=TEXT)],
    "leases": [
        "lease grant 600", "put l 1 --lease={lease}", *with_hex("get l", "lease list"),
        *formats("lease timetolive {lease} --keys", "lease keep-alive {lease} --once", "lease list",
                 names=(*TEXT, "table")),
        Until("lease keep-alive {lease}", "\n"), "lease revoke {lease}", "lease timetolive {lease}",
        "lease revoke {lease}",
        "lease keep-alive {lease}", "lease keep-alive --once {lease}", "lease grant 600 -w json",
        "lease revoke {lease} -w fields", "lease grant x"],
    "locks": [
        "lock m echo held", "lock m --ttl=30 -- sh -c 'echo $ETCD_LOCK_KEY; exit 7'", "lock m no-such-program", "lock",
        Until("lock m", "\n\n"), Until("elect e me", "me\n",
                                       (Until("elect --listen e", "me\n"), Until("elect -l e", "me\n"))),
        "elect e", "elect -l e me"],
    "members": [
        "member add n --learner --peer-urls=http://{dead}", "member update {member} --peer-urls=http://{dead2}",
        "member promote {member}", "member list -w json", "member remove {member}",
        "member add n --learner --peer-urls=http://{dead} -w json --hex",
        "member update {member} --peer-urls=http://{dead2} -w json", "member remove {member} -w json --hex",
        "member remove {member}", "member add n", "member remove xyz"],
    "mirror": [
        "put from/a 1", "put from/b 2",
        *(Until(f"make-mirror --prefix=from/ {flags} {{v1}}", "",
                (Await(f"get {key}", "2\n"), f"del {key[:-1]}a", f"del {key}"))
          for flags, key in (("--dest-prefix=to/", "to/b"), ("--no-dest-prefix --max-txn-ops=1", "b"),
                             ("--rev={r2} --dest-prefix=to/", "to/b"))),
        "make-mirror", "make-mirror --dest-prefix=a --no-dest-prefix {v1}", "del from/ --prefix"],
    "downgrade": ["downgrade enable 0.17", "downgrade enable 0.17", "downgrade cancel",
                  Await("downgrade validate 0.17", "success")],
}

ROOT = "--user=root:pw"
AUTH = [
    "user add root:pw", "user add ann --new-user-password=old -w json",
    "user add bob --interactive=false -w protobuf < pw\n",
    "user add cert --no-password -w fields", "user passwd ann < pw\npw\n",
    "user passwd bob --interactive=false < new\n",
    "role add app", "role grant-permission app readwrite app/ --prefix",
    "role grant-permission app read x --from-key -w json",
    "user grant-role ann app", *formats("role get app", "user get ann", "user list", "role list"),
    "user get ann --detail",
    "auth enable", "get app/a", "--user=ann --password=pw put app/a 1", "--user=ann get app/a < pw\n",
    "--auth-jwt-token={token} get app/a", "--auth-jwt-token=wrong get app/a",
    *(f"{user} {line}" for user in ("--user=ann:pw", "--user=ann:wrong") for line in (
        "get other", "endpoint health", "endpoint status", "endpoint hashkv", "alarm list", "defrag", "watch other",
        "watch other -w json")),
    "--user=ann:pw snapshot save {folder}/db",
    Until(f"{ROOT} make-mirror --prefix=app/a --dest-prefix=app/b --dest-user=ann --dest-password=pw {{v1}}", "",
          (Await(f"{ROOT} get app/b", "1\n"),)),
    f"{ROOT} auth disable", "del app/ --prefix", "role revoke-permission app app/ --prefix",
    "role revoke-permission app x --from-key", "user revoke-role ann app", "role delete app", "role delete root",
    *(f"user delete {name}" for name in ("root", "ann", "bob", "cert")),
]

CERTIFICATE = "--cert={cert} --key={key}"
TLS = [
    f"--cacert={{ca}} {CERTIFICATE} put s/a 1",
    f"--insecure-skip-tls-verify --insecure-transport=false {CERTIFICATE} get s/a",
    "--cacert={folder}/missing get s/a",
    Until(f"--cacert={{ca}} {CERTIFICATE} make-mirror --prefix=s/a --dest-prefix=s/b --dest-cacert={{ca}} "
          "--dest-cert={cert} --dest-key={key} --dest-insecure-transport=false {v1}", "",
          (Await(f"--cacert={{ca}} {CERTIFICATE} get s/b", "1\n"),)),
    f"--cacert={{ca}} {CERTIFICATE} del s/ --prefix",
]

DISCOVERY = [f"--endpoints={{dead}} --command-timeout=3s {flags} member list" for flags in (
    "-d db.test", "--discovery-srv=db.test --discovery-srv-name=blue", "-d db.test --insecure-discovery=false",
    "-d none.test")]

CHECKS = [f"check {name} --load=s --prefix={name}/ --auto-compact --auto-defrag" for name in ("perf", "datascale")]

# Their text names the program, so only the exit status and the streams are compared.
OWN_TEXT = ["version", "options", "help", "help get", "get --help", "get -h", "alarm",
            *(f"completion {shell}" for shell in ("bash", "zsh", "fish", "powershell"))]

# The exit status of etcdctl and of coppicectl where docs/reference/coppicectl.md lists a difference.
DIFFERENCES = {
    "--version": (1, 0), "endpoint wrong": (0, 1), "help wrong": (0, 1), "put a b c": (0, 128),
    "--endpoints={dead} --command-timeout=200ms get a": (1, 2), "get a --count-only -w json": (128, 0),
    "ETCDCTL_WRITE_OUT=json get a -w simple": (1, 0), "--endpoints={voters} snapshot save {folder}/db": (5, 0),
    "lock m -- sh -c 'kill $$'": (255, 143),
    "--endpoints={dead},{voters} --command-timeout=3s move-leader {leader}": (1, 0),
}
