"""Public keys, and the signatures that they check in JSON web tokens.

The package `cryptography` verifies the signatures. It is imported for the first signed token,
because most brokers never see a signed token.

Sources: RFC 7515 (JWS), RFC 7517 (JWK), RFC 7518 (JWA).
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Sequence
from typing import Any, Final

import msgspec

KEYS_MAX: Final = 100
"""Further keys in a file are ignored."""

MODULUS_BITS: Final = range(2048, 8192 + 1)
EXPONENT_BITS: Final = 32
"""The largest RSA exponent that is accepted, in bits. Larger numbers would block the broker for too
long."""

RSA: Final = "RSA"

COORDINATE_BYTES: Final = {"P-256": 32, "P-384": 48, "P-521": 66}
"""The size of one coordinate of a public key, by elliptic curve."""


class SignatureAlgorithm(msgspec.Struct, frozen=True):
    kind: str
    """The kind of key that the algorithm needs: see `JsonWebKey.kind`."""
    hash: str
    """The name of the hash's class in `cryptography.hazmat.primitives.hashes`."""


ALGORITHMS: Final = {
    "RS256": SignatureAlgorithm(RSA, "SHA256"),
    "RS384": SignatureAlgorithm(RSA, "SHA384"),
    "RS512": SignatureAlgorithm(RSA, "SHA512"),
    "ES256": SignatureAlgorithm("P-256", "SHA256"),
    "ES384": SignatureAlgorithm("P-384", "SHA384"),
    "ES512": SignatureAlgorithm("P-521", "SHA512"),
}


class InvalidToken(Exception):
    """A JSON web token is malformed or not acceptable. The message says why."""


class JsonWebKey(msgspec.Struct, frozen=True):
    """A public key."""

    kind: str
    """RSA, or the name of an elliptic curve."""
    numbers: tuple[int, int]
    """The modulus and the exponent of RSA, or the coordinates of a point."""
    id: str | None = None
    algorithm: str | None = None
    """The only algorithm for which the key may be used; None for any."""

    @property
    def signature_length(self) -> int:
        if self.kind == RSA:
            return (self.numbers[0].bit_length() + 7) // 8
        return 2 * COORDINATE_BYTES[self.kind]


def read_keys(data: bytes) -> list[JsonWebKey]:
    """The keys of a JSON web key set that can check signatures. Keys of other kinds are left out.
    Raises ValueError when it is no key set."""
    try:
        document = msgspec.json.decode(data)
    except (msgspec.MsgspecError, RecursionError, UnicodeDecodeError) as error:
        raise ValueError(f"it is not a JSON web key set: {error}") from None
    listed = document.get("keys") if isinstance(document, dict) else None
    if not isinstance(listed, list):
        raise ValueError('it is not a JSON web key set, as in {"keys": [{"kty": "RSA", ...}]}')
    keys = []
    for number, key in enumerate(listed[:KEYS_MAX], 1):
        try:
            keys += _read_key(key)
        except TypeError, KeyError, AttributeError, InvalidToken:
            raise ValueError(f"number {number} of its keys is not a JSON web key") from None
    return keys


def _read_key(key: dict[str, Any]) -> list[JsonWebKey]:
    """Parse one JSON web key into a list of one key. The list is empty if the key is of an
    unsupported kind, or not for signatures."""
    curve = key.get("crv")
    if key["kty"] == "RSA":
        kind = RSA
        names = ("n", "e")
    elif key["kty"] == "EC" and curve in COORDINATE_BYTES:
        kind = str(curve)
        names = ("x", "y")
    else:
        return []
    if key.get("use", "sig") != "sig":
        return []
    first, second = (int.from_bytes(from_base64(key[name]), "big") for name in names)
    return [JsonWebKey(kind, (first, second), key.get("kid"), key.get("alg"))]


def from_base64(text: str) -> bytes:
    """Decodes base64 as RFC 7515 writes it: for URLs, and without padding. Raises InvalidToken."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)
    except binascii.Error, ValueError:
        raise InvalidToken("it has a part that is not base64") from None


def check_signature(
    content: bytes,
    signature: bytes,
    algorithm_name: str,
    key_id: object,
    keys: Sequence[JsonWebKey],
) -> None:
    """Checks that one of the keys has signed the content. `algorithm_name` is the algorithm, and
    `key_id` the id of the key, or None, both as the token says. Raises InvalidToken."""
    algorithm = ALGORITHMS.get(algorithm_name)
    if algorithm is None:
        raise InvalidToken(
            f"algorithm {algorithm_name[:20]!r} is not one of {', '.join(ALGORITHMS)}"
        )
    if not keys:
        raise InvalidToken(
            "the broker has no keys of RSA or elliptic curves, see"
            " sasl.oauthbearer.jwks.endpoint.url"
        )
    named_keys = [key for key in keys if key_id is None or key.id == key_id]
    if not named_keys:
        raise InvalidToken(f"the broker has no key with the id {str(key_id)[:50]!r} (kid)")
    of_kind = (key for key in named_keys if key.kind == algorithm.kind)
    fitting = [key for key in of_kind if key.algorithm in (None, algorithm_name)]
    if not fitting:
        kinds = ", ".join(dict.fromkeys(str(key.algorithm or key.kind) for key in named_keys))
        raise InvalidToken(
            f"{algorithm_name} needs another key ({algorithm.kind}), and not one for {kinds}"
        )
    lengths = {key.signature_length for key in fitting}
    if len(signature) not in lengths:
        lengths_text = " or ".join(map(str, sorted(lengths)))
        raise InvalidToken(f"its signature has {len(signature)} bytes and not {lengths_text}")
    if not any(_is_signed_by(content, signature, algorithm, key) for key in fitting):
        raise InvalidToken("no key of the broker fits its signature")


def _is_signed_by(
    content: bytes, signature: bytes, algorithm: SignatureAlgorithm, key: JsonWebKey
) -> bool:
    from cryptography.exceptions import InvalidSignature  # noqa: PLC0415 - slow to import
    from cryptography.hazmat.primitives import hashes  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils  # noqa: PLC0415

    hash = getattr(hashes, algorithm.hash)()
    try:
        if key.kind == RSA:
            modulus, exponent = key.numbers
            if modulus.bit_length() not in MODULUS_BITS or exponent.bit_length() > EXPONENT_BITS:
                return False
            rsa_key = rsa.RSAPublicNumbers(exponent, modulus).public_key()
            rsa_key.verify(signature, content, padding.PKCS1v15(), hash)
        else:
            curves = {"P-256": ec.SECP256R1(), "P-384": ec.SECP384R1(), "P-521": ec.SECP521R1()}
            # RFC 7518 section 3.4: the signature is two numbers of the same length.
            half = len(signature) // 2
            r = int.from_bytes(signature[:half], "big")
            s = int.from_bytes(signature[half:], "big")
            curve_key = ec.EllipticCurvePublicNumbers(*key.numbers, curves[key.kind]).public_key()
            curve_key.verify(utils.encode_dss_signature(r, s), content, ec.ECDSA(hash))
    except InvalidSignature, ValueError:  # ValueError: the numbers are no valid key
        return False
    return True
