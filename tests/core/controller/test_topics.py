"""CreateTopics, DeleteTopics, CreatePartitions: forwarded by a broker, answered when applied."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.metadata.records import GroupHashScheme
from kcluster.core.traces import PartitionsAdded
from kcluster.errors import ErrorCode, UsageError
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import encode
from kcluster.wire.messages import create_partitions as cp
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_topics as dt
from tests.support.core.controller.harness import ControllerHarness, only
from tests.support.core.controller.topic_requests import NUMBERS, create, forward, topic


def assigned(*replicas: list[int]) -> list[ct.CreatableReplicaAssignment]:
    return [
        ct.CreatableReplicaAssignment(partition_index=index, broker_ids=ids)
        for index, ids in enumerate(replicas)
    ]


def config(name: str, value: str | None) -> ct.CreatableTopicConfig:
    return ct.CreatableTopicConfig(name=name, value=value)


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    return controller


def test_a_new_topic_has_an_id_leaders_and_full_isrs(controller: ControllerHarness) -> None:
    (result,) = create(controller, topic("orders", 6, 3))
    assert (result.error_code, result.num_partitions, result.replication_factor) == (0, 6, 3)
    topic_image = controller.image.topics["orders"]
    assert topic_image.id == result.topic_id
    assert sorted(topic_image.partitions) == list(range(6))
    leaders = [state.leader for state in topic_image.partitions.values()]
    assert all(sorted(state.isr) == [1, 2, 3] for state in topic_image.partitions.values())
    assert {leaders.count(id) for id in (1, 2, 3)} == {2}


def test_a_new_offsets_topic_records_that_its_groups_are_placed_as_in_kafka(
    controller: ControllerHarness,
) -> None:
    create(controller, topic(OFFSETS_TOPIC, 12, 3))
    assert controller.image.topics[OFFSETS_TOPIC].group_placement is GroupHashScheme.ABSOLUTE_HASH


def test_defaults_are_one_partition_and_up_to_three_replicas(controller: ControllerHarness) -> None:
    (result,) = create(controller, topic("t"))
    assert (result.num_partitions, result.replication_factor) == (1, 3)


def test_a_configured_default_replication_factor_is_used() -> None:
    controller = ControllerHarness(default_replication_factor="4")
    controller.join(1, 2, 3, 4)
    (result,) = create(controller, topic("t"))
    assert result.replication_factor == 4


def test_a_new_topic_never_gets_the_id_of_another_one(controller: ControllerHarness) -> None:
    """The deletion of one would delete the other."""
    random_state = controller.core.random.getstate()
    (first,) = create(controller, topic("first"))
    controller.core.random.setstate(random_state)
    (second,) = create(controller, topic("second"))
    assert first.topic_id != second.topic_id


def test_names_that_differ_in_case_are_refused_only_where_the_file_system_ignores_case() -> None:
    for ignores_case in (False, True):
        controller = ControllerHarness(ignores_case=ignores_case)
        controller.join(1, 2, 3)
        results = create(controller, topic("orders"), topic("Orders"), topic("__Consumer_Offsets"))
        refused = ErrorCode.INVALID_TOPIC_EXCEPTION if ignores_case else ErrorCode.NONE
        assert [result.error_code for result in results] == [ErrorCode.NONE, refused, refused]
        assert not ignores_case or "collides with 'orders'" in results[1].error_message
        (late,) = create(controller, topic("ORDERS"))
        assert late.error_code == refused
        (internal,) = create(controller, topic(OFFSETS_TOPIC, 12, 3))
        assert internal.error_code == ErrorCode.NONE


def test_a_copy_in_which_topics_share_their_files_does_not_start() -> None:
    original = ControllerHarness()
    original.join(1, 2, 3)
    create(original, topic("orders"), topic("Orders"))
    with pytest.raises(UsageError, match="topics 'Orders' and 'orders' have the same files here"):
        ControllerHarness(disk=original.disk, incarnation=2, ignores_case=True)


def test_validate_only_checks_and_writes_nothing(controller: ControllerHarness) -> None:
    end = controller.core.log.end_offset
    good, bad = create(controller, topic("good", 3, 2), topic("bad", 0, 1), validate_only=True)
    assert (good.error_code, good.num_partitions) == (0, 3)
    assert bad.error_code == ErrorCode.INVALID_PARTITIONS
    assert controller.core.log.end_offset == end


@pytest.mark.parametrize("validate_only", [False, True])
@pytest.mark.parametrize(
    "others",
    [
        [topic("b", 1)],
        [topic("b")],
        [topic("b", assignments=assigned([1]))],
        [topic("invalid name", 1)],
        [topic("negative", -5), topic("b", 2**31 - 1)],
    ],
)
def test_a_request_for_too_many_partitions_creates_no_topic(
    controller: ControllerHarness, others: list[ct.CreatableTopic], validate_only: bool
) -> None:
    results = create(controller, topic("a", 10_000), *others, validate_only=validate_only)
    assert {result.error_code for result in results} == {ErrorCode.POLICY_VIOLATION}
    assert results[0].error_message.startswith(
        "Excessively large number of partitions per request."
    )
    assert not controller.image.topics


@pytest.mark.parametrize("validate_only", [False, True])
def test_a_request_at_the_limit_creates_the_topics_that_fit_into_the_cluster(
    controller: ControllerHarness, validate_only: bool
) -> None:
    create(controller, topic("old", 1))
    topics = topic("a", 9, 1), topic("b", 9991, 1), topic("twice", 5), topic("twice", 5)
    results = create(controller, *topics, validate_only=validate_only)
    assert [result.error_code for result in results] == [
        ErrorCode.NONE,
        ErrorCode.INVALID_PARTITIONS,
        ErrorCode.INVALID_REQUEST,
    ]


@pytest.mark.parametrize(
    ("request_topic", "code"),
    [
        (topic(""), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("."), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic(".."), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("a b"), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("ä"), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("../etc"), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("line\n"), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("x" * 250), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("here_now"), ErrorCode.INVALID_TOPIC_EXCEPTION),
        (topic("here.now"), ErrorCode.TOPIC_ALREADY_EXISTS),
        (topic("__cluster_metadata"), ErrorCode.INVALID_REQUEST),
        (topic("t", 0), ErrorCode.INVALID_PARTITIONS),
        (topic("t", -2), ErrorCode.INVALID_PARTITIONS),
        (topic("t", 10_001), ErrorCode.POLICY_VIOLATION),
        (topic("t", 1, 0), ErrorCode.INVALID_REPLICATION_FACTOR),
        (topic("t", 1, 4), ErrorCode.INVALID_REPLICATION_FACTOR),
        (topic("t", configs=[config("no.such", "1")]), ErrorCode.INVALID_CONFIG),
        (topic("t", configs=[config("retention.ms", "x")]), ErrorCode.INVALID_CONFIG),
        (topic("t", configs=[config("retention.ms", None)]), ErrorCode.INVALID_CONFIG),
        (topic("t", 1, -1, assignments=assigned([1])), ErrorCode.INVALID_REQUEST),
        (topic("t", assignments=assigned([1, 1])), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        (topic("t", assignments=assigned([1, 9])), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        (topic("t", assignments=assigned([1, 2], [3])), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        (topic("t", assignments=assigned([])), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
    ],
)
def test_an_invalid_topic_is_refused_with_a_message(
    controller: ControllerHarness, request_topic: ct.CreatableTopic, code: ErrorCode
) -> None:
    create(controller, topic("here.now"))
    (result,) = create(controller, request_topic)
    assert result.error_code == code
    assert result.error_message
    assert set(controller.image.topics) == {"here.now"}


def test_longest_name_is_taken(controller: ControllerHarness) -> None:
    assert create(controller, topic("x" * 249))[0].error_code == 0


def test_topic_named_twice_is_refused_and_the_others_are_made(
    controller: ControllerHarness,
) -> None:
    results = create(controller, topic("a"), topic("b"), topic("a"))
    assert [(r.name, r.error_code) for r in results] == [("a", ErrorCode.INVALID_REQUEST), ("b", 0)]
    assert set(controller.image.topics) == {"b"}


def test_too_many_replicas_are_refused_with_the_number_of_brokers(
    controller: ControllerHarness,
) -> None:
    (result,) = create(controller, topic("t", 1, 5))
    assert "only 3 broker(s)" in result.error_message


def test_explicit_assignment_is_kept_and_its_first_live_replica_leads(
    controller: ControllerHarness,
) -> None:
    controller.die(2)
    create(controller, topic("t", assignments=assigned([2, 1], [3, 1])))
    first = controller.partition("t", 0)
    second = controller.partition("t", 1)
    assert (first.replicas, first.isr, first.leader) == ([2, 1], [1], 1)
    assert (second.replicas, second.isr, second.leader) == ([3, 1], [3, 1], 3)


def test_topic_made_while_a_broker_is_down_gets_its_replicas_too(
    controller: ControllerHarness,
) -> None:
    controller.die(3)
    (result,) = create(controller, topic("t", 2, 3))
    assert result.error_code == 0
    assert controller.partition("t", 0).replicas[2] == 3
    assert sorted(controller.partition("t", 0).isr) == [1, 2]


def test_nothing_is_placed_without_a_live_broker(controller: ControllerHarness) -> None:
    for id in (1, 2, 3):
        controller.die(id)
    request = ct.CreateTopicsRequest(topics=[topic("t", 1, 1)])
    response = forward(controller, request, 7, applies=False)
    assert response.topics[0].error_code == ErrorCode.INVALID_REPLICATION_FACTOR


def test_responses_have_the_settings_and_their_sources_from_version_5_on(
    controller: ControllerHarness,
) -> None:
    request_topic = topic("t", configs=[config("retention.ms", "5000")])
    (result,) = create(controller, request_topic, version=5)
    result_configs = {entry.name: (entry.value, entry.config_source) for entry in result.configs}
    assert result_configs["retention.ms"] == ("5000", 1)
    assert result_configs["segment.ms"] == ("604800000", 5)
    (result,) = create(controller, topic("u"), version=4)
    assert result.error_code == 0


def test_leaders_spread_over_many_small_topics(controller: ControllerHarness) -> None:
    create(controller, *[topic(f"t{index}", 1, 2) for index in range(9)])
    leaders = [controller.partition(f"t{index}").leader for index in range(9)]
    assert {leaders.count(id) for id in (1, 2, 3)} == {3}
    replica_ids = [id for index in range(9) for id in controller.partition(f"t{index}").replicas]
    assert {replica_ids.count(id) for id in (1, 2, 3)} == {6}


# --- REP-10 ------------------------------------------------------------------------------


def test_answer_waits_until_every_live_broker_has_applied_it(controller: ControllerHarness) -> None:
    request = ct.CreateTopicsRequest(topics=[topic("t")])
    message = bus.Forward(next(NUMBERS), 19, 7, None, 1000)
    assert not any(
        isinstance(send.message, bus.Forwarded)
        for send in controller.receive(1, message, payload=[encode(request, 7)])
    )
    controller.heartbeat(1)
    controller.heartbeat(2)
    start = len(controller.sent)
    controller.heartbeat(3)
    only(controller.sent[start:], bus.Forwarded)


def test_answer_waits_one_second_at_most(controller: ControllerHarness) -> None:
    request = ct.CreateTopicsRequest(topics=[topic("t")])
    start = len(controller.sent)
    controller.receive(
        1, bus.Forward(next(NUMBERS), 19, 7, None, 1000), payload=[encode(request, 7)]
    )
    controller.pass_time(999)
    assert not any(isinstance(send.message, bus.Forwarded) for send in controller.sent[start:])
    controller.pass_time(1)
    only(controller.sent[start:], bus.Forwarded)


def test_the_response_does_not_wait_for_a_broker_that_has_ended(
    controller: ControllerHarness,
) -> None:
    request = ct.CreateTopicsRequest(topics=[topic("t")])
    start = len(controller.sent)
    controller.receive(
        1, bus.Forward(next(NUMBERS), 19, 7, None, 1000), payload=[encode(request, 7)]
    )
    controller.heartbeat(1)
    controller.heartbeat(2)
    controller.die(3)
    only(controller.sent[start:], bus.Forwarded)


def test_the_response_does_not_wait_for_a_broker_whose_session_has_ended() -> None:
    controller = ControllerHarness(broker_session_timeout_ms="3000")
    controller.join(1, 2, 3)
    controller.make_topic("t")
    controller.live(3500, [1, 2])
    request = dt.DeleteTopicsRequest(topic_names=["t"])
    controller.receive(
        1, bus.Forward(next(NUMBERS), 20, 5, None, 1000), payload=[encode(request, 5)]
    )
    controller.heartbeat(1)
    only(controller.heartbeat(2), bus.Forwarded)


def test_a_malformed_request_is_refused(controller: ControllerHarness) -> None:
    start = len(controller.sent)
    controller.receive(1, bus.Forward(next(NUMBERS), 19, 7, None, 1000), payload=[b"\xff\xff"])
    controller.heartbeats()
    assert only(controller.sent[start:], bus.Forwarded).error == ErrorCode.INVALID_REQUEST


def test_an_api_that_the_controller_does_not_have_is_refused(controller: ControllerHarness) -> None:
    start = len(controller.sent)
    controller.receive(1, bus.Forward(next(NUMBERS), 0, 9, None, 1000), payload=[b""])
    controller.heartbeats()
    assert only(controller.sent[start:], bus.Forwarded).error == ErrorCode.UNSUPPORTED_VERSION


# --- DeleteTopics -------------------------------------------------------------------------


def test_a_request_that_comes_twice_is_carried_out_once(controller: ControllerHarness) -> None:
    create(controller, topic("t"))
    request = dt.DeleteTopicsRequest(topics=[dt.DeleteTopicState(name="t")])
    message = bus.Forward(next(NUMBERS), 20, 6, None, 1000)
    controller.receive(1, message, payload=[encode(request, 6)])
    controller.heartbeats()
    assert "t" not in controller.image.topics
    create(controller, topic("t"))
    controller.receive(1, message, payload=[encode(request, 6)])
    assert "t" in controller.image.topics


def test_topic_is_deleted_by_name_and_comes_back_with_another_id(
    controller: ControllerHarness,
) -> None:
    (result,) = create(controller, topic("t"))
    response = forward(controller, dt.DeleteTopicsRequest(topic_names=["t", "nix"]), 5)
    assert [r.error_code for r in response.responses] == [
        0,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert controller.image.partition(TopicPartition("t", 0)) is None
    (again,) = create(controller, topic("t"))
    assert again.topic_id != result.topic_id


def test_topic_is_deleted_by_id(controller: ControllerHarness) -> None:
    (result,) = create(controller, topic("t"))
    states = [
        dt.DeleteTopicState(topic_id=result.topic_id),
        dt.DeleteTopicState(topic_id=bytes(range(16))),
        dt.DeleteTopicState(name="t", topic_id=result.topic_id),
    ]
    response = forward(controller, dt.DeleteTopicsRequest(topics=states), 6)
    codes = [(r.name, r.error_code) for r in response.responses]
    assert codes == [
        ("t", 0),
        (None, ErrorCode.UNKNOWN_TOPIC_ID),
        ("t", ErrorCode.INVALID_REQUEST),
    ]


def test_topic_named_twice_is_not_deleted(controller: ControllerHarness) -> None:
    create(controller, topic("t"))
    response = forward(controller, dt.DeleteTopicsRequest(topic_names=["t", "t"]), 5)
    assert {r.error_code for r in response.responses} == {ErrorCode.INVALID_REQUEST}
    assert "t" in controller.image.topics


def test_deletion_can_be_switched_off() -> None:
    controller = ControllerHarness(delete_topic_enable="false")
    controller.join(1, 2, 3)
    create(controller, topic("t"))
    response = forward(controller, dt.DeleteTopicsRequest(topic_names=["t"]), 5)
    assert response.responses[0].error_code == ErrorCode.TOPIC_DELETION_DISABLED


# --- CreatePartitions ---------------------------------------------------------------------


def grow(controller: ControllerHarness, count: int, assignments: Any = None, **fields: Any) -> Any:
    request_topic = cp.CreatePartitionsTopic(name="t", count=count, assignments=assignments)
    (result,) = forward(
        controller, cp.CreatePartitionsRequest(topics=[request_topic], **fields), 3
    ).results
    return result


def test_added_partitions_go_to_the_brokers_that_have_the_least_of_their_topic(
    controller: ControllerHarness,
) -> None:
    create(controller, topic("other", assignments=assigned([2], [2], [3], [3])))
    create(controller, topic("t", assignments=assigned([1])))
    grow(controller, 3)
    assert sorted(controller.partition("t", index).leader for index in range(3)) == [1, 2, 3]


def test_partitions_are_added_with_as_many_replicas_as_the_first(
    controller: ControllerHarness,
) -> None:
    create(controller, topic("t", 1, 2))
    assert grow(controller, 4).error_code == 0
    assert [len(controller.partition("t", index).replicas) for index in range(4)] == [2, 2, 2, 2]
    assert controller.traced(PartitionsAdded) == [PartitionsAdded("t", 1, 4)]


@pytest.mark.parametrize("count", [0, 1, 2, 10_002])
def test_only_a_reasonable_increase_of_partitions_is_accepted(
    controller: ControllerHarness, count: int
) -> None:
    create(controller, topic("t", 2, 1))
    assert grow(controller, count).error_code == ErrorCode.INVALID_PARTITIONS


@pytest.mark.parametrize("validate_only", [False, True])
def test_the_limits_apply_to_the_added_partitions_of_all_topics_together(
    controller: ControllerHarness, validate_only: bool
) -> None:
    def errors(**counts: int) -> list[int]:
        topics = [
            cp.CreatePartitionsTopic(name=name, count=count, assignments=None)
            for name, count in counts.items()
        ]
        request = cp.CreatePartitionsRequest(topics=topics, validate_only=validate_only)
        return [result.error_code for result in forward(controller, request, 3).results]

    create(controller, topic("a", 1, 1), topic("b", 1, 1), topic("c", 2, 1))
    assert errors(a=11, b=9992, c=1) == [ErrorCode.POLICY_VIOLATION] * 3
    assert controller.image.partition_count == 4
    assert errors(a=11, b=9991, unknown=5) == [
        ErrorCode.NONE,
        ErrorCode.INVALID_PARTITIONS,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]


def test_assignments_must_fit_the_new_partitions(controller: ControllerHarness) -> None:
    create(controller, topic("t", 1, 2))
    one_assignment = [cp.CreatePartitionsAssignment(broker_ids=[1, 3])]
    assert grow(controller, 3, one_assignment).error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    short = [cp.CreatePartitionsAssignment(broker_ids=[1])]
    assert grow(controller, 2, short).error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert grow(controller, 2, one_assignment, validate_only=True).error_code == 0
    assert len(controller.image.topics["t"].partitions) == 1
    assert grow(controller, 2, one_assignment).error_code == 0
    assert controller.partition("t", 1).replicas == [1, 3]


def test_partitions_cannot_be_added_to_an_unknown_topic(controller: ControllerHarness) -> None:
    assert grow(controller, 2).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
