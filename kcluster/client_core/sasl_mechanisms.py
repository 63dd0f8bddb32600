"""The client's side of the SASL mechanisms: which tokens it sends, and how it checks the server's.

    sasl_tokens(credentials, nonce) -> generator: yields a token, gets the response, and
                                  returns when the client has nothing left to say

Sources: RFC 5802 and RFC 7677 (SCRAM), RFC 4616 (PLAIN), RFC 7628 (OAUTHBEARER), KIP-84.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import json
from collections.abc import Generator
from typing import Final

from kcluster.client_core.credentials import Credentials

SCRAM: Final = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
"""The hash function of each SCRAM mechanism."""

ITERATIONS_MIN: Final = 4096
"""The fewest SCRAM iterations that the client accepts (RFC 7677, section 4). Kafka's client refuses
fewer, too."""
ITERATIONS_MAX: Final = 1 << 20
"""The most SCRAM iterations that the client accepts. The server chooses their number, and each
takes processor time of the client. Kafka's brokers use up to 16384."""

Tokens = Generator[bytes, bytes]


TEXT_MAX: Final = 200


class SaslRefused(Exception):
    """The server has refused the credentials, or cannot prove that it knows them. The text says
    what happened."""

    def __init__(self, text: str) -> None:
        """Shorten and sanitize the text, because the server may have written it."""
        super().__init__("".join(char if char.isprintable() else "?" for char in text[:TEXT_MAX]))


def sasl_tokens(credentials: Credentials, nonce: str) -> Tokens:
    """Return the generator of the client's tokens for its SASL mechanism. `nonce` is a random
    string of printable ASCII without commas."""
    match credentials.mechanism:
        case "PLAIN":
            return _plain_tokens(credentials)
        case "OAUTHBEARER":
            return _oauthbearer_tokens(credentials)
    return _scram_tokens(credentials, nonce)


def _plain_tokens(credentials: Credentials) -> Tokens:
    # The authorization id before the first zero byte stays empty: it defaults to the user name.
    yield f"\0{credentials.user}\0{credentials.password}".encode()


def _oauthbearer_tokens(credentials: Credentials) -> Tokens:
    pairs = [("auth", f"Bearer {credentials.token}"), *credentials.extensions]
    text = "".join(f"{name}={value}\1" for name, value in pairs)
    problem = yield f"n,,\1{text}\1".encode()
    if problem:
        # The server says in JSON what is wrong with the token. Only the response to this byte has
        # the error code (RFC 7628, section 3.2.3).
        yield b"\1"
        raise SaslRefused(_token_error_message(problem))


def _token_error_message(problem: bytes) -> str:
    try:
        status = json.loads(problem)["status"]
    except ValueError, TypeError, KeyError:
        status = "no reason was given"
    return f"the broker refuses the token: {status}"


def _scram_tokens(credentials: Credentials, nonce: str) -> Tokens:
    digest = SCRAM[credentials.mechanism]
    user = credentials.user.replace("=", "=3D").replace(",", "=2C")
    first = f"n={user},r={nonce}"
    challenge = yield f"n,,{first}".encode()
    # The server appends its own nonce to the client's nonce. Without this check, somebody could
    # repeat an earlier exchange.
    fields = _parse_scram_message(challenge)
    full_nonce = fields.get("r", "")
    salt = fields.get("s", "")
    iterations = fields.get("i", "")
    if not full_nonce.startswith(nonce) or len(full_nonce) == len(nonce) or "m" in fields:
        raise SaslRefused("the broker has sent an invalid SCRAM message")
    if not iterations.isdecimal() or not ITERATIONS_MIN <= int(iterations) <= ITERATIONS_MAX:
        raise SaslRefused(
            f"the broker wants {iterations[:20] or 'no'} SCRAM iterations; this client makes"
            f" {ITERATIONS_MIN} to {ITERATIONS_MAX}"
        )
    password = credentials.password.encode()
    salted = hashlib.pbkdf2_hmac(digest, password, _decode_base64(salt), int(iterations))
    final = f"c=biws,r={full_nonce}"  # "biws" is "n,,", the beginning of the first token
    signed = b",".join((first.encode(), challenge, final.encode()))
    client_key = hmac.digest(salted, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
    proof = bytes(byte ^ other for byte, other in zip(client_key, signature, strict=True))
    response = yield f"{final},p={base64.b64encode(proof).decode()}".encode()
    server_final = _parse_scram_message(response)
    if "e" in server_final:
        raise SaslRefused(f"the broker refuses the password: {server_final['e']}")
    expected = hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)
    if not hmac.compare_digest(_decode_base64(server_final.get("v", "")), expected):
        raise SaslRefused(
            "the broker cannot prove that it knows this user: it may not be the real one"
        )


def _parse_scram_message(message: bytes) -> dict[str, str]:
    """Return the attributes of a SCRAM message, such as `r=...,s=...,i=4096`."""
    pairs = [field.partition("=") for field in message.decode("utf-8", "replace").split(",")]
    return {name: value for name, _, value in pairs}


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise SaslRefused("the broker has sent an invalid SCRAM message") from None
