"""Clients for the authentication suites, over gRPC and the JSON gateway, and etcd's errors as (code, message).

Requests are keyword arguments, with bytes for bytes fields. Responses are dictionaries in the gateway's form.
"""

import base64
import json
import queue
import re
import threading

import grpc
from google.protobuf import json_format

from cluster import gateway
from support import harness, stubs

UNKNOWN, INVALID_ARGUMENT, RESOURCE_EXHAUSTED, UNAVAILABLE = 2, 3, 8, 14
OK = (0, "")
NO_USER = (3, "etcdserver: user name is empty")
LOGIN_FAILED = (3, "etcdserver: authentication failed, invalid user ID or password")
OLD_REVISION = (3, "etcdserver: revision of auth store is old")
DENIED = (7, "etcdserver: permission denied")
NOT_ENABLED = (9, "etcdserver: authentication is not enabled")
USER_NOT_FOUND = (9, "etcdserver: user name not found")
BAD_TOKEN = (16, "etcdserver: invalid auth token")

METHODS = {("Health/" if service == "Health" else "") + rpc: method for (service, rpc), method in stubs.METHODS.items()}
METHODS.update({rpc: method for (_, rpc), method in stubs.ADMIN_METHODS.items()})
GATEWAY_PATHS = {
    "Range": "kv/range", "Put": "kv/put", "Watch": "watch", "LeaseGrant": "lease/grant", "Lock": "lock/lock",
    "Authenticate": "auth/authenticate", "AuthEnable": "auth/enable", "AuthDisable": "auth/disable",
    "AuthStatus": "auth/status", "UserAdd": "auth/user/add", "UserGet": "auth/user/get", "UserList": "auth/user/list",
    "UserDelete": "auth/user/delete", "UserChangePassword": "auth/user/changepw", "UserGrantRole": "auth/user/grant",
    "UserRevokeRole": "auth/user/revoke", "RoleAdd": "auth/role/add", "RoleGet": "auth/role/get",
    "RoleList": "auth/role/list", "RoleDelete": "auth/role/delete", "RoleGrantPermission": "auth/role/grant",
    "RoleRevokePermission": "auth/role/revoke"}
HTTP_STATUS = {2: 500, 3: 400, 7: 403, 9: 400, 16: 401}
PASSWORD_SUFFIX = "-Pa55word"  # every password has it, so that logs can be searched
# bcrypt hashes of password_of("hashed"), by cost.
HASHES = {4: "$2a$04$BPgRZbt.LuSmfMP5FzSnm.x2xDW9sEVmndlg2sSKjE5cztw4VxoMG",
          8: "$2a$08$.cAbitGchW2bLb1MaIkHKO8M40uL17dVIf1ROVJ0UMtXW5lHMeUa6"}


def password_of(user):
    return user + PASSWORD_SUFFIX


def prefix(key):
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


def cancel_reason(error):
    """How a watch response reports that error."""
    name = {3: "InvalidArgument", 7: "PermissionDenied", 16: "Unauthenticated"}[error[0]]
    return f"rpc error: code = {name} desc = {error[1]}"


def expect(found, expected, context=""):
    assert found == expected, f"{context}: got {found!r}, expected {expected!r}"


