"""Parses the Markdown pages for docs.py and docs_text.py."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.M | re.S)


class Page:
    """Page is one Markdown file, named by its path from the repository's root."""

    def __init__(self, name, text=None):
        self.name = name
        self.path = ROOT / name
        self.text = self.path.read_text(encoding="utf-8") if text is None else text
        self.prose = FENCE.sub("", self.text)

    def section(self, *headings):
        """A page with only these sections, including their subsections."""
        return Page(self.name, "".join(map(self._section_text, headings)))

    def without(self, *headings):
        """A page with all but these sections."""
        text = self.text
        for heading in headings:
            text = text.replace(self._section_text(heading), "")
        return Page(self.name, text)

    def _section_text(self, heading):
        found = re.search(rf"^#(#+) {re.escape(heading)}\n.*?(?=^(?!\1##)##+ |\Z)", self.text, re.M | re.S)
        assert found, f"{self.name} has no section {heading}"
        return found[0]

    def code(self, language):
        return [body for kind, body in FENCE.findall(self.text) if kind == language]

    def shell_blocks(self):
        """Each `sh` block as a list of commands, without comments."""
        blocks = [re.sub(r"(^|\s)#.*", "", body.replace("\\\n", " ")) for body in self.code("sh")]
        return [[line.strip() for line in block.splitlines() if line.strip()] for block in blocks]

    def spans(self):
        return spans(self.prose)

    def links(self):
        """Local links and images, as (path, anchor)."""
        targets = [link.partition("#") for link in re.findall(r"\]\(([^)]+)\)", self.prose) if "://" not in link]
        return [((self.path.parent / file).resolve() if file else self.path, anchor) for file, _, anchor in targets]

    def anchors(self):
        """The anchors of the headings."""
        headings = re.findall(r"^#+ (.*)", self.prose, re.M)
        return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}

    def table(self, *headings):
        """Maps each code span in the first column of these sections' tables to the second column."""
        found = {}
        for heading in headings:
            section = re.search(rf"^## {heading}\n(.*?)(?=^## |\Z)", self.prose, re.M | re.S)
            assert section, f"{self.name} has no section {heading}"
            for first, second in re.findall(r"^\|(.*?)\|(.*?)\|", section[1], re.M):
                found.update(dict.fromkeys(spans(first), second.strip()))
        return found


def spans(text):
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", text)]


def pages_in(directory):
    return [Page(str(path.relative_to(ROOT))) for path in sorted((ROOT / directory).rglob("*.md"))]


def manual():
    return [*map(Page, ("README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")), *pages_in("docs")]


def assert_none(problems):
    problems = list(problems)
    assert not problems, "\n  " + "\n  ".join(problems)
