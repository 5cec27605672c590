#!/usr/bin/env python3
"""What a compiler cannot see: the include graph of common/README.md, purity, sizes, registration.

    deploy/tidy.py [--root DIR]

One line for each thing found, `file:line: what [rule]`; exit 1 if there is any.
"""

import argparse
import os
import re
import sys

import tidy_source
from python_imports import check_python_imports
from tidy_source import Tree

# Which part may include (and link) which. `loadgen`, `test`, `fuzz` and `bench` may use all.
ARROWS = {
    "base": set(),
    "raft": {"base"},
    "io": {"proto", "base"},
    "tls": {"io", "base"},
    "wal": {"io", "base"},
    "mvcc_types": {"base"},
    "auth": {"mvcc_types", "base"},
    "mvcc": {"auth", "mvcc_types", "base"},
    "mvcc_rocksdb": {"mvcc", "mvcc_types", "base"},
    "backup": {"auth", "mvcc", "mvcc_types", "replica", "base"},
    "replica": {"auth", "mvcc", "mvcc_types", "io", "proto", "base"},
    "state": {"auth", "mvcc", "mvcc_types", "replica", "base"},
    "rpc": {"io", "base"},
    "trace": {"rpc", "io", "base"},
    "load": {"auth", "io", "base"},
    "proto": set(),
    # io for rpc's sake, whose interface is in terms of io's loops.
    "api": {"auth", "load", "rpc", "trace", "io", "mvcc_types", "proto", "base"},
    "archive": {"process", "state", "backup", "replica", "mvcc", "mvcc_types", "io", "base"},
    "client": {"rpc", "proto", "base"},
    # Restores backups and reads data directories, so it knows their layout and can replay a log.
    "ctl": {"client", "process", "api", "archive", "backup", "mvcc", "mvcc_types", "mvcc_rocksdb", "state", "wal",
            "ui", "io", "proto", "base"},
    "process": {"api", "auth", "load", "replica", "rpc", "tls", "trace", "io", "base"},
    "links": {"api", "auth", "replica", "mvcc_types", "trace", "io", "proto", "base"},
    "ui": {"links", "api", "auth", "load", "rpc", "replica", "tls", "io", "proto", "base"},
    # What voters and learners share.
    "node": {"ui", "links", "process", "api", "auth", "backup", "rpc", "state", "replica", "mvcc", "mvcc_types",
             "io", "load", "trace", "proto", "base"},
}
COMMON = set(ARROWS) - {"client", "ctl"}
ARROWS["voter"] = COMMON
ARROWS["learner"] = COMMON - {"raft", "wal"}
# The proxy may use what learners and voters share, as long as no store and no raft comes with it.
ARROWS["proxy"] = ARROWS["learner"] - {"state", "mvcc", "mvcc_rocksdb", "backup", "archive", "node"}
ANY = {"loadgen", "test", "bench", "fuzz"}

# In the proxy, a folder includes only those after it.
PROXY_LAYERS = ["proxy/requests", "proxy/pool", "proxy/routing"]

# Pure parts: same inputs, same outputs. A folder, or a stem with its `stem_*` files; tests are left out.
PURE = [
    "voter/raft/", "common/replica/", "common/auth/", "common/links/census", "common/links/cluster_choice",
    "common/compat/", "common/migration/",
    *(f"common/api/watch/watch_{stem}" for stem in ("guard", "session", "writer")),
    *(f"client/{stem}" for stem in ("core", "credentials", "types", "endpoints", "keep_alive", "key_ledger", "retry",
                                    "session_revision", "watch_resume")),
    *(f"client/cache_{stem}" for stem in ("backlog", "contents", "core", "floors", "listing", "reads")),
    "proxy/grpc_proxy/resolver_lease",
    *(f"voter/leader/{stem}" for stem in ("authority", "lease_ages", "lessor", "registry_keeper", "session_keeper",
                                          "version_keeper")),
    "voter/stamps/", "common/archive/object", "learner/archive/recorder", "learner/archive/base_schedule",
    "proxy/routing/", "proxy/pool/backend_waits", "common/rpc/connection_admission", "voter/leader_contact",
    *(f"common/load/{stem}" for stem in ("accounting", "limiter", "sketch", "slow_log", "usage", "wait_history")),
    "proxy/pool/connection_plan", "proxy/requests/coalescer", "proxy/requests/waiting_groups", "proxy/watch/",
    *(f"voter/attach/{stem}" for stem in ("barrier", "calls", "copier", "cutover", "feed", "fence", "follower",
                                          "inspector", "loader", "member_check", "relay", "rounds", "snapshot",
                                          "survey", "users")),
]
# These parts take only a data type (io::Origin, trace::SpanRef) from a header that also has impure classes.
PURE_MAY_INCLUDE = {"proxy/requests/coalescer": ("common/io/activity.h", "common/trace/active_span.h"),
                    "proxy/requests/waiting_groups": ("common/io/activity.h", "common/io/fair_order.h")}
