"""S3 servers on loopback: a mock of S3 and STS that checks signatures and injects faults, SeaweedFS and MinIO."""

import base64
import calendar
import contextlib
import dataclasses
import hashlib
import hmac
import http.server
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
from collections.abc import Iterator, Mapping
from datetime import datetime, timezone
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, quote, unquote
from xml.sax.saxutils import escape

from cluster import gateway
from cluster.certificates import Authority
from cluster.ports import HOST, free_port, give_back
from cluster.wait import becomes_true

BUCKET, REGION = "backups", "eu-west-1"
SECRET_MARK = "S3cr3t"  # every secret and session token has it, so that logs can be searched
AUTHORIZATION = re.compile(r"AWS4-HMAC-SHA256 Credential=([^/]+)/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)")
ERRORS = {"SlowDown": 503, "InternalError": 500, "AccessDenied": 403, "TemporaryRedirect": 307, "NoSuchKey": 404,
          "NoSuchBucket": 404, "InvalidAccessKeyId": 403, "InvalidToken": 400, "SignatureDoesNotMatch": 403,
          "XAmzContentSHA256Mismatch": 400, "AuthorizationHeaderMalformed": 400, "InvalidArgument": 400,
          "InvalidRequest": 400, "BadDigest": 400, "InvalidObjectState": 403, "ExpiredToken": 400,
          "InvalidIdentityToken": 400, "RequestTimeTooSkewed": 403}
# Replies of status 200 that are no success, and pages of a gateway.
PAGES = {"late error": (200, b" <Error><Code>InternalError</Code></Error>"),
         "login page": (200, b"<html>Log in</html>"), "no route": (404, b"<html>No route</html>")}
ROLE = "arn:aws:iam::111122223333:role/archive"
PAGE_TOKEN_MARK = "a+b/c=&d"  # characters that a query must encode
SERVER_START_S = 120
SKEW_MAX_S = 15 * 60


class Keys(NamedTuple):
    id: str
    secret: str
    token: str = ""


KEYS = Keys("AKIDFIRST", f"first/{SECRET_MARK}+key")


def scope_of(date: str) -> str:
    return f"{date[:8]}/{REGION}/s3/aws4_request"


def signature(secret: str, method: str, target: str, signed: Mapping[str, str]) -> str:
    """Computes a SigV4 signature. As S3 does, it decodes the path and the query, and encodes them canonically."""
    path, _, query = target.partition("?")
    pairs = sorted((quote(name, ""), quote(value, "")) for name, value in parse_qsl(query, keep_blank_values=True))
    canonical = "\n".join([method, quote(unquote(path)), "&".join(map("=".join, pairs)),
                           *(f"{name}:{' '.join(signed[name].split())}" for name in sorted(signed)), "",
                           ";".join(sorted(signed)), signed["x-amz-content-sha256"]])
    date, key = signed["x-amz-date"], f"AWS4{secret}".encode()
    text = "\n".join(["AWS4-HMAC-SHA256", date, scope_of(date), hashlib.sha256(canonical.encode()).hexdigest()])
    for part in (*scope_of(date).split("/"), text):
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def md5_of(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body).digest()).decode()


