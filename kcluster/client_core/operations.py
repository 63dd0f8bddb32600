"""The operations of Admin on the cluster, topics, configs and offsets. Each is a generator.

Requests go to any broker, which forwards the requests that are meant for the controller (KIP-500).
Requests about a partition go to its leader. They are repeated after retriable errors (see
`retry_policy.py`).
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, cast

from kcluster.basics.partitions import NO_LEADER, TopicPartition, topic_id_text
from kcluster.client_core import partition_requests
from kcluster.client_core import results as r
from kcluster.client_core.admin import ANY, Operation, Pause, SendRequest
from kcluster.client_core.argument_types import (
    BrokerId,
    ResourceName,
    TopicName,
    isolation_level_code,
    resource_name,
)
from kcluster.client_core.exchange import (
    ASK_AGAIN,
    METADATA_VERSION,
    TRANSIENT,
    api_versions_request,
    metadata_request,
)
from kcluster.client_core.partition_requests import build_request_topics, partition_results
from kcluster.client_core.retry_policy import RetryState
from kcluster.errors import ApiError, ArgumentError, ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import create_partitions as cp
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_records as dr
from kcluster.wire.messages import delete_topics as dt
from kcluster.wire.messages import describe_configs as dc
from kcluster.wire.messages import elect_leaders as el
from kcluster.wire.messages import incremental_alter_configs as ac
from kcluster.wire.messages import metadata as m

ORDER_MS: Final = 25_000
"""Timeout that is sent with requests for the controller."""

CONSUMER: Final = partition_requests.CONSUMER
"""The replica id in requests of clients."""

LATEST: Final = partition_requests.LATEST
EARLIEST: Final = partition_requests.EARLIEST
MAX_TIMESTAMP: Final = -3
"""The special timestamps of ListOffsets, for the end of the log, its start, and the record with the
largest timestamp."""

TOPIC = 2
BROKER = 4
GROUP = 32
KINDS: Final = {"topic": TOPIC, "broker": BROKER, "group": GROUP}
"""Kafka's numbers for the resources that have configs."""

SOURCES: Final = {1: "topic", 2: "broker", 3: "brokers", 4: "start", 5: "default", 8: "group"}

NO_EFFECT: Final = "Without effect: "
"""Kafka's protocol has no field for a config that a broker ignores. The brokers of kcluster send
the reason at the end of the documentation, after this mark."""

SET = 0
"""The operation of IncrementalAlterConfigs that sets a value."""
DELETE = 1
"""The operation of IncrementalAlterConfigs that removes a value."""


# --- requests -----------------------------------------------------------------------------


def send_until_response(
    broker: int, request: Message, version: int | None = None, timeout_ms: int | None = None
) -> Operation[Any]:
    """Send a request to this broker, or to any (ANY), and return the first response, whatever its
    error. The request is only sent again if no response arrives."""
    while True:
        response = yield SendRequest(broker, request, version, timeout_ms)
        if response is not None:
            return response
        yield Pause()
        if broker != ANY:
            # Over TCP, only Metadata has the address of a broker, and it may have changed.
            yield SendRequest(ANY, metadata_request([]), METADATA_VERSION)


def send_with_retries(
    broker: int, request: Message, timeout_ms: int | None = None
) -> Operation[Any]:
    """Send a request to this broker, or to any (ANY), and repeat it after retriable errors.

    When the operation times out, this returns the last response, whose errors say why. In a request
    that changes several topics, some may have been changed by then."""
    retry_state = RetryState(request)
    receiver = broker
    is_in_flight = False
    try:
        while True:
            is_in_flight = True
            response = yield from send_until_response(
                receiver, retry_state.request, timeout_ms=timeout_ms
            )
            is_in_flight = False
            if (pause := retry_state.handle_response(response)) is None:
                return retry_state.response
            yield pause
            if broker == ANY and ErrorCode.NOT_CONTROLLER in retry_state.errors:
                cluster = yield from fetch_metadata([])
                receiver = cluster.controller_id if cluster.controller_id >= 0 else ANY
    except ApiError:
        if retry_state.response is None:
            raise
        return retry_state.response_after_timeout(is_in_flight=is_in_flight)


def send_to_controller(request: Message, timeout_ms: int = ORDER_MS) -> Operation[Any]:
    """Send a request that only the controller can handle, as `send_with_retries` does.

    Most brokers forward such a request. A broker that responds with NOT_CONTROLLER does not forward
    it. The request then goes to the controller that Metadata names."""
    return send_with_retries(ANY, request, timeout_ms + 5_000)


