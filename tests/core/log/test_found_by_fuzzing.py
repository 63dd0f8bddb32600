"""Errors in the treatment of damaged files that were found by fuzzing. Damage ended a broker, was
not noticed, or made recovery change the files."""

from __future__ import annotations

import struct

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.config import LogConfig
from kcluster.core.log.checkpoints import format_offsets, parse_offsets
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.log.segment import LOG, file_name
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.wire.records.batch_rewriting import RecordWalker
from kcluster.wire.records.batches import HEADER, LENGTH_OVERHEAD, read_records
from tests.fuzz.seeds import far_in_the_future
from tests.support.core.log.harness import DIRECTORY, TP, WALL_MS, LogHarness, batch

CONFIG = LogConfig(segment_bytes=500, index_interval_bytes=0, retention_ms=-1)
EPOCH_AT = 12


def shut_down(count: int = 20) -> LogHarness:
    harness = LogHarness(CONFIG)
    for n in range(count):
        harness.produce(batch(1, size=60, producer_id=3, producer_epoch=0, base_sequence=n), n // 8)
        harness.commit()
    harness.shut_down()
    return harness


def log_file(harness: LogHarness, base_offset: int) -> bytearray:
    return harness.disk.files[f"{DIRECTORY}/{file_name(base_offset, LOG)}"].data


def starts(data: bytearray) -> list[int]:
    """Positions of the batches."""
    base_offsets = []
    position = 0
    while position < len(data):
        base_offsets.append(position)
        position += HEADER.unpack_from(data, position)[1] + LENGTH_OVERHEAD
    return base_offsets


def refused(harness: LogHarness, restart: RestartKind = RestartKind.CLEAN) -> None:
    """Opening the log fails and leaves its files unchanged."""
    turn = Turn()
    log = PartitionLog(TP, DIRECTORY, harness.disk, CONFIG)
    with pytest.raises(CorruptLogError):
        log.open(turn, restart, recovery_point=harness.recovery_point)
    assert not turn.disk


def test_a_negative_leader_epoch_of_the_last_batch_is_reported_as_damage() -> None:
    harness = shut_down()
    data = log_file(harness, harness.log.chain.bases[-1])
    data[starts(data)[-1] + EPOCH_AT] ^= 0x80
    refused(harness)
    log = harness.reopen(RestartKind.CLEAN, repair=True)
    assert log.log_end_offset == 19


@pytest.mark.parametrize("byte", [0, 2, 3])
def test_a_wrong_base_offset_in_an_unchecked_segment_is_reported_as_damage(byte: int) -> None:
    harness = shut_down()
    for name in [name for name in harness.disk.files if name.endswith("index")]:
        del harness.disk.files[name]
    data = log_file(harness, harness.log.chain.bases[1])
    data[starts(data)[1] + byte] ^= 0x81
    refused(harness)
    end_offset = harness.log.chain.bases[1] + 1
    log = harness.reopen(RestartKind.CLEAN, repair=True)
    assert log.log_end_offset == end_offset
    assert len(starts(bytearray(harness.content()))) == end_offset


def test_recovery_that_fails_at_its_end_leaves_the_files_unchanged() -> None:
    """There are no producer snapshots, so recovery reads all batches and finds a damaged one. By
    then it had already planned to delete another file."""
    harness = shut_down()
    for name in list(harness.disk.files):
        if name.endswith(".snapshot"):
            del harness.disk.files[name]
    harness.disk.files[f"{DIRECTORY}/{file_name(0, LOG)}.deleted"] = harness.disk.files[
        f"{DIRECTORY}/{file_name(0, LOG)}"
    ]
    data = log_file(harness, 0)
    struct.pack_into(">q", data, starts(data)[1], 1 << 60)
    refused(harness)
    log = harness.reopen(RestartKind.CLEAN, repair=True)
    assert log.log_end_offset == 1, "the valid records before it are kept"
    assert list(log.producers.last_batches()) == [3]


def test_a_segment_without_its_first_batches_is_not_served() -> None:
    harness = shut_down()
    data = log_file(harness, 0)
    del data[: starts(data)[2]]
    for name in [name for name in harness.disk.files if name.endswith("index")]:
        del harness.disk.files[name]
    refused(harness)


def test_truncating_the_batch_with_the_log_start_lowers_the_log_start() -> None:
    """Only whole batches are removed, so the log then ends before its old start. New records must
    not get offsets below the log start."""
    harness = LogHarness(CONFIG)
    harness.produce(batch(5))
    harness.produce(batch(5))
    harness.commit()
    harness.log.set_high_watermark(10)
    harness.log.advance_log_start(harness.turn, 7)
    harness.log.truncate_to(harness.turn, 8)
    assert (harness.log.log_start_offset, harness.log.log_end_offset) == (5, 5)
    harness.commit()
    assert harness.produce(batch(2), 1).base_offset == 5
    harness.commit()
    before = harness.content()
    harness.log_start_offset = harness.log.log_start_offset
    log = harness.reopen(RestartKind.CRASH)
    assert (log.log_start_offset, log.log_end_offset) == (5, 7)
    assert harness.content() == before


def epochs_of(*entries: tuple[int, int]) -> LeaderEpochs:
    cache = LeaderEpochs()
    for epoch, start in entries:
        cache.epochs.append(epoch)
        cache.starts.append(start)
    return cache


def test_a_leader_epoch_checkpoint_without_its_last_digits_is_refused() -> None:
    data = epochs_of((0, 0), (3, 1200)).encode()
    assert LeaderEpochs.decode(data).entries() == [(0, 0), (3, 1200)]
    for size in range(len(data) - 3, len(data)):
        with pytest.raises(CorruptLogError):
            LeaderEpochs.decode(data[:size])


@pytest.mark.parametrize(("number", "offset"), [(3, 1 << 63), (1 << 31, 5)])
def test_epochs_and_offsets_that_are_too_large_for_a_response_are_refused(
    number: int, offset: int
) -> None:
    with pytest.raises(CorruptLogError):
        LeaderEpochs.decode(epochs_of((number, offset)).encode())
    with pytest.raises(CorruptLogError):
        parse_offsets(format_offsets({TopicPartition("orders", number): offset}))


def test_a_batch_with_an_unexpected_offset_is_reported_as_damage() -> None:
    harness = LogHarness(CONFIG)
    for _ in range(3):
        harness.produce(batch(1))
    harness.commit()
    data = log_file(harness, 0)
    harness.log.chain.active.known_positions.clear()
    struct.pack_into(">q", data, starts(data)[1], 5)
    with pytest.raises(CorruptLogError):
        list(harness.log.chain.active.headers(0, len(data)))


def test_a_snapshot_and_the_log_give_the_same_state_of_producers() -> None:
    harness = LogHarness(CONFIG)
    odd = batch(2, producer_id=9, producer_epoch=0, base_sequence=-7)
    harness.replicate(odd)
    harness.commit()
    before = harness.log.producers.last_batches()
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).producers.last_batches() == before


