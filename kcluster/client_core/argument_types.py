"""The types of the arguments that name a topic, a partition, a group or a broker, and of records.

A public method accepts a name or an id, and also each object that kcluster returns for the same
thing. Such a class has the one property of a protocol below. `client/argument_checks.py` replaces
the object with the value of that property before the method runs.

An argument that a release has declared as `str` has a type such as `Literal["a", "b"] | str`.
Editors offer the values, and type checkers still accept a variable of the type `str`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, Literal, Protocol, TypeAlias

from kcluster.basics.partitions import READ_COMMITTED, TopicPartition
from kcluster.client_core.offset_spec import OffsetSpec
from kcluster.errors import ArgumentError, InvalidInput

ISOLATION_LEVELS: Final = {"read_uncommitted": 0, "read_committed": READ_COMMITTED}
"""Kafka's numbers, by the names of its setting `isolation.level`."""


# The operations of Admin use these three names. `tests.programs.generate` gives their methods the
# wider types below.
TopicName: TypeAlias = str
GroupId: TypeAlias = str
BrokerId: TypeAlias = int


class TopicObject(Protocol):
    @property
    def _topic_name(self) -> str: ...


class PartitionObject(Protocol):
    @property
    def _topic_partition(self) -> TopicPartition: ...


class GroupObject(Protocol):
    @property
    def _group_id(self) -> str: ...


class BrokerObject(Protocol):
    @property
    def _broker_id(self) -> int: ...


class ByPartition[Value](Protocol):
    """A dict whose keys are partitions. Unlike `Mapping`, it lets the keys have any such type."""

    def items(self) -> Iterable[tuple[PartitionLike, Value]]: ...


TopicLike: TypeAlias = str | TopicObject
"""The name of a topic, or a topic that a method has returned."""
PartitionLike: TypeAlias = TopicPartition | tuple[str, int] | PartitionObject
"""A `TopicPartition`, a pair such as `("orders", 0)`, or a partition that a method has returned."""
GroupLike: TypeAlias = str | GroupObject
"""The id of a group, or a group that a method has returned."""
BrokerLike: TypeAlias = int | BrokerObject
"""The id of a broker, or a broker that a method has returned."""

Topics: TypeAlias = TopicLike | Iterable[TopicLike]
"""One `TopicLike`, or several."""
Partitions: TypeAlias = PartitionLike | Iterable[PartitionLike]
"""One `PartitionLike`, or several."""
Groups: TypeAlias = GroupLike | Iterable[GroupLike]
"""One `GroupLike`, or several."""
Brokers: TypeAlias = BrokerLike | Iterable[BrokerLike]
"""One `BrokerLike`, or several."""

ResourceName: TypeAlias = TopicLike | BrokerLike | GroupLike
"""A topic, a broker or a group that has configs. Another argument says which kind it is."""
Position: TypeAlias = OffsetSpec | Literal["start", "end"] | int
"""A position in a partition. A number is an offset."""
IsolationLevel: TypeAlias = Literal["read_uncommitted", "read_committed"] | str
"""With "read_committed", a consumer gets no records of aborted or open transactions."""
Configs: TypeAlias = Mapping[str, str | float | bool]
"""Configs by Kafka's names, such as `{"retention.ms": 1000}`."""
KeyOrValue: TypeAlias = bytes | bytearray | memoryview | str | Mapping[str, Any] | list[Any] | None
"""Text is written as UTF-8, and a dict or a list as compact JSON."""
Headers: TypeAlias = (
    Sequence[tuple[str, bytes | str | None]] | Mapping[str, bytes | str | None] | None
)
"""The headers of a record, as pairs or a dict. None means no headers. Text is written as UTF-8."""


def partition_number(topic: str, partition: int | PartitionLike) -> int:
    """Return the number of a partition that is given beside its topic, after the checks of the
    arguments. Raises ArgumentError for a partition of another topic."""
    if isinstance(partition, int):
        return partition
    assert isinstance(partition, TopicPartition)
    if partition.topic != topic:
        raise ArgumentError(f"{partition} is not a partition of topic {topic}")
    return partition.partition


def resource_name(resource: ResourceName, kind: str) -> str:
    """Return the name by which Kafka knows the configs of a topic, a broker or a group.

    Raises ArgumentError for an object of another kind, whose name may be that of something else."""
    if isinstance(resource, str):
        return resource
    if isinstance(resource, int) and kind == "broker":
        return str(resource)
    name = getattr(resource, "_topic_name" if kind == "topic" else f"_{kind}_id", None)
    if name is None:
        raise ArgumentError(f"name must be str or a {kind}, not {resource!r}", "", "kind=...")
    return str(name)


def isolation_level_code(name: str) -> int:
    """Return Kafka's number for this isolation level. Raises UsageError for an unknown name."""
    if name not in ISOLATION_LEVELS:
        raise InvalidInput(
            f"isolation_level cannot be {name!r}",
            f"it must be {' or '.join(ISOLATION_LEVELS)}",
            'isolation_level="read_committed"',
        )
    return ISOLATION_LEVELS[name]
