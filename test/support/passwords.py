"""Ends a user's tokens, for suites that test how clients log in again. Needs no gRPC library."""

import base64
import ctypes
import secrets

from cluster import gateway


def end_tokens(address, root_password, user, password):
    """Sets a hash of the user's password with a new salt, so that the password itself stays valid throughout."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    hashed = base64.b64encode(crypt(password.encode(), f"$2a$04${secrets.token_hex(11)}".encode())).decode()
    token = gateway.call(address, "auth/authenticate", {"name": "root", "password": root_password})["token"]
    gateway.call(address, "auth/user/changepw", {"name": user, "hashedPassword": hashed}, {"Authorization": token})
