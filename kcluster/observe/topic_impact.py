"""Says what the faults of a run have done to the topics of a cluster, and why. No I/O.

An ordinary failover is left out, because no setting of a topic prevents it. The field names of the
structs are keys of JSON output, so they do not change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.loss_texts import describe_causes
from kcluster.observe.snapshot import MIN_ISR, UNCLEAN, ClusterSnapshot, PartitionStatus
from kcluster.observe.timeline.partitions import Condition, OutageState, PartitionOutage
from kcluster.observe.write_obstacles import Obstacle
from kcluster.wire.bus.losses import Loss, LossCause

TOOL_TOPICS: Final = frozenset({"kcluster-load", "kcluster-chaos"})
"""The topics to which only kcluster's own loads write."""

SIMILAR_MS: Final = 500
"""Outages share a line if they differ by less than this. A state that has lasted less than this is
not named beside a longer one."""

NOT_FENCED: Final = "the coordinator had not fenced the broker (broker.session.timeout.ms)"

TopicSetting = Callable[[str, str], str]
"""Gets the names of a topic and a setting, and returns the value that is in effect."""


class ReportedOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which a partition took no writes with acks=all."""

    topic: str
    partition: int
    began_ms: int
    """The beginning by the wall clock, in ms since 1970."""
    duration_ms: int
    ms_by_state: dict[OutageState, int]
    failover_ms: int
    """The part of the time until the running coordinator fenced a broker. No setting of a topic
    prevents that part."""
    began_earlier: bool
    """Whether it had begun before the run. The times then count from the beginning of the run."""
    is_over: bool
    reason: str
    prevention: str
    """A setting of the topic that would have prevented it; empty if there is none."""
    topic_partitions: int = 0
    """How many partitions the topic has."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class ReportedLoss(msgspec.Struct, frozen=True, kw_only=True):
    """A partition that has lost acknowledged records, or may have."""

    topic: str
    partition: int
    is_certain: bool
    """False if the records would have been lost before the cluster was started or restored."""
    reason: str
    prevention: str
    records: int = 0
    """The number of lost offsets; 0 if it is not known."""
    is_upper_bound: bool = False
    """Whether some of these offsets may not be acknowledged records."""
    first_offset: int = -1
    """With `last_offset`, the lost offsets; -1 if they are not known."""
    last_offset: int = -1
    is_left_over: bool = False
    """Whether the topic is `load`, and had only records of kcluster's own loads."""
    groups: list[str] = []
    """In `__consumer_offsets`, the groups that may have lost commits."""
    causes: list[LossCause] = []

    @property
    def is_of_user(self) -> bool:
        return is_users_topic(self.topic) and not self.is_left_over

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class TopicImpact(msgspec.Struct, frozen=True, kw_only=True):
    """What a run has done to the topics of a cluster. It has no losses of the run's own load."""

    outages: list[ReportedOutage] = []
    losses: list[ReportedLoss] = []
    acknowledged: dict[str, int] | None = None
    """How many records each topic has acknowledged, if any; None if that is unknown."""
    longest_failover_ms: int = 0
    """The longest ordinary failover. These are not among the outages."""
    failover_ms: dict[str, int] = {}
    """The longest ordinary failover of each topic that had one."""
    struck_topics: list[str] = []
    """The user's topics whose requests an injected fault has affected."""
    deleted_topics: list[str] = []
    """The user's topics that have acknowledged records, and were then deleted. Their outages are
    unknown."""
    unknown: str = ""
    """Why the outages are not known; empty if they are."""
    limits: list[str] = []
    """What was not examined."""
    are_losses_known: bool = True
    """False if a loss could have gone unnoticed. One of the next two fields says why."""
    unknown_losses: str = ""
    """Why the ledger is incomplete, or could not be read; empty if neither is the case."""
    unchecked: list[TopicPartition] = []
    """The user's partitions that have acknowledged records, but no running leader that could show
    whether these are still there."""
    max_outage_ms: int | None = None
    """A longer outage fails the check."""

    def is_too_long(self, outage: ReportedOutage) -> bool:
        return self.max_outage_ms is not None and outage.duration_ms > self.max_outage_ms


