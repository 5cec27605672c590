#!/usr/bin/env python3
"""Builds the programs with link-time and profile-guided optimization, into build-optimized/bin.

It builds instrumented servers, runs a local cluster under load for about a minute, and builds again with that
profile. Code that the load does not reach is optimized as usual. Needs g++.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from cluster import Cluster, ClusterError
from cluster.ports import free_base_port

UntypedCluster: Any = Cluster
ROOT = Path(__file__).resolve().parents[1]
BUILD = ROOT / "build-optimized"
INSTRUMENTED = ["coppice-voter", "coppice-learner", "coppice-proxy", "coppice-loadgen"]
ONE_CLIENT = "--connections 1 --streams 1"
MANY_CLIENTS = "--connections 64 --streams 4"
# The tier that gets the load, and the load generator's arguments. Requests of single clients run
# with cold caches, where the layout of the code matters most.
TRAINING = [
    ("proxy", "put --keys 50000 --preload"),
    ("proxy", f"put --keys 50000 {ONE_CLIENT}"),
    ("proxy", f"range --keys 50000 {ONE_CLIENT}"),
    ("proxy", f"range --keys 50000 {MANY_CLIENTS}"),
    ("proxy", f"range --keys 50000 --distribution hot {MANY_CLIENTS}"),
    ("proxy", "mixed --keys 50000 --consistency linearizable,bounded,serializable"),
    ("learner", f"range --keys 50000 {MANY_CLIENTS}"),
    ("voter", f"mixed --keys 50000 {ONE_CLIENT}"),
    ("proxy", "kube --keys 1000"),  # It compacts only while all other keys are under bench/.
    ("proxy", "watch --keys 100 --prefix watched/ --rate 500"),
    ("proxy", "keepalive --keys 1000"),
]


def compile_with(stage: str, targets: list[str]) -> None:
    subprocess.run(["cmake", "--preset", "optimized", f"-DCOPPICE_PROFILE={stage}"], cwd=ROOT, check=True)
    subprocess.run(["cmake", "--build", BUILD, "--parallel", str(len(os.sched_getaffinity(0))), "--target", *targets],
                   check=True)


def train() -> None:
    """Replaces the profile. Each server writes its counters beside its object files when it exits."""
    for counters in BUILD.rglob("*.gcda"):
        counters.unlink()
    with tempfile.TemporaryDirectory(prefix="coppice-training-") as folder:
        cluster = UntypedCluster(os.path.join(folder, "cluster"), BUILD / "bin")
        cluster.create(3, 1, 1, free_base_port())
        names = cluster.config["names"]
        try:
            for name in names:
                cluster.start(name)
            cluster.wait_ready(names)
            for tier, load in TRAINING:
                print(f"training at a {tier}: {load}", flush=True)
                target = cluster.endpoints(tier)
                # The generator shares libraries with the servers, so its counters must go elsewhere.
                subprocess.run([BUILD / "bin" / "coppice-loadgen", "run", *load.split(), "--target", target, "--quiet",
                                "--warmup", "0s", "--duration", "4s"], env={**os.environ, "GCOV_PREFIX": folder},
                               stdout=subprocess.DEVNULL, check=True)
        finally:
            killed = cluster.stop(names)
    if killed or not any(BUILD.rglob("*.gcda")):
        raise ClusterError("the instrumented servers did not exit normally, so the profile is incomplete")


def build() -> Path:
    """Returns the folder of the optimized programs."""
    compile_with("generate", INSTRUMENTED)
    try:
        train()
    finally:
        shutil.rmtree(BUILD / "bin")  # nobody may take the instrumented programs for the result
        (BUILD / "bin").mkdir()
    compile_with("use", ["product"])
    return BUILD / "bin"


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    try:
        print(build())
    except (ClusterError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"optimized_build.py: {error}")


if __name__ == "__main__":
    main()
