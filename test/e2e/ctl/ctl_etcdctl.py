#!/usr/bin/env python3
"""Compares coppicectl with etcdctl 3.7 on one cluster: standard output, the use of standard error, and the exit status.

It also walks etcdctl's help, and fails on a command or flag that coppicectl lacks or that no case uses. etcdctl is the
one beside COPPICE_ETCD, or else the one that deploy/cluster/etcd.py builds. Arguments select cases by name.
"""

import os
import re
import signal
import subprocess
import sys
import tempfile

import ctl_etcdctl_cases as cases
import harness
from harness import COPPICECTL
from cluster import etcd as peer
from cluster import gateway
from cluster.ctl import environment
from ctl_etcdctl_cases import Await, Until
from support import network
from support.ctl_tool import Tool, raise_alarm

# What differs between two runs of one program.
MASKS = [
    (r"\b[\d.]+(µs|ms|ns|s)\b(?![)])", "<time>"),
    (r'("(?:raftIndex|raftAppliedIndex|dbSize|dbSizeInUse|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse)" ?: ?)\d+',
     r"\1<n>"),
    (r"[\d.]+ [kM]B(,| │) +[\d.]+ [kM]B(,| │) +\d+%", "<sizes>"),
    (r"((?:true|false)(?:,| │) +\d+)(?:(?:,| │) +\d+){2}", r"\1 <indexes>"),
    (r'(remaining\(|"ttl":|"TTL" : (?=\d+\n"Granted))\d+', r"\1<n>"),
    (r"(memberID:\d+) +", r"\1 "),  # Go's protobuf library varies this space on purpose.
    (r"(?m)^(m|e)/[0-9a-f]+$", r"\1/<lease>"),
]
REVISION = r'("(?:\w*revision|\w*Revision)" ?: ?|revision )([1-9]\d*)'
# etcdctl logs, and runs stty to read a password. coppicectl warns of the flags that Tool adds.
NOISE = r'(?m)^(\{"level":.*|\S*stty: .*|Warning: --\S+ has no effect .*)\n'


def find_etcdctl():
    beside = os.path.join(os.path.dirname(os.environ.get("COPPICE_ETCD", "")), "etcdctl")
    path = beside if "COPPICE_ETCD" in os.environ and os.access(beside, os.X_OK) else peer.build("etcdctl")
    return os.path.abspath(path) if path and "version: 3.7." in help_text(path, "version") else None


def help_text(program, *words):
    return subprocess.run([program, *words], capture_output=True, text=True, env=environment(), timeout=60,
                          check=False).stdout


def flags_in(text):
    """Long names, and pairs such as "-w, --write-out"."""
    found = re.findall(r"^ +(-\w, )?(--[\w-]+)", text, re.M)
    return {name for _, name in found} | {letter + name for letter, name in found}


def help_tree(etcdctl, path=()):
    """Yields the words and the flags of each command."""
    text = help_text(etcdctl, *path, "--help")
    lists = re.findall(r"^[A-Z][\w -]* [Cc]ommands:?\n((?:  \S.*\n)+)", text[text.index("Usage:"):], re.M)
    children = [line.split()[0] for line in "".join(lists).splitlines()]
    if not children:
        yield path, flags_in(text)
    for child in children:
        yield from help_tree(etcdctl, (*path, child))


def all_lines(steps):
    for step in steps:
        yield step if isinstance(step, str) else step.line
        yield from all_lines(getattr(step, "during", ()))


def every_command_and_flag_exists_and_is_compared(etcdctl):
    tree, everywhere = dict(help_tree(etcdctl)), flags_in(help_text(etcdctl, "options"))
    assert len(tree) > 45 and "--stream" in tree["get",] and "-w, --write-out" in everywhere, tree
    lines = list(all_lines([*cases.READS, *sum(cases.CHANGES.values(), []), *cases.AUTH, *cases.TLS, *cases.DISCOVERY,
                            *cases.CHECKS, *cases.OWN_TEXT]))

    def unused(flags, among):
        return [flag for flag in flags if flag.startswith("--") and not any(re.search(flag + r"(?![\w-])", x)
                                                                            for x in among)]

    problems = [f"no case uses {flag}" for flag in unused(everywhere, lines)]
    for path, flags in tree.items():
        name, ours = " ".join(path), help_text(COPPICECTL, *path, "--help")
        if f"coppicectl {name} " not in ours:
            problems.append(f"coppicectl lacks `{name}`")
        problems += [f"`{name}` lacks {flag}" for flag in (flags | everywhere) - flags_in(ours)]
        own = [line for line in lines if re.search(rf"(^| ){name}( |$)", line)]
        problems += [f"no case uses `{name}` {flag}" for flag in unused(flags - {"--help"}, own)]
        problems += [] if own else [f"no case uses `{name}`"]
    assert not problems, "\n  ".join(["", *problems])


