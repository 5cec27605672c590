#!/usr/bin/env python3
"""A Coppice cluster on loopback.

  deploy/local.sh up [--voters N] [--learners N] [--proxies N] [--base-port P] [--tls] [--auth]
                                  start one (default 5 + 5 + 2), or what is missing of the one that
                                  is in --dir; returns when every process is ready, within 20 s.
                                  --tls: with certificates for all, which it makes
                                  --auth: with authentication, a peer secret and a random root password
  deploy/local.sh up --attach-etcd URLS [...]
                                  the same, in front of a running etcd; waits until its data is copied.
                                  Writes of the cluster's clients go to that etcd. See `up --help`.
  deploy/local.sh down [--force]  stop every process and remove --dir
                                  --force: even if the cluster may have taken over from etcd
  deploy/local.sh status          a line for each process
  deploy/local.sh endpoints ROLE  client addresses of voter, learner or proxy: host:port,host:port
  deploy/local.sh leader          the name of the voter that leads
  deploy/local.sh pid NAME        its process id
  deploy/local.sh add-learner     start one learner more; prints its name once it is ready
  deploy/local.sh add-proxy       the same with a proxy
  deploy/local.sh add-voter       the same with a voter, which becomes a member of the cluster
  deploy/local.sh remove-voter NAME   it is no member any more, ends, and loses its data
  deploy/local.sh start NAME      start it again; returns when it is ready
  deploy/local.sh stop NAME       SIGTERM, and wait (SIGKILL after 10 s, and says so)
  deploy/local.sh kill NAME       SIGKILL
  deploy/local.sh pause NAME      SIGSTOP
  deploy/local.sh resume NAME     SIGCONT
  deploy/local.sh logs NAME [-f]  its log; -f follows

Names are v1.., l1.., p1... Each process has three ports in a row: client, peer, metrics; voters
from P, learners from P+100, proxies from P+400.
"""

import argparse
import contextlib
import fcntl
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time

from cluster import Cluster, ClusterError, http_get, is_paused
from cluster.ctl import Tool
from cluster.layout import BIN_DIR, LOCAL_COMMAND
from cluster.nodes import READY_TIMEOUT_S

DEFAULT_PORT = 24000
# The voters' --attach-NAME flags: (NAME, kind of value, help).
ATTACH_OPTIONS = (("etcd", "URLS", "client URLs of the etcd to attach to, separated by commas"),
                  ("cacert", "FILE", "verifies etcd's certificates"),
                  ("cert", "FILE", "a client certificate for etcd"),
                  ("key", "FILE", "its key"),
                  ("user", "NAME", "an etcd user with the role root"),
                  ("password-file", "FILE", "holds that user's password"))
PROBLEM_PATIENCE_S = 10  # long enough for the leader to try etcd's other members
MODE_LOADING, MODE_FENCING, MODE_OWN = 1, 3, 4  # of the metric coppice_attach_mode


def default_dir():
    # On a disk, which $XDG_RUNTIME_DIR and /tmp need not be, and one for each user.
    return os.environ.get("COPPICE_LOCAL_DIR") or f"/var/tmp/coppice-local-{os.getuid()}"


@contextlib.contextmanager
def locked(folder):
    """One command at a time changes a cluster."""
    os.makedirs(os.path.dirname(os.path.abspath(folder)), exist_ok=True)
    with open(os.path.abspath(folder) + ".lock", "w", encoding="utf-8") as f:
        fcntl.flock(f, fcntl.LOCK_EX)
        yield


def attach_flags(args: argparse.Namespace) -> list[str]:
    """The voters' flags for the --attach-* options. Paths become absolute, because voters run in --dir."""
    flags = []
    for name, kind, _ in ATTACH_OPTIONS:
        value = getattr(args, "attach_" + name.replace("-", "_"))
        if value is None:
            continue
        if not value:
            raise ClusterError(f"--attach-{name} is empty")
        if args.attach_etcd is None:
            raise ClusterError(f"--attach-{name} needs --attach-etcd")
        if kind == "FILE" and not os.access(value, os.R_OK):
            raise ClusterError(f"--attach-{name}: cannot read {value}")
        flags.append(f"--attach-{name}={os.path.abspath(value) if kind == 'FILE' else value}")
    if flags and args.auth:
        raise ClusterError("--auth cannot be used with --attach-etcd: an attached cluster has etcd's users")
    return flags


