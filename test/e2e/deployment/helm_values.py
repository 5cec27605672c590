"""Checks of the chart that need only Helm. helm.py runs them."""

import base64
import os
import re
import ssl
import subprocess
import tempfile
from pathlib import Path

import yaml

import harness  # noqa: F401  (extends sys.path)
from support.docs_pages import ROOT, Page, assert_none

CHART = ROOT / "deploy" / "helm" / "coppice"
APART = "voters.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0]"
ATTACH = "attach.endpoints={http://etcd:2379}"
ATTACH_SECURELY = ("attach.endpoints={https://a:2379,https://b:2379},attach.tlsSecret=certs,attach.user=ann,"
                   "attach.passwordSecret=login")
ARCHIVE = "archive.url=s3://bucket/prefix,archive.credentialsSecret=login"
ARCHIVE_ELSEWHERE = ("archive.url=s3://bucket,archive.endpoint=https://s3:9000,archive.region=here,"
                     "archive.envSecret=keys,archive.caSecret=ca,archive.learners=2")
ROLE = "arn:aws:iam::111122223333:role/archive"
ARCHIVE_BY_ROLE = f"archive.url=s3://bucket,archive.roleArn={ROLE}"
ARCHIVE_ON_A_CLAIM = "archive.existingClaim=shared"
SCALE_PROXIES = "proxies.autoscaling.enabled=true"
SCALE_ON_READS = "learners.autoscaling.enabled=true,learners.autoscaling.targetReadUtilization=65"
# Together with the defaults, these reach every branch of the templates.
VARIANTS = [
    "voters.replicas=1,learners.replicas=0,proxies.replicas=0,backup.enabled=false,tls.peer.enabled=false,"
    "tls.client.enabled=false,spread.zones=none,spread.nodes=none",
    "learners.autoscaling.enabled=true,learners.storage.persistent=true,learners.storage.className=fast,"
    "proxies.replicas=0,spread.zones=required,voters.bootstrap=restore,tls.client.requireCertificate=false,"
    "fullnameOverride=" + "n" * 44,
    "peerSecret.existingSecret=a,tls.peer.existingSecret=b,tls.client.existingSecret=c,tls.client.existingRootSecret=d,"
    "backup.storage.existingClaim=e,backup.env[0].name=F,backup.env[0].value=g,image.pullSecrets={h},"
    "service.type=LoadBalancer,service.annotations.i=j,voters.podLabels.k=l,voters.podAnnotations.m=n,"
    "voters.nodeSelector.o=p,voters.tolerations[0].operator=Exists,voters.priorityClassName=q,"
    f"{APART}.topologyKey=r,{APART}.labelSelector.matchLabels.k=l,"
    "podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null",
    ATTACH_SECURELY,
    f"{SCALE_PROXIES},{SCALE_ON_READS},proxies.allowCompaction=true",
    ARCHIVE,
    ARCHIVE_ELSEWHERE,
    ARCHIVE_BY_ROLE,
    ARCHIVE_ON_A_CLAIM,
]
# Bad values, and what the error must mention.
REJECTED = {
    "voter.replicas=3": "voter",
    "voters.replicas=0": "replicas",
    "learners.replicas=many": "replicas",
    "voters.bootstrap=existing": "bootstrap",
    "voters.storage.size=8GB": "size",
    "learners.storage.ephemeralRequest=8GB": "ephemeralRequest",
    "backup.keep=0": "keep",
    "backup.schedule=hourly": "schedule",
    "tls.client.users={Ann}": "users",
    "flags.--threads=2": "--threads",
    "learners.flags.data-dir=/data": "learners.flags.data-dir: the chart sets",
    "rateLimits={a,b}": "rateLimits",
    "rateLimits=a user=b requests=1,proxies.flags.limits-file=/mine": "proxies.flags.limits-file would override",
    "voters.flags.force-new-cluster=true": "separate cluster",
    "learners.autoscaling.enabled=true,learners.autoscaling.minReplicas=11": "greater than maxReplicas",
    "learners.autoscaling.enabled=true,learners.resources.requests.cpu=null": "needs learners.resources.requests.cpu",
    SCALE_PROXIES + ",proxies.autoscaling.minReplicas=21": "proxies.autoscaling.minReplicas is greater",
    SCALE_PROXIES + ",proxies.autoscaling.minReplicas=0": "minReplicas",
    SCALE_PROXIES + ",proxies.resources.requests.cpu=null": "needs proxies.resources.requests.cpu",
    SCALE_PROXIES + ",proxies.autoscaling.targetReadUtilization=65": "only learners",
    "learners.autoscaling.targetReadUtilization=100": "targetReadUtilization",
    SCALE_PROXIES + ",flags.max-connection-age=0": "new proxies get no clients",
    SCALE_PROXIES + ",flags.max-connection-age=1m,proxies.flags.max-connection-age=0s": "new proxies get no clients",
    "tls.client.existingSecret=mine": "needs tls.client.existingRootSecret",
    "tls.client.existingRootSecret=mine": "needs tls.client.existingSecret",
    "fullnameOverride=" + "n" * 45: "at most 44",
    "attach.endpoints={etcd:2379}": "endpoints",
    "voters.flags.attach-etcd=http://etcd:2379": "voters.flags.attach-etcd: the chart sets",
    "attach.endpoints={https://etcd:2379}": "https:// needs attach.tlsSecret",
    ATTACH + ",attach.tlsSecret=mine": "http:// cannot use it",
    ATTACH + ",attach.user=ann": "must be set together",
    ATTACH + ",attach.passwordSecret=mine": "must be set together",
    ATTACH + ",voters.bootstrap=restore": "gets its data from etcd",
    ARCHIVE + ",archive.url=/var/archive": "url",
    ARCHIVE + ",archive.endpoint=s3:9000": "endpoint",
    ARCHIVE + ",archive.learners=3,learners.replicas=3": "learners",
    ARCHIVE + ",archive.credentialsSecret=": "exactly one of",
    ARCHIVE + ",archive.envSecret=keys": "exactly one of",
    ARCHIVE_BY_ROLE + ",archive.existingServiceAccount=own": "exactly one of",
    ARCHIVE_BY_ROLE + ",archive.roleArn=archive": "roleArn",
    f"{ARCHIVE_ON_A_CLAIM},archive.roleArn={ROLE}": "archive.roleArn is for S3",
    ARCHIVE + ",learners.replicas=0": "greater than learners.replicas",
    f"{ARCHIVE_ELSEWHERE},{SCALE_ON_READS},learners.autoscaling.minReplicas=1": "than learners.autoscaling.minReplicas",
    f"{ARCHIVE},{ARCHIVE_ON_A_CLAIM}": "archive.url is for S3",
    ARCHIVE_ON_A_CLAIM + ",archive.caSecret=ca": "archive.caSecret is for S3",
    "learners.flags.archive=/archive": "learners.flags.archive: the chart sets",
    "learners.flags.archive-region=here": "learners.flags.archive-region: the chart sets",
}


