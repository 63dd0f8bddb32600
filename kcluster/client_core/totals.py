"""Operations that read the bounds of logs, and add up the records and sizes of topics.

A list or a lag has to appear while brokers are down, and for a user with few permissions. So these
operations do not wait for a partition to get a leader, and after an error only the totals that
depend on the failed request are unknown. No total leaves out a partition without saying so.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.client_core import results as r
from kcluster.client_core.admin import Operation, Pause, ReadClock, SendRequest
from kcluster.client_core.coordinator_operations import if_supported
from kcluster.client_core.exchange import ASK_AGAIN
from kcluster.client_core.operations import EARLIEST, LATEST, fetch_metadata, leaders_in_metadata
from kcluster.client_core.partition_requests import (
    build_request_topics,
    list_offsets_request,
    partition_results,
)
from kcluster.client_core.retry_policy import FIRST_PAUSE_MS
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.describe_log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest

RESPONSE_MS: Final = 3_000
"""How long to wait for a leader. A leader that is silent for so long gets no further request."""

ATTEMPTS: Final = 5
"""How often to ask for an offset after a retriable error or a lost connection. That is enough for
an ordinary change of the leader. But a new leader responds with OFFSET_NOT_AVAILABLE until its high
watermark has reached the start of its epoch (KIP-207), and the high watermark stands still while
the ISR is below min.insync.replicas (KIP-966)."""

Leaders = Mapping[TopicPartition, int]
"""The id of the leader of each partition, or NO_LEADER."""

Offsets = dict[TopicPartition, r.Offset]


class TopicTotals(NamedTuple):
    """The sums over all partitions of a topic. None stands for a sum that is not known."""

    records: int | None
    """The number of offsets from the log starts to the high watermarks. Compaction and transactions
    leave offsets without a record."""
    size: int | None
    """The bytes of the leaders' logs."""


def topic_totals(topics: Sequence[r.Topic]) -> Operation[dict[str, TopicTotals]]:
    """Return the totals of each of these topics, by name."""
    leaders = {
        TopicPartition(topic.name, partition.index): partition.leader
        for topic in topics
        for partition in topic.partitions
    }
    starts, ends = yield from log_ranges(leaders)
    records = {tp: max(0, end.offset - starts[tp].offset) for tp, end in ends.items()}
    sizes = yield from _log_sizes({tp: end.leader for tp, end in ends.items()})
    totals = {}
    for topic in topics:
        partitions = [TopicPartition(topic.name, partition.index) for partition in topic.partitions]
        totals[topic.name] = TopicTotals(
            records=_complete_sum(map(records.get, partitions)),
            size=_complete_sum(map(sizes.get, partitions)),
        )
    return totals


def _complete_sum(values: Iterable[int | None]) -> int | None:
    total = 0
    for value in values:
        if value is None:
            return None
        total += value
    return total


def _ask_leaders(
    leaders: Leaders,
    build_request: Callable[[list[TopicPartition]], Message],
    response_ms: int = RESPONSE_MS,
) -> Operation[dict[int, Any]]:
    """Send one request to each leader, about its partitions.

    Return the responses that arrive, keyed by the id of the leader. The result is empty if a broker
    does not support the request."""
    by_leader: dict[int, list[TopicPartition]] = {}
    for tp, leader in leaders.items():
        if leader != NO_LEADER:
            by_leader.setdefault(leader, []).append(tp)

    def send_requests() -> Operation[dict[int, Any]]:
        responses = yield [
            SendRequest(leader, build_request(partitions), timeout_ms=response_ms)
            for leader, partitions in by_leader.items()
        ]
        pairs = zip(by_leader, responses, strict=True)
        return {leader: response for leader, response in pairs if response is not None}

    return (yield from if_supported(send_requests())) or {}


def log_ranges(leaders: Leaders) -> Operation[tuple[Offsets, Offsets]]:
    """Return the log start offsets and the high watermarks that the leaders report. Each partition
    with a high watermark also has a log start offset."""
    starts = yield from available_offsets(leaders, EARLIEST)
    ends = yield from available_offsets({tp: start.leader for tp, start in starts.items()}, LATEST)
    return starts, ends


def available_offsets(
    leaders: Leaders, at: int, *, attempts: int = ATTEMPTS, response_ms: int = RESPONSE_MS
) -> Operation[Offsets]:
    """Like `operations.offsets`, but leave out the partitions whose offset cannot be read soon."""

    def build_request(partitions: list[TopicPartition]) -> Message:
        return list_offsets_request(dict.fromkeys(partitions, at))

    offsets: Offsets = {}
    skipped_leaders = {NO_LEADER}
    pending = dict(leaders)
    for attempt in range(attempts):
        if attempt:
            yield Pause(FIRST_PAUSE_MS * 2 ** (attempt - 1))
            metadata = yield from fetch_metadata(sorted({tp.topic for tp in pending}))
            current_leaders = leaders_in_metadata(metadata)
            pending = {tp: current_leaders.get(tp, NO_LEADER) for tp in pending}
        pending = {tp: leader for tp, leader in pending.items() if leader not in skipped_leaders}
        sent_ms = yield ReadClock()
        responses = yield from _ask_leaders(pending, build_request, response_ms)
        now_ms = yield ReadClock()
        if now_ms - sent_ms >= response_ms:
            skipped_leaders |= set(pending.values()) - responses.keys()
        for leader, response in responses.items():
            for tp, part in partition_results(response.topics):
                if part.error_code not in ASK_AGAIN:
                    pending.pop(tp, None)
                if not part.error_code and part.offset >= 0:
                    offsets[tp] = r.Offset(part.offset, part.timestamp, leader)
        if not pending:
            break
    return offsets


def _log_sizes(leaders: Leaders) -> Operation[dict[TopicPartition, int]]:
    """Return the sizes that the leaders report of their logs. A broker lists no directory for a
    user without DESCRIBE on the cluster (`KafkaApis.handleDescribeLogDirsRequest`)."""
    responses = yield from _ask_leaders(leaders, _log_dirs_request)
    return {
        tp: replica.partition_size
        for response in responses.values()
        for directory in response.results
        # Redpanda lists tiered storage as a directory, which has the local records once more.
        if not directory.error_code and not directory.log_dir.startswith("remote://")
        for tp, replica in partition_results(directory.topics)
        if not replica.is_future_key
    }


def _log_dirs_request(partitions: Iterable[TopicPartition]) -> DescribeLogDirsRequest:
    topics = build_request_topics(partitions, DescribableLogDirTopic, lambda tp: tp.partition)
    return DescribeLogDirsRequest(topics=topics)