def to_json(value):
    if isinstance(value, dict):
        return {name: to_json(field) for name, field in value.items()}
    if isinstance(value, list):
        return [to_json(element) for element in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def status_of(call):
    """The (code, message) of a gRPC call or error. Waits for the call to end."""
    return call.code().value[0], call.details() or ""


class Refused(AssertionError):
    def __init__(self, rpc, status):
        super().__init__(f"{rpc} failed with {status}")
        self.status = status


class Caller:
    """Caller has the operations that both transports share. Subclasses provide call()."""

    def status(self, rpc, **request):
        try:
            self.call(rpc, **request)
        except Refused as error:
            return error.status
        return OK

    def get(self, key, **options):
        return base64.b64decode(self.call("Range", key=key, **options)["kvs"][0].get("value", ""))

    def put(self, key, value=b"x", **options):
        return int(self.call("Put", key=key, value=value, **options)["header"]["revision"])

    def lease(self, *keys, ttl_s=600):
        lease = int(self.call("LeaseGrant", TTL=ttl_s)["ID"])
        for key in keys:
            self.put(key, lease=lease)
        return lease

    def auth_revision(self):
        return int(self.call("AuthStatus")["authRevision"])

    def grant(self, role, kind, **key_range):
        self.call("RoleGrantPermission", name=role, perm={"permType": kind, **key_range})

    def add_user(self, name, kind=None, *prefixes):
        """Adds a user. With `kind`, it gets a role of the same name with that permission on the prefixes."""
        self.call("UserAdd", name=name, password=password_of(name))
        if kind:
            self.call("RoleAdd", name=name)
            for key in prefixes:
                self.grant(name, kind, **prefix(key))
            self.call("UserGrantRole", user=name, role=name)

    def enable(self):
        self.add_user("root")
        self.call("UserGrantRole", user="root", role="root")
        self.call("AuthEnable")


class Client(Caller):
    """Client makes gRPC calls with one token, or with none."""

    def __init__(self, channel, token=None, header="token"):
        self.channel, self.token = channel, token
        self._options = {"metadata": [] if token is None else [(header, token)], "wait_for_ready": True}

    def _method(self, rpc):
        path, kind, request_class, response_class = METHODS[rpc]
        return getattr(self.channel, kind)(path, request_class.SerializeToString, response_class.FromString)

    def start(self, rpc, **request):
        """Starts a unary call and returns its future."""
        message = json_format.ParseDict(to_json(request), METHODS[rpc][2]())
        return self._method(rpc).future(message, timeout=harness.WAIT_S, **self._options)

    def call(self, rpc, **request):
        message = json_format.ParseDict(to_json(request), METHODS[rpc][2]())
        try:
            return stubs.as_json(self._method(rpc)(message, timeout=harness.WAIT_S, **self._options))
        except grpc.RpcError as error:
            raise Refused(rpc, status_of(error)) from None

    def stream(self, rpc, **request):
        """Opens a streaming call and sends its first request."""
        _, kind, request_class, _ = METHODS[rpc]
        return Stream(lambda requests: self._method(rpc)(requests if kind == "stream_stream" else next(requests),
                                                         **self._options), request_class, request)

    def watch(self, **create):
        """Returns a stream with one confirmed watch."""
        stream = self.stream("Watch", create_request=create)
        response = stream.next()
        assert response and response.get("created") and not response.get("canceled"), response or stream.status()
        return stream


class Stream:
    """Stream reads the responses of a streaming call on a thread of its own."""

    def __init__(self, start, request_class, first_request):
        self._requests, self._responses, self._request_class = queue.Queue(), queue.Queue(), request_class
        self.send(**first_request)
        self._call = start(iter(self._requests.get, None))
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        try:
            for response in self._call:
                self._responses.put(stubs.as_json(response))
        except grpc.RpcError:
            pass  # status() reports it
        self._responses.put(None)
        self._requests.put(None)

    def send(self, **request):
        self._requests.put(json_format.ParseDict(to_json(request), self._request_class()))

    def next(self):
        """The next response, or None at the end of the stream."""
        try:
            return self._responses.get(timeout=harness.WAIT_S)
        except queue.Empty:
            raise AssertionError(f"the stream neither responded nor ended within {harness.WAIT_S} s") from None

    def next_values(self):
        """The values in the next response of a watch, which must have events."""
        response = self.next()
        assert response and response.get("events"), response or self.status()
        return [base64.b64decode(event["kv"].get("value", "")) for event in response["events"]]

    def status(self):
        """The status of a stream that has ended, else None."""
        return status_of(self._call) if self._call.done() else None

    def close(self):
        self._call.cancel()


class Gateway(Caller):
    """Gateway makes calls through the JSON gateway, and checks that an error's HTTP status matches its code."""

    def __init__(self, address, token=None, tls=None):
        self.address, self.token, self._tls = address, token, tls

    def post(self, rpc, **request):
        """Returns the HTTP status and the body; of a stream, only its first line."""
        headers = {} if self.token is None else {"Authorization": self.token}
        with gateway.stream(self.address, "/v3/" + GATEWAY_PATHS[rpc], to_json(request), headers,
                            tls=self._tls) as response:
            return response.status, (response.readline() if rpc == "Watch" else response.read()).decode()

    def call(self, rpc, **request):
        status, text = self.post(rpc, **request)
        assert re.match(r"\s*{", text), f"{rpc}: HTTP {status}: {text[:200]}"
        body = json.loads(text)
        if status == 200:
            return body
        expect(status, HTTP_STATUS.get(body["code"]), f"HTTP status of {rpc} with {body}")
        raise Refused(rpc, (body["code"], body["message"]))