def saved_attach_flags(cluster: Cluster) -> list[str]:
    return [flag for flag in cluster.config["extra"].get("voter", []) if flag.startswith("--attach-")]


def attach_status(cluster: Cluster) -> dict[str, str]:
    """The leader's answer, or nothing. It asks the voters, because proxies may not route before the first load."""
    # Without the user's ETCDCTL_* variables, which are meant for their etcd.
    tool = Tool(os.path.join(cluster.bin_dir, "coppicectl"), cluster.client_flags(), wait_s=2)
    try:
        done = tool.run(cluster.endpoints("voter"), "attach", "status", "-w", "json", timeout_s=10)
        return dict(json.loads(done.stdout))
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return {}


def wait_attached(cluster: Cluster) -> None:
    """Waits for as long as the voters load etcd's data, and reports what hinders them.

    Raises if a problem lasts. Other failures are left to Cluster.wait_ready.
    """
    voters = [node.name for node in cluster.nodes("voter")]
    shown = set()
    last_progress = last_well = time.monotonic()
    while all(map(cluster.pid, voters)) and any(map(cluster.not_ready, voters)):
        status, now = attach_status(cluster), time.monotonic()
        problem = status.get("problem")
        if not problem:
            last_well = now
            if status.get("activity") or cluster.scrape(voters[0], False).count("coppice_attach_mode") == MODE_LOADING:
                last_progress = now
        elif status.get("mode") == "diverged" or now - last_well > PROBLEM_PATIENCE_S:
            raise ClusterError(f"cannot follow etcd: {problem}\nThe nodes are still running. "
                               f"To stop them, or before you change an option: {LOCAL_COMMAND} down")
        elif problem not in shown:
            shown.add(problem)
            print(f"waiting for etcd: {problem}", file=sys.stderr, flush=True)
        if now - last_progress > READY_TIMEOUT_S:
            return
        time.sleep(0.2)


def up(cluster, args):
    attach = attach_flags(args)
    if cluster.config is None:
        if os.path.isdir(cluster.folder) and os.listdir(cluster.folder):
            raise ClusterError(f"{cluster.folder} is not empty and holds no cluster; "
                               "choose another --dir")
        cluster.create(args.voters or 5, 5 if args.learners is None else args.learners,
                       2 if args.proxies is None else args.proxies, args.base_port or DEFAULT_PORT,
                       extra={"voter": attach} if attach else None, tls=args.tls, auth=args.auth)
    else:
        refuse_other_shape(cluster, args)
    names = cluster.config["names"]
    for name in names:
        cluster.start(name)
    if saved_attach_flags(cluster):
        wait_attached(cluster)
    cluster.wait_ready(names)
    if cluster.config.get("auth"):
        cluster.enable_auth()
    counts = ", ".join(f"{len(cluster.nodes(r))} {many}" for r, many in
                       (("voter", "voters"), ("learner", "learners"), ("proxy", "proxies")))
    print(f"ready: {counts}; state in {cluster.folder}")
    if cluster.authority and cluster.config.get("auth"):
        print("status page: closed, because its plain HTTP port takes no logins when clients use TLS")
    else:
        print(f"status page: http://{(cluster.nodes('proxy') or cluster.nodes())[0].metrics}/ui")
    if cluster.authority:
        print("clients need:", *cluster.client_flags())
    if cluster.config.get("auth"):
        print("to use coppicectl or etcdctl as root:")
        print(f'  export ETCDCTL_USER="root:$(cat {shlex.quote(cluster.root_password_path)})"')


def refuse_other_shape(cluster, args):
    for role, wanted in (("voter", args.voters), ("learner", args.learners),
                         ("proxy", args.proxies)):
        there = len(cluster.nodes(role))
        if wanted is not None and wanted != there:
            raise ClusterError(f"{cluster.folder} holds a cluster of {there} {role}s, not {wanted}; "
                               f"first: {LOCAL_COMMAND} down")
    if args.auth and not cluster.config.get("auth"):
        raise ClusterError(f"{cluster.folder} holds a cluster without --auth; first: {LOCAL_COMMAND} down")
    if args.attach_etcd and attach_flags(args) != saved_attach_flags(cluster):
        saved = " ".join(saved_attach_flags(cluster)) or "no --attach-etcd"
        raise ClusterError(f"{cluster.folder} holds a cluster with {saved}; first: {LOCAL_COMMAND} down")
    if args.base_port is not None and args.base_port != cluster.config["base_port"]:
        raise ClusterError(f"{cluster.folder} holds a cluster at port "
                           f"{cluster.config['base_port']}; first: {LOCAL_COMMAND} down")


