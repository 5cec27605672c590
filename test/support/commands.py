"""The command lines that every implementation must answer alike, and how answers are compared.

A case is a name and steps, run in order against one server from its first revision on: revisions
are compared as they are. A step is a command line, or a Watch around command lines.
"""

import contextlib
import dataclasses
import os
import re
import shlex
import subprocess
import tempfile
import time

from cluster.ctl import environment
from support import harness
from support.watch_tap import WatchTap

SURPLUS_S = 0.3  # for a live watch to show more than it should


@dataclasses.dataclass(frozen=True)
class Step:
    line: str
    stdin: str = ""


@dataclasses.dataclass(frozen=True)
class Watch:
    """`line` runs while `during` does; it is over when it ends or its output matches the pattern `until`.

    Tools print an event in several writes, so `until` must reach the end of the last event.
    `live`: the first change waits until the watch exists, and each other one for the event of the change before
    it, so that each has its own reply.
    """

    line: str
    during: tuple = ()
    live: bool = False
    until: str = "end of the watch"


def txn(compares, success=(), failure=(), options=""):
    """A txn step: each argument is the lines of one block."""
    text = "".join("".join(f"{line}\n" for line in block) + "\n"
                   for block in (compares, success, failure))
    return Step(f"txn {options}".strip(), text)


def formats(line, names=("simple", "json", "fields")):
    return [Step(f"{line} -w {name}") for name in names]


def _range_cases():
    fill = [Step(f"put r/{key} {value}") for key, value in
            (("b", 3), ("a", 1), ("d", 2), ("c", 5), ("b", 4), ("a", 9))]
    orders = [Step(f"get r/ --prefix --sort-by={by} --order={order}")
              for by in ("CREATE", "KEY", "MODIFY", "VALUE", "VERSION")
              for order in ("ASCEND", "DESCEND")]
    return fill + orders + formats("get r/a") + formats("get r/ --prefix --limit=2") + [
        Step("get r/ --prefix --keys-only"), Step("get r/ --prefix --print-value-only"),
        Step("get r/ --prefix --hex"), Step("get r/b r/d"), Step("get r/c --from-key"),
        Step("get r/d r/b"), Step("get r/nothing"), Step("get r/nothing -w json"),
        Step("get '' --prefix --keys-only"), Step("get '' --from-key --limit=2 --keys-only"),
        Step("get r/a --consistency=s"), Step("get r/ --prefix --consistency=l --limit=1 -w json"),
        Step("get r/ --prefix --sort-by=VALUE"), Step("get r/a --rev=3"), Step("get r/a --rev=2"),
        Step("get r/ --prefix --rev=4 -w json"), Step("get r/b --rev=6 -w fields")]