def raise_for_error(code: int, message: str | None = None, about: str = "") -> None:
    """Raise ApiError for a code other than NONE. `about` is put before the message."""
    if code != ErrorCode.NONE:
        error = ErrorCode(code)
        text = message or error.name
        raise ApiError(error, f"{about}: {text}" if about else text)


def raise_for_result(result: Any, about: str = "") -> None:
    """Raise ApiError if this response, or part of one, has an `error_code` other than NONE. The
    text is its `error_message`, after `about`."""
    raise_for_error(result.error_code, result.error_message, about)


def collect_errors[K](results: Iterable[tuple[K, Any]]) -> dict[K, ApiError]:
    """Return an ApiError for each of these (key, result) pairs whose result has an error code, by
    key."""
    return {
        key: ApiError(ErrorCode(result.error_code), result.error_message)
        for key, result in results
        if result.error_code
    }


class LastRetryError:
    """Remembers why an operation waits. If the operation times out inside the `with` block, that
    reason is raised in place of REQUEST_TIMED_OUT."""

    def __init__(self) -> None:
        self.error: ApiError | None = None

    def __enter__(self) -> LastRetryError:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        is_late = isinstance(error, ApiError) and error.code is ErrorCode.REQUEST_TIMED_OUT
        if is_late and self.error is not None:
            raise self.error from None

    def record_and_back_off(self, code: int, message: str | None = None) -> Operation[None]:
        """Pause the operation before a retry, and remember this error as the reason to raise if it
        times out."""
        self.error = ApiError(ErrorCode(code), message)
        yield Pause(why=str(self.error))


# --- the cluster and its topics -----------------------------------------------------------


def cluster() -> Operation[r.Cluster]:
    """The id of the cluster, its running brokers and the controller id."""
    response = yield from fetch_metadata([])
    brokers = [r.Broker(node.node_id, node.host, node.port, node.rack) for node in response.brokers]
    brokers.sort(key=lambda broker: broker.id)
    return r.Cluster(response.cluster_id, response.controller_id, brokers)


def api_versions(broker: int) -> Operation[list[r.ApiVersions]]:
    """The APIs that this broker offers or this client knows, sorted by key."""
    response = yield from send_until_response(broker, api_versions_request())
    raise_for_error(response.error_code)
    offers = {api.api_key: range(api.min_version, api.max_version + 1) for api in response.api_keys}
    result = []
    for key in sorted({*offers, *APIS}):
        offered = offers.get(key, range(0))
        if (api := APIS.get(key)) is None:
            result.append(r.ApiVersions(key, "", offered, usable=range(0)))
            continue
        usable_start = max(offered.start, api.versions.low)
        usable_end = min(offered.stop, api.versions.high + 1)
        result.append(r.ApiVersions(key, api.name, offered, range(usable_start, usable_end)))
    return result


def topics(
    names: Sequence[TopicName] | None = None, *, internal: bool = False
) -> Operation[list[r.Topic]]:
    """Describe all topics, or the topics with these names, sorted by name.

    Raises ApiError when one of `names` does not exist. `internal` includes internal topics such as
    `__consumer_offsets` when `names` is None."""
    response = yield from _fetch_complete_metadata(names)
    result = []
    for topic in sorted(response.topics, key=lambda entry: entry.name or ""):
        if names is not None:
            raise_for_error(topic.error_code, _missing_topic_message(topic), "")
        elif topic.error_code or (topic.is_internal and not internal):
            continue
        partitions = [_to_partition(topic.name or "", part) for part in topic.partitions]
        partitions.sort(key=lambda part: part.index)
        id = topic_id_text(topic.topic_id)
        result.append(r.Topic(topic.name or "", id, topic.is_internal, partitions))
    return result


def partitions_known_to(broker: int, topic: str) -> Operation[list[r.Partition]]:
    """Describe the partitions of a topic as this one broker knows them.

    The broker's metadata may be out of date."""
    response = yield from send_until_response(broker, metadata_request([topic]), METADATA_VERSION)
    return [_to_partition(topic, part) for entry in response.topics for part in entry.partitions]


def _to_partition(topic: str, part: m.MetadataResponsePartition) -> r.Partition:
    brokers = list(part.replica_nodes), list(part.isr_nodes), list(part.offline_replicas)
    return r.Partition(part.partition_index, part.leader_id, part.leader_epoch, *brokers, topic)


def fetch_metadata(names: Iterable[str] | None) -> Operation[m.MetadataResponse]:
    """Request Metadata about these topics, or about all (None), without creating any."""
    return send_until_response(ANY, metadata_request(names), METADATA_VERSION)


