"""Notices clients that skip records, for the report of a failed test.

A client skips records if it looks up the end of a log, and then fetches from there without having
been sent the records before. That is how `auto.offset.reset=latest` looks to a broker.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import TopicPartition
from kcluster.wire.bus.monitoring import SkippedRange

if TYPE_CHECKING:
    from kcluster.core.broker.read_positions import ReadPositions
    from kcluster.core.broker.state import BrokerState
    from kcluster.wire.messages.fetch import FetchRequest

LOOKUPS_MAX: Final = 1_000
RANGES_MAX: Final = 100


class SkippedRecords:
    """The newest lookups of log ends, and the newest ranges that TCP clients have skipped."""

    def __init__(self, state: BrokerState, read_positions: ReadPositions) -> None:
        self._state = state
        self._read_positions = read_positions
        self._ends: dict[tuple[str, TopicPartition], int] = {}
        """The end that a client id has looked up since its last fetch of a partition."""
        self.ranges: deque[SkippedRange] = deque(maxlen=RANGES_MAX)

    def on_end_lookup(self, client_id: str, tp: TopicPartition, end_offset: int) -> None:
        self._ends[client_id, tp] = end_offset
        if len(self._ends) > LOOKUPS_MAX:
            del self._ends[next(iter(self._ends))]

    def on_fetch(self, client_id: str | None, request: FetchRequest, now_ms: int) -> None:
        """Record what this request skips. `client_id` is None for a client on the bus."""
        if client_id is None or not self._ends:
            return
        for topic in request.topics:
            name = topic.topic or self._state.image.topic_names.get(topic.topic_id, "")
            for part in topic.partitions:
                tp = TopicPartition(name, part.partition)
                end_offset = self._ends.pop((client_id, tp), None)
                if end_offset != part.fetch_offset or tp not in self._state.replicas:
                    continue
                unread = self._read_positions.first_unread(client_id, self._state.replicas[tp])
                if unread < part.fetch_offset:
                    self.ranges.append(SkippedRange(client_id, tp, part.fetch_offset, now_ms))