def refuse_last_copy(cluster: Cluster) -> None:
    """Raises unless the leader of an attached cluster confirms that etcd is still the store."""
    name = cluster.leader()
    mode = cluster.scrape(name, False).get("coppice_attach_mode") if name and cluster.pid(name) else None
    force = f"To delete it anyway: {LOCAL_COMMAND} down --force"
    if mode is None:
        raise ClusterError("no leader answers, so this cluster may have taken over from etcd and hold the only copy "
                           f"of its data. To find out, start it: {LOCAL_COMMAND} up\n{force}")
    if mode == MODE_FENCING:
        raise ClusterError("this cluster is taking over from etcd, which would stay fenced. Wait for the cutover, "
                           f"or run `coppicectl attach abort`. {force}")
    if mode == MODE_OWN:
        raise ClusterError("this cluster has taken over from etcd, which lacks all later writes. "
                           f"Back it up with `coppicectl snapshot save`. {force}")


def down(cluster, args):
    if cluster.config is None:
        print(f"nothing to stop in {cluster.folder}")
        return
    if saved_attach_flags(cluster) and not args.force:
        refuse_last_copy(cluster)
    for name in cluster.stop(cluster.config["names"]):
        print(f"{name} did not stop in time and was killed", file=sys.stderr)
    shutil.rmtree(cluster.folder)


def status(cluster, _args):
    print(f"{'NAME':<6}{'ROLE':<9}{'PID':>8}  {'STATE':<9}{'CLIENT':<17}{'PEER':<17}{'METRICS':<17}")
    for node in cluster.nodes():
        pid = cluster.pid(node.name)
        print(f"{node.name:<6}{node.role:<9}{pid or '-':>8}  {state(cluster, node, pid):<9}"
              f"{node.client:<17}{node.peer if node.role != 'proxy' else '-':<17}{node.metrics:<17}")


def state(cluster, node, pid):
    if pid is None:
        return "stopped"
    if is_paused(pid):
        return "paused"
    return "ready" if http_get(node.metrics, "/readyz")[0] == 200 else "unready"


def leader(cluster, _args):
    name = cluster.leader()
    if name is None:
        raise ClusterError(f"no voter says that it leads; see: {LOCAL_COMMAND} status")
    print(name)


def add_node(cluster: Cluster, kind: str) -> None:
    name = cluster.add(kind)
    cluster.start(name)
    cluster.wait_ready([name])
    print(name)


