"""A topic of a `Cluster`: writes records and reads them back, as a test needs it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final, Protocol

from kcluster.basics import clock
from kcluster.basics.forks import ProcessBound
from kcluster.basics.model import TopicPartition, pluralize
from kcluster.client_core.consumer_types import ConsumerRecord, OffsetSpec, OffsetSpecType
from kcluster.cluster.connections import PATIENCE
from kcluster.cluster.process_lookup import find_partition
from kcluster.wire.records.batches import Header

if TYPE_CHECKING:
    from kcluster.client.consumer import Consumer
    from kcluster.client.producer import Producer
    from kcluster.client_core.deliveries import Delivery
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.metadata.records import PartitionChanged

POLL_MS: Final = 100
RECORDS_S: Final = 10.0
SHOWN_MAX: Final = 5
"""How many records the error of `records` shows."""


class ClusterOfTopic(Protocol):
    """The methods of `Cluster` that a `Topic` needs."""

    @property
    def own_producer(self) -> Producer: ...

    def consumer(self, topics: str | Iterable[str] = (), **settings: Any) -> Consumer: ...

    def image(self) -> ClusterImage: ...

    def broker_sessions_left_s(self) -> dict[int, float]: ...

    def timeout_error(self, what: str, timeout: float) -> Exception: ...


class Topic(ProcessBound):
    """A topic to which a test writes records, and from which it reads them. `Cluster.topic` creates
    it."""

    def __init__(self, cluster: ClusterOfTopic, name: str, partitions: int) -> None:
        self._cluster = cluster
        self.name = name
        self.partitions = partitions

    def __repr__(self) -> str:
        return f"Topic({self.name!r}, partitions={self.partitions})"

    def send(
        self,
        value: bytes | str | None,
        key: bytes | str | None = None,
        headers: Sequence[Header] = (),
        *,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        timeout: float = 30.0,
    ) -> Delivery:
        """Write one record, and return when all in-sync replicas have it. `timeout` is in seconds.

        Raises ApiError when it is not acknowledged."""
        producer = self._cluster.own_producer
        delivery = producer.send(
            self.name, value, key, headers, partition=partition, timestamp_ms=timestamp_ms
        )
        return producer.wait(delivery, timeout)

    def records(
        self, count: int | None = None, timeout: float | None = None
    ) -> list[ConsumerRecord]:
        """Return all records of the topic, in the order of their timestamps.

        With `count`, this waits until there are at least `count` records, and raises ClusterTimeout
        after `timeout` seconds. Without it, the result has what consumers can read now. The default
        is 10 s, plus the rest of the session of a broker that was killed silently."""
        if timeout is None:
            timeout = RECORDS_S + max(self._cluster.broker_sessions_left_s().values(), default=0)
        deadline = clock.monotonic() + timeout
        records: list[ConsumerRecord] = []
        with self._cluster.consumer(timeouts=PATIENCE) as consumer:
            consumer.assign(self.name, None, OffsetSpec(OffsetSpecType.START))
            while not consumer.is_at_end or len(records) < (count or 0):
                records += consumer.poll(POLL_MS, stops_at_end=len(records) >= (count or 0))
                if clock.monotonic() > deadline:
                    raise self._too_few_records_error(records, count, timeout)
        return sorted(records, key=lambda record: (record.timestamp, record.tp, record.offset))

    def _too_few_records_error(
        self, records: list[ConsumerRecord], count: int | None, timeout: float
    ) -> Exception:
        what = f"topic {self.name} has {pluralize(len(records), 'record')}, not {count}"
        if len(records) >= (count or 0):
            what = f"topic {self.name} was not read to its end"
        elif records:
            what += f"; the last are {[record.value for record in records[-SHOWN_MAX:]]}"
        return self._cluster.timeout_error(what, timeout)

    def partition(self, number: int) -> Partition:
        """Return the partition with this number."""
        return Partition(self._cluster, TopicPartition(self.name, number))

    @property
    def leader(self) -> int:
        """The id of the broker that leads partition 0; -1 when there is none."""
        return self.partition(0).leader

    @property
    def isr(self) -> list[int]:
        """The ids of the brokers with an in-sync replica of partition 0, sorted."""
        return self.partition(0).isr


class Partition:
    """One partition of a topic. Its state is read from the cluster at each access."""

    def __init__(self, cluster: ClusterOfTopic, tp: TopicPartition) -> None:
        self._cluster = cluster
        self.tp = tp

    def __repr__(self) -> str:
        return f"Partition({self.tp})"

    @property
    def leader(self) -> int:
        """The id of the broker that leads the partition; -1 when there is none."""
        return self._state.leader

    @property
    def isr(self) -> list[int]:
        """The ids of the brokers with an in-sync replica, sorted."""
        return sorted(self._state.isr)

    @property
    def replicas(self) -> list[int]:
        """The ids of all brokers that have a replica, the preferred leader first."""
        return list(self._state.replicas)

    @property
    def _state(self) -> PartitionChanged:
        _, state = find_partition(self.tp, self._cluster.image())
        return state