def render(helm, *options, text=""):
    return subprocess.run([helm, "template", "coppice", CHART, *options], input=text, capture_output=True, text=True,
                          check=False)


def lint_finds_nothing(helm):
    for values in ["", *VARIANTS]:
        done = subprocess.run([helm, "lint", "--strict", CHART, f"--set={values}"], capture_output=True, text=True,
                              check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def bad_values_are_named(helm):
    for values, cause in REJECTED.items():
        done = render(helm, "--set", values)
        assert done.returncode != 0 and cause in done.stderr, f"{values}: {done.stderr}"


def flags_reach_their_tiers(helm):
    done = render(helm, "-f", "-", text="""
        flags: {log-level: warn, socket-reuse-port: true}
        voters: {flags: {quota-backend-bytes: 8589934592, threads: 4, socket-reuse-port: false}}""")
    args = {each["metadata"]["name"]: set(each["spec"]["template"]["spec"]["containers"][0]["args"])
            for each in yaml.safe_load_all(done.stdout) if each and each["kind"] == "StatefulSet"}
    assert {"--log-level=warn", "--quota-backend-bytes=8589934592", "--threads=4",
            "--socket-reuse-port=false"} <= args["coppice-voter"], args
    assert {"--log-level=warn", "--threads=2", "--socket-reuse-port=true"} <= args["coppice-learner"], args
    assert done.stdout.count("{name: COPPICE_MAX_CONNECTION_AGE, value: 2m}") == 3


def proxies_with_a_namespace_can_allow_compaction(helm):
    for allowed, count in (("true", 1), ("false", 0), ("null", 0)):
        done = render(helm, "--set", f"proxies.flags.namespace=/a/,proxies.allowCompaction={allowed}")
        assert done.returncode == 0 and done.stdout.count("compaction=allow") == count, done.stderr
    proxies = render(helm, "--set", "proxies.allowCompaction=true", "-s", "templates/proxies.yaml")
    assert "- --listen-client-urls=https://0.0.0.0:2379?compaction=allow\n" in proxies.stdout, proxies


def backups_avoid_proxies_with_a_namespace(helm):
    voters = ",".join(f"https://coppice-voter-{i}.coppice-voter.default.svc.cluster.local:2379" for i in range(3))
    for values, wanted in (("", "https://coppice.default.svc.cluster.local:2379"),
                           ("proxies.flags.namespace=/a/", voters)):
        done = render(helm, f"--set={values}", "--namespace=default", "-s", "templates/backup.yaml")
        assert f'COPPICECTL_ENDPOINTS, value: "{wanted}"' in done.stdout, done


def autoscaled_proxies_serve_the_clients(helm):
    def proxies(values):
        """Their replicas, whether they have an autoscaler, and the tier behind the client Service."""
        done = render(helm, "--set", values)
        assert done.returncode == 0, done.stderr
        specs = {(each["kind"], each["metadata"]["name"]): each.get("spec")
                 for each in yaml.safe_load_all(done.stdout) if each}
        return (specs["Deployment", "coppice-proxy"].get("replicas"),
                ("HorizontalPodAutoscaler", "coppice-proxy") in specs,
                specs["Service", "coppice"]["selector"]["app.kubernetes.io/component"])
    for values in ("proxies.replicas=0", "flags.max-connection-age=0,proxies.flags.max-connection-age=0.5m"):
        assert proxies(f"{SCALE_PROXIES},{values}") == (None, True, "proxy")
    # An older chart's values have no proxies.autoscaling.
    assert proxies("proxies.autoscaling=null,flags.max-connection-age=0") == (2, False, "proxy")
    assert proxies("proxies.autoscaling=null,proxies.replicas=0") == (0, False, "learner")


def ephemeral_storage_has_a_value_of_its_own(helm):
    for values, wanted in {"storage.size=100Gi": "8Gi", "storage.ephemeralRequest=20Gi": "20Gi",
                           "storage.ephemeralRequest=": None, "storage.ephemeralRequest=null": "8Gi",
                           "storage.persistent=true": None, "resources.requests.ephemeral-storage=1Gi": "1Gi",
                           "resources.limits.ephemeral-storage=2Gi": "2Gi"}.items():
        done = render(helm, "-s", "templates/learners.yaml", "--set", f"learners.{values}")
        assert done.returncode == 0, done.stderr
        container, = yaml.safe_load(done.stdout)["spec"]["template"]["spec"]["containers"]
        requests = container["resources"]["requests"]
        assert (requests.get("ephemeral-storage"), requests["memory"]) == (wanted, "1Gi"), (values, requests)


def a_read_target_replaces_the_cpu_target(helm):
    done = render(helm, "--set", SCALE_ON_READS + ",learners.resources.requests.cpu=null")
    assert done.returncode == 0, done.stderr
    metrics, = (each["spec"]["metrics"] for each in yaml.safe_load_all(done.stdout)
                if each and each["kind"] == "HorizontalPodAutoscaler")
    assert metrics == [{"type": "Pods", "pods": {"metric": {"name": "coppice_read_busy_ratio"},
                                                 "target": {"type": "AverageValue", "averageValue": "650m"}}}], metrics


def a_cpu_limit_lowers_the_default_request(helm):
    for limit, request in (("500m", "500m"), (0.5, 0.5), (2, "1000m"), ("1500m", "1000m")):
        done = render(helm, "-s", "templates/proxies.yaml", "-f", "-",
                      text=yaml.safe_dump({"proxies": {"resources": {"limits": {"cpu": limit}}}}))
        resources = yaml.safe_load(done.stdout)["spec"]["template"]["spec"]["containers"][0]["resources"]
        assert (resources["requests"]["cpu"], resources["limits"]["cpu"]) == (request, limit), resources


def changing_voters_leaves_the_pod_template_alone(helm):
    def voters(values):
        done = render(helm, "--is-upgrade", "--show-only=templates/voters.yaml", "--set", values)
        assert done.returncode == 0, done.stderr
        found = yaml.safe_load(done.stdout)
        return found["spec"]["template"], found["metadata"].get("annotations")
    restored = voters("voters.bootstrap=restore")
    assert restored == voters("voters.bootstrap=new") == voters("voters.replicas=1")
    assert restored == voters("voters.bootstrap=join,voters.replicas=5,voters.confirmReplicas=5,voters.forceRestart=a")
    assert restored[1] != voters("voters.flags.threads=3")[1]


def the_learners_hash_follows_only_their_pod_template(helm):
    def learners(values):
        done = render(helm, "--show-only=templates/learners.yaml", f"--set={values}")
        assert done.returncode == 0, done.stderr
        found, = (each for each in yaml.safe_load_all(done.stdout) if each["kind"] == "StatefulSet")
        return found["spec"]["template"], found["metadata"]["annotations"]["coppice/template"]
    plain = learners("")
    assert plain == learners("learners.replicas=5,learners.forceRestart=a,voters.replicas=5,voters.bootstrap=join")
    assert plain == learners("learners.autoscaling.enabled=true,learners.forceRestart=null")
    assert plain[1] != learners("image.tag=other")[1]


def rate_limits_change_only_their_config_map(helm):
    def objects(**values):
        done = render(helm, "-f", "-", text=yaml.safe_dump(values))
        assert done.returncode == 0, done.stderr
        return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(done.stdout)
                if each and each["kind"] != "Secret"}
    text = '  # {{ kept }}\r\nreports\tuser="J\u00fcrgen <\\"j\\">" bytes=1MiB\n\n'
    unlimited, limited = objects(), objects(rateLimits=text)
    assert objects(rateLimits=None) == unlimited
    for found, expected in ((unlimited, ""), (limited, text)):
        assert found.pop(("ConfigMap", "coppice-limits"))["data"] == {"limits.conf": expected}
    assert limited == unlimited


