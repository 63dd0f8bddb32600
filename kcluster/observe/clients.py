"""Finds the Kafka clients that are connected to the brokers of a running cluster."""

from __future__ import annotations

from kcluster.supervisor_client.control import BusClient, ControlClient, running_brokers
from kcluster.wire.bus import monitoring
from kcluster.wire.security import ANONYMOUS


def connected_clients(
    control: ControlClient, servers: BusClient
) -> dict[int, list[monitoring.ClientConnection]]:
    """The open TCP connections of each running broker, by broker id. A client usually has several.

    kcluster's commands are not among them, because they use ZeroMQ. A broker that does not respond
    in time is left out. Raises UsageError when the supervisor does not respond."""
    running = running_brokers(control.states())
    connections = {}
    for id, (response, _) in sorted(servers.ask(running, monitoring.DescribeConnections).items()):
        assert isinstance(response, monitoring.Connections)
        connections[id] = response.connections
    return connections


def client_text(client: monitoring.ClientConnection) -> str:
    """The library, the client id, the address and the user of a client."""
    library = f"{client.software} {client.software_version}".strip() or "an unknown library"
    user = f" as user {client.user}" if client.user not in ("", ANONYMOUS) else ""
    return f"{library} with client id {client.client_id!r} from {client.address}{user}"
