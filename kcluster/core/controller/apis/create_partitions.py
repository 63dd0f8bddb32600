"""Decides CreatePartitions: adds partitions to existing topics.

`count` in the request is the new total. New partitions get as many replicas as the topic's first
partition has. A topic that the request names twice is refused. A request that adds too many
partitions is refused as a whole.
"""

from __future__ import annotations

from collections import Counter

from kcluster.core.controller.decision import catch_api_error_into, invalid_request
from kcluster.core.controller.placement import check_assignment, place_replicas
from kcluster.core.controller.topics import (
    DecisionContext,
    add_partitions,
    check_cluster_limit,
    check_request_limit,
)
from kcluster.core.traces import PartitionsAdded
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.create_partitions import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
)


def decide(
    context: DecisionContext, request: CreatePartitionsRequest, version: int
) -> CreatePartitionsResponse:
    counts = Counter(topic.name for topic in request.topics)
    topics = context.image.topics
    added = sum(
        max(topic.count - len(topics[topic.name].partitions), 0)
        for topic in request.topics
        if counts[topic.name] == 1 and topic.name in topics
    )
    results: dict[str, CreatePartitionsTopicResult] = {}
    for topic in request.topics:
        result = CreatePartitionsTopicResult(name=topic.name)
        with catch_api_error_into(result):
            check_request_limit(added, "additional partitions")
            if counts[topic.name] > 1:
                raise invalid_request("Duplicate topic name.")
            _expand_topic(context, topic, validate_only=request.validate_only)
        results[topic.name] = result
    return CreatePartitionsResponse(results=list(results.values()))


def _expand_topic(
    context: DecisionContext, request_topic: CreatePartitionsTopic, *, validate_only: bool
) -> None:
    topic = context.image.topics.get(request_topic.name)
    if topic is None:
        raise ApiError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Topic '{request_topic.name}' does not exist."
        )
    present = len(topic.partitions)
    if request_topic.count == present:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {present} partition(s).")
    if request_topic.count < present:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {request_topic.name} currently has {present} partition(s); "
            f"{request_topic.count} would not be an increase.",
        )
    added = request_topic.count - present
    check_cluster_limit(context, added)
    factor = len(topic.partitions[0].target)
    if request_topic.assignments is None:
        existing = [state.target for state in topic.partitions.values()]
        assignments = place_replicas(
            image=context.image,
            random=context.random,
            partitions=added,
            replication_factor=factor,
            existing=existing,
            load=context.broker_load,
        )
    else:
        assignments = [list(entry.broker_ids) for entry in request_topic.assignments]
        if len(assignments) != added:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Attempted to add {added} additional partition(s), but only {len(assignments)}"
                " assignment(s) were specified.",
            )
        for replicas in assignments:
            check_assignment(context.image, replicas, factor)
    if validate_only:
        context.validated_partitions += added
    else:
        add_partitions(context, topic.id, assignments, present)
        context.decision.add_trace(
            PartitionsAdded(request_topic.name, present, request_topic.count)
        )
