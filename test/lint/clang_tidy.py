#!/usr/bin/env python3
"""clang-tidy over the C++ sources, fast enough for every test run.

    test/lint/clang_tidy.py [--build build] [--jobs N] [FILE...]

A file that was clean is not looked at again until it, a header of ours that it includes (through
others too), its compile command, a schema or .clang-tidy changes: what was clean is kept by content
hash in ${XDG_CACHE_HOME:-~/.cache}/coppice/clang-tidy, for all checkouts.
Tests, fuzz targets and benchmarks get only the bugprone checks.
The files that test/lint/lint_exempt.txt lists are left out.
Exit 1 if any file has a finding.

Most of the time goes into the headers that sources include. So many sources are looked at together, as
one source that includes them; those whose names are in each other's way are then looked at alone.
"""

import argparse
import concurrent.futures
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from lint import exempt_files
from tidy_source import Tree

BATCH_MAX = 100
# Speed does not matter in tests, their frameworks dictate names, and their loops wait for callbacks.
TEST_CHECKS = "--checks=-performance-*,-readability-identifier-naming,-bugprone-infinite-loop"


def cleaned_command(command):
    """The compiler's own arguments: no ccache in front, no precompiled header of g++ inside."""
    words = shlex.split(command)
    first = next(i for i, w in enumerate(words) if re.search(r"(^|/)(c\+\+|g\+\+|clang\+\+)[-\d]*$", w))
    kept, skip = [], False
    for word, following in zip(words[first:], words[first + 1:] + [""]):
        if skip:
            skip = False
        elif word == "-include" and "cmake_pch" in following:
            skip = True
        elif word not in ("-Winvalid-pch", "-Werror"):
            kept.append(word)
    return shlex.join(kept)


def sources_of(path, root):
    """Returns the parts of a unity source (cmake/UnitySources.cmake), or else the source itself."""
    if not re.search(r"/unity/[^/]+\.cxx$", path):
        return [path]
    with open(path, encoding="utf-8") as f:
        return [os.path.join(root, part) for part in re.findall(r'^#include "(.*)"$', f.read(), re.M)]


def load_commands(build, folder, root):
    """Compile commands by file, and the folder where clang-tidy finds the cleaned ones. Of a source
    that is compiled twice the first."""
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as f:
        listed = json.load(f)
    entries = {}
    for entry in listed:
        command = cleaned_command(entry["command"])
        for source in sources_of(entry["file"], root):
            path = os.path.relpath(os.path.realpath(source), root)
            entries.setdefault(path, dict(entry, file=source,
                                          command=command.replace(entry["file"], source)))
    with open(os.path.join(folder, "compile_commands.json"), "w", encoding="utf-8") as f:
        json.dump(list(entries.values()), f)
    return {path: entry["command"] for path, entry in entries.items()}


def digest(tree, path, command, config):
    state = hashlib.sha256()
    ours = sorted(h for h in tree.closure(path) if tree.resolve(h))
    for piece in [command.replace(tree.root, "."), config] + [tree.text(p) for p in [path] + ours]:
        state.update(piece.encode())
        state.update(b"\0")
    return state.hexdigest()


def lint(tool, folder, path, *options):
    done = subprocess.run([*tool, "--quiet", "-p", folder, *options, path], capture_output=True, text=True,
                          check=False)
    return done.returncode == 0, done.stdout + ("" if done.returncode == 0 else done.stderr)


def arguments(command):
    """A compile command in two parts: what decides how a source is understood, and where it finds
    headers, with definitions, which may be more than it needs. Without source, output, optimization."""
    kind, places = [], []
    words = iter(shlex.split(command))
    for word in words:
        if word in ("-c", "-o"):
            next(words)
        elif word == "-isystem":
            places.append((word, next(words)))
        elif word.startswith(("-I", "-D")):
            places.append((word,))
        elif not re.match("-[Og]", word):
            kind.append(word)
    return tuple(kind), places


