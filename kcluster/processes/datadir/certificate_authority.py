"""Makes the keys and certificates of a cluster with TLS. `certificates.py` says which there are.

All keys are of the curve P-256, whose handshakes take a third of the processor time of handshakes
with RSA. Run with the arguments `DIRECTORY "ADDRESS..." HOST...`, this module makes a good
certificate for brokers that listen on these addresses.
"""

from __future__ import annotations

import contextlib
import datetime
import ipaddress
import socket
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kcluster.errors import UsageError
from kcluster.processes.datadir.certificates import (
    DESCRIPTION,
    BrokerCertificateInfo,
    CertificateKind,
    certificate_hosts,
    is_users_own,
    listen_addresses,
    require_intact_ca,
)
from kcluster.processes.datadir.small_files import write_secret
from kcluster.supervisor_client.ephemeral import needs_syncs
from kcluster.wire.certificate_names import subject_of

if TYPE_CHECKING:
    from kcluster.supervisor_client.cluster_file import ClusterFile

OTHER_HOST: Final = "broker.example.com"
"""The only host in a certificate of the kind `wrong-host`."""

CA_DAYS: Final = 7300
DAYS: Final = 825
"""Apple's systems accept no certificate of a server that is valid for longer."""

LOOKUP_S: Final = 0.1
"""How long the lookup of this machine's name may take. A slower lookup leaves the name out."""

_DAY: Final = datetime.timedelta(days=1)
_REMAINING: Final = (DAYS - 1) * _DAY - datetime.timedelta(seconds=1)
"""The time until a new certificate expires. It is valid from a day before it is created, and its
last second counts, too (RFC 5280, section 4.1.2.5)."""

CertificateAndKey = tuple[x509.Certificate, ec.EllipticCurvePrivateKey]
"""A certificate and its private key."""


def replace_certificate(directory: Path, cluster: ClusterFile, kind: CertificateKind) -> None:
    """Give the brokers a certificate of this kind. Raises UsageError if the user has supplied the
    present one."""
    if is_users_own(directory):
        what = f"the certificate of cluster {cluster.name} is your own"
        why = "replacing it would delete it, and its key"
        raise UsageError(what, why, f"mv {directory}/broker.* ELSEWHERE")
    hosts = certificate_hosts(cluster)
    issue_for_brokers(directory, hosts, kind, addresses=listen_addresses(cluster))


def issue_for_brokers(
    directory: Path,
    hosts: Sequence[str],
    kind: CertificateKind = "good",
    *,
    addresses: Sequence[str] = (),
) -> None:
    """Replace the certificate of the brokers by a certificate of this `kind`
    (`certificates.KINDS`), and create the CA if there is none. The name of this machine is added to
    `hosts` if it resolves to one of the `addresses` on which brokers listen."""
    expiry = _now() - _DAY if kind == "expired" else _now() + _REMAINING
    name = socket.gethostname()
    if kind == "wrong-host":
        hosts = [OTHER_HOST]
    elif addresses and name not in hosts and _resolves_to(name, addresses):
        hosts = [*hosts, name]
    ca = _new_ca("another CA") if kind == "other-ca" else _load_or_create_ca(directory)
    alternative_names = x509.SubjectAlternativeName([_general_name(host) for host in hosts])
    subject = _subject_with_name("kcluster broker")
    certificate, key = _sign_certificate(
        ca, subject, expiry, ExtendedKeyUsageOID.SERVER_AUTH, alternative_names
    )
    certificate_info = BrokerCertificateInfo(kind, list(hosts), int(expiry.timestamp()))
    text = DESCRIPTION + msgspec.json.encode(certificate_info) + b"\n"
    pem = certificate.public_bytes(Encoding.PEM)
    # One file for all, because brokers may read it at any time.
    data = text + pem + _encode_key_pem(key)
    write_secret(directory / "broker.pem", data, durable=needs_syncs(directory.parent))


