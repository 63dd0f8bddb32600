"""The leader epoch cache, compared with a log whose records have their epoch."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import CorruptLogError
from tests.support.core.log.harness import DIRECTORY, LogHarness, batch


def cache(*entries: tuple[int, int]) -> LeaderEpochs:
    epochs = LeaderEpochs()
    for epoch, start in entries:
        epochs.assign(epoch, start)
    return epochs


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("append"), st.integers(1, 5)),
            st.tuples(st.just("lead"), st.integers(1, 3)),
            st.tuples(st.just("cut"), st.integers(0, 40)),
            st.tuples(st.just("start"), st.integers(0, 40)),
        ),
        max_size=40,
    )
)
def test_the_cache_has_the_epoch_of_every_record(steps: list[tuple[str, int]]) -> None:
    epochs = LeaderEpochs()
    log = []
    start = 0
    epoch = 0
    epochs.assign(0, 0)
    for step, value in steps:
        if step == "append":
            epochs.assign(epoch, len(log))
            log += [epoch] * value
        elif step == "lead":
            epoch += value
            epochs.assign(epoch, len(log))
        elif step == "cut" and start <= value < len(log):
            del log[value:]
            epochs.truncate_from_end(value)
        elif step == "start" and start <= value <= len(log):
            start = value
            epochs.truncate_from_start(value)
        pairs = epochs.entries()
        assert [e for e, _ in pairs] == sorted({e for e, _ in pairs})
        assert [s for _, s in pairs] == sorted({s for _, s in pairs})
        for offset in range(start, len(log)):
            assert epochs.epoch_of(offset) == log[offset]
        for requested_epoch in set(log[start:]):
            last = max(offset for offset, e in enumerate(log) if e == requested_epoch)
            assert epochs.end_offset_for(requested_epoch, len(log))[0] == requested_epoch
            assert epochs.end_offset_for(requested_epoch, len(log))[1] == last + 1
        assert LeaderEpochs.decode(epochs.encode()).entries() == pairs


def test_an_epoch_without_records_is_kept_and_ends_where_it_began() -> None:
    epochs = cache((0, 0), (1, 10), (4, 20))
    assert epochs.end_offset_for(4, 20) == (4, 20)
    assert epochs.end_offset_for(1, 20) == (1, 20)


def test_the_response_for_a_missing_epoch_is_the_one_before_it() -> None:
    epochs = cache((0, 0), (1, 10), (4, 20))
    assert epochs.end_offset_for(3, 25) == (1, 20)
    assert epochs.end_offset_for(9, 25) == (4, 25)


def test_an_epoch_older_than_the_log_is_undefined() -> None:
    assert cache((2, 5)).end_offset_for(1, 9) == (-1, -1)
    assert cache().end_offset_for(1, 9) == (-1, -1)


def test_records_of_an_older_epoch_remove_a_newer_one_without_records() -> None:
    epochs = cache((0, 0), (5, 10))
    epochs.assign(3, 10)
    assert epochs.entries() == [(0, 0), (3, 10)]


def test_an_epoch_that_is_assigned_again_keeps_its_first_start() -> None:
    epochs = cache((0, 0), (3, 10))
    assert not epochs.assign(3, 10)
    assert not epochs.assign(3, 15)
    assert epochs.entries() == [(0, 0), (3, 10)]


def test_an_epoch_that_begins_earlier_than_was_known_moves_its_start() -> None:
    epochs = cache((0, 0), (3, 10))
    assert epochs.assign(3, 8)
    assert epochs.entries() == [(0, 0), (3, 8)]


def test_an_epoch_that_goes_on_removes_all_larger_ones_and_keeps_its_start() -> None:
    epochs = cache((0, 0), (3, 10), (5, 20))
    assert epochs.assign(3, 25)
    assert epochs.entries() == [(0, 0), (3, 10)]


def test_a_truncation_removes_the_epoch_that_begins_at_the_new_end() -> None:
    epochs = cache((0, 0), (3, 9), (5, 10))
    assert not epochs.truncate_from_end(10, keeps_start=True)
    assert epochs.truncate_from_end(10)
    assert epochs.entries() == [(0, 0), (3, 9)]


def test_a_log_without_epochs_tells_clients_of_no_end() -> None:
    assert cache().end_offset_for_client(0, 9) == (-1, -1)


def test_the_log_start_moves_the_start_of_its_epoch() -> None:
    epochs = cache((0, 0), (1, 10), (4, 20))
    epochs.truncate_from_start(15)
    assert epochs.entries() == [(1, 15), (4, 20)]
    epochs.truncate_from_start(30)
    assert epochs.entries() == [(4, 30)]


def test_the_file_has_kafkas_format_and_a_checksum_that_kafka_ignores() -> None:
    encoded = cache((0, 0), (3, 1200)).encode()
    assert encoded == b"0\n3\n0 0\n3 1200\n2147483647 4611686021286447999\n"


def test_a_file_with_a_flipped_bit_or_a_missing_end_is_refused() -> None:
    data = cache((0, 0), (3, 1200)).encode()
    damaged = [data[:size] for size in range(len(data))]
    for bit in range(8 * len(data)):
        changed = bytearray(data)
        changed[bit // 8] ^= 1 << (bit % 8)
        damaged.append(bytes(changed))
    for content in damaged:
        with pytest.raises(CorruptLogError):
            LeaderEpochs.decode(content)


@pytest.mark.parametrize(
    ("epochs", "starts"),
    [([1, 1], [0, 5]), ([1, 0], [0, 5]), ([0, 1], [5, 5]), ([0, 1], [5, 4]), ([-1], [0])],
)
def test_a_file_whose_entries_do_not_rise_is_refused_despite_its_checksum(
    epochs: list[int], starts: list[int]
) -> None:
    wrong = LeaderEpochs()
    wrong.epochs = epochs
    wrong.starts = starts
    with pytest.raises(CorruptLogError):
        LeaderEpochs.decode(wrong.encode())


DAMAGED = (b"", b"1\n0\n", b"0\n2\n0 0\n", b"0\n1\nx y\n", b"\xff\xfe")


@pytest.mark.parametrize("data", DAMAGED)
def test_a_damaged_file_is_refused(data: bytes) -> None:
    with pytest.raises(CorruptLogError):
        LeaderEpochs.decode(data)


def test_a_damaged_file_is_rebuilt_with_every_epoch_of_a_segment() -> None:
    harness = LogHarness()
    for epoch in (0, 0, 2, 5):
        harness.produce(epoch=epoch)
    harness.shut_down()
    harness.disk.write_durably(f"{DIRECTORY}/{FILE_NAME}", b"damaged")
    log = harness.reopen(RestartKind.CLEAN)
    assert [log.end_offset_for_epoch(epoch) for epoch in (0, 2, 5)] == [(0, 2), (2, 3), (5, 4)]


def test_after_a_power_failure_synced_batches_count_more_than_the_files_beside_them() -> None:
    harness = LogHarness()
    harness.produce(epoch=0)
    harness.produce(epoch=0)
    path = harness.log.chain.active.path
    harness.log.roll(harness.turn)
    harness.shut_down()
    batches = batch(base_offset=0, leader_epoch=0) + batch(base_offset=1, leader_epoch=2)
    harness.disk.write_durably(path, bytes(batches))
    log = harness.reopen(RestartKind.LOSSY)
    assert [log.end_offset_for_epoch(epoch) for epoch in (0, 2)] == [(0, 1), (2, 2)]
