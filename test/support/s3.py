"""S3 servers on loopback: a mock that checks signatures and injects faults, and a real SeaweedFS."""

import base64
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
          "XAmzContentSHA256Mismatch": 400, "AuthorizationHeaderMalformed": 400, "InvalidArgument": 400}
PAGE_TOKEN_MARK = "a+b/c=&d"  # characters that a query must encode
SEAWEED_START_S = 120


class Keys(NamedTuple):
    id: str
    secret: str
    token: str = ""


KEYS = Keys("AKIDFIRST", f"first/{SECRET_MARK}+key")


def scope_of(date: str) -> str:
    return f"{date[:8]}/{REGION}/s3/aws4_request"


def signature(secret: str, method: str, target: str, signed: Mapping[str, str]) -> str:
    """Computes a SigV4 signature. The path and the query are decoded first, so the sender's encoding does not count."""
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


def request(endpoint: str, method: str, target: str, body: bytes = b"") -> gateway.Reply:
    """Sends a request that is signed with KEYS. SeaweedFS thereby checks the mock's signature() too."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signed = {"host": endpoint.removeprefix("http://"), "x-amz-content-sha256": hashlib.sha256(body).hexdigest(),
              "x-amz-date": date}
    authorization = (f"AWS4-HMAC-SHA256 Credential={KEYS.id}/{scope_of(date)}, SignedHeaders={';'.join(signed)}, "
                     f"Signature={signature(KEYS.secret, method, target, signed)}")
    return gateway.request(endpoint, target, body, {**signed, "authorization": authorization}, method=method)


def files_in(folder: Path) -> list[str]:
    """The sorted relative paths of all files, while others may be adding and deleting some."""
    return sorted(str(Path(path, name).relative_to(folder)) for path, _, names in os.walk(folder) for name in names)


@dataclasses.dataclass
class Fault:
    """Fault affects the next `times` requests whose "METHOD TARGET" matches `pattern`.

    `kind` is a code in ERRORS, "stall" (no reply until `heal`) or "lose" (do the work, then close the connection).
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
        keys = [key for key in files_in(self.folder) if key.startswith(query.get("prefix", "")) and key > after]
        page = [] if empty else keys[:self.page_keys]
        text = f"<IsTruncated>{json.dumps(page != keys)}</IsTruncated>"
        if page != keys:
            place = json.dumps([max([after, *page]), not empty and self.page_keys < 1000])
            token = PAGE_TOKEN_MARK + base64.b64encode(place.encode()).decode()
            text += f"<NextContinuationToken>{escape(token)}</NextContinuationToken>"
        text += "".join(f"<Contents><Key>{escape(key)}</Key></Contents>" for key in page)
        return f"<ListBucketResult>{text}</ListBucketResult>" if query.get("list-type") == "2" else ""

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
        if not found or found[2] != scope_of(self.headers.get("x-amz-date", "")):
            return "AuthorizationHeaderMalformed"
        keys = next((keys for keys in self.server.keys if keys.id == found[1]), None)
        if not keys:
            return "InvalidAccessKeyId"
        if self.headers.get("x-amz-security-token", "") != keys.token:
            return "InvalidToken"
        if self.headers.get("x-amz-content-sha256") != hashlib.sha256(body).hexdigest():
            return "XAmzContentSHA256Mismatch"
        signed = {name: self.headers.get(name, "") for name in found[3].split(";")}
        required = {"host", *(name.lower() for name in self.headers.keys() if name.lower().startswith("x-amz-"))}
        if required - set(signed) or found[4] != signature(keys.secret, self.command, self.path, signed):
            return "SignatureDoesNotMatch"
        return ""

    def perform(self, body: bytes) -> str | bytes:
        """Returns an error code, or the response's body."""
        path, _, query = self.path.partition("?")
        bucket, _, key = unquote(path[1:]).partition("/")
        if bucket != BUCKET:
            return "NoSuchBucket"
        if not key:
            return self.server.listing(dict(parse_qsl(query))).encode() or "InvalidArgument"
        if self.command == "PUT":
            self.server.store(key, body)
        elif self.command == "DELETE":
            (self.server.folder / key).unlink(missing_ok=True)
        else:
            with contextlib.suppress(FileNotFoundError):
                return (self.server.folder / key).read_bytes()
            return "NoSuchKey"
        return b""

    def serve(self) -> None:
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        fault = self.server.fault_for(f"{self.command} {self.path}")
        if len(body) < length or fault == "stall":
            return self.hang_up()
        if refusal := self.check_signature(body):
            self.server.refusals.append(refusal)
        result = refusal or (fault if fault in ERRORS else self.perform(body))
        if fault == "lose":
            return self.hang_up()
        if isinstance(result, str):
            self.send_response(ERRORS[result])
            result = f"<Error><Code>{result}</Code><Message>from the mock</Message></Error>".encode()
        else:
            self.send_response(200)
        if fault == "TemporaryRedirect":
            self.send_header("Location", self.server.redirect_to + self.path)
        self.send_header("Content-Length", str(len(result)))
        self.end_headers()
        self.wfile.write(result)

    do_GET = do_PUT = do_DELETE = serve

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


def _accepts_objects(endpoint: str) -> bool:
    try:
        request(endpoint, "PUT", f"/{BUCKET}")
        return request(endpoint, "PUT", f"/{BUCKET}/probe", b"probe").status == 200
    except OSError:
        return False


@contextlib.contextmanager
def seaweedfs(weed: Path) -> Iterator[str]:
    """Yields the endpoint of a SeaweedFS that has BUCKET, and accepts only KEYS."""
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3")
             for kind in ("", ".grpc")}
    endpoint = f"http://{HOST}:{ports['s3.port']}"
    with tempfile.TemporaryDirectory(prefix="weed-") as folder, tempfile.TemporaryFile() as log:
        Path(folder, "identities.json").write_text(json.dumps({"identities": [
            {"name": "tests", "credentials": [{"accessKey": KEYS.id, "secretKey": KEYS.secret}],
             "actions": ["Admin", "Read", "Write", "List"]}]}), encoding="utf-8")
        server = subprocess.Popen(
            [str(weed), f"-logdir={folder}", "server", f"-dir={folder}", f"-ip={HOST}", f"-ip.bind={HOST}",
             "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0",
             "-filer.localSocket=filer.sock", "-s3", "-s3.config=identities.json", "-s3.localSocket=s3.sock",
             "-s3.port.iceberg=0", *(f"-{flag}={port}" for flag, port in ports.items())],
            cwd=folder, env={"HOME": folder}, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            # It listens long before its master has a volume to write to.
            ended = becomes_true(lambda: server.poll() is not None or _accepts_objects(endpoint), SEAWEED_START_S, 0.5)
            log.seek(0)
            assert ended and server.poll() is None, f"SeaweedFS has not started: {log.read()[-2000:]!r}"
            yield endpoint
        finally:
            server.kill()
            server.wait()
            for flag, port in ports.items():  # no flag moves these sockets
                Path(f"/tmp/seaweedfs-{flag.split('.')[0]}-grpc-{port}.sock").unlink(missing_ok=True)
            give_back(*ports.values())