PURE_MAY_INCLUDE |= {part: ("common/io/activity.h",) for part in PURE if part.startswith(("voter/attach/", "voter/leader/lessor", "common/load/"))}
IMPURE = re.compile(
    r"(thread|mutex|shared_mutex|condition_variable|future|chrono|ctime|time\.h|random|fstream|"
    r"filesystem|unistd\.h|fcntl\.h|poll\.h|pthread\.h|sys/.*|netinet/.*|arpa/.*|"
    r"boost/asio.*|absl/time/.*|absl/synchronization/.*|common/base/clock\.h|grpc.*|"
    # frame.h and envelope.h are data: how bytes lie on the wire.
    r"common/io/(?!transport/(frame|envelope)\.h).*)$")

LINES_MAX = 500
LINES_NEVER = 800
FUNCTION_LINES_MAX = 70
# Files over 500 lines, each with its reason.
LONG_FILES = {
    "common/api/watch/watch_edge.cc": "the edge and its private streams call each other throughout",
    "common/links/request_server.cc": "the server, its peers and their repliers share one state",
    "common/rpc/session.cc": "settings, pings and GOAWAY all act on one nghttp2 session",
    "proto/rpc.proto": "etcd's one file of messages, in etcd's order",
    "proto/etcd/rpc.proto": "etcd's one file of messages, in etcd's order",
}

SLEEP = re.compile(r"\b(sleep_for|sleep_until|usleep|nanosleep|SleepFor|sleep)\s*\(")
# In pieces, so that this file does not find itself.
MACHINE_PATH = re.compile(r"(?<![\w.$}/~-])/(" + "|".join(
    ["work" + "/", "root" + "/", "home" + r"/[a-z_]\w*/", "Users" + r"/\w+/"]) + ")")


def part_of(path):
    """The part of common/README.md that a source file or header belongs to; None: no part."""
    pieces = path.split("/")
    if path.startswith("client/ctl/"):
        return "ctl"
    if path.startswith(("voter/raft/", "voter/wal/")):
        return pieces[1]
    if pieces[0] != "common":
        return pieces[0] if pieces[0] in ARROWS or pieces[0] in ANY else None
    if len(pieces) < 3:
        return None
    if pieces[1] == "mvcc":
        stem = os.path.splitext(pieces[-1])[0]
        if "rocks" in stem or "rocks" in pieces[2]:
            return "mvcc_rocksdb"
    if pieces[1] in ("compat", "migration"):  # their files are built into other libraries
        return "base" if pieces[2] == "previous_release.h" else "replica"
    return pieces[1]


def check_arrows(tree):
    for path in tree.cpp():
        part = part_of(path)
        if part is None or part in ANY:
            continue
        for line, header in tree.includes(path):
            other = part_of(header)
            if other in (None, part) or other in ARROWS[part]:
                continue
            tiers = {"voter", "learner", "proxy"}
            if tree.is_test(path) and other not in tiers | ANY:
                continue  # a test may drive its part through any common one
            yield path, line, f"{part} must not include {other} ({header})", "arrows"


def check_libraries(tree):
    """RocksDB only in mvcc's backend, grpc++ only in the client and in tests, neither in the proxy."""
    for path in tree.cpp():
        part = part_of(path)
        for line, header in tree.includes(path):
            if header.startswith("rocksdb/") and part != "mvcc_rocksdb" and part not in ANY \
                    and not tree.is_test(path):
                yield path, line, f"only mvcc's backend includes RocksDB ({header})", "libraries"
            if re.match(r"grpc(pp|\+\+)?/", header) and part not in ("client", "ctl", "proto") \
                    and part not in ANY and not tree.is_test(path):
                yield path, line, f"only client and tests use grpc++ ({header})", "libraries"
        if part == "proxy" and not tree.is_test(path):
            for header, via in tree.closure(path).items():
                if part_of(header) in ("raft", "mvcc", "mvcc_rocksdb", "wal"):
                    yield path, 1, f"the proxy gets {header} through {via}", "arrows"


def check_proxy_layers(tree):
    for path in tree.cpp():
        folder = os.path.dirname(path)
        if folder not in PROXY_LAYERS or tree.is_test(path):
            continue
        for header, via in sorted(tree.closure(path).items()):
            if os.path.dirname(header) in PROXY_LAYERS[:PROXY_LAYERS.index(folder)]:
                yield path, 1, f"{folder} must not include {header} (through {via})", "arrows"


def check_pure(tree):
    for pattern in PURE:
        starts = pattern if pattern.endswith("/") else (pattern + ".", pattern + "_")
        paths = [path for path in tree.cpp() if path.startswith(starts) and not tree.is_test(path)]
        if not paths:
            yield "test/lint/tidy.py", 1, f"PURE's pattern {pattern} matches no file", "pure"
        for path in paths:
            for header, via in sorted(tree.closure(path, PURE_MAY_INCLUDE.get(pattern, ())).items()):
                if IMPURE.match(header):
                    what = "" if via == path else f" through {via}"
                    yield path, 1, f"a pure part includes <{header}>{what}", "pure"


def _part_of_target(folder, target):
    part = part_of(folder + "/CMakeLists.txt")
    return target if (part, target) == ("mvcc", "mvcc_rocksdb") else part


