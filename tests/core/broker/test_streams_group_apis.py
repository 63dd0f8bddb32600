"""The APIs of streams groups, with real brokers: internal topics, ACLs, settings and limits."""

from __future__ import annotations

import subprocess
import sys
from typing import Any

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.apis.streams_group_heartbeat import CREATION_MS, REQUEST_BYTES, SOON_MS
from kcluster.core.metadata import records as r
from kcluster.core.metadata.features import STREAMS_VERSION
from kcluster.core.metadata.image import GROUP_RESOURCE
from kcluster.core.traces import Warned
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.create_topics import (
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from kcluster.wire.messages.streams_group_heartbeat import Subtopology, TaskIds, Topology
from kcluster.wire.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)
from kcluster.wire.security import Security
from tests.support.core.broker.groups_harness import Groups, errors_of, versions
from tests.support.core.coordinators.groups.streams import beat

LOG_ID = bytes(range(32, 48))
DESCRIBE = StreamsGroupDescribeRequest(group_ids=["g"], include_topology_description=True)


def with_changelog(groups: Groups) -> Groups:
    partitions = (
        r.PartitionChanged(
            topic_id=LOG_ID,
            partition=index,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for index in range(2)
    )
    groups.harness.commit_metadata(r.TopicCreated("g-log", LOG_ID), *partitions)
    return groups


def beaten(groups: Groups, epoch: int = 0) -> tuple[Any, list[Any]]:
    """The response to a heartbeat, and the requests that the broker has sent to the controller."""
    groups.harness.payloads.clear()
    groups.say(beat(epoch=epoch), 1)
    return groups.harness[1].answer(), groups.harness[1].take_messages(bus.Forward)


@pytest.mark.parametrize("version", versions(88))
def test_a_group_is_joined_listed_described_and_deleted_in_each_version(version: int) -> None:
    groups = with_changelog(Groups())
    assert groups.ask(beat(), version).active_tasks == [TaskIds("0", [0, 1])]
    [listed] = groups.ask(ListGroupsRequest(types_filter=["Streams"]), 5).groups
    assert (listed.protocol_type, listed.group_state) == ("streams", "Stable")
    [group] = groups.ask(DESCRIBE, version).groups
    assert (group.group_epoch, group.assignment_epoch) == (2, 2)
    assert (group.assignor_name, group.topology_description_status) == (
        ("sticky", 1) if version else (None, 0)
    )
    assert group.topology.subtopologies[0].state_changelog_topics[0].partitions == 2
    assert group.members[0].assignment.active_tasks == [TaskIds("0", [0, 1])]
    other = ConsumerGroupDescribeRequest(group_ids=["g"])
    assert errors_of(groups.ask(other, 1)) == {ErrorCode.GROUP_ID_NOT_FOUND}
    delete = DeleteGroupsRequest(groups_names=["g"])
    assert errors_of(groups.ask(delete, 2)) == {ErrorCode.NON_EMPTY_GROUP}
    assert groups.ask(beat(epoch=-1), version).member_epoch == -1
    assert not errors_of(groups.ask(delete, 2))
    groups.lead(1)
    assert errors_of(groups.ask(DESCRIBE, version)) == {ErrorCode.GROUP_ID_NOT_FOUND}


def test_a_group_is_not_reported_as_missing_before_its_deletion_is_committed() -> None:
    groups = with_changelog(Groups(2))
    groups.ask(beat(), 1)
    groups.ask(beat(epoch=-1), 1)
    groups.say(DeleteGroupsRequest(groups_names=["g"]), 2)
    groups.say(DESCRIBE, 1)
    assert groups.harness[1].answers() == []
    groups.settle()
    errors = set().union(*map(errors_of, groups.harness[1].answers()))
    assert errors == {ErrorCode.GROUP_ID_NOT_FOUND}


def test_internal_topics_are_created_and_a_failure_is_reported_and_tried_again() -> None:
    groups = Groups()
    response, [forward] = beaten(groups)
    assert response.heartbeat_interval_ms == SOON_MS
    payload = next(payload[0] for payload in reversed(groups.harness.payloads) if payload)
    [topic] = decode(CreateTopicsRequest, payload, forward.api_version).topics
    assert (topic.name, topic.num_partitions, topic.replication_factor) == ("g-log", 2, -1)
    failure = CreatableTopicResult("g-log", error_code=ErrorCode.INVALID_CONFIG, error_message="no")
    body = encode(CreateTopicsResponse(topics=[failure]), forward.api_version)
    groups.harness[1].receive(COORDINATOR, bus.Forwarded(forward.correlation), bytes(body))
    response, forwards = beaten(groups, 2)
    assert response.status[0].status_detail.endswith("g-log; Creation failed: g-log (no).")
    assert (response.heartbeat_interval_ms, forwards) == (5_000, [])
    groups.harness.wait(CREATION_MS)
    assert beaten(groups, 2)[1]
    response, _ = beaten(with_changelog(groups), 2)
    assert (response.status, response.active_tasks) == ([], [TaskIds("0", [0, 1])])


def test_wrong_partitions_and_a_refused_topology_are_reported_as_warnings() -> None:
    groups = Groups()
    partition_record = r.PartitionChanged(
        topic_id=LOG_ID,
        partition=0,
        replicas=[1],
        isr=[1],
        leader=1,
        leader_epoch=0,
        partition_epoch=0,
    )
    groups.harness.commit_metadata(r.TopicCreated("g-log", LOG_ID), partition_record)
    beaten(groups)
    other = beat()
    other.topology = Topology(0, [Subtopology("0", ["orders"])])
    assert groups.ask(other, 1).error_code == ErrorCode.INVALID_REQUEST
    assert [warning.text for warning in groups.harness[1].traced(Warned)] == [
        "streams group g is not ready: Existing topic g-log has different number of partitions:"
        " expected 2, found 1",
        "streams group g has refused a member: Topology updates are not supported yet.",
    ]


def test_a_member_needs_to_describe_all_topics_and_to_create_the_missing_ones() -> None:
    groups = Groups(security=Security(has_acls=True))

    def rule(
        kind: Resource, name: str, operation: Operation, fields: Any = Permission.ALLOW
    ) -> None:
        acl = Acl(
            resource=kind,
            pattern=Pattern.LITERAL,
            name=name,
            principal="User:ANONYMOUS",
            host="*",
            operation=operation,
            permission=fields,
        )
        groups.harness.commit_metadata(r.AclCreated(acl))

    rule(Resource.GROUP, "g", Operation.READ)
    rule(Resource.TOPIC, "orders", Operation.READ)
    assert beaten(groups)[0].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    rule(Resource.TOPIC, "g-log", Operation.WRITE)
    response, forwards = beaten(groups)
    assert response.status[0].status_detail.endswith("Unauthorized to CREATE on topics g-log.")
    assert not forwards
    rule(Resource.TOPIC, "g-log", Operation.CREATE)
    assert beaten(groups, 2)[1]
    assert groups.ask(DESCRIBE, 1).groups[0].members
    rule(Resource.TOPIC, "g-log", Operation.DESCRIBE, Permission.DENY)
    [group] = groups.ask(DESCRIBE, 1).groups
    assert (group.error_code, group.topology) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, None)