CASES = {
    "put": formats("put p/a 1") + formats("put p/a 2 --prev-kv") + [
        Step("put p/stdin", "from stdin\n"), Step("get p/stdin"), Step("put p/empty ''"),
        Step("get p/empty -w json"), Step("put -- p/-dash --value"), Step("get p/-dash"),
        Step("put 'p/[x]' '[y]'"), Step("get p/[ -w fields --prefix"), Step("put p/ü grün"),
        Step("get p/ü -w fields"), Step("put p/lines 'two\nlines'"), Step("get p/lines -w fields"),
        Step("put p/a --ignore-value"), Step("get p/a -w json"),
        Step("put p/a other --ignore-lease"), Step("get p/a -w json")],
    "get": _range_cases(),
    "del": [Step(f"put d/{key} {key}") for key in "abcdefgh"]
    + formats("del d/a") + formats("del d/b --prev-kv") + formats("del d/c --prev-kv") + [
        Step("del d/d --prev-kv -w fields"), Step("del d/none"), Step("del d/e d/g --prev-kv"),
        Step("get d/ --prefix -w json"), Step("del d/ --prefix --prev-kv"),
        Step("put x/1 1"), Step("put x/2 2"), Step("del x/2 --from-key"),
        Step("put x/1 again"), Step("get x/1 -w json"), Step("del '' --prefix"),
        Step("get '' --prefix -w json")],
    "txn": [Step("put t/a 1"), Step("put t/b 2")] + [
        txn(['value("t/a") = "1"'], ["put t/a 2", "get t/a", "del t/b --prev-kv"], ["get t/b"],
            f"-w {form}") for form in ("simple", "json", "fields")] + [
        txn(['ver("t/none") = "0"'], ["put t/none 1"], ["get t/none"]),
        txn(['create("t/a") > "0"', 'mod("t/a") < "2"'], ["get t/a"], ["get t/ --prefix"]),
        txn(['version("t/a") != "1"'], [], ["get t/a"]),
        txn(['val("t/a") < "9"'], ["put t/c \"x y\"", 'put t/d "q\\"q"']),
        txn(['val("t/a")\t<\t"9"'], ["get t/ --prefix --print-value-only"]),
        txn([], ["get t/ --prefix --keys-only", "get t/a --rev=2"]),
        txn([], ["put t/a 5 --prev-kv", "del t/ --prefix", ], [], "-w json"),
        txn([], ["put t/z 1", "get t/z"], [], "-i"),
        txn([], [], []), Step("get t/ --prefix -w json")],
    "refusals": [Step("put k 1"), Step("put k 2"), Step("get ''"), Step("put '' x"),
                 Step("del ''"), Step("get k --rev=100"), Step("put nothing --ignore-value"),
                 Step("put nothing x --ignore-lease"), Step("put k x --lease=12"),
                 txn([], ["put k 1", "put k 2"]), txn([], ["put k 1", "del k"]),
                 txn([], ["get k"], ["del a z", "put k 3"]),
                 txn([], [f"put many/{i} x" for i in range(129)]),
                 txn([f'mod("k{i}") = "0"' for i in range(129)]),
                 txn(['mod("") = "0"'], ["get k"]),
                 txn([], ["get k --rev=99"]), Step("put big", "x" * (1600 * 1024)),
                 Step("get '' --prefix -w json")],
    "compaction": [Step(f"put c/a {i}") for i in range(6)] + [
        Step("compaction 4"), Step("get c/a --rev=3"), Step("get c/a --rev=4"),
        Step("compaction 4"), Step("compaction 3"), Step("compaction 99"),
        Watch("watch c/a --rev=2"), Step("compaction 6 --physical"), Step("get c/a --rev=5"),
        Step("get c/a -w json"), txn([], ["get c/a --rev=2"])],
    "watch": [
        Watch("watch w/a --rev=2", (Step("put w/a 1"), Step("put w/b no"), Step("del w/a"),
                                    Step("put w/a end-1")), until="end-1\n"),
        Watch("watch w/ --prefix --rev=2 --prev-kv",
              (Step("put w/c 1"), Step("put w/c 2"), Step("del w/ --prefix"),
               txn([], ["put w/x 1", "put w/y 2"]), Step("put w/end end-2")), until="end-2\n"),
        Watch("watch w/a w/c --rev=4", (Step("put w/b 1"), Step("put w/c outside"),
                                        Step("put w/bb end-3")), until="end-3\n"),
        Watch("watch w/ --prefix --prev-kv -w json",
              (Step("put w/j 1"), Step("put w/j 2"), Step("del w/j"), Step("put w/k 3"),
               txn([], ["put w/x 1", "put w/y 2"])), live=True, until=r'"dy95".*\n'),
        Watch("watch w/ --prefix -w fields", (Step("put w/f 1"), Step("del w/f")), live=True,
              until=r'(?s)DELETE.*"Lease" : 0\n'),
        Watch("watch w/exec -- sh -c "
              "'echo $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_EVENT_TYPE'",
              (Step("put w/exec 1"), Step("del w/exec")), live=True, until=r'"DELETE"\n')],
    # {lease}: the one that was granted last.
    "lease": [Step("lease list"), Step("lease grant 100"), Step("put l/a 1 --lease={lease}"),
              Step("put l/b 1 --lease={lease}"), Step("get l/a -w json"), Step("get l/a -w fields"),
              *formats("lease timetolive {lease}"), *formats("lease timetolive {lease} --keys"),
              *formats("lease list"), *formats("lease keep-alive --once {lease}"),
              Step("put l/a 2 --ignore-lease"), Step("put l/b moved"),
              Step("lease timetolive {lease} --keys"),
              txn(['ver("l/a") = "9"'], ["get l/a"], ["put l/c 3 --lease={lease}"]),
              Step("del l/c"), Step("lease timetolive {lease} --keys"),
              Watch("watch l/ --prefix --rev=9", (Step("lease revoke {lease}"), Step("put l/z 1")),
                    until="l/z\n1\n"),
              Step("get l/ --prefix"), *formats("lease timetolive {lease}"),
              Step("lease revoke {lease}"), Step("lease keep-alive --once {lease}"),
              Step("lease keep-alive {lease}"), Step("put l/a 1 --lease={lease}"),
              txn([], ["put l/a 1 --lease={lease}"]), Step("lease grant 1"),
              Step("lease grant 0"), Step("lease grant -- -5"), Step("lease grant 9000000001"),
              *formats("lease grant 500"),  # the ones above could expire before the revocation
              *formats("lease revoke {lease}"), Step("get l/ --prefix -w json")],
    "wrong-words": [Step("get"), Step("get a b --prefix"), Step("get a --prefix --from-key"),
                    Step("put"), Step("put a b --ignore-value"), Step("del"),
                    Step("get a --order=x"), Step("get a --sort-by=x"),
                    Step("put a b --lease=12 -w table"), Step("watch"), Step("compaction"),
                    Step("compaction x"), Step("get a -w nothing"),
                    txn([], ["put a"]), txn([], ["del a b c"]), txn([], ["get a --order=x"]),
                    txn([], ["get a --prefix --from-key"]), txn([], ["post a b"]),
                    Step("endpoint"), Step("member"), Step("lease"), Step("lease grant"),
                    Step("lease grant x"), Step("lease revoke"), Step("lease revoke xyz"),
                    Step("lease timetolive"), Step("lease keep-alive")],
    "endpoint-status": formats("endpoint status", ("simple", "json", "fields", "table")),
    "endpoint-health": formats("endpoint health", ("simple", "json", "fields", "table")),
    "member-list": formats("member list", ("simple", "json", "fields", "table")),
}


