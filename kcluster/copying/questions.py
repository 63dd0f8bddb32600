"""The requests of a copy. Each joins the questions of several partitions, and has an answer
with an `error_code` for each of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from kcluster.client_core.operations import CONSUMER
from kcluster.model import TopicId, TopicPartition
from kcluster.wire.message import Message
from kcluster.wire.messages import fetch, list_offsets, offset_commit, offset_fetch, produce

GROUP: Final = "kcluster-copy"
"""The group of the target whose committed offsets hold the pairs."""

FETCH_BYTES: Final = 1 << 20
"""For each partition. A larger batch arrives whole when its partition is the first (KIP-74)."""
REQUEST_BYTES: Final = 4 << 20
"""The records in one request or response, unless a single batch is larger."""
PRODUCE_MS: Final = 20_000

Questions = Mapping[str, list[tuple[int, Any]]]
"""Each topic has a list of partitions, each with the argument of its question."""
Answers = Iterator[tuple[str | bytes, int, Any]]
"""Each answer comes with the name or id of its topic, and with its partition."""


@dataclass(frozen=True, slots=True, eq=False)
class Kind:
    action: str
    """Completes the sentence "the source does not let this user ..."."""
    version: int
    build: Callable[[Questions, Mapping[str, TopicId]], Message]
    """Gets the questions and the ids of the topics."""
    answers: Callable[[Any], Answers]
    partitions_max: int = 2000
    has_records: bool = False
    """Such a request names topics by id from version 13 on, so that it cannot reach a topic that
    was deleted and created again (KIP-516)."""
    is_for_coordinator: bool = False


def _fetch(questions: Questions, ids: Mapping[str, TopicId], isolation_level: int = 1) -> Message:
    topics = [
        fetch.FetchTopic(
            topic=topic,
            topic_id=ids[topic],
            partitions=[
                fetch.FetchPartition(
                    partition=index, fetch_offset=offset, partition_max_bytes=FETCH_BYTES
                )
                for index, offset in asked
            ],
        )
        for topic, asked in questions.items()
    ]
    return fetch.FetchRequest(
        max_wait_ms=500,
        min_bytes=1,
        max_bytes=REQUEST_BYTES,
        isolation_level=isolation_level,
        topics=topics,
    )


def _fetched(response: fetch.FetchResponse) -> Answers:
    for topic in response.responses:
        for each in topic.partitions:
            # A view would keep the records of all partitions in memory.
            each.records = bytes(each.records or b"")
            yield topic.topic or topic.topic_id, each.partition_index, each


def _produce(questions: Questions, ids: Mapping[str, TopicId]) -> Message:
    topics = [
        produce.TopicProduceData(
            name=topic,
            topic_id=ids[topic],
            partition_data=[
                produce.PartitionProduceData(index=index, records=batch) for index, batch in asked
            ],
        )
        for topic, asked in questions.items()
    ]
    return produce.ProduceRequest(acks=-1, timeout_ms=PRODUCE_MS, topic_data=topics)


def _produced(response: produce.ProduceResponse) -> Answers:
    for topic in response.responses:
        for each in topic.partition_responses:
            yield topic.name or topic.topic_id, each.index, each


def _list(questions: Questions, isolation_level: int) -> Message:
    topics = [
        list_offsets.ListOffsetsTopic(
            name=topic,
            partitions=[
                list_offsets.ListOffsetsPartition(partition_index=index, timestamp=timestamp)
                for index, timestamp in asked
            ],
        )
        for topic, asked in questions.items()
    ]
    return list_offsets.ListOffsetsRequest(
        replica_id=CONSUMER, isolation_level=isolation_level, topics=topics
    )


def _save(questions: Questions, _ids: Mapping[str, TopicId]) -> Message:
    topics = [
        offset_commit.OffsetCommitRequestTopic(
            name=topic,
            partitions=[
                offset_commit.OffsetCommitRequestPartition(
                    partition_index=index, committed_offset=offset, committed_metadata=text
                )
                for index, (offset, text) in asked
            ],
        )
        for topic, asked in questions.items()
    ]
    return offset_commit.OffsetCommitRequest(group_id=GROUP, topics=topics)


def _load(questions: Questions, _ids: Mapping[str, TopicId]) -> Message:
    topics = [
        offset_fetch.OffsetFetchRequestTopic(
            name=topic, partition_indexes=[index for index, _ in asked]
        )
        for topic, asked in questions.items()
    ]
    return offset_fetch.OffsetFetchRequest(group_id=GROUP, topics=topics)


def _of_topics(response: Any) -> Answers:
    for topic in response.topics:
        for each in topic.partitions:
            yield topic.name, each.partition_index, each


_READ: Final = "read the topic"
_COMMIT: Final = f"read the topic as the group {GROUP}, in which the copy saves its progress"

FETCH: Final = Kind(_READ, 13, _fetch, _fetched, REQUEST_BYTES // FETCH_BYTES, has_records=True)
FETCH_UNCOMMITTED: Final = replace(FETCH, build=lambda questions, ids: _fetch(questions, ids, 0))
FETCHES: Final = (FETCH, FETCH_UNCOMMITTED)
PRODUCE: Final = Kind("write to the topic", 13, _produce, _produced, has_records=True)
LIST: Final = Kind(_READ, 7, lambda questions, _: _list(questions, 0), _of_topics)
LIST_COMMITTED: Final = Kind(_READ, 7, lambda questions, _: _list(questions, 1), _of_topics)
SAVE: Final = Kind(_COMMIT, 8, _save, _of_topics, 200, is_for_coordinator=True)
LOAD: Final = Kind(_COMMIT, 7, _load, _of_topics, is_for_coordinator=True)


def by_partition(
    kind: Kind, response: Message, names: Mapping[str | bytes, str]
) -> dict[TopicPartition, Any]:
    """The answers in a response. `names` has the name of each topic by its id."""
    return {
        TopicPartition(names.get(topic) or str(topic), index): answer
        for topic, index, answer in kind.answers(response)
    }
