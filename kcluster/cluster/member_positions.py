"""Waits until the members of a stable group know where they begin to read.

A member without a committed offset looks up the end of the log some time after it has got its
partitions (`auto.offset.reset=latest`), and skips whatever was sent before. Kafka's protocol does
not tell others when that has happened, but our brokers know which Fetch requests wait for records.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.client.notes import log_note
from kcluster.client_core.results import SHARE, Group
from kcluster.cluster.connection import ClusterConnection
from kcluster.cluster.local_connection import LocalConnection
from kcluster.errors import KclusterError
from kcluster.observe.readers import describe_readers
from kcluster.wire.bus.monitoring import WaitingFetch

POSITIONS_S: Final = 3.0
"""The longest wait. A member may never fetch, for example because it has paused its partitions."""

EXISTING_KAFKA_S: Final = 1.0
"""The longest wait at an existing Kafka, where only committed offsets can end it earlier."""

REQUEST_MS: Final = 500
POLL_S: Final = 0.02


def wait_for_positions(connection: ClusterConnection, stable: Group, limit_s: float) -> Group:
    """Wait until each assigned partition has a committed offset, or is fetched by its member.

    Return the last description in which the group was stable with the same number of members. This
    raises no error when the time is over, or when a broker does not respond, but logs a note."""
    limit_s = min(limit_s, POSITIONS_S if connection.is_local else EXISTING_KAFKA_S)
    deadline = clock.monotonic() + limit_s
    # An earlier fetch proves nothing, because a member gives up its positions in a rebalance.
    assigned_ms = clock.monotonic_ms()
    while stable.members and clock.monotonic() < deadline:
        with suppress(KclusterError):
            groups = _describe_groups(connection, stable.group)
            group = next((group for group in groups if group.group == stable.group), None)
            if group is None or not group.members:
                return stable
            if group.state != "Stable" or len(group.members) != len(stable.members):
                assigned_ms = clock.monotonic_ms()
            elif group.members != stable.members:
                assigned_ms = clock.monotonic_ms()
                stable = msgspec.structs.replace(group, partitions=[])
            elif has_positions(group, groups, _fetches_since(connection, assigned_ms)):
                return stable
        clock.sleep(POLL_S)
    if stable.members and connection.is_local:
        log_note(
            f"The wait for group {stable.group!r} has ended before all its members were seen to"
            " fetch. Without auto.offset.reset=earliest, they may skip the next records."
        )
    return stable


def has_positions(group: Group, all_groups: list[Group], fetches: list[WaitingFetch]) -> bool:
    """Whether the group has partitions, and will get the next record of each of them.

    A Fetch request names no group, and many clients keep the default client id of their library.
    So a partition needs as many fetches as it has readers with that client id in all groups. A
    share group sends no Fetch requests, and has its start offsets as committed offsets."""
    fetchers = Counter((fetch.client_id, tp) for fetch in fetches for tp in fetch.partitions)
    readers = Counter(
        reader for other in all_groups if other.type != SHARE for reader in _readers(other)
    )
    committed = {
        (row.topic, row.partition) for row in group.partitions if row.committed is not None
    }
    assigned = _readers(group)
    return bool(assigned) and all(
        tp in committed
        or (group.type != SHARE and fetchers[client_id, tp] >= readers[client_id, tp])
        for client_id, tp in assigned
    )


def _readers(group: Group) -> list[tuple[str, TopicPartition]]:
    """Return (client id, partition) for each partition of each member."""
    return [(member.client_id, tp) for member in group.members for tp in member.partitions]


def _describe_groups(connection: ClusterConnection, name: str) -> list[Group]:
    """Describe all groups of a local cluster, or this group of an existing Kafka.

    The timeout is short, so that a paused broker does not hold up the wait."""
    admin = connection.admin
    usual_ms = admin.timeout_ms
    admin.timeout_ms = REQUEST_MS
    try:
        return admin.describe_groups(None if connection.is_local else [name])
    finally:
        admin.timeout_ms = usual_ms


def _fetches_since(connection: ClusterConnection, since_ms: int) -> list[WaitingFetch]:
    if not isinstance(connection, LocalConnection):
        return []
    return [
        fetch
        for response in describe_readers(connection.control, connection.bus_client)
        for fetch in response.waiting_fetches
        if fetch.since_ms >= since_ms
    ]
