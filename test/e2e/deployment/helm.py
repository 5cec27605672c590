#!/usr/bin/python3
"""The Helm chart on a real control plane, following the manual's pages. kubelet.py runs the pods.

Arguments select parts: values, variants, defaults, changes, operate, voters and restore. The default is all.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import harness
import helm_backups
import helm_changes
import helm_defaults
import helm_values
from harness import eventually
from cluster import gateway
from cluster.gateway import b64
from helm_defaults import UPGRADE
from support import conda, control_plane, image, sandbox
from support.docs_pages import ROOT, Page, assert_none
from support.kubelet import CORE, DNS_CACHE_S, DOMAIN, ZONES, Kubelet

PATIENCE_S = 400
MAX_FAILED_WRITES = 3  # The writer has one request in flight, and a rollout stops a leader at most three times.
CONTROLLERS = ["statefulset", "deployment", "replicaset", "job", "disruption", "endpointslice", "garbagecollector",
               "persistentvolume-binder", "pvc-protection"]


class Operator:
    """Operator runs commands against the cluster, from a folder that looks like the checkout."""

    def __init__(self, plane, kubelet, helm):
        self.api, self.kubelet, self.helm, self.folder = plane.api, kubelet, helm, kubelet.folder
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        (self.folder / "bin" / "helm").symlink_to(helm)
        self.env = dict(plane.environment, HOME=str(self.folder),
                        PATH=f"{self.folder}/bin:{os.path.abspath(harness.BIN_DIR)}:{os.environ['PATH']}")
        self.blocks = Page("docs/operating/kubernetes.md").code("sh")
        self.followed = set()

    def run(self, script, fails=False):
        with tempfile.TemporaryFile("w+") as output:
            status = subprocess.run(["timeout", str(PATIENCE_S), "bash", "-euo", "pipefail", "-c", script], check=False,
                                    cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL, stdout=output,
                                    stderr=output).returncode
            output.seek(0)
            text = output.read()
        assert not self.kubelet.errors, self.kubelet.errors[0]
        assert (status != 0) == fails, f"status {status} from:\n{script}\n{text[-2000:]}"
        return text

    def follow(self, text, instead=None):
        """Runs the first example that contains `text`, which `instead` replaces, with this cluster's DNS cache time."""
        block = next(block for block in self.blocks if text in block)
        self.followed.add(block)
        block = block.replace(text, instead or text)
        return self.run(block.replace("helm install", f"helm install --set dnsCacheSeconds={DNS_CACHE_S + 2}"))

    def ctl(self, words, fails=False):
        return self.run(f"kubectl exec coppice-voter-0 -- coppicectl {words}", fails)

    def await_nodes(self, voters, learners, proxies):
        """Waits until the cluster lists exactly these nodes and all answer. Returns them by name."""
        def listed():
            text = self.run("kubectl exec coppice-voter-0 -- coppicectl cluster -w json || true")
            nodes = json.loads(text)["nodes"] if text.startswith("{") else []
            counts = [sum(f"-{tier}-" in node["name"] for node in nodes) for tier in ("voter", "learner", "proxy")]
            return counts == [voters, learners, proxies] and all(node.get("healthy") for node in nodes) and nodes
        return {node["name"]: node for node in eventually(listed, PATIENCE_S, 1)}

    def secrets(self):
        return {each["metadata"]["name"]: each["data"] for each in self.api.call("GET", f"{CORE}/secrets")["items"]
                if not each["type"].startswith("helm.sh/")}

    def tls(self, secret="coppice-client-app"):
        """A client's context that trusts the servers' CA, with the certificate in `secret`."""
        secrets = self.secrets()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=base64.b64decode(secrets["coppice-server"]["ca.crt"]).decode())
        if secret:
            pair = self.folder / "pair.pem"
            pair.write_bytes(b"\n".join(base64.b64decode(secrets[secret][key]) for key in ("tls.crt", "tls.key")))
            context.load_cert_chain(pair)
        return context


