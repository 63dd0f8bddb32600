"""A cluster with `like_kafka` beside a real broker of that release, both with their defaults."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kcluster import Cluster
from kcluster.client import Admin, TopicPartition
from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS, ConfigKey
from kcluster.config.groups import GROUP_SETTINGS
from kcluster.config.releases import LIKE_KAFKA
from kcluster.config.topics import MIN_ISR
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages import txn_offset_commit as txn
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from kcluster.wire.messages.join_group import JoinGroupRequestProtocol
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.streams_group_heartbeat import Subtopology, Topology
from tests.compat.java import tools
from tests.compat.kafkas.broker import BROKER_ID, ONE_BROKER, Kafka, running
from tests.support.core.broker.groups_harness import commit as offset_commit
from tests.support.core.broker.groups_harness import delete as offset_delete
from tests.support.core.broker.groups_harness import errors_of
from tests.support.core.broker.groups_harness import join as join_request
from tests.support.core.broker.harness import produce
from tests.support.core.broker.heartbeats import beat as consumer_beat
from tests.support.core.broker.shares.harness import beat as share_beat
from tests.support.core.coordinators.groups.streams import beat
from tests.support.waiting import wait_until
from tests.support.wire.api_gaps import GAPS

# The first test may wait for Maven.
pytestmark = [pytest.mark.compat(target="kafkas"), pytest.mark.timeout(1200)]

RELEASES = ["3.6.2", "3.9.1", "4.2.1", "4.3.1", "4.4.0"]
TOPIC = "orders"
NOT_READY = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
)
SOURCE = Path(__file__).with_name("NewConsumers.java")

NOT_OFFERED = {
    *(f"API {key}" for key in GAPS),
    *(
        f"{kind} {feature}.version"
        for kind in ("supported", "finalized")
        for feature in ("eligible.leader.replicas", "kraft")
    ),
}
"""The APIs and features for which docs/reference/kafka-apis.md says why they are missing."""

OWN_VALUES = {
    *ONE_BROKER,
    "default.replication.factor",
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "listener.security.protocol.map",
    "listeners",
    "log.dirs",
    "process.roles",
    "max.connections",
    "queued.max.request.bytes",
}
"""The settings of brokers that may differ: replication factors, the addresses and roles of
processes, and two bounds of a broker's memory."""

OWN_VALUES_BEFORE_4 = {
    "group.consumer.assignors",
    "group.share.partition.max.record.locks",
    "sasl.oauthbearer.expected.audience",
    *(name for name, setting in BROKER_SETTINGS.items() if setting.no_effect),
}
"""These keep the defaults of Kafka 4.4. The first two belong to groups that Kafka 3 does not have,
and the third is null there in place of an empty list."""

SAMPLES = {"boolean": "false", "int": "2000000", "long": "2000000", "string": "3.0"}
"""Values for the settings that have no default. The only such string is message.format.version."""


@dataclass
class Pair:
    kafka: Kafka
    real: Admin
    like: Admin
    like_bootstrap: str


@pytest.fixture(scope="module", params=RELEASES)
def pair(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, live_home: Path
) -> Iterator[Pair]:
    with (
        running(request.param, tmp_path_factory.mktemp("kafka"), {}) as kafka,
        Cluster(brokers=1, like_kafka=request.param.rpartition(".")[0]) as cluster,
        Admin(kafka.bootstrap) as real,
        Admin(cluster.bootstrap) as like,
    ):
        real.create_topic(TOPIC)
        like.create_topic(TOPIC)
        wait_until(lambda: real.partitions_with_leader([TopicPartition(TOPIC, 0)]), "the leader")
        yield Pair(kafka, real, like, cluster.bootstrap)


def assert_alike(real: Mapping[str, object], like: Mapping[str, object]) -> None:
    differences = [
        f"{name}: Kafka {real.get(name, 'lacks it')}, kcluster {like.get(name, 'lacks it')}"
        for name in sorted({*real, *like})
        if real.get(name, ...) != like.get(name, ...)
    ]
    if differences:
        pytest.fail("\n".join(differences), pytrace=False)


def offers(admin: Admin) -> dict[str, int]:
    """The highest version of each API and feature, and the finalized level of each feature."""
    said: ApiVersionsResponse = admin.ask(ApiVersionsRequest("kcluster", "1"))
    return {
        **{f"API {x.api_key}": x.max_version for x in said.api_keys},
        **{f"supported {x.name}": x.max_version for x in said.supported_features},
        **{f"finalized {x.name}": x.max_version_level for x in said.finalized_features},
    }


