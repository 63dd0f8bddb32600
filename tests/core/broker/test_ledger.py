"""A leader writes down exactly what its responses acknowledge."""

from __future__ import annotations

import pytest

from kcluster.core.ledger.rows import DeletedTopic, Row, TopicName
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.bus.request_fault import RequestFault
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, fetch, produce
from tests.support.core.broker.request_faults import set_faults


class KeptLedger:
    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.notes = set()

    def new_row(self) -> Row:
        self.rows.append(Row.in_memory())
        return self.rows[-1]

    def add_notes(self, notes) -> None:
        self.notes.update(notes)

    @property
    def acknowledged(self) -> list[int]:
        return [row.read().acknowledged_count for row in self.rows]


def led_by_broker_1(replicas: list[int]) -> tuple[BrokerHarness, KeptLedger]:
    harness = BrokerHarness(len(replicas))
    ledger = harness[1].core.state.ledger = KeptLedger()
    harness.create(replicas)
    harness.deliver()
    return harness, ledger


@pytest.mark.parametrize(("acks", "at_once", "in_the_end"), [(0, 0, 0), (1, 2, 2), (-1, 0, 2)])
def test_a_batch_is_noted_with_its_response(acks: int, at_once: int, in_the_end: int) -> None:
    harness, ledger = led_by_broker_1([1, 2])
    harness[1].send_request(produce(b"a", b"b", acks=acks), 9)
    assert ledger.acknowledged == [at_once]
    harness.deliver()
    assert ledger.acknowledged == [in_the_end]
    assert ledger.rows[0].read().committed_end == (2 if acks == -1 else 0)


def test_the_fast_path_notes_its_batches() -> None:
    harness, ledger = led_by_broker_1([1])
    for _ in range(3):
        harness[1].send_request(produce(b"a"), 9)
    assert harness[1].core.context.connections.by_number[1].produce_templates
    assert ledger.acknowledged == [3]


def test_a_request_that_times_out_is_not_noted_when_its_batch_is_committed() -> None:
    harness, ledger = led_by_broker_1([1, 2])
    harness[1].send_request(produce(b"a", timeout_ms=100), 9)
    harness.wait(500, deliver=False)
    harness.deliver()
    assert (harness[1].log.high_watermark, ledger.acknowledged) == (1, [0])


@pytest.mark.parametrize(
    "fault", [{"error": ErrorCode.NOT_LEADER_OR_FOLLOWER}, {"close": True}, {"no_answer": True}]
)
def test_a_response_that_a_fault_swallows_is_not_noted(fault) -> None:
    harness, ledger = led_by_broker_1([1])
    set_faults(harness[1], RequestFault(api=0, after=True, **fault))
    harness[1].send_request(produce(b"a"), 9)
    assert (harness[1].records(), ledger.acknowledged) == ([b"a"], [0])


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_response_that_waits_for_an_earlier_one_is_noted_when_it_is_sent(is_closed: bool) -> None:
    harness, ledger = led_by_broker_1([1])
    waiting = fetch(0)
    waiting.max_wait_ms, waiting.min_bytes = 500, 1 << 20
    harness[1].send_request(waiting, 12, correlation=1)
    harness[1].send_request(produce(b"a", acks=1), 9, correlation=2)
    assert ledger.acknowledged == [0]
    if is_closed:
        harness[1].disconnect()
    harness.wait(1_000)
    assert ledger.acknowledged == [0 if is_closed else 1]


def test_each_leadership_has_a_row_with_the_log_that_it_found() -> None:
    harness, ledger = led_by_broker_1([1, 2])
    harness[1].send_request(produce(b"a", b"b"), 9)
    harness.deliver()
    harness.change(leader=2)
    harness.change(leader=1)
    harness.change(isr=[1])
    first, second = (row.read() for row in ledger.rows)
    assert (first.leader_epoch, first.parent_epoch, first.has_ended) == (0, -1, True)
    assert (second.leader_epoch, second.parent_epoch, second.has_ended) == (2, 0, False)
    assert (second.log_start_offset, second.log_end_offset) == (0, 2)


def test_the_name_and_the_deletion_of_a_topic_are_noted() -> None:
    harness, ledger = led_by_broker_1([1])
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert ledger.notes == {TopicName(TOPIC_ID, "orders"), DeletedTopic(TOPIC_ID)}
