"""Retention on all replicas: the leader decides where the log starts, and each replica deletes the
segments that lie below."""

from __future__ import annotations

import pytest

from kcluster.config import LogConfig
from kcluster.core import traces
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.core.metadata.records import ConfigChanged
from kcluster.core.turn import DiskOperation, Sync
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.harness import TP, BrokerHarness, Member, produce
from tests.support.core.broker.trimming import filled, trim, trimmed

WALL_MS = 1_700_000_000_000
LOOKS_MS = 331_000
"""The first look for old segments comes 30 s after the start, the second 5 minutes later: followers
may have looked before their leader did."""


def put(harness: BrokerHarness, *values: bytes, leader: int = 1) -> None:
    """Records that are as old as the test."""
    for value in values:
        record = Record(value, timestamp=WALL_MS + harness.now_ms)
        harness[leader].send_request(produce(data=bytes(build_batch([record]))), 9)
        harness.deliver()
    harness.wait(20)
    harness[leader].answers()


def segments(harness: BrokerHarness) -> list[list[tuple[int, int]]]:
    """(base offset, bytes) of each segment, by broker."""
    return [member.log.segment_sizes() for _, member in sorted(harness.members.items())]


def log_bytes(member: Member) -> int:
    """How many bytes a broker's disk has of the partition, including files that are to be
    deleted."""
    names = [name for name in member.disk.list(str(TP)) if ".log" in name]
    return sum(member.disk.size(f"{TP}/{name}") for name in names)


def test_followers_free_their_active_segment_when_all_of_it_has_expired() -> None:
    harness = filled(3, retention_ms="1000", file_delete_delay_ms="500")
    assert all(log_bytes(harness[id]) for id in (1, 2, 3))
    harness.wait(LOOKS_MS)
    assert segments(harness) == [[(10, 0)]] * 3
    assert [log_bytes(harness[id]) for id in (1, 2, 3)] == [0, 0, 0]
    put(harness, b"next")
    assert [harness[id].records() for id in (1, 2, 3)] == [[b"next"]] * 3


def test_followers_free_what_is_too_much_with_their_leader() -> None:
    harness = filled(3, retention_bytes="300", segment_bytes="200")
    before = segments(harness)
    harness.wait(LOOKS_MS)
    after = segments(harness)
    assert after[0] == after[1] == after[2] == before[0][-len(after[0]) :]
    assert 300 <= sum(size for _, size in after[0]) < 300 + 200


def test_delete_records_up_to_the_end_frees_the_disk_of_every_replica() -> None:
    harness = filled(3, file_delete_delay_ms="500")
    harness[1].send_request(trim(-1), 2)
    harness.wait(LOOKS_MS)
    assert segments(harness) == [[(10, 0)]] * 3
    assert [log_bytes(harness[id]) for id in (1, 2, 3)] == [0, 0, 0]


def test_a_segment_that_was_sealed_after_the_log_start_had_passed_it_goes_as_well() -> None:
    harness = filled(1, segment_bytes="800", file_delete_delay_ms="500")
    harness[1].send_request(trim(-1), 2)
    assert trimmed(harness[1].answer()) == (0, 10)
    put(harness, b"x" * 700)
    assert [base for base, _ in harness[1].log.segment_sizes()] == [0, 10]
    harness.wait(LOOKS_MS)
    assert log_bytes(harness[1]) == harness[1].log.size_bytes
    assert [base for base, _ in harness[1].log.segment_sizes()] == [10]


def test_followers_free_old_records_although_new_ones_come_before_they_look() -> None:
    """Followers learn of the new log start after their check, and check again in 5 minutes."""
    harness = filled(3, retention_ms="100000")
    harness.wait(150_000)
    for _ in range(4):
        put(harness, b"new")
        leads, *follow = segments(harness)
        assert [message[-1] for message in follow] == [leads[-1]] * 2
        harness.wait(300_000)
    assert [len(segment) for segment in segments(harness)] == [1, 2, 2]


