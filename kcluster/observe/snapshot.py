"""The state of a cluster as one value, which `status`, `top` and the metrics show.

`build_status.py` makes it for a local cluster, and the package `remote` for any other Kafka.
Fields are None where a source did not respond.

Tools read these field names from the JSON output, so they do not change. `SCHEMA` rises when the
meaning of a field changes.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.held_back import HeldBack
from kcluster.wire.bus import monitoring
from kcluster.wire.bus.control import RegistryStatus
from kcluster.wire.bus.faults import ActiveFault
from kcluster.wire.bus.losses import Loss
from kcluster.wire.bus.servers import ProcessStateName
from kcluster.wire.security import Security

SCHEMA = 1

MIN_ISR = "min.insync.replicas"
UNCLEAN = "unclean.leader.election.enable"

Key = tuple[str, int]
"""Topic and number of a partition."""

Health: TypeAlias = Literal["ok", "degraded", "unavailable"]
"""A cluster is degraded if it has problems, but each partition has a leader."""

ReplicaRole: TypeAlias = Literal["leader", "in-sync", "behind", "offline", "down"]
"""A replica is behind if it is not in the ISR, offline if its log has failed, and down if its
broker does not run."""

ServerState: TypeAlias = ProcessStateName | Literal["fenced", "gone", "unknown"]
"""Only in any other Kafka, a broker can be fenced or gone, and the coordinator unknown."""


class ReplicaStatus(msgspec.Struct, frozen=True, gc=False):
    """One replica of a partition. Its offsets are None if its broker has not reported them."""

    broker: int
    role: ReplicaRole
    log_start: int | None = None
    log_end: int | None = None
    high_watermark: int | None = None
    lag: int | None = None
    """The number of records that the leader has and this replica lacks. None when one of the two
    positions is not known. For a broker that is down, its last known position counts."""
    size: int | None = None
    """The size of the log in bytes."""
    segments: list[tuple[int, int]] = []
    """(base offset, bytes) of each segment, oldest first. The last one is the active segment."""
    problem: str = ""
    """Why the log is offline; empty if it is not."""


class PartitionStatus(msgspec.Struct, frozen=True, gc=False):
    """The leader, the ISR and the replicas of one partition."""

    topic: str
    partition: int
    leader: int
    """The id of the leader's broker, or -1 when there is no leader."""
    leader_epoch: int
    isr: list[int]
    """The brokers whose replicas are in sync."""
    elr: list[int]
    """The eligible leader replicas: they have left the ISR, but have all committed records."""
    replicas: list[ReplicaStatus]
    """In the order of the assignment, the preferred leader first."""
    topic_id: str = ""
    may_lack_records: bool = False
    """Whether the leader was elected although records may be missing."""
    adding: list[int] = []
    """Replicas that a reassignment adds, until it is complete."""
    removing: list[int] = []
    """Replicas that a reassignment removes when it is complete."""
    last_stable_offset: int | None = None
    """Consumers with read_committed read up to here. None when the leader's state is not known."""
    held_back: HeldBack | None = None
    """The transaction that keeps the last stable offset from rising, if the offset has been held
    back for a second or longer."""
    min_isr: int = 1
    """`min.insync.replicas` of the topic, capped at the number of replicas as in Kafka 3.7 and
    later. With fewer replicas in the ISR, producers with acks=all are refused."""
    last_known_elr: list[int] = []
    """The replicas that were in sync until they may have lost records (KIP-966)."""
    stalled_by: list[int] = []
    """The brokers that the high watermark waits for, if it has stood still for 10 s below the log
    end offset."""
    throttled: list[int] = []
    """The brokers whose replicas catch up at a throttled rate."""
    hanging_offsets: list[int] = []
    """The first offsets of the open transactions that no transaction coordinator will end. The list
    is empty while a transaction coordinator is down or is loading, and for any other Kafka."""
    allows_unclean_election: bool = False
    """`unclean.leader.election.enable` of the topic; False for any other Kafka."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)

    @property
    def is_under_replicated(self) -> bool:
        """Whether an assigned replica is missing from the ISR. As in Kafka, replicas that a
        reassignment is still adding do not count as missing."""
        if not self.adding:
            return len(self.isr) < len(self.replicas)
        return any(
            replica.broker not in self.isr and replica.broker not in self.adding
            for replica in self.replicas
        )

    @property
    def is_below_min_isr(self) -> bool:
        """Whether the partition has a leader, but refuses writes with acks=all."""
        return len(self.isr) < self.min_isr and not self.is_offline

    @property
    def capped_min_isr(self) -> int:
        """`min_isr`, but at most the number of replicas. Only a failure makes the ISR smaller."""
        return min(self.min_isr, len(self.replicas))

    @property
    def leader_replica(self) -> ReplicaStatus:
        """The status of the leader's replica. Without a leader, this is an empty placeholder with
        the role "down"."""
        leaders = (replica for replica in self.replicas if replica.broker == self.leader)
        return next(leaders, ReplicaStatus(NO_LEADER, "down"))

    @property
    def current_replicas(self) -> list[ReplicaStatus]:
        """The leader and the followers in its ISR, or else all replicas; only those whose logs are
        known. Another replica may still have records that the partition has deleted long ago."""
        known = [replica for replica in self.replicas if replica.log_end is not None]
        return [replica for replica in known if replica.role in ("leader", "in-sync")] or known

    @property
    def replication_factor(self) -> int:
        """The number of replicas when a reassignment is complete."""
        return len(self.replicas) - len(self.removing)

    @property
    def is_reassigning(self) -> bool:
        return bool(self.adding or self.removing)

    @property
    def is_offline(self) -> bool:
        return self.leader == NO_LEADER

    @property
    def _topic_partition(self) -> TopicPartition:
        return self.tp

    def __hash__(self) -> int:
        return hash(self._topic_partition)


class BrokerStatus(msgspec.Struct, frozen=True):
    """The process, the registration and the logs of one broker."""

    id: int
    pid: int | None
    """None when the broker has no process on this machine."""
    state: ServerState
    host: str
    port: int
    data_dir: str
    is_fenced: bool | None = None
    """None when no metadata image could be read."""
    incarnation: int = 0
    """A number that is higher for each new process of the broker."""
    broker_epoch: int | None = None
    rss: int = 0
    """The resident memory in bytes."""
    cpu_ms: int = 0
    starts: int = 0
    """How often the supervisor has started the broker."""
    since_ms: int = 0
    """Wall clock time of the last change of `state`."""
    last_end: str = ""
    """How the process last ended, for users."""
    leads: int = 0
    """The number of partitions that the broker leads."""
    replicas: int = 0
    """The number of replicas that are assigned to it."""
    size: int | None = None
    """Size of its logs in bytes."""
    segments: int | None = None
    """The number of segments in its logs. None if the broker has not reported them."""
    max_lag: int | None = None
    """The largest lag of one of its replicas, in records."""
    counters: monitoring.BrokerCounters | None = None
    """Counters since this incarnation started. None when the broker does not respond."""
    rack: str | None = None
    """The rack with which the broker registered."""
    disk_used: int | None = None
    """Bytes used on the file system of its data directory, by all programs. None when the operating
    system does not say."""
    disk_free: int | None = None
    """Bytes that the broker can still write on that file system."""
    unrecovered_bytes: int | None = None
    """The bytes that are left while the broker recovers its logs at a start."""
    session_left_ms: int = 0
    """After a silent kill: the time left until the broker's session expires and the coordinator
    notices."""
    replicas_outside_isr: int = 0
    """The number of its replicas that are not in the ISR of their partition."""
    total_lag: int | None = None
    """The sum of the known lags of its replicas; None if none is known. Unlike `max_lag`, the sum
    falls from the moment that the broker catches up, even with one partition after another."""
    recovered_percent: int | None = None
    """How much of its logs the broker has recovered, while it does so at a start."""
    start_failure: str = ""
    """Why the last start of the process has failed; empty if it has not."""
    disabling_faults: list[int] = []
    """The numbers of the faults that fail its writes to disk, or cut it off from the
    coordinator."""
    drops_clients: bool = False
    """Whether a fault keeps all its responses from clients."""
    is_silent: bool = False
    """Whether the broker runs, but does not respond to this client. Any other Kafka has
    `external.silent` instead."""
    is_suspended: bool = False
    """Whether the broker is silent because of a SIGSTOP that no `pause-broker` has sent."""
    awaits_confirmation: bool = False
    """Whether the broker serves no clients, because it has stalled for longer than its session and
    the coordinator has not yet confirmed its registration."""
    delayed_until_ms: int = 0
    """Wall clock time until which the last delay of a disk fault that has ended may block the
    broker; 0 if it has had no such fault."""

    @property
    def has_responded(self) -> bool:
        """Whether the broker has reported its logs."""
        return self.segments is not None

    @property
    def disk_share(self) -> float | None:
        """The used share of its file system between 0 and 1, as `df` computes it."""
        if self.disk_used is None or self.disk_free is None:
            return None
        return self.disk_used / ((self.disk_used + self.disk_free) or 1)

    @property
    def _broker_id(self) -> int:
        return self.id


class CoordinatorStatus(msgspec.Struct, frozen=True):
    pid: int | None
    state: ServerState
    data_dir: str
    metadata_offset: int | None = None
    incarnation: int = 0
    rss: int = 0
    cpu_ms: int = 0
    starts: int = 0
    since_ms: int = 0
    last_end: str = ""
    start_failure: str = ""
    """See `BrokerStatus`."""
    disabling_faults: list[int] = []

    @property
    def _broker_id(self) -> int:
        return COORDINATOR


class SupervisorStatus(msgspec.Struct, frozen=True):
    pid: int
    rss: int = 0
    cpu_ms: int = 0


class ExternalStatus(msgspec.Struct, frozen=True):
    """What is special about a snapshot that was built from Kafka's requests alone.

    Such a snapshot knows no processes, segments, counters and faults. Its supervisor and its
    coordinator are placeholders, and a broker's state is running, fenced or gone.
    """

    every_ms: int = 0
    """The time between two requests for brokers, leaders and ISRs."""
    controller: int | None = None
    """The id of the active controller, which need not be a broker."""
    unknown: dict[str, str] = {}
    """The parts that are empty, such as "sizes", each with the reason. A part can also be empty
    for some brokers or topics only. The parts are "offsets", "follower lag", "sizes", "settings",
    "controller", "reassignments", "ELR", "transactions", "transactional ids", "fenced brokers",
    "ISR" and "groups"."""
    offsets_every_ms: int = 0
    """The time between two requests for the offsets of a partition that is not visible."""
    records_per_s: dict[str, dict[int, float]] = {}
    """How fast high watermarks rise, by topic and partition. A partition is left out until its
    offsets were seen twice, and while it has no leader that responds."""
    silent: dict[int, str] = {}
    """The brokers that the cluster lists but that do not respond to this client, with the
    reason."""

    def unknown_by_reason(self) -> dict[str, str]:
        """Group the parts of the snapshot that could not be fetched by their reason: return
        {reason: comma-separated names of the parts}."""
        parts: dict[str, list[str]] = {}
        for part, reason in self.unknown.items():
            parts.setdefault(reason, []).append(part)
        return {reason: ", ".join(names) for reason, names in parts.items()}


class ClusterSnapshot(msgspec.Struct, frozen=True):
    schema: int
    name: str
    health: Health
    problems: list[str]
    """What is wrong, the worst first. `kcluster status` prints the same texts."""
    cluster_id: str
    bootstrap: str
    directory: str
    supervisor: SupervisorStatus
    coordinator: CoordinatorStatus
    brokers: list[BrokerStatus]
    partitions: list[PartitionStatus]
    up_ms: int = 0
    notices: list[str] = []
    """Damage that brokers found on their disks since they started, and what they did about it.
    Committed records that they have lost come first."""
    at_ms: int = 0
    """Wall clock time of the snapshot."""
    events: dict[str, int] = {}
    """Number of events since the supervisor started, by kind: IsrShrunk, Elected, ..."""
    faults: list[ActiveFault] = []
    """The faults that `kcluster fault` has begun. They are no problems by themselves."""
    fault_ended_ms: int = 0
    """Wall clock time at which a fault has last ended; 0 if none has."""
    clock_ahead_ms: int = 0
    """How far the cluster's clock was moved ahead of the real time."""
    topic_settings: dict[str, dict[str, str]] = {}
    """The settings that topics have themselves, by the names of topic and setting. A topic without
    any is left out."""
    security: Security = Security()
    external: ExternalStatus | None = None
    """None for a cluster that kcluster runs on this machine."""
    schema_registry: RegistryStatus | None = None
    """None when kcluster runs no schema registry for this cluster."""
    like_kafka: str | None = None
    """The release of Apache Kafka that the cluster is like (`--like-kafka`), such as "3.9"."""
    changed_packages: list[str] = []
    """The Python packages, such as kcluster, whose files have changed since the cluster started.
    The cluster goes on with the code of kcluster that it has started with."""
    missing_packages: list[str] = []
    """The Python packages that servers may need, and that were deleted since the cluster started.
    They are among the `problems`."""
    broker_session_ms: int = 0
    """The time after which the coordinator fences a broker that sends no heartbeats."""
    possible_losses: dict[str, dict[int, int]] | None = None
    """The wall clock time in ms of the last of `losses`, by topic and partition. None for any other
    Kafka, and if no loss is known although there may be some."""
    lost_records: dict[str, dict[int, int]] = {}
    """The number of offsets in `losses`, by topic and partition."""
    losses: list[Loss] = []
    """The acknowledged records that are lost, or may be. An entry stays until the records are back,
    the cluster stops, a snapshot is restored, or its topic is deleted."""
    unknown_losses: str = ""
    """Why there may be further losses; empty if the ledger is complete, or for any other Kafka."""

    @property
    def is_healthy(self) -> bool:
        return self.health == "ok"

    def partition(self, topic: str, number: int | None) -> PartitionStatus | None:
        """Find a partition. Returns None when there is no such partition."""
        return next((p for p in self.partitions if (p.topic, p.partition) == (topic, number)), None)
