#!/usr/bin/env python3
"""Plants findings in a small checkout, and checks which of them lint.py and clang_tidy.py report."""

import argparse
import contextlib
import io
import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import clang_tidy
import lint
from tidy_source import Tree


class LintTest(unittest.TestCase):
    def checkout(self, files):
        """Files with `old` in their name are exempt."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        exempt = "\n".join(name for name in files if "old" in name)
        for name, text in {**files, "test/lint/lint_exempt.txt": exempt, ".gitignore": "/build/"}.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        subprocess.run(["git", "init", "-q", root], check=True)
        return root

    def test_each_linter_checks_new_scripts_only(self):
        untyped, unquoted = "def f(x):\n    return x\n", "#!/bin/sh\necho $1\n"
        root = self.checkout({"deploy/new.py": untyped, "deploy/new_test.py": untyped, "test/untyped.py": untyped,
                              "test/unused.py": "import os\n", "deploy/old.py": "import os\n" + untyped,
                              "new.sh": unquoted, "hook": unquoted, "old.sh": unquoted})
        done = subprocess.run([lint.__file__, "--root", root], capture_output=True, text=True, check=False)
        reported = {line.split(":")[0] for line in done.stdout.splitlines() if ":" in line}
        self.assertEqual(reported, {"deploy/new.py", "test/unused.py", "new.sh", "hook"}, done)
        self.assertEqual((done.returncode, done.stdout.splitlines()[-1]), (1, "0 passed, 3 failed"))

    def assert_ci_reports(self, tool, good, bad):
        """The good files pass, and each bad one fails beside them."""
        if not shutil.which(tool):
            self.skipTest(f"deploy/setup.sh --ci installs {tool}")
        for added in [{}, *({name: text} for name, text in bad.items())]:
            done = subprocess.run([lint.__file__, "--ci", "--root", self.checkout({**good, **added})],
                                  capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, len(added), done)
            for name in added:
                self.assertIn(Path(name).name + ":", done.stdout + done.stderr)

    def test_new_go_must_pass_gofmt_and_vet(self):
        self_assignment = "package p\n\nfunc F(x int) { x = x }\n"
        self.assert_ci_reports("go", {
            "m/go.mod": "module m\n\ngo 1.19\n", "m/good.go": "package p\n", "m/a/old.go": " " + self_assignment,
        }, {"m/spaces.go": "package  p\n", "m/b/vet.go": self_assignment, "no_module/vet.go": self_assignment})

    def test_a_module_that_needs_a_newer_go_than_debians_is_vetted(self):
        good = {"m/go.mod": "module m\n\ngo 1.24\n", "m/good.go": "package p\n\nvar N = min(1, 2)\n"}
        self.assert_ci_reports("go", good, {"m/b/vet.go": "package p\n\nfunc F(x int) { x = x }\n"})

    def test_new_javascript_must_pass_eslint(self):
        modern = "export class A {\n  n = 0;\n  #a() {}\n  #b() { return window.a?.b ?? this.#a(); }\n}\n"
        self.assert_ci_reports("eslint", {"good.js": modern, "old.js": "missing();\n"}, {"new.js": "missing();\n"})

    def run_clang_tidy(self, files):
        if not shutil.which("clang-tidy-14"):
            self.skipTest("deploy/setup.sh --ci installs clang-tidy")
        root = self.checkout({**files, ".clang-tidy": (lint.ROOT / ".clang-tidy").read_text()})
        (root / "build").mkdir()
        (root / "build/compile_commands.json").write_text(json.dumps([
            {"directory": str(root), "file": str(root / name), "command": f"c++ -I{root} -c {root / name}"}
            for name in files if name.endswith(".cc")]))
        # With the user's cache, a second run would find the files clean without looking at them.
        self.enterContext(mock.patch.dict(os.environ, XDG_CACHE_HOME=str(root / "build/cache")))
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            args = argparse.Namespace(build=root / "build", jobs=1, files=[])
            return clang_tidy.check(args, Tree(root), "clang-tidy-14"), printed.getvalue()

    def test_clang_tidy_checks_new_client_files_and_subfolders(self):
        code, printed = self.run_clang_tidy({
            "client/old.cc": '#include "client/new.h"\nint InOldSource;\n', "client/new.h": "int InNewHeader;\n",
            "client/ctl/new.cc": "int InNewSource;\n", "voter/config/flags.cc": "int InSubfolder;\n"})
        self.assertEqual(code, 1)
        for name in ("InNewHeader", "InNewSource", "InSubfolder"):
            self.assertIn(name, printed)
        self.assertNotIn("InOldSource", printed)

    def test_clang_tidy_finds_bugs_in_new_tests_but_ignores_their_names(self):
        new = ["common/new_test.cc", "common/testing/new.h", "test/sim/new.cc", "fuzz/new.cc"]
        files = {name: f"inline double Half{i}(int n) {{ return 1.5 * (n / 2); }}\n"
                 for i, name in enumerate([*new, "common/old_test.cc"])}
        files["common/old_test.cc"] += '#include "common/testing/new.h"\n'
        code, printed = self.run_clang_tidy({**files, "common/names_test.cc": "int InTest;\n",
                                             "common/server.cc": "int InServer;\n"})
        self.assertEqual(code, 1)
        for name in [*new, "common/server.cc"]:
            self.assertIn(f"{name}:1:", printed)
        for name in ("old_test.cc", "names_test.cc"):
            self.assertNotIn(f"{name}:1:", printed)

    def test_clang_tidy_ignores_an_exempt_header_of_a_new_source(self):
        code, printed = self.run_clang_tidy({"client/new.cc": '#include "client/old.h"\n',
                                             "client/old.h": "int InOldHeader;\n"})
        self.assertEqual(code, 0, printed)
        self.assertIn("1 looked at", printed)


if __name__ == "__main__":
    unittest.main()
