#!/usr/bin/env python3
"""Checks the documentation against the source tree. It needs no build; docs.py has the checks that do."""

import functools
import re
import sys

from harness import Results
from support.docs_pages import ROOT, Page, assert_none, manual, pages_in

PRODUCT = ("client", "common", "learner", "loadgen", "proxy", "voter")
SOURCE = (*PRODUCT, "bench", "cmake", "deploy", "fuzz", "proto", "test")
SUFFIXES = (".cc", ".h", ".py", ".sh", ".txt", ".proto", ".cmake")
LITERAL = r'"((?:[^"\\\n]|\\.)*)"'
# Any other code span with a space in it counts as a quoted message.
NOT_A_MESSAGE = re.compile(
    r"(etcd(?= grpc-proxy)|etcdctl|etcdutl|coppicectl|coppice-(loadgen|local|voter|learner|proxy)|mkdocs"
    r"|(deploy|loadgen|build|test)/\S+) "
    r"|--\S+( \S+)?( --.*)?$"  # flags and their values
    r"|kubectl \w+$"
    r"|server \w+ [\d.:]+$"  # HAProxy configuration
    r"|[\w.]+\(|\w+ - \w+$")  # expressions
# A number such as 0.15 can be a ratio, a quantity or another project's version. Only its context makes it a release.
NUMBER = r"v?0\.(\d+)(?:\.\d+)?"
NO_UNIT = r"(?!\.?\d|[x%]|\s+(?:[mµ]?s|seconds|cores?|CPUs?|[kKMG]i?B|times|of)\b)"
NODE = r"(?:release|chart|node|voter|learner|prox(?:y|ies)|leader|relay|server)s?"
RELEASE = re.compile(
    rf"\b(?:releases?|versions?|Coppice|before|since|until|(?:older|newer|earlier|later)\s+than|runs?|running|in"
    rf"|(?:{NODE}|those)\s+(?:of|after|from)|(?:upgrad\w+|downgrad\w+|back|rollback)\s+(?:from|to))\s+{NUMBER}{NO_UNIT}"
    rf"|(?<![\w.]){NUMBER}(?:'s\b|\s+(?:or|and)\s+(?:later|earlier|newer|older)\b|\s+{NODE}\b)", re.I)
MAY_NAME_RELEASES = ("CHANGELOG.md", "docs/operating/upgrade.md", "docs/internals/")
WITH_GENERATED_FIGURES = ("README.md", "docs/benchmarks.md")
NAMES_MEASURED_BUILD = re.compile(r"(?!\|).*(\bmeasured\b|Coppice \S+ and etcd \d)", re.S | re.I)  # not a table


@functools.cache
def sources(directories):
    return {path: path.read_text(encoding="utf-8") for directory in directories
            for path in (ROOT / directory).rglob("*") if path.suffix in SUFFIXES and not path.name.startswith("docs")}


@functools.cache
def source_words():
    text = "\n".join(sources(SOURCE).values())
    return set(re.findall(r"\w+", text)) | {word.lstrip("-") for word in re.findall(r"[\w-]+", text)}


@functools.cache
def product_strings():
    """The string literals of production C++, one per line, with adjacent literals joined."""
    token = re.compile(rf"//.*|'\\?.'|(?P<strings>(?:{LITERAL}\s*)+)")
    lines = []
    for path, text in sources(PRODUCT).items():
        if path.suffix in (".cc", ".h") and not path.stem.endswith("_test") and path.parent.name != "testing":
            lines += ["".join(re.findall(LITERAL, match["strings"])) for match in token.finditer(text)
                      if match["strings"]]
    return "\n".join(lines).replace('\\"', '"')


def source_readmes():
    return [Page(str(path.relative_to(ROOT))) for directory in SOURCE
            for path in sorted((ROOT / directory).rglob("README.md"))]


def broken_links(page):
    for path, anchor in page.links():
        if not path.exists():
            yield f"no file {path}"
        elif anchor and anchor not in Page(path).anchors():
            yield f"no heading #{anchor} in {path.name}"


def unknown_messages(page):
    for span in page.spans():
        if " " in span and not NOT_A_MESSAGE.match(span):
            if not re.search(".*".join(map(re.escape, span.split("..."))), product_strings()):
                yield f"no program prints `{span}`"


def unknown_paths(page):
    names = {path.name for path in sources(SOURCE)}
    for word in " ".join(page.spans() + page.code("sh")).split():
        if "/" in word and word.split("/")[0] in (*SOURCE, "docs", "results", ".ci"):
            if not any(ROOT.glob(word)):
                yield f"no path {word}"
        elif re.fullmatch(r"\w+\.(cc|h|py)", word) and word not in names:
            yield f"no file {word}"


