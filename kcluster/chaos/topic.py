"""The topic of a load: creates it, and reads the state of its partitions."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from kcluster.chaos.reach import AGAIN_S, ASK_MS, Asker
from kcluster.client.admin import FOR_COMMANDS, Admin
from kcluster.client_core.assigned_partition import EARLIEST, LATEST
from kcluster.client_core.consumer import LIST_OFFSETS_VERSION
from kcluster.errors import ApiError, ErrorCode, KclusterError, Unhealthy, UsageError
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
)
from kcluster.wire.messages.metadata import MetadataResponsePartition

READY_S: Final = 30.0
"""How long to wait until each partition has a leader."""


class Topic:
    def __init__(self, name: str) -> None:
        self.name = name

    def ensure(self, asker: Asker, partitions: int, replication_factor: int | None) -> int:
        """Create the topic if it does not exist, with `min.insync.replicas` one below its
        replication factor. Returns its number of partitions. UsageError if that fails."""
        described = asker.metadata(self.name)
        [topic] = described.topics
        if topic.error_code == ErrorCode.NONE:
            return len(topic.partitions)
        if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            code = ErrorCode(topic.error_code)
            raise UsageError(f"topic {self.name} cannot be used", code.name, "kcluster topic ls")
        factor = replication_factor or min(3, len(described.brokers))
        configs = {"min.insync.replicas": str(max(factor - 1, 1))}
        try:
            with Admin(asker.reach.open(), patience=FOR_COMMANDS) as admin:
                admin.cluster()  # This finds a broker that answers, while others may be paused.
                admin.create_topic(self.name, partitions, factor, configs)
        except ApiError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                what = f"topic {self.name} cannot be created"
                raise UsageError(what, error.with_code, "kcluster load --help") from None
        return partitions

    def await_ends(self, asker: Asker, partitions: int) -> list[int]:
        """Wait until each partition has a leader, and return their high watermarks. UsageError when
        it takes too long."""
        deadline = time.monotonic() + READY_S
        while True:
            found = self._offsets(asker, _by_leader(self.states(asker)), LATEST)
            ends = [found.get(number, -1) for number in range(partitions)]
            if min(ends) >= 0:
                return ends
            if time.monotonic() > deadline:
                missing = [number for number, end in enumerate(ends) if end < 0]
                raise Unhealthy(
                    f"topic {self.name} cannot be written to",
                    f"partition {missing[0]} has no leader that answers",
                    "kcluster status",
                )
            asker.waits_for(f"{self.name}-{ends.index(-1)} has no leader that answers")
            time.sleep(AGAIN_S)

    def states(self, asker: Asker) -> list[MetadataResponsePartition]:
        """The partitions in a Metadata response, by number; empty if no broker answers."""
        try:
            [topic] = asker.metadata(self.name).topics
        except KclusterError:
            return []
        return sorted(topic.partitions, key=lambda state: state.partition_index)

    def offsets(
        self, asker: Asker, states: Sequence[MetadataResponsePartition]
    ) -> dict[int, tuple[int, int]]:
        """(log start offset, high watermark) of each partition whose leader answers in time."""
        deadline = time.monotonic() + ASK_MS / 1000
        found: dict[int, tuple[int, int]] = {}
        while time.monotonic() < deadline:
            missing = _by_leader([state for state in states if state.partition_index not in found])
            if not missing:
                break
            first = self._offsets(asker, missing, EARLIEST)
            end = self._offsets(asker, missing, LATEST)
            found |= {number: (first[number], end[number]) for number in first.keys() & end.keys()}
            if not first or not end:
                time.sleep(AGAIN_S)
        return found

    def _offsets(
        self, asker: Asker, by_leader: dict[int, list[int]], timestamp: int
    ) -> dict[int, int]:
        """By partition, with one request to each leader. Partitions without an answer are left
        out."""
        offsets: dict[int, int] = {}
        for leader, partitions in by_leader.items():
            wanted = [
                ListOffsetsPartition(partition_index=partition, timestamp=timestamp)
                for partition in partitions
            ]
            answer: ListOffsetsResponse | None = asker.ask(
                leader,
                ListOffsetsRequest(
                    replica_id=-1, topics=[ListOffsetsTopic(name=self.name, partitions=wanted)]
                ),
                LIST_OFFSETS_VERSION,
                ListOffsetsResponse,
            )
            if answer is not None:
                found = answer.topics[0].partitions
                offsets |= {
                    each.partition_index: each.offset for each in found if not each.error_code
                }
        return offsets


def _by_leader(states: Sequence[MetadataResponsePartition]) -> dict[int, list[int]]:
    """The partitions that each broker leads."""
    led: dict[int, list[int]] = {}
    for state in states:
        if state.leader_id >= 0:
            led.setdefault(state.leader_id, []).append(state.partition_index)
    return led
