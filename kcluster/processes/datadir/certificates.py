"""The certificates of a cluster with TLS.

    ca.pem, ca.key        the certificate authority (CA) that clients trust
    broker.pem            the certificate of all brokers, signed by that CA, and its key
    clients/<user>.pem    a certificate with which a client says who it is, and its key

They lie in the directory `security` of the cluster, which only its owner may read. Brokers read
their certificate again for new connections (`world/tcp/tls_handshakes.py`). So the certificate can
be replaced while they run, also by a certificate that clients must refuse. Users can put a
certificate of their own there, with its key in the same file or in broker.key.

`certificate_authority.py` makes the certificates with the package `cryptography`, in a process of
its own, because the import takes 140 ms and much memory.
"""

from __future__ import annotations

import contextlib
import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

import msgspec

from kcluster.basics import interpreter
from kcluster.errors import UsageError
from kcluster.supervisor_client.listener_options import WILDCARDS

if TYPE_CHECKING:
    from kcluster.supervisor_client.cluster_file import ClusterFile

CertificateKind: TypeAlias = Literal["good", "expired", "wrong-host", "other-ca"]

KINDS: Final[dict[CertificateKind, str]] = {
    "good": "a certificate that clients accept",
    "expired": "a certificate that was valid until yesterday",
    "wrong-host": "a certificate for another host",
    "other-ca": "a certificate of a CA that clients do not know",
}
"""The kinds of certificate that brokers can present. All but the first are for tests of clients."""

COMMON_NAMES: Final = (
    "localhost",
    "127.0.0.1",
    "::1",
    "host.docker.internal",
    "host.containers.internal",  # this machine, for its containers
)
"""Hosts that are in every good certificate."""

RENEWED_DAYS: Final = 90
"""A certificate that expires within this time is replaced at the next start of the cluster."""

ISSUER: Final = "kcluster.processes.datadir.certificate_authority"


DESCRIPTION: Final = b"kcluster: "
"""Begins the first line of broker.pem, which has a `BrokerCertificateInfo` as JSON. Programs ignore
text before a certificate (RFC 7468, section 2)."""


class BrokerCertificateInfo(msgspec.Struct, frozen=True):
    """The kind, hosts and expiry time of the brokers' certificate.

    They are stored as JSON in broker.pem, because parsing the certificate itself needs
    `cryptography`. A certificate that the user has supplied has no such description, and is never
    replaced."""

    kind: CertificateKind
    hosts: list[str]
    expires_s: int
    """In seconds since 1970."""

    def is_good_for(self, hosts: Sequence[str]) -> bool:
        expires_soon = self.expires_s <= time.time() + RENEWED_DAYS * 86_400
        return self.kind == "good" and set(self.hosts).issuperset(hosts) and not expires_soon


def read_certificate_info(directory: Path) -> BrokerCertificateInfo | None:
    """Return the kind, hosts and expiry time of the brokers' certificate.

    None when there is no certificate, or when the user has supplied it."""
    try:
        first_line, _, _ = (directory / "broker.pem").read_bytes().partition(b"\n")
        return msgspec.json.decode(first_line.removeprefix(DESCRIPTION), type=BrokerCertificateInfo)
    except FileNotFoundError, msgspec.MsgspecError:
        return None


def is_users_own(directory: Path) -> bool:
    """Whether the user has supplied the certificate of the brokers."""
    return read_certificate_info(directory) is None and (directory / "broker.pem").exists()


def certificate_hosts(cluster: ClusterFile) -> list[str]:
    """The hosts and addresses by which clients may know the brokers of this cluster."""
    from kcluster.processes.network.listeners import local_addresses  # noqa: PLC0415 - slows the issuer down

    hosts = dict.fromkeys(COMMON_NAMES)
    of_listeners = [
        name for listener in cluster.listeners for name in (listener.host, listener.advertise)
    ]
    for host in (*cluster.hosts, *cluster.bridges, cluster.advertise, *of_listeners):
        if host in WILDCARDS:
            hosts |= dict.fromkeys([*local_addresses(), socket.gethostname()])
        elif host:
            hosts[host.partition("%")[0]] = None
    return list(hosts)


def listen_addresses(cluster: ClusterFile) -> list[str]:
    """The addresses on which the brokers of this cluster listen."""
    from kcluster.processes.network.listeners import broker_binds  # noqa: PLC0415 - slows the issuer down

    bind_hosts = [bind.host for bind in broker_binds(cluster, 0)]
    return list(dict.fromkeys([*bind_hosts, *(listener.host for listener in cluster.listeners)]))


def ensure_certificate(
    directory: Path, hosts: Sequence[str], addresses: Sequence[str] = ()
) -> None:
    """Ensure that the brokers of a starting cluster have a valid certificate for these hosts.

    For `addresses`, see `certificate_authority.issue_for_brokers`.

    Nothing happens when the brokers have such a certificate, or a certificate that the user has
    supplied. Raises UsageError when a certificate cannot be made."""
    certificate = read_certificate_info(directory)
    if is_users_own(directory) or (certificate is not None and certificate.is_good_for(hosts)):
        return
    with contextlib.suppress(OSError):  # The issuer reports a file that it cannot read.
        require_intact_ca(directory)
    result = subprocess.run(
        interpreter.python_command(ISSUER, str(directory), " ".join(addresses), *hosts),
        env=interpreter.child_environment(),
        pass_fds=interpreter.child_descriptors(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode:
        reason = (result.stderr.strip() or f"exit code {result.returncode}").splitlines()[-1]
        what = "the certificates of the cluster cannot be made"
        raise UsageError(what, reason, "kcluster doctor")


def require_intact_ca(directory: Path, names: Sequence[str] = ("ca.key", "ca.pem")) -> None:
    """Raise UsageError if one of these files of the CA exists, but is empty or cut off."""
    for path in map(directory.joinpath, names):
        if path.exists() and b"-----END " not in path.read_bytes():
            raise UsageError(
                "the certificates of the cluster cannot be made or verified",
                f"{path} is damaged: it has no complete PEM block",
                "to keep the data, put the file back, or move ca.key, ca.pem and kcluster's"
                " broker.pem away and start the cluster again; clients then need the new ca.pem",
            )


def damaged_ca_notes(directory: Path) -> list[str]:
    """Return a note if the CA is damaged. Brokers that have their certificate still start."""
    try:
        require_intact_ca(directory)
    except UsageError as error:
        return [f"{error.why}; {error.hint}"]
    except OSError:
        pass  # The user may keep the key from the cluster.
    return []


def require_usable_certificate(directory: Path) -> None:
    """Raise UsageError if the brokers could not load their certificate."""
    from kcluster.world.tcp.tls_handshakes import BrokerTlsConfig  # noqa: PLC0415 - slow to import

    try:
        BrokerTlsConfig(directory)
    except OSError as error:
        what = f"cannot load the certificate {directory / 'broker.pem'} with its key"
        hint = "repair it, or move it and any broker.key away, so that kcluster makes a new one"
        raise UsageError(what, error.strerror or str(error), hint) from None