def _fetch_complete_metadata(names: Sequence[str] | None) -> Operation[m.MetadataResponse]:
    """Request Metadata until no topic has a transient error, as new topics do."""
    with LastRetryError() as reason:
        while True:
            response = yield from fetch_metadata(names)
            failing = (entry for entry in response.topics if entry.error_code in TRANSIENT)
            if (topic := next(failing, None)) is None:
                return response
            code = ErrorCode(topic.error_code)
            yield from reason.record_and_back_off(code, f"topic {topic.name}: {code.name}")


def _missing_topic_message(topic: m.MetadataResponseTopic) -> str | None:
    if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return f"there is no topic {topic.name}"
    return None


def create_topic(
    name: TopicName,
    num_partitions: int = -1,
    replication_factor: int = -1,
    configs: Mapping[str, str] | None = None,
) -> Operation[r.CreatedTopic]:
    """Create a topic. -1 stands for the cluster's default.

    Raises ApiError, with TOPIC_ALREADY_EXISTS if a topic has this name already."""
    [created] = yield from create_topics(
        [r.NewTopic(name, num_partitions, replication_factor, configs or {})]
    )
    return created


def create_topics(
    topics: Sequence[r.NewTopic], *, validate_only: bool = False
) -> Operation[list[r.CreatedTopic]]:
    """Create topics with one request. With `validate_only`, the cluster only checks them.

    Raises ApiError for the first topic that is refused; others may have been created."""
    created = []
    for name, result in (yield from try_create_topics(topics, validate_only=validate_only)).items():
        if isinstance(result, ApiError):
            raise_for_error(result.code, result.message, name if len(topics) > 1 else "")
        else:
            created.append(result)
    return created


def try_create_topics(
    topics: Sequence[r.NewTopic], *, validate_only: bool = False
) -> Operation[dict[str, r.CreatedTopic | ApiError]]:
    """Create topics with one request. Returns the result or the error of each, in their order."""
    creatable_topics = [
        ct.CreatableTopic(
            name=topic.name,
            num_partitions=topic.num_partitions,
            replication_factor=topic.replication_factor,
            assignments=[
                ct.CreatableReplicaAssignment(
                    partition_index=index, broker_ids=cast("list[int]", brokers)
                )
                for index, brokers in enumerate(topic.assignments)
            ],
            configs=[
                ct.CreatableTopicConfig(name=key, value=str(value))
                for key, value in topic.configs.items()
            ],
        )
        for topic in topics
    ]
    request = ct.CreateTopicsRequest(
        topics=creatable_topics, timeout_ms=ORDER_MS, validate_only=validate_only
    )
    results = {result.name: result for result in (yield from send_to_controller(request)).topics}
    return {topic.name: _creation_result(results[topic.name], validate_only) for topic in topics}


def _creation_result(
    result: ct.CreatableTopicResult, with_configs: bool
) -> r.CreatedTopic | ApiError:
    if result.error_code:
        return ApiError(ErrorCode(result.error_code), result.error_message)
    values: dict[str, str] = {}
    if with_configs and result.configs:
        values = {
            config.name: config.value for config in result.configs if config.value is not None
        }
    return r.CreatedTopic(
        result.name, result.num_partitions, result.replication_factor, values or None
    )


def delete_topics(*names: TopicName) -> Operation[None]:
    """Delete topics with all their records.

    Raises ApiError for the first topic that could not be deleted; others may have been deleted."""
    for name, error in (yield from try_delete_topics(names)).items():
        raise_for_error(error.code, error.message, name if len(names) > 1 else "")


def try_delete_topics(names: Sequence[str]) -> Operation[dict[str, ApiError]]:
    """Delete topics with one request. Returns the errors of the topics that were not deleted."""
    states = [dt.DeleteTopicState(name=name) for name in names]
    request = dt.DeleteTopicsRequest(topics=states, topic_names=list(names), timeout_ms=ORDER_MS)
    response = yield from send_to_controller(request)
    return collect_errors((topic.name or "", topic) for topic in response.responses)


def add_partitions(
    name: TopicName, count: int, *, assignments: Sequence[list[BrokerId]] | None = None
) -> Operation[None]:
    """Raise the number of partitions of a topic to `count`. It can never be lowered.

    `assignments` has the broker ids of each new partition; by default the cluster chooses them."""
    placed = None if assignments is None else [*map(cp.CreatePartitionsAssignment, assignments)]
    request_topic = cp.CreatePartitionsTopic(name=name, count=count, assignments=placed)
    request = cp.CreatePartitionsRequest(topics=[request_topic], timeout_ms=ORDER_MS)
    [result] = (yield from send_to_controller(request)).results
    raise_for_result(result)


