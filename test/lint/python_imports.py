"""The import rules for Python, as checks for tidy.py.

Nothing imports a suite, or a module from another folder of suites, and folders form no circle.
"""

import ast
import os
import sys
from collections.abc import Iterator, Sequence
from typing import Any

Finding = tuple[str, int, str, str]  # file, line, message, rule


def resolve(module: str, importer: str, files: Sequence[str]) -> list[str]:
    """Returns the files that an absolute import may mean. Any folder that is not a package can be on sys.path."""
    if module.split(".")[0] in sys.stdlib_module_names:
        return []
    stem = "/" + module.replace(".", "/")
    found = {path.removesuffix(ending): path for ending in (stem + ".py", stem + "/__init__.py") for path in files
             if path.endswith(ending) and path.removesuffix(ending) + "/__init__.py" not in files}
    folder = os.path.dirname(importer)
    return [found[folder]] if folder in found else list(found.values())


def imports(tree: Any) -> Iterator[tuple[str, int, str]]:
    """Yields (importing file, line, imported file). Relative imports stay within a package and are left out."""
    files = [path for path in tree.files if path.endswith(".py")]
    for path in files:
        for node in ast.walk(ast.parse(tree.text(path))):
            if isinstance(node, ast.Import):
                modules = [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                modules = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
            else:
                continue
            yield from ((path, node.lineno, target) for module in modules for target in resolve(module, path, files))


def check_python_imports(tree: Any) -> Iterator[Finding]:
    edges: dict[tuple[str, str], tuple[str, int]] = {}  # the first import from one folder of another
    for path, line, target in imports(tree):
        source, folder = os.path.dirname(path), os.path.dirname(target)
        if target.startswith("test/e2e/") and tree.executable(target):
            yield path, line, f"imports the suite {target}; move what it needs to test/support", "suite-import"
        elif source != folder and target.startswith("test/e2e/") and not target.endswith("/harness.py"):
            yield path, line, f"imports {target} from another folder; move it to test/support", "suite-import"
        if source != folder:
            edges.setdefault((source, folder), (path, line))
    for (source, folder), (path, line) in edges.items():
        reached = {folder}
        while more := {to for start, to in edges if start in reached} - reached:
            reached |= more
        if source in reached:
            yield path, line, f"{source} imports {folder}, whose imports lead back to it", "import-circle"
