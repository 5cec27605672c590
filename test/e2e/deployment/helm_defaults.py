"""Checks of the chart's defaults on a control plane without a release. helm.py runs them with its Operator."""

import json
import re

import yaml

import helm_values
from harness import eventually
from support.docs_pages import ROOT
from support.kubelet import ZONE_LABEL

CHART = "deploy/helm/coppice"
UPGRADE = f"helm upgrade coppice {CHART} --reset-then-reuse-values"
SMALL = "dnsCacheSeconds=0,shutdownDelaySeconds=0,voters.replicas=1,learners.replicas=0,proxies.replicas=0"
RELEASE_0_4 = "d170639"
PATIENCE_S = 120


def field(operator, resource, path):
    return operator.run(f"kubectl get {resource} -o jsonpath='{{{path}}}'")


def compaction_flags(operator):
    args = json.loads(field(operator, "statefulset/coppice-voter", ".spec.template.spec.containers[0].args"))
    return [each for each in args if "compaction" in each]


def remove(operator):
    operator.follow("helm uninstall")
    operator.run("kubectl delete pvc --all")


def place_voters(operator, pool, zones):
    """Returns the nodes of three voters in a pool of new nodes, of which the first is by far the largest. The pods are
    in the namespace `pool`, where nothing runs them."""
    api = operator.api
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": pool}})
    for number, zone in enumerate(zones):
        name, size = f"{pool}-{number}", 2 if number else 64
        labels = {"pool": pool, "kubernetes.io/hostname": name, **({ZONE_LABEL: zone} if zone else {})}
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {
            "capacity": {"cpu": str(size), "memory": f"{2 * size}Gi", "pods": "110"}}})
        api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
    voters = yaml.safe_load(helm_values.render(operator.helm, f"--namespace={pool}", "-s", "templates/voters.yaml",
                                               f"--set=voters.nodeSelector.pool={pool}").stdout)
    del voters["spec"]["volumeClaimTemplates"]
    voters["spec"]["template"]["spec"]["volumes"].append({"name": "data", "emptyDir": {}})
    api.call("POST", f"/apis/apps/v1/namespaces/{pool}/statefulsets", voters)

    def placed():
        nodes = field(operator, f"pods -n {pool}", "..nodeName").split()
        return len(nodes) == 3 and nodes
    nodes = eventually(placed, PATIENCE_S, 0.5)
    operator.run(f"kubectl delete node -l pool={pool}")
    return nodes


def voters_spread_over_nodes_without_zone_labels(operator):
    for pool, zones in {"plain": [None, None, None], "one": ["a", None, None], "two": [None, "a", "a"]}.items():
        nodes = place_voters(operator, pool, zones)
        assert len(set(nodes)) == 3, nodes


def enabling_autoscaling_keeps_the_replicas(operator):
    workloads = ("statefulset/coppice-learner", "deployment/coppice-proxy")

    def replicas():
        return {int(field(operator, each, ".spec.replicas")) for each in workloads}

    def both(*values):
        return ",".join(f"{tier}.{value}" for tier in ("learners", "proxies") for value in values)
    pending = f"{SMALL},backup.enabled=false,voters.nodeSelector.no=node,{both('nodeSelector.no=node')}"
    operator.run(f"helm install coppice {CHART} --set {pending}")
    assert "do not roll back" in operator.run(f"{UPGRADE} --set {both('autoscaling.enabled=true')}")
    assert replicas() == {2}, "an autoscaler does not scale up from 0"
    operator.run(f"{UPGRADE} --set {both('autoscaling.enabled=false', 'replicas=8')}")
    assert "do not roll back" in operator.run(f"{UPGRADE} --set {both('autoscaling.enabled=true')}")
    assert replicas() == {8}, replicas()
    operator.run(f"kubectl scale {' '.join(workloads)} --replicas=5; {UPGRADE}")
    assert replicas() == {5}, replicas()
    remove(operator)


def only_a_new_cluster_compacts_by_default(operator):
    install = f"helm install coppice {CHART} --set {SMALL},voters.nodeSelector.no=node,backup.nodeSelector.no=node"
    operator.run(f"{install}; {UPGRADE}")
    assert compaction_flags(operator) == ["--auto-compaction-retention=1h"]
    assert field(operator, "pvc/coppice-backup", ".spec.resources.requests.storage") == "64Gi"
    eventually(lambda: "data-coppice-voter-0" in operator.run("kubectl get pvc"), PATIENCE_S, 0.5)
    operator.follow("helm uninstall")
    assert "never compacted" in operator.run(install) and not compaction_flags(operator)
    remove(operator)
    operator.run(f"{install},voters.flags.auto-compaction-mode=revision")
    assert compaction_flags(operator) == ["--auto-compaction-mode=revision"]
    remove(operator)


def only_a_release_that_began_attached_can_attach(operator):
    install = f"helm install coppice {CHART} --set {SMALL},voters.nodeSelector.no=node,backup.nodeSelector.no=node"
    attach = f"{UPGRADE} --set 'attach.endpoints={{http://etcd:2379}}'"

    def upgrade_anyway(command):
        """No voter is ready here, so an upgrade that changes them must be forced."""
        override = re.search(r"--set voters.forceRestart=[\w-]+", operator.run(command, fails=True))[0]
        operator.run(f"{command} {override}")
        return operator.run("kubectl get cronjobs")
    operator.run(install)
    assert "only a new cluster can attach" in operator.run(attach, fails=True)
    remove(operator)
    assert "takes no backups" in operator.run(f"{install} --set 'attach.endpoints={{http://etcd:2379}}'")
    assert "coppice-backup" in upgrade_anyway(f"{UPGRADE} --set attach.endpoints=null")
    assert "coppice-backup" not in upgrade_anyway(attach)
    remove(operator)


def the_chart_of_the_last_release_upgrades_in_place(operator):
    tag = operator.kubelet.image.name.split(":")[1]
    operator.run(f"mkdir old; git -C {ROOT} archive {RELEASE_0_4} {CHART} | tar -x -C old")
    operator.run(f"helm install coppice old/{CHART} --wait --set {SMALL},proxies.replicas=1,image.tag={tag}")
    operator.ctl("put hello world")
    before = operator.secrets(), field(operator, "pvc", "..uid"), field(operator, "pvc", "..requests.storage")
    for _ in range(2):
        assert "never compacted" in operator.run(f"{UPGRADE} --wait") and not compaction_flags(operator)
    assert before == (operator.secrets(), field(operator, "pvc", "..uid"), field(operator, "pvc", "..requests.storage"))
    assert "world" in operator.ctl("get hello")
    remove(operator)


CASES = [voters_spread_over_nodes_without_zone_labels, enabling_autoscaling_keeps_the_replicas,
         only_a_new_cluster_compacts_by_default, only_a_release_that_began_attached_can_attach,
         the_chart_of_the_last_release_upgrades_in_place]