def test_apis_and_features_have_the_highest_versions_of_the_release(pair: Pair) -> None:
    real = {name: version for name, version in offers(pair.real).items() if name not in NOT_OFFERED}
    assert_alike(real, offers(pair.like))


def test_apis_have_the_lowest_versions_of_kafka_4(pair: Pair) -> None:
    if not pair.kafka.is_at_least(4):
        pytest.skip("Kafka 3 has the versions that 4.0 has removed")
    real, like = (
        {
            f"API {x.api_key}": x.min_version
            for x in admin.ask(ApiVersionsRequest("kcluster", "1")).api_keys
            if x.api_key not in GAPS
        }
        for admin in (pair.real, pair.like)
    )
    assert_alike(real, like)


def ready(ask: Callable[[], Any], code_of: Callable[[Any], int]) -> Any:
    """The first response from a coordinator that has loaded its state."""

    def response_if_ready() -> Any:
        response = ask()
        return code_of(response) not in NOT_READY and response

    return wait_until(response_if_ready, "a coordinator")


def new_answers(admin: Admin) -> dict[str, object]:
    """The errors for requests in the versions that Kafka 4.4 has added."""
    responses_by_case: dict[str, object] = {}
    own = admin.ask(MetadataRequest(topics=[MetadataRequestTopic(name=TOPIC)]))
    for cluster, cluster_id in {"own": own.cluster_id, "other": "other", "no": None}.items():
        for node_id in (-1, BROKER_ID, BROKER_ID + 1):
            said = admin.ask(ApiVersionsRequest("kcluster", "1", cluster_id, node_id))
            responses_by_case[f"{cluster} cluster, node {node_id}"] = (
                said.error_code,
                bool(said.api_keys),
            )

    for kind in (0, 1):
        find = FindCoordinatorRequest(coordinator_keys=["g"], key_type=kind)
        ready(partial(admin.ask, find), lambda said: said.coordinators[0].error_code)
    init = InitProducerIdRequest(transactional_id="g", transaction_timeout_ms=60_000)
    producer = ready(partial(admin.ask, init), lambda said: said.error_code)

    def commit(topic_id: bytes, index: int, epoch: int) -> int:
        part = txn.TxnOffsetCommitRequestPartition(index)
        request = txn.TxnOffsetCommitRequest(
            transactional_id="g",
            group_id="g",
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            generation_id=epoch,
            member_id="m",
            topics=[txn.TxnOffsetCommitRequestTopic(topic_id=topic_id, partitions=[part])],
        )
        said = ready(partial(admin.ask, request), lambda x: x.topics[0].partitions[0].error_code)
        assert said.topics[0].topic_id == topic_id
        return int(said.topics[0].partitions[0].error_code)

    topic_id = own.topics[0].topic_id
    responses_by_case["missing group"] = commit(topic_id, 0, 1)
    join = ConsumerGroupHeartbeatRequest(
        "g", "m", rebalance_timeout_ms=60_000, subscribed_topic_names=[TOPIC], topic_partitions=[]
    )
    epoch = admin.ask(join).member_epoch
    responses_by_case["unknown id"] = commit(b"?" * 16, 0, epoch)
    responses_by_case["unknown partition"] = commit(topic_id, 1, epoch)
    for step in (-1, 0, 1):
        responses_by_case[f"member epoch {step:+}"] = commit(topic_id, 0, epoch + step)
    for result in admin.ask(DeleteGroupsRequest(["g", "missing"])).results:
        responses_by_case[f"delete {result.group_id}"] = result.error_code, result.error_message
    return responses_by_case


def test_the_versions_of_kafka_4_4_have_the_same_errors(pair: Pair) -> None:
    if not pair.kafka.is_at_least(4, 4):
        pytest.skip("this release lacks them")
    real = new_answers(pair.real)
    assert (real["member epoch -1"], real["member epoch +0"]) == (ErrorCode.STALE_MEMBER_EPOCH, 0)
    assert_alike(real, new_answers(pair.like))


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tools.compiled(SOURCE, tmp_path_factory.mktemp("classes"))