def shared_command(commands, source):
    """One command for `source`, which includes the sources of these commands."""
    kind = arguments(commands[0])[0]
    places = dict.fromkeys(place for command in commands for place in arguments(command)[1])
    return shlex.join([*kind, *(word for place in places for word in place), "-c", source])


def own_names(text):
    """What a source seems to define outside of functions and classes."""
    types = re.findall(r"^(?:(?:class|struct|enum class|enum|union) (\w+)(?! *;)|using (\w+) =)", text, re.M)
    others = re.findall(r"^(?!namespace|using|template|class|struct|enum|union)([a-z][^\n(={;[]*)", text, re.M | re.I)
    last_words = [line.split()[-1] for line in others if len(line.split()) > 1]
    names = [name for name in last_words if "::" not in name] + [a or b for a, b in types]
    return set(names) - {"main"}


def batches(todo, commands, tree):
    """Files that go together, up to BATCH_MAX at a time, without two that seem to define the same name.
    One that includes the kernel's headers stays alone: the C library's define the same."""
    groups = {}
    for path in sorted(todo):
        alone = path if "#include <linux/" in tree.text(path) else ""
        group = groups.setdefault((*arguments(commands[path])[0], alone, is_test(tree, path)), [])
        names = own_names(tree.text(path))
        for files, taken in group:
            if len(files) < BATCH_MAX and not names & taken:
                files.append(path)
                taken |= names
                break
        else:
            group.append(([path], names))
    return [files for group in groups.values() for files, _ in group]


class Batch:
    """Sources that are looked at together, in a folder of its own."""

    def __init__(self, folder, root, files):
        self.folder, self.root, self.files = folder, root, files

    def write(self, commands):
        """The combined source and its command."""
        os.makedirs(self.folder, exist_ok=True)
        self.source = os.path.join(self.folder, "combined.cc")
        with open(self.source, "w", encoding="utf-8") as f:
            # Programs last: their `main` gets another name, which must change no header of the others.
            for i, path in enumerate(sorted(self.files, key=lambda path: path.endswith("main.cc"))):
                if path.endswith("main.cc"):
                    f.write(f"#undef main\n#define main main_{'_' * i}\n")
                f.write(f'#include "{os.path.join(self.root, path)}"  // NOLINT(bugprone-suspicious-include)\n')
        command = shared_command([commands[path] for path in self.files], self.source)
        with open(os.path.join(self.folder, "compile_commands.json"), "w", encoding="utf-8") as f:
            json.dump([{"directory": self.folder, "command": command, "file": self.source}], f)

    def of(self, files, name):
        return Batch(os.path.join(self.folder, name), self.root, files)


def findings_by_file(output, root):
    """{file: its findings, each with the lines that explain it}"""
    found, place = {}, None
    for line in output.splitlines():
        start = re.match(r"(/[^:]+):\d+:\d+: (?:warning|error): ", line)
        if start:
            place = found.setdefault(os.path.relpath(start[1], root), [])
        if place is not None:
            place.append(line)
    return {path: "\n".join(lines) for path, lines in found.items()}


def lint_batch(tool, folder, batch, commands, headers):
    """[(file, whether it is clean, findings)]"""
    if len(batch.files) == 1:
        return [(path, *lint(tool, folder, os.path.join(batch.root, path))) for path in batch.files]
    batch.write(commands)
    clean, output = lint(tool, batch.folder, batch.source, "--header-filter=" + headers)
    if clean:
        return [(path, True, "") for path in batch.files]
    found = findings_by_file(output, batch.root)
    if found and "[clang-diagnostic-" not in output:
        elsewhere = "\n".join(text for path, text in found.items() if path not in batch.files)
        return [(path, path not in found and not elsewhere, found.get(path, elsewhere)) for path in batch.files]
    # Together they do not compile.
    alone = [path for path in batch.files if "[clang-diagnostic-" in found.get(path, "")] or batch.files
    rest = [path for path in batch.files if path not in alone]
    parts = [batch.of([path], str(i)) for i, path in enumerate(alone)] + [batch.of(rest, "rest")] * bool(rest)
    return [result for part in parts for result in lint_batch(tool, folder, part, commands, headers)]


