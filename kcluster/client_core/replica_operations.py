"""The operations of Admin on the placement of replicas. Each is a generator.

Sources: KIP-455 for reassignments, KIP-113 for log directories, KIP-631 for UnregisterBroker.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import results as r
from kcluster.client_core.admin import ANY, Operation, Pause, SendRequest
from kcluster.client_core.argument_types import BrokerId
from kcluster.client_core.operations import (
    ORDER_MS,
    cluster,
    collect_errors,
    raise_for_error,
    raise_for_result,
    send_until_response,
    send_with_retries,
)
from kcluster.client_core.partition_requests import build_request_topics, partition_results
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages import alter_partition_reassignments as ar
from kcluster.wire.messages import describe_topic_partitions as dtp
from kcluster.wire.messages.describe_log_dirs import DescribeLogDirsRequest
from kcluster.wire.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from kcluster.wire.messages.unregister_broker import UnregisterBrokerRequest


def eligible_leaders(topics: Iterable[str]) -> Operation[dict[TopicPartition, r.EligibleLeaders]]:
    """The eligible leader replicas of each partition of these topics (KIP-966). A broker that does
    not offer DescribeTopicPartitions gives an empty result."""
    result = {}
    names = sorted(topics)
    cursor = None
    while names:
        request_topics = [dtp.TopicRequest(name=name) for name in names]
        request = dtp.DescribeTopicPartitionsRequest(topics=request_topics, cursor=cursor)
        try:
            response = yield from send_until_response(ANY, request)
        except ApiError as error:
            if error.code == ErrorCode.UNSUPPORTED_VERSION:
                break
            raise
        for topic in response.topics:
            for part in topic.partitions:
                elr = list(part.eligible_leader_replicas or ())
                last_known_elr = list(part.last_known_elr or ())
                tp = TopicPartition(topic.name, part.partition_index)
                result[tp] = r.EligibleLeaders(elr, last_known_elr)
        if response.next_cursor in (None, cursor):
            break
        cursor = response.next_cursor
        names = [name for name in names if name >= cursor.topic_name]
    return result


def list_partition_reassignments() -> Operation[dict[TopicPartition, r.PartitionReassignment]]:
    """The reassignments that are in progress, by partition."""
    request = ListPartitionReassignmentsRequest(timeout_ms=ORDER_MS)
    response = yield from send_with_retries(ANY, request)
    raise_for_result(response)
    return {
        tp: r.PartitionReassignment(part.replicas, part.adding_replicas, part.removing_replicas)
        for tp, part in partition_results(response.topics)
    }


def alter_partition_reassignments(
    targets: Mapping[TopicPartition, list[BrokerId] | None],
) -> Operation[None]:
    """Start to move each partition to these brokers, of which the first is the preferred leader.
    None in place of the brokers cancels the reassignment of a partition.

    This returns before the records are copied; `list_partition_reassignments` shows what is still
    in progress. Raises ApiError for the first partition that is refused; others may have been
    accepted."""
    for tp, error in (yield from try_alter_partition_reassignments(targets)).items():
        raise_for_error(error.code, error.message, str(tp))


def try_alter_partition_reassignments(
    targets: Mapping[TopicPartition, list[int] | None],
) -> Operation[dict[TopicPartition, ApiError]]:
    """Start or cancel reassignments with one request, and return the errors of the partitions that
    are refused. Raises ApiError when the whole request is refused."""

    def reassignment_entry(tp: TopicPartition) -> ar.ReassignablePartition:
        return ar.ReassignablePartition(tp.partition, targets[tp])

    topics = build_request_topics(targets, ar.ReassignableTopic, reassignment_entry)
    request = ar.AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=ORDER_MS)
    response = yield from send_with_retries(ANY, request)
    raise_for_result(response)
    return collect_errors(partition_results(response.responses))


def unregister_broker(broker: BrokerId) -> Operation[None]:
    """Remove a broker that has stopped from the metadata of the cluster.

    Raises ApiError with BROKER_ID_NOT_REGISTERED if the cluster has no such broker. A kcluster
    cluster responds with INVALID_REQUEST while the broker runs or has replicas."""
    response = yield from send_with_retries(ANY, UnregisterBrokerRequest(broker_id=broker))
    raise_for_result(response)


def describe_log_dirs(brokers: Iterable[BrokerId] | None = None) -> Operation[list[r.LogDir]]:
    """The log directories of these brokers, or of all that run, with the sizes of their replicas.

    After a broker was killed, this waits until the cluster no longer lists it, and leaves it out.
    Raises ApiError with BROKER_NOT_AVAILABLE when one of `brokers` does not run."""
    running = [broker.id for broker in (yield from cluster()).brokers]
    directories: list[r.LogDir] = []
    wanted_brokers = running if brokers is None else brokers
    for broker in wanted_brokers:
        # The request is not repeated for the error of a directory, which may be offline for good.
        send_request = SendRequest(broker, DescribeLogDirsRequest(topics=None))
        response = None
        while broker in running:
            response = yield send_request
            if response is not None:
                break
            yield Pause(why=f"broker {broker} does not respond")
            running = [node.id for node in (yield from cluster()).brokers]
        if response is None:
            if brokers is None:
                continue
            raise ApiError(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {broker} does not run")
        raise_for_error(response.error_code)
        if not response.results:
            # Before version 3 a refusal has no error code (Java's KafkaAdminClient does the same).
            raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
        for result in response.results:
            replicas = {
                tp: r.ReplicaInfo(part.partition_size, part.offset_lag, part.is_future_key)
                for tp, part in partition_results(result.topics)
            }
            error = ErrorCode(result.error_code).name if result.error_code else None
            directories.append(
                r.LogDir(
                    broker=broker,
                    path=result.log_dir,
                    error=error,
                    total_bytes=result.total_bytes,
                    usable_bytes=result.usable_bytes,
                    replicas=replicas,
                )
            )
    return directories
