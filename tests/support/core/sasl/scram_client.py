"""The client's side of SCRAM, written from RFC 5802 alone."""

from __future__ import annotations

import base64
import hashlib
import hmac

HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


class ScramClient:
    def __init__(self, user: str, password: str, mechanism: str = "SCRAM-SHA-256") -> None:
        self.password = password
        self.hash = HASHES[mechanism]
        escaped = user.replace("=", "=3D").replace(",", "=2C")
        self.nonce = "rOprNGfwEbeRWgbNEkqO"
        self.bare = f"n={escaped},r={self.nonce}"
        self.signature = b""

    def first(self, header: str = "n,,") -> bytes:
        return f"{header}{self.bare}".encode()

    def last(self, reply: bytes, nonce: str = "") -> bytes:
        """`nonce` replaces the one that the broker has sent."""
        parts = dict(part.split("=", 1) for part in reply.decode().split(","))
        assert parts["r"].startswith(self.nonce)
        assert len(parts["r"]) > len(self.nonce)
        salt = base64.b64decode(parts["s"])
        salted = hashlib.pbkdf2_hmac(self.hash, self.password.encode(), salt, int(parts["i"]))
        client_key = hmac.digest(salted, b"Client Key", self.hash)
        stored_key = hashlib.new(self.hash, client_key).digest()
        unproven = f"c=biws,r={nonce or parts['r']}"
        signed = f"{self.bare},{reply.decode()},{unproven}".encode()
        signature = hmac.digest(stored_key, signed, self.hash)
        proof = bytes(a ^ b for a, b in zip(client_key, signature, strict=True))
        server_key = hmac.digest(salted, b"Server Key", self.hash)
        self.signature = hmac.digest(server_key, signed, self.hash)
        return f"{unproven},p={base64.b64encode(proof).decode()}".encode()

    def trusts(self, reply: bytes) -> bool:
        return reply == b"v=" + base64.b64encode(self.signature)
