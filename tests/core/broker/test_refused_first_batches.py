"""When the first batch of a new producer is refused, its next batches do not overtake it."""

from __future__ import annotations

import pytest

from kcluster.core.broker.refused_first_batches import PIPELINE_MS
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    batch,
    produce,
    produced,
)

TAKEN = ErrorCode.NONE
WAITS = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def send(member: Member, sequence: int, *, version: int = 9, epoch: int = 0) -> int:
    data = batch(b"a", producer_id=5, producer_epoch=epoch, base_sequence=sequence)
    request = produce(data=data, acks=1)
    request.topic_data[0].topic_id = TOPIC_ID
    member.send_request(request, version)
    return int(produced(member.answer()).error_code)


@pytest.mark.parametrize("version", [9, 13])
def test_batches_behind_a_refused_first_one_do_not_overtake_it(version: int) -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    assert send(harness[1], 0, version=version) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    harness.change(leader=1)
    assert send(harness[1], 1, version=version) == WAITS
    assert send(harness[1], 2, version=version) == WAITS
    assert [send(harness[1], sequence, version=version) for sequence in range(4)] == [TAKEN] * 4


def test_a_follower_sends_producers_to_the_leader_with_every_batch() -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    assert {send(harness[1], sequence) for sequence in (0, 1, 2)} == {
        ErrorCode.NOT_LEADER_OR_FOLLOWER
    }


def test_batches_do_not_overtake_a_first_one_refused_for_an_unknown_topic() -> None:
    harness = BrokerHarness(1)
    assert send(harness[1], 0) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    harness.create([1])
    assert send(harness[1], 1) == WAITS
    assert [send(harness[1], sequence) for sequence in (0, 1)] == [TAKEN] * 2


def test_a_producer_continues_in_a_new_epoch_after_giving_up() -> None:
    harness = BrokerHarness(1)
    send(harness[1], 0)
    harness.create([1])
    assert send(harness[1], 1, epoch=1) == TAKEN


def test_a_producer_whose_records_were_deleted_may_begin_with_any_sequence() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    assert send(harness[1], 700) == TAKEN


def test_an_old_refusal_has_no_effect() -> None:
    harness = BrokerHarness(1)
    send(harness[1], 0)
    harness.create([1])
    harness.now_ms += PIPELINE_MS
    assert send(harness[1], 1) == TAKEN
    assert not harness[1].core.context.refused_first_batches.refused


@pytest.mark.parametrize("version", [9, 13])
def test_a_refusal_has_no_effect_on_a_new_topic_with_the_same_name(version: int) -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    assert send(harness[1], 0, version=version) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.create([1])
    assert send(harness[1], 1, version=version) == TAKEN
