"""The records of the metadata log. Every change of the cluster's metadata is one of them.

A record is stored as MessagePack, tagged with the name of its class. New fields may be added with
defaults; other changes would make existing logs unreadable. The records follow KRaft's (KIP-500,
KIP-631, KIP-966), and fields with the same name have the same meaning.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from enum import IntEnum

import msgspec

from kcluster.core.metadata.credentials import ScramCredential, ScramMechanism
from kcluster.wire.acl import Acl


class ClusterCreated(msgspec.Struct, frozen=True, tag=True):
    """The first record of the log. `cluster_id` has 22 characters of base64. When a cluster is
    copied, another such record gives the copy its own id."""

    cluster_id: str


class BrokerRegistered(msgspec.Struct, frozen=True, tag=True):
    """A new incarnation of a broker has registered. It is fenced until `BrokerUnfenced`. The broker
    epoch is the offset of this record."""

    broker_id: int
    broker_epoch: int
    incarnation: int
    host: str
    port: int
    endpoint: str
    rack: str | None = None


class BrokerFenced(msgspec.Struct, frozen=True, tag=True):
    """Records that a broker was fenced. A fenced broker leads no partition. It is in no ISR,
    except in one that waits for its first leader since the start of the cluster."""

    broker_id: int
    broker_epoch: int


class BrokerUnfenced(msgspec.Struct, frozen=True, tag=True):
    broker_id: int
    broker_epoch: int


class BrokerShuttingDown(msgspec.Struct, frozen=True, tag=True):
    """The broker has begun a controlled shutdown: its partitions get other leaders. It remains in
    service until it is fenced."""

    broker_id: int
    broker_epoch: int


class BrokerUnregistered(msgspec.Struct, frozen=True, tag=True):
    """The broker is removed from the metadata. It was fenced and had no replicas. It registers
    again if it is started again."""

    broker_id: int
    broker_epoch: int


class GroupHashScheme(IntEnum):
    """How the partition of an id is computed from the hash of the id.

    The id is a group id in `__consumer_offsets`, or a transactional id in `__transaction_state`."""

    MASKED_HASH = 0
    """The hash without its sign bit. This applies to topics whose record has no such field."""
    ABSOLUTE_HASH = 1
    """The absolute value of the hash, as in Apache Kafka."""


class TopicCreated(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    topic: str
    topic_id: bytes
    group_placement: GroupHashScheme = GroupHashScheme.MASKED_HASH
    """Used only for the topics of coordinators. It never changes while the topic exists."""


class TopicDeleted(msgspec.Struct, frozen=True, tag=True):
    """The topic is deleted with its partitions and configs. Its id is never used again."""

    topic_id: bytes


class IncompleteEpochs(msgspec.Struct, frozen=True, kw_only=True):
    """The leader epochs whose leaders lacked committed records, from `first_epoch` to `last_epoch`
    (inclusive). A log that ends in one of them lacks these records too, whatever its length."""

    first_epoch: int
    last_epoch: int
    """The epoch in which the leader was deposed."""
    missing_offset: int
    """The offset of the first committed record that the leaders lacked."""
    kept_by: int
    """The follower that had the records, and reported the leader."""


class UncleanElection(msgspec.Struct, frozen=True, kw_only=True):
    """An election of a leader that may lack committed records, for example after a power loss.

    The fields tell the records and producers from before the election from later ones."""

    leader_epoch: int
    """The epoch of the elected leader."""
    next_producer_id: int
    """The first producer id that the controller had not given to a broker yet."""


class PartitionChanged(msgspec.Struct, frozen=True, tag=True):
    """The whole state of a partition. The last such record of a partition applies.

    Invariants: `isr` and `elr` are disjoint subsets of `replicas`. `leader` is in `isr`, or it is
    -1, and then `isr` may be empty. `leader_epoch` rises with every new leader, `partition_epoch`
    with every change.
    """

    topic_id: bytes
    partition: int
    replicas: list[int]
    """The assignment; the first replica is the preferred leader. During a reassignment, the target
    replicas come first, then those in `removing`."""
    isr: list[int]
    leader: int
    leader_epoch: int
    partition_epoch: int
    elr: list[int] = []
    """Eligible leader replicas (KIP-966): not in sync, but known to have all committed records."""
    last_known_leader: int = -1
    """The last leader; set while the partition has none, and otherwise -1."""
    recovering: bool = False
    """Whether the leader was elected although records may be missing (shown by `status`)."""
    last_known_elr: list[int] = []
    """Replicas that were removed from the ISR or ELR because of a lossy restart (KIP-966), and the
    follower that had a leader deposed. Unclean recovery waits for them. Emptied when the ISR is
    large enough. Disjoint from `isr` and `elr`."""
    adding: list[int] = []
    """Replicas that a running reassignment adds (KIP-455)."""
    removing: list[int] = []
    """Replicas that a running reassignment removes when it completes."""
    incomplete_epochs: IncompleteEpochs | None = None
    """Set when a leader is deposed for lacking committed records (INV-23), until all replicas are
    in sync, so that no log has records of these epochs that the others lack."""
    last_unclean_election: UncleanElection | None = None
    """The last election that may have lost records. It is never cleared, because a transactional
    producer may return at any time (TXN-8, TXN-15)."""

    @property
    def is_reassigning(self) -> bool:
        return bool(self.adding or self.removing)

    @property
    def target(self) -> list[int]:
        """The replicas after the running reassignment; without one, all replicas."""
        return [id for id in self.replicas if id not in self.removing]


class ConfigChanged(msgspec.Struct, frozen=True, tag=True):
    """A config was set, or removed if `value` is None. `resource` is Kafka's type: 2 for a topic, 4
    for a broker, 32 for a group. The broker name "" stands for the default of all brokers."""

    resource: int
    name: str
    key: str
    value: str | None


class QuotaChanged(msgspec.Struct, frozen=True, tag=True):
    """A quota was set, or removed if `value` is None. For `entity` see `quotas.py`."""

    entity: tuple[tuple[str, str | None], ...]
    key: str
    value: float | None


class ScramCredentialChanged(msgspec.Struct, frozen=True, tag=True):
    """A user has got a credential for this mechanism, or has lost it if `credential` is None."""

    user: str
    mechanism: ScramMechanism
    credential: ScramCredential | None


class AclCreated(msgspec.Struct, frozen=True, tag=True):
    acl: Acl


class AclDeleted(msgspec.Struct, frozen=True, tag=True):
    acl: Acl


PRODUCER_ID_BLOCK = 1000
"""Producer ids that one `ProducerIdsAllocated` gives to a broker, as in Kafka."""


class ProducerIdsAllocated(msgspec.Struct, frozen=True, tag=True):
    next_producer_id: int


class ProducersFenced(msgspec.Struct, frozen=True, tag=True):
    """The cluster was restored from a snapshot. Transactional producers with an id below
    `end_producer_id` began before the restore, and have to be replaced by new ones."""

    end_producer_id: int
    restored_ms: int = -1
    """The time of the restore, by the cluster's clock. Releases before 0.8.0 did not store it."""