def test_a_lookup_by_timestamp_skips_records_with_impossible_timestamps() -> None:
    """The header of the batch is valid, so a producer could write it. ListOffsets then ended the
    leader's process, and after that the next leader's."""
    harness = LogHarness(CONFIG)
    harness.produce(bytearray(far_in_the_future()))
    harness.produce(batch(1, timestamp=WALL_MS + 1))
    harness.commit()
    assert harness.log.offset_for_timestamp(WALL_MS + 1) == (2, WALL_MS + 1, 0)
    data = far_in_the_future()
    with pytest.raises(RemoteProtocolError):
        read_records(data)
    with pytest.raises(RemoteProtocolError):
        list(RecordWalker(HEADER.unpack_from(data), data))


def test_batches_truncated_before_they_were_written_do_not_count_for_producers() -> None:
    """Found by the model test: a second truncation still read the batches that the first one had
    removed, and added their producer again."""
    harness = LogHarness(CONFIG)
    harness.produce(batch(1, producer_id=1, producer_epoch=0, base_sequence=0))
    harness.log.truncate_to(harness.turn, 0)
    harness.produce(batch(1))
    harness.produce(batch(1, producer_id=2, producer_epoch=0, base_sequence=0))
    harness.produce(batch(1, producer_id=3, producer_epoch=0, base_sequence=0))
    harness.log.truncate_to(harness.turn, 2)
    assert list(harness.log.producers.last_batches()) == [2]
