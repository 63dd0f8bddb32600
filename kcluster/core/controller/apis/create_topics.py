"""Decides CreateTopics.

A request for too many partitions is refused as a whole. Otherwise, each topic has its own error.
The checks have the same order as in Kafka: name, existence, settings, then the assignment or the
counts. `validate_only` checks everything and creates nothing. A topic that the request names twice
is not created at all. -1 stands for a default: `num.partitions` for the number of partitions, and
`default_replication_factor` for the replication factor.
"""

from __future__ import annotations

from collections import Counter

from kcluster.basics.partitions import ZERO_TOPIC_ID
from kcluster.config import Settings
from kcluster.core.controller.configs import (
    TOPIC_CONFIG,
    check_config,
    check_config_conflicts,
    default_topic_configs,
)
from kcluster.core.controller.decision import invalid_request
from kcluster.core.controller.placement import check_assignment, place_replicas
from kcluster.core.controller.topics import (
    DecisionContext,
    add_topic,
    check_cluster_limit,
    check_new_topic_name,
    check_request_limit,
    default_replication_factor,
    new_topic_id,
)
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)


def decide(
    context: DecisionContext, request: CreateTopicsRequest, version: int
) -> CreateTopicsResponse:
    counts = Counter(topic.name for topic in request.topics)
    # As in Kafka, the total includes topics that exist or that a later check refuses.
    added = sum(
        max(_partition_count(context, topic), 0)
        for topic in request.topics
        if counts[topic.name] == 1
    )
    config_results = ConfigResultCache(context.settings)
    results: dict[str, CreatableTopicResult] = {}
    for topic in request.topics:
        try:
            check_request_limit(added, "partitions")
            if counts[topic.name] > 1:
                raise invalid_request("Duplicate topic name.")
            result = _create_topic(
                context, topic, config_results, validate_only=request.validate_only
            )
        except ApiError as error:
            result = CreatableTopicResult(
                name=topic.name, error_code=error.code, error_message=error.message, configs=None
            )
        results[topic.name] = result
    return CreateTopicsResponse(topics=list(results.values()))


class ConfigResultCache:
    """Builds the list of a new topic's settings for a CreateTopics response. All topics share the
    entries of the settings that they do not override, because a request may create thousands."""

    def __init__(self, settings: Settings) -> None:
        self._defaults = {
            name: CreatableTopicConfigs(name=name, value=value, config_source=source)
            for name, value, source in default_topic_configs(settings)
        }

    def describe_configs(self, configs: dict[str, str]) -> list[CreatableTopicConfigs]:
        entries = self._defaults | {
            name: CreatableTopicConfigs(name=name, value=value, config_source=TOPIC_CONFIG)
            for name, value in configs.items()
        }
        return [entries[name] for name in sorted(entries)]


def _create_topic(
    context: DecisionContext,
    topic: CreatableTopic,
    config_results: ConfigResultCache,
    *,
    validate_only: bool,
) -> CreatableTopicResult:
    check_new_topic_name(context, topic.name)
    configs = _validate_configs(context, topic)
    assignments = _assign_replicas(context, topic)
    topic_id = ZERO_TOPIC_ID
    if validate_only:
        context.validated_partitions += len(assignments)
    else:
        topic_id = new_topic_id(context)
        add_topic(context, topic.name, topic_id, configs, assignments)
    return CreatableTopicResult(
        name=topic.name,
        topic_id=topic_id,
        error_message=None,
        num_partitions=len(assignments),
        replication_factor=len(assignments[0]),
        configs=config_results.describe_configs(configs),
    )


def _validate_configs(context: DecisionContext, topic: CreatableTopic) -> dict[str, str]:
    """Validate and return the settings of the new topic. When the request has a setting twice, its
    last value is used."""
    requested = {entry.name: entry.value for entry in topic.configs}
    nulls = [name for name, value in requested.items() if value is None]
    if nulls:
        why = f"Null value not supported for topic configs: {','.join(nulls)}"
        raise ApiError(ErrorCode.INVALID_CONFIG, why)
    configs = {
        name: check_config(context.settings, TOPIC_RESOURCE, topic.name, name, value or "")
        for name, value in requested.items()
    }
    check_config_conflicts(context.settings, TOPIC_RESOURCE, configs)
    return configs


def _partition_count(context: DecisionContext, topic: CreatableTopic) -> int:
    """Return the number of partitions that the request asks for, which may be invalid."""
    if topic.assignments:
        return len(topic.assignments)
    if topic.num_partitions == -1:
        return context.settings.int("num.partitions")
    return topic.num_partitions


def _assign_replicas(context: DecisionContext, topic: CreatableTopic) -> list[list[int]]:
    if topic.assignments:
        return _manual_assignments(context, topic)
    partitions = _partition_count(context, topic)
    if partitions < 1:
        why = "Number of partitions was set to an invalid non-positive value."
        raise ApiError(ErrorCode.INVALID_PARTITIONS, why)
    factor = topic.replication_factor
    if factor == -1:
        factor = default_replication_factor(context)
    if factor < 1:
        why = "Replication factor must be larger than 0, or -1 to use the default value."
        raise ApiError(ErrorCode.INVALID_REPLICATION_FACTOR, why)
    check_cluster_limit(context, partitions)
    return place_replicas(
        context.image, context.random, partitions, factor, load=context.broker_load
    )


def _manual_assignments(context: DecisionContext, topic: CreatableTopic) -> list[list[int]]:
    counts = {"replication factor": topic.replication_factor, "numPartitions": topic.num_partitions}
    for noun, value in counts.items():
        if value != -1:
            raise invalid_request(
                f"A manual partition assignment was specified, but {noun} was not set to -1."
            )
    by_index: dict[int, list[int]] = {}
    for entry in topic.assignments:
        index = entry.partition_index
        if index in by_index:
            problem = f"Found multiple manual partition assignments for partition {index}"
            raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, problem)
        by_index[index] = list(entry.broker_ids)
    if sorted(by_index) != list(range(len(topic.assignments))):
        why = "partitions should be a consecutive 0-based integer sequence"
        raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, why)
    check_cluster_limit(context, len(by_index))
    assignments = [by_index[index] for index in range(len(by_index))]
    for replicas in assignments:
        check_assignment(context.image, replicas, len(assignments[0]) or -1)
    return assignments
