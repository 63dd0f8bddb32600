"""Consumers and followers (KIP-392): who is sent where, what a follower gives, and when it sends
them back."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.config import RACK_AWARE_SELECTOR
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.fetch import FetchRequest
from tests.support.core.broker.harness import BrokerHarness, fetch, fetched, produce, values_of

RACKS = {1: "a", 2: "b", 3: "b"}


def racked(**settings: str) -> BrokerHarness:
    """Broker 1 leads in rack a; brokers 2 and 3 follow in rack b."""
    harness = BrokerHarness(3, **{"replica_selector_class": RACK_AWARE_SELECTOR, **settings})
    for id, rack in RACKS.items():
        epoch = harness[id].core.epoch
        where = ("127.0.0.1", 9090 + id, f"ipc://{id}")
        harness.commit_metadata(
            r.BrokerRegistered(id, epoch, 1, *where, rack=rack), r.BrokerUnfenced(id, epoch)
        )
    harness.create([1, 2, 3])
    harness.deliver()
    return harness


def write(harness: BrokerHarness, *values: bytes) -> None:
    harness[1].send_request(produce(*values), 9)
    harness.deliver()
    harness.wait(30)
    harness[1].answers()


def from_rack(offset: int, rack: str = "b", **more: Any) -> FetchRequest:
    request = fetch(offset, **more)
    request.rack_id = rack
    return request


def preferred(harness: BrokerHarness, request: FetchRequest, version: int = 12) -> int:
    harness[1].send_request(request, version)
    part = fetched(harness[1].answer())
    assert part.error_code == ErrorCode.NONE
    assert part.preferred_read_replica < 0 or not part.records
    return int(part.preferred_read_replica)


def read(harness: BrokerHarness, broker: int, offset: int, version: int = 12, **more: Any) -> Any:
    harness[broker].send_request(fetch(offset, max_wait_ms=0, **more), version)
    return fetched(harness[broker].answer())


# --- the leader -------------------------------------------------------------------------------


def test_a_consumer_is_sent_to_a_follower_in_its_rack_without_records() -> None:
    harness = racked()
    write(harness, b"a")
    assert preferred(harness, from_rack(0)) in (2, 3)
    assert preferred(harness, from_rack(1)) in (2, 3)


@pytest.mark.parametrize(("rack", "version"), [("a", 12), ("c", 12), ("", 12), ("b", 10)])
def test_consumers_without_a_follower_in_their_rack_read_from_the_leader(
    rack: str, version: int
) -> None:
    harness = racked()
    write(harness, b"a")
    harness[1].send_request(from_rack(0, rack), version)
    part = fetched(harness[1].answer())
    assert part.preferred_read_replica == -1
    assert len(values_of(part.records)) == 1


def test_consumers_read_from_the_leader_without_a_replica_selector() -> None:
    harness = racked(replica_selector_class="")
    write(harness, b"a")
    assert preferred(harness, from_rack(0)) == -1


def test_the_preferred_follower_is_in_sync_and_has_the_offset() -> None:
    harness = racked()
    write(harness, b"a")
    harness.change(isr=[1, 3])
    assert preferred(harness, from_rack(0)) == 3
    harness[1].send_request(produce(b"b"), 9)
    # The record is only in the leader's log so far.
    assert harness[1].log.log_end_offset == 2
    harness.wires.clear()
    harness[1].send_request(from_rack(2, max_wait_ms=0), 12, connection=2)
    assert fetched(harness[1].answer()).preferred_read_replica == -1


def test_a_fenced_follower_is_not_preferred() -> None:
    harness = racked()
    write(harness, b"a")
    for id in (2, 3):
        harness.commit_metadata(r.BrokerFenced(id, harness[id].core.epoch))
    assert preferred(harness, from_rack(0)) == -1


def test_the_leader_refuses_an_offset_out_of_range() -> None:
    harness = racked()
    harness[1].send_request(from_rack(7), 12)
    assert fetched(harness[1].answer()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


# --- a follower -------------------------------------------------------------------------------


def test_a_follower_returns_records_below_the_high_watermark_that_it_knows() -> None:
    harness = racked()
    write(harness, b"a", b"b")
    part = read(harness, 2, 0)
    assert part.high_watermark == part.last_stable_offset == 2
    assert [record.value for record in values_of(part.records)] == [b"a", b"b"]
    harness[1].send_request(produce(b"c"), 9)
    # The follower has the third record, but does not know that it is committed.
    harness.deliver(drop=lambda source, _, message: source == 2 and isinstance(message, bus.Ack))
    assert harness[2].log.log_end_offset == 3
    part = read(harness, 2, 2)
    assert (part.error_code, part.high_watermark, bytes(part.records)) == (0, 2, b"")


def test_a_fetch_waits_at_a_follower_until_its_high_watermark_moves() -> None:
    harness = racked()
    write(harness, b"a")
    harness[2].send_request(fetch(1, max_wait_ms=500), 12)
    assert harness[2].answers() == []
    write(harness, b"b")
    part = fetched(harness[2].answer())
    assert [record.offset for record in values_of(part.records)] == [1]
    assert not harness[2].replica.follower.fetches


def test_older_clients_and_other_apis_need_the_leader() -> None:
    harness = racked()
    write(harness, b"a")
    assert read(harness, 2, 0, version=10).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


@pytest.mark.parametrize(
    ("epoch", "error"),
    [(0, ErrorCode.FENCED_LEADER_EPOCH), (1, ErrorCode.NONE), (2, ErrorCode.UNKNOWN_LEADER_EPOCH)],
)
def test_epochs_fence_the_readers_of_a_follower_as_well(epoch: int, error: ErrorCode) -> None:
    harness = racked()
    harness.change(leader=1, isr=[1, 2, 3])
    harness.deliver()
    assert read(harness, 2, 0, current_leader_epoch=epoch).error_code == error


def test_a_follower_sends_a_consumer_back_whose_offset_it_lacks() -> None:
    harness = racked()
    write(harness, b"a")
    part = read(harness, 2, 5)
    assert part.error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    assert part.high_watermark == -1


def test_a_follower_with_a_lower_high_watermark_sends_a_consumer_back_after_its_wait() -> None:
    harness = racked()
    write(harness, b"a")
    harness[1].send_request(produce(b"b"), 9)
    harness.deliver(drop=lambda source, _, message: source == 2 and isinstance(message, bus.Ack))
    # The consumer has read offset 1 at another broker. This one does not know that it is
    # committed.
    harness[2].send_request(fetch(2, max_wait_ms=100), 12)
    harness.wait(200, deliver=False)
    assert fetched(harness[2].answer()).error_code == ErrorCode.OFFSET_NOT_AVAILABLE


@pytest.mark.parametrize(
    ("isr", "error"), [([1, 2, 3], 0), ([1, 3], ErrorCode.OFFSET_NOT_AVAILABLE)]
)
def test_a_follower_out_of_sync_sends_consumers_back_after_their_wait(
    isr: list[int], error: int
) -> None:
    harness = racked()
    write(harness, b"a")
    harness.change(isr=isr)
    assert read(harness, 2, 0).error_code == 0
    harness[2].send_request(fetch(1, max_wait_ms=100), 12)
    harness.wait(200)
    assert fetched(harness[2].answer()).error_code == error


def test_an_offset_below_the_log_start_is_out_of_range() -> None:
    harness = racked()
    write(harness, b"a")
    write(harness, b"b")
    harness[2].log.advance_log_start(harness[2].turn, 1)
    assert read(harness, 2, 0).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_fetches_that_wait_at_a_follower_are_fenced_after_an_election() -> None:
    harness = racked()
    write(harness, b"a")
    harness[2].send_request(fetch(1, max_wait_ms=10_000, current_leader_epoch=0), 12)
    harness.change(leader=3, isr=[2, 3])
    assert fetched(harness[2].answer()).error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_a_follower_reports_no_divergence_above_its_high_watermark() -> None:
    harness = racked()
    write(harness, b"a")
    # The consumer has read records of a later epoch at another broker.
    part = read(harness, 2, 1, last_fetched_epoch=0)
    assert part.diverging_epoch.epoch == -1
    assert part.error_code == 0