def voters_rejoin_unless_that_is_turned_off(helm):
    for replicas, rejoin in ((1, "false"), (2, "true"), (3, "true")):
        text = render(helm, "--set", f"voters.replicas={replicas}").stdout
        assert text.count("name: COPPICE_REJOIN") == 1 and f'\n  REJOIN: "{rejoin}"\n' in text, replicas
    done = render(helm, "--set", "voters.rejoin=false")
    assert done.returncode == 0 and "COPPICE_REJOIN" not in done.stdout, done.stderr


def only_voters_attach_and_backups_wait_for_the_cutover(helm):
    def attached(values):
        """The --attach-* flags and the mounted etcd Secrets of the tiers that have any, and whether backups run."""
        done = render(helm, "--set", values)
        assert done.returncode == 0, done.stderr
        objects, found = list(filter(None, yaml.safe_load_all(done.stdout))), {}
        for pod in (each["spec"]["template"]["spec"] for each in objects if "template" in each.get("spec", {})):
            container = pod["containers"][0]
            secrets = {volume["name"]: volume.get("secret", {}).get("secretName") for volume in pod["volumes"]}
            settings = dict(arg.split("=") for arg in container.get("args", []) if arg.startswith("--attach-"))
            settings |= {mount["mountPath"]: secrets[mount["name"]] for mount in container["volumeMounts"]
                         if "etcd" in mount["name"]}
            found |= {container["name"]: settings} if settings else {}
        return found, any(each["kind"] == "CronJob" for each in objects)
    tls, login = "/etc/coppice/etcd-tls", "/etc/coppice/etcd-login"
    no_certificate = {"--attach-etcd": "https://a:2379,https://b:2379", "--attach-cacert": f"{tls}/ca.crt",
                      "--attach-user": "ann", "--attach-password-file": f"{login}/password",
                      tls: "certs", login: "login"}
    certificate = {"--attach-cert": f"{tls}/tls.crt", "--attach-key": f"{tls}/tls.key"}
    assert attached(ATTACH) == ({"voter": {"--attach-etcd": "http://etcd:2379"}}, False)
    assert attached(ATTACH_SECURELY) == ({"voter": no_certificate | certificate}, False)
    assert attached(ATTACH_SECURELY + ",attach.clientCertificate=false") == ({"voter": no_certificate}, False)
    assert attached("attach.endpoints=null,attach.tlsSecret=certs,attach.user=ann") == ({}, True)
    assert attached("attach=null") == ({}, True)