def is_test(tree, path):
    return tree.is_test(path) or path.startswith(("bench/", "fuzz/", "test/"))


def is_wanted(tree, path, exempt):
    """Whether to analyze a file. An exempt source is analyzed only to reach a header in client/ that is not exempt."""
    if not path.endswith(".cc") or (path in exempt and is_test(tree, path)):
        return False
    return path not in exempt or any(h.startswith("client/") and h not in exempt for h in tree.closure(path))


def header_users(tree, wanted, exempt, commands):
    """One exempt source for each header that is not exempt and that no wanted source includes."""
    missing = {f for f in tree.cpp() if f.endswith(".h")}.difference(exempt, *map(tree.closure, wanted))
    users = []
    for path in sorted(exempt.intersection(commands, tree.cpp())):
        if missing.intersection(tree.closure(path)):
            missing.difference_update(tree.closure(path))
            users.append(path)
    return users


def check(args, tree, tool):
    folder = os.path.join(os.path.abspath(args.build), "clang-tidy")
    clean = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "coppice", "clang-tidy")
    os.makedirs(folder, exist_ok=True)
    os.makedirs(clean, exist_ok=True)
    commands = load_commands(args.build, folder, tree.root)
    config = tree.text(".clang-tidy")
    exempt = exempt_files(Path(tree.root))
    wanted = [f for f in (args.files or tree.cpp()) if is_wanted(tree, f, exempt)]
    if not args.files:
        wanted += header_users(tree, wanted, exempt, commands)
    # clang-tidy 14 cannot exclude files, so the filter names all the others.
    tool = [tool, "--line-filter=" + json.dumps([{"name": "/" + f} for f in tree.cpp() if f not in exempt])]
    schemas = [path.read_text(encoding="utf-8") for path in sorted(Path(tree.root, "proto").rglob("*.proto"))]
    rules = "\n".join([config, TEST_CHECKS, *sorted(exempt.intersection(tree.cpp())), *schemas])
    stamps = {}
    for path in wanted:
        if path in commands:
            stamps[path] = os.path.join(clean, digest(tree, path, commands[path], rules))
    todo = [p for p, stamp in stamps.items() if not os.path.exists(stamp)]
    groups = batches(todo, commands, tree)
    # The largest first: the last to finish is then a short one.
    groups.sort(key=lambda files: -sum(len(tree.text(p)) for p in files))
    headers = re.search(r"^HeaderFilterRegex: '(.*)\\.h\$'$", config, re.M).group(1) + r"\.(h|cc)$"
    failed = 0
    with tempfile.TemporaryDirectory(prefix="together-", dir=folder) as together, \
            concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        runs = [pool.submit(lint_batch, [*tool, TEST_CHECKS] if is_test(tree, files[0]) else tool, folder,
                            Batch(os.path.join(together, str(i)), tree.root, files), commands, headers)
                for i, files in enumerate(groups)]
        for done in concurrent.futures.as_completed(runs):
            for path, good, output in done.result():
                if good:
                    open(stamps[path], "w", encoding="utf-8").close()
                else:
                    failed += 1
                    print(f"{path}:\n{output.strip()}", flush=True)
    print(f"clang-tidy: {len(stamps)} files, {len(todo)} looked at, {failed} with findings")
    return 1 if failed else 0


def main():
    root = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--build", default=os.path.join(root, "build"))
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("files", nargs="*")
    args = parser.parse_args()
    tool = shutil.which("clang-tidy-14")
    if not tool:
        sys.exit("clang-tidy: no clang-tidy-14 here; deploy/setup.sh installs it")
    if not os.path.exists(os.path.join(args.build, "compile_commands.json")):
        sys.exit(f"clang-tidy: {args.build} is not configured; run cmake --preset release first")
    sys.exit(check(args, Tree(root), tool))


if __name__ == "__main__":
    main()
