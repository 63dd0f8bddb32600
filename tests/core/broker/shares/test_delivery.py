"""Which records the members of a share group get, and what their acknowledgements do."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.core.metadata import records as r
from kcluster.core.traces import RecordsReturned, ShareReleaseCause
from kcluster.core.turn import ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.bus import monitoring
from kcluster.wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from kcluster.wire.messages.share_fetch import ForgottenTopic
from kcluster.wire.records.batches import TRANSACTIONAL
from kcluster.wire.records.markers import Marker, build_marker
from kcluster.wire.security import Security
from tests.support.core.broker.harness import batch, produce, values_of
from tests.support.core.broker.shares.harness import (
    ACCEPT,
    GAP,
    LOCK_MS,
    ORDERS,
    REJECT,
    RELEASE,
    RENEW,
    Queue,
    acquired,
    error_of,
    parts_of,
)

NONE = ErrorCode.NONE
NOT_HELD = ErrorCode.INVALID_RECORD_STATE


def test_members_get_different_whole_batches() -> None:
    queue = Queue().fill(3, 3, 3)
    a = queue.worker("a")
    b = queue.worker("b")
    a.begin_fetch(max_records=4)
    response = a.answer()
    assert acquired(response) == [(0, 5, 1)]
    assert [record.offset for record in values_of(parts_of(response)[0].records)] == list(range(6))
    assert response.acquisition_lock_timeout_ms == LOCK_MS
    assert b.fetch() == [(6, 8, 1)]
    assert a.fetch() == []


def test_the_strict_limit_divides_a_batch() -> None:
    queue = Queue().fill(5)
    assert queue.worker("a").fetch(max_records=2, share_acquire_mode=1) == [(0, 1, 1)]
    assert queue.worker("b").fetch() == [(2, 4, 1)]


def test_a_fetch_gets_one_batch_even_if_that_exceeds_its_bytes() -> None:
    assert Queue().fill(2, 2).worker().fetch(max_bytes=1) == [(0, 1, 1)]


def test_a_fetch_waits_for_its_least_number_of_bytes() -> None:
    queue = Queue().fill(1)
    worker = queue.worker()
    worker.begin_fetch(min_bytes=100, max_wait_ms=500)
    queue.settle()
    queue.say(produce(b"x", acks=0), 9)
    assert acquired(worker.answer()) == [(0, 1, 1)]


def test_each_acknowledgement_has_its_effect_and_is_stored() -> None:
    queue = Queue().fill(6)
    worker = queue.worker()
    worker.fetch()
    assert worker.acknowledge((0, 4, [ACCEPT, RELEASE, REJECT, GAP, ACCEPT])) == NONE
    assert queue.stored() == (1, [(1, 1, 0, 1), (2, 3, 4, 1), (4, 4, 2, 1)])
    assert worker.fetch([(5, 5, ACCEPT)]) == [(1, 1, 2)]
    assert worker.acknowledge((1, 1, ACCEPT)) == NONE
    assert queue.stored() == (6, [])


def test_acknowledgements_of_a_partition_fail_together() -> None:
    queue = Queue().fill(2, 2)
    a = queue.worker("a")
    b = queue.worker("b")
    a.fetch(max_records=1)
    b.fetch()
    assert a.acknowledge((0, 1, ACCEPT), (2, 2, ACCEPT)) == NOT_HELD
    assert b.acknowledge((2, 4, ACCEPT)) == NOT_HELD
    assert a.acknowledge((0, 1, ACCEPT)) == NONE
    assert a.acknowledge((0, 1, RELEASE)) == NONE  # ignored below the start offset
    assert queue.stored() == (2, [])


@pytest.mark.parametrize(
    "acks",
    [
        [(1, 0, ACCEPT)],
        [(-5, -4, ACCEPT)],
        [(0, 1, ACCEPT), (1, 2, ACCEPT)],
        [(0, 2, [ACCEPT, ACCEPT])],
        [(0, 0, [])],
        [(0, 0, 9)],
        [(0, 0, -1)],
        [(0, 0, RENEW)],
    ],
)
def test_malformed_acknowledgements_are_refused(acks: Any) -> None:
    worker = Queue().fill(3).worker()
    worker.fetch()
    assert worker.acknowledge(*acks) == ErrorCode.INVALID_REQUEST
    assert worker.acknowledge((0, 2, ACCEPT)) == NONE


def test_an_acknowledgement_for_each_record_is_served_without_a_pause() -> None:
    queue = Queue().fill(2000)
    worker = queue.worker()
    worker.fetch()
    worker.begin_acknowledge((0, 1999, [ACCEPT, RELEASE] * 1000))
    queue.harness.deliver()
    assert error_of(queue.harness[1].answer()) == NONE


def test_later_attempts_have_fewer_records_and_the_last_one_archives() -> None:
    queue = Queue().fill(8)
    worker = queue.worker()
    deliveries = []
    for _ in range(6):
        [(first, last, count)] = worker.fetch()
        deliveries.append((first, last, count))
        worker.acknowledge((first, last, RELEASE))
    assert deliveries == [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5)]
    assert queue.stored()[0] == 2
    last_trace = queue.harness[1].traced(RecordsReturned)[-1]
    assert last_trace == RecordsReturned(
        topic="orders",
        partition=0,
        group="g",
        first_offset=1,
        last_offset=1,
        delivery_count=5,
        delivery_limit=5,
        member="test …a",
        cause=ShareReleaseCause.RELEASED,
        is_archived=True,
    )


@pytest.mark.parametrize(
    ("limit", "answer", "sizes"),
    [(5, ACCEPT, [32, 32]), (5, RELEASE, [32, *[1] * 32, 32]), (10, RELEASE, [32, 16, 8, 4, 1])],
)
def test_later_attempts_have_a_part_of_all_records_that_were_delivered_together(
    limit: int, answer: int, sizes: list[int]
) -> None:
    worker = Queue(delivery_count_limit=str(limit)).fill(64).worker()
    for _ in range((limit + 1) // 2):
        worker.fetch()
        worker.acknowledge((0, 63, RELEASE))
    for size in sizes:
        [(first, last, _)] = worker.fetch()
        assert last - first + 1 == size
        worker.acknowledge((first, last, answer))


def test_a_lock_ends_unless_it_is_renewed() -> None:
    queue = Queue().fill(2)
    a = queue.worker("a")
    b = queue.worker("b")
    a.fetch()
    queue.harness.wait(LOCK_MS - 1000)
    assert a.acknowledge((1, 1, RENEW), is_renew_ack=True) == NONE
    queue.harness.wait(1000)
    assert b.fetch() == [(0, 0, 2)]
    assert a.acknowledge((0, 0, ACCEPT)) == NOT_HELD
    queue.harness.wait(LOCK_MS - 900)
    assert b.fetch() == [(1, 1, 2)]


def test_a_renewal_can_be_forbidden_and_gets_no_records() -> None:
    queue = Queue().fill(1, 1)
    worker = queue.worker()
    worker.fetch(max_records=1)
    assert worker.fetch([(0, 0, RENEW)], is_renew_ack=True, max_records=0, max_bytes=0) == []
    queue.configure(renew_acknowledge_enable="false")
    assert worker.acknowledge((0, 0, RENEW), is_renew_ack=True) == NOT_HELD
    worker.begin_fetch([(0, 0, RENEW)], is_renew_ack=True)
    assert error_of(worker.answer()) == ErrorCode.INVALID_REQUEST


def test_no_lock_ends_while_the_broker_stands_still() -> None:
    queue = Queue().fill(1)
    queue.worker().fetch()
    queue.harness.now_ms += 2 * LOCK_MS
    queue.harness[1].run(ProcessStalled(2 * LOCK_MS))
    queue.harness.wait(1000)
    assert not queue.harness[1].traced(RecordsReturned)


def test_at_the_limit_of_records_in_flight_only_released_ones_come() -> None:
    queue = Queue(partition_max_record_locks=100).fill(150)
    worker = queue.worker()
    assert worker.fetch() == [(0, 99, 1)]
    assert worker.fetch([(1, 99, ACCEPT)]) == []
    assert worker.fetch([(0, 0, RELEASE)]) == [(0, 0, 2)]
    assert worker.fetch([(0, 0, ACCEPT)]) == [(100, 149, 1)]


def test_the_partitions_of_a_session_take_turns() -> None:
    queue = Queue().fill(1, 1).fill(1, 1, partition=1)
    worker = queue.worker(partitions=(0, 1))
    served = []
    for _ in range(4):
        worker.begin_fetch(max_records=1)
        served += [part.partition_index for part in parts_of(worker.answer()) if part.records]
    assert served == [0, 1, 0, 1]


def test_a_waiting_fetch_gets_a_released_record_at_once() -> None:
    queue = Queue().fill(1)
    a = queue.worker("a")
    b = queue.worker("b")
    a.fetch()
    b.begin_fetch(max_wait_ms=5000)
    a.begin_acknowledge((0, 0, RELEASE))
    queue.settle()
    [fetched] = (
        response for response in queue.harness[1].answers() if "Fetch" in type(response).__name__
    )
    assert acquired(fetched) == [(0, 0, 2)]


def test_an_acknowledgement_does_not_wait_behind_an_empty_fetch() -> None:
    queue = Queue().fill(1)
    worker = queue.worker()
    worker.fetch()
    worker.begin_fetch(max_wait_ms=5000)
    worker.begin_acknowledge((0, 0, ACCEPT))
    queue.settle()
    assert [error_of(response) for response in queue.harness[1].answers()] == [NONE, NONE]


# --- sessions -----------------------------------------------------------------------------


def test_the_end_of_a_session_releases_the_records_of_its_member_alone() -> None:
    queue = Queue().fill(1, 1, 1, 1)
    a, b, c = (queue.worker(name) for name in "abc")
    for worker in (a, b, a, b):
        worker.fetch(max_records=1)
    a.hang_up()
    assert c.fetch() == [(0, 0, 2), (2, 2, 2)]
    assert b.acknowledge((1, 1, ACCEPT), epoch=-1) == NONE
    assert c.fetch() == [(3, 3, 2)]


def test_the_end_of_an_old_connection_leaves_the_new_session_open() -> None:
    queue = Queue().fill(1)
    old = queue.worker("a")
    new = queue.worker("a")
    old.fetch()
    new.fetch()
    old.hang_up()
    assert new.acknowledge((0, 0, ACCEPT)) == NONE


def test_a_fetch_whose_connection_has_ended_acquires_nothing() -> None:
    queue = Queue()
    worker = queue.worker("a")
    worker.fetch()
    worker.connection = next(queue.numbers)
    worker.begin_fetch(max_wait_ms=5000)
    worker.hang_up()
    assert queue.fill(1).worker("b").fetch() == [(0, 0, 1)]


def test_a_member_may_acknowledge_records_of_a_partition_that_it_has_forgotten() -> None:
    queue = Queue().fill(1, 1)
    worker = queue.worker()
    worker.fetch(max_records=1)
    assert worker.fetch(topics=[], forgotten_topics_data=[ForgottenTopic(ORDERS, [0])]) == []
    assert worker.acknowledge((0, 0, ACCEPT)) == NONE
    assert not list(queue.harness[1].core.context.shares.all_partitions())


def test_a_session_needs_the_next_epoch() -> None:
    worker = Queue().worker()
    assert worker.acknowledge(epoch=3) == ErrorCode.SHARE_SESSION_NOT_FOUND
    assert worker.acknowledge(epoch=0) == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    worker.begin_fetch([(0, 0, ACCEPT)], epoch=0)
    assert error_of(worker.answer()) == ErrorCode.INVALID_REQUEST
    worker.fetch(epoch=0)
    assert worker.acknowledge(epoch=2) == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert worker.acknowledge(epoch=1) == NONE


def test_a_right_is_checked_for_each_partition_of_the_session() -> None:
    def rule(resource: Resource, name: str) -> Acl:
        user = "User:ANONYMOUS"
        return Acl(
            resource=resource,
            pattern=Pattern.LITERAL,
            name=name,
            principal=user,
            host="*",
            operation=Operation.ALL,
            permission=Permission.ALLOW,
        )

    queue = Queue(security=Security(has_acls=True))
    topic = rule(Resource.TOPIC, "orders")
    queue.harness.commit_metadata(r.AclCreated(rule(Resource.GROUP, "g")), r.AclCreated(topic))
    worker = queue.fill(1, 1).worker()
    worker.fetch(max_records=1)
    queue.harness.commit_metadata(r.AclDeleted(topic))
    worker.begin_fetch(topics=[])
    assert error_of(worker.answer()) == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert worker.acknowledge((0, 0, ACCEPT)) == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    queue.harness.commit_metadata(r.AclCreated(topic))
    assert worker.fetch(topics=[]) == [(1, 1, 1)]


# --- what the log has ---------------------------------------------------------------------


@pytest.mark.parametrize(
    ("reset", "start"),
    [
        ("latest", 2),
        ("by_duration:PT1H", 0),
        ("by_duration:PT1M", 2),
        ("by_duration:Pwrong", 2),
        ("by_duration:P99999999999D", 0),
    ],
)
def test_the_start_is_stored_before_the_first_response(reset: str, start: int) -> None:
    queue = Queue(auto_offset_reset=reset).fill(2)  # the records are 1,000 s old
    worker = queue.worker()
    worker.begin_fetch(max_records=0)
    worker.answer()
    assert queue.stored() == (start, [])


def test_deleted_records_are_archived_when_nobody_holds_them() -> None:
    queue = Queue().fill(2, 2, 2)
    worker = queue.worker()
    worker.fetch(max_records=1)
    topic = DeleteRecordsTopic("orders", [DeleteRecordsPartition(0, 5)])
    queue.ask(DeleteRecordsRequest([topic], 1000), 2)
    assert worker.fetch() == [(5, 5, 1)]
    assert worker.fetch([(0, 1, [ACCEPT, RELEASE]), (5, 5, ACCEPT)]) == []
    assert queue.stored() == (6, [])


@pytest.mark.parametrize(
    ("isolation", "expected"),
    [
        ("read_committed", [(3, 4, 1)]),
        ("read_uncommitted", [(0, 1, 1), (3, 4, 1), (6, 7, 1)]),
    ],
)
def test_markers_are_skipped_and_aborted_records_if_wanted(isolation: str, expected: Any) -> None:
    queue = Queue(isolation_level=isolation)
    broker = queue.harness[1]
    for id, commits in ((1, False), (2, True), (3, None)):
        data = batch(
            b"x", b"y", producer_id=id, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL
        )
        broker.log.append_broker_batch(broker.turn, bytearray(data), 0)
        if commits is not None:
            broker.log.append_marker(broker.turn, build_marker(Marker(commits, 0), id, 0, 0), 0, 1)
    broker.core.context.pending_work.mark_dirty(broker.replica)
    broker.run()
    assert queue.worker().fetch() == expected


def test_monitoring_shows_who_holds_which_records() -> None:
    queue = Queue().fill(3)
    worker = queue.worker()
    worker.fetch()
    worker.acknowledge((1, 1, RELEASE), (2, 2, ACCEPT))
    queue.harness[1].receive(-7, monitoring.DescribeShares(1, "g"))
    [response] = queue.harness[1].take_messages(monitoring.Shares)
    [live] = (partition for partition in response.partitions if partition.is_live)
    assert [
        (offset_range.state, offset_range.delivery_count, offset_range.member_id)
        for offset_range in live.ranges
    ] == [
        ("acquired", 1, "a"),
        ("available", 1, ""),
        ("acknowledged", 1, ""),
    ]
