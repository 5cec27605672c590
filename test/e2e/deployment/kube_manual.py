#!/usr/bin/python3
"""Follows docs/operating/kubernetes-store.md with the real kubeadm, as far as that works without containers.

It runs in its own namespaces, which have the page's addresses and an /etc and a /run of their own. So kubeadm neither
changes this machine nor finds its container runtime. The suite is skipped without Kubernetes or namespaces.
"""

import contextlib
import shlex
import subprocess
import sys
from pathlib import Path

import yaml

import harness
from support import control_plane, network
from support.docs_pages import Page
from support.shell import Shell, for_voters, start_voters

PAGE = Page("docs/operating/kubernetes-store.md")
SECURITY = Page("docs/operating/secure.md")
API_ADDRESS = "10.0.3.1"
ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.2.1", "10.0.2.2", API_ADDRESS]
# kubeadm would look for a default route to choose the address.
NODE = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "InitConfiguration", "nodeRegistration": {"name": "node"},
        "localAPIEndpoint": {"advertiseAddress": API_ADDRESS}}
MANIFESTS = Path("/etc/kubernetes/manifests")


def block(page, text):
    return next(commands for commands in page.shell_blocks() if any(text in command for command in commands))


def configuration(text):
    return next(yaml.safe_load(body) for body in PAGE.code("yaml") if text in body)


def private_system_folders():
    kept = {path: path.read_bytes() for path in (Path("/etc") / name for name in (
        "passwd", "group", "hosts", "resolv.conf", "os-release", "ssl/openssl.cnf")) if path.exists()}
    for folder in ("/run", "/etc"):
        subprocess.run(["mount", "-n", "-t", "tmpfs", "tmpfs", folder], check=True)
    for path, data in kept.items():
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(data)
    for address in ADDRESSES:
        subprocess.run(["ip", "address", "add", address + "/32", "dev", "lo"], check=True)


def prepare_coppice(shell):
    shell.run_all(block(SECURITY, "NEW_CERT="))
    for command in block(SECURITY, "subjectAltName"):
        shell.run_all(for_voters(command))
        shell.run_all(command.replace("v1", f"p{i}").replace("10.0.0.1", f"10.0.2.{i}") for i in (1, 2))
    start_voters(shell, block(SECURITY, "coppice-voter"))
    proxy, = block(PAGE, "coppice-proxy")
    shell.serve(proxy, proxy.replace("p1", "p2").replace("10.0.2.1", "10.0.2.2"))
    shell.run_all(block(PAGE, "install -D"))


def write_kubeadm_file(shell, **external):
    cluster = configuration("kubeadm.k8s.io")
    cluster["kubernetesVersion"] = shell.run("kubeadm version -o short").strip()
    cluster["etcd"]["external"].update(external)
    Path(shell.folder, "kubeadm.yaml").write_text(yaml.safe_dump_all([cluster, NODE]), encoding="utf-8")


def phase(shell, name):
    """Runs one phase of the page's `kubeadm init`."""
    command, = block(PAGE, "kubeadm init")
    if name != "upload-certs":
        command = command.replace("--upload-certs", "")
    return shell.run(command.replace("init", f"init phase {name}"), control_plane.START_S)


def preflight_accepts_coppice(shell):
    def complaints(**external):
        write_kubeadm_file(shell, **external)
        # The checks of the machine fail here. A dry run pulls no images, and leaves a folder in TMPDIR.
        output = phase(shell, "preflight --dry-run --ignore-preflight-errors=all")
        return [line for line in output.splitlines() if "ExternalEtcd" in line]

    refused = complaints(endpoints=["https://10.0.2.1:2379"], certFile="", keyFile="")
    assert any("ExternalEtcdVersion" in line for line in refused), "kubeadm needs no client certificate"
    assert not (found := complaints()), found


def kubeadm_starts_a_control_plane(shell):
    write_kubeadm_file(shell)
    shell.run("kubeadm config validate --config kubeadm.yaml")
    for name in ("certs all", "kubeconfig all", "etcd local", "control-plane all"):
        phase(shell, name)
    assert not (MANIFESTS / "etcd.yaml").exists(), "kubeadm would start an etcd"
    container, = yaml.safe_load((MANIFESTS / "kube-apiserver.yaml").read_text(encoding="utf-8"))["spec"]["containers"]
    assert "/etc/kubernetes/coppice" in [mount["mountPath"] for mount in container["volumeMounts"]], container
    log = shell.start(shlex.join(container["command"]))
    ready = "kubectl --kubeconfig /etc/kubernetes/super-admin.conf get --raw=/readyz"
    try:
        harness.eventually(lambda: shell.run(ready + " || true").strip() == "ok", control_plane.START_S, 1)
    except AssertionError as error:
        raise AssertionError(f"kube-apiserver is not ready: {shell.read(log)[-1500:]}") from error
    for name in ("upload-config kubeadm", "upload-certs", "bootstrap-token", "addon all"):
        phase(shell, name)
    health, keys = map(shell.run, block(PAGE, "kubectl"))
    assert health.strip() == "ok" and "/registry/namespaces/kube-system" in keys.split(), (health, keys)


def k3s_and_kind_agree_with_kubeadm():
    etcd = configuration("kubeadm.k8s.io")["etcd"]
    files = {name: path for name, path in etcd["external"].items() if name != "endpoints"}
    assert configuration("datastore-endpoint") == {
        "datastore-endpoint": ",".join(etcd["external"]["endpoints"]),
        **{f"datastore-{name.lower()}": path for name, path in files.items()}}
    kind = configuration("kind.x-k8s.io")
    assert list(map(yaml.safe_load, kind["kubeadmConfigPatches"])) == [{"kind": "ClusterConfiguration", "etcd": etcd}]
    (mount,), = [node["extraMounts"] for node in kind["nodes"]]
    for path in files.values():
        assert (mount["hostPath"] / Path(path).relative_to(mount["containerPath"])).is_file(), f"no {path} in the node"


def main():
    programs = [control_plane.program(name) for name in ("kubeadm", "kube-apiserver", "kubectl")]
    if not all(programs) or not network.isolate():
        return harness.skip_suite("they need Kubernetes, and permission to create namespaces")
    private_system_folders()
    results = harness.Results()
    with contextlib.closing(Shell()) as shell:
        shell.run("unset ${!KUBE*} {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY; export HOME=$PWD TMPDIR=$PWD")
        shell.run(f"ln -s {shlex.join(map(str, programs))} . && PATH=$PWD:$PATH")
        if results.case("Coppice is prepared", prepare_coppice, shell):
            results.case("kubeadm's preflight check accepts Coppice", preflight_accepts_coppice, shell)
            results.case("kubeadm starts a control plane", kubeadm_starts_a_control_plane, shell)
            results.case("k3s and kind get kubeadm's endpoints and files", k3s_and_kind_agree_with_kubeadm)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
