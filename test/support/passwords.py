"""Ends a user's tokens, for suites that test how clients log in again. Needs no gRPC library."""

import base64
import contextlib
import ctypes
import http.client
import json
import secrets

from support import harness


def _post(address, path, request, headers):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=harness.WAIT_S)) as connection:
        connection.request("POST", "/v3/auth/" + path, json.dumps(request), headers)
        reply = connection.getresponse()
        assert reply.status == 200, reply.read()
        return json.load(reply)


def end_tokens(address, root_password, user, password):
    """Sets a hash of the user's password with a new salt, so that the password itself stays valid throughout."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    hashed = base64.b64encode(crypt(password.encode(), f"$2a$04${secrets.token_hex(11)}".encode())).decode()
    token = _post(address, "authenticate", {"name": "root", "password": root_password}, {})["token"]
    _post(address, "user/changepw", {"name": user, "hashedPassword": hashed}, {"Authorization": token})
