"""Refused requests to groups get the responses of Kafka 4.4, and change nothing."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kcluster.core.metadata import records as r
from kcluster.core.metadata.features import SHARE_VERSION
from kcluster.errors import ErrorCode
from kcluster.wire.messages.join_group import JoinGroupRequestProtocol
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.share_acknowledge import ShareAcknowledgeRequest
from kcluster.wire.messages.share_fetch import ShareFetchRequest
from tests.support.core.broker.groups_harness import OFFSETS, Groups, delete, join, member
from tests.support.core.broker.heartbeats import beat as consumer_beat
from tests.support.core.broker.shares.harness import Queue
from tests.support.core.coordinators.groups.streams import beat as streams_beat

# --- JoinGroup ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("group_type", "make_heartbeat"), [("consumer", consumer_beat), ("streams", streams_beat)]
)
@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"member_id": "unknown"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"member_id": "unknown", "group_instance_id": "i"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"protocols": []}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"protocol_type": ""}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"session_timeout_ms": 1}, ErrorCode.INVALID_SESSION_TIMEOUT),
    ],
)
def test_a_refused_join_does_not_convert_an_empty_group(
    group_type: str, make_heartbeat: Callable[..., Any], fields: dict[str, Any], error: ErrorCode
) -> None:
    groups = Groups()
    groups.ask(make_heartbeat(), 1)
    groups.ask(make_heartbeat(epoch=-1), 1)
    log = groups.harness[1].core.replicas[OFFSETS].log
    end_offset = log.log_end_offset
    assert groups.ask(join(**fields), 9).error_code == error
    [listed] = groups.ask(ListGroupsRequest(), 5).groups
    assert (listed.group_type, log.log_end_offset) == (group_type, end_offset)


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"group": "missing"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"group": ""}, ErrorCode.INVALID_GROUP_ID),
        ({"session_timeout_ms": 1}, ErrorCode.INVALID_SESSION_TIMEOUT),
        ({"protocol_type": "connect"}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"group_instance_id": "i"}, ErrorCode.FENCED_INSTANCE_ID),
    ],
)
def test_these_refusals_of_a_classic_group_repeat_the_member_id(
    fields: dict[str, Any], error: ErrorCode
) -> None:
    groups = Groups()
    groups.ask(join(group_instance_id="i"), 9)
    response = groups.ask(join("who", **fields), 9)
    assert (response.error_code, response.member_id) == (error, "who")


def test_a_full_group_and_another_broker_refuse_a_join_without_a_member_id() -> None:
    groups = Groups(2, group_max_size="1")
    member(groups)
    response = groups.ask(join("who"), 9)
    assert (response.error_code, response.member_id) == (ErrorCode.GROUP_MAX_SIZE_REACHED, "")
    response = groups.ask(join("who"), 9, to=2)
    assert (response.error_code, response.member_id) == (ErrorCode.NOT_COORDINATOR, "")


@pytest.mark.parametrize("make_heartbeat", [consumer_beat, streams_beat])
def test_a_group_of_another_type_refuses_a_join_without_a_member_id(
    make_heartbeat: Callable[..., Any],
) -> None:
    groups = Groups()
    groups.ask(make_heartbeat(), 1)
    response = groups.ask(join("who", protocol_type="connect"), 9)
    assert (response.error_code, response.member_id) == (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "")


def test_a_fenced_static_member_does_not_learn_the_id_of_its_successor() -> None:
    groups = Groups()
    member(groups)
    groups.say(join(group_instance_id="i"), 9)
    old_id = groups.shard().find_classic("g").static["i"]
    groups.say(join(group_instance_id="i"), 9)
    response = groups.harness[1].answer()
    assert (response.error_code, response.member_id) == (ErrorCode.FENCED_INSTANCE_ID, old_id)


# --- other APIs ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("protocol_type", "error", "partition_errors"),
    [
        ("consumer", ErrorCode.NONE, [ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC]),
        ("connect", ErrorCode.NON_EMPTY_GROUP, []),
    ],
)
def test_no_offset_is_deleted_while_a_subscription_cannot_be_read(
    protocol_type: str, error: ErrorCode, partition_errors: list[ErrorCode]
) -> None:
    groups = Groups()
    unreadable = [JoinGroupRequestProtocol(name="range", metadata=b"")]
    assert not groups.ask(join(protocol_type=protocol_type, protocols=unreadable), 3).error_code
    response = groups.ask(delete(), 0)
    assert response.error_code == error
    partitions = [partition for topic in response.topics for partition in topic.partitions]
    assert [partition.error_code for partition in partitions] == partition_errors


@pytest.mark.parametrize("request_class", [ShareAcknowledgeRequest, ShareFetchRequest])
@pytest.mark.parametrize("epoch", [-1, 0, 1])
def test_share_sessions_are_unsupported_while_share_groups_are_turned_off(
    request_class: Any, epoch: int
) -> None:
    queue = Queue()
    queue.harness.commit_metadata(r.FeatureChanged(SHARE_VERSION, 0))
    request = request_class(group_id="g", member_id="a", share_session_epoch=epoch)
    assert queue.ask(request, 2).error_code == ErrorCode.UNSUPPORTED_VERSION
