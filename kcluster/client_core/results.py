"""The results of the methods of Admin, and the description of a topic to create.

They have no error codes: when the cluster refuses a request, the method raises ApiError.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated
from kcluster.client_core.argument_types import BrokerLike, Configs

SHARE: Final = "share"
"""The type of share groups (KIP-932)."""

STREAMS: Final = "streams"
"""The type of streams groups (KIP-1071)."""

NOT_READY: Final = "NotReady"
"""The state of a streams group whose topics are missing or have the wrong partitions."""

GroupState: TypeAlias = Literal[
    "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady",
    "Stable", "Dead", "Unknown",
]  # fmt: skip
"""Kafka's names for the states of groups. A later Kafka may send a name that is not listed."""

TransactionState: TypeAlias = Literal[
    "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence", "CompleteCommit",
    "CompleteAbort",
]  # fmt: skip
"""Kafka's names for the states of transactions. A later Kafka may send a name that is not
listed."""


class Broker(msgspec.Struct, frozen=True):
    """A running broker, with the address at which clients reach it."""

    id: int
    host: str
    port: int
    rack: str | None = None

    @property
    def _broker_id(self) -> int:
        return self.id


class Cluster(msgspec.Struct, frozen=True):
    """The description of a cluster: its id, the controller id and its running brokers."""

    id: str | None
    controller: int
    """Id of a broker that accepts requests for Kafka's controller; -1 when there is none."""
    brokers: list[Broker]


class Partition(msgspec.Struct, frozen=True):
    """The description of one partition of a topic: its leader and its replicas."""

    index: int
    leader: int
    """Broker id; -1 when the partition has no leader."""
    leader_epoch: int
    replicas: list[int]
    isr: list[int]
    offline: list[int] = []
    topic: str = ""

    @property
    def _topic_partition(self) -> TopicPartition:
        return TopicPartition(self.topic, self.index)

    def __hash__(self) -> int:
        return hash(self._topic_partition)


class EligibleLeaders(msgspec.Struct, frozen=True):
    """The replicas of a partition outside its ISR that may lead, or could before (KIP-966)."""

    elr: list[int]
    last_known_elr: list[int]


class ApiVersions(msgspec.Struct, frozen=True):
    """The versions of one API that a broker offers."""

    key: int
    name: str
    """It is empty if this client does not know the API."""
    offered: range
    usable: range
    """Those of the offered versions that this client knows."""


class Topic(msgspec.Struct, frozen=True):
    """The description of a topic and its partitions."""

    name: str
    id: str
    """The topic id as Kafka prints it: 22 characters."""
    is_internal: bool
    partitions: list[Partition]
    """The partitions, sorted by index."""

    @property
    def replication_factor(self) -> int:
        return max((len(partition.replicas) for partition in self.partitions), default=0)

    @property
    def _topic_name(self) -> str:
        return self.name


@dataclass(frozen=True)
class NewTopic:
    """A topic for `Admin.create_topics`. -1 stands for the cluster's default."""

    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    configs: Configs = field(default_factory=dict)
    """Configs by Kafka's names. A value is text, a number or a bool."""
    assignments: Sequence[Sequence[BrokerLike]] = ()
    """The brokers of each partition, in place of `num_partitions` and `replication_factor`."""

    @property
    def _topic_name(self) -> str:
        return self.name


class CreatedTopic(msgspec.Struct, frozen=True):
    name: str
    partitions: int
    replication_factor: int
    configs: dict[str, str] | None = None
    """With `validate_only`, all configs that the topic would have, if the broker reveals them."""

    @property
    def _topic_name(self) -> str:
        return self.name


class ConfigSynonym(msgspec.Struct, frozen=True):
    """A value for a config at one level (KIP-226). The fields are as in `Config`."""

    name: str
    """It may differ between levels: `log.retention.ms` is the default for `retention.ms`."""
    value: str | None
    source: str


class Config(msgspec.Struct, frozen=True):
    """One config of a topic, a broker or a group, with its value and where that was set."""

    name: str
    value: str | None
    """None when the broker does not reveal it (`is_sensitive`), or there is no value."""
    source: str
    """Where the value was set: `topic`, `group`, `broker`, `brokers` (for all brokers), `start`
    (in a broker's file or options) or `default`."""
    is_read_only: bool
    is_sensitive: bool
    documentation: str | None
    no_effect: str = ""
    """Why a broker of kcluster accepts the config but ignores it; empty if it has an effect."""
    synonyms: list[ConfigSynonym] = []
    """With `with_synonyms`, the values at all levels. The first one takes effect."""


