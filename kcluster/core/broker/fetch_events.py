"""Reports clients that begin to read.

The first Fetch request of a connection makes an event. Fetch requests do not say whether the client
is in a consumer group, so members of groups are reported, too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.core.event_rate_limit import EventRateLimit
from kcluster.core.traces import ReadingBegun

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn
    from kcluster.wire.messages.fetch import FetchRequest

SAME_MS: Final = 1_000
"""Clients may read with several connections. A further one that comes so soon after the last is not
reported, if it comes from the same address for the same partition."""


class FetchEvents:
    def __init__(self, state: BrokerState) -> None:
        self._state = state
        self._rate_limit = EventRateLimit()
        self._last: tuple[str, str, str, int] | None = None
        """(address, client id, topic, partition) of the last client that was reported."""
        self._last_ms = 0

    def begin(self, connection: Connection, request: FetchRequest, turn: Turn) -> None:
        """Call this for the first Fetch request of a connection, before it is handled."""
        connection.has_fetched = True
        wanted = [(topic, part) for topic in request.topics for part in topic.partitions]
        if not wanted:
            return
        topic, part = wanted[0]
        name, partition, offset = "", -1, -1
        if len(request.topics) == 1:
            name = topic.topic or self._state.image.topic_names.get(topic.topic_id, "")
        if len(wanted) == 1:
            partition, offset = part.partition, part.fetch_offset
        client_id = connection.client_id or ""
        reader = connection.origin.client, client_id, name, partition
        is_same = reader == self._last and turn.now_ms - self._last_ms < SAME_MS
        if not is_same and self._rate_limit.allows(turn.now_ms):
            self._last, self._last_ms = reader, turn.now_ms
            turn.trace(ReadingBegun(client_id, name, partition, offset, len(wanted)))