def request(endpoint: str, method: str, target: str, body: bytes = b"",
            headers: Mapping[str, str] | None = None) -> gateway.Reply:
    """Sends a request that is signed with KEYS. A real server thereby checks the mock's signature() too."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signed = {"host": endpoint.removeprefix("http://"), "x-amz-content-sha256": hashlib.sha256(body).hexdigest(),
              "x-amz-date": date, **(headers or {})}
    authorization = (f"AWS4-HMAC-SHA256 Credential={KEYS.id}/{scope_of(date)}, "
                     f"SignedHeaders={';'.join(sorted(signed))}, "
                     f"Signature={signature(KEYS.secret, method, target, signed)}")
    return gateway.request(endpoint, target, body, {**signed, "authorization": authorization}, method=method)


def files_in(folder: Path) -> list[str]:
    """The sorted relative paths of all files, while others may be adding and deleting some."""
    return sorted(str(Path(path, name).relative_to(folder)) for path, _, names in os.walk(folder) for name in names)


@dataclasses.dataclass
class Fault:
    """Fault affects the next `times` requests whose "METHOD TARGET" matches `pattern`.

    `kind` is a key of ERRORS or PAGES, "stall" (no reply until `heal`) or "lose" (do the work, then close the
    connection).
    """

    kind: str
    pattern: str
    times: int
    hits: int = 0


class Mock(http.server.ThreadingHTTPServer):
    """Mock serves BUCKET from the files in `folder`, each connection on its own thread."""

    request_queue_size = 64

    def __init__(self, scratch: Path, authority: Authority | None) -> None:
        super().__init__((HOST, 0), Handler)
        self.endpoint = f"{'https' if authority else 'http'}://{HOST}:{self.server_port}"
        self.folder = scratch / BUCKET
        self.folder.mkdir()
        self.keys = [KEYS]
        self.page_keys = 1000  # with fewer, an empty truncated page also precedes each page
        self.redirect_to = ""
        self.object_lock = False  # uploads need Content-MD5
        self.by_host = False  # the bucket is in the host's name, and not in the path
        self.walks_tree = False  # it lists "a/" before "a-2/"
        self.missing = "NoSuchKey"  # the reply for a missing object
        self.web_token = ""  # what STS accepts
        self.session_s = 3600.0  # how long STS says that its keys last
        self.requests: list[str] = []
        self.refusals: list[str] = []  # the error codes of requests that were signed wrongly
        self.overwritten: list[str] = []  # keys whose content has changed
        self.faults: list[Fault] = []
        self.changed = threading.Condition()
        if authority:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*authority.certify("s3"))  # type: ignore[no-untyped-call]
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    def inject(self, kind: str, pattern: str = "", times: int = sys.maxsize) -> Fault:
        with self.changed:
            self.faults.append(Fault(kind, pattern, times))
            return self.faults[-1]

    def heal(self) -> None:
        with self.changed:
            self.faults.clear()
            self.changed.notify_all()

    def fault_for(self, line: str) -> str:
        """Records a request, and returns its kind of fault, if any. A stall waits here."""
        with self.changed:
            self.requests.append(line)
            for fault in self.faults:
                if fault.hits < fault.times and re.search(fault.pattern, line):
                    fault.hits += 1
                    self.changed.wait_for(lambda: fault.kind != "stall" or fault not in self.faults)
                    return fault.kind
        return ""

    def store(self, key: str, body: bytes) -> None:
        path = self.folder / key
        with self.changed:
            if path.exists() and path.read_bytes() != body:
                self.overwritten.append(key)
            path.parent.mkdir(parents=True, exist_ok=True)
            self.folder.with_name("upload").write_bytes(body)
            self.folder.with_name("upload").replace(path)

    def listing(self, query: Mapping[str, str]) -> str:
        """Answers ListObjectsV2, or returns "" if the query is wrong."""
        after, empty = query.get("start-after", ""), self.page_keys < 1000
        if token := query.get("continuation-token"):
            if not token.startswith(PAGE_TOKEN_MARK):
                return ""
            after, empty = json.loads(base64.b64decode(token.removeprefix(PAGE_TOKEN_MARK)))
        order, prefix = (lambda key: key.split("/") if self.walks_tree else [key]), query.get("prefix", "")
        keys = [key for key in files_in(self.folder) if key.startswith(prefix)]
        if "delimiter" in query:
            keys = list({prefix + "".join(key.removeprefix(prefix).partition("/")[:2]) for key in keys})
        keys = sorted((key for key in keys if order(key) > order(after)), key=order)
        page = [] if empty else keys[:self.page_keys]
        text = f"<IsTruncated>{json.dumps(page != keys)}</IsTruncated>"
        if page != keys:
            place = json.dumps([[after, *page][-1], not empty and self.page_keys < 1000])
            token = PAGE_TOKEN_MARK + base64.b64encode(place.encode()).decode()
            text += f"<NextContinuationToken>{escape(token)}</NextContinuationToken>"
        text += "".join(f"<CommonPrefixes><Prefix>{escape(key)}</Prefix></CommonPrefixes>" if key.endswith("/")
                        else f"<Contents><Key>{escape(key)}</Key></Contents>" for key in page)
        return f"<ListBucketResult>{text}</ListBucketResult>" if query.get("list-type") == "2" else ""

    def assume_role(self, form: Mapping[str, str]) -> str | bytes:
        """Answers AssumeRoleWithWebIdentity with new keys, or returns an error code."""
        wanted = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE,
                  "WebIdentityToken": self.web_token}
        if not wanted.items() <= form.items() or not form.get("RoleSessionName"):
            return "InvalidIdentityToken"
        keys = Keys(f"ASIA{os.urandom(8).hex()}", f"session/{SECRET_MARK}", f"token/{SECRET_MARK}+==")
        self.keys.append(keys)
        expires = datetime.fromtimestamp(time.time() + self.session_s, timezone.utc).isoformat()
        return ('<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">'
                f"<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{keys.id}</AccessKeyId>"
                f"<SecretAccessKey>{keys.secret}</SecretAccessKey><SessionToken>{keys.token}</SessionToken>"
                f"<Expiration>{expires}</Expiration></Credentials></AssumeRoleWithWebIdentityResult>"
                "</AssumeRoleWithWebIdentityResponse>").encode()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exc_info()[1], (ConnectionError, ssl.SSLError)):  # tests kill clients
            super().handle_error(request, client_address)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Mock

    def check_signature(self, body: bytes) -> str:
        """Returns an error code, or ""."""
        found = AUTHORIZATION.fullmatch(self.headers.get("authorization", ""))
        date = self.headers.get("x-amz-date", "")
        if not found or not re.fullmatch(r"\d{8}T\d{6}Z", date) or found[2] != scope_of(date):
            return "AuthorizationHeaderMalformed"
        if abs(calendar.timegm(time.strptime(date, "%Y%m%dT%H%M%SZ")) - time.time()) > SKEW_MAX_S:
            return "RequestTimeTooSkewed"
        keys = next((keys for keys in self.server.keys if keys.id == found[1]), None)
        if not keys:
            return "InvalidAccessKeyId"
        if self.headers.get("x-amz-security-token", "") != keys.token:
            return "InvalidToken"
        if self.headers.get("x-amz-content-sha256") != hashlib.sha256(body).hexdigest():
            return "XAmzContentSHA256Mismatch"
        sent, names = {name.lower() for name in self.headers.keys()}, found[3].split(";")
        required = {"host", *(name for name in sent if name.startswith("x-amz-") or name == "content-type")}
        if names != sorted(set(names)) or not required <= set(names) <= sent:
            return "SignatureDoesNotMatch"
        signed = {name: ",".join(self.headers.get_all(name, [])) for name in names}
        if found[4] != signature(keys.secret, self.command, self.path, signed):
            return "SignatureDoesNotMatch"
        return ""

    def perform(self, body: bytes) -> str | bytes:
        """Returns an error code, or the response's body."""
        path, _, query = self.path.partition("?")
        if self.command == "POST":
            return self.server.assume_role(dict(parse_qsl(body.decode())))
        bucket, _, key = unquote(path[1:]).partition("/")
        if self.server.by_host:
            bucket, key = self.headers["host"].partition(".")[0], unquote(path[1:])
        if not bucket:
            return b"<ListAllMyBucketsResult/>"
        if bucket != BUCKET:
            return "NoSuchBucket"
        if not key:
            return self.server.listing(dict(parse_qsl(query))).encode() or "InvalidArgument"
        if self.command == "PUT":
            if self.server.object_lock and "content-md5" not in self.headers:
                return "InvalidRequest"
            if self.headers.get("content-md5") not in (None, md5_of(body)):
                return "BadDigest"
            self.server.store(key, body)
        elif self.command == "DELETE":
            (self.server.folder / key).unlink(missing_ok=True)
        else:
            with contextlib.suppress(FileNotFoundError):
                return (self.server.folder / key).read_bytes()
            return self.server.missing
        return b""

    def serve(self) -> None:
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        fault = self.server.fault_for(f"{self.command} {self.path}")
        if len(body) < length or fault == "stall":
            return self.hang_up()
        if refusal := "" if self.command == "POST" else self.check_signature(body):
            self.server.refusals.append(refusal)
        result = refusal or (fault if fault in ERRORS or fault in PAGES else self.perform(body))
        if fault == "lose":
            return self.hang_up()
        if isinstance(result, str):
            error = f"<Error><Code>{result}</Code><Message>from the mock</Message></Error>"
            error = f"<ErrorResponse>{error}</ErrorResponse>" if self.command == "POST" else error
            status, result = PAGES.get(result) or (ERRORS[result], error.encode())
            self.send_response(status)
        else:
            self.send_response(200)
        if fault == "TemporaryRedirect":
            self.send_header("Location", self.server.redirect_to + self.path)
        self.send_header("Content-Length", str(len(result)))
        self.end_headers()
        self.wfile.write(result)

    do_GET = do_PUT = do_DELETE = do_POST = serve

    def hang_up(self) -> None:
        self.close_connection = True
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)

    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextlib.contextmanager