class Offset(msgspec.Struct, frozen=True):
    """The result of looking up an offset in a partition."""

    offset: int
    """The offset, or -1 when no record has the requested timestamp or a later one."""
    timestamp: int
    """Timestamp of the record in ms; -1 for the start or end of the log."""
    leader: int
    """Id of the broker that responded."""


class Election(msgspec.Struct, frozen=True):
    """The result of a leader election in one partition."""

    tp: TopicPartition
    error: str | None
    """Name of Kafka's error code; None when a leader was elected."""
    message: str | None


class PartitionReassignment(msgspec.Struct, frozen=True):
    """A reassignment that is in progress. All fields have broker ids."""

    replicas: list[int]
    """The present replicas, with those that are being added or removed."""
    adding: list[int]
    removing: list[int]


class ReplicaInfo(msgspec.Struct, frozen=True):
    """A replica in a log directory."""

    size_bytes: int
    offset_lag: int
    """How far the log ends before the high watermark that this broker knows."""
    is_future: bool
    """Whether this copy is being written to replace the replica in another directory of the
    broker."""


class LogDir(msgspec.Struct, frozen=True):
    """A log directory of a broker."""

    broker: int
    path: str
    error: str | None
    """Name of Kafka's error code, such as KAFKA_STORAGE_ERROR when the directory is offline."""
    total_bytes: int
    """The size of the volume; -1, like `usable_bytes`, when the broker does not report it."""
    usable_bytes: int
    replicas: dict[TopicPartition, ReplicaInfo]


class ScramCredentialInfo(msgspec.Struct, frozen=True):
    """The SCRAM mechanism and the iteration count of one of a user's credentials. It does not
    contain the password."""

    mechanism: str
    """The name of the mechanism: SCRAM-SHA-256 or SCRAM-SHA-512."""
    iterations: int


class ClientQuota(msgspec.Struct, frozen=True):
    """The quotas of a user, a client id, or a user with a client id."""

    entity: dict[str, str | None]
    """The names by their type, `user` or `client-id`. None stands for the default of the type."""
    quotas: dict[str, float]
    """The limits for each broker by their names, such as `producer_byte_rate`."""


class GroupListing(msgspec.Struct, frozen=True):
    """A group as `Admin.groups` lists it, without its members."""

    group: str
    state: GroupState
    protocol_type: str
    type: str
    """classic, consumer, share, streams, or a type of a later Kafka. It is empty before Kafka 3.8,
    where all groups are classic."""
    coordinator: int
    """The id of the broker that coordinates the group."""

    @property
    def _group_id(self) -> str:
        return self.group


class Tasks(msgspec.Struct, frozen=True):
    """The tasks of a member of a streams group. Each is named as in Kafka Streams, by its
    subtopology and its partition: `0_2`."""

    active: list[str] = []
    standby: list[str] = []
    """These tasks keep a copy of the state of an active task that another process has."""
    warmup: list[str] = []
    """These tasks restore their state before they become active."""


class Subtopology(msgspec.Struct, frozen=True):
    """A part of the topology of a streams group. It has one task for each partition number."""

    id: str
    sources: list[str]
    repartitions: list[str]
    """The repartition topics that it reads. They are internal topics, like the changelogs."""
    changelogs: list[str]

    @property
    def reads(self) -> list[str]:
        """All topics that its tasks read: the source topics and the repartition topics."""
        return self.sources + self.repartitions


class GroupMember(msgspec.Struct, frozen=True):
    """A member of a group, with the partitions that are assigned to it."""

    member: str
    instance_id: str | None
    client_id: str
    host: str
    partitions: list[TopicPartition]
    """Partitions that are assigned to this member now."""
    epoch: int | None = None
    """The member epoch. This field and the following are not set in classic groups."""
    target: list[TopicPartition] = []
    """Partitions that this member will have when the current rebalance has ended."""
    protocol: str = ""
    """The protocol that the member uses: consumer, classic, share or streams."""
    process_id: str | None = None
    """The instance of Kafka Streams that runs this member as a thread.

    This field and the following are set only in streams groups, where `partitions` are the
    partitions of the active tasks."""
    tasks: Tasks | None = None
    target_tasks: Tasks | None = None

    @property
    def is_reconciled(self) -> bool:
        """Whether the member has exactly the partitions and tasks that it is meant to have."""
        return set(self.partitions) == set(self.target) and self.tasks == self.target_tasks


