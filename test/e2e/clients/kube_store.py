#!/usr/bin/env python3
"""A real kube-apiserver and kube-controller-manager keep their data in Coppice, through proxies with mutual TLS.

The suite is skipped if Kubernetes is neither on PATH nor installable from conda-forge.
"""

import base64
import concurrent.futures
import contextlib
import json
import os
import re
import signal
import sys
import tempfile

import harness
from harness import etcdctl
from support import attached, control_plane, listeners
from support.control_plane import ApiError
from support.kube_workload import CONFIG_MAPS, PODS, WEB, Workload, version

MAPS_PER_STEP = 120
REPLICAS = 24
# A watch that requires a leader ends after three election timeouts without one. This keeps that out of a slow
# machine's reach. A leader that is killed is still replaced at once.
PATIENT = ["--election-timeout=5000"]
FLAGS = {"voter": PATIENT, "learner": PATIENT, "proxy": [*PATIENT, "--watch-progress-notify-interval=5s"]}


def stored(cluster, name, resource):
    """Returns the revision of each object, as this node has it, without Kubernetes' cache in between."""
    done = etcdctl.run("https://" + cluster.node(name).client, *cluster.client_flags(), "get",
                       f"/registry/{resource}/default/", "--prefix", "--keys-only", "-w", "json")
    assert done.returncode == 0, done.stderr
    return {base64.b64decode(kv["key"]).decode().rpartition("/")[2]: kv["mod_revision"]
            for kv in json.loads(done.stdout).get("kvs", [])}


def versions(items):
    return {item["metadata"]["name"]: version(item) for item in items}


def nothing_is_lost(cluster, workload):
    for node in cluster.nodes("voter") + cluster.nodes("learner"):
        assert stored(cluster, node.name, "configmaps") == workload.acknowledged, f"{node.name} has other ConfigMaps"
        workload.wait(lambda: stored(cluster, node.name, "pods") == versions(list(workload.pods.values())))
    assert versions(workload.api.call("GET", CONFIG_MAPS)["items"]) == workload.acknowledged


def survives(cluster, workload, victim, number, step, argument):
    """The victim gets the signal during the step, which must finish without it."""
    name = harness.leader(cluster) if victim == "leader" else victim
    pid, term, errors = cluster.require_pid(name), harness.raft_term(cluster), len(workload.retried)
    try:
        step(argument, lambda: os.kill(pid, number))
    finally:
        if cluster.pid(name):
            cluster.kill(name)
        cluster.start(name)
    cluster.wait_ready([name])
    assert victim != "leader" or harness.raft_term(cluster) > term, "there was no election"
    nothing_is_lost(cluster, workload)
    if failed := workload.retried[errors:]:
        print(f"     {len(failed)} requests were repeated, such as {failed[0].strip()}", flush=True)


def metric(plane, name, *labels):
    samples = re.findall(rf"^{name}\{{(.*)\}} (\S+)$", plane.api.call("GET", "/metrics"), re.M)
    return sum(float(value) for found, value in samples if all(label in found for label in labels))


def consistent_lists_use_the_cache(workload):
    """A list must see every earlier write. For that, the cache of an idle resource needs progress notifications."""
    def from_cache():
        return metric(workload.plane, "apiserver_watch_cache_consistent_read_total", 'resource="pods"',
                      'fallback="false"', 'success="true"')

    def one_list():
        before = from_cache()
        workload.create_config_maps(1)
        assert version(workload.api.call("GET", PODS)) >= max(workload.acknowledged.values())
        return from_cache() > before  # On a slow machine, a list can fall back to the store.
    harness.eventually(one_list)


def caches_never_listed_again(plane):
    for resource in ("configmaps", "pods", "deployments", "replicasets"):
        count = metric(plane, "apiserver_watch_cache_initializations_total", f'resource="{resource}"')
        assert count == 1, f"the cache of {resource} was filled {count} times"


def needs_a_certificate(cluster):
    authority, *_ = cluster.client_flags()
    for node in cluster.nodes("proxy"):
        refused = etcdctl.run("https://" + node.client, authority, "--command-timeout=1s", "get", "/registry/",
                              "--prefix")
        assert refused.returncode != 0 and not refused.stdout, refused


def faults(results):
    with harness.coppice(3, 2, 2, FLAGS, tls=True) as cluster, \
            control_plane.running(cluster.endpoints("proxy"), cluster.authority) as plane, \
            contextlib.closing(Workload(plane)) as workload:
        workload.start_deployment()
        results.case("the proxies refuse a client without a certificate", needs_a_certificate, cluster)
        create = (workload.create_config_maps, MAPS_PER_STEP)
        for name, *arguments in [
                ("ConfigMaps are created while the leader dies", "leader", signal.SIGKILL, *create),
                ("a Deployment scales while the leader dies", "leader", signal.SIGKILL, workload.scale, REPLICAS),
                ("a Deployment rolls while the leader dies", "leader", signal.SIGKILL, workload.roll, "web:1"),
                ("ConfigMaps are created while the leader hangs", "leader", signal.SIGSTOP, *create),
                ("a Deployment rolls while a learner dies", "l1", signal.SIGKILL, workload.roll, "web:2"),
                ("ConfigMaps are created while the other learner dies", "l2", signal.SIGKILL, *create),
                ("ConfigMaps are created while a proxy dies", "p1", signal.SIGKILL, *create),
                ("a Deployment rolls while the other proxy dies", "p2", signal.SIGKILL, workload.roll, "web:3")]:
            results.case(name, survives, cluster, workload, *arguments)
        results.case("kube-apiserver's watches survived or resumed", caches_never_listed_again, plane)
        results.case("consistent lists are served from the watch cache", consistent_lists_use_the_cache, workload)