def learner_pod(helm, *options, text=""):
    done = render(helm, "-s", "templates/learners.yaml", *options, text=text)
    assert done.returncode == 0, done.stderr
    return yaml.safe_load(done.stdout)["spec"]["template"]["spec"]


def the_archive_gets_its_flags_and_secrets(helm):
    def settings(*options, text=""):
        """The learners' archive flags, AWS variables and archive mounts, each with its value or source."""
        pod = learner_pod(helm, *options, text=text)
        container, = pod["containers"]
        sources = {each["name"]: each.get("secret", {}).get("secretName") or each.get("persistentVolumeClaim")
                   for each in pod["volumes"]}
        return (dict(arg.split("=") for arg in container["args"] if arg.startswith("--archive"))
                | {each["name"]: each["valueFrom"]["secretKeyRef"] for each in container["env"]
                   if each["name"].startswith("AWS_")}
                | {each["mountPath"]: sources[each["name"]] for each in container["volumeMounts"]
                   if "archive" in each["name"]})
    login, tls = "/etc/coppice/archive-login", "/etc/coppice/archive-tls"
    example, = Page("docs/operating/kubernetes.md").code("yaml")
    assert settings("-f", "-", text=example) == {
        "--archive": "s3://backups/coppice", "--archive-region": "eu-west-1", "--archive-retention": "720h",
        "--archive-credentials-file": f"{login}/credentials", login: "archive-login"}
    assert settings("--set", ARCHIVE_ELSEWHERE) == {
        "--archive": "s3://bucket", "--archive-endpoint": "https://s3:9000", "--archive-region": "here",
        "--archive-cacert": f"{tls}/ca.crt", tls: "ca",
        **{key: {"name": "keys", "key": key, "optional": key == "AWS_SESSION_TOKEN"}
           for key in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")}}
    assert settings("--set", ARCHIVE_ON_A_CLAIM) == {"--archive": "/archive", "/archive": {"claimName": "shared"}}


def only_learners_get_the_archives_service_account(helm):
    def accounts(values):
        """The annotations of the chart's service accounts, and the account of the learners."""
        done = render(helm, f"--set={values}")
        assert done.returncode == 0, done.stderr
        objects = [each for each in yaml.safe_load_all(done.stdout) if each]
        assert done.stdout.count("serviceAccountName") <= 1
        return ({each["metadata"]["name"]: each["metadata"]["annotations"]
                 for each in objects if each["kind"] == "ServiceAccount"},
                learner_pod(helm, "--set", values).get("serviceAccountName"))
    assert accounts(ARCHIVE_BY_ROLE) == ({"coppice-learner": {"eks.amazonaws.com/role-arn": ROLE}}, "coppice-learner")
    assert accounts("archive.url=s3://bucket,archive.existingServiceAccount=own") == ({}, "own")
    assert accounts(ARCHIVE) == accounts(f"archive.roleArn={ROLE}") == ({}, None)


def only_the_first_learners_archive(helm):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "coppice-learner").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
        Path(folder, "coppice-learner").chmod(0o755)
        for values, count in ((ARCHIVE, 1), (ARCHIVE_ELSEWHERE, 2)):
            container, = learner_pod(helm, "--set", values + ",learners.flags.zone=a *")["containers"]
            for number in (0, 1, 2, 10):
                env = {"PATH": f"{folder}:{os.environ['PATH']}", "POD_NAME": f"db-1-coppice-learner-{number}"}
                args = subprocess.check_output(container["command"] + container["args"], env=env, text=True)
                assert args.splitlines() == container["args"] + ["--archive="] * (number >= count), (number, args)


def the_archive_changes_only_the_learners(helm):
    def objects(values):
        done = render(helm, f"--set={values}")
        assert done.returncode == 0, done.stderr
        return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(done.stdout)
                if each and each["kind"] != "Secret"}
    plain = objects("")
    assert objects("archive=null") == objects(ARCHIVE_ELSEWHERE + ",archive.url=null") == plain
    for values in (ARCHIVE, ARCHIVE_ELSEWHERE, ARCHIVE_ON_A_CLAIM):
        changed = [key for key, each in objects(values).items() if each != plain.get(key)]
        assert changed == [("StatefulSet", "coppice-learner")], changed


