"""Reports clients that begin to read.

The first Fetch request of a connection that names a permitted topic makes an event. Fetch requests
do not say whether the client is in a consumer group, so members of groups are reported, too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.core.broker.connections import BUS_CLIENTS_MAX
from kcluster.core.event_rate_limit import EventRateLimit
from kcluster.core.traces import ReadingBegun

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn
    from kcluster.wire.messages.fetch import FetchRequest

SAME_MS: Final = 1_000
"""Clients may read with several connections.

A further connection is not reported if it comes within this time after the last one, from the same
address and for the same partition."""


class FirstFetchReporter:
    def __init__(self, state: BrokerState) -> None:
        self._state = state
        self._rate_limit = EventRateLimit()
        self._last: tuple[str, str, str, int] | None = None
        """(address, client id, topic, partition) of the last client that was reported."""
        self._last_ms = 0
        self._bus_readers: deque[int] = deque(maxlen=BUS_CLIENTS_MAX)
        """The connections on the bus that have fetched, the newest first. The broker drops their
        `Connection` after each response, and `has_fetched` with it."""

    def report_first_fetch(
        self,
        connection: Connection,
        request: FetchRequest,
        may_read: Callable[[str], bool],
        turn: Turn,
    ) -> None:
        """Emit an event that says that a client has begun to read. Call this before a Fetch request
        is handled, until the connection `has_fetched`."""
        if connection.number in self._bus_readers:
            return
        names = self._state.image.topic_names
        named_topics = [
            (topic.topic or names.get(topic.topic_id, ""), topic) for topic in request.topics
        ]
        allowed = [(name, topic) for name, topic in named_topics if not name or may_read(name)]
        request_partitions = [part for _, topic in allowed for part in topic.partitions]
        if not request_partitions:
            return
        connection.has_fetched = True
        if not connection.is_tcp:
            self._bus_readers.appendleft(connection.number)
        name = allowed[0][0] if len(allowed) == 1 else ""
        partition = -1
        offset = -1
        if len(request_partitions) == 1:
            partition = request_partitions[0].partition
            offset = request_partitions[0].fetch_offset
        client_id = connection.client_id or ""
        reader = connection.origin.client, client_id, name, partition
        is_same = reader == self._last and turn.now_ms - self._last_ms < SAME_MS
        if not is_same and self._rate_limit.try_acquire(turn.now_ms):
            self._last = reader
            self._last_ms = turn.now_ms
            turn.trace(ReadingBegun(client_id, name, partition, offset, len(request_partitions)))
