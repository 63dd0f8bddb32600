"""Old segments are deleted and logs compacted when a client requests it."""

from __future__ import annotations

import pytest

from kcluster.wire.bus.log_cleanup import CleanedLog, CleanedUp, CleanUp, KeepReason
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.compacting import (
    compacting_harness,
    end,
    requested_compaction,
    work,
    write,
)
from tests.support.core.broker.harness import BrokerHarness, produce
from tests.support.core.broker.trimming import filled
from tests.support.core.broker.wide_topic import empty_wide_harness

CLIENT = -3
DAY_MS = 86_400_000
WALL_MS = 1_700_000_000_000


def clean(harness: BrokerHarness, id: int = 1, *topics: str) -> CleanedLog | None:
    harness[id].receive(CLIENT, CleanUp(5, list(topics)), epoch=0)
    harness.wait(20)
    [response] = harness[id].take_messages(CleanedUp)
    assert response.request == 5
    log: CleanedLog | None
    [log] = response.logs or [None]
    return log


def test_the_leader_deletes_and_then_its_followers_without_a_periodic_check() -> None:
    harness = filled(3, retention_ms="1000", segment_bytes="200")
    harness.wait(2000)
    size = harness[1].log.size_bytes
    leads = clean(harness)
    assert leads is not None
    assert (leads.segments, leads.size_bytes, leads.log_start_offset) == (5, size, 10)
    assert (leads.isr, leads.kept) == ([1, 2, 3], KeepReason.NO_RECORDS)
    for id in (2, 3):
        follows = clean(harness, id)
        assert follows is not None
        assert (follows.log_start_offset, follows.isr) == (10, [])
        assert harness[id].log.segment_sizes() == [(10, 0)]


@pytest.mark.parametrize(
    ("configs", "why"),
    [
        ({"retention_ms": str(2000 * DAY_MS)}, KeepReason.ACTIVE),
        ({"retention_ms": str(2000 * DAY_MS), "segment_bytes": "200"}, KeepReason.YOUNG),
        ({"retention_ms": "-1"}, KeepReason.NO_LIMIT),
        ({"retention_ms": "-1", "retention_bytes": "100000"}, KeepReason.SMALL),
        ({"cleanup_policy": "compact"}, KeepReason.NOT_FULL),
        (
            {
                "cleanup_policy": "compact",
                "segment_bytes": "200",
                "min_compaction_lag_ms": str(2000 * DAY_MS),
            },
            KeepReason.CLEAN,
        ),
    ],
)
def test_what_is_kept_has_a_reason(configs: dict[str, str], why: str) -> None:
    harness = filled(1, **configs)
    log = clean(harness)
    assert log is not None
    assert (log.segments, log.kept) == (0, why)


def test_one_new_record_keeps_the_segment_that_it_is_in() -> None:
    harness = filled(1, retention_ms="1000")
    harness.wait(2000)
    record = Record(b"now", timestamp=WALL_MS + harness.now_ms)
    harness[1].send_request(produce(data=bytes(build_batch([record]))), 9)
    log = clean(harness)
    assert log is not None
    assert (log.segments, log.kept, log.limit) == (0, KeepReason.ACTIVE, 1000)
    assert log.value < 100


def test_only_the_topics_of_the_request_are_cleaned_up() -> None:
    harness = filled(1, retention_ms="1000")
    harness.wait(2000)
    assert clean(harness, 1, "payments") is None
    assert harness[1].log.log_start_offset == 0
    assert clean(harness, 1, "payments", "orders") is not None
    assert harness[1].log.log_start_offset == 10


def test_a_log_is_compacted_without_waiting_for_the_next_check() -> None:
    harness = compacting_harness()
    write(harness, 20)
    log = clean(harness)
    assert log is not None
    assert not log.is_done
    job = requested_compaction(harness)
    work(harness[1])
    end(harness[1], job)
    log = clean(harness)
    assert log is not None
    assert (log.is_done, log.compactions, log.compacted) == (True, 1, (18, 2))


def test_a_request_is_not_searched_for_the_topic_of_each_replica() -> None:
    comparisons = 0

    class Name(str):
        __hash__ = str.__hash__

        def __eq__(self, other: object) -> bool:
            nonlocal comparisons
            comparisons += 1
            return super().__eq__(other)

    harness = empty_wide_harness(brokers=1, partitions=20)
    harness[1].receive(CLIENT, CleanUp(5, [Name(f"other-{n}") for n in range(20)]), epoch=0)
    assert harness[1].take_messages(CleanedUp) == [CleanedUp(5, [])]
    assert comparisons <= 20
