"""Finds the Kafka clients that are connected to the brokers of a running cluster."""

from __future__ import annotations

from typing import Final, NamedTuple

from kcluster.supervisor_client.control import BusClient, ControlClient, running_brokers
from kcluster.wire.bus import monitoring
from kcluster.wire.security import ANONYMOUS

POLL_TIMEOUT_MS: Final = 1_000
"""How long `poll_connections` and `client_requests` wait for a broker."""


class ClientRow(NamedTuple):
    """All connections with the same user, client id, library and address."""

    user: str
    client_id: str
    library: str
    address: str
    settings: str = ""
    topics: str = ""


HEAD: Final = ClientRow(
    user="USER",
    client_id="CLIENT ID",
    library="LIBRARY",
    address="ADDRESS",
    settings="SETTINGS",
    topics="TOPICS",
)


def connected_clients(
    control: ControlClient, bus: BusClient
) -> dict[int, list[monitoring.ClientConnection]]:
    """The open TCP connections of each running broker, by broker id. A client usually has several.

    kcluster's commands are not among them, because they use ZeroMQ. A broker that does not respond
    in time is left out. Raises UsageError when the supervisor does not respond."""
    running = running_brokers(control.process_states())
    connections = {}
    responses = bus.request_all(running, monitoring.DescribeConnections)
    for id, (response, _) in sorted(responses.items()):
        assert isinstance(response, monitoring.Connections)
        connections[id] = response.connections
    return connections


def poll_connections(control: ControlClient, bus: BusClient) -> dict[int, monitoring.Connections]:
    """Return what each running broker knows about its clients, by broker id. A broker that does not
    respond in time is left out."""
    running = running_brokers(control.process_states())
    by_broker = {}
    responses = bus.request_all(running, monitoring.DescribeConnections, POLL_TIMEOUT_MS)
    for id, (response, _) in responses.items():
        assert isinstance(response, monitoring.Connections)
        by_broker[id] = response
    return by_broker


def producer_connections(
    by_broker: dict[int, monitoring.Connections],
) -> dict[tuple[int, int, int], monitoring.ClientConnection]:
    """Return the TCP connections that have sent records to a running broker, including recently
    closed ones. The keys are the broker's id, and the `number` and `first_write_ms` of the
    connection."""
    connections: dict[tuple[int, int, int], monitoring.ClientConnection] = {}
    for id, response in by_broker.items():
        writers = (conn for conn in response.connections + response.closed if conn.writes_to)
        connections |= {(id, conn.number, conn.first_write_ms): conn for conn in writers}
    return connections


def client_requests(control: ControlClient, bus: BusClient) -> monitoring.ClientRequests:
    """Return what the running brokers have served and refused, without repetitions. A broker that
    does not respond in time is left out."""
    running = running_brokers(control.process_states())
    refused: dict[monitoring.RefusedRequest, None] = {}
    served: set[tuple[str, str]] = set()
    unknown_topics: set[str] = set()
    out_of_range_topics: set[str] = set()
    responses = bus.request_all(running, monitoring.DescribeRequests, POLL_TIMEOUT_MS)
    for _, (response, _) in sorted(responses.items()):
        assert isinstance(response, monitoring.Requests)
        refused |= dict.fromkeys(response.requests.refused)
        served.update(response.requests.served)
        unknown_topics.update(response.requests.unknown_topics)
        out_of_range_topics.update(response.requests.out_of_range_topics)
    return monitoring.ClientRequests(
        refused=list(refused),
        served=sorted(served),
        unknown_topics=sorted(unknown_topics),
        out_of_range_topics=sorted(out_of_range_topics),
    )


def lasting_refusals(requests: monitoring.ClientRequests) -> list[monitoring.RefusedRequest]:
    """Return one lasting refusal of each kind."""
    served = set(requests.served)
    refusals: dict[tuple[str, str], monitoring.RefusedRequest] = {}
    for refused in requests.refused:
        if refused.is_lasting(served):
            key = monitoring.refusal_key(refused.client_id, refused.description)
            refusals.setdefault(key, refused)
    return list(refusals.values())


def client_rows(
    connections_by_broker: dict[int, list[monitoring.ClientConnection]],
) -> dict[ClientRow, list[int]]:
    """Group the result of `connected_clients` by client. Each row maps to the broker id of each of
    the client's connections."""
    clients: dict[ClientRow, list[tuple[int, monitoring.ClientConnection]]] = {}
    for broker, connections in connections_by_broker.items():
        for client in connections:
            library = f"{client.software} {client.software_version}".strip()
            row = ClientRow(client.user, client.client_id, library, client.address)
            clients.setdefault(row, []).append((broker, client))
    rows = {}
    for row, members in clients.items():
        labels = {label for _, client in members for label in _setting_labels(client) if label}
        settings = " ".join(sorted(labels))
        reads = ",".join(sorted({topic for _, client in members for topic in client.reads_from}))
        writes = ",".join(sorted({topic for _, client in members for topic in client.writes_to}))
        topics = f"{reads and 'reads '}{reads} {writes and 'writes '}{writes}".strip()
        rows[row._replace(settings=settings, topics=topics)] = [id for id, _ in members]
    return rows


def _setting_labels(client: monitoring.ClientConnection) -> list[str]:
    if client.acks is None:
        return [client.isolation_level]
    kind = "idempotent" if client.is_idempotent else "not-idempotent"
    acks = f"acks={'all' if client.acks == -1 else client.acks}"
    return [acks, "transactional" if client.is_transactional else kind, client.isolation_level]


def client_text(client: monitoring.ClientConnection) -> str:
    """The library, the client id, the address and the user of a client."""
    library = f"{client.software} {client.software_version}".strip() or "an unknown library"
    user = f" as user {client.user}" if client.user not in ("", ANONYMOUS) else ""
    return f"{library} with client id {client.client_id!r} from {client.address}{user}"