def mock(authority: Authority | None = None) -> Iterator[Mock]:
    """Yields a Mock, which uses TLS if there is an authority. A case that expects refusals must clear them."""
    with tempfile.TemporaryDirectory(prefix="s3-") as scratch, Mock(Path(scratch), authority) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.heal()
            server.shutdown()
        assert not server.refusals, f"requests were signed wrongly: {set(server.refusals)}"
        assert not server.overwritten, f"objects were changed: {server.overwritten}"


def _accepts_objects(endpoint: str, bucket_headers: Mapping[str, str]) -> bool:
    try:
        request(endpoint, "PUT", f"/{BUCKET}", headers=bucket_headers)
        return request(endpoint, "PUT", f"/{BUCKET}/probe", b"probe").status == 200
    except OSError:
        return False


@contextlib.contextmanager
def _serving(command: list[str], folder: str, variables: Mapping[str, str], endpoint: str,
             bucket_headers: Mapping[str, str]) -> Iterator[None]:
    with tempfile.TemporaryFile() as log:
        server = subprocess.Popen(command, cwd=folder, env={"HOME": folder, **variables}, stdin=subprocess.DEVNULL,
                                  stdout=log, stderr=log)
        try:
            # A server listens long before it can store anything.
            ended = becomes_true(lambda: server.poll() is not None or _accepts_objects(endpoint, bucket_headers),
                                 SERVER_START_S, 0.5)
            log.seek(0)
            assert ended and server.poll() is None, f"{command[0]} has not started: {log.read()[-2000:]!r}"
            yield
        finally:
            server.kill()
            server.wait()