@pytest.mark.parametrize("kind", ["consumer", "share"])
def test_the_new_consumers_of_java_succeed_or_fail_alike(
    pair: Pair, classes: Path, kind: str
) -> None:
    def outcome(bootstrap: str) -> str:
        command = tools.java(SOURCE.stem, bootstrap, TOPIC, kind, classes=classes)
        return subprocess.check_output(command, text=True, timeout=180).strip()

    expected = "read" if pair.kafka.is_at_least(4) else "UnsupportedVersionException"
    assert (outcome(pair.kafka.bootstrap), outcome(pair.like_bootstrap)) == (expected, expected)


def verdicts(admin: Admin, kind: str, settings: Mapping[str, ConfigKey]) -> dict[str, str]:
    """`accepted` or the name of the error, for a usual value and for those around each bound."""
    verdict_by_setting = {}
    for name, setting in settings.items():
        usual = SAMPLES[setting.kind.name.lower()] if setting.default is None else setting.default
        bounds = [bound for bound in (setting.low, setting.high) if bound is not None]
        for value in usual, *(str(bound + step) for bound in bounds for step in (-1, 0, 1)):
            try:
                admin.alter_configs(TOPIC, {name: value}, kind=kind, validate_only=True)
                verdict_by_setting[f"{name}={value}"] = "accepted"
            except ApiError as error:
                verdict_by_setting[f"{name}={value}"] = error.code.name
    return verdict_by_setting


@pytest.mark.parametrize("kind", ["topic", "group"])
def test_settings_are_accepted_or_refused_alike(pair: Pair, kind: str) -> None:
    settings = TOPIC_SETTINGS if kind == "topic" else GROUP_SETTINGS
    real = verdicts(pair.real, kind, settings)
    assert ("accepted" in real.values()) == (kind == "topic" or pair.kafka.is_at_least(4))
    like = verdicts(pair.like, kind, settings)
    if kind == "topic" and not pair.kafka.is_at_least(4):
        # Bounds are those of Kafka 4.4. Kafka 3 accepts smaller segments (KIP-1030).
        del real["segment.bytes=1048575"], like["segment.bytes=1048575"]
    assert_alike(real, like)


def values(admin: Admin, name: str, kind: str) -> dict[str, str | None]:
    return {config.name: config.value for config in admin.configs(name, kind)}


def test_a_topic_lists_the_settings_and_defaults_of_the_release(pair: Pair) -> None:
    real, like = (values(admin, TOPIC, "topic") for admin in (pair.real, pair.like))
    assert_alike(real, like)


def test_a_group_lists_the_settings_and_defaults_of_the_release(pair: Pair) -> None:
    if not pair.kafka.is_at_least(4):
        pytest.skip("Kafka 3 has no settings of groups")
    assert_alike(*(values(admin, "a-group", "group") for admin in (pair.real, pair.like)))


def test_a_broker_has_the_defaults_of_the_release(pair: Pair) -> None:
    real, like = (values(admin, str(BROKER_ID), "broker") for admin in (pair.real, pair.like))
    names = (real.keys() & like.keys()) - OWN_VALUES
    if pair.kafka.is_at_least(4, 4):
        assert real.keys() == like.keys() - {LIKE_KAFKA}
    if not pair.kafka.is_at_least(4):
        names -= OWN_VALUES_BEFORE_4
    assert len(names) > 50
    assert_alike({x: real[x] for x in names}, {x: like[x] for x in names})


def test_only_kafka_3_6_refuses_acks_all_with_too_few_replicas(pair: Pair) -> None:
    def error(admin: Admin) -> int:
        admin.create_topic("strict", 1, 1, {MIN_ISR: "2"})
        wait_until(
            lambda: admin.partitions_with_leader([TopicPartition("strict", 0)]), "the leader"
        )
        request = produce(b"a")
        request.topic_data[0].name = "strict"
        return int(admin.ask(request, version=9).responses[0].partition_responses[0].error_code)

    expected = 0 if pair.kafka.is_at_least(3, 7) else ErrorCode.NOT_ENOUGH_REPLICAS
    assert (error(pair.real), error(pair.like)) == (expected, expected)


@pytest.mark.parametrize(
    "change", [(str(BROKER_ID), {MIN_ISR: "2"}, []), ("", {}, [MIN_ISR])], ids=["one", "removed"]
)
def test_the_min_isr_belongs_to_the_cluster_from_4_1_on(pair: Pair, change: Any) -> None:
    def error(admin: Admin) -> ErrorCode:
        try:
            admin.alter_configs(*change, kind="broker", validate_only=True)
        except ApiError as refusal:
            return refusal.code
        return ErrorCode.NONE

    expected = ErrorCode.INVALID_CONFIG if pair.kafka.is_at_least(4, 1) else ErrorCode.NONE
    assert (error(pair.real), error(pair.like)) == (expected, expected)