@dataclasses.dataclass
class Answer:
    line: str
    code: int
    out: str
    err: str


class Runner:
    """Runs cases with one tool against one endpoint."""

    def __init__(self, tool, endpoint, timeout_s=harness.WAIT_S):
        self.tool, self.endpoint = tool, endpoint
        self.words = [tool, f"--endpoints={endpoint}"]
        self.timeout_s = timeout_s
        self.lease = ""  # the id of the last one granted
        self.env = environment()

    def run(self, steps):
        """The answers to the steps, in order."""
        answers = []
        for step in steps:
            answers += self._watch(step) if isinstance(step, Watch) else [self._step(step)]
        return answers

    def _step(self, step):
        line, stdin = (text.replace("{lease}", self.lease) for text in (step.line, step.stdin))
        try:
            done = subprocess.run(self.words + shlex.split(line), input=stdin.encode(),
                                  capture_output=True, timeout=self.timeout_s, env=self.env,
                                  check=False)
        except subprocess.TimeoutExpired:
            return Answer(step.line, -1, "", f"no end within {self.timeout_s} s")
        granted = re.search(rb"lease ([0-9a-f]{16}) granted with TTL\(\d+s\)\n", done.stdout)
        self.lease = granted[1].decode() if granted else self.lease
        return Answer(step.line, done.returncode, done.stdout.decode(errors="backslashreplace"),
                      done.stderr.decode(errors="backslashreplace"))

    def _watch(self, watch):
        with contextlib.ExitStack() as stack:
            out = stack.enter_context(tempfile.TemporaryFile())
            tap = stack.enter_context(contextlib.closing(WatchTap(self.endpoint))) if watch.live else None
            watcher = stack.enter_context(subprocess.Popen(
                [self.tool, f"--endpoints={tap.address if tap else self.endpoint}", *shlex.split(watch.line)],
                stdout=out, stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, env=self.env))
            stack.callback(watcher.kill)

            def wait_for(condition, what):
                try:
                    harness.eventually(lambda: condition() or watcher.poll() is not None, self.timeout_s, 0.01)
                except AssertionError:
                    raise AssertionError(f"`{watch.line}`: no {what}; it printed {written_to(out)!r}") from None

            if watch.live:
                wait_for(tap.created.is_set, "confirmation")
            answers = []
            for step in watch.during:
                before = tap.messages if tap else 0
                answers.append(self._step(step))
                if watch.live:
                    wait_for(lambda: tap.messages > before, f"event for {answers[-1]}")
            wait_for(lambda: re.search(watch.until, written_to(out)), repr(watch.until))
            if watch.live:
                time.sleep(SURPLUS_S)
            code = watcher.poll()
            watcher.kill()
            return answers + [Answer(watch.line, code or 0, written_to(out), watcher.stderr.read().decode())]


def written_to(file):
    """What a child has written to a file so far. It shares the file's offset, which a seek would move."""
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors="backslashreplace")