def spreading_keeps_the_users_affinity(helm):
    own = "voters.affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution[0]"
    done = render(helm, "-s", "templates/voters.yaml", "--set",
                  f"{APART}.topologyKey=r,{own}.weight=1,{own}.podAffinityTerm.topologyKey=s")
    required, preferred = (terms for _, terms in sorted(
        yaml.safe_load(done.stdout)["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"].items(), reverse=True))
    assert required == [{"topologyKey": "r"}], required
    assert [term["podAffinityTerm"]["topologyKey"] for term in preferred] == [
        "s", "kubernetes.io/hostname", "topology.kubernetes.io/zone"], preferred


def generated_keys_are_pkcs8(helm):
    leaves = [each["data"] for each in yaml.safe_load_all(render(helm).stdout)
              if each and "ca.crt" in each.get("data", {})]
    assert len(leaves) == 4
    for data in leaves:
        key = base64.b64decode(data["tls.key"])
        assert key.startswith(b"-----BEGIN PRIVATE KEY-----\n"), key.splitlines()[0]
        with tempfile.NamedTemporaryFile(buffering=0) as pair:
            pair.write(key + base64.b64decode(data["tls.crt"]))
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(pair.name)  # fails unless the key matches


def no_upgrade_in_the_manual_can_time_out(_helm):
    """Helm forgets the values of an upgrade that timed out, so the next one would undo it."""
    assert_none(command for block in Page("docs/operating/kubernetes.md").code("sh")
                for command in block.replace("\\\n", "").splitlines()
                if command.startswith("helm upgrade") and "--wait" in command)