class Run:
    """Run executes steps with one program, and records what can be compared."""

    def __init__(self, program, values, base, relative):
        self.tool, self.base, self.relative = Tool(values["v1"], program), base, relative
        self.values = values | {f"r{i}": base + i for i in range(1, 7)}
        self.answers = []

    def step(self, step):
        line = step if isinstance(step, str) else step.line
        if "{token}" in line:
            login = gateway.call(self.values["v1"], "auth/authenticate", {"name": "ann", "password": "pw"})
            self.values["token"] = login["token"]
        filled = line.format(**self.values)
        if isinstance(step, Until):
            with self.tool.background(filled) as done:
                done.expect(step.pattern)
                for inner in step.during:
                    self.step(inner)
                done.process.send_signal(signal.SIGINT)
                done.process.wait(harness.WAIT_S)
                return self.record(line, done)
        if isinstance(step, Await):
            harness.eventually(lambda: re.search(step.pattern, self.tool.run(filled).stdout))
        return self.record(line, self.tool.run(filled))

    def record(self, line, done):
        out = done.stdout
        if line.startswith("lease grant") and (found := re.search(r'lease (\w+) granted|"ID":(\d+)', out)):
            self.values["lease"] = found[1] or f"{int(found[2]):016x}"
        if line.startswith("member add") and (found := re.search(r'Member +(\w+) added|"member":\{"ID":"(\w+)"', out)):
            self.values["member"] = found[1] or found[2]
        self.answers.append((line, done.returncode, self.comparable(line, out), bool(re.sub(NOISE, "", done.stderr))))

    def comparable(self, line, out):
        for name in ("lease", "member"):
            if text := self.values.get(name):
                out = re.sub(f" *{text}|{int(text, 16)}", f"<{name}>", out)
        if self.relative:
            out = re.sub(REVISION, lambda found: f"{found[1]}base+{int(found[2]) - self.base}", out)
            if "protobuf" in line and out:  # Drop the header, which has the revision.
                wire = out.encode(errors="surrogateescape")
                return wire[:1] + wire[2 + wire[1]:]
            if line.startswith("member"):  # Members are ordered by their random IDs.
                out = re.sub(r'(?<="members":\[).*(?=\]\})',
                             lambda found: str(sorted(re.findall(r"\{.*?\}", found[0]))), out)
                out = re.sub(r'(?<=CLUSTER=")[^"]*', lambda found: ",".join(sorted(found[0].split(","))), out)
        if "protobuf" in line:
            return out
        for pattern, mask in MASKS:
            out = re.sub(pattern, mask, out)
        if "endpoint health" in line:  # etcdctl prints in the order of the answers, and the time sets a column's width.
            return sorted(re.sub("[ ─]+", " ", out).splitlines())
        return out