def members(cluster, *words):
    """coppicectl member WORDS, at any voter that runs."""
    scheme = "https" if cluster.authority else "http"
    endpoints = ",".join(f"{scheme}://{v.client}" for v in cluster.nodes("voter") if cluster.pid(v.name))
    done = cluster.coppicectl().run(endpoints, "member", *words, timeout_s=30)
    if done.returncode != 0:
        raise ClusterError(f"coppicectl member {' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


def join_voter(cluster):
    """A new voter, ready; its name."""
    name = cluster.add("v")
    scheme = "https" if cluster.authority else "http"
    try:
        members(cluster, "add", name, f"--peer-urls={scheme}://{cluster.node(name).peer}")
    except ClusterError:
        cluster.forget(name)
        raise
    cluster.start(name)
    cluster.wait_ready([name])
    return name


def add_voter(cluster, _args):
    print(join_voter(cluster))


def dismiss_voter(cluster, name):
    """It is no member any more, and its data is gone."""
    peer = cluster.node(name).peer
    ids = [row.split(", ")[0] for row in members(cluster, "list").splitlines() if f"//{peer}," in row]
    if not ids:
        raise ClusterError(f"{name} is no member of the cluster")
    members(cluster, "remove", ids[0])
    cluster.forget(name)


def remove_voter(cluster, args):
    dismiss_voter(cluster, args.name)


def start(cluster, args):
    cluster.start(args.name)
    cluster.wait_ready([args.name])


def stop(cluster, args):
    cluster.require_pid(args.name)
    if cluster.stop([args.name]):
        print(f"{args.name} did not stop in time and was killed", file=sys.stderr)


def kill(cluster, args):
    cluster.require_pid(args.name)
    cluster.kill(args.name)


def logs(cluster, args):
    cluster.node(args.name)
    path = cluster.log_path(args.name)
    if args.follow:
        os.execvp("tail", ["tail", "-n", "100", "-f", path])
    with open(path, encoding="utf-8", errors="replace") as f:
        shutil.copyfileobj(f, sys.stdout)


CHANGES = {"up": up, "down": down, "add-learner": lambda c, _: add_node(c, "l"),
           "add-proxy": lambda c, _: add_node(c, "p"), "add-voter": add_voter,
           "remove-voter": remove_voter, "start": start, "stop": stop, "kill": kill}
LOOKS = {
    "status": status, "leader": leader, "logs": logs,
    "endpoints": lambda c, a: print(c.endpoints(a.role)),
    "pid": lambda c, a: print(c.require_pid(a.name)),
    "pause": lambda c, a: c.signal(a.name, signal.SIGSTOP),
    "resume": lambda c, a: c.signal(a.name, signal.SIGCONT),
}


def parse_args():
    # No defaults here: an option may stand before or after the verb, and the later parser would
    # overwrite with its default what the earlier one read.
    common = argparse.ArgumentParser(add_help=False, argument_default=argparse.SUPPRESS)
    common.add_argument("--dir", help=f"where the cluster's state is; default: {default_dir()}")
    common.add_argument("--bin-dir", help="where the programs are; default: $COPPICE_BIN_DIR, "
                                          f"or {BIN_DIR}")
    parser = argparse.ArgumentParser(prog=LOCAL_COMMAND, parents=[common],
                                     description=__doc__.replace("deploy/local.sh", LOCAL_COMMAND),
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest="verb", required=True, metavar="COMMAND")
    for verb in list(CHANGES) + list(LOOKS):
        sub = verbs.add_parser(verb, parents=[common])
        if verb == "up":
            for role, count in (("voters", 5), ("learners", 5), ("proxies", 2)):
                sub.add_argument(f"--{role}", type=int, metavar="N", help=f"default {count}")
            sub.add_argument("--base-port", type=int, metavar="P", help=f"default {DEFAULT_PORT}")
            sub.add_argument("--tls", action="store_true", help="with certificates for all")
            sub.add_argument("--auth", action="store_true", help="with authentication and a peer secret")
            for name, kind, text in ATTACH_OPTIONS:
                sub.add_argument(f"--attach-{name}", metavar=kind, help=text)
        elif verb == "down":
            sub.add_argument("--force", action="store_true", help="even if the cluster may have taken over from etcd")
        elif verb == "endpoints":
            sub.add_argument("role", choices=["voter", "learner", "proxy"])
        elif verb in ("remove-voter", "start", "stop", "kill", "pid", "pause", "resume", "logs"):
            sub.add_argument("name", metavar="NAME")
        if verb == "logs":
            sub.add_argument("-f", "--follow", action="store_true")
    args = parser.parse_args()
    args.dir = getattr(args, "dir", default_dir())
    args.bin_dir = getattr(args, "bin_dir", None) or os.environ.get("COPPICE_BIN_DIR", BIN_DIR)
    return args


def main():
    args = parse_args()
    try:
        with locked(args.dir) if args.verb in CHANGES else contextlib.nullcontext():
            {**CHANGES, **LOOKS}[args.verb](Cluster(args.dir, args.bin_dir), args)
    except ClusterError as error:
        # The commands that an error suggests must not act on another cluster.
        command = LOCAL_COMMAND + ("" if args.dir == default_dir() else f" --dir {shlex.quote(args.dir)}")
        message = str(error).replace(f": {LOCAL_COMMAND} ", f": {command} ")
        print(f"{os.path.basename(LOCAL_COMMAND)}: {message}", file=sys.stderr)
        return 1
    except BrokenPipeError:
        return 0
    return 0


if __name__ == "__main__":
    sys.exit(main())
