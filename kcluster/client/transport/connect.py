"""Opens the transport to a cluster: TCP for addresses, ZeroMQ for the name of a local cluster.

Target("localhost:19092").connect()      any cluster that speaks Kafka's protocol
Target(cluster="dev").connect()          a kcluster cluster that this user started
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kcluster.client.runners.driver import Transport
from kcluster.client.transport.tcp import TcpTransport
from kcluster.errors import ArgumentError, InvalidInput, NotRunning, UsageError

if TYPE_CHECKING:
    from kcluster.client.security.settings import ClientSecurity

BootstrapServers = str | Sequence[str] | Transport
"""Bootstrap addresses, as one string or a list, or a transport that is open already."""


@dataclass(frozen=True, slots=True)
class ConnectionTarget:
    """The cluster to which a client connects, and how it authenticates there."""

    where: BootstrapServers | None = None
    cluster: str | None = None
    security: ClientSecurity | str | None = None
    """The security settings, or the name of a properties file. The file also supplies the addresses
    if nothing else does."""
    user: str | None = None
    """A user of a local cluster, whose directory has the password."""
    is_read_only: bool = False
    """Whether its clients raise UsageError instead of sending a request that changes something."""

    def connect(self) -> Transport:
        """Open and return a transport to the cluster.

        Raises UsageError when no broker accepts a connection, and when the target has both
        addresses and a cluster name, or neither."""
        return self._open_transport(connect_over_tcp)

    def start_connecting(self) -> Transport:
        """Return a transport to the cluster without waiting until a TCP connection is open, so that
        an event loop is not blocked."""
        return self._open_transport(_start_tcp_connect)

    def _open_transport(
        self, open_tcp: Callable[[str, ClientSecurity | None], TcpTransport]
    ) -> Transport:
        where, security = self._resolve_settings()
        if where is None:
            from kcluster.client.transport.by_name import connect_by_name  # noqa: PLC0415 - it imports zmq

            assert self.cluster is not None
            transport = connect_by_name(self.cluster)
        elif isinstance(where, Transport):
            transport = where
        else:
            transport = open_tcp(where if isinstance(where, str) else ",".join(where), security)
        if self.is_read_only:
            assert isinstance(transport, TcpTransport), "a read-only target has addresses"
            transport.is_read_only = True
        return transport

    def _resolve_settings(self) -> tuple[BootstrapServers | None, ClientSecurity | None]:
        """Return the TCP addresses and their security settings, or (None, None) for ZeroMQ."""
        where = self.where
        security = self.security
        if isinstance(security, str):
            from kcluster.client.security import properties  # noqa: PLC0415 - rarely needed

            address, security = properties.read_client_config(Path(security))
            if where is None and self.cluster is None:
                where = address
        _require_address_or_name(where, self.cluster)
        if self.user is None and security is None:
            return where, None
        if isinstance(where, Transport):
            raise ArgumentError(
                "user and security cannot be set for a transport that is already open"
            )
        if self.user is None:
            if self.cluster is None:
                return where, security
            from kcluster.supervisor_client.find import running_cluster  # noqa: PLC0415 - rarely needed

            return running_cluster(self.cluster).bootstrap, security
        if self.cluster is None or security is not None:
            raise ArgumentError(
                "the user argument gives the client a name, but no password",
                "kcluster knows passwords only for a local cluster;"
                " otherwise a client needs more than the name",
                "security=ClientSecurity(user=..., password=...)",
            )
        from kcluster.client.security.local_user import local_security  # noqa: PLC0415 - rarely needed

        return local_security(self.cluster, self.user)


def _require_address_or_name(where: BootstrapServers | None, cluster: str | None) -> None:
    if (where is None) == (cluster is None):
        raise InvalidInput(
            "a client needs either bootstrap addresses or the name of a cluster",
            "both were given" if where is not None else "neither was given",
            'Producer("localhost:19092") or Producer(cluster="dev")',
        )


def connect_over_tcp(bootstrap: str, security: ClientSecurity | None = None) -> TcpTransport:
    """Open a transport to any Kafka cluster. `bootstrap` is `host:port,host:port`.

    Raises UsageError when none of the addresses accepts a connection."""
    transport = tcp_transport(bootstrap, security)
    if not transport.wait_until_connected():
        transport.close()
        raise connection_error(transport)
    return transport


def _start_tcp_connect(bootstrap: str, security: ClientSecurity | None) -> TcpTransport:
    transport = tcp_transport(bootstrap, security)
    transport.connect_to_bootstrap()
    return transport


def tcp_transport(bootstrap: str, security: ClientSecurity | None) -> TcpTransport:
    """Return a transport to any Kafka cluster, which has not connected yet."""
    addresses = parse_bootstrap(bootstrap)
    if security is None or not (security.is_encrypted or security.signs_in):
        return TcpTransport(addresses)
    from kcluster.client.transport.secure_tcp import SecureTcpTransport  # noqa: PLC0415 - it imports ssl

    return SecureTcpTransport(addresses, security)


def connection_error(transport: TcpTransport) -> UsageError:
    """Build the error for a transport that could not connect to any of its bootstrap addresses."""
    if transport.failure is not None:
        return transport.failure
    reasons = dict.fromkeys(transport.why_lost(broker_id) for broker_id in transport.brokers())
    what = f"cannot connect to {transport.bootstrap}"
    return NotRunning(what, "; ".join(reasons), "kcluster ls, or kcluster up").suggesting_start()


def parse_bootstrap(text: str) -> list[tuple[str, int]]:
    """Split `host:port,host:port`. Raises UsageError for anything else.

    An address may begin with the name of a listener, as in `PLAINTEXT://host:port`. The name has no
    effect, as in org.apache.kafka.common.utils.Utils.getHost."""
    addresses = []
    for item in text.split(","):
        host, _, port = re.sub(r"^[\w%.-]*://", "", item.strip()).rpartition(":")
        if not host or "/" in host or not port.isdecimal() or not 0 < int(port) < 65536:
            raise InvalidInput(
                f"{item.strip()!r} is not an address",
                "bootstrap addresses have the form host:port, and are separated by commas",
                "--bootstrap HOST:PORT",
            )
        addresses.append((host.strip("[]"), int(port)))
    return addresses
