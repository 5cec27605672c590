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
    r"(etcdctl|etcdutl|coppicectl|coppice-(loadgen|local|voter|learner|proxy)|mkdocs"
    r"|(deploy|loadgen|build|test)/\S+) "
    r"|--\S+( \S+)?( --.*)?$"  # flags and their values
    r"|kubectl \w+$"
    r"|server \w+ [\d.:]+$"  # HAProxy configuration
    r"|[\w.]+\(|\w+ - \w+$")  # expressions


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
    return [Page(f"{directory}/README.md") for directory in SOURCE if (ROOT / directory / "README.md").exists()]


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
                        (unknown_names, "`node::AbsentClass`")]:
        assert list(check(Page("planted.md", text))), f"{check.__name__} accepts {text[:40]}"


def main():
    results = Results()
    pages = manual() + source_readmes()
    with_results = pages + pages_in("results")
    results.case("links and anchors resolve", check_pages, broken_links, with_results)
    results.case("source paths exist", check_pages, unknown_paths, with_results)
    results.case("quoted messages are in the code", check_pages, unknown_messages, pages)
    results.case("flags, metrics and classes are in the code", check_pages, unknown_names, pages)
    results.case("pages have titles and are indexed", check_pages, bad_structure, pages)
    results.case("sources name existing pages", sources_name_existing_pages)
    results.case("planted mistakes are found", planted_mistakes_are_found)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
