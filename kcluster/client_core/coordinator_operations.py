"""Requests of Admin to the coordinators of consumer groups and of transactions.

The coordinator of a group or of a transactional id is the leader of its partition of an internal
topic. While it moves to another broker or loads its state, requests are repeated until the
operation times out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from kcluster.basics.partitions import NO_LEADER, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicPartition
from kcluster.client_core.admin import ANY, Operation, SendRequest
from kcluster.client_core.coordinator_connection import (
    FIND_COORDINATOR_VERSION,
    NOT_YET,
    find_coordinator_request,
)
from kcluster.client_core.exchange import METADATA_VERSION, metadata_request
from kcluster.client_core.operations import (
    LastRetryError,
    fetch_metadata,
    raise_for_error,
    raise_for_result,
    send_until_response,
)
from kcluster.client_core.partition_requests import partition_results
from kcluster.client_core.results import GroupListing
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.describe_cluster import DescribeClusterRequest
from kcluster.wire.messages.metadata import MetadataResponse

REPEATED: Final = NOT_YET | {ErrorCode.CONCURRENT_TRANSACTIONS}
"""Errors after which a request is repeated. CONCURRENT_TRANSACTIONS means that the last transaction
of the transactional id is still being completed."""

FIRST_TIMEOUT_MS: Final = 1_000
LAST_TIMEOUT_MS: Final = 8_000
"""How long to wait for a response of a coordinator, at the first attempt and at most.

When a coordinator hangs, the controller elects another broker after the session timeout, and
Metadata names the new coordinator."""

KEYS_PER_REQUEST: Final = 100
"""How many groups or transactional ids one request names. Our brokers may delay a request that
names more by seconds (`ordinary_objects` in `kcluster/basics/limits.py`)."""


class CoordinatorType(NamedTuple):
    """A type of coordinator: the group coordinator or the transaction coordinator."""

    key_type: int
    """The key type in FindCoordinator."""
    name: str
    topic: str
    """The internal topic whose leaders are the coordinators."""


GROUPS: Final = CoordinatorType(0, "group", OFFSETS_TOPIC)
TRANSACTIONS: Final = CoordinatorType(1, "transactional id", TRANSACTIONS_TOPIC)

Leaders = dict[TopicPartition, tuple[int, int]]
"""The leader's broker id and the leader epoch of each partition."""


def if_supported[T](operation: Operation[T]) -> Operation[T | None]:
    """Run an operation and return its result, or None if a broker does not support one of its
    requests."""
    try:
        return (yield from operation)
    except ApiError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return None


# --- one coordinator ----------------------------------------------------------------------


def find_coordinator(coordinator_type: CoordinatorType, key: str) -> Operation[int]:
    """Return the id of the broker that coordinates this group or transactional id, which need not
    exist."""
    with LastRetryError() as reason:
        while True:
            request = find_coordinator_request(coordinator_type.key_type, [key])
            response = yield from send_until_response(ANY, request, FIND_COORDINATOR_VERSION)
            result = response.coordinators[0] if response.coordinators else response
            if result.error_code not in NOT_YET:
                raise_for_result(result, f"{coordinator_type.name} {key}")
                return int(result.node_id)
            yield from reason.record_and_back_off(result.error_code, result.error_message)


def send_to_coordinator(
    coordinator_type: CoordinatorType,
    key: str,
    request: Message,
    code_of: Callable[[Any], int] = lambda response: response.error_code,
    version: int | None = None,
    *,
    is_read_only: bool = False,
) -> Operation[tuple[Any, int]]:
    """Send a request to a coordinator. Returns the response and the coordinator's id.

    `code_of` returns the error code of a response, which decides whether to repeat the request. A
    request that changes nothing (`is_read_only`) has a short timeout, so that it soon reaches the
    next coordinator when the current coordinator hangs."""
    timeout_ms = FIRST_TIMEOUT_MS
    with LastRetryError() as reason:
        while True:
            broker = yield from find_coordinator(coordinator_type, key)
            request_ms = timeout_ms if is_read_only else None
            response = yield SendRequest(broker, request, version, request_ms)
            timeout_ms = min(2 * timeout_ms, LAST_TIMEOUT_MS)
            code = ErrorCode.COORDINATOR_NOT_AVAILABLE if response is None else code_of(response)
            if code not in REPEATED:
                return response, broker
            yield from reason.record_and_back_off(
                code, f"{coordinator_type.name} {key}: {ErrorCode(code).name}"
            )


# --- several coordinators -----------------------------------------------------------------


def split_into_chunks[T](keys: Mapping[T, Sequence[str]]) -> list[tuple[T, list[str]]]:
    """Return the items of `keys`, with each list split into chunks of at most KEYS_PER_REQUEST."""
    return [
        (receiver, list(all[at : at + KEYS_PER_REQUEST]))
        for receiver, all in keys.items()
        for at in range(0, len(all), KEYS_PER_REQUEST)
    ]