def status_of(api, *request):
    try:
        api.call(*request)
    except ApiError as error:
        return error.status
    return 200


def compaction_and_leases():
    """Without the watch cache, Kubernetes' answers come straight from the store."""
    flags = ["--watch-cache=false", "--etcd-compaction-interval=2s", "--event-ttl=1s"]
    with harness.coppice(1, 1, 1, tls=True) as cluster, \
            control_plane.running(cluster.endpoints("proxy"), cluster.authority, flags) as plane:
        api = plane.api
        event = "/api/v1/namespaces/default/events"
        api.call("POST", event, {"metadata": {"name": "brief"}, "involvedObject": {"namespace": "default"}})
        old = api.call("POST", CONFIG_MAPS, {"metadata": {"name": "a"}})
        new = api.call("PUT", CONFIG_MAPS + "/a", dict(old, data={"colour": "blue"}))
        assert status_of(api, "PUT", CONFIG_MAPS + "/a", dict(old, data={"colour": "red"})) == 409
        past = f"{CONFIG_MAPS}?resourceVersionMatch=Exact&resourceVersion={version(old)}"
        harness.eventually(lambda: status_of(api, "GET", past) == 410, 60, 0.2)
        harness.eventually(lambda: status_of(api, "GET", event + "/brief") == 404, 60, 0.2)
        assert api.call("GET", CONFIG_MAPS + "/a") == new


def two_api_servers_share_a_cluster():
    """Both have the default prefix, and neither compacts, which its listener would refuse."""
    flags = ["--etcd-compaction-interval=0"]
    with listeners.cluster_with({"proxy": ["namespace=/east", "namespace=/west"]}, 1, 1, 1) as (cluster, addresses), \
            control_plane.running("http://" + addresses["p1"][0], flags=flags) as east, \
            control_plane.running("http://" + addresses["p1"][1], flags=flags) as west:
        for plane, name in ((east, "east"), (west, "west")):
            for each in (name, "both"):
                plane.api.call("POST", CONFIG_MAPS, {"metadata": {"name": each}, "data": {name: "x" * 100_000}})
        east.api.call("DELETE", CONFIG_MAPS + "/both")
        for plane, names in ((east, ["east"]), (west, ["both", "west"])):
            for cached in ("", "?resourceVersion=0"):
                harness.eventually(
                    lambda: sorted(versions(plane.api.call("GET", CONFIG_MAPS + cached)["items"])) == names)
        assert list(west.api.call("GET", CONFIG_MAPS + "/both")["data"]) == ["west"]
        stored_keys = etcdctl(cluster.node("v1").client, "get", "", "--prefix", "--keys-only").split()
        assert {key.partition("/registry/")[0] for key in stored_keys} == {"/east", "/west"}
        assert "audit: refused" not in cluster.log_text("p1")


def moves_from_etcd():
    with tempfile.TemporaryDirectory() as folder:
        backup = os.path.join(folder, "etcd.db")
        with harness.etcd() as etcd:
            with control_plane.running("http://" + etcd["client"]) as plane, \
                    contextlib.closing(Workload(plane)) as workload:
                workload.start_deployment()
                workload.create_config_maps(20)
                before = [plane.api.call("GET", path)["items"] for path in (CONFIG_MAPS, PODS)]
            etcdctl(etcd["client"], "snapshot", "save", backup)
        with harness.coppice(1, 0, 1, tls=True, backup=backup) as cluster, \
                control_plane.running(cluster.endpoints("proxy"), cluster.authority) as plane:
            assert [plane.api.call("GET", path)["items"] for path in (CONFIG_MAPS, PODS)] == before
            assert version(plane.api.call("PATCH", WEB, {"spec": {"replicas": 2}})) > version(before[0][-1])


def cutover_from_etcd():
    """All connections have mutual TLS. The hash of one of kube-apiserver's compactions is verified first."""
    with attached.real_etcd(tls=True) as etcd, \
            harness.coppice(3, 1, 2, FLAGS | {"voter": PATIENT + attached.flags(etcd.endpoints, etcd.authority)},
                            tls=True) as cluster, \
            control_plane.running(cluster.endpoints("proxy"), cluster.authority,
                                  ["--etcd-compaction-interval=3s"]) as plane, \
            contextlib.closing(Workload(plane)) as workload, \
            concurrent.futures.ThreadPoolExecutor(1) as pool:
        workload.start_deployment()
        workload.scale(REPLICAS)
        consistent_lists_use_the_cache(workload)
        in_etcd = etcdctl.json(etcd.endpoints, *etcd.authority.client_flags(), "get", "/registry/pods/", "--prefix")
        assert in_etcd["count"] == REPLICAS, "the pods are not in etcd"
        harness.eventually(lambda: attached.status(cluster).get("verified_revision"), 60, 0.5)
        cutover = pool.submit(attached.cut_over, cluster)
        while not cutover.done():
            workload.create_config_maps(MAPS_PER_STEP // 4)
        cutover.result()
        workload.roll("web:1", etcd.stop)
        workload.create_config_maps(MAPS_PER_STEP)
        assert not workload.retried, f"requests failed: {workload.retried}"
        nothing_is_lost(cluster, workload)
        caches_never_listed_again(plane)
        consistent_lists_use_the_cache(workload)


def main():
    results = harness.Results()
    if not all(map(control_plane.program, ("kube-apiserver", "kube-controller-manager"))):
        return harness.skip_suite("they need Kubernetes")
    faults(results)
    results.case("conflicts, compaction and the expiry of events", compaction_and_leases)
    results.case("two API servers share a cluster through two namespaces", two_api_servers_share_a_cluster)
    results.case("a cluster moves from etcd with a backup", moves_from_etcd)
    results.case("a cluster cuts over from etcd with no failed request and no relist", cutover_from_etcd)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
