"""No value at a limit of its field ends a server, neither at once nor when it is listed or loaded.

The plugin `server_logs` fails these tests for a traceback in a log.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import select
import socket
import time
from collections.abc import Iterator

import pytest

from kcluster import AsyncAdmin, Cluster
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.errors import InvalidInput
from kcluster.wire.apis import APIS
from kcluster.wire.codec.fields import fields_of
from kcluster.wire.codec.message import Message
from kcluster.wire.codec.types import STRING
from kcluster.wire.messages.describe_acls import DescribeAclsRequest
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse
from kcluster.wire.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from tests.support.live.limit_requests import TOPIC, LimitCase, limit_cases, request_bytes
from tests.support.raw_connection import Connection
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home")]

DEADLINE_S = 0.05
"""How long a request may take before the next one is sent. Many wait on purpose."""

BY_NAME = {api.name: api for api in APIS.values()}
DESCRIBING = {
    "ListGroups": (
        "DescribeGroups", "ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe",
    ),
    "ListTransactions": ("DescribeTransactions",),
}  # fmt: skip


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    config = {"super.users": "User:ANONYMOUS", "group.initial.rebalance.delay.ms": 0}
    with Cluster(brokers=2, acls=True, config=config) as cluster:
        yield cluster


@pytest.mark.timeout(120)
def test_a_sample_of_the_limits_ends_no_server(cluster: Cluster) -> None:
    cases = [case for api in APIS.values() for case in limit_cases(api)]
    sweep(cluster, random.Random(164).sample(cases, 300))


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", BY_NAME)
def test_no_limit_ends_a_server(cluster: Cluster, name: str) -> None:
    sweep(cluster, list(limit_cases(BY_NAME[name])))


def sweep(cluster: Cluster, cases: list[LimitCase]) -> None:
    addresses = parse_bootstrap(cluster.bootstrap)
    pids = process_ids(cluster)
    load_coordinators(addresses[0])
    for number, case in enumerate(cases):
        frame = request_bytes(case, f"id-{number}", topic_id(cluster, addresses[0]))
        try:
            send_to_all(addresses, frame)
        except ConnectionRefusedError:
            pytest.fail(f"a broker has ended after {cases[number - 1]}")
        if case.api.name == "AlterClientQuotas":  # A quota is used only by the next request.
            write = LimitCase(BY_NAME["Produce"], 9, ("acks",), 1)
            send_to_all(addresses, request_bytes(write, "", bytes(16)))
    for address in addresses:
        list_and_describe(address)
    assert process_ids(cluster) == pids

    cluster.kill(1, 2)
    cluster.kill(controller=True)
    cluster.repair()
    pids = process_ids(cluster)
    load_coordinators(addresses[0])
    for address in addresses:
        list_and_describe(address)
    assert process_ids(cluster) == pids


def process_ids(cluster: Cluster) -> list[int | None]:
    status = cluster.status()
    return [status.coordinator.pid, *(broker.pid for broker in status.brokers)]


def topic_id(cluster: Cluster, address: tuple[str, int]) -> bytes:
    """Return the id of the topic that the requests use. Some of them delete it."""
    with Connection(address) as connection:
        response = connection.ask(MetadataRequest(topics=None), MetadataResponse, 12)
    for topic in response.topics:
        if topic.name == TOPIC:
            return topic.topic_id
    cluster.topic(TOPIC, num_partitions=1, replication_factor=2)
    return topic_id(cluster, address)


def load_coordinators(address: tuple[str, int]) -> None:
    with Connection(address) as connection:
        for key_type in (0, 1):
            request = FindCoordinatorRequest(key="a", key_type=key_type)
            wait_until(
                lambda r=request: not connection.ask(r, FindCoordinatorResponse, 3).error_code,
                "there is a coordinator",
            )


def send_to_all(addresses: list[tuple[str, int]], frame: bytes) -> None:
    """Send a request to each broker, so that it reaches the leader and the coordinator."""
    with contextlib.ExitStack() as stack:
        waiting = [stack.enter_context(socket.create_connection(at, 10)) for at in addresses]
        for connection in waiting:
            with contextlib.suppress(ConnectionResetError, BrokenPipeError):
                connection.sendall(frame)
        deadline = time.monotonic() + DEADLINE_S
        while waiting and (left_s := deadline - time.monotonic()) > 0:
            ready, _, _ = select.select(waiting, [], [], left_s)
            waiting = [connection for connection in waiting if connection not in ready]


def list_and_describe(address: tuple[str, int]) -> None:
    """Ask for all that the broker has, in the oldest and the newest version of each API."""

    def ask(request: Message) -> Message:
        api = APIS[request.KEY]
        with Connection(address) as connection:
            connection.ask(request, api.response_class, api.versions.low)
            return connection.ask(request, api.response_class, api.versions.high)

    def ask_for(name: str, ids: list[str]) -> None:
        cls = BY_NAME[name].request_class
        [field] = [field for field in fields_of(cls) if field.is_array and field.type == STRING]
        ask(cls(**{field.name: ids}))

    for listing, names in DESCRIBING.items():
        request = BY_NAME[listing].request_class()
        wait_until(lambda r=request: not ask(r).error_code, "the coordinators have loaded")
        response = ask(request)
        if listing == "ListGroups":
            ids = [group.group_id for group in response.groups]
            for id in ids:
                group = OffsetFetchRequestGroup(group_id=id, topics=None)
                ask(OffsetFetchRequest(group_id=id, topics=[], groups=[group]))
        else:
            ids = [state.transactional_id for state in response.transaction_states]
        for name in names:
            ask_for(name, ids)
    ask(
        DescribeAclsRequest(
            resource_type_filter=1,
            resource_name_filter=None,
            pattern_type_filter=1,
            principal_filter=None,
            host_filter=None,
            operation=1,
            permission_type=1,
        )
    )
    for name in ("DescribeClientQuotas", "DescribeUserScramCredentials", "DescribeLogDirs"):
        ask(BY_NAME[name].request_class())
    for resource in ask(BY_NAME["ListConfigResources"].request_class()).config_resources:
        described = DescribeConfigsResource(resource.resource_type, resource.resource_name, None)
        ask(DescribeConfigsRequest(resources=[described]))


@pytest.mark.extended
def test_a_value_that_does_not_fit_fails_only_its_own_call(cluster: Cluster) -> None:
    too_long = "x" * 32_768
    cluster.topic("orders")
    with cluster.producer() as producer:
        with pytest.raises(InvalidInput):
            producer.send(too_long, "lost")
        producer.wait(producer.send("orders", "tea"))

    async def call_side_by_side() -> list[object]:
        async with AsyncAdmin(cluster.bootstrap) as admin:
            calls = admin.describe_group(too_long), admin.broker_ids()
            return await asyncio.gather(*calls, return_exceptions=True)

    refused, ids = asyncio.run(call_side_by_side())
    assert (type(refused), ids) == (InvalidInput, [1, 2])


@pytest.mark.extended
def test_a_consumer_with_the_longest_client_id_joins_its_group(cluster: Cluster) -> None:
    cluster.topic("orders").send("tea")
    with cluster.consumer("orders", group_id="billing", client_id="x" * 32_767) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"tea"]
