"""ElectLeaders, DescribeQuorum, UpdateFeatures, UnregisterBroker: forwarded by a broker."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.controller.outbox import FORWARD_WAIT_MS
from kcluster.core.metadata import features
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import encode
from kcluster.wire.messages import describe_quorum as dq
from kcluster.wire.messages import elect_leaders as el
from kcluster.wire.messages import unregister_broker as ub
from kcluster.wire.messages import update_features as uf
from kcluster.wire.messages.describe_quorum_request import PartitionData, TopicData
from tests.support.core.controller.harness import ControllerHarness, only
from tests.support.core.controller.topic_requests import create, forward, topic

PREFERRED = 0
UNCLEAN = 1


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], [2, 3, 1])
    return controller


# --- ElectLeaders -----------------------------------------------------------------------------


def elect(
    controller: ControllerHarness,
    kind: int,
    partitions_by_topic: list[tuple[str, list[int]]] | None,
    version: int = 2,
) -> dict[tuple[str, int], int]:
    topics = None
    if partitions_by_topic is not None:
        topics = [
            el.TopicPartitions(topic=name, partitions=indexes)
            for name, indexes in partitions_by_topic
        ]
    request = el.ElectLeadersRequest(election_type=kind, topic_partitions=topics)
    response = forward(controller, request, version)
    assert response.error_code == 0
    return {
        (topic.topic, part.partition_id): part.error_code
        for topic in response.replica_election_results
        for part in topic.partition_result
    }


def lose_and_regain(controller: ControllerHarness, id: int) -> None:
    """The broker fails and returns, and the leaders add it to their ISRs again."""
    controller.die(id)
    controller.join(id)
    for index in (0, 1):
        state = controller.partition("t", index)
        outcome = controller.alter(state.leader, sorted({*state.isr, id}), "t", index)
        assert outcome.error == 0


@pytest.mark.parametrize("version", range(3))
def test_a_preferred_leader_gets_its_partition_back(
    controller: ControllerHarness, version: int
) -> None:
    lose_and_regain(controller, 1)
    before = controller.partition("t", 0)
    assert before.leader == 2
    assert elect(controller, PREFERRED, [("t", [0])], version) == {("t", 0): 0}
    after = controller.partition("t", 0)
    assert (after.leader, after.leader_epoch) == (1, before.leader_epoch + 1)


def test_a_partition_with_its_preferred_leader_needs_no_election(
    controller: ControllerHarness,
) -> None:
    needless = ErrorCode.ELECTION_NOT_NEEDED
    assert elect(controller, PREFERRED, [("t", [0])]) == {("t", 0): needless}
    assert elect(controller, UNCLEAN, [("t", [0])]) == {("t", 0): needless}


def test_null_means_all_partitions_and_only_needed_elections_are_returned(
    controller: ControllerHarness,
) -> None:
    assert elect(controller, PREFERRED, None) == {}
    lose_and_regain(controller, 1)
    assert elect(controller, PREFERRED, None) == {("t", 0): 0}


def test_a_preferred_leader_that_is_not_in_sync_is_not_elected(
    controller: ControllerHarness,
) -> None:
    """Broker 1 is running again, but may lack committed records (INV-12)."""
    controller.die(1)
    controller.join(1)
    before = controller.partition("t", 0)
    assert controller.image.is_alive(1)
    assert (before.leader, before.isr) == (2, [2, 3])
    missing = ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    assert elect(controller, PREFERRED, None) == {("t", 0): missing}
    assert controller.partition("t", 0) == before


def test_a_preferred_leader_that_is_not_running_is_not_elected(
    controller: ControllerHarness,
) -> None:
    controller.die(1)
    missing = ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    assert elect(controller, PREFERRED, None) == {("t", 0): missing}
    assert controller.partition("t", 0).leader == 2


def test_an_unclean_election_takes_a_running_replica_and_warns_of_missing_records(
    controller: ControllerHarness,
) -> None:
    controller.make_topic("u", [2, 3])
    controller.alter(2, [2], "u")
    controller.die(2)
    assert controller.partition("u").leader == -1
    assert elect(controller, PREFERRED, [("u", [0])]) == {
        ("u", 0): ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    }
    assert elect(controller, UNCLEAN, [("u", [0])]) == {("u", 0): 0}
    state = controller.partition("u")
    assert (state.leader, state.isr, state.recovering) == (3, [3], True)


def test_an_unclean_election_prefers_eligible_replicas(controller: ControllerHarness) -> None:
    """Brokers 2 and 3 can lead as soon as the start ends, and only broker 3 has all records."""
    controller.make_topic("u", [2, 3], configs={"min.insync.replicas": "1"})
    controller.die(2)
    controller.die(3)
    assert controller.partition("u").elr == [3]
    again = ControllerHarness(
        disk=controller.disk, incarnation=2, unclean_leader_election_enable="true"
    )
    again.incarnations = dict(controller.incarnations)
    again.join(2, 3, 1)
    state = again.partition("u")
    assert (state.leader, state.recovering) == (3, False)


def test_no_leader_is_elected_when_no_replica_is_running(controller: ControllerHarness) -> None:
    controller.make_topic("u", [3])
    controller.die(3)
    none = ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
    assert elect(controller, UNCLEAN, [("u", [0])]) == {("u", 0): none}


def test_unknown_partitions_and_kinds_of_election_are_refused(
    controller: ControllerHarness,
) -> None:
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert elect(controller, PREFERRED, [("t", [7]), ("gone", [0])]) == {
        ("t", 7): unknown,
        ("gone", 0): unknown,
    }
    response = forward(
        controller, el.ElectLeadersRequest(election_type=2, topic_partitions=None), 2
    )
    assert response.error_code == ErrorCode.INVALID_REQUEST


def test_an_election_of_an_unknown_kind_moves_no_leader(controller: ControllerHarness) -> None:
    lose_and_regain(controller, 1)
    topics = [el.TopicPartitions(topic="t", partitions=[0])]
    request = el.ElectLeadersRequest(election_type=2, topic_partitions=topics)
    assert forward(controller, request, 2).error_code == ErrorCode.INVALID_REQUEST
    assert controller.partition("t", 0).leader == 2


def test_a_stopping_cluster_elects_no_leaders(controller: ControllerHarness) -> None:
    lose_and_regain(controller, 1)
    controller.receive(SUPERVISOR, bus.Freeze())
    start = len(controller.sent)
    request = el.ElectLeadersRequest(topic_partitions=None)
    controller.receive(
        1, bus.Forward(3, request.KEY, 2, "test", 1000), payload=[encode(request, 2)]
    )
    controller.pass_time(FORWARD_WAIT_MS)
    forwarded = only(controller.sent[start:], bus.Forwarded)
    assert forwarded.error == ErrorCode.OPERATION_NOT_ATTEMPTED
    assert controller.partition("t", 0).leader == 2


# --- DescribeQuorum ---------------------------------------------------------------------------


def quorum(
    controller: ControllerHarness, topic: str = "__cluster_metadata", version: int = 2
) -> Any:
    request_topics = [TopicData(topic_name=topic, partitions=[PartitionData(partition_index=0)])]
    response = forward(controller, dq.DescribeQuorumRequest(topics=request_topics), version)
    assert response.error_code == 0
    return response


@pytest.mark.parametrize("version", range(3))
def test_the_coordinator_is_a_quorum_of_one_and_brokers_observe_it(
    controller: ControllerHarness, version: int
) -> None:
    controller.heartbeats()
    controller.now_ms += 700
    controller.heartbeat(2, offset=3)
    response = quorum(controller, version=version)
    [part] = response.topics[0].partitions
    end = controller.core.log.committed_offset
    assert (part.leader_id, part.leader_epoch, part.high_watermark) == (0, 1, end)
    assert [(v.replica_id, v.log_end_offset) for v in part.current_voters] == [(0, end)]
    ends = [(o.replica_id, o.log_end_offset) for o in part.observers]
    assert ends == [(1, end), (2, 3), (3, end)]
    if version >= 1:
        wall_ms = controller.clock()[1]
        heard = [o.last_fetch_timestamp - wall_ms for o in part.observers]
        assert heard == [-700, 0, -700]
        caught_up = [o.last_caught_up_timestamp - wall_ms for o in part.observers]
        assert caught_up == [-700, -1 - wall_ms, -700]
    if version >= 2:
        assert [(node.node_id, node.listeners) for node in response.nodes] == [(0, [])]


def test_other_topics_have_no_quorum(controller: ControllerHarness) -> None:
    [part] = quorum(controller, "t").topics[0].partitions
    assert part.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


# --- UpdateFeatures ---------------------------------------------------------------------------


def update(
    controller: ControllerHarness, name: str, level: int, version: int = 1, **fields: Any
) -> Any:
    dry_run = fields.pop("validate_only", False)
    key = uf.FeatureUpdateKey(feature=name, max_version_level=level, **fields)
    request = uf.UpdateFeaturesRequest(feature_updates=[key], validate_only=dry_run)
    return forward(controller, request, version)


@pytest.mark.parametrize("version", range(3))
def test_a_feature_that_kcluster_lacks_is_refused(
    controller: ControllerHarness, version: int
) -> None:
    response = update(controller, "metadata.version", 20, version)
    assert response.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert "metadata.version" in response.error_message
    assert not controller.image.features


@pytest.mark.parametrize(
    ("version", "allowed"),
    [(0, {"allow_downgrade": True}), (1, {"upgrade_type": 2}), (2, {"upgrade_type": 3})],
)
def test_a_level_falls_only_when_the_request_allows_it(
    controller: ControllerHarness, version: int, allowed: dict[str, Any]
) -> None:
    name = features.SHARE_VERSION
    assert update(controller, name, 0, version).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert update(controller, name, 0, version, **allowed).error_code == 0
    assert controller.image.features == {name: 0}
    assert [(r.feature, r.error_code) for r in update(controller, name, 1).results] == [(name, 0)]
    assert controller.image.features == {name: 1}


def test_a_dry_run_and_what_is_out_of_range_change_nothing(controller: ControllerHarness) -> None:
    name = features.SHARE_VERSION
    assert update(controller, name, 0, upgrade_type=2, validate_only=True).error_code == 0
    assert update(controller, name, 4).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert update(controller, name, 1, upgrade_type=0).error_code == ErrorCode.INVALID_REQUEST
    assert controller.image.features == {}


def test_the_protocol_of_transactions_can_be_chosen(controller: ControllerHarness) -> None:
    """Also in a cluster of an earlier release, whose metadata does not mention it."""
    name = "transaction.version"
    assert features.feature_levels(controller.image.features, None)[name] == 2
    assert update(controller, name, 1).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert (
        update(controller, name, 0, upgrade_type=3).error_code == ErrorCode.INVALID_UPDATE_VERSION
    )
    for level, kind in ((1, 2), (2, 1)):
        assert update(controller, name, level, upgrade_type=kind).error_code == 0
        assert features.feature_levels(controller.image.features, None)[name] == level


def test_share_groups_can_be_turned_off_and_on(controller: ControllerHarness) -> None:
    name = features.SHARE_VERSION
    assert features.feature_levels(controller.image.features, None)[name] == 2
    assert update(controller, name, 0).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert update(controller, name, 3).error_code == ErrorCode.INVALID_UPDATE_VERSION
    for level, kind in ((0, 2), (1, 1), (2, 1)):
        assert update(controller, name, level, upgrade_type=kind).error_code == 0
        assert features.feature_levels(controller.image.features, None)[name] == level


# --- UnregisterBroker -------------------------------------------------------------------------


def unregister(controller: ControllerHarness, id: int) -> int:
    return int(forward(controller, ub.UnregisterBrokerRequest(broker_id=id), 0).error_code)


def test_a_stopped_broker_without_replicas_is_unregistered_and_may_return(
    controller: ControllerHarness,
) -> None:
    controller.join(4)
    controller.die(4)
    assert unregister(controller, 4) == 0
    assert 4 not in controller.image.brokers
    reloaded = ControllerHarness(disk=controller.disk, incarnation=2)
    assert sorted(reloaded.image.brokers) == [1, 2, 3]
    controller.join(4)
    assert controller.image.is_alive(4)


def test_after_an_unregistration_a_start_waits_for_exactly_the_other_brokers() -> None:
    """A start that ends early may elect a leader before the replica with all records is back."""
    controller = ControllerHarness()
    controller.join(1)
    controller.register(3)
    killed = bus.ProcessState(3, controller.incarnations[3], "ipc://x", 1, "killed")
    controller.receive(SUPERVISOR, bus.Announce([killed]))
    assert unregister(controller, 3) == 0
    controller.heartbeat(1)
    assert controller.core.partitions.is_starting
    controller.join(2)
    assert not controller.core.partitions.is_starting


def test_the_default_replication_factor_does_not_count_an_unregistered_broker() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.die(3)
    assert unregister(controller, 3) == 0
    (result,) = create(controller, topic("new"))
    assert (result.error_code, result.replication_factor) == (0, 2)


def test_messages_of_an_unregistered_broker_have_an_unknown_epoch(
    controller: ControllerHarness,
) -> None:
    controller.join(4)
    controller.pass_time(controller.core.brokers.session_timeout_ms - 1)
    controller.heartbeats(1, 2, 3)
    controller.pass_time(2)
    assert not controller.image.is_alive(4)
    assert unregister(controller, 4) == 0
    [reply] = [
        s.message for s in controller.heartbeat(4) if isinstance(s.message, bus.HeartbeatReply)
    ]
    assert reply.unknown_epoch


def test_brokers_that_run_have_replicas_or_are_unknown_are_not_unregistered(
    controller: ControllerHarness,
) -> None:
    assert unregister(controller, 1) == ErrorCode.INVALID_REQUEST
    controller.die(3)
    assert unregister(controller, 3) == ErrorCode.INVALID_REQUEST
    assert unregister(controller, 9) == ErrorCode.BROKER_ID_NOT_REGISTERED
    assert sorted(controller.image.brokers) == [1, 2, 3]
