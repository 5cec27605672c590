"""Rollbacks, larger volumes, drains and outages, each on a small release. helm.py runs them with its Operator."""

import json
import re

from harness import eventually
from helm_defaults import CHART, PATIENCE_S, SMALL, UPGRADE, field, remove
from support.kubelet import CORE

INSTALL = f"helm install coppice {CHART} --set {SMALL},backup.enabled=false,tls.peer.enabled=false," \
          "tls.client.enabled=false"
PENDING = ",".join(f"{tier}.nodeSelector.no=node" for tier in ("voters", "learners", "proxies"))
AUTOSCALED = "learners.autoscaling.enabled=true,proxies.autoscaling.enabled=true"
TIERS = "statefulset/coppice-learner deployment/coppice-proxy"


def keeps_the_count(operator, count, action):
    """`kubectl scale` writes to the same subresource as an autoscaler."""
    operator.run(f"kubectl scale {TIERS} --replicas={count}")
    output = action()
    found = field(operator, TIERS, ".items[*].spec.replicas")
    assert found == f"{count} {count}", found
    return output


def upgrade_and_roll_back(operator):
    assert "do not roll back" not in keeps_the_count(operator, 4, lambda: operator.run(UPGRADE))
    for count in (6, 5):  # to the revision before the upgrade, and then to the upgrade
        keeps_the_count(operator, count, lambda: operator.follow("helm rollback"))
    remove(operator)


def rollbacks_keep_the_count_of_a_release_installed_with_autoscaling(operator):
    for option in ("", "--server-side=false"):  # the latter patches as Helm 3 does
        operator.run(f"{INSTALL},{PENDING},{AUTOSCALED} {option}")
        upgrade_and_roll_back(operator)


def rollbacks_keep_the_count_after_autoscaling_is_turned_on(operator):
    operator.run(f"{INSTALL},{PENDING},learners.replicas=2,proxies.replicas=2")
    operator.follow("autoscaling.enabled")
    assert field(operator, TIERS, ".items[*].spec.replicas") == "3 3"
    upgrade_and_roll_back(operator)


def a_client_side_upgrade_never_drops_a_recorded_count(operator):
    operator.run(f"{INSTALL},{PENDING} --server-side=false")
    for count in (3, 4):
        assert "do not roll back" in keeps_the_count(operator, count,
                                                     lambda: operator.run(f"{UPGRADE} --set {AUTOSCALED}"))
    remove(operator)


def the_volumes_grow_without_a_restart(operator):
    operator.run(f"{INSTALL},voters.replicas=3,voters.storage.size=1536Mi --wait")
    pods = field(operator, "pods", ".items[*].metadata.uid")
    for value in ("voters.storage.size=16Gi", "voters.storage.className=other", "learners.storage.persistent=true"):
        assert "#grow-the-volumes" in operator.run(f"{UPGRADE} --set {value}", fails=True)
    assert [each["status"] for each in json.loads(operator.run("helm history coppice -o json"))] == ["deployed"]
    operator.run(f"{UPGRADE} --set voters.storage.size=1.5Gi,learners.storage.size=1Gi")
    operator.follow("--cascade=orphan")
    operator.run("kubectl rollout status statefulset coppice-voter")
    assert field(operator, "pvc,statefulset", "..requests.storage").split() == ["16Gi"] * 4
    assert field(operator, "pods", ".items[*].metadata.uid") == pods
    operator.ctl("put hello world")
    remove(operator)


def a_drain_evicts_healthy_learners_but_not_the_last_copies(operator):
    def await_healthy(count):
        eventually(lambda: field(operator, "pdb/coppice-learner", ".status.currentHealthy") == count, PATIENCE_S, 1)

    def node():
        return field(operator, "pod/coppice-learner-0", ".spec.nodeName")
    operator.run(f"{INSTALL},learners.replicas=2 --wait")
    assert "safe-to-evict" in field(operator, "pod/coppice-learner-0", ".metadata.annotations")
    assert field(operator, "pod/coppice-learner-0", ".spec..requests.ephemeral-storage") == "8Gi"
    drained = node()
    assert "coppice-learner-0 evicted" in operator.follow("drain node-1", instead=f"drain {drained}")
    operator.run(f"kubectl uncordon {drained}")
    await_healthy("2")
    operator.run("kubectl scale statefulset coppice-voter --replicas=0")
    await_healthy("0")
    assert "disruption budget" in operator.run(f"kubectl drain {node()} --delete-emptydir-data --timeout=4s",
                                               fails=True)
    operator.run(f"kubectl uncordon {node()}")
    remove(operator)


def await_ready(operator, tier, count):
    eventually(lambda: int(field(operator, f"statefulset/coppice-{tier}", ".status.readyReplicas") or 0) == count,
               PATIENCE_S, 0.5)