# Masked: ids, version, sizes, raft term and index; and what no two runs share, how long it took.
# A pattern's group 1 stays in front of the mask.
MASKS = [
    # JSON and fields.
    (r'("(?:cluster_id|member_id|leader|ID|id|lease)":)\d+', "<id>"),
    (r'("(?:ClusterID|MemberID|Leader|ID)" : )\d+', "<id>"),
    (r'("Lease" : )[1-9]\d*', "<id>"),
    (r"((?:^|lease ))[0-9a-f]{16}\b", "<id>"),
    (r'(remaining\(|"ttl":)\d+', "<seconds>"),
    (r'("TTL" : )\d+(?=\n"GrantedTTL")', "<seconds>"),
    (r'("(?:version|Version)"(?::| : ))"[^"]*"', "<version>"),
    (r'("(?:dbSize|dbSizeInUse)":)\d+', "<size>"),
    (r'("DBSize" : )\d+', "<size>"),
    (r'("(?:raft_term|raftTerm|raftIndex|raftAppliedIndex)":)\d+', "<raft>"),
    (r'("(?:RaftTerm|RaftIndex|RaftAppliedIndex)" : )\d+', "<raft>"),
    (r'("took":)"[^"]*"', "<took>"),
    (r'("Took" : )\S+', "<took>"),
    (r"(took = )\S+", "<took>"),
]


def mask_row(cells):
    """A row of `endpoint status`: endpoint, ID, version, size, leader?, learner?, term, 2 indexes;
    of `member list`: ID, status, ...; of `endpoint health` (table): endpoint, health, took, error."""
    if len(cells) == 10:
        return cells[:1] + ["<id>", "<version>", "<size>"] + cells[4:6] + ["<raft>"] * 3 + cells[9:]
    if len(cells) == 6:
        return ["<id>"] + cells[1:]
    if len(cells) == 4:
        return cells[:2] + ["<took>"] + cells[3:]
    return cells


def in_order(text):
    """A lease's keys, which etcd has in any order: in JSON, in a sentence, or a line each."""
    text = re.sub(r'(?<="keys":\[)[^]]*', lambda keys: ",".join(sorted(keys[0].split(","))), text)
    text = re.sub(r"(?<=attached keys\(\[)[^]]*", lambda keys: " ".join(sorted(keys[0].split(" "))), text)
    return re.sub(r'(^"Key" : .*\n)+', lambda keys: "".join(sorted(keys[0].splitlines(True))), text, flags=re.M)


def normalized(text, line, names):
    """`text` with masks, and with addresses by what they are: {"127.0.0.1:2379": "CLIENT"}."""
    for address, name in names.items():
        text = re.sub(re.escape(address) + r"(?!\d)", name, text)
    for pattern, mask in MASKS:
        text = re.sub(pattern, r"\1" + mask, text, flags=re.M)
    # etcdctl's log lines carry times and random names; what they tell is the error.
    text = re.sub(r'^\{"level":"warn".*?"error":"(.*?)"\}$', r"warn: \1", text, flags=re.M)
    if line.startswith("lease timetolive"):
        return in_order(text)
    if not line.startswith(("endpoint", "member")):
        return text
    lines = []
    for row in text.splitlines():
        if row.startswith("+--"):
            continue  # its width follows the masked cells
        if row.startswith("| "):
            cells = [c.strip() for c in row.strip("|").split(" | ")]
            lines.append(" | ".join(cells if cells[0].isupper() and cells[0] != "CLIENT"
                                    else mask_row(cells)))
        else:
            cells = row.split(", ")
            lines.append(", ".join(mask_row(cells)) if len(cells) > 1 and row[0] != "{"
                         and row[0] != "[" else row)
    return "\n".join(lines)


def serves(endpoint, name):
    answers = Runner("etcdctl", endpoint).run([
        Step(f"put {name}/a 1"), Step(f"get {name}/a"),
        txn([f'value("{name}/a") = "1"'], [f"put {name}/b 2"], [f"put {name}/b 3"]),
        Watch(f"watch {name}/b --rev=1", (Step(f"del {name}/b"),), until="DELETE\n.*\n\n")])
    assert [a.out for a in answers] == [
        "OK\n", f"{name}/a\n1\n", "SUCCESS\n\nOK\n", "1\n",
        f"PUT\n{name}/b\n2\nDELETE\n{name}/b\n\n"], answers