def put(context, key, service="coppice"):
    """Returns whether a write through a Service was acknowledged."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        return gateway.request(f"{service}.{DOMAIN}:2379", "/v3/kv/put", {"key": b64(key)}, tls=context,
                               timeout_s=10).status == 200
    return False


@contextlib.contextmanager
def writing(operator, prefix):
    """Writes and watches through the client Service meanwhile. Neither a read nor the watch may miss a write."""
    context, done, times, failed = operator.tls(), threading.Event(), {}, []
    revision = json.loads(operator.ctl("get hello -w json"))["header"]["revision"]
    log = operator.folder / "watch.txt"

    def write():
        while not done.wait(0.2):
            key = f"{prefix}/{len(times) + len(failed)}"
            if put(context, key):
                times[key] = time.monotonic()
            else:
                failed.append(key)
    with log.open("w") as output:
        watch = subprocess.Popen(
            ["coppicectl", f"--endpoints=https://coppice.{DOMAIN}:2379", "--cacert=ca.crt", "--cert=tls.crt",
             "--key=tls.key", "--dial-timeout=60s", "watch", "--prefix", prefix, f"--rev={revision}"],
            cwd=operator.folder, env=operator.env, stdout=output)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
        before = len(times)
        eventually(lambda: len(times) > before + 1, PATIENCE_S)
        done.set()
        writer.join()
        assert_none(set(times) - set(operator.ctl(f"get --prefix {prefix} --keys-only").split()))
        eventually(lambda: set(times) <= set(log.read_text().split()), 60)
    finally:
        done.set()
        watch.kill()
        watch.wait()
    moments = list(times.values())
    print(f"     {len(times)} writes, {len(failed)} failed, longest gap "
          f"{max(b - a for a, b in zip(moments, moments[1:])):.1f} s")
    assert len(failed) <= MAX_FAILED_WRITES, "only a write that meets a leader change may fail"


def the_api_server_accepts_every_variant(operator):
    for values in helm_values.VARIANTS:
        done = helm_values.render(operator.helm, "--set", values)
        assert done.returncode == 0, done.stderr
        (operator.folder / "variant.yaml").write_text(done.stdout)
        operator.run("kubectl create --dry-run=server --validate=strict --warnings-as-errors -f variant.yaml")


def one_voter_without_tls_serves_alone(operator):
    operator.run(f"helm install coppice deploy/helm/coppice --wait --set dnsCacheSeconds=0,{helm_values.VARIANTS[0]}")
    eventually(lambda: "OK" in operator.run(f"coppicectl --endpoints=coppice.{DOMAIN}:2379 put a b || true"), 60, 1)
    operator.follow("helm uninstall")
    operator.run("kubectl delete pvc data-coppice-voter-0")


def the_installation_spreads_over_zones(operator):
    operator.follow("helm install")
    nodes, pods = operator.await_nodes(3, 2, 2), operator.kubelet.running()
    zones = {name: ZONES[pods[name].spec["nodeName"]] for name in nodes}
    assert len({zone for name, zone in zones.items() if "voter" in name}) == 3, zones
    assert {name: node.get("zone") for name, node in nodes.items()} == zones, nodes
    # Only the init container has exited.
    assert_none(f"{name} was restarted" for name, pod in pods.items() if "voter" in name and pod.exits != [0])


def clients_need_a_certificate_of_the_client_ca(operator):
    assert "world" in operator.follow("ca.crt tls.crt")
    for service in ("coppice", "coppice-learner"):
        eventually(lambda: put(operator.tls(), "allowed", service), PATIENCE_S, 1)
        assert not put(operator.tls(None), "refused", service)
        assert not put(operator.tls("coppice-peer"), "refused", service)


def scaling_adds_learners(operator):
    operator.follow("--replicas=4")
    operator.await_nodes(3, 4, 2)
    newest = f"https://coppice-learner-3.coppice-learner-pods.{DOMAIN}:2379"
    assert "world" in operator.ctl(f"--endpoints={newest} get hello")


def an_upgrade_keeps_secrets_and_scale_and_reloads_a_certificate(operator):
    before, pods = operator.secrets(), operator.kubelet.running("coppice-")
    operator.follow("extraNames")
    assert [name for name, data in operator.secrets().items() if data != before[name]] == ["coppice-server"]

    def has_new_name():
        with contextlib.suppress(ssl.SSLError), socket.create_connection((f"coppice.{DOMAIN}", 2379)) as plain:
            return operator.tls().wrap_socket(plain, server_hostname="store.example.org").close() is None
    eventually(has_new_name, PATIENCE_S, 1)
    assert operator.run("kubectl get statefulset coppice-learner -o jsonpath={.spec.replicas}") == "4"
    assert operator.kubelet.running("coppice-") == pods
    force = "" if operator.run("helm version --short").startswith("v3.") else "--force-conflicts"
    operator.run(f"{UPGRADE} --wait {force} --set learners.replicas=1")
    operator.await_nodes(3, 1, 2)


def rate_limits_reach_every_tier_without_a_restart(operator):
    servers = {name: pod for name, pod in operator.kubelet.running("coppice-").items() if "backup" not in name}
    assert len(servers) == 7, servers
    exits = {name: list(pod.exits) for name, pod in servers.items()}

    def await_limits(count):
        def in_force(pod):
            return re.findall(r"rate limits in force from \S+ (\d+)", pod.log.read_text())[-1:]
        eventually(lambda: all(in_force(pod) == [str(count)] for pod in servers.values()), PATIENCE_S)
    operator.follow("rateLimits")
    await_limits(1)
    operator.run("echo 'office network=192.0.2.0/24 bytes=1MiB' >> limits.conf")
    operator.run(f"{UPGRADE} --set-file rateLimits=limits.conf")
    await_limits(2)
    operator.run(f"{UPGRADE} --set rateLimits=")
    await_limits(0)
    assert {name: pod.exits for name, pod in servers.items()} == exits
    assert_none(f"{name} was replaced" for name, pod in servers.items() if pod.deleted.is_set())


def a_rolling_restart_loses_no_write(operator):
    before = operator.kubelet.running()
    with writing(operator, "restart"):
        operator.follow("rollout restart")
        eventually(lambda: all(pod.ended for pod in before.values()), PATIENCE_S)
    assert_none(f"{name} exited with {pod.exits}" for name, pod in before.items() if pod.exits[-1] != 0)


def the_budget_allows_one_eviction(operator):
    def evict(name):
        try:
            return operator.api.call("POST", f"{CORE}/pods/{name}/eviction",
                                     {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
        except control_plane.ApiError as error:
            assert error.status == 429, error
            return None
    old = operator.kubelet.running()["coppice-voter-1"]
    eventually(lambda: evict("coppice-voter-1"), PATIENCE_S, 1)
    assert not evict("coppice-voter-2")
    eventually(lambda: old.ended, PATIENCE_S)
    eventually(lambda: sum(pod.ready for pod in operator.kubelet.running("coppice-voter").values()) == 3, PATIENCE_S)


def proxies_serve_reads_and_backups_without_a_quorum(operator):
    operator.run("kubectl scale statefulset coppice-voter --replicas=1")
    eventually(lambda: not operator.kubelet.endpoints("coppice-learner"), PATIENCE_S)
    time.sleep(8)  # The proxies' probes would have failed three times by now.
    assert len(operator.kubelet.endpoints("coppice")) == 2
    assert "world" in operator.ctl(f"--endpoints=https://coppice.{DOMAIN}:2379 get hello --consistency=serializable")
    operator.run("kubectl create job stale-backup --from=cronjob/coppice-backup")
    log = eventually(lambda: next((text for path in operator.folder.glob("stale-backup-*.log")
                                   if "does not count as a backup" in (text := path.read_text())), None), PATIENCE_S)
    assert "Snapshot saved" in log, log
    operator.run("kubectl delete job stale-backup")
    # Without any backend, a proxy leaves the Service.
    operator.run("kubectl scale statefulset coppice-voter coppice-learner --replicas=0")
    eventually(lambda: not operator.kubelet.endpoints("coppice"), PATIENCE_S)
    operator.run("kubectl scale statefulset coppice-voter --replicas=3")
    operator.run("kubectl scale statefulset coppice-learner --replicas=1")
    await_ready_voters(operator, 3)
    operator.await_nodes(3, 1, 2)


def a_new_flag_reaches_the_voters_although_the_rollout_outlasts_helm(operator):
    operator.follow("--set voters.flags.auto", instead="--timeout=2s --set voters.flags.auto")
    assert "retention=24h" in operator.run("kubectl exec coppice-voter-0 -- cat /proc/1/cmdline")
    operator.run(UPGRADE)
    assert helm_defaults.compaction_flags(operator) == ["--auto-compaction-retention=24h"]


def unsafe_upgrades_are_refused(operator):
    for values, cause in {"voters.replicas=5": "voters.bootstrap=join", "tls.peer.enabled=false": "cannot change",
                          "voters.replicas=1,voters.confirmReplicas=1,voters.bootstrap=join": "not a quorum",
                          "voters.replicas=2,voters.bootstrap=join": "voters.confirmReplicas=2",
                          "voters.replicas=2,voters.confirmReplicas=3,voters.bootstrap=join": "confirmReplicas=2",
                          "fullnameOverride=other": "cannot change from coppice to other"}.items():
        assert cause in operator.run(f"{UPGRADE} --set {values}", fails=True)
    operator.run("kubectl delete configmap coppice-members")
    assert "coppice-members is missing" in operator.run(UPGRADE, fails=True)
    revision = json.loads(operator.run("helm history coppice --max=1 -o json"))[0]["revision"]
    operator.run(f"helm rollback coppice {revision}; kubectl get configmap coppice-members")


def await_ready_voters(operator, count):
    ready = "kubectl get statefulset coppice-voter -o jsonpath={.status.readyReplicas}"
    eventually(lambda: operator.run(ready) == str(count), PATIENCE_S, 1)


def a_bad_setting_is_repaired_with_an_override_for_one_upgrade(operator):
    await_ready_voters(operator, 3)
    before = operator.kubelet.running("coppice-voter")
    operator.run(f"{UPGRADE} --set voters.flags.threads=many")
    eventually(lambda: before["coppice-voter-2"].ended, PATIENCE_S)
    await_ready_voters(operator, 2)
    repair = f"{UPGRADE} --set voters.flags.threads=null"
    override = re.search(r"--set voters.forceRestart=[\w-]+", operator.run(repair, fails=True))[0]
    assert "2 of 3 are ready" in operator.run(f"{UPGRADE} --set voters.flags.threads=3 {override}", fails=True)
    operator.run(f"{repair} {override}")
    await_ready_voters(operator, 3)
    assert not before["coppice-voter-0"].ended


def a_voter_that_lost_its_volume_is_replaced(operator):
    before = set(operator.ctl("member list").splitlines())
    operator.follow("name=coppice-voter-2")
    assert_members(operator, 3)
    gone, = before - set(operator.ctl("member list").splitlines())
    assert ", coppice-voter-2," in gone, gone
    log = (operator.folder / "coppice-voter-2.log").read_text()
    assert log.count("joining cluster") == 1 and "cannot start" not in log, log[-2000:]


def assert_members(operator, count):
    """Waits until that many members have a vote, and the last one has the data."""
    eventually(lambda: re.findall(r"(\w+)$", operator.ctl("member list"), re.M) == ["false"] * count, PATIENCE_S, 1)
    last = f"kubectl exec coppice-voter-{count - 1} -- coppicectl get hello --consistency=serializable || true"
    eventually(lambda: "world" in operator.run(last), PATIENCE_S, 1)


def voters_are_added_and_removed_without_restarts(operator):
    before = operator.kubelet.running("coppice-")
    with writing(operator, "members"):
        operator.follow("voters.replicas=5")
        assert_members(operator, 5)
        operator.follow("voters.replicas=3")
        assert_members(operator, 3)
    assert operator.kubelet.running("coppice-") == before


def backups_are_rotated_with_authentication_on(operator):
    operator.ctl("user add root --no-password")
    operator.ctl("auth enable")
    operator.run(f"{UPGRADE} --set backup.keep=2")
    for number in range(3):
        operator.ctl(f"put backup number-{number}")
        operator.follow("manual-backup")
    assert len(set(re.findall(r"backup-\w+\.db", operator.follow("backup-files")))) == 2


def the_status_page_takes_logins_on_its_tls_port(operator):
    operator.ctl("user add viewer:password")
    assert gateway.request(f"coppice-voter-0.coppice-voter.{DOMAIN}:2382", "/ui/login",
                           {"name": "viewer", "password": "password"}, tls=operator.tls(), timeout_s=60).status == 200


def a_backup_is_restored(operator):
    operator.ctl("put backup too-late")
    operator.follow("helm get values")
    operator.follow("bootstrap=restore")
    send_junk = "kubectl exec coppice-voter-0 -c restore -- sh -c 'echo junk > upload && mv upload restore.db'"
    operator.run(f"until {send_junk}; do sleep 1; done")
    eventually(lambda: (operator.folder / "coppice-voter-0.log").read_text().count("waiting for a backup") == 2, 60)
    operator.follow("cat > upload")
    operator.run("kubectl rollout status deployment coppice-proxy")
    proxies = f"--endpoints=https://coppice.{DOMAIN}:2379 --dial-timeout=60s"
    answer = json.loads(operator.ctl(f"{proxies} get backup -w json"))
    assert base64.b64decode(answer["kvs"][0]["value"]) == b"number-2" and answer["header"]["revision"] > 10**9, answer


def the_first_voter_of_a_restored_cluster_is_replaced_without_restarts(operator):
    others = [operator.kubelet.running()[f"coppice-voter-{number}"] for number in (1, 2)]
    operator.run("kubectl delete pvc data-coppice-voter-0 --wait=false; kubectl delete pod coppice-voter-0")
    await_ready_voters(operator, 2)
    assert "2 of 3 are ready" in operator.run(f"{UPGRADE} --set voters.flags.threads=3", fails=True)
    await_ready_voters(operator, 3)
    assert_members(operator, 3)
    eventually(lambda: "world" in operator.ctl("get hello --consistency=serializable"), PATIENCE_S, 1)
    assert_none(f"{pod.name} was restarted" for pod in others if pod.deleted.is_set())


def a_new_installation_continues_with_the_volumes_and_own_secrets(operator):
    secrets = operator.secrets()
    own = {"peerSecret.existingSecret": "peer-secret", "tls.peer.existingSecret": "peer",
           "tls.client.existingSecret": "server", "tls.client.existingRootSecret": "client-root"}
    for name in own.values():
        operator.api.call("POST", f"{CORE}/secrets",
                          {"metadata": {"name": f"own-{name}"}, "data": secrets[f"coppice-{name}"]})
    operator.follow("helm uninstall")
    values = ",".join(f"{value}=own-{name}" for value, name in own.items())
    operator.run(f"helm install coppice deploy/helm/coppice --wait --set dnsCacheSeconds={DNS_CACHE_S},{values}")
    assert "number-2" in operator.ctl("get backup")
    assert set(operator.secrets()) == {f"own-{name}" for name in own.values()}
    operator.follow("manual-backup")


def every_example_was_run(operator):
    assert_none(set(operator.blocks) - operator.followed)


INSTALL = [the_installation_spreads_over_zones, clients_need_a_certificate_of_the_client_ca]
# Each case continues from the one before. The last three parts need INSTALL first.
PARTS = {
    "variants": [the_api_server_accepts_every_variant, one_voter_without_tls_serves_alone],
    "defaults": helm_defaults.CASES,
    "changes": helm_changes.CASES,
    "operate": [rate_limits_reach_every_tier_without_a_restart, scaling_adds_learners,
                an_upgrade_keeps_secrets_and_scale_and_reloads_a_certificate,
                a_rolling_restart_loses_no_write, the_budget_allows_one_eviction,
                proxies_serve_reads_and_backups_without_a_quorum],
    "voters": [unsafe_upgrades_are_refused, a_bad_setting_is_repaired_with_an_override_for_one_upgrade,
               a_voter_that_lost_its_volume_is_replaced,
               voters_are_added_and_removed_without_restarts,
               a_new_flag_reaches_the_voters_although_the_rollout_outlasts_helm],
    "restore": [backups_are_rotated_with_authentication_on, the_status_page_takes_logins_on_its_tls_port,
                a_backup_is_restored,
                the_first_voter_of_a_restored_cluster_is_replaced_without_restarts,
                a_new_installation_continues_with_the_volumes_and_own_secrets],
}


def cases_of(parts):
    cases = [case for part in ("operate", "voters", "restore") if part in parts for case in PARTS[part]]
    alone = [case for part in ("variants", "defaults", "changes") if part in parts for case in PARTS[part]]
    return (alone + (INSTALL + cases if cases else [])
            + ([every_example_was_run] if set(PARTS) <= set(parts) else []))


def run_on_cluster(results, helm, cases):
    with harness.coppice(1) as store, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder, \
            control_plane.running("http://" + store.endpoints("voter"),
                                  flags=["--feature-gates=PodTopologyLabelsAdmission=true"]) as plane:
        plane.start_controllers(CONTROLLERS, ["--leader-elect=false"])
        plane.processes.start("kube-scheduler",
                              [f"--kubeconfig={plane.kubeconfig}", "--secure-port=0", "--leader-elect=false"])
        plane.api.call("PATCH", CORE, {"metadata": {"labels": {
            f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}}})
        with contextlib.closing(Kubelet(plane, image.Image(), Path(folder))) as kubelet:
            operator = Operator(plane, kubelet, helm)
            try:
                for case in cases:
                    if not results.case(case.__name__.replace("_", " "), case, operator):
                        break
            finally:
                if results.failed or sys.exc_info()[0]:
                    print(plane.kubectl("get", "pods,pvc,jobs", "-o", "wide"), *kubelet.errors)
                    sandbox.print_logs(folder)


def main():
    parts = sys.argv[1:] or ["values", *PARTS]
    if unknown := set(parts) - {"values", *PARTS}:
        sys.exit(f"unknown parts: {', '.join(unknown)}\n{__doc__}")
    helm = conda.program("kubernetes-helm", "helm")
    if not helm:
        return harness.skip_suite("Helm is not available")
    results = harness.Results()
    cases = cases_of(parts)
    programs = ("kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
    if cases and (reason := image.obstacle() or not all(map(control_plane.program, programs)) and "no Kubernetes"):
        results.skip("the cases with a cluster", reason)
        parts, cases = ["values"], []
    if cases:
        image.build()
        sandbox.isolate()
    if "values" in parts:
        results.each(helm_values.CASES, helm)
        results.each(helm_backups.CASES)
    if cases:
        run_on_cluster(results, helm, cases)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
