"""Describes records in flight for `monitoring.DescribeShares`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final, cast

from kcluster.core.broker.shares.in_flight import InFlightRange, InFlightRecords
from kcluster.wire.bus.monitoring import DeliveryStateName, SharePartitionState, ShareRange

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.share.settings import ShareSettings
    from kcluster.core.turn import Turn
    from kcluster.wire.bus.share_commands import ShareKey

RANGES_MAX: Final = 20_000
"""When a response has so many ranges, each further partition gets only `FIRST_RANGES`."""
FIRST_RANGES: Final = 4


def describe_share_partitions(
    flights: Iterable[tuple[ShareKey, InFlightRecords, bool]],
    names: Mapping[bytes, str],
    settings_of: Callable[[str], ShareSettings],
    turn: Turn,
) -> list[SharePartitionState]:
    """Describe the records in flight of share-partitions. `flights` has each share-partition with
    its records, and whether this broker leads it. `names` has the names of topics by their ids."""
    described = []
    room = RANGES_MAX
    for key, flight, is_live in flights:
        ranges = [_describe_range(run, turn) for run in flight.ranges[: max(room, FIRST_RANGES)]]
        room -= len(ranges)
        settings = settings_of(key.group)
        described.append(
            SharePartitionState(
                group=key.group,
                topic=names[key.topic_id],
                partition=key.partition,
                start_offset=flight.start,
                ranges=ranges,
                delivery_limit=settings.delivery_limit,
                lock_limit=settings.lock_limit,
                is_live=is_live,
                dead_letter_topic=settings.dead_letter_topic,
            )
        )
    return described


def _describe_range(in_flight: InFlightRange, turn: Turn) -> ShareRange:
    state = cast("DeliveryStateName", in_flight.state.name.lower())
    fields = in_flight.first, in_flight.end - 1, state, in_flight.count
    if in_flight.lock is None:
        return ShareRange(*fields)
    holder = in_flight.lock.holder
    left_ms = max(in_flight.lock.until_ms - turn.now_ms, 0)
    return ShareRange(*fields, holder.member_id, holder.client_id, left_ms)
