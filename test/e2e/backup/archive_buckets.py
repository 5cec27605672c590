#!/usr/bin/python3
"""The continuous archive with the ways in which S3 services and their gateways differ. Every server is a mock on
loopback. The default endpoints, and the variables that replace them, have only unit tests."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import harness
from cluster.certificates import Authority
from harness import eventually
from support import archiving, namespaces, s3
from support.archiving import Archive, in_bucket, in_mock, running
from support.auth_client import expect


def unpack_fixture(mock):
    """Puts an archive below the prefix "archive"."""
    shutil.unpack_archive(archiving.FIXTURES / "format-1.tar.xz", mock.folder)


def uploads_are_checksummed_and_only_stored_ones_count():
    with in_mock() as (mock, archive), running() as cluster:
        mock.object_lock = True
        faults = [mock.inject(kind, f"PUT .*/{folder}/", 1) for kind in s3.PAGES for folder in ("log", "part")]
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        archive.check_matches(cluster)
        expect(([fault.hits for fault in faults], len(archive.names("base/"))), ([1] * len(faults), 1))


def only_a_missing_object_is_called_missing():
    with in_mock("archive") as (mock, archive):
        unpack_fixture(mock)
        for kind in s3.PAGES:
            mock.inject(kind, "GET .*/part/", 1)
        archive.verified()
        for kind, remedy in (("AccessDenied", "check the policies"), ("InvalidObjectState", "from Glacier"),
                             ("no route", "HTTP status 404")):
            mock.heal()
            fault = mock.inject(kind, f"GET .*/{archive.names('part/')[0]}")
            done = archive.fails("verify", remedy)
            assert "missing" not in done.stdout + done.stderr and "damaged" not in done.stdout + done.stderr, done
            assert fault.hits
        mock.heal()
        mock.missing, lost = "AccessDenied", archive.names("part/")[0]
        (archive.folder / lost).unlink()
        archive.fails("verify", lost, "it is missing")


def learners_may_be_listed_in_the_order_of_a_tree():
    with in_mock() as (mock, archive), running() as cluster:
        mock.walks_tree = True
        for node, name in (("l1", "archiver"), ("l2", "archiver-2")):
            cluster.start_learner(archive.learner_flags(f"--name={name}"), node)
            cluster.await_base(node)
        archive.check_matches(cluster)
        mock.page_keys = 1
        expect([sorted(history["learners"]) for history in archive.histories()], [["archiver", "archiver-2"]])


def a_host_may_begin_with_the_bucket():
    """libcurl resolves the names below localhost to loopback by itself."""
    for by_host in (True, False):
        with s3.mock() as mock, in_bucket(mock.endpoint.replace(harness.HOST, f"{s3.BUCKET}.localhost")) as archive:
            mock.by_host = by_host
            mock.inject("SlowDown", "GET", 1)
            with running(archive) as cluster:
                archive.check_matches(cluster)
            expect(os.listdir(mock.folder), ["prod"])
            mock.inject("AccessDenied")
            archive.fails("status", "by its host", "by its path", "AccessDenied")


def a_given_bundle_replaces_the_systems_cas():
    with tempfile.TemporaryDirectory() as own, tempfile.TemporaryDirectory() as other, \
            in_mock("archive", Authority(own)) as (mock, archive):
        unpack_fixture(mock)
        plain = Archive(archive.url, *archive.flags[:-1], variables=f"AWS_CA_BUNDLE={own}/ca.pem")
        plain.ok("status")
        # In a mount namespace of its own, the command finds the mock's CA among the system's.
        system = Path(own, "system")
        system.mkdir()
        shutil.copy(f"{own}/ca.pem", system / "ca-certificates.crt")
        subprocess.run(["openssl", "rehash", system], check=True, capture_output=True)
        mount = [*namespaces.unshare("--mount"), "sh", "-c", 'mount --bind "$0" /etc/ssl/certs && exec "$@"', system]
        if not namespaces.permitted(mount):
            raise harness.Skip("mounts are not permitted")
        command = [*mount, harness.COPPICECTL, "archive", "status", plain.url, *plain.flags]
        for flags, status in (([], 0), ([f"--archive-cacert={Authority(other).path('ca.pem')}"], 1)):
            done = subprocess.run(command + flags, capture_output=True, text=True, timeout=harness.WAIT_S, check=False)
            assert done.returncode == status and ("certificate" in done.stderr) == bool(status), done


def check_only_s3_is_refused(folder, broken, remedy):
    with in_mock("archive") as (mock, archive):
        unpack_fixture(mock)
        Archive(archive.url, *archive.flags, variables=broken).fails("status", remedy)
        Archive(f"file://{archive.folder}", variables=broken).ok("status")
        urls = [f"--{flag}=http://{harness.HOST}:{harness.free_port()}"
                for flag in ("upstream", "listen-client-urls", "listen-peer-urls")]
        learner = subprocess.run(["env", broken, Path(harness.BIN_DIR, "coppice-learner"), "--name=l1",
                                  f"--data-dir={folder}/data", *urls, *archive.learner_flags()],
                                 capture_output=True, text=True, timeout=harness.WAIT_S, check=False)
        assert learner.returncode == 1 and remedy in learner.stderr, learner


def only_an_archive_in_s3_needs_libcurl():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "libcurl.so.4").touch()
        check_only_s3_is_refused(folder, f"LD_LIBRARY_PATH={folder}", "install the package libcurl4")


def an_openssl_without_a_provider_is_named():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "openssl.cnf").write_text("openssl_conf=a\n[a]\nalg_section=b\n[b]\ndefault_properties=fips=yes\n",
                                               encoding="utf-8")
        check_only_s3_is_refused(folder, f"OPENSSL_CONF={folder}/openssl.cnf", "OPENSSL_CONF")


def odd_keys_prefixes_and_page_tokens_are_signed():
    with in_mock("env=prod") as (mock, archive):
        unpack_fixture(mock)
        (mock.folder / "archive").rename(archive.folder)
        mock.keys, mock.page_keys = [s3.Keys("backup@prod:1%40", f"{s3.SECRET_MARK}:%2B", "a+b/c==")], 2
        archiving.write_credentials(archive.credentials, mock.keys[0])
        archive.ok("status")
        assert any("continuation-token=a%2Bb" in line for line in mock.requests), mock.requests


def a_web_identity_is_renewed():
    def issue_token(name):
        mock.web_token = f"{name}.{s3.SECRET_MARK}+/="
        token_file.with_suffix(".new").write_text(mock.web_token + "\n", encoding="utf-8")
        token_file.with_suffix(".new").replace(token_file)

    def upload():
        revision = cluster.client("v1").put(b"k")
        eventually(lambda: by_file.segment_with(revision))

    with in_mock() as (mock, by_file), running() as cluster:
        token_file, mock.keys, mock.session_s = Path(cluster.folder, "token"), [], 0.4
        issue_token("first")
        # With this proxy, not even a program that ignored the endpoint could leave the machine.
        variables = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file), "AWS_ROLE_ARN": s3.ROLE,
                     "AWS_ENDPOINT_URL_STS": mock.endpoint, "https_proxy": mock.endpoint, "HTTPS_PROXY": mock.endpoint}
        archive = Archive(by_file.url, *by_file.flags[:2],
                          variables=" ".join(f"{name}={value}" for name, value in variables.items() if name.isupper()))
        cluster.launch = lambda _: ([], harness.server_environment() | variables)
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        eventually(lambda: upload() or len(mock.keys) > 2)

        outage = mock.inject("InternalError", "POST")
        eventually(lambda: upload() or "cannot renew" in cluster.log_text("l1"))
        upload()
        expect(cluster.metric("l1", "coppice_archive_errors_total"), 0)
        assert outage.hits

        mock.heal()
        issue_token("second")
        issued, mock.session_s = len(mock.keys), 3600
        mock.inject("ExpiredToken", "PUT", 1)
        upload()
        assert len(mock.keys) > issued
        expect(cluster.metric("l1", "coppice_archive_errors_total"), 0)
        archive.check_matches(cluster)
        mock.web_token = "another"
        archive.fails("status", "InvalidIdentityToken", "check AWS_WEB_IDENTITY_TOKEN_FILE")
        token_file.unlink()
        archive.fails("status", "AWS_WEB_IDENTITY_TOKEN_FILE: cannot read", status=128)


if __name__ == "__main__":
    archiving.main([uploads_are_checksummed_and_only_stored_ones_count, only_a_missing_object_is_called_missing,
                    learners_may_be_listed_in_the_order_of_a_tree, a_host_may_begin_with_the_bucket,
                    a_given_bundle_replaces_the_systems_cas, only_an_archive_in_s3_needs_libcurl,
                    an_openssl_without_a_provider_is_named, odd_keys_prefixes_and_page_tokens_are_signed,
                    a_web_identity_is_renewed], [])
