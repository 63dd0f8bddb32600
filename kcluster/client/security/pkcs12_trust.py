"""Finds out whether Java would trust a certificate of a PKCS12 file.

Java trusts only certificates with an attribute that `keytool` writes and `openssl pkcs12` leaves
out. The package `cryptography` does not show attributes, so this module decrypts the parts of the
file that have certificates, and searches them.

Sources: RFC 7292 (PKCS12), RFC 8018 (PBES2), sun.security.pkcs12.PKCS12KeyStore.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.serialization.pkcs12 import PKCS12Certificate

# Object identifiers in DER, without tag and length.
TRUSTED: Final = bytes.fromhex("6086480186f966adca7b0101")  # 2.16.840.1.113894.746875.1.1
ENCRYPTED_DATA: Final = bytes.fromhex("2a864886f70d010706")
PBES2: Final = bytes.fromhex("2a864886f70d01050d")
HMAC_SHA_256: Final = bytes.fromhex("2a864886f70d0209")
AES_256_CBC: Final = bytes.fromhex("60864801650304012a")


def has_java_trust_attribute(
    content: bytes, password: str, certificates: Sequence[PKCS12Certificate]
) -> bool:
    """Return whether a certificate has Java's "trusted" attribute.

    `certificates` are the certificates that `cryptography` has read from `content`. In a file with
    other encryption than today's default of `keytool` and OpenSSL, a name counts as the attribute,
    because `keytool` always writes both."""
    try:
        decrypted = _decrypt_parts(content, password)
        return TRUSTED in content or any(TRUSTED in part for part in decrypted)
    except ValueError, IndexError:
        return any(certificate.friendly_name for certificate in certificates)


def _decrypt_parts(content: bytes, password: str) -> Iterator[bytes]:
    """Decrypt and yield the encrypted parts of a PKCS12 file. Raises ValueError or IndexError for
    unsupported encryption."""
    # The path leads through PFX, authSafe, its content and its octets to their list.
    for part in _parse_der_values(content, 0, 1, 1, 0, 0):
        kind, data = _parse_der_values(part)
        if kind != ENCRYPTED_DATA:
            continue
        _, algorithm, encrypted = _parse_der_values(data, 0, 1)
        scheme, parameters = _parse_der_values(algorithm)
        salt, iterations, *_, function = _parse_der_values(parameters, 0, 1)
        cipher, vector = _parse_der_values(parameters, 1)
        if (scheme, _parse_der_values(function)[0], cipher) != (PBES2, HMAC_SHA_256, AES_256_CBC):
            raise ValueError("the file has other encryption")
        key = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, int.from_bytes(iterations))
        yield Cipher(algorithms.AES(key), modes.CBC(vector)).decryptor().update(encrypted)


def _parse_der_values(der: bytes, *path: int) -> list[bytes]:
    """Return the contents of consecutive DER values. Each index of `path` first descends into one
    value."""
    values = []
    at = 0
    while at < len(der):
        length = der[at + 1]
        at = at + 2
        if length == 0x80:
            raise ValueError("a value has no length")
        if length > 0x80:
            length, at = int.from_bytes(der[at : at + length - 0x80]), at + length - 0x80
        values.append(der[at : at + length])
        at += length
    return _parse_der_values(values[path[0]], *path[1:]) if path else values