@pytest.mark.parametrize(
    ("topics", "text"),
    [
        ([OFFSETS_TOPIC], "is prohibited"),
        (["a b"], "not valid topic names"),
        (["t" * 200] * (REQUEST_BYTES // 200), f"more than {REQUEST_BYTES} bytes"),
    ],
    ids=["internal", "name", "size"],
)
def test_an_impossible_topology_is_refused(topics: list[str], text: str) -> None:
    response = Groups().ask(beat(topology=Topology(0, [Subtopology("0", topics)])), 1)
    assert response.error_code == ErrorCode.STREAMS_INVALID_TOPOLOGY
    assert text in response.error_message


def test_members_get_the_settings_of_their_group() -> None:
    groups = with_changelog(Groups())
    overrides = {"heartbeat.interval.ms": "6000", "acceptable.recovery.lag": "9"}
    overrides |= {"task.offset.interval.ms": "20000", "rack.aware.assignment.tags": "zone"}
    groups.harness.commit_metadata(
        *(r.ConfigChanged(GROUP_RESOURCE, "g", f"streams.{k}", overrides[k]) for k in overrides)
    )
    response = groups.ask(beat(), 1)
    assert (response.heartbeat_interval_ms, response.task_offset_interval_ms) == (6_000, 20_000)
    assert (response.acceptable_recovery_lag, len(response.status)) == (9, 1)
    assert groups.ask(beat(), 0).status == []


def test_without_the_feature_or_a_plugin_the_apis_are_unsupported() -> None:
    groups = Groups()
    unsupported = {ErrorCode.UNSUPPORTED_VERSION}
    update = StreamsGroupTopologyDescriptionUpdateRequest(group_id="g", member_id="a")
    assert errors_of(groups.ask(update, 0)) == unsupported
    groups.harness.commit_metadata(r.FeatureChanged(STREAMS_VERSION, 0))
    assert errors_of(groups.ask(beat(), 1)) == errors_of(groups.ask(DESCRIBE, 1)) == unsupported


@pytest.mark.extended
def test_other_groups_do_not_import_the_code_of_streams_groups() -> None:
    program = (
        "import sys; from tests.support.core.broker import groups_harness, heartbeats;"
        "assert groups_harness.Groups().ask(heartbeats.beat(), 1).assignment;"
        "print([x for x in sys.modules if 'streams_group' in x or 'groups.streams' in x])"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "[]\n"