def lose_the_voters(operator):
    operator.run("kubectl delete pvc -l app.kubernetes.io/component=voter --wait=false")
    operator.run("kubectl delete pod -l app.kubernetes.io/component=voter")
    await_ready(operator, "voter", 0)


def bootstrap(operator):
    return field(operator, "configmap/coppice-members", ".data.BOOTSTRAP} {.data.INITIAL_CLUSTER_STATE")


def an_upgrade_keeps_a_formed_cluster_from_being_founded_again(operator):
    assert "--set voters.bootstrap=join" in operator.run(f"{INSTALL} --wait")
    operator.ctl("put hello world")
    pods = field(operator, "pods", ".items[*].metadata.uid")
    assert "join is in effect" in operator.run(UPGRADE) and bootstrap(operator) == "join existing"
    assert field(operator, "pods", ".items[*].metadata.uid") == pods
    operator.run("helm rollback coppice 1")
    assert bootstrap(operator) == "new new"
    operator.run(f"{UPGRADE} --set voters.bootstrap=restore")
    assert bootstrap(operator) == "restore new"
    operator.run(f"{UPGRADE} --set voters.bootstrap=new; kubectl delete pod coppice-voter-0")
    eventually(lambda: "world" in operator.run("kubectl exec coppice-voter-0 -- coppicectl get hello || true"),
               PATIENCE_S, 1)
    lose_the_voters(operator)
    operator.run(UPGRADE)
    assert bootstrap(operator) == "join existing"
    eventually(lambda: any(any(pod.exits) for pod in operator.kubelet.running("coppice-voter").values()), PATIENCE_S)
    remove(operator)


def a_cluster_that_is_incomplete_or_attached_can_be_founded(operator):
    """The pods stay pending, and the test sets their status."""
    for values, ready in (("voters.replicas=3", 2), ("attach.endpoints={http://etcd:2379}", 1)):
        notes = operator.run(f"{INSTALL},{PENDING} --set '{values}'")
        assert ("voters.bootstrap=join" in notes) == ("attach" not in values), notes
        for number in range(ready):
            eventually(lambda: f"coppice-voter-{number}" in operator.run("kubectl get pods"), PATIENCE_S, 0.5)
            operator.api.call("PATCH", f"{CORE}/pods/coppice-voter-{number}/status", {
                "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
        await_ready(operator, "voter", ready)
        operator.run(UPGRADE)
        assert bootstrap(operator) == "new new"
        remove(operator)


def an_upgrade_during_an_outage_spares_the_learners_data(operator):
    change = f"{UPGRADE} --set learners.flags.threads=1"
    operator.run(f"{INSTALL},learners.replicas=2 --wait")
    operator.run(f"{UPGRADE} --set learners.podLabels.a=b,voters.bootstrap=join")
    operator.run("kubectl rollout status statefulset coppice-learner")
    before = operator.kubelet.running("coppice-learner").values()
    lose_the_voters(operator)
    await_ready(operator, "learner", 0)
    assert "removes learners" in operator.run(f"{UPGRADE} --set learners.replicas=1", fails=True)
    operator.run(f"{UPGRADE} --set learners.replicas=3,proxies.flags.threads=1")
    override = re.search(r"--set learners.forceRestart=[\w-]+", operator.run(change, fails=True))[0]
    assert "last copy" in operator.run(f"{UPGRADE} --set learners.flags.threads=3 {override}", fails=True)
    assert not any(pod.deleted.is_set() for pod in before)
    operator.run(f"{change} {override}")
    assert "removes learners" in operator.run(f"{UPGRADE} --set learners.replicas=0", fails=True)
    remove(operator)


def the_learners_of_the_production_example_can_change_during_an_outage(operator):
    operator.follow("learners.storage.persistent=true", instead="learners.storage.persistent=true,"
                    f"{SMALL},learners.replicas=1,backup.enabled=false")
    assert bootstrap(operator) == "join existing"
    lose_the_voters(operator)
    await_ready(operator, "learner", 0)
    operator.run(f"{UPGRADE} --set learners.flags.threads=1")
    assert "removes learners" in operator.run(f"{UPGRADE} --set learners.replicas=0", fails=True)
    operator.run(f"{UPGRADE} --set learners.autoscaling.enabled=true; {UPGRADE}")
    remove(operator)


CASES = [rollbacks_keep_the_count_of_a_release_installed_with_autoscaling,
         rollbacks_keep_the_count_after_autoscaling_is_turned_on, a_client_side_upgrade_never_drops_a_recorded_count,
         the_volumes_grow_without_a_restart, a_drain_evicts_healthy_learners_but_not_the_last_copies,
         an_upgrade_keeps_a_formed_cluster_from_being_founded_again,
         a_cluster_that_is_incomplete_or_attached_can_be_founded, an_upgrade_during_an_outage_spares_the_learners_data,
         the_learners_of_the_production_example_can_change_during_an_outage]
