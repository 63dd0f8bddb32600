"""A made-up load that has finished, with the files and the journal of its cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.admin import Operation
from kcluster.core import traces
from kcluster.core.log.checkpoints import HIGH_WATERMARKS, format_offsets
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.groups import GroupMemberHistory
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.plan import LoadPlan
from kcluster.tools.chaos.load.record_generator import RecordGenerator, pack_record_id
from kcluster.tools.chaos.load.send_outcomes import OK, LoadMetrics, SentRecords
from kcluster.tools.chaos.load.share_group import LoadShareGroup
from kcluster.tools.chaos.load.topic import LoadTopic
from kcluster.tools.chaos.load_checks.load import FinalPartitionState, FinishedLoad, check_load
from kcluster.tools.chaos.load_checks.transactions import TransactionHistory
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.wire.bus.events import to_journal_line
from kcluster.wire.messages.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from kcluster.wire.records.batches import Record, build_batch
from tests.support.chaos.reports import small
from tests.support.observe.fake_journal import NOON_MS, FakeJournal

CLUSTER = "made-up"
TOPIC = "load"
PARTITIONS = (0, 1)
BROKERS = (1, 2)
SEQUENCES = [0, 1, 2, 3]
"""The sequence numbers of the records that were sent to each partition."""

GENERATOR = RecordGenerator("c0ffee00", TOPIC, partitions=len(PARTITIONS), producers=1, size=40)
"""There is one producer, so a stream has the number of its partition."""


class MadeUpLoad:
    """A load without an anomaly, which a test changes before it asks for the report. It began at
    noon, and broker 1 leads both partitions."""

    def __init__(self, home: Path) -> None:
        """`home` is the directory that KCLUSTER_HOME names."""
        self.directory = home / CLUSTER
        self.plan = LoadPlan(topic=TOPIC)
        self.journal = FakeJournal()
        self.streams = [_acknowledged_records() for _ in PARTITIONS]
        self.logs = {(broker, index): list(SEQUENCES) for broker in BROKERS for index in PARTITIONS}
        """The sequence number at each offset, by broker and partition."""
        self.received = [list(SEQUENCES) for _ in PARTITIONS]
        """The sequence number that the readers received at each offset, by partition."""
        self.received_again = [list(SEQUENCES) for _ in PARTITIONS]
        self.ends = [
            FinalPartitionState(
                leader=1,
                replicas=list(BROKERS),
                isr=list(BROKERS),
                log_start_offset=0,
                high_watermark=len(SEQUENCES),
            )
            for _ in PARTITIONS
        ]
        self.checkpoints: dict[int, int] = {}
        """The high watermark of partition 0 in the checkpoint file, by broker."""
        self.served_until: dict[int, int] = {}
        """The offset from which a broker refuses to serve partition 0, by broker."""
        self.empty_responses: dict[int, int] = {}
        """How many fetches a broker answers before it learns of the high watermark, by broker."""
        self.later_leaders: dict[int, int] = {}
        """The leader that the brokers name while the replicas are fetched, by partition."""
        self.groups = GroupMemberHistory()
        self.histories: list[TransactionHistory] = []
        self.share: LoadShareGroup | None = None
        self.is_drained = True

    def store(self, partition: int, sequences: list[int]) -> None:
        """Let all replicas of a partition and its readers have these records."""
        for broker in BROKERS:
            self.logs[broker, partition] = list(sequences)
        self.received[partition] = list(sequences)
        self.received_again[partition] = list(sequences)
        self.ends[partition].high_watermark = len(sequences)

    def use_one_transaction(self, outcome: int) -> None:
        self.plan = replace(self.plan, has_transactions=True)
        history = TransactionHistory(len(PARTITIONS))
        history.outcomes[history.begin()] = outcome
        for partition in PARTITIONS:
            for _ in SEQUENCES:
                history.add_record(partition)
        self.histories = [history]

    def use_share_group(self, accepted_offsets: list[int]) -> None:
        """Add a share group that has accepted these offsets, and has passed all others."""
        self.share = LoadShareGroup("jobs", cast(Any, None), TOPIC, [0, 0], offsets_max=100)
        self.share.delivery_limit = 5
        self.share.start_offsets = [end.high_watermark for end in self.ends]
        for partition in PARTITIONS:
            for offset in accepted_offsets:
                self.share.deliveries.on_accept_confirmed(partition, offset, offset)

    def elect(self, topic: str, partition: int, source: str, at_ms: int = 500) -> None:
        election = traces.Elected(
            topic=topic, partition=partition, before=2, leader=1, leader_epoch=1, source=source
        )
        self.journal.coordinator(at_ms, election)

    def report(self, *, is_local: bool = True) -> LoadReport:
        """Check the load. The replicas of a cluster that is not local are fetched."""
        if is_local:
            self.write_files()
        metrics = LoadMetrics(len(PARTITIONS))
        metrics.begun_ms = NOON_MS
        metrics.sent = metrics.acknowledged = sum(map(len, self.streams))
        settings = msgspec.structs.replace(
            small().load, topic=TOPIC, acks=self.plan.acks, is_idempotent=self.plan.is_idempotent
        )
        states = [
            SimpleNamespace(index=partition, leader=leader)
            for partition, leader in self.later_leaders.items()
        ]
        finished = FinishedLoad(
            plan=self.plan,
            settings=settings,
            command="kcluster load",
            local_cluster=CLUSTER if is_local else None,
            topic=cast(LoadTopic, SimpleNamespace(partition_states=lambda admin: states)),
            generator=GENERATOR,
            streams=self.streams,
            metrics=metrics,
            ends=self.ends,
            consumed=_consumed_records(self.received),
            consumed_again=_consumed_records(self.received_again),
            share=self.share,
            groups=self.groups,
            histories=self.histories,
            notes=[],
            is_drained=self.is_drained,
            is_read_again=True,
            is_settled=self.is_drained and all(end.is_in_sync for end in self.ends),
        )
        admin = None if is_local else cast(Admin, SimpleNamespace(do=self._run_fetch))
        return check_load(finished, admin, last_ms=NOON_MS + 2_000)

    def _batches(self, broker: int, partition: int) -> list[bytes]:
        """Return the log of a replica, with one batch for each offset."""
        return [
            build_batch(
                [Record(GENERATOR.value(partition, sequence), timestamp=1)],
                base_offset=offset,
                leader_epoch=0,
            )
            for offset, sequence in enumerate(self.logs[broker, partition])
        ]

    def write_files(self) -> None:
        for broker, partition in self.logs:
            directory = self.directory / f"broker-{broker}" / f"{TOPIC}-{partition}"
            directory.mkdir(parents=True, exist_ok=True)
            (directory / f"{0:020}.log").write_bytes(b"".join(self._batches(broker, partition)))
        for broker, high_watermark in self.checkpoints.items():
            checkpoint = format_offsets({TopicPartition(TOPIC, 0): high_watermark})
            (self.directory / f"broker-{broker}" / HIGH_WATERMARKS).write_bytes(checkpoint)
        lines = [to_journal_line(event, 1) for event in self.journal.events]
        (self.directory / "logs").mkdir(exist_ok=True)
        (self.directory / "logs" / "events.jsonl").write_bytes(b"".join(lines))

    def _run_fetch(self, operation: Operation[Any]) -> Any:
        """Run an operation with one Fetch, as `Admin.do` does. The response has one batch."""
        [call] = cast(list[Any], next(operation))
        [wanted] = call.request.topics[0].partitions
        batches = self._batches(call.broker, wanted.partition)
        if wanted.partition == 0:
            batches = batches[: self.served_until.get(call.broker)]
        data = PartitionData(partition_index=wanted.partition, records=None)
        if self.empty_responses.get(call.broker):
            self.empty_responses[call.broker] -= 1
        elif self.ends[wanted.partition].log_start_offset <= wanted.fetch_offset < len(batches):
            data.records = memoryview(batches[wanted.fetch_offset])
        else:
            data.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
        response = FetchResponse(responses=[FetchableTopicResponse(topic=TOPIC, partitions=[data])])
        with pytest.raises(StopIteration) as end:
            operation.send([response])
        return end.value.value


def _acknowledged_records() -> SentRecords:
    records = SentRecords()
    for _ in SEQUENCES:
        records.add_record()
    records.set_outcome(0, len(SEQUENCES), OK, base_offset=0)
    return records


def _consumed_records(sequences_by_partition: list[list[int]]) -> list[ConsumedRecords]:
    consumed = [ConsumedRecords(0) for _ in PARTITIONS]
    for partition, sequences in enumerate(sequences_by_partition):
        for offset, sequence in enumerate(sequences):
            consumed[partition].record_received(
                "reader-0", offset, pack_record_id(partition, sequence)
            )
    return consumed