@pytest.mark.parametrize("restart", ["clean", "crash", "lossy"])
def test_a_follower_that_was_away_frees_what_was_deleted_meanwhile(restart: str) -> None:
    harness = filled(3, retention_ms="1000")
    away = harness[3]
    harness.kill(3)
    harness.change(isr=[1, 2])
    harness.wait(LOOKS_MS)
    assert segments(harness) == [[(10, 0)]] * 2
    back = harness.start(3, incarnation=2, disk=away.disk, restart=restart)
    assert back.log.size_bytes
    harness.wait(LOOKS_MS)
    assert back.log.segment_sizes() == [(10, 0)]


def test_a_follower_keeps_what_it_does_not_know_to_be_committed() -> None:
    """A follower may become the leader before it knows the high watermark, and others may have
    fewer records."""
    harness = filled(3)
    harness[1].send_request(produce(b"last"), 9)
    harness.deliver()
    assert (harness[2].log.high_watermark, harness[2].log.log_end_offset) == (10, 11)
    harness[1].send_request(trim(-1), 2)
    assert harness[1].log.log_start_offset == 11
    for id in (2, 3):
        assert harness[id].log.apply_retention(harness[id].turn, may_advance_start=False) == []
    harness.kill(1)
    harness.change(leader=2, isr=[2, 3])
    assert harness[2].records() == [*(b"%d" % number for number in range(10)), b"last"]


def test_a_follower_whose_segments_end_elsewhere_keeps_the_one_with_the_log_start() -> None:
    harness = filled(2, segment_bytes="200")
    harness[2].log.config = LogConfig(segment_bytes=300)
    put(harness, *(b"%d" % number for number in range(10, 30)))
    bases = [[base for base, _ in segment] for segment in segments(harness)]
    assert bases[0] != bases[1]
    for offset in range(10, 31):
        harness[1].send_request(trim(offset), 2)
        harness.wait(20)
        for id in (1, 2):
            log = harness[id].log
            assert log.log_start_offset == offset
            assert log.chain.bases[0] <= offset
            assert log.chain.items[0].end_offset > offset or log.log_end_offset == offset
    harness.wait(LOOKS_MS)
    assert segments(harness) == [[(30, 0)]] * 2


def test_records_are_kept_by_all_when_retention_is_raised_before_the_next_look() -> None:
    harness = filled(3, retention_ms="1000")
    harness.commit_metadata(ConfigChanged(TOPIC_RESOURCE, "orders", "retention.ms", "-1"))
    harness.wait(2 * LOOKS_MS)
    assert [harness[id].log.log_start_offset for id in (1, 2, 3)] == [0, 0, 0]


class Killed(Exception):
    pass


@pytest.mark.parametrize("by", ["retention", "delete records"])
def test_a_kill_during_a_deletion_does_not_look_like_damage(by: str) -> None:
    """A log without its first segments counts as damaged, unless the checkpoint has a later log
    start."""
    for survived in range(100):
        harness = filled(1, segment_bytes="200", retention_ms="1000")
        member = harness[1]
        left = survived
        perform = member.perform

        def perform_some(operation: DiskOperation, perform=perform) -> int:  # type: ignore[no-untyped-def]
            nonlocal left
            if not left:
                raise Killed
            left -= not isinstance(operation, Sync)
            return perform(operation)

        member.perform = perform_some  # type: ignore[method-assign]
        try:
            if by == "retention":
                harness.wait(LOOKS_MS)
            else:
                member.send_request(trim(10), 2)
        except Killed:
            again = harness.restart(1, "crash")
            assert not again.core.parts.replica_set.notices, survived
            assert again.log.log_end_offset == 10
            assert again.log.log_start_offset in (0, 10)
            assert again.log.chain.index_of(again.log.log_start_offset) == 0
            continue
        assert survived > 10
        assert member.traced(traces.SegmentDeleted)
        return
    raise AssertionError("it never came to its end")


def test_a_damaged_log_goes_offline_when_its_age_is_read() -> None:
    """After a restart, the timestamps of old segments are first read for retention."""
    harness = filled(1, retention_ms="1000", segment_bytes="200")
    segment = harness[1].log.chain.items[0]
    segment.indexes.unload()
    harness[1].disk.files[segment.path].data[16] = 9  # the magic byte
    harness.wait(LOOKS_MS)
    assert "there is no batch at 0" in harness[1].replica.offline
