"""The cluster's metadata in memory, built by replaying metadata records.

    records --replay--> ClusterImage --records()--> the shortest list that gives the same image

The controller and the brokers use the same class. Only `replay` changes an image. `ImageDelta` also
replays records, and notes what they have changed (Kafka's image and delta, KIP-500).
"""

from __future__ import annotations

from typing import Any

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import LogHistory, TopicPartition
from kcluster.core.cluster_clock import REAL_TIME
from kcluster.core.metadata import records as r
from kcluster.core.metadata.acls import Acls
from kcluster.core.metadata.credentials import ScramCredential, ScramMechanism
from kcluster.core.metadata.quotas import Entity
from kcluster.core.metadata.response_cache import ResponseCache


class BrokerImage(msgspec.Struct):
    id: int
    broker_epoch: int
    incarnation: int
    host: str
    port: int
    endpoint: str
    rack: str | None
    is_fenced: bool = True
    is_shutting_down: bool = False


class TopicImage(msgspec.Struct):
    name: str
    id: bytes
    partitions: dict[int, r.PartitionChanged] = msgspec.field(default_factory=dict)
    """The state of each partition by its index; the indexes are 0 to n-1."""
    group_placement: r.GroupHashScheme = r.GroupHashScheme.MASKED_HASH


TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
BROKER_LOGGER_RESOURCE = 8
CLIENT_METRICS_RESOURCE = 16
GROUP_RESOURCE = 32
"""Kafka's types of resources with configs (`ConfigResource.Type`). kcluster has no configs for
broker loggers and client metrics."""