def elect_leaders(
    partitions: Iterable[TopicPartition] | None = None,
    *,
    unclean: bool = False,
    timeout_ms: int = ORDER_MS,
) -> Operation[list[r.Election]]:
    """Elect the preferred replicas as leaders of these partitions, or of all.

    With `unclean`, elect any running replica in partitions without a leader. Records that this
    replica does not have are lost. The timeout is how long the election may take."""
    request_topics = None
    if partitions is not None:
        request_topics = build_request_topics(
            partitions, el.TopicPartitions, lambda tp: tp.partition
        )
    request = el.ElectLeadersRequest(
        election_type=int(unclean), topic_partitions=request_topics, timeout_ms=timeout_ms
    )
    response = yield from send_to_controller(request, timeout_ms)
    raise_for_error(response.error_code)
    return [
        r.Election(
            TopicPartition(topic.topic, result.partition_id),
            ErrorCode(result.error_code).name if result.error_code else None,
            result.error_message or None,
        )
        for topic in response.replica_election_results
        for result in topic.partition_result
    ]


# --- configs ------------------------------------------------------------------------------


def configs(
    name: ResourceName, kind: str = "topic", *, with_synonyms: bool = False
) -> Operation[list[r.Config]]:
    """The configs of a topic, or of a broker (`kind="broker"`, `name` is its id) or a group.

    `with_synonyms` adds to each config the values at all levels, such as the broker's default."""
    name = resource_name(name, kind)
    broker = _broker_for_configs(kind, name)
    resource = dc.DescribeConfigsResource(
        resource_type=KINDS[kind], resource_name=name, configuration_keys=None
    )
    request = dc.DescribeConfigsRequest(
        resources=[resource], include_synonyms=with_synonyms, include_documentation=True
    )
    response = yield from send_with_retries(broker, request)
    [result] = response.results
    raise_for_result(result)
    return [
        r.Config(
            config.name,
            config.value,
            _source_name(config.config_source),
            config.read_only,
            config.is_sensitive,
            config.documentation,
            (config.documentation or "").partition(NO_EFFECT)[2],
            [r.ConfigSynonym(s.name, s.value, _source_name(s.source)) for s in config.synonyms],
        )
        for config in result.configs
    ]


def _source_name(source: int) -> str:
    return SOURCES.get(source, str(source))


def alter_configs(
    name: ResourceName,
    changes: Mapping[str, str] | None = None,
    removed: Sequence[str] = (),
    kind: str = "topic",
    *,
    validate_only: bool = False,
) -> Operation[None]:
    """Set the configs in `changes`, and reset those in `removed` to their defaults.

    `name` and `kind` are as for `configs`; the broker "" stands for all brokers. Other configs stay
    as they are. With `validate_only`, the cluster only checks the changes. Raises ApiError when a
    change is refused; then no config is changed."""
    name = resource_name(name, kind)
    broker = _broker_for_configs(kind, name)
    altered = [ac.AlterableConfig(key, SET, value) for key, value in (changes or {}).items()]
    altered += [ac.AlterableConfig(key, DELETE, None) for key in removed]
    resource = ac.AlterConfigsResource(
        resource_type=KINDS[kind], resource_name=name, configs=altered
    )
    request = ac.IncrementalAlterConfigsRequest(resources=[resource], validate_only=validate_only)
    sending = send_to_controller(request) if broker == ANY else send_with_retries(broker, request)
    [result] = (yield from sending).responses
    raise_for_result(result)


def _broker_for_configs(kind: str, name: str) -> int:
    """Return the broker to ask for configs. The configs of a broker are known only to that
    broker."""
    if kind not in KINDS:
        raise ArgumentError(f"kind must be one of {', '.join(KINDS)}, not {kind!r}")
    if kind == "broker" and name and not name.removeprefix("-").isdecimal():
        raise ArgumentError(f"name must be the id of a broker, not {name!r}")
    if kind == "broker" and name:
        return int(name)
    return ANY


# --- requests to the leaders of partitions ------------------------------------------------


def partitions_with_leader(partitions: Iterable[TopicPartition]) -> Operation[list[TopicPartition]]:
    """Return the given partitions that exist and have a leader, sorted."""
    sorted_partitions = sorted(set(partitions))
    leaders = leaders_in_metadata(
        (yield from fetch_metadata(sorted({tp.topic for tp in sorted_partitions})))
    )
    return [tp for tp in sorted_partitions if leaders.get(tp, NO_LEADER) != NO_LEADER]