class ClockAdvanced(msgspec.Struct, frozen=True, tag=True):
    """The cluster's clock was moved forward. `at_ms` is the real time at which that was done."""

    at_ms: int
    by_ms: int


class FeatureChanged(msgspec.Struct, frozen=True, tag=True):
    """The level of a feature was changed. Level 0 means that it is not used any more."""

    name: str
    level: int


class RequestAnswered(msgspec.Struct, frozen=True, tag=True):
    """The response to a forwarded request that has changed the metadata. It is the last record of
    the decision. `response_cache.py` says what it is for, and what the fields mean."""

    broker_id: int
    incarnation: int
    number: int
    first_open: int
    response: bytes


Record = (
    ClusterCreated
    | BrokerRegistered
    | BrokerFenced
    | BrokerUnfenced
    | BrokerShuttingDown
    | BrokerUnregistered
    | TopicCreated
    | TopicDeleted
    | PartitionChanged
    | ConfigChanged
    | QuotaChanged
    | ScramCredentialChanged
    | AclCreated
    | AclDeleted
    | ProducerIdsAllocated
    | ProducersFenced
    | ClockAdvanced
    | FeatureChanged
    | RequestAnswered
)

_encoder = msgspec.msgpack.Encoder()
_record_decoder: msgspec.msgpack.Decoder[Record] = msgspec.msgpack.Decoder(Record)
_records_decoder: msgspec.msgpack.Decoder[list[Record]] = msgspec.msgpack.Decoder(list[Record])


def encode(record: Record) -> bytes:
    return _encoder.encode(record)


def decode(value: bytes | memoryview) -> Record:
    """Decode one metadata record. Raises msgspec.DecodeError if `value` is not one."""
    return _decode_checked(_record_decoder, value)


def encode_all(records: list[Record]) -> bytes:
    """Encode the payload of `Registered`, `MetadataDelta` and `Image` messages."""
    return _encoder.encode(records)


def decode_all(payload: bytes | bytearray | memoryview) -> list[Record]:
    """Decode a list of metadata records. Raises msgspec.DecodeError if `payload` is not one."""
    return _decode_checked(_records_decoder, payload)


def _decode_checked[T](
    decoder: msgspec.msgpack.Decoder[T], data: bytes | bytearray | memoryview
) -> T:
    try:
        return decoder.decode(data)
    except (UnicodeDecodeError, RecursionError) as error:
        # Invalid UTF-8, or too deeply nested values: msgspec does not wrap these two exceptions.
        raise msgspec.DecodeError(str(error)) from None