def ask_coordinator(admin: Admin, request: Any) -> Any:
    """The response to a heartbeat, once the group coordinator is ready."""
    find = FindCoordinatorRequest(coordinator_keys=[request.group_id])
    ready(partial(admin.ask, find), lambda said: said.coordinators[0].error_code)
    return ready(partial(admin.ask, request), lambda said: said.error_code)


def test_a_consumer_may_commit_with_an_earlier_epoch_from_4_3_on(pair: Pair) -> None:
    if not pair.kafka.is_at_least(4):
        pytest.skip("Kafka 3 has no consumer protocol")

    def error(admin: Admin) -> int:
        def heartbeat(member: str, epoch: int, topic: str) -> Any:
            request = ConsumerGroupHeartbeatRequest(
                group_id="epochs",
                member_id=member,
                member_epoch=epoch,
                instance_id=None,
                rack_id=None,
                rebalance_timeout_ms=60_000,
                subscribed_topic_names=[topic],
                topic_partitions=None if epoch else [],
            )
            return ask_coordinator(admin, request)

        earlier = heartbeat("a", 0, TOPIC).member_epoch
        heartbeat("b", 0, "other")
        wait_until(lambda: heartbeat("a", earlier, TOPIC).member_epoch > earlier, "a new epoch")
        request = offset_commit(
            group_id="epochs", member_id="a", generation_id_or_member_epoch=earlier
        )
        return int(admin.ask(request, version=9).topics[0].partitions[0].error_code)

    expected = 0 if pair.kafka.is_at_least(4, 3) else ErrorCode.STALE_MEMBER_EPOCH
    assert (error(pair.real), error(pair.like)) == (expected, expected)


def test_first_epochs_and_refusals_of_groups_are_those_of_the_release(pair: Pair) -> None:
    if not pair.kafka.is_at_least(4, 2):
        pytest.skip("this release has no share groups")

    def responses(admin: Admin) -> dict[str, object]:
        responses_by_case: dict[str, object] = {}

        def join(name: str, member_id: str, group: str, **fields: Any) -> None:
            response = ask_coordinator(admin, join_request(member_id, group, **fields))
            responses_by_case[name] = response.error_code, response.member_id == member_id

        responses_by_case["share epoch"] = ask_coordinator(
            admin, share_beat(group="queue")
        ).member_epoch
        responses_by_case["epoch"] = ask_coordinator(
            admin, consumer_beat(group_id="modern")
        ).member_epoch
        join("share group", "who", "queue")
        join("consumer group", "who", "modern", protocol_type="connect")
        join("unknown instance", "who", "modern", group_instance_id="i")
        join("missing group", "who", "missing")
        join("short session", "who", "modern", session_timeout_ms=1)
        ask_coordinator(admin, consumer_beat(epoch=-1, group_id="modern"))
        join("empty consumer group", "who", "modern")
        responses_by_case["type afterwards"] = admin.describe_group("modern").type
        unreadable = [JoinGroupRequestProtocol(name="range", metadata=b"")]
        join("first member", "", "classic", group_instance_id="i", protocols=unreadable)
        join("fenced", "who", "classic", group_instance_id="i")
        join("other protocol", "who", "classic", protocol_type="connect")
        deletion = offset_delete(TOPIC)
        deletion.group_id = "classic"
        responses_by_case["offset delete"] = errors_of(admin.ask(deletion))
        return responses_by_case

    assert_alike(responses(pair.real), responses(pair.like))


@pytest.mark.parametrize("fields", [{"instance_id": "one"}, {"task_offsets": []}], ids=str)
def test_a_streams_member_may_be_static_and_have_offsets_from_4_4_on(
    pair: Pair, fields: dict[str, Any]
) -> None:
    if not pair.kafka.is_at_least(4, 2):
        pytest.skip("this release has no streams groups")
    topology = Topology(0, [Subtopology("0", [TOPIC])])
    request = beat(group_id=next(iter(fields)), topology=topology, **fields)
    real, like = (ask_coordinator(admin, request) for admin in (pair.real, pair.like))
    expected_code = 0 if pair.kafka.is_at_least(4, 4) else ErrorCode.INVALID_REQUEST
    assert real.error_code == expected_code
    assert (like.error_code, like.error_message) == (real.error_code, real.error_message)