def is_users_topic(topic: str) -> bool:
    return topic not in INTERNAL_TOPICS and topic not in TOOL_TOPICS


# --- reasons ------------------------------------------------------------------------------


def explain_outage(
    outage: PartitionOutage, snapshot: ClusterSnapshot, setting_of: TopicSetting
) -> tuple[str, str]:
    """Return the reason for an outage, and the setting that would have prevented it, or ""."""
    conditions = [span.condition for span in outage.spans]
    reason, prevention = explain_conditions(outage.partition, conditions, snapshot, setting_of)
    saved_ms = outage.duration_ms - outage.failover_ms
    is_pointless = outage.is_over and saved_ms < SIMILAR_MS <= outage.failover_ms
    return reason, "" if is_pointless else prevention


def explain_conditions(
    partition: PartitionStatus,
    conditions: Sequence[Condition],
    snapshot: ClusterSnapshot,
    setting_of: TopicSetting,
) -> tuple[str, str]:
    """Like `explain_outage`. It never suggests a lower min.insync.replicas, because fewer replicas
    would then have an acknowledged record, and the next fault could lose it."""
    live_replicas = min(condition.live_replicas for condition in conditions)
    if live_replicas >= partition.capped_min_isr:
        if any(
            it.obstacle is Obstacle.LEADER_UNCONFIRMED and it.is_coordinator_down
            for it in conditions
        ):
            return "the coordinator was down, so it could not confirm the leader after a stall", ""
        if any(condition.is_coordinator_down for condition in conditions):
            return "the coordinator was down, so no leader or ISR could change", ""
        return NOT_FENCED, ""

    down_brokers = max(condition.down_brokers for condition in conditions)
    if down_brokers >= len(snapshot.brokers):
        return "all brokers were down or paused", ""

    replicas = len(partition.replicas)
    if replicas == 1:
        reason = "only 1 replica"
    elif live_replicas:
        reason = f"{replicas} replicas, and {MIN_ISR} is {partition.min_isr}"
    else:
        reason = f"none of {replicas} replicas was running and in sync"
    if any(condition.is_coordinator_down for condition in conditions):
        return f"{reason}, and the coordinator was down", ""
    if down_brokers > 1:
        reason += f", with {down_brokers} brokers down"
    # A further replica helps only on a broker that was up, wherever the replicas are placed.
    failed = max(replicas - live_replicas, down_brokers)
    needed = int(setting_of(partition.topic, MIN_ISR)) + failed
    if needed <= len(snapshot.brokers):
        return reason, f"a replication factor of {needed}"
    return reason, f"{needed} brokers with a replication factor of {needed}"


def report_loss(loss: Loss, setting_of: TopicSetting, *, is_left_over: bool) -> ReportedLoss:
    """Describe a loss of the ledger, with the settings that would have prevented it."""
    settings = []
    if "acks_1" in loss.causes:
        settings.append("acks=all")
    if "power_loss" in loss.causes and int(setting_of(loss.topic, "flush.messages")) != 1:
        settings.append("flush.messages=1")
    if "unclean_election" in loss.causes and setting_of(loss.topic, UNCLEAN).lower() == "true":
        settings.append(f"{UNCLEAN}=false")
    return ReportedLoss(
        topic=loss.topic,
        partition=loss.partition,
        is_certain=loss.is_certain,
        reason=describe_causes(loss.causes),
        prevention=" with ".join(settings),
        records=len(loss.offsets),
        is_upper_bound=loss.is_upper_bound,
        first_offset=loss.first_offset,
        last_offset=loss.last_offset,
        # Records with acks=1 were written shortly before their loss, so they are not left over.
        is_left_over=is_left_over and "acks_1" not in loss.causes,
        groups=loss.groups,
        causes=loss.causes,
    )