def check_links(tree):
    targets = tidy_source.targets(tree)
    home = {t.name: _part_of_target(os.path.dirname(t.path), t.name) for t in targets}
    tests = {t.name for t in targets if t.is_test}
    for target in targets:
        if target.name in tests or home[target.name] is None or home[target.name] in ANY:
            continue
        for dep in target.deps:
            what = _wrong_link(target.name, home[target.name], dep, home.get(dep))
            if what:
                yield target.path, target.line, what, "links"
    yield from _proxy_links(targets, home)


def _wrong_link(name, part, dep, other):
    if other and other != part and other not in ARROWS[part]:
        return f"{name} ({part}) must not link {dep} ({other})"
    if "rocksdb" in dep.lower() and other is None and part != "mvcc_rocksdb":
        return f"only mvcc_rocksdb links RocksDB, not {name}"
    grpc = re.search(r"grpc\+\+|grpcpp", dep, re.I) or dep == "coppice_proto_grpc"
    if grpc and part not in ("client", "ctl", "proto"):
        return f"only client and tests link grpc++, not {name}"
    return None


def _proxy_links(targets, home):
    """Nothing that the proxy links may bring raft or a store along."""
    deps = {}
    for target in targets:
        deps.setdefault(target.name, []).extend(target.deps)
    for target in targets:
        if home[target.name] != "proxy" or target.is_test:
            continue
        seen, queue = {target.name}, [target.name]
        while queue:
            for dep in deps.get(queue.pop(), []):
                if dep not in seen:
                    seen.add(dep)
                    queue.append(dep)
        for dep in sorted(seen):
            if home.get(dep) in ("raft", "wal", "mvcc", "mvcc_rocksdb"):
                yield (target.path, target.line,
                       f"{target.name} must not link {dep}, through whatever", "links")


def check_registered(tree):
    for path in tree.files:
        if not path.endswith("_test.cc"):
            continue
        folder, name = os.path.split(path)
        lists = [f for f in tidy_source.cmake_files(tree) if folder.startswith(os.path.dirname(f))]
        if not any(re.search(r"(?<!\w)" + re.escape(name), tree.text(f)) for f in lists):
            yield path, 1, "no CMakeLists.txt names this test: it never runs", "registered"


def check_sleeps(tree):
    for path in tree.files:
        if not path.endswith("_test.cc"):
            continue
        code = tidy_source.blank(tree.text(path))
        for match in SLEEP.finditer(code):
            line = code.count("\n", 0, match.start()) + 1
            yield path, line, f"a unit test waits on the wall clock ({match.group(1)})", "sleeps"


def check_file_size(tree):
    for path in tree.files:
        if not path.endswith((".h", ".cc", ".py", ".sh", ".proto")):
            continue
        lines = tree.text(path).count("\n")
        if lines > LINES_MAX and path not in LONG_FILES:
            yield path, lines, f"{lines} lines; over {LINES_MAX} needs a reason in LONG_FILES", \
                "file-size"
        elif lines > LINES_NEVER and not path.endswith(".proto"):
            yield path, lines, f"{lines} lines; over {LINES_NEVER} has no excuse", "file-size"


def check_function_size(tree):
    for path in tree.files:
        if path.endswith((".h", ".cc")):
            functions = tidy_source.cpp_functions(tree.text(path))
        elif path.endswith(".py"):
            functions = tidy_source.python_functions(tree.text(path))
        else:
            continue
        for name, line, lines in functions:
            if lines > FUNCTION_LINES_MAX:
                yield path, line, f"{name} has {lines} lines, over {FUNCTION_LINES_MAX}", \
                    "function-size"


def check_machine_paths(tree):
    for path in tree.files:
        if not path.endswith(tidy_source.TEXT) and "." in os.path.basename(path).lstrip("."):
            continue
        for number, line in enumerate(tree.text(path).splitlines(), 1):
            match = MACHINE_PATH.search(line)
            if match:
                yield path, number, f"names one machine's path ({match.group(0)})", "machine-path"


def check_executable(tree):
    for path in tree.files:
        script = path.endswith(".sh") or path == ".ci/run" or \
            (path.endswith(".py") and tree.text(path).startswith("#!"))
        if script and not tree.executable(path):
            yield path, 1, "a script that cannot be executed: chmod +x", "executable"


CHECKS = [check_arrows, check_libraries, check_pure, check_links, check_registered, check_sleeps,
          check_file_size, check_function_size, check_machine_paths, check_executable,
          check_proxy_layers, check_python_imports]


def run(root):
    tree = Tree(root)
    return [finding for check in CHECKS for finding in check(tree)]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--root",
                        default=os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
    args = parser.parse_args()
    findings = run(args.root)
    for path, line, what, rule in findings:
        print(f"{path}:{line}: {what} [{rule}]")
    for path, reason in sorted(LONG_FILES.items()):
        if os.path.exists(os.path.join(args.root, path)):
            print(f"note: {path} may be long: {reason}")
    print(f"tidy: {len(CHECKS)} checks, {len(findings)} found")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