def offsets(
    partitions: Iterable[TopicPartition],
    at: int = LATEST,
    isolation_level: str = "read_uncommitted",
) -> Operation[dict[TopicPartition, r.Offset]]:
    """Look up an offset in each of these partitions.

    `at` is a time in ms, for the first record at or after it, or one of the constants LATEST (the
    end of the log), EARLIEST (its start) and MAX_TIMESTAMP (the record with the largest timestamp).
    With the isolation level `read_committed`, the log ends before the first open transaction.
    Raises ApiError when a partition does not exist or has no leader."""
    isolation = isolation_level_code(isolation_level)

    def build_list_offsets(of_leader: list[TopicPartition]) -> Message:
        return partition_requests.list_offsets_request(dict.fromkeys(of_leader, at), isolation)

    results = yield from send_to_leaders(partitions, build_list_offsets)
    return {
        tp: r.Offset(part.offset, part.timestamp, leader) for tp, (part, leader) in results.items()
    }


def delete_records(
    before: Mapping[TopicPartition, int], timeout_ms: int = ORDER_MS
) -> Operation[dict[TopicPartition, r.Offset | ApiError]]:
    """Delete the records before these offsets.

    Returns for each partition its new log start offset, or an ApiError if it was refused there. So
    some partitions can succeed while others fail."""

    def delete_records_entry(tp: TopicPartition) -> dr.DeleteRecordsPartition:
        return dr.DeleteRecordsPartition(partition_index=tp.partition, offset=before[tp])

    def build_delete_records(of_leader: list[TopicPartition]) -> Message:
        topics = build_request_topics(of_leader, dr.DeleteRecordsTopic, delete_records_entry)
        return dr.DeleteRecordsRequest(topics=topics, timeout_ms=timeout_ms)

    response_ms = timeout_ms + 5_000
    results = yield from send_to_leaders(
        before, build_delete_records, response_ms, returns_errors=True
    )
    return {
        tp: r.Offset(part.low_watermark, -1, leader)
        if not part.error_code
        else ApiError(ErrorCode(part.error_code))
        for tp, (part, leader) in results.items()
    }


def send_to_leaders(
    partitions: Iterable[TopicPartition],
    build_request: Callable[[list[TopicPartition]], Message],
    timeout_ms: int | None = None,
    *,
    returns_errors: bool = False,
    topics_of: Callable[[Any], Iterable[Any]] = operator.attrgetter("topics"),
) -> Operation[dict[TopicPartition, tuple[Any, int]]]:
    """Send a request to the leaders of these partitions.

    Returns for each partition its part of the response, and the id of the leader. The request is
    repeated for partitions whose leader has changed. `topics_of` returns the topics of a
    response."""
    left = sorted(set(partitions))
    results: dict[TopicPartition, tuple[Any, int]] = {}
    with LastRetryError() as reason:
        while left:
            leaders = yield from _find_leaders(left)
            by_leader: dict[int, list[TopicPartition]] = {}
            for tp in left:
                if leaders[tp] == NO_LEADER:
                    reason.error = ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"{tp} has no leader")
                else:
                    by_leader.setdefault(leaders[tp], []).append(tp)
            partitions_by_leader = sorted(by_leader.items())
            responses = yield [
                SendRequest(id, build_request(chunk), timeout_ms=timeout_ms)
                for id, chunk in partitions_by_leader
            ]
            for (leader, _), response in zip(partitions_by_leader, responses, strict=True):
                for tp, part in partition_results(() if response is None else topics_of(response)):
                    code = ErrorCode(part.error_code)
                    is_final = returns_errors and code is ErrorCode.REQUEST_TIMED_OUT
                    if code in ASK_AGAIN and not is_final:
                        reason.error = ApiError(code, f"{tp}: {code.name}")
                        continue
                    if not returns_errors:
                        raise_for_error(code, None, str(tp))
                    results[tp] = part, leader
            left = [tp for tp in left if tp not in results]
            if left:
                yield Pause(why=str(reason.error or ""))
    return dict(sorted(results.items()))


def _find_leaders(partitions: Sequence[TopicPartition]) -> Operation[dict[TopicPartition, int]]:
    """Return the leader of each of these partitions.

    Raises ApiError when a partition does not exist."""
    response = yield from _fetch_complete_metadata(sorted({tp.topic for tp in partitions}))
    for topic in response.topics:
        raise_for_error(topic.error_code, _missing_topic_message(topic))
    leaders = leaders_in_metadata(response)
    for tp in partitions:
        if tp not in leaders:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition {tp}")
    return leaders


def leaders_in_metadata(response: m.MetadataResponse) -> dict[TopicPartition, int]:
    return {tp: part.leader_id for tp, part in partition_results(response.topics)}
