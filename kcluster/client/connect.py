"""Opens the transport to a cluster: TCP for addresses, ZeroMQ for the name of a local cluster.

reach("localhost:19092")      any cluster that speaks Kafka's protocol
reach(cluster="dev")          a kcluster cluster that this user started

`Target` is what a client remembers of this, together with its user.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kcluster.client.driver import Transport
from kcluster.client.over_bus import BusTransport
from kcluster.client.over_tcp import TcpTransport
from kcluster.errors import ArgumentError, InvalidInput, NotRunning, UsageError
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect, running_cluster
from kcluster.wire import bus

if TYPE_CHECKING:
    from kcluster.client.security import ClientSecurity

Where = str | Sequence[str] | Transport
"""Bootstrap addresses, as one text or a list, or a transport that is open already."""


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster to which a client connects, and how it signs in there."""

    where: Where | None = None
    cluster: str | None = None
    security: ClientSecurity | str | None = None
    """As a text, the name of a properties file. It also has the addresses if nothing else does."""
    user: str | None = None
    """A user of a local cluster, whose directory has the password."""
    is_read_only: bool = False
    """Whether its clients raise UsageError instead of sending a request that changes something."""

    def reach(self) -> Transport:
        """Connect, as the function `reach` does."""
        where, security = self._addresses()
        if security is None or where is None or isinstance(where, Transport):
            return self._restricted(reach(where, self.cluster))
        return self._restricted(over_tcp(_joined(where), security))

    def begin(self) -> Transport:
        """Do the same for an event loop: return before a TCP connection is open."""
        where, security = self._addresses()
        if where is None or isinstance(where, Transport):
            return self._restricted(reach(where, self.cluster))
        transport = tcp_transport(_joined(where), security)
        transport.connect()
        return self._restricted(transport)

    def _restricted(self, transport: Transport) -> Transport:
        if self.is_read_only:
            assert isinstance(transport, TcpTransport), "a read-only target has addresses"
            transport.is_read_only = True
        return transport

    def _addresses(self) -> tuple[Where | None, ClientSecurity | None]:
        """Where to connect over TCP, and with which settings; (None, None) for ZeroMQ."""
        where, security = self.where, self.security
        if isinstance(security, str):
            from kcluster.client import properties  # noqa: PLC0415 - rarely needed

            address, security = properties.read(Path(security))
            if where is None and self.cluster is None:
                where = address
        _ensure_one(where, self.cluster)
        if self.user is None and security is None:
            return where, None
        if isinstance(where, Transport):
            raise ArgumentError("a transport that is open already has its user")
        if self.user is None:
            cluster = self.cluster
            return running_cluster(cluster).bootstrap if cluster is not None else where, security
        if self.cluster is None or security is not None:
            raise ArgumentError(
                "a client needs more than the name of its user",
                "only for a cluster of this machine, kcluster knows the password",
                "security=ClientSecurity(user=..., password=...)",
            )
        from kcluster.client.local_user import local_login  # noqa: PLC0415 - rarely needed

        return local_login(self.cluster, self.user)


def reach(where: Where | None = None, cluster: str | None = None) -> Transport:
    """Connect to a cluster by address or by name.

    Raises UsageError when no broker answers, or unless exactly one argument is given."""
    _ensure_one(where, cluster)
    if cluster is not None:
        return by_name(cluster)
    if isinstance(where, Transport):
        return where
    assert where is not None
    return over_tcp(_joined(where))


def _ensure_one(where: Where | None, cluster: str | None) -> None:
    if (where is None) == (cluster is None):
        raise InvalidInput(
            "a client needs either bootstrap addresses or the name of a cluster",
            "both were given" if where is not None else "neither was given",
            'Producer("localhost:19092") or Producer(cluster="dev")',
        )


def _joined(addresses: str | Sequence[str]) -> str:
    return addresses if isinstance(addresses, str) else ",".join(addresses)


def by_name(cluster: str) -> Transport:
    """A transport to the brokers of a local cluster that this user started."""
    control = connect(cluster)
    try:
        return over_bus(control, control.close)
    except BaseException:
        control.close()
        raise


def over_bus(control: ControlClient, on_close: Callable[[], None] = lambda: None) -> Transport:
    """A transport to the brokers of this supervisor. Raises UsageError when none is running."""

    def processes() -> Sequence[bus.ProcessState]:
        return control.states()

    transport = BusTransport(processes, on_close)
    if not transport.brokers():
        transport.close()
        raise NotRunning(
            f"no broker of cluster {control.name} is running",
            "all its brokers are stopped or were killed",
            f"kcluster start-broker --all -c {control.name}",
        )
    return transport


def over_tcp(bootstrap: str, security: ClientSecurity | None = None) -> Transport:
    """A transport to any Kafka cluster. `bootstrap` is `host:port,host:port`.

    Raises UsageError when none of the addresses accepts a connection."""
    transport = tcp_transport(bootstrap, security)
    if not transport.reach():
        transport.close()
        raise refused(transport)
    return transport


def tcp_transport(bootstrap: str, security: ClientSecurity | None) -> TcpTransport:
    """The same, before it connects."""
    addresses = parse_bootstrap(bootstrap)
    if security is None or not (security.is_encrypted or security.signs_in):
        return TcpTransport(addresses)
    from kcluster.client.secure_tcp import SecureTcpTransport  # noqa: PLC0415 - it imports ssl

    return SecureTcpTransport(addresses, security)


def refused(transport: TcpTransport) -> UsageError:
    """The error for a transport that could not connect to any of its bootstrap addresses."""
    if transport.failure is not None:
        return transport.failure
    reasons = dict.fromkeys(transport.why_lost(each) for each in transport.brokers())
    return NotRunning(
        f"cannot connect to {transport.bootstrap}",
        "; ".join(reasons),
        "kcluster ls, or kcluster up",
    )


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
                "a bootstrap address is host:port, several are separated by commas",
                "--bootstrap 127.0.0.1:19092",
            )
        addresses.append((host.strip("[]"), int(port)))
    return addresses
