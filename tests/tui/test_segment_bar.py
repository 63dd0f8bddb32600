"""The bars of the Overview show the size of a log, its segments, and the lag of a replica."""

from __future__ import annotations

import itertools

from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tui.overview.segment_bar import axis_of, log_bytes, segment_bar
from kcluster.tui.widgets.lines import plain_text
from kcluster.tui.widgets.symbols import UNICODE


def replica(role, bases, end, lag=0):
    """Each record has one byte."""
    segments = [(base, after - base) for base, after in itertools.pairwise([*bases, end])]
    return ReplicaStatus(
        broker=1,
        role=role,
        log_start=bases[0],
        log_end=end,
        high_watermark=end,
        lag=lag,
        size=end - bases[0],
        segments=segments,
    )


def bars(*replicas, largest=1200, width=13):
    axis = axis_of(
        PartitionStatus(
            topic="orders",
            partition=0,
            leader=1,
            leader_epoch=0,
            isr=[],
            elr=[],
            replicas=list(replicas),
        ),
        largest,
        width,
    )
    return [plain_text(segment_bar(replica, axis, width, UNICODE)) for replica in replicas]


def test_a_bar_is_as_long_as_its_log_is_large() -> None:
    assert bars(replica("leader", [0], 1200)) == [" ▆▆▆▆▆▆▆▆▆▆▆▆"]
    assert bars(replica("leader", [0], 600)) == [" ▆▆▆▆▆▆      "]
    assert bars(replica("leader", [0], 1)) == [" ▆           "]
    assert bars(replica("leader", [0], 0), ReplicaStatus(2, "down"), largest=0) == [" " * 13] * 2


def test_replicas_share_an_axis_of_offsets() -> None:
    assert bars(
        replica("leader", [0, 400, 800], 1200),
        replica("in-sync", [0, 400, 800], 1199, lag=1),
        replica("behind", [0, 400, 800], 1199, lag=1),
        replica("down", [0, 400], 600, lag=600),
    ) == [" ▄▄▄▖▄▄▄▖▆▆▆▆", " ▄▄▄▖▄▄▄▖▆▆▆▆", " ▄▄▄▖▄▄▄▖▆▆▆▁", " ▄▄▄▖▆▆▁▁▁▁▁▁"]


def test_deleted_segments_leave_a_mark_and_a_dead_replica_does_not_shrink_the_others() -> None:
    assert bars(
        replica("leader", [800, 1200], 1600), replica("down", [400], 700, lag=900), largest=800
    ) == ["·▄▄▄▄▄▖▆▆▆▆▆▆", "·▆▆▁▁▁▁▁▁▁▁▁▁"]
    assert bars(
        replica("leader", [9000], 9800), replica("down", [0, 200, 400], 600, lag=9200), largest=800
    ) == ["·▆▆▆▆▆▆▆▆▆▆▆▆", " ▄▖▄▖▆▆▁▁▁▁▁▁"]


def test_a_large_lag_or_a_larger_partition_leaves_room_for_the_segments() -> None:
    leader = replica("leader", [0, 10, 20], 1200)
    assert bars(leader, replica("down", [0, 10, 20], 30, lag=1170))[1] == " ▄▖▄▖▆▆▁▁▁▁▁▁"
    assert bars(replica("leader", [0, 400, 800], 1200), largest=10**6) == [" ▄▖▖▆▆       "]


def test_an_old_log_does_not_set_the_scale_of_a_partition_without_a_leader() -> None:
    replicas = [replica("down", [0], 5000), replica("down", [90_000, 90_400, 90_800], 91_200)]
    assert bars(*replicas)[1] == "·▄▄▄▖▄▄▄▖▆▆▆▆"
    assert log_bytes(PartitionStatus("orders", 0, -1, 0, [], [], replicas)) == 1200


def test_a_bar_keeps_its_width_with_more_segments_than_columns() -> None:
    assert bars(replica("leader", range(0, 1201, 10), 1200)) == [" ▖▖▖▖▖▖▖▖▖▖▖▆"]


def test_a_replica_that_has_records_always_shows_a_segment() -> None:
    for leader_start, dead_end, largest, width in itertools.product(
        (0, 500, 90_000), (1, 400, 600), (1200, 10**6), (4, 5, 13)
    ):
        leader = replica("leader", [leader_start], leader_start + 1200)
        dead = replica("down", [0], dead_end, lag=leader.log_end - dead_end)
        _, bar = bars(leader, dead, largest=largest, width=width)
        assert len(bar) == width
        assert "▆▁" in bar