def _resolves_to(name: str, addresses: Sequence[str]) -> bool:
    """Return whether the host name resolves to one of `addresses`.

    The lookup runs in a thread, because `getaddrinfo` has no timeout."""
    resolved: list[str] = []

    def resolve_name() -> None:
        with contextlib.suppress(OSError, UnicodeError):
            resolved.extend(str(info[4][0]) for info in socket.getaddrinfo(name, None))

    if name.isascii():  # certificates have no other names
        thread = threading.Thread(target=resolve_name, daemon=True)
        thread.start()
        thread.join(LOOKUP_S)
    return any(address in resolved for address in addresses)


def issue_for_client(directory: Path, user: str, path: Path) -> str:
    """Write a certificate and its key to one file, and return its subject.

    `user` is the whole subject, such as `CN=alice,OU=Dev`, or only its common name. Raises
    ValueError when `user` can be neither."""
    name = x509.Name.from_rfc4514_string(user) if "=" in user else _subject_with_name(user)
    expiry = _now() + _REMAINING
    ca = _load_or_create_ca(directory)
    certificate, key = _sign_certificate(ca, name, expiry, ExtendedKeyUsageOID.CLIENT_AUTH)
    data = certificate.public_bytes(Encoding.PEM) + _encode_key_pem(key)
    write_secret(path, data, durable=needs_syncs(directory.parent))
    return subject_of(certificate.public_bytes(Encoding.DER))


def _load_or_create_ca(directory: Path) -> CertificateAndKey:
    require_intact_ca(directory)
    with contextlib.suppress(FileNotFoundError):
        own_key = load_pem_private_key((directory / "ca.key").read_bytes(), None)
        assert isinstance(own_key, ec.EllipticCurvePrivateKey)
        return x509.load_pem_x509_certificate((directory / "ca.pem").read_bytes()), own_key
    certificate, key = _new_ca(f"kcluster {directory.parent.name}")
    durable = needs_syncs(directory.parent)
    write_secret(directory / "ca.key", _encode_key_pem(key), durable=durable)
    write_secret(directory / "ca.pem", certificate.public_bytes(Encoding.PEM), durable=durable)
    return certificate, key


def _new_ca(name: str) -> CertificateAndKey:
    key = ec.generate_private_key(ec.SECP256R1())
    # A name has at most 64 characters (RFC 5280, ub-common-name).
    subject = _subject_with_name(name[:64])
    builder = _certificate_builder(subject, subject, key, key, _now() + CA_DAYS * _DAY)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_key_usage(is_ca=True), critical=True)
    return builder.sign(key, SHA256()), key


def _sign_certificate(
    ca: CertificateAndKey,
    subject: x509.Name,
    expiry: datetime.datetime,
    purpose: x509.ObjectIdentifier,
    *extensions: x509.ExtensionType,
) -> CertificateAndKey:
    ca_certificate, ca_key = ca
    key = ec.generate_private_key(ec.SECP256R1())
    builder = _certificate_builder(subject, ca_certificate.subject, key, ca_key, expiry)
    constraints = x509.BasicConstraints(ca=False, path_length=None)
    builder = builder.add_extension(constraints, critical=True)
    builder = builder.add_extension(_key_usage(is_ca=False), critical=True)
    for extension in (x509.ExtendedKeyUsage([purpose]), *extensions):
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(ca_key, SHA256()), key


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    issuer_key: ec.EllipticCurvePrivateKey,
    expiry: datetime.datetime,
) -> x509.CertificateBuilder:
    """Return a builder with the fields that every certificate has.

    Python 3.13 refuses certificates without key identifiers (ssl.VERIFY_X509_STRICT)."""
    issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key())
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        # The clocks of virtual machines and containers may be late.
        .not_valid_before(min(_now(), expiry) - _DAY)
        .not_valid_after(expiry)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(issuer_id, critical=False)
    )


def _subject_with_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _key_usage(*, is_ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _encode_key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


if __name__ == "__main__":
    issue_for_brokers(Path(sys.argv[1]), sys.argv[3:], addresses=sys.argv[2].split())
