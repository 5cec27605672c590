"""Makes HTTP requests and calls the JSON gateway. An address is [http://]HOST:PORT, and no HTTP proxy is used."""

import base64
import http.client
import json
import ssl
import urllib.error
import urllib.request
from typing import Any, NamedTuple

from .wait import WAIT_S


class Reply(NamedTuple):
    status: int
    text: str
    headers: http.client.HTTPMessage

    def json(self) -> Any:
        return json.loads(self.text)


def b64(data: str | bytes) -> str:
    """Encodes a key or value for the gateway."""
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def http_get(address: str, path: str, timeout_s: float = 2.0) -> tuple[int, str]:
    """(HTTP code, body), or (0, why not)."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://{address}{path}", timeout=timeout_s) as reply:
            return reply.status, reply.read().decode(errors="replace")
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode(errors="replace")
    except (OSError, ValueError) as error:
        return 0, str(getattr(error, "reason", error))


def stream(address: str, path: str, body: object = None, headers: dict[str, str] | None = None, *,
           method: str = "POST", tls: ssl.SSLContext | None = None,
           timeout_s: float = WAIT_S) -> http.client.HTTPResponse:
    """Sends a request on a new connection, which closes with the response. A dict is sent as JSON."""
    address = address.removeprefix("http://")
    connection = (http.client.HTTPSConnection(address, timeout=timeout_s, context=tls) if tls
                  else http.client.HTTPConnection(address, timeout=timeout_s))
    try:
        data = body if body is None or isinstance(body, (str, bytes)) else json.dumps(body)
        connection.request(method, path, data, headers or {})
        return connection.getresponse()
    finally:
        if connection.sock:
            connection.sock.close()  # the response holds its own reference to the descriptor


def request(address: str, path: str, body: object = None, headers: dict[str, str] | None = None,
            **options: Any) -> Reply:
    """Returns the whole reply, whatever its status. The arguments are those of stream()."""
    with stream(address, path, body, headers, **options) as response:
        return Reply(response.status, response.read().decode(errors="replace"), response.headers)


def call(address: str, method: str, body: object, headers: dict[str, str] | None = None, **options: Any) -> Any:
    """Calls a gateway method such as "kv/put", which must succeed, and returns the decoded response."""
    reply = request(address, "/v3/" + method, body, headers, **options)
    if reply.status != 200:
        raise AssertionError(f"{address}/v3/{method}: {reply.status} {reply.text}")
    return reply.json()