@contextlib.contextmanager
def seaweedfs(weed: Path) -> Iterator[str]:
    """Yields the endpoint of a SeaweedFS that has BUCKET, and accepts only KEYS."""
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3")
             for kind in ("", ".grpc")}
    endpoint = f"http://{HOST}:{ports['s3.port']}"
    with tempfile.TemporaryDirectory(prefix="weed-") as folder:
        Path(folder, "identities.json").write_text(json.dumps({"identities": [
            {"name": "tests", "credentials": [{"accessKey": KEYS.id, "secretKey": KEYS.secret}],
             "actions": ["Admin", "Read", "Write", "List"]}]}), encoding="utf-8")
        command = [
            str(weed), f"-logdir={folder}", "server", f"-dir={folder}", f"-ip={HOST}", f"-ip.bind={HOST}",
            "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0",
            "-filer.localSocket=filer.sock", "-s3", "-s3.config=identities.json", "-s3.localSocket=s3.sock",
            "-s3.port.iceberg=0", *(f"-{flag}={port}" for flag, port in ports.items())]
        try:
            with _serving(command, folder, {}, endpoint, {}):
                yield endpoint
        finally:
            for flag, port in ports.items():  # no flag moves these sockets
                Path(f"/tmp/seaweedfs-{flag.split('.')[0]}-grpc-{port}.sock").unlink(missing_ok=True)
            give_back(*ports.values())


@contextlib.contextmanager
def minio(program: Path) -> Iterator[str]:
    """Like seaweedfs. The bucket has versioning, can take an Object Lock rule, and is also at BUCKET.localhost."""
    port = free_port()
    endpoint = f"http://{HOST}:{port}"
    variables = {"MINIO_ROOT_USER": KEYS.id, "MINIO_ROOT_PASSWORD": KEYS.secret, "MINIO_SITE_REGION": REGION,
                 "MINIO_DOMAIN": "localhost", "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    with tempfile.TemporaryDirectory(prefix="minio-") as folder:
        try:
            with _serving([str(program), "server", "--quiet", f"--address={HOST}:{port}", f"{folder}/data"], folder,
                          variables, endpoint, {"x-amz-bucket-object-lock-enabled": "true"}):
                yield endpoint
        finally:
            give_back(port)
