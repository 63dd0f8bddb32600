"""Requests of a simulated administrator: topics, configs, quotas, reassignments, DeleteRecords."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kcluster.core.metadata.quotas import Entity
from kcluster.errors import ErrorCode
from kcluster.sim.clients.sim_client import (
    RETRY_BACKOFF_MS,
    SimClient,
    SimRequest,
    Sleep,
    Step,
    Task,
)
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import alter_client_quotas_request as aq
from kcluster.wire.messages import alter_partition_reassignments as apr
from kcluster.wire.messages import create_partitions as cp
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_records as dr
from kcluster.wire.messages import delete_topics as dt
from kcluster.wire.messages import incremental_alter_configs as ic


def create_topic(
    client: SimClient,
    topic: str,
    partitions: int,
    replication_factor: int,
    *,
    configs: dict[str, str] | None = None,
    assignments: list[list[int]] | None = None,
) -> Task:
    """Create a topic, and repeat the request until the topic exists. `assignments` has the replicas
    of each partition. Returns the last error code."""
    creatable = ct.CreatableTopic(
        name=topic,
        num_partitions=-1 if assignments else partitions,
        replication_factor=-1 if assignments else replication_factor,
        assignments=[
            ct.CreatableReplicaAssignment(partition_index=index, broker_ids=brokers)
            for index, brokers in enumerate(assignments or [])
        ],
        configs=[
            ct.CreatableTopicConfig(name=name, value=value)
            for name, value in sorted((configs or {}).items())
        ],
    )
    request = ct.CreateTopicsRequest(topics=[creatable], timeout_ms=3000)
    exists = ErrorCode.TOPIC_ALREADY_EXISTS
    return (yield from _retry_until_done(client, request, 7, "topics", exists))


def delete_topic(client: SimClient, topic: str, topic_id: TopicId | None = None) -> Task:
    """Delete a topic, and repeat the request until the topic is gone. With `topic_id`, a repeated
    request cannot delete a new topic of the same name. Returns the last error code."""
    if topic_id is None:
        state = dt.DeleteTopicState(name=topic)
        unknown_topic_error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    else:
        state = dt.DeleteTopicState(topic_id=topic_id)
        unknown_topic_error = ErrorCode.UNKNOWN_TOPIC_ID
    request = dt.DeleteTopicsRequest(topics=[state], timeout_ms=3000)
    return (yield from _retry_until_done(client, request, 6, "responses", unknown_topic_error))


def grow_topic(client: SimClient, topic: str, count: int) -> Task:
    """Add partitions, and repeat the request until the topic has `count`."""
    request_topic = cp.CreatePartitionsTopic(name=topic, count=count, assignments=None)
    request = cp.CreatePartitionsRequest(topics=[request_topic], timeout_ms=3000)
    yield from _retry_until_done(client, request, 3, "results", ErrorCode.INVALID_PARTITIONS)


def alter_config(
    client: SimClient, resource_name: str, name: str, value: str | None, kind: int = TOPIC_RESOURCE
) -> Task:
    """Change a config of a topic or of another `kind` of resource, and repeat the request until it
    succeeds. None restores the default."""
    resource = _config_resource(kind, resource_name, [name], value)
    request = ic.IncrementalAlterConfigsRequest(resources=[resource])
    code = yield from _retry_until_done(client, request, 1, "responses", ErrorCode.INVALID_CONFIG)
    if code == ErrorCode.INVALID_CONFIG:
        client.unexpected_errors.append(f"{resource_name}: {name}={value} was refused")


def _config_resource(
    kind: int, owner: str, names: list[str], value: str | None
) -> ic.AlterConfigsResource:
    """Build a resource that sets these configs to one value, or deletes them when the value is
    None."""
    operation = int(value is None)
    configs = [
        ic.AlterableConfig(name=name, config_operation=operation, value=value) for name in names
    ]
    return ic.AlterConfigsResource(resource_type=kind, resource_name=owner, configs=configs)


def alter_quota(client: SimClient, entity: Entity, key: str, value: float | None) -> Task:
    """Change a quota, and repeat the request until it succeeds. None removes the quota."""
    parts = [aq.EntityData(entity_type=kind, entity_name=name) for kind, name in entity]
    change = aq.OpData(key=key, value=value or 0.0, remove=value is None)
    request = aq.AlterClientQuotasRequest(entries=[aq.EntryData(entity=parts, ops=[change])])
    code = yield from _retry_until_done(client, request, 1, "entries", ErrorCode.INVALID_REQUEST)
    if code == ErrorCode.INVALID_REQUEST:
        client.unexpected_errors.append(f"{key}={value} of {entity} was refused")


def reassign(
    client: SimClient, broker: int, tp: TopicPartition, replicas: list[int] | None
) -> Generator[Step, Any, ErrorCode | None]:
    """Request a reassignment once, or cancel it when `replicas` is None. Returns the partition's
    error code, or None without a reply."""
    partition = apr.ReassignablePartition(partition_index=tp.partition, replicas=replicas)
    topic = apr.ReassignableTopic(name=tp.topic, partitions=[partition])
    request = apr.AlterPartitionReassignmentsRequest(timeout_ms=2000, topics=[topic])
    response = yield SimRequest(broker, request, 1, 3000)
    if response is None:
        return None
    if response.error_code:
        return ErrorCode(response.error_code)
    return ErrorCode(response.responses[0].partitions[0].error_code)


def throttle_replication(
    client: SimClient, topic: str, rate: int | None
) -> Generator[Step, Any, bool]:
    """Throttle the replication of `topic` to `rate` bytes a second, or end the throttle when
    `rate` is None. The request is sent once. Returns whether there was a reply."""
    rates = [f"{side}.replication.throttled.rate" for side in ("follower", "leader")]
    replicas = [f"{side}.replication.throttled.replicas" for side in ("follower", "leader")]
    throttled_replicas, limit = (None, None) if rate is None else ("*", str(rate))
    resources = [
        _config_resource(TOPIC_RESOURCE, topic, replicas, throttled_replicas),
        _config_resource(BROKER_RESOURCE, "", rates, limit),
    ]
    request = ic.IncrementalAlterConfigsRequest(resources=resources)
    response = yield SimRequest(client.random_broker(), request, 1, 3000)
    if response is None:
        return False
    if any(result.error_code == ErrorCode.INVALID_CONFIG for result in response.responses):
        client.unexpected_errors.append(f"{topic}: the throttle {rate} was refused")
    return True


def _retry_until_done(
    client: SimClient, request: Message, version: int, results_field: str, final_error: ErrorCode
) -> Generator[Step, Any, int]:
    """Send the request to one broker after another, until it succeeds or fails with the error
    `final_error`. Returns the error code. `results_field` is the name of the reply's list of
    results, which has one item."""
    while True:
        response = yield SimRequest(client.random_broker(), request, version)
        if response is not None:
            code: int = getattr(response, results_field)[0].error_code
            if code in (ErrorCode.NONE, final_error):
                return code
        yield Sleep(RETRY_BACKOFF_MS)


def delete_records(
    client: SimClient, leader: int, tp: TopicPartition, offset: int
) -> Generator[Step, Any, int]:
    """Delete the records below `offset`, with one request. Returns the new log start offset, or -1
    when the request failed."""
    request_partition = dr.DeleteRecordsPartition(partition_index=tp.partition, offset=offset)
    topic = dr.DeleteRecordsTopic(name=tp.topic, partitions=[request_partition])
    request = dr.DeleteRecordsRequest(topics=[topic], timeout_ms=2000)
    response = yield SimRequest(leader, request, 2, 3000)
    if response is None:
        return -1
    result = response.topics[0].partitions[0]
    return result.low_watermark if result.error_code == ErrorCode.NONE else -1