class ClusterImage:
    """The state of the cluster at one offset of the metadata log."""

    def __init__(self) -> None:
        self.cluster_id = ""
        self.brokers: dict[int, BrokerImage] = {}
        self.topics: dict[str, TopicImage] = {}
        self.topic_names: dict[bytes, str] = {}
        self.deleted_topic_ids: dict[bytes, None] = {}
        """The ids of the last `LIMITS.deleted_topics` deleted topics, oldest first. A broker that
        was down learns from them which of its replicas it may delete (INV-17)."""
        self.partition_count = 0
        """Number of partitions of all topics."""
        self.configs: dict[tuple[int, str], dict[str, str]] = {}
        """Configs that differ from the default, by (resource type, resource name)."""
        self.quotas: dict[Entity, dict[str, float]] = {}
        """{entity: {quota name: value}}."""
        self.credentials: dict[str, dict[ScramMechanism, ScramCredential]] = {}
        """The SCRAM credentials by user. A user without credentials has no entry."""
        self.acls = Acls()
        self.features: dict[str, int] = {}
        self.next_producer_id = 0
        self.fenced_producer_ids_end = 0
        """Transactional producers with a lower id are fenced (`ProducersFenced`)."""
        self.restored_ms = -1
        """When a snapshot was last restored, by the cluster's clock; -1 if none was."""
        self.clock = REAL_TIME
        self.responses: dict[int, ResponseCache] = {}
        """The responses to forwarded requests that have changed the metadata, by broker id. Only
        the controller needs them, so brokers have none."""
        self.next_offset = 0
        """Exclusive end of the replayed records. The caller of `replay` sets it."""

    def __repr__(self) -> str:
        return f"<ClusterImage: brokers {sorted(self.brokers)}, topics {sorted(self.topics)}>"

    @property
    def history(self) -> LogHistory:
        # Each restore fences all producers, and nothing else does (`restore.py`).
        return LogHistory(self.cluster_id, last_restore=self.fenced_producer_ids_end)

    def is_other_history(self, history: LogHistory | None) -> bool:
        """Whether a log is known to be from another cluster, or from before the last restore."""
        return history not in (None, self.history)

    def partition(self, tp: TopicPartition) -> r.PartitionChanged | None:
        topic = self.topics.get(tp.topic)
        return topic.partitions.get(tp.partition) if topic is not None else None

    def topic_by_id(self, topic_id: bytes) -> TopicImage | None:
        name = self.topic_names.get(topic_id)
        return self.topics[name] if name is not None else None

    def is_alive(self, broker_id: int) -> bool:
        """Whether the broker is registered and not fenced."""
        broker = self.brokers.get(broker_id)
        return broker is not None and not broker.is_fenced

    def alive_brokers(self) -> list[BrokerImage]:
        return [broker for _, broker in sorted(self.brokers.items()) if not broker.is_fenced]

    def config_overrides(self, resource: int, name: str) -> dict[str, str]:
        return self.configs.get((resource, name), {})

    def replay(self, record: r.Record) -> None:
        """Apply one record. A record about something that does not exist, or that exists already,
        changes no broker or topic, so every log can be replayed."""
        match record:
            case r.PartitionChanged():
                topic = self.topic_by_id(record.topic_id)
                if topic is not None:
                    self.partition_count += record.partition not in topic.partitions
                    topic.partitions[record.partition] = record
            case r.BrokerRegistered():
                self.brokers[record.broker_id] = BrokerImage(
                    id=record.broker_id,
                    broker_epoch=record.broker_epoch,
                    incarnation=record.incarnation,
                    host=record.host,
                    port=record.port,
                    endpoint=record.endpoint,
                    rack=record.rack,
                )
            case r.BrokerFenced() | r.BrokerUnfenced() | r.BrokerShuttingDown():
                broker = self.brokers.get(record.broker_id)
                if broker is not None and broker.broker_epoch == record.broker_epoch:
                    if isinstance(record, r.BrokerShuttingDown):
                        broker.is_shutting_down = True
                    else:
                        broker.is_fenced = isinstance(record, r.BrokerFenced)
            case r.BrokerUnregistered():
                broker = self.brokers.get(record.broker_id)
                if broker is not None and broker.broker_epoch == record.broker_epoch:
                    del self.brokers[record.broker_id]
            case r.TopicCreated():
                if record.topic in self.topics or record.topic_id in self.topic_names:
                    return
                self.topics[record.topic] = TopicImage(
                    record.topic, record.topic_id, group_placement=record.group_placement
                )
                self.topic_names[record.topic_id] = record.topic
            case r.TopicDeleted():
                self.deleted_topic_ids[record.topic_id] = None
                if len(self.deleted_topic_ids) > LIMITS.deleted_topics:
                    del self.deleted_topic_ids[next(iter(self.deleted_topic_ids))]
                name = self.topic_names.pop(record.topic_id, None)
                if name is not None:
                    self.partition_count -= len(self.topics.pop(name).partitions)
                    self.configs.pop((TOPIC_RESOURCE, name), None)
            case r.ConfigChanged():
                resource = record.resource, record.name
                _set_or_delete(self.configs, resource, record.key, record.value)
            case r.QuotaChanged():
                _set_or_delete(self.quotas, record.entity, record.key, record.value)
            case r.ScramCredentialChanged():
                _set_or_delete(self.credentials, record.user, record.mechanism, record.credential)
            case r.AclCreated():
                self.acls.add(record.acl)
            case r.AclDeleted():
                self.acls.remove(record.acl)
            case r.ClusterCreated():
                self.cluster_id = record.cluster_id
            case r.ProducerIdsAllocated():
                self.next_producer_id = record.next_producer_id
            case r.ProducersFenced():
                self.fenced_producer_ids_end = record.end_producer_id
                self.restored_ms = record.restored_ms
            case r.ClockAdvanced():
                self.clock = self.clock.with_jump(record.at_ms, record.by_ms)
            case r.FeatureChanged():
                # Level 0 is kept too: without an entry, a feature has its default level.
                self.features[record.name] = record.level
            case r.RequestAnswered():
                responses = self.responses.setdefault(record.broker_id, ResponseCache())
                responses.add_response(
                    record.incarnation, record.number, record.first_open, record.response
                )

    def response_records(self) -> list[r.Record]:
        """Return the records that restore `responses` when they are replayed in this order."""
        return [
            r.RequestAnswered(
                broker_id, kept_responses.incarnation, number, kept_responses.first_open, response
            )
            for broker_id, kept_responses in sorted(self.responses.items())
            for number, response in sorted(kept_responses.responses.items())
        ]

    def records(self) -> list[r.Record]:
        """Return the records that restore this image, except `responses`, in replay order."""
        out: list[r.Record] = [r.ClusterCreated(self.cluster_id)] if self.cluster_id else []
        out += [r.FeatureChanged(name, level) for name, level in sorted(self.features.items())]
        for id, broker in sorted(self.brokers.items()):
            location = broker.host, broker.port, broker.endpoint, broker.rack
            out.append(r.BrokerRegistered(id, broker.broker_epoch, broker.incarnation, *location))
            if not broker.is_fenced:
                out.append(r.BrokerUnfenced(broker.id, broker.broker_epoch))
            if broker.is_shutting_down:
                out.append(r.BrokerShuttingDown(broker.id, broker.broker_epoch))
        out += [r.TopicDeleted(topic_id) for topic_id in self.deleted_topic_ids]
        for name, topic in sorted(self.topics.items()):
            out.append(r.TopicCreated(name, topic.id, topic.group_placement))
            out += [state for _, state in sorted(topic.partitions.items())]
        for (resource, name), overrides in sorted(self.configs.items()):
            out += [r.ConfigChanged(resource, name, k, v) for k, v in sorted(overrides.items())]
        for entity, quotas in sorted(self.quotas.items(), key=_entity_sort_key):
            out += [r.QuotaChanged(entity, key, value) for key, value in sorted(quotas.items())]
        for user, credentials in sorted(self.credentials.items()):
            out += [r.ScramCredentialChanged(user, *item) for item in sorted(credentials.items())]
        out += [r.AclCreated(acl) for acl in sorted(self.acls)]
        if self.next_producer_id:
            out.append(r.ProducerIdsAllocated(self.next_producer_id))
        if self.fenced_producer_ids_end:
            out.append(r.ProducersFenced(self.fenced_producer_ids_end, self.restored_ms))
        out += [r.ClockAdvanced(*jump) for jump in self.clock.jumps]
        return out