class GroupOffset(msgspec.Struct, frozen=True):
    """The committed offset and the lag of a group in one partition."""

    topic: str
    partition: int
    committed: int | None
    """The next offset to read; None when no offset is committed. In a share group, this is the
    start offset: the offset of the first record that is neither accepted nor archived."""
    log_start: int | None
    """None, like `log_end`, when the topic was deleted, or no leader of the partition responds."""
    log_end: int | None
    """The high watermark. It is also None while a new leader does not know it (KIP-207)."""
    lag: int | None
    """How many records the group can still read; None if `committed` or `log_end` is None."""
    member: str | None
    """Id of the member that the partition is assigned to; in a share group, the id of one of its
    assigned members. This and the following fields are None when no member has the partition."""
    host: str | None
    client_id: str | None
    deleted: int = 0
    """How many records were deleted before the group had read them. They do not count as lag."""

    @property
    def _topic_partition(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class Group(msgspec.Struct, frozen=True):
    """The description of a group: its state, its members and its offsets."""

    group: str
    state: GroupState
    protocol_type: str
    protocol: str
    """The assignor, such as range, cooperative-sticky or uniform."""
    coordinator: int
    """The id of the broker that coordinates the group."""
    members: list[GroupMember]
    partitions: list[GroupOffset] = []
    type: str = "classic"
    """The group protocol: classic, consumer, share, streams, or one of a later Kafka."""
    epoch: int | None = None
    """The group epoch. This field and the next are not set in classic groups."""
    assignment_epoch: int | None = None
    are_members_known: bool = True
    """False for a group that is listed but cannot be described, such as a group of a type that this
    client does not know. `members` is empty then."""
    topology: list[Subtopology] = []
    """The subtopologies of a streams group. Other groups have none."""
    missing_topics: list[str] = []
    """In the state NotReady: the source topics that do not exist, or else the missing internal
    topics."""

    @property
    def is_active(self) -> bool:
        """Whether the group has members."""
        return self.state not in ("Empty", "Dead")

    @property
    def processes(self) -> int:
        """How many instances of Kafka Streams have members in a streams group; otherwise 0."""
        return len({member.process_id for member in self.members if member.process_id})

    @property
    def why_not_ready(self) -> str:
        """Why a streams group in the state NotReady assigns no tasks; empty in other states."""
        if self.state != NOT_READY:
            return ""
        names = join_truncated(self.missing_topics, 3)
        if any(name in part.sources for part in self.topology for name in self.missing_topics):
            return f"source topics are missing: {names}"
        # StreamsGroupDescribe has no status, and no co-partition groups from which to derive a
        # status.
        reason = "its topics are new, or their numbers of partitions do not fit together"
        if names:
            reason = (
                f"the broker has not created {names}, perhaps because joined topics differ in their"
                " numbers of partitions, or an ACL is missing"
            )
        return f"{reason}; the application's log has the broker's reason"

    @property
    def _group_id(self) -> str:
        return self.group


class TransactionListing(msgspec.Struct, frozen=True):
    """A transactional id as its transaction coordinator lists it: its state and producer id."""

    transactional_id: str
    state: TransactionState
    producer_id: int
    coordinator: int
    """The id of the broker that is the transaction coordinator."""


class Transaction(msgspec.Struct, frozen=True):
    """A transactional id, as its transaction coordinator knows it."""

    transactional_id: str
    state: TransactionState
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    """The transaction coordinator aborts a transaction that lasts longer than this."""
    started_ms: int | None
    """Wall time in ms when the open transaction began; None when none is open."""
    coordinator: int
    """The id of the broker that is the transaction coordinator."""
    partitions: list[TopicPartition]
    """The partitions that have no marker of the open transaction yet, sorted."""

    @property
    def is_open(self) -> bool:
        return self.started_ms is not None


class OpenTransaction(msgspec.Struct, frozen=True):
    """A transaction that is open in the log of a partition. Consumers with read_committed read no
    further than `first_offset`."""

    topic: str
    partition: int
    first_offset: int
    """Offset of the first record of the transaction in this partition."""
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    """Leader epoch of the transaction coordinator that wrote the producer's last marker; -1 if it
    has none."""
    last_timestamp: int
    """Timestamp in ms of the producer's last batch."""
    transaction: Transaction | None
    """None when no transaction coordinator knows that this transaction is open here. It hangs then:
    only `abort_transaction` ends it."""

    @property
    def _name(self) -> str:
        """The transaction in words, for a message."""
        if self.transaction is None:
            return f"a transaction of producer {self.producer_id}"
        return f"the transaction of {self.transaction.transactional_id}"


ClusterDescription = Cluster
"""The name under which `kcluster.client` exports `Cluster`, because `kcluster.Cluster` exists."""
TopicDescription = Topic
"""The name under which `kcluster.client` exports `Topic`, because `kcluster.Topic` exists."""
PartitionDescription = Partition
"""The name under which `kcluster.client` exports `Partition`, because `kcluster.Partition`
exists."""
TransactionDescription = Transaction
"""The name under which `kcluster.client` exports `Transaction`, because the result of
`Producer.transaction` already has that name."""