def names_by_coordinator(listings: Iterable[GroupListing]) -> dict[int, list[str]]:
    """Group the names of listed groups by the id of their coordinator. Each name occurs once."""
    names: dict[int, list[str]] = {}
    for listing in {listing.group: listing for listing in listings}.values():
        names.setdefault(listing.coordinator, []).append(listing.group)
    return names


def keys_by_coordinator(
    coordinator_type: CoordinatorType, keys: Sequence[str]
) -> Operation[dict[int, list[str]]]:
    """Look up the coordinators of these groups or transactional ids, and group the keys by broker
    id.

    Keys without a coordinator are left out. All keys are left out if the broker cannot look up
    several keys with one request (KIP-699)."""
    by_broker: dict[int, list[str]] = {}
    for broker, chunk in split_into_chunks({ANY: keys}):
        request = find_coordinator_request(coordinator_type.key_type, chunk)
        response = yield from if_supported(
            send_until_response(broker, request, FIND_COORDINATOR_VERSION)
        )
        if response is None:
            break
        for result in response.coordinators:
            if not result.error_code:
                by_broker.setdefault(result.node_id, []).append(result.key)
    return by_broker


# --- all coordinators ---------------------------------------------------------------------


def send_to_all_coordinators(
    coordinator_type: CoordinatorType, request: Message
) -> Operation[list[tuple[int, Any]]]:
    """Send a request that lists something to all coordinators. Returns (broker id, response) of
    each.

    Raises ApiError when some groups or transactional ids have no coordinator, or a possible
    coordinator does not respond, and that lasts until the operation times out."""
    # The responses are used only if no coordinator has changed while they were collected; otherwise
    # everything is repeated.
    timeout_ms = FIRST_TIMEOUT_MS
    with LastRetryError() as reason:
        while True:
            before, brokers = yield from _possible_coordinators(coordinator_type)
            code = int(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            if lost := [tp for tp, (leader, _) in before.items() if leader == NO_LEADER]:
                yield from reason.record_and_back_off(code, f"{min(lost)} has no leader")
                continue
            if brokers and (
                yield from _leaders_know_they_lead(coordinator_type, brokers, before, timeout_ms)
            ):
                responses = yield [
                    SendRequest(id, request, timeout_ms=timeout_ms) for id in brokers
                ]
                codes = [code if reply is None else reply.error_code for reply in responses]
                refused = next((error for error in codes if error in NOT_YET), None)
                if refused is None:
                    after = yield from _possible_coordinators(coordinator_type)
                    if after == (before, brokers):
                        break
                code = refused or code
            timeout_ms = min(2 * timeout_ms, LAST_TIMEOUT_MS)
            yield from reason.record_and_back_off(code)
    for response in responses:
        raise_for_error(response.error_code)
    return list(zip(brokers, responses, strict=True))


def _possible_coordinators(
    coordinator_type: CoordinatorType,
) -> Operation[tuple[Leaders, list[int]]]:
    """Return the leaders of the internal topic, and the ids of the brokers that may be
    coordinators.

    If the internal topic cannot be described, every broker may be a coordinator. That is common:
    ACLs often forbid describing the topic, and some cloud services say that it does not exist."""
    response = yield from fetch_metadata([coordinator_type.topic])
    leaders = _partition_leaders(response)
    ids = {leader for leader, _ in leaders.values()} or {node.node_id for node in response.brokers}
    if any(topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for topic in response.topics):
        ids &= (yield from if_supported(_unfenced_brokers())) or ids
    return leaders, sorted(ids)


def _unfenced_brokers() -> Operation[set[int] | None]:
    """Return the brokers that DescribeCluster lists, or None if it gives no list.

    Our Metadata still lists a broker for some seconds after it was fenced. DescribeCluster leaves
    it out at once (KIP-1073)."""
    response = yield SendRequest(ANY, DescribeClusterRequest(), timeout_ms=FIRST_TIMEOUT_MS)
    if response is None or response.error_code:
        return None
    return {broker.broker_id for broker in response.brokers}


def _partition_leaders(response: MetadataResponse) -> Leaders:
    parts = partition_results(response.topics)
    return {tp: (part.leader_id, part.leader_epoch) for tp, part in parts}


def _leaders_know_they_lead(
    coordinator_type: CoordinatorType, brokers: list[int], leaders: Leaders, timeout_ms: int
) -> Operation[bool]:
    """Whether each broker knows all partitions that it leads.

    A broker that does not know such a partition yet would leave the groups or transactional ids of
    that partition out of the list."""
    if not leaders:
        return True
    request = metadata_request([coordinator_type.topic])
    responses = yield [SendRequest(id, request, METADATA_VERSION, timeout_ms) for id in brokers]
    leaders_by_broker = {
        broker: {} if response is None else _partition_leaders(response)
        for broker, response in zip(brokers, responses, strict=True)
    }
    return all(leaders_by_broker[id].get(tp) == (id, epoch) for tp, (id, epoch) in leaders.items())
