"""The rule that finds the lost records in the rows of a partition."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.ledger.ranges import merge, subtract
from kcluster.core.ledger.rows import ROW_BYTES, Row
from kcluster.core.ledger.tree import LeadershipTree
from tests.support.observe.fake_ledger import acknowledge


def leader(epoch, parent=-1, found=range(0), *acknowledged, deleted_end=0, is_unsafe=False) -> Row:
    row = Row.in_memory()
    row.begin(
        incarnation=1,
        topic_id=bytes(16),
        partition=0,
        leader_epoch=epoch,
        parent_epoch=parent,
        offsets=found,
        compacted_end=0,
        is_unsafe=is_unsafe,
    )
    for offsets in acknowledged:
        acknowledge(row, offsets, is_duplicate=offsets.start < found.stop)
    if deleted_end:
        row.note_deletion(deleted_end)
    return row


def tree_of(*rows: Row) -> LeadershipTree:
    return LeadershipTree([row.read() for row in rows])


def lost(*rows: Row) -> list[tuple[int, range]]:
    return [(loss.leader_epoch, loss.offsets) for loss in tree_of(*rows).find_losses()]


def test_a_row_has_128_bytes() -> None:
    assert ROW_BYTES == 128


def test_the_example_of_the_module() -> None:
    first = leader(0, -1, range(0), range(100), deleted_end=20)
    second = leader(1, 0, range(20, 80), range(80, 120))
    third = leader(2, 0, range(20, 60), range(60, 75))
    assert lost(first, second, third) == [(0, range(60, 100)), (1, range(80, 120))]
    assert lost(first, second, leader(2, 0, range(30, 60))) == [
        (0, range(20, 30)),
        (0, range(60, 100)),
        (1, range(80, 120)),
    ]
    assert lost(first, second, third, leader(3, 1, range(20, 120))) == [
        (0, range(80, 100)),
        (2, range(60, 75)),
    ]


def test_records_that_were_never_acknowledged_are_no_loss() -> None:
    assert lost(leader(0, -1, range(0), range(90)), leader(1, 0, range(90))) == []


def test_a_repeated_batch_that_was_deleted_before_the_start_is_no_loss() -> None:
    first = leader(4, 3, range(3, 6), range(1))
    assert lost(first) == lost(first, leader(5, 3, range(3, 6))) == []


def test_a_record_counts_once_however_often_it_is_acknowledged() -> None:
    first = leader(0, -1, range(0), range(10))
    assert tree_of(first, leader(1, 0, range(15), range(5, 20))).acknowledged_count == 20
    with_markers = leader(0, -1, range(0), range(10), range(11, 21))
    assert tree_of(with_markers).acknowledged_count == 20


def test_an_empty_log_loses_all_that_no_leader_has_deleted() -> None:
    first = leader(0, -1, range(0), range(100), deleted_end=40)
    assert lost(first, leader(1)) == [(0, range(40, 100))]
    first.note_deletion(100)
    assert lost(first, leader(1, -1, range(100, 100))) == []


def test_a_later_trim_does_not_hide_a_lost_beginning() -> None:
    rows = leader(0, -1, range(0), range(100)), leader(1, 0, range(50, 100), deleted_end=70)
    assert lost(*rows, leader(2, 0, range(70, 100))) == [(0, range(50))]


def test_the_deletion_of_other_records_at_the_same_offsets_does_not_hide_a_loss() -> None:
    rows = leader(0, -1, range(0), range(100)), leader(1, 0, range(60), deleted_end=200)
    assert lost(*rows) == [(0, range(60, 100))]


def test_a_repeated_batch_acknowledges_the_records_of_an_earlier_leader() -> None:
    rows = leader(0, -1, range(0), range(90)), leader(1, 0, range(100), range(90, 100))
    [loss] = tree_of(*rows, leader(2, 0, range(95))).find_losses()
    assert (loss.leader_epoch, loss.offsets, loss.is_upper_bound) == (0, range(95, 100), False)


def test_a_batch_that_is_acknowledged_twice_does_not_fill_a_gap() -> None:
    first = leader(0, -1, range(0), range(10), range(20, 30))
    acknowledge(first, range(20, 30), is_duplicate=True)
    [loss] = tree_of(first, leader(1)).find_losses()
    assert loss.is_upper_bound


@pytest.mark.parametrize(
    ("batches", "compacted_end", "is_upper_bound"),
    [
        ([range(10), range(10, 20)], 0, False),
        ([range(10, 20), range(10)], 0, False),
        ([range(10), range(11, 20)], 0, True),
        ([range(20)], 5, False),
        ([range(20)], 6, True),
    ],
)
def test_gaps_and_compaction_make_a_count_an_upper_bound(batches, compacted_end, is_upper_bound):
    first = leader(0, -1, range(0), *batches)
    first.note_compaction(compacted_end)
    [loss] = tree_of(first, leader(1, 0, range(5))).find_losses()
    assert (loss.offsets, loss.is_upper_bound) == (range(5, 20), is_upper_bound)


@pytest.mark.parametrize(
    ("parent", "log_end", "expected"),
    [
        (4, 100, []),
        (4, 70, [range(70, 100)]),
        (3, 130, [range(10, 100)]),
        (-1, 10, [range(10, 100)]),
    ],
)
def test_what_the_first_leader_finds_counts_as_acknowledged(parent, log_end, expected) -> None:
    tree = tree_of(leader(7, 4, range(10, 100)), leader(8, parent, range(10, log_end)))
    assert [loss.offsets for loss in tree.find_losses()] == expected
    assert all(loss.is_upper_bound for loss in tree.find_losses())


def test_only_an_unsafe_first_leader_leaves_a_doubt() -> None:
    assert tree_of(leader(3, is_unsafe=True), leader(4)).may_have_earlier_loss
    assert not tree_of(leader(3), leader(4, is_unsafe=True)).may_have_earlier_loss


def test_a_partition_has_records_until_they_are_deleted_or_lost() -> None:
    first = leader(0, -1, range(0), range(10))
    assert tree_of(first).has_records
    assert not tree_of(first, leader(1)).has_records
    first.note_deletion(10)
    assert not tree_of(first).has_records


def test_a_loss_begins_after_the_last_leader_that_had_the_record() -> None:
    rows = [leader(0, -1, range(0), range(100))]
    rows += [leader(epoch, 0, range(end)) for epoch, end in enumerate((90, 90, 50, 50), start=1)]
    assert [tree_of(*rows).last_leader_with(0, offset) for offset in (95, 60)] == [0, 2]


RANGES = st.builds(range, st.integers(0, 20), st.integers(0, 20))


@given(RANGES, st.lists(RANGES, max_size=5))
def test_ranges_behave_as_sets(whole: range, others: list[range]) -> None:
    union = set().union(*others)
    assert [offset for part in merge(others) for offset in part] == sorted(union)
    assert [offset for part in subtract(whole, others) for offset in part] == sorted(
        set(whole) - union
    )