class Comparison:
    def __init__(self, etcdctl, cluster, folder):
        self.programs, self.cluster = (etcdctl, COPPICECTL), cluster
        self.ctl = Tool(cluster.node("v1").client)
        self.values = {"v1": self.ctl.endpoints, "voters": cluster.endpoints("voter"), "folder": folder,
                       "dead": f"{harness.HOST}:{harness.free_port()}",
                       "dead2": f"{harness.HOST}:{harness.free_port()}"}

    def find_leader(self):
        self.values |= {"leader": self.ctl.member_ids()[harness.leader(self.cluster)],
                        "follower": self.cluster.node(harness.follower(self.cluster)).client}

    @staticmethod
    def assert_equal(theirs, ours):
        differences = [f"{a[0]!r}\n  etcdctl    {a[1:]!a}\n  coppicectl {b[1:]!a}" for a,
                       b in zip(theirs, ours, strict=True) if a != b]
        assert not differences, "\n".join(["", *differences])

    def side_by_side(self, steps, base=0):
        runs = [Run(program, self.values, base, False) for program in self.programs]
        for step in steps:
            for run in runs:
                run.step(step)
        return [run.answers for run in runs]

    def in_turn(self, steps, flags=""):
        answers = []
        for program in self.programs:
            run = Run(program, self.values, self.ctl.json(f"{flags} get any")["header"]["revision"], True)
            for step in steps:
                run.step(step)
            answers.append(run.answers)
        self.assert_equal(*answers)

    def reads(self):
        base = self.ctl.revision()
        for line in cases.FILL:
            self.ctl.ok(line)
        self.find_leader()
        try:
            self.assert_equal(*self.side_by_side(cases.READS, base))
        finally:
            self.ctl.ok("del k/ --prefix")

    def alarms(self):
        member = self.ctl.member_ids()["v1"]
        raise_alarm(self.ctl.endpoints, member)
        theirs, ours = self.side_by_side([*cases.formats("alarm list", "endpoint health"),
                                          "alarm list -w fields --hex", "put a 1"])
        for line in cases.formats("alarm disarm"):
            for program, answers in zip(self.programs, (theirs, ours)):
                raise_alarm(self.ctl.endpoints, member)
                run = Run(program, self.values, 0, False)
                run.step(line)
                run.step("alarm list")
                answers += run.answers
        self.assert_equal(theirs, ours)

    def discovery(self, names):
        for service in ("_etcd-client", "_etcd-client-blue"):
            names.publish(f"{service}._tcp.db.test", "http://" + self.ctl.endpoints.replace(harness.HOST, "a.db.test"))
        self.assert_equal(*self.side_by_side(cases.DISCOVERY))

    def own_text(self):
        self.assert_equal(*([(line, code, bool(out), err) for line, code, out, err in answers]
                            for answers in self.side_by_side(cases.OWN_TEXT)))

    def differences(self):
        self.find_leader()
        theirs, ours = self.side_by_side(cases.DIFFERENCES)
        found = {a[0]: (a[1], b[1]) for a, b in zip(theirs, ours)}
        assert found == cases.DIFFERENCES, found.items() - cases.DIFFERENCES.items()

    def checks(self):
        """The figures and the verdict depend on the machine. etcdctl also draws its progress bar into a pipe."""
        def shape(program, line):
            shorter = " --duration=2s" if program == COPPICECTL and line.startswith("check perf") else ""
            done = Tool(self.ctl.endpoints, program).run(line + shorter)
            assert done.returncode == (0 if done.stdout.splitlines()[-1].startswith("PASS") else 1), done
            text = re.sub(r"(?m)^.*(Throughput|Slowest|Stddev).*$", r"\1", done.stdout)
            return re.sub(r"(?m)^FAIL$", "PASS", re.sub(r"(revision|used :) -?[\d.]+", r"\1", text))

        for line in cases.CHECKS:
            theirs, ours = (shape(program, line) for program in self.programs)
            assert theirs == ours, (theirs, ours)


def tls(etcdctl, folder):
    with harness.coppice(1, tls=True) as cluster:
        comparison = Comparison(etcdctl, cluster, folder)
        comparison.values |= zip(("ca", "cert", "key"), (flag.split("=")[1] for flag in cluster.client_flags()))
        comparison.in_turn(cases.TLS, " ".join(cluster.client_flags()))


def main():
    etcdctl = find_etcdctl()
    if not etcdctl:
        return harness.skip_suite("put etcdctl 3.7 beside COPPICE_ETCD, or install Go 1.26 to build it")
    names = network.isolate()
    results = harness.Results()

    def case(name, *arguments):
        if len(sys.argv) == 1 or name in sys.argv:
            results.case(name, *arguments)

    case("help", every_command_and_flag_exists_and_is_compared, etcdctl)
    # Terms are compared, so a long election timeout keeps a busy machine from causing elections.
    extra = {"voter": ["--election-timeout=5000"]}
    with tempfile.TemporaryDirectory() as folder, harness.coppice(2, extra=extra) as cluster:
        comparison = Comparison(etcdctl, cluster, folder)
        for method in (comparison.reads, comparison.alarms, comparison.own_text):
            case(method.__name__, method)
        for name, steps in (*cases.CHANGES.items(), ("auth", cases.AUTH)):
            case(name, comparison.in_turn, steps)
        if names:
            case("discovery", comparison.discovery, names)
        else:
            results.skip("discovery", "namespaces are not permitted here")
        case("differences", comparison.differences)
        case("checks", comparison.checks)
        case("tls", tls, etcdctl, folder)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
