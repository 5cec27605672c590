"""What the installation tests share: the install page's examples, and a project that uses the client library."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from support.docs_pages import Page
from support.harness import ROOT

PAGE = Page("docs/operating/install.md").without("Run in containers")
PROGRAMS = ["coppice-voter", "coppice-learner", "coppice-proxy", "coppicectl", "coppice-loadgen"]
LOCAL_CLUSTER = ["coppice-local up", "export COPPICECTL_ENDPOINTS=$(coppice-local endpoints proxy)",
                 "coppicectl put colour green", "coppicectl get colour --consistency=bounded --max-staleness=500ms",
                 "coppice-local down"]
# The project has targets with names that Coppice uses too, and asks for an older standard.
CONSUMER_PROJECT = """
cmake_minimum_required(VERSION 3.25)
project(consumer CXX)
set(CMAKE_CXX_STANDARD 17)
add_executable(app main.cc)
foreach(name base client programs tests)
  add_custom_target(${name})
endforeach()
"""
CONSUMER_SOURCE = """
#include <client/client.h>
#include <client/election.h>
#include <client/lease.h>
#include <client/mutex.h>
#include <client/session.h>
#include <client/types.h>

#include <iostream>

int main(int, char** argv) {
  coppice::client::Client client({.endpoints = {argv[1]}});
  etcdserverpb::RangeRequest request;
  request.set_key("colour");
  const auto result = client.Range(request, {.mode = coppice::ReadMode::kLinearizable});
  if (!result.ok()) std::cerr << result.status << '\\n';
  for (const auto& kv : result.reply.kvs()) std::cout << kv.value() << '\\n';
  return result.ok() ? 0 : 1;
}
"""


def run(*command, timeout_s=300, **options):
    """Returns what the command prints, and fails with it unless the command succeeds."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=timeout_s, check=False, **options)
    assert done.returncode == 0, f"{command[0]} exited with {done.returncode}:\n{done.stdout[-3000:]}"
    return done.stdout


def example(text, page=PAGE):
    """Returns the commands of the page's first shell block that contains `text`."""
    return next(block for block in page.shell_blocks() if text in "\n".join(block))


def publish(repository):
    """Commits the working tree to a new repository, and returns its URL."""
    for name in run("git", "ls-files", "--cached", "--others", "--exclude-standard", cwd=ROOT).splitlines():
        if Path(ROOT, name).is_file():
            (repository / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(Path(ROOT, name), repository / name, follow_symlinks=False)
    settings = ["-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false"]
    for words in (["init", "--initial-branch=main"], ["add", "."], ["commit", "--message=test"]):
        run("git", *settings, *words, cwd=repository)
    return repository.as_uri()


def without_checkout():
    """Returns the environment without the variables that would lead an installation to the checkout."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("COPPICE", "PYTHON"))}


def configure(source, build, *options):
    """Configures without a preset, and returns the compile commands by source file."""
    run("cmake", "-S", source, "-B", build, "-G", "Ninja", "-DCMAKE_EXPORT_COMPILE_COMMANDS=ON", *options)
    return {entry["file"]: entry["command"] for entry in json.loads((build / "compile_commands.json").read_text())}


def build_consumer(folder, recipe, *options):
    """Builds a program with the page's CMake example that contains `recipe`. Returns the program."""
    folder.mkdir()
    lines, = [block for block in PAGE.code("cmake") if recipe in block]
    (folder / "CMakeLists.txt").write_text(CONSUMER_PROJECT + lines)
    (folder / "main.cc").write_text(CONSUMER_SOURCE)
    command = configure(folder, folder / "build", *options)[str(folder / "main.cc")]
    leaked = [word for word in command.split() if word.startswith(("-W", "-m", "-O")) or word == f"-I{ROOT}"]
    assert not leaked, f"Coppice's options reach the consumer: {leaked}"
    run("cmake", "--build", folder / "build", timeout_s=900)
    return folder / "build" / "app"


def assert_support_files(share, zsh_folder="site-functions"):
    for path in ("bash-completion/completions/coppicectl", f"zsh/{zsh_folder}/_coppicectl",
                 "fish/vendor_completions.d/coppicectl.fish"):
        assert "coppicectl" in (share / path).read_text(), f"{path} is not a completion script"
    shipped = {path.name for path in (share / "coppice" / "monitoring").iterdir()}
    wanted = {path.name for path in Path(ROOT, "deploy", "monitoring").iterdir()
              if path.suffix in (".yml", ".yaml", ".json") and not path.stem.endswith("_test")}
    assert wanted and wanted <= shipped, f"monitoring files are missing: {wanted - shipped}"
