"""Decides ElectLeaders: elects leaders of partitions on request.

- Type 0, *preferred*: the first replica of the assignment becomes the leader. It must be in sync;
  otherwise the error is PREFERRED_LEADER_NOT_AVAILABLE.
- Type 1, *unclean*: a partition without a leader gets one: a replica in the ISR or the ELR, or else
  any that is running. Records that this replica lacks are lost. When no replica is running, the
  error is ELIGIBLE_LEADERS_NOT_AVAILABLE.

ELECTION_NOT_NEEDED means that the partition already has such a leader. When the request is for all
partitions (null), these are left out of the response.

Based on Kafka's ReplicationControlManager.
"""

from __future__ import annotations

from kcluster.core.controller.topics import DecisionContext
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.elect_leaders import (
    ElectLeadersRequest,
    ElectLeadersResponse,
    PartitionResult,
    ReplicaElectionResult,
)

_TYPES = _PREFERRED, _UNCLEAN = 0, 1


def decide(
    context: DecisionContext, request: ElectLeadersRequest, version: int
) -> ElectLeadersResponse:
    kind, wanted = request.election_type, request.topic_partitions
    if wanted is not None or kind not in _TYPES:
        results = [
            ReplicaElectionResult(
                topic=topic.topic,
                partition_result=[
                    _elect_leader(context, topic.topic, p, kind) for p in topic.partitions
                ],
            )
            for topic in wanted or ()
        ]
        error = ErrorCode.NONE if kind in _TYPES else ErrorCode.INVALID_REQUEST
        return ElectLeadersResponse(error_code=error, replica_election_results=results)
    results = []
    for name, image in sorted(context.image.topics.items()):
        parts = [_elect_leader(context, name, index, kind) for index in sorted(image.partitions)]
        parts = [part for part in parts if part.error_code != ErrorCode.ELECTION_NOT_NEEDED]
        if parts:
            results.append(ReplicaElectionResult(topic=name, partition_result=parts))
    return ElectLeadersResponse(replica_election_results=results)


def _elect_leader(
    context: DecisionContext, topic: str, partition: int, kind: int
) -> PartitionResult:
    part = PartitionResult(partition_id=partition, error_message=None)
    try:
        if kind not in _TYPES:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown election type {kind}")
        is_unclean = kind == _UNCLEAN
        context.partitions.elect_on_request(
            context.decision, topic, partition, is_unclean=is_unclean
        )
    except ApiError as error:
        part.error_code, part.error_message = error.code, error.message
    return part
