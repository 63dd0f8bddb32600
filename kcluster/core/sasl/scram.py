"""SCRAM-SHA-256 and SCRAM-SHA-512: the client proves that it knows a password, without sending it.

    client   n,,n=alice,r=<nonce>
    broker   r=<nonce><more nonce>,s=<salt>,i=<iterations>
    client   c=biws,r=<nonce><more nonce>,p=<proof>
    broker   v=<signature>

A client that names an unknown user gets a salt that is made up, and is refused at the end. So it
does not learn which users exist.

Sources: RFC 5802, RFC 7677; KIP-84 for Kafka, which does not prepare names and passwords with
SASLprep (`ScramFormatter`), and takes the first message only in ASCII (`ScramMessages`).
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import re
from collections.abc import Mapping
from typing import Final

from kcluster.core.access_events import NAME_CHARACTERS
from kcluster.core.metadata.credentials import ScramCredential, ScramMechanism
from kcluster.core.sasl.mechanism_results import AuthFailure, AuthSuccess, Challenge, StepResult

ITERATIONS: Final = 4096
"""How often a new password is hashed, as by Kafka's tools."""

SALT_BYTES: Final = 16
NONCE_BYTES: Final = 18

HASHES: Final = {ScramMechanism.SHA_256: "sha256", ScramMechanism.SHA_512: "sha512"}

_FIRST: Final = re.compile(
    r"n,(?:a=(?P<authorized>[^,]+))?,"
    r"(?P<bare>n=(?P<user>[^,]+),r=(?P<nonce>[!-+\--~]+)(?P<extensions>(?:,[a-zA-Z]+=[^,]+)*))"
)
_LAST: Final = re.compile(
    r"(?P<unproven>c=[a-zA-Z0-9/+=]*,r=(?P<nonce>[!-+\--~]+)(?:,[a-zA-Z]+=[^,]*)*),p=(?P<proof>[^,]+)"
)
_UNESCAPED: Final = {"=2C": ",", "=3D": "="}


def salted_password(
    password: str, salt: bytes, iterations: int, mechanism: ScramMechanism
) -> bytes:
    """Hash a password with PBKDF2, as SCRAM does. This takes some milliseconds."""
    return hashlib.pbkdf2_hmac(HASHES[mechanism], password.encode(), salt, iterations)


def derive_credential(
    salted: bytes, salt: bytes, iterations: int, mechanism: ScramMechanism
) -> ScramCredential:
    """Derive the SCRAM credential that the metadata stores from a salted password."""
    name = HASHES[mechanism]
    client_key = hmac.digest(salted, b"Client Key", name)
    stored_key = hashlib.new(name, client_key).digest()
    server_key = hmac.digest(salted, b"Server Key", name)
    return ScramCredential(salt, stored_key, server_key, iterations)


def fake_credential(user: str, secret: str, mechanism: ScramMechanism) -> ScramCredential:
    """A credential for a user that does not exist. It is always the same, like a real one, and no
    password fits it."""
    key = hmac.digest(secret.encode(), user.encode(), HASHES[mechanism])
    return ScramCredential(key[:SALT_BYTES], bytes(len(key)), bytes(len(key)), ITERATIONS)


class ScramExchange:
    """The broker's side of one SCRAM authentication. It keeps only hashes of the first messages,
    because a client that has not authenticated chooses their size."""

    def __init__(
        self,
        mechanism: ScramMechanism,
        credentials: Mapping[str, Mapping[ScramMechanism, ScramCredential]],
        secret: str,
        nonce: bytes,
    ) -> None:
        """Start a SCRAM exchange. The fake salts of unknown users are derived from `secret`.
        `nonce` is random, and used only here."""
        self._mechanism = mechanism
        self._credentials = credentials
        self._secret = secret
        self._nonce = base64.b64encode(nonce).decode()
        self._user = ""
        self._credential: ScramCredential | None = None
        self._is_known = False
        self._nonces_hash = b""
        """The hash of the nonces of both sides."""
        self._signatures: list[hmac.HMAC] = []
        """The signatures of the client and of the broker, up to the end of the first messages."""

    def evaluate(self, token: bytes) -> StepResult:
        try:
            text = token.decode()
        except UnicodeDecodeError:
            return AuthFailure("the token is not text", self._user)
        if self._credential is None:
            return self._handle_first_message(text)
        return self._handle_final_message(text, self._credential)

    def _handle_first_message(self, text: str) -> StepResult:
        match = _FIRST.fullmatch(text)
        user = None if match is None else _unescape_user(match["user"])
        if match is None or user is None:
            return AuthFailure("the first message is not one of SCRAM without channel binding")
        if not user.isascii():
            return AuthFailure("Kafka's SCRAM accepts only user names in ASCII", user)
        if not text.isascii() or "\0" in text:
            return AuthFailure("the first message has a character that Kafka does not accept", user)
        if match["authorized"] and _unescape_user(match["authorized"]) != user:
            return AuthFailure("the authorization id names another user", user)
        if ",tokenauth=true" in match["extensions"].lower():
            return AuthFailure("delegation tokens are not supported", user)
        credential = self._credentials.get(user, {}).get(self._mechanism)
        self._is_known = credential is not None
        self._user = user if self._is_known else user[:NAME_CHARACTERS]
        if credential is None:
            credential = fake_credential(user, self._secret, self._mechanism)
        self._credential = credential
        nonces = match["nonce"] + self._nonce
        self._nonces_hash = hashlib.sha256(nonces.encode()).digest()
        salt = base64.b64encode(credential.salt).decode()
        reply = f"r={nonces},s={salt},i={credential.iterations}"
        self._signatures = [
            hmac.new(key, f"{match['bare']},{reply},".encode(), HASHES[self._mechanism])
            for key in (credential.stored_key, credential.server_key)
        ]
        return Challenge(reply.encode())

    def _handle_final_message(self, text: str, credential: ScramCredential) -> StepResult:
        match = _LAST.fullmatch(text)
        if match is None:
            return AuthFailure("the last message is not one of SCRAM", self._user)
        if hashlib.sha256(match["nonce"].encode()).digest() != self._nonces_hash:
            return AuthFailure("the nonce is not that of this exchange", self._user)
        try:
            proof = base64.b64decode(match["proof"], validate=True)
        except binascii.Error, ValueError:
            proof = b""
        name = HASHES[self._mechanism]
        for mac in self._signatures:
            mac.update(match["unproven"].encode())
        signature, own_signature = (mac.digest() for mac in self._signatures)
        client_key = bytes(a ^ b for a, b in zip(proof, signature, strict=False))
        stored_key = hashlib.new(name, client_key).digest()
        is_right = hmac.compare_digest(stored_key, credential.stored_key)
        if not self._is_known:
            return AuthFailure("there is no such user", self._user)
        if not is_right or len(proof) != len(signature):
            return AuthFailure("the password is wrong", self._user)
        return AuthSuccess(self._user, b"v=" + base64.b64encode(own_signature))


def _unescape_user(escaped: str) -> str | None:
    """The user in a message, where `,` and `=` are escaped; None when another `=` is in it."""
    name = re.sub("=2C|=3D", lambda match: _UNESCAPED[match[0]], escaped)
    return None if "=" in re.sub("=2C|=3D", "", escaped) else name