def unknown_names(page):
    """Flags, metrics and C++ names that appear nowhere in the sources."""
    for span in page.spans():
        names = re.findall(r"^--([\w-]+)(?![\w*-])", span) + re.findall(r"^(?:coppice|etcd)_\w+$", span)
        if re.fullmatch(r"\w+(::\w+)+", span):
            names += span.split("::")
        yield from (f"no {name} in the sources" for name in names if name not in source_words())


@functools.cache
def own_release():
    """The N of this release, 0.N."""
    return int(re.search(r'kVersion = "0\.(\d+)', (ROOT / "common/base/version.h").read_text(encoding="utf-8"))[1])


def earlier_releases(page):
    if page.name.startswith(MAY_NAME_RELEASES):
        return
    text = page.text
    if page.name in WITH_GENERATED_FIGURES:  # A paragraph of theirs may say which build was measured.
        text = "\n\n".join(part for part in text.split("\n\n") if not NAMES_MEASURED_BUILD.match(part))
    for match in RELEASE.finditer(text):
        if 0 < int(match[1] or match[2]) < own_release():
            yield f"\"{' '.join(match[0].split())}\" belongs in upgrades.md or the changelog"


def bad_structure(page):
    if not re.search(r"^# ", page.prose, re.M):
        yield "no title"
    if re.match(r"docs/internals/adr/\d", page.name):
        index = Page("docs/internals/adr/README.md")
        if "\nStatus: " not in page.text:
            yield "no status"
    elif page.name.startswith("docs/") and page.name != "docs/index.md":
        index = Page("docs/index.md")
        if page.name.removeprefix("docs/") not in (ROOT / "mkdocs.yml").read_text(encoding="utf-8").split():
            yield "not listed in mkdocs.yml"
    else:
        return
    if page.path not in dict(index.links()):
        yield f"not linked from {index.name}"


def check_pages(check, pages):
    assert_none(f"{page.name}: {problem}" for page in pages for problem in check(page))


def sources_name_existing_pages():
    assert_none(f"{path.relative_to(ROOT)}: no page {name}" for path, text in sources(SOURCE).items()
                if not path.name.endswith("_test.py")
                for name in re.findall(r"(?<![\w/])docs/[\w/-]+\.md", text) if not (ROOT / name).exists())


def planted_mistakes_are_found():
    for check, text in [(broken_links, "[a](absent.md)"), (broken_links, "[a](README.md#absent)"),
                        (unknown_messages, "`ready to serve ... breakfast`"), (unknown_paths, "`common/absent.h`"),
                        (unknown_paths, "`absent_test.cc`"), (unknown_names, "`--absent-flag=1`"),
                        (unknown_names, "`node::AbsentClass`"), (earlier_releases, "A release before\n0.15 waits."),
                        (earlier_releases, "## Release 0.14"), (earlier_releases, "It needs 0.11 or later."),
                        (earlier_releases, "A 0.2 learner"), (earlier_releases, "Coppice 0.14.0+fc24dae was measured."),
                        (earlier_releases, "a node older than 0.9.")]:
        assert list(check(Page("planted.md", text))), f"{check.__name__} accepts {text[:40]}"


def other_numbers_are_no_releases():
    check_pages(earlier_releases, [
        Page("planted.md", "| Read | 0.15 | A ratio of 0.14, above 0.7, in 0.5 s, before 0.25 ms, with jetcd 0.8."),
        Page("planted.md", f"Coppice 0.{own_release()}.0 is release 0.{own_release()}."),
        Page("docs/benchmarks.md", "Coppice 0.15.0, commit `a948bf4`, measured on 2027-01-02."),
        Page("docs/benchmarks.md", "Coppice 0.15.0 and etcd 3.7.1 run in turn."),
        Page("docs/operating/upgrade.md", "Releases before 0.15 need more memory.")])


def main():
    results = Results()
    pages = manual() + source_readmes()
    with_results = pages + pages_in("results")
    results.case("links and anchors resolve", check_pages, broken_links, with_results)
    results.case("source paths exist", check_pages, unknown_paths, with_results)
    results.case("quoted messages are in the code", check_pages, unknown_messages, pages)
    results.case("flags, metrics and classes are in the code", check_pages, unknown_names, pages)
    results.case("pages have titles and are indexed", check_pages, bad_structure, pages)
    results.case("earlier releases are named only where upgrades are", check_pages, earlier_releases, pages)
    results.case("ratios and the measured build do not count as releases", other_numbers_are_no_releases)
    results.case("sources name existing pages", sources_name_existing_pages)
    results.case("planted mistakes are found", planted_mistakes_are_found)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
