"""The subscriptions and assignments that the members of a classic consumer group exchange.

    JoinGroup  metadata     INT16 version | ConsumerProtocolSubscription     from member to leader
    SyncGroup  assignment   INT16 version | ConsumerProtocolAssignment       from leader to member

The group coordinator forwards these bytes without decoding them. Later versions only append fields,
so an unknown version is decoded like the highest known one. An empty assignment may have no bytes.

Sources: Kafka's definitions of both messages; KIP-429 (owned partitions), KIP-792 (generation),
KIP-881 (rack).
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Annotated, Any, ClassVar, Final

from kcluster.basics.partitions import TopicPartition, partitions_by_topic
from kcluster.errors import RemoteProtocolError
from kcluster.wire.codec.fields import Message, Struct, valid_versions
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.codec.types import Bytes, Int32, String, versions

PROTOCOL_TYPE: Final = "consumer"
"""The protocol type of groups whose members use this format."""

VERSION: Final = 3
"""The version that is written, the same as by Java's consumer."""

_PREFIX: Final = struct.Struct(">h")


class ConsumerProtocolSubscription(Message):
    KIND = "request"
    VERSIONS: ClassVar[str] = "0-3"

    class TopicPartition(Struct):
        topic: Annotated[String, versions("1+")] = ""
        partitions: Annotated[list[Int32], versions("1+")] = []

    topics: Annotated[list[String], versions("0+")] = []
    user_data: Annotated[Bytes | None, versions("0+", nullable="0+")] = None
    owned_partitions: Annotated[
        list[ConsumerProtocolSubscription.TopicPartition], versions("1+")
    ] = []
    generation_id: Annotated[Int32, versions("2+")] = -1
    """The generation in which the member had `owned_partitions`."""
    rack_id: Annotated[String | None, versions("3+", nullable="3+")] = None


class ConsumerProtocolAssignment(Message):
    KIND = "request"
    VERSIONS: ClassVar[str] = "0-3"

    class TopicPartition(Struct):
        topic: Annotated[String, versions("0+")] = ""
        partitions: Annotated[list[Int32], versions("0+")] = []

    assigned_partitions: Annotated[
        list[ConsumerProtocolAssignment.TopicPartition], versions("0+")
    ] = []
    user_data: Annotated[Bytes | None, versions("0+", nullable="0+")] = None


class Subscription(Struct):
    """The topics to which a member subscribes, and the partitions that it had in `generation`."""

    topics: list[str]
    owned: list[TopicPartition]
    generation: int = -1
    user_data: bytes | None = None
    """Data that the member's assignor sends to the assignor of the group's leader."""
    rack_id: str | None = None
    """The member's `client.rack`. An empty one, which some clients send, is decoded as None."""


def encode_subscription(subscription: Subscription) -> bytes:
    message = ConsumerProtocolSubscription(
        topics=subscription.topics,
        user_data=subscription.user_data,
        owned_partitions=[
            ConsumerProtocolSubscription.TopicPartition(topic=topic, partitions=partitions)
            for topic, partitions in partitions_by_topic(subscription.owned).items()
        ],
        generation_id=subscription.generation,
        rack_id=subscription.rack_id,
    )
    return _PREFIX.pack(VERSION) + encode(message, VERSION)


def decode_subscription(data: bytes) -> Subscription:
    """Decode the subscription in a member's JoinGroup metadata. Raise RemoteProtocolError if it is
    malformed."""
    message = _decode_versioned(ConsumerProtocolSubscription, data)
    return Subscription(
        topics=message.topics,
        owned=_flatten_partitions(message.owned_partitions),
        generation=message.generation_id,
        user_data=message.user_data,
        rack_id=message.rack_id or None,
    )


def subscribed_topics(data: bytes) -> list[str]:
    """The topics of a subscription. Raises RemoteProtocolError.

    Some clients name a version whose fields they do not write. So every version is read as version
    0, as by Kafka's coordinator (`ClassicGroup.computeSubscribedTopics`)."""
    as_version_0 = _PREFIX.pack(0) + data[_PREFIX.size :]
    return _decode_versioned(ConsumerProtocolSubscription, as_version_0).topics


def encode_assignment(partitions: Iterable[TopicPartition]) -> bytes:
    message = ConsumerProtocolAssignment(
        assigned_partitions=[
            ConsumerProtocolAssignment.TopicPartition(topic=topic, partitions=indexes)
            for topic, indexes in partitions_by_topic(partitions).items()
        ]
    )
    return _PREFIX.pack(VERSION) + encode(message, VERSION)


def decode_assignment(data: bytes) -> list[TopicPartition]:
    """Decode the partitions in a member's SyncGroup assignment. Raise RemoteProtocolError if it is
    malformed."""
    if not data:
        return []
    message = _decode_versioned(ConsumerProtocolAssignment, data)
    return _flatten_partitions(message.assigned_partitions)


def _flatten_partitions(topics: Iterable[Any]) -> list[TopicPartition]:
    """Return all partitions in the topics of a subscription or an assignment."""
    return [TopicPartition(item.topic, index) for item in topics for index in item.partitions]


def user_data_of(assignment: bytes) -> bytes:
    """The data that a client's assignor has added to an assignment. Raises RemoteProtocolError."""
    if not assignment:
        return b""
    return _decode_versioned(ConsumerProtocolAssignment, assignment).user_data or b""


def _decode_versioned[M: Message](cls: type[M], data: bytes) -> M:
    if len(data) < _PREFIX.size:
        raise RemoteProtocolError(f"{cls.__name__} of {len(data)} bytes")
    [version] = _PREFIX.unpack_from(data)
    if version < 0:
        raise RemoteProtocolError(f"{cls.__name__} has no version {version}")
    return decode(cls, data, min(version, valid_versions(cls).high), _PREFIX.size)
