"""Sends Kafka requests to a broker over ZeroMQ. The broker handles them like requests over TCP.

    KafkaConnection(process).request(message) -> response

Commands and tests use it. It sends one request at a time and waits for the response. Requests have
the highest version that kcluster supports, because both sides belong to the same release.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any

from kcluster.errors import NotRunning, RemoteProtocolError, TimedOut
from kcluster.supervisor_client.control import BusClient, running_brokers
from kcluster.wire.apis import api_of
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode

CLIENT_ID = "kcluster"


REQUEST_MS = 30_000


class KafkaConnection:
    """A connection to the inbox of one broker."""

    def __init__(
        self, process: bus.ProcessState, servers: BusClient, client_id: str = CLIENT_ID
    ) -> None:
        self.process = process
        self._servers = servers
        self._client_id = client_id
        self._correlations = itertools.count(1)

    def request(
        self, message: Message, version: int | None = None, timeout_ms: int = REQUEST_MS
    ) -> Any:
        """Return the decoded response. Raises UsageError when none arrives in time."""
        api = api_of(message)
        if version is None:
            version = api.versions.high
        correlation = next(self._correlations)
        frame = b"".join(request_frame(message, version, correlation, self._client_id))[4:]
        responses = self._servers.request_all(
            [self.process], lambda _: bus.KafkaRequest(), timeout_ms, [frame]
        )
        if self.process.id not in responses:
            self._servers.disconnect(self.process)
            raise TimedOut(
                f"broker {self.process.id} did not answer {api.name} in {timeout_ms} ms",
                "the broker or the coordinator is busy, paused or not running",
                "kcluster status",
            )
        body = b"".join(responses[self.process.id][1])
        answered, position = parse_response_header(body, api.key, version)
        if answered != correlation:
            raise RemoteProtocolError(f"{api.name}: answer {answered} to request {correlation}")
        return decode(api.response_class, memoryview(body)[position:], version)


def any_broker(
    states: Sequence[bus.ProcessState], servers: BusClient, name: str
) -> KafkaConnection:
    """A connection to one of the running brokers. Raises UsageError when there is none."""
    if running := running_brokers(states):
        return KafkaConnection(running[0], servers)
    raise NotRunning(
        f"no broker of cluster {name} is running",
        "all are stopped, killed or paused",
        f"kcluster start-broker --all -c {name}",
    )
