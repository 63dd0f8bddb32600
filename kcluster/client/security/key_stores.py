"""Reads certificates and keys from what Java calls trust stores and key stores.

The kind of a file is recognized by its content, whatever `ssl.truststore.type` says. Where Java
would refuse the settings, the functions here call `warn` with the reason, and continue.

Source: org.apache.kafka.common.security.ssl.DefaultSslEngineFactory of Apache Kafka 4.3.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from kcluster.basics import user_files
from kcluster.basics.text_decoding import decode_text
from kcluster.client.security.settings import PEM
from kcluster.errors import InvalidInput

JKS: Final = b"\xfe\xed\xfe\xed"
"""The first bytes of Java's own format."""

Warn = Callable[[str], None]


def load_trust_store(properties: Mapping[str, str], warn: Warn) -> str:
    """Return the certificates that these settings trust as PEM, or "" if they name none."""
    return _load_store(properties, "trust", ("ssl.truststore.certificates",), warn)


def load_key_store(properties: Mapping[str, str], warn: Warn) -> str:
    """Return the private key and the certificates of these settings as PEM, or "" if they name
    none."""
    inline = ("ssl.keystore.key", "ssl.keystore.certificate.chain")
    key_pem = _load_store(properties, "key", inline, warn)
    if re.search(f"{PEM}(RSA|EC|DSA) PRIVATE KEY", key_pem):
        warn("the private key has to be PKCS8, which `openssl pkcs8 -topk8` makes of it")
    if "ssl.key.password" in properties and f"{PEM}PRIVATE KEY" in key_pem:
        if properties.get("ssl.keystore.type") == "PEM":
            warn("ssl.key.password is set, but the private key is not encrypted")
        elif properties["ssl.key.password"] != properties.get("ssl.keystore.password"):
            warn("ssl.key.password is not the password of the private key")
    return key_pem


def _load_store(
    properties: Mapping[str, str], kind: str, inline: tuple[str, ...], warn: Warn
) -> str:
    """Load a trust store or key store as PEM. `kind` is "trust" or "key", and `inline` names the
    settings that can contain the PEM text itself."""
    store = f"ssl.{kind}store"
    location = properties.get(f"{store}.location")
    password = properties.get(f"{store}.password")
    texts = {name: properties[name] for name in inline if name in properties}
    for name in (f"{store}.location", *texts):
        if properties.get(name) == "":
            warn(f"{name} is empty; leave it out")
    if location:
        if texts:
            warn(f"{store}.location and {next(iter(texts))} cannot both be set")
        if location.startswith("~"):
            warn(f"{store}.location begins with ~, which only a shell replaces")
        path = Path(location)
        content = _read_store_file(path, f"{kind} store")
        # PKCS12 is binary, and the comments around PEM blocks can have any encoding.
        text = decode_text(content, location, is_strict=False)
        if PEM not in text:
            converted = _pkcs12_to_pem(path, content, password or "", kind, warn)
            if properties.get(f"{store}.type", "JKS").upper() not in ("JKS", "PKCS12"):
                warn(f"{path} needs {store}.type=PKCS12")
            if kind == "key" and password is None:
                warn(f"{path} needs {store}.password")
            return converted
        texts = {location: text}
    if not any(texts.values()):
        if password is not None:
            warn(f"{store}.password is set without {store}.location")
        return ""
    if properties.get(f"{store}.type") != "PEM":
        warn(f"a {kind} store in the format PEM needs {store}.type=PEM")
    if password is not None:
        warn(f"{store}.password cannot be set for the format PEM")
    for name, value in texts.items():
        if re.search(rf"{PEM}[A-Z ]+-----\S|-----END [A-Z ]+-----[^\s-]", value):
            warn(f"{name} needs a space or a line end after each BEGIN and END line")
        elif any(line.count(f"{PEM}CERTIFICATE") > 1 for line in value.splitlines()):
            what = f"Java reads only the last of the certificates in one line of {name}"
            warn(f"{what}; write \\n after each END line")
    return normalize_pem("\n".join(texts.values()))


def normalize_pem(text: str) -> str:
    """Return the PEM blocks of a text in the form that OpenSSL expects: in ASCII, without the text
    around them, and with line ends. A properties file often has spaces or nothing in place of the
    line ends, because its lines continue after a backslash. A text without blocks is returned, so
    that OpenSSL refuses it."""
    blocks = []
    for label, body, end in _BLOCK.findall(text):
        # An encrypted key in the format before PKCS8 has headers, such as `Proc-Type: 4,ENCRYPTED`.
        lines = [body.strip()] if ":" in body else re.findall(".{1,64}", "".join(body.split()))
        blocks += [f"{PEM}{label}-----", *lines, end]
    return ("".join(f"{line}\n" for line in blocks) or text).encode("ascii", "replace").decode()


_BLOCK: Final = re.compile(rf"{PEM}([A-Z0-9 ]+)-----((?:[^-]|-(?!----))*+)(-----END \1-----)?")


def _pkcs12_to_pem(path: Path, content: bytes, password: str, kind: str, warn: Warn) -> str:
    store, serialization = _load_pkcs12(path, content, password)
    certificates = "".join(
        entry.certificate.public_bytes(serialization.Encoding.PEM).decode()
        for entry in (store.cert, *store.additional_certs)
        if entry is not None
    )
    if kind == "key":
        if store.key is None:
            raise InvalidInput(f"{path} has no private key")
        private: bytes = store.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        return private.decode() + certificates
    if not certificates:
        raise InvalidInput(f"{path} has no certificate")
    from kcluster.client.security.pkcs12_trust import has_java_trust_attribute  # noqa: PLC0415 - needs cryptography

    if store.additional_certs and not has_java_trust_attribute(
        content, password, store.additional_certs
    ):
        warn(f"no certificate in {path} is marked as trusted, as `keytool -importcert` marks them")
    return certificates


def _read_store_file(path: Path, kind: str) -> bytes:
    try:
        return user_files.read_file(path.expanduser(), user_files.CREDENTIALS)
    except (OSError, ValueError, RuntimeError) as error:  # also a zero byte, or ~ of no user
        why = getattr(error, "strerror", None) or str(error)
        raise InvalidInput(f"cannot read the {kind} {path}", why) from None


def _load_pkcs12(path: Path, content: bytes, password: str) -> tuple[Any, Any]:
    """Parse a PKCS12 file. Return its content, and the module that can write it as PEM."""
    if content.startswith(JKS):
        raise InvalidInput(
            f"{path} cannot be read",
            "it is a JKS store, which only Java reads",
            f"keytool -importkeystore -srckeystore {shlex.quote(str(path.expanduser()))}"
            f" -destkeystore {shlex.quote(f'{path.stem}.p12')} -deststoretype PKCS12",
        )
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 - slow to import
    from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415

    try:
        return pkcs12.load_pkcs12(content, password.encode() or None), serialization
    except ValueError:
        why = "its password is wrong, or it is neither PEM nor PKCS12"
        raise InvalidInput(f"{path} cannot be read", why) from None