def the_reference_lists_every_value(_helm):
    page = Page("docs/reference/chart.md")
    listed = set(page.table("General", "Tiers", "Security", "Your own Secrets", "Attach to etcd", "Backups", "Archive"))
    listed |= {f"{tier}.{name}" for tier in ("voters", "learners", "proxies", "backup") for name in page.table("Pods")}

    def names(prefix, values):
        for key, value in values.items():
            is_group = isinstance(value, dict) and value and prefix + key not in listed
            yield from names(f"{prefix}{key}.", value) if is_group else [prefix + key]
    assert_none(listed ^ set(names("", yaml.safe_load((CHART / "values.yaml").read_text()))))


def versions_match_the_project(_helm):
    version = re.search(r"project\(coppice VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text(), re.I)[1]
    for name in ("helm/coppice/Chart.yaml", "container/Dockerfile", "container/Dockerfile.source",
                 "container/compose.yaml"):
        found = set(re.findall(r"(?:ersion: |VERSION=|coppice:)(\d[\d.]+)", (ROOT / "deploy" / name).read_text()))
        assert found == {version}, f"{name} has {found}, but the project is at {version}"


CASES = [lint_finds_nothing, bad_values_are_named, flags_reach_their_tiers, the_reference_lists_every_value,
         changing_voters_leaves_the_pod_template_alone, versions_match_the_project,
         voters_rejoin_unless_that_is_turned_off, only_voters_attach_and_backups_wait_for_the_cutover,
         a_read_target_replaces_the_cpu_target, ephemeral_storage_has_a_value_of_its_own,
         spreading_keeps_the_users_affinity, generated_keys_are_pkcs8, no_upgrade_in_the_manual_can_time_out,
         rate_limits_change_only_their_config_map, autoscaled_proxies_serve_the_clients,
         a_cpu_limit_lowers_the_default_request, the_archive_gets_its_flags_and_secrets,
         only_the_first_learners_archive, the_archive_changes_only_the_learners,
         only_learners_get_the_archives_service_account, proxies_with_a_namespace_can_allow_compaction,
         backups_avoid_proxies_with_a_namespace, the_learners_hash_follows_only_their_pod_template]
