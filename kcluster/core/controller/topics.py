"""Checks and creates topics and partitions, for the handlers of several APIs.

`metadata/topic_names.py` checks names. In addition, two topics may not differ only in "." and "_",
because Kafka's metrics replace one by the other. On a file system that ignores case, as on macOS,
they may not differ only in case either, because their replicas would have the same directories.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from random import Random

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicId
from kcluster.config import Settings
from kcluster.core.controller.brokers import BrokerSessions
from kcluster.core.controller.decision import MetadataDecision, invalid_request
from kcluster.core.controller.partitions import PartitionControl
from kcluster.core.controller.placement import BrokerLoad, initial_isr
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE, ClusterImage
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS, metric_name, topic_name_problem
from kcluster.core.traces import TopicCreated
from kcluster.errors import ApiError, ErrorCode, UsageError

METADATA_TOPIC = "__cluster_metadata"


class DecisionContext(msgspec.Struct, dict=True):
    """Everything that a handler needs for its decision. It adds its records to `decision`."""

    decision: MetadataDecision
    brokers: BrokerSessions
    partitions: PartitionControl
    log: MetadataLog
    settings: Settings
    random: Random
    ignores_case: bool = False
    """Whether the file system of the brokers ignores case."""
    validated_partitions: int = 0
    """The partitions that a request with `validate_only` would have added so far."""

    @property
    def image(self) -> ClusterImage:
        return self.decision.image

    @functools.cached_property
    def broker_load(self) -> BrokerLoad:
        """The number of replicas and preferred leaderships of each broker. They are counted once
        for each request, which may create thousands of topics."""
        return BrokerLoad.of_cluster(self.image)

    @functools.cached_property
    def names_by_metric_name(self) -> dict[str, str]:
        """The name of each topic, by its form in metrics. It is computed once for each request."""
        return {metric_name(name): name for name in sorted(self.image.topics, reverse=True)}

    @functools.cached_property
    def names_by_lower_case(self) -> dict[str, str]:
        """The name of each topic, by its name in lower case. Internal topics count before they
        exist: another topic with such a name would prevent their creation."""
        return {name.lower(): name for name in (*self.image.topics, *INTERNAL_TOPICS)}


def check_new_topic_name(context: DecisionContext, name: str) -> None:
    """Raise ApiError if no topic of this name can be created."""
    if name == METADATA_TOPIC:
        raise invalid_request(f"{name} is the metadata log of the coordinator")
    problem = topic_name_problem(name)
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)
    if name in context.image.topics:
        raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
    other = context.names_by_metric_name.get(metric_name(name))
    if other is not None:
        why = f"Topic '{name}' collides with '{other}': '.' and '_' count as the same."
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, why)
    other = context.names_by_lower_case.get(name.lower(), name) if context.ignores_case else name
    if other != name:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{name}' collides with '{other}': the cluster is on a file system that ignores "
            "case, where both would have the same files. Use a name that differs in more than "
            "case.",
        )


def check_case_collisions(image: ClusterImage) -> None:
    """Raise UsageError when two topics differ only in case. Call this function on a file system
    that ignores case. Such topics show that the cluster was copied from a file system that respects
    case, and their files are mixed."""
    names_by_folded: dict[str, str] = {}
    for name in sorted(image.topics):
        other = names_by_folded.setdefault(name.lower(), name)
        if other != name:
            raise UsageError(
                f"topics '{other}' and '{name}' have the same files here, because this file system "
                "ignores case: delete one of them where the cluster was copied from, and copy it "
                "again"
            )


def check_request_limit(added: int, noun: str) -> None:
    """Raise ApiError if one request may not add so many partitions. The message begins with Kafka's
    sentence, in which `noun` names the partitions."""
    if added > LIMITS.request_new_partitions:
        raise ApiError(
            ErrorCode.POLICY_VIOLATION,
            f"Excessively large number of {noun} per request. The request adds {added}, "
            f"and the limit is {LIMITS.request_new_partitions}.",
        )


def check_cluster_limit(context: DecisionContext, added: int) -> None:
    """Raise ApiError if the cluster cannot hold `added` more partitions, in addition to those of
    the earlier topics in the request."""
    present = context.image.partition_count + context.validated_partitions
    if present + added > LIMITS.cluster_partitions:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS,
            f"Cannot add {added} partition(s): the cluster has {present}, "
            f"and kcluster supports at most {LIMITS.cluster_partitions}.",
        )


def default_replication_factor(context: DecisionContext) -> int:
    """Return `default.replication.factor`. When that is -1, return 3, or the number of brokers if
    it is lower. Brokers that have not registered yet also count, because the replication factor of
    a topic that is created during the start of the cluster is not raised later."""
    factor = context.settings.int("default.replication.factor")
    if factor != -1:
        return factor
    broker_count = max(len(context.image.brokers), len(context.brokers.expected), 1)
    return min(3, broker_count)


def new_topic_id(context: DecisionContext) -> TopicId:
    """Return a random topic id that is not in use, not zero, and not printed with a leading dash
    (KIP-516)."""
    while True:
        id = context.random.randbytes(16)
        if any(id[:15]) and id not in context.image.topic_names and id[0] >> 2 != 62:
            return TopicId(id)


def add_topic(
    context: DecisionContext,
    name: str,
    topic_id: bytes,
    configs: Mapping[str, str],
    assignments: Sequence[Sequence[int]],
) -> None:
    """Add the records of a new topic. The arguments must have been checked."""
    decision = context.decision
    has_ids = name in INTERNAL_TOPICS
    placement = r.GroupHashScheme.ABSOLUTE_HASH if has_ids else r.GroupHashScheme.MASKED_HASH
    decision.add(r.TopicCreated(name, topic_id, placement))
    context.names_by_metric_name[metric_name(name)] = name
    if context.ignores_case:
        context.names_by_lower_case[name.lower()] = name
    for key, value in sorted(configs.items()):
        decision.add(r.ConfigChanged(TOPIC_RESOURCE, name, key, value))
    add_partitions(context, topic_id, assignments)
    decision.add_trace(TopicCreated(name, len(assignments), len(assignments[0])))


def add_partitions(
    context: DecisionContext, topic_id: bytes, assignments: Sequence[Sequence[int]], first: int = 0
) -> None:
    load = context.broker_load
    for index, replicas in enumerate(assignments, first):
        isr = initial_isr(context.image, replicas)
        assert isr, "placement and check_assignment ensure that a replica is running"
        load.add_partition(replicas)
        state = r.PartitionChanged(
            topic_id, index, list(replicas), isr, leader=isr[0], leader_epoch=0, partition_epoch=0
        )
        context.decision.add(state)