def _set_or_delete[K, V](
    tables: dict[Any, dict[K, V]], owner: object, key: K, value: V | None
) -> None:
    """Set a value in the table of `owner`. None deletes the value, and then an empty table."""
    table = tables.setdefault(owner, {})
    if value is None:
        table.pop(key, None)
    else:
        table[key] = value
    if not table:
        del tables[owner]


def _entity_sort_key(quotas: tuple[Entity, dict[str, float]]) -> list[tuple[str, bool, str]]:
    return [(kind, name is None, name or "") for kind, name in quotas[0]]


class ImageDelta(msgspec.Struct):
    """What a batch of records has changed in an image: names and ids, without values."""

    brokers: set[int] = msgspec.field(default_factory=set)
    partitions: set[tuple[bytes, int]] = msgspec.field(default_factory=set)
    topics_deleted: list[tuple[str, bytes]] = msgspec.field(default_factory=list)
    configs: set[tuple[int, str]] = msgspec.field(default_factory=set)
    quotas: bool = False
    """Whether any quota has changed."""
    acls: bool = False
    """Whether any ACL has changed."""

    def replay(self, image: ClusterImage, records: list[r.Record]) -> None:
        for record in records:
            match record:
                case r.RequestAnswered():
                    continue  # for the controller only
                case r.PartitionChanged():
                    self.partitions.add((record.topic_id, record.partition))
                case r.TopicDeleted():
                    name = image.topic_names.get(record.topic_id)
                    if name is not None:
                        self.topics_deleted.append((name, record.topic_id))
                case r.ConfigChanged():
                    self.configs.add((record.resource, record.name))
                case r.QuotaChanged():
                    self.quotas = True
                case r.AclCreated() | r.AclDeleted():
                    self.acls = True
                case (
                    r.BrokerRegistered()
                    | r.BrokerFenced()
                    | r.BrokerUnfenced()
                    | r.BrokerShuttingDown()
                    | r.BrokerUnregistered()
                ):
                    self.brokers.add(record.broker_id)
                case _:
                    pass
            image.replay(record)


def broker_id_of_resource(name: str) -> int | None:
    """Return the broker id in the name of a config resource, or None if the name is not a number of
    at most ten digits, as an INT32 is."""
    if name.isascii() and name.isdecimal() and len(name) <= 10:
        return int(name)
    return None
