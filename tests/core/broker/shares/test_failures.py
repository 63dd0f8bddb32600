"""Share groups while leaders and coordinators change, and messages between brokers are lost."""

from __future__ import annotations

from kcluster.core.broker.inter_broker_client import RESPONSE_MS
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.apis import SHARE_FETCH
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.messages.share_fetch import FetchPartition, FetchTopic
from tests.support.core.broker.groups_harness import OFFSETS_ID
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.shares.harness import (
    ACCEPT,
    ORDERS,
    RELEASE,
    STATE_ID,
    Queue,
    acquired,
    error_of,
    parts_of,
)


def test_a_new_leader_delivers_all_that_was_not_accepted() -> None:
    queue = Queue(2).fill(6)
    old = queue.worker()
    old.fetch()
    old.acknowledge((1, 1, ACCEPT), (2, 2, RELEASE), (4, 4, ACCEPT))
    queue.elect(ORDERS, 2)
    old.begin_acknowledge((0, 0, ACCEPT))
    response = old.answer()
    assert error_of(response) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert parts_of(response)[0].current_leader.leader_id == response.node_endpoints[0].node_id == 2
    assert queue.worker(to=2).fetch() == [(0, 0, 1), (2, 2, 2), (3, 3, 1), (5, 5, 1)]


def test_a_waiting_fetch_ends_when_the_leader_changes() -> None:
    queue = Queue(2)
    worker = queue.worker()
    worker.begin_fetch(max_wait_ms=5000)
    queue.elect(ORDERS, 2)
    assert error_of(worker.answer()) == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_leader_that_does_not_know_of_its_successor_delivers_nothing() -> None:
    queue = Queue(2).fill(1, 1)
    old = queue.worker("a")
    old.fetch(max_records=1)
    queue.elect(ORDERS, 2, isr=[2], to=[2])
    new = queue.worker("b", to=2)
    assert new.fetch() == [(0, 1, 1)]
    assert new.acknowledge((0, 1, ACCEPT)) == ErrorCode.NONE
    old.begin_fetch()
    assert error_of(old.answer(100)) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert queue.stored() == (2, [])


def test_a_new_share_coordinator_has_the_state() -> None:
    queue = Queue(2).fill(2)
    worker = queue.worker()
    worker.fetch()
    worker.acknowledge((1, 1, ACCEPT))
    queue.elect(STATE_ID, 2)
    assert queue.stored(2) == (0, [(1, 1, 2, 1)])
    assert worker.acknowledge((0, 0, ACCEPT)) == ErrorCode.NONE


def test_a_lost_write_is_repeated_and_changes_nothing_when_it_arrives_late() -> None:
    queue = Queue().fill(2)
    worker = queue.worker()
    harness = queue.harness
    worker.fetch()
    worker.begin_acknowledge((0, 0, ACCEPT))
    late = harness.wires
    harness.wires = []
    harness.wait(RESPONSE_MS - 1)
    assert not harness[1].answers()
    harness.wait(100)
    assert error_of(worker.answer()) == ErrorCode.NONE
    worker.acknowledge((1, 1, ACCEPT))
    harness.wires = late
    queue.settle()
    assert queue.stored() == (2, [])


def test_without_a_coordinator_nothing_is_confirmed_or_delivered_until_it_returns() -> None:
    queue = Queue().fill(1, 1)
    worker = queue.worker()
    worker.fetch(max_records=1)
    queue.elect(STATE_ID, -1)
    worker.begin_fetch([(0, 0, ACCEPT)])
    queue.harness.wait(5000)
    [part] = parts_of(worker.answer())
    assert (part.error_code, part.acquired_records) == (0, [])
    assert part.acknowledge_error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    queue.elect(STATE_ID, 1)
    queue.harness.wait(500)
    assert worker.fetch() == [(1, 1, 1)]


def test_records_that_replace_lost_ones_are_delivered() -> None:
    queue = Queue(2).fill(2)
    disk = queue.harness[2].disk
    queue.harness.kill(2)
    queue.elect(ORDERS, 1, isr=[1])
    queue.elect(STATE_ID, 1, isr=[1])
    queue.lead(1, isr=[1])
    worker = queue.fill(3).worker()
    assert worker.fetch() == [(0, 4, 1)]
    worker.acknowledge((0, 4, ACCEPT))
    # Broker 2 has only the first two records, and is elected nevertheless.
    queue.harness.start(2, incarnation=2, disk=disk)
    queue.elect(ORDERS, 2, isr=[2])
    assert queue.fill(4, to=2).worker(to=2).fetch() == [(2, 5, 1)]


def test_the_states_of_a_deleted_topic_are_deleted() -> None:
    queue = Queue().fill(1)
    worker = queue.worker()
    worker.fetch()
    assert len(queue.states()) == 2
    queue.harness.commit_metadata(r.TopicDeleted(ORDERS))
    assert not queue.states()
    assert worker.acknowledge((0, 0, ACCEPT)) == ErrorCode.UNKNOWN_TOPIC_ID


def test_all_states_are_deleted_with_the_topic_of_the_groups() -> None:
    queue = Queue()
    queue.join()
    queue.harness.commit_metadata(r.TopicDeleted(OFFSETS_ID))
    assert not queue.states()


def test_messages_of_a_process_that_is_no_broker_are_ignored() -> None:
    broker = Queue().harness[1]
    for message in (bus.ShareRequest(1), bus.ShareResponse(1), bus.KafkaResponse()):
        broker.receive(77, message)
        broker.receive(77, message, b"\xc1")
    assert not broker.harness.wires


def test_a_fault_for_one_topic_leaves_no_session_that_lacks_this_topic() -> None:
    queue = Queue().fill(1)
    worker = queue.worker()
    error = ErrorCode.KAFKA_STORAGE_ERROR
    set_faults(queue.harness[1], RequestFault(api=SHARE_FETCH, topic="orders", error=error))
    worker.begin_fetch(topics=[FetchTopic(id, [FetchPartition(0)]) for id in (ORDERS, STATE_ID)])
    assert error_of(worker.answer()) == error
    worker.begin_fetch(topics=[])
    assert error_of(worker.answer()) == ErrorCode.SHARE_SESSION_NOT_FOUND


def test_a_group_that_does_not_exist_gets_no_records_and_no_state() -> None:
    queue = Queue().fill(1)
    worker = queue.worker()
    queue.states().clear()
    worker.begin_fetch()
    assert acquired(worker.answer(100)) == []
    worker.hang_up()
    queue.harness.wait(100)
    assert not queue.states()
    assert not list(queue.harness[1].core.context.shares.all_partitions())
