"""The topic of a load: creates it, and reads the state of its partitions."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core import operations as ops
from kcluster.client_core.results import NewTopic, Partition
from kcluster.errors import (
    RETRIABLE,
    ApiError,
    ErrorCode,
    KclusterError,
    NotRunning,
    Unhealthy,
    UsageError,
)
from kcluster.tools.chaos.load.plan import LoadPlan

AGAIN_S: Final = 0.05
"""The pause before a load checks again what it waits for."""

BROKER_MS: Final = 5_000
"""How long a load waits for the response of one broker."""

METADATA_BROKERS: Final = 3
METADATA_MS: Final = METADATA_BROKERS * BROKER_MS
"""A load waits for Metadata as long as for this many brokers, because any broker can send it."""

READY_MS: Final = 30_000
"""How long to wait until each partition has a leader."""

RETAINED_SEGMENTS: Final = 4
"""How many full segments fit into the `retention.bytes` of a new topic."""

SEGMENT_BYTES_MIN: Final = 1 << 20
"""The lowest `segment.bytes` that Kafka 4 accepts (KIP-1030)."""


class LoadTopic:
    def __init__(self, name: str) -> None:
        self.name = name
        self.broker_ms = BROKER_MS
        """How long a request to one broker may take, with its retries."""
        self.ready_ms = READY_MS
        self.is_missing = False
        """Whether the last response to `partition_states` said that the topic does not exist."""

    def create_if_missing(self, admin: Admin, plan: LoadPlan) -> int:
        """Create the topic if it does not exist, with `min.insync.replicas` one below its
        replication factor. Returns its number of partitions. Raises UsageError if that fails."""
        try:
            described = admin.do(ops.fetch_metadata([self.name]), METADATA_MS)
        except ApiError as error:
            if error.code is not ErrorCode.REQUEST_TIMED_OUT:
                raise
            what = f"no broker responded in {METADATA_MS // 1000} s"
            raise NotRunning(what, "they are down or overloaded", "kcluster status") from None
        [topic] = described.topics
        if topic.error_code == ErrorCode.NONE:
            return len(topic.partitions)
        if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            code = ErrorCode(topic.error_code)
            raise UsageError(f"topic {self.name} cannot be used", code.name, "kcluster topic ls")
        factor = plan.replication_factor or min(3, len(described.brokers))
        configs = {"min.insync.replicas": str(max(factor - 1, 1))}
        if plan.retention_bytes is not None:
            configs["retention.bytes"] = str(plan.retention_bytes)
            segment_bytes = max(plan.retention_bytes // RETAINED_SEGMENTS, SEGMENT_BYTES_MIN)
            configs["segment.bytes"] = str(min(segment_bytes, 1 << 30))
        try:
            admin.create_topics([NewTopic(self.name, plan.partitions, factor, configs)])
        except ApiError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                what = f"topic {self.name} cannot be created"
                has_timed_out = error.code is ErrorCode.REQUEST_TIMED_OUT
                hint = "kcluster status" if has_timed_out else "kcluster load --help"
                raise UsageError(what, error.with_code, hint) from None
        return plan.partitions

    def end_offsets_when_ready(self, admin: Admin, partitions: int) -> list[int]:
        """Wait until each partition has a leader, and return their high watermarks. Raises
        Unhealthy when that takes too long."""
        tps = [TopicPartition(self.name, number) for number in range(partitions)]
        for _ in clock.attempts_within(self.ready_ms / 1000, AGAIN_S):
            try:
                ends = admin.do(ops.offsets(tps), self.ready_ms)
                return [end.offset for end in ends.values()]
            except ApiError as error:
                why = error.with_code
                # A broker may not know a new topic yet, and `ops.offsets` reports that at once.
                if error.code not in RETRIABLE:
                    break
        raise Unhealthy(f"topic {self.name} cannot be written to", why, "kcluster status")

    def first_offsets_since(
        self, admin: Admin, leaders: Mapping[int, int], since_ms: int
    ) -> dict[int, int]:
        """Return the first offset whose timestamp is at least `since_ms`, by partition.

        `leaders` has the leader of each partition to look up. The result lacks a partition without
        such a record, and one whose leader does not respond in time."""
        firsts: dict[int, int] = {}
        for leader in sorted(set(leaders.values())):
            led = [index for index in leaders if leaders[index] == leader]
            tps = [TopicPartition(self.name, index) for index in led]
            with contextlib.suppress(ApiError):
                found = admin.do(ops.offsets(tps, since_ms), self.broker_ms)
                firsts |= {tp.partition: at.offset for tp, at in found.items() if at.offset >= 0}
        return firsts

    def partition_states(self, admin: Admin) -> list[Partition]:
        """The partitions of the topic, by number; empty if no broker describes them."""
        try:
            [topic] = admin.do(ops.topics([self.name]), METADATA_BROKERS * self.broker_ms)
        except KclusterError as error:
            if isinstance(error, ApiError) and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self.is_missing = True
            return []
        self.is_missing = False
        return topic.partitions

    def disagreeing_brokers(
        self, admin: Admin, states: Sequence[Partition], brokers: Iterable[int]
    ) -> list[int]:
        """Return the `brokers` whose leader epochs differ from the epochs in `states`.

        A broker that was cut off still calls itself the leader, with a full ISR and an old high
        watermark.
        """
        epochs = {state.index: state.leader_epoch for state in states}
        disagreeing = []
        for broker in sorted(brokers):
            with contextlib.suppress(KclusterError):
                partitions = admin.do(ops.partitions_known_to(broker, self.name), self.broker_ms)
                if {state.index: state.leader_epoch for state in partitions} != epochs:
                    disagreeing.append(broker)
        return disagreeing

    def offset_bounds(
        self, admin: Admin, states: Sequence[Partition]
    ) -> dict[int, tuple[int, int]]:
        """Return the log start offset and high watermark of each partition whose leader responds in
        time. The high watermark is -1 if the leader names none, as a new leader does while its ISR
        is too small (KIP-207)."""
        bounds: dict[int, tuple[int, int]] = {}
        # Each leader gets operations of its own, so that a silent leader does not hide the others.
        for leader in sorted({state.leader for state in states if state.leader >= 0}):
            led = [state.index for state in states if state.leader == leader]
            tps = [TopicPartition(self.name, index) for index in led]
            with contextlib.suppress(ApiError):
                starts = admin.do(ops.offsets(tps, ops.EARLIEST), self.broker_ms)
                bounds |= {tp.partition: (starts[tp].offset, -1) for tp in tps}
                ends = admin.do(ops.offsets(tps), self.broker_ms)
                bounds |= {tp.partition: (starts[tp].offset, ends[tp].offset) for tp in tps}
        return bounds
