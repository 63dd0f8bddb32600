"""Compaction keeps the last record of each key unchanged, at its offset."""

from __future__ import annotations

import os
from random import Random

import pytest

from kcluster.config import LONG_MAX
from kcluster.core.log.compaction import plan
from kcluster.core.log.compaction.cleaning import ENTRY_BYTES, WRITE_BYTES
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producer_replay import rebuild_producers
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.segment import RELATIVE_OFFSET_MAX
from kcluster.errors import ApiError, CorruptLogError, ErrorCode, InvalidRecords
from kcluster.sim.disk import SimDisk
from kcluster.wire.records.batch_rewriting import (
    empty_batch,
    is_empty_batch_before,
    trim_empty_batch,
)
from kcluster.wire.records.batches import (
    CONTROL,
    DELETE_HORIZON,
    HEADER,
    Record,
    build_batch,
    iter_batches,
    read_records,
)
from kcluster.wire.records.compression import Compression
from tests.support.core.log.compacting import (
    Writer,
    clean_now,
    compact,
    compacted_config,
    content,
    keyed,
    living,
    records_in,
    written,
)
from tests.support.core.log.compaction_model import check_against
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness
from tests.support.seeds import quick_first

HISTORIES = int(os.environ.get("KCLUSTER_HISTORIES", "200"))


# --- random histories -----------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("chunk", quick_first(range(10), 1))
def test_a_log_keeps_the_last_value_of_each_key_whenever_it_is_compacted(chunk: int) -> None:
    for seed in range(chunk * HISTORIES, (chunk + 1) * HISTORIES):
        random = Random(seed)
        harness = LogHarness(
            compacted_config(delete_retention_ms=random.choice([0, 500, LONG_MAX]))
        )
        writer = Writer(harness, random, keys=random.choice([1, 4, 30]))
        for _ in range(random.randint(2, 8)):
            match random.randrange(5):
                case 0:
                    harness.shut_down()
                    harness.reopen(random.choice([RestartKind.CLEAN, RestartKind.CRASH]))
                    harness.log.set_high_watermark(harness.log.log_end_offset)
                case 1:
                    harness.log.roll(harness.turn)
                    harness.commit()
                case 2 | 3:
                    writer.fill(random.randint(1, 25))
                case _:
                    harness.turn.wall_ms += random.choice([0, 400, 1000])
                    room = random.choice([1, ENTRY_BYTES * 5, 1 << 20])
                    if compact(harness, map_bytes=room) is not None:
                        check_against(harness, writer)
        check_against(harness, writer)


@pytest.mark.parametrize("seed", range(20))
def test_repeated_compaction_leaves_one_record_of_each_key(seed: int) -> None:
    random = Random(seed)
    harness = LogHarness(compacted_config(delete_retention_ms=0))
    writer = Writer(harness, random)
    writer.fill(60)
    harness.log.roll(harness.turn)
    harness.commit()
    assert compact(harness) is not None
    keys = [record.key for record in records_in(harness)]
    assert sorted(keys) == sorted(set(writer.content))
    # New records make the log dirty again. The next pass may then remove the tombstones.
    assert compact(harness) is None
    harness.turn.wall_ms += 1
    writer.append(tombstones=0)
    harness.commit()
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)
    assert compact(harness) is not None
    keys = [record.key for record in records_in(harness)]
    assert sorted(keys) == sorted(living(writer.content))
    check_against(harness, writer)


@pytest.mark.parametrize("seed", quick_first(range(60), 15))
def test_the_state_of_producers_can_be_computed_from_the_compacted_log(seed: int) -> None:
    random = Random(seed)
    harness = LogHarness(compacted_config())
    writer = Writer(harness, random, keys=2)
    for _ in range(random.randint(1, 4)):
        writer.fill(random.randint(5, 30))
        compact(harness)
    before = _sequences(harness)
    for name in harness.disk.list(DIRECTORY):
        if name.endswith(".snapshot"):
            del harness.disk.files[f"{DIRECTORY}/{name}"]
    harness.reopen(RestartKind.CRASH)
    assert _sequences(harness) == before


def _sequences(harness: LogHarness) -> dict[int, tuple[int, list[tuple[int, ...]]]]:
    """The producers' state without timestamps, which differ when a batch has lost records."""
    view = harness.log.producers.last_batches()
    return {id: (epoch, [b[:4] for b in batches]) for id, (epoch, batches) in view.items()}


def test_expired_producers_leave_no_empty_batches() -> None:
    harness = LogHarness(compacted_config())
    again = {"producer_id": 7, "producer_epoch": 0}
    written(
        harness,
        keyed((b"a", b"1"), **again, base_sequence=0),
        keyed((b"a", b"2"), **again, base_sequence=1),
        keyed((b"a", b"3")),
    )
    harness.log.producers = ProducerStates()
    assert compact(harness) is not None
    [(_, empty), (_, last)] = iter_batches(harness.content())
    assert (empty.base_offset, empty.last_offset, empty.record_count) == (0, 1, 0)
    assert empty.producer_id == -1
    assert last.base_offset == 2


# --- records and batches that stay ----------------------------------------------------------


def test_a_batch_that_loses_records_keeps_its_offsets_epoch_producer_and_codec() -> None:
    for compression in Compression:
        harness = LogHarness(compacted_config())
        first = keyed(
            (b"a", b"1"),
            (b"b", b"2"),
            (b"c", b"3"),
            compression=compression,
            producer_id=9,
            producer_epoch=2,
            base_sequence=40,
        )
        written(harness, first, keyed((b"a", b"4"), (b"c", b"5")))
        assert compact(harness) is not None
        data = harness.content()
        header = next(iter_batches(data))[1]
        assert (header.base_offset, header.last_offset) == (0, 2)
        assert header.compression == compression
        assert (header.producer_id, header.producer_epoch, header.base_sequence) == (9, 2, 40)
        assert header.max_timestamp == WALL_MS + 1
        assert [(r.offset, r.key, r.value) for r in read_records(data)] == [(1, b"b", b"2")]
        assert [r.offset for r in records_in(harness)] == [1, 3, 4]


def test_a_batch_that_loses_no_record_is_copied_unchanged() -> None:
    harness = LogHarness(compacted_config())
    batch = keyed((b"a", b"1"), (b"b", b"2"), compression=Compression.ZSTD)
    written(harness, batch, keyed((b"c", b"1")), keyed((b"c", b"2")))
    assert compact(harness) is not None
    assert harness.content().startswith(bytes(batch))


def test_no_segment_is_replaced_if_nothing_has_changed() -> None:
    harness = LogHarness(compacted_config(segment_bytes=100))
    written(harness, keyed((b"a", b"1")), keyed((b"b", b"2")))
    outcome = compact(harness)
    assert outcome is not None
    assert outcome.groups == []
    assert harness.log.first_dirty_offset == 2
    assert harness.log.compactions == 0
    assert not [name for name in harness.disk.list(DIRECTORY) if "cleaned" in name]


def test_an_empty_batch_does_not_span_two_leader_epochs() -> None:
    harness = LogHarness(compacted_config())
    for epoch in (0, 0, 3, 3, 4):
        harness.produce(keyed((b"a", b"%d" % epoch)), epoch)
    harness.commit()
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(5)
    assert compact(harness) is not None
    headers = [
        (h.base_offset, h.last_offset, h.leader_epoch) for _, h in iter_batches(harness.content())
    ]
    assert headers == [(0, 1, 0), (2, 3, 3), (4, 4, 4)]
    assert harness.log.epochs.entries() == [(0, 0), (3, 2), (4, 4)]


def test_a_tombstone_stays_until_its_delete_horizon_and_keeps_its_timestamp() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=1000))
    dead = build_batch([Record(None, b"a", timestamp=WALL_MS - 5_000_000)])
    written(harness, keyed((b"a", b"1")), dead, keyed((b"b", b"1")))
    assert compact(harness) is not None
    tombstone = next(records_in(harness))
    assert (tombstone.value, tombstone.offset) == (None, 1)
    assert tombstone.timestamp == WALL_MS - 5_000_000
    header = next(h for _, h in iter_batches(harness.content()) if h.base_offset == 1)
    assert header.attributes & DELETE_HORIZON
    assert header.base_timestamp == WALL_MS + 1000
    assert header.max_timestamp == WALL_MS - 5_000_000
    for wait_ms, stays in ((999, True), (1, False)):
        harness.turn.wall_ms += wait_ms
        written(harness, keyed((b"b", b"2")))
        assert compact(harness) is not None
        assert (b"a" in content(harness)) == stays


def test_log_append_timestamps_are_kept() -> None:
    harness = LogHarness(compacted_config(is_log_append_time=True))
    written(harness, keyed((b"a", b"1"), (b"b", None), (b"c", b"1")))
    harness.turn.wall_ms += 500
    written(harness, keyed((b"a", b"2")))
    before = {record.offset: record for record in records_in(harness)}
    assert compact(harness) is not None
    left = list(records_in(harness))
    assert [record.offset for record in left] == [1, 2, 3]
    assert all(record == before[record.offset] for record in left)


def test_a_repeated_batch_is_recognized_after_compaction_and_restart() -> None:
    harness = LogHarness(compacted_config())
    idempotent = {"producer_id": 7, "producer_epoch": 0}
    written(harness, *(keyed((b"a", b"%d" % n), **idempotent, base_sequence=n) for n in range(8)))
    assert compact(harness) is not None
    assert len(list(records_in(harness))) == 1
    for name in harness.disk.list(DIRECTORY):
        if name.endswith(".snapshot"):
            del harness.disk.files[f"{DIRECTORY}/{name}"]
    harness.reopen(RestartKind.CRASH)
    for n in range(3, 8):
        again = harness.produce(keyed((b"a", b"%d" % n), **idempotent, base_sequence=n))
        assert again.is_duplicate
        assert again.base_offset == n
    with pytest.raises(ApiError) as caught:
        harness.produce(keyed((b"a", b"9"), **idempotent, base_sequence=9))
    assert caught.value.code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert harness.produce(keyed((b"a", b"8"), **idempotent, base_sequence=8)).base_offset == 8


def test_control_batches_and_unreadable_ones_stay_and_keyless_records_are_removed() -> None:
    harness = LogHarness(compacted_config(is_compacted=False))
    lie = keyed((b"a", b"1"))
    lie[65] = 0x7F
    HEADER.pack_into(lie, 0, *HEADER.unpack_from(lie)[:4], 0, *HEADER.unpack_from(lie)[5:])
    lie[17:21] = _crc(lie)
    for data in (lie, keyed((b"a", b"2")), build_batch([Record(b"no key")])):
        harness.produce(data)
    control = build_batch([Record(b"end", b"a")], attributes=CONTROL)
    harness.log.append_broker_batch(harness.turn, control, 0)
    harness.produce(keyed((b"a", b"3")))
    harness.commit()
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(5)
    harness.log.config = compacted_config()
    assert compact(harness) is not None
    headers = [
        (h.base_offset, h.last_offset, h.record_count) for _, h in iter_batches(harness.content())
    ]
    assert headers == [(0, 0, 1), (1, 2, 0), (3, 3, 1), (4, 4, 1)]


def test_a_control_record_replaces_no_record_and_never_expires() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=0))
    written(harness, keyed((b"a", b"1")))
    control = build_batch([Record(b"control", b"a")], attributes=CONTROL)
    harness.log.append_broker_batch(harness.turn, control, 0)
    for _ in range(3):
        written(harness, keyed((b"b", b"1")))
        assert compact(harness) is not None
    counts = {h.base_offset: h.record_count for _, h in iter_batches(harness.content())}
    assert counts == {0: 1, 1: 1, 2: 0, 4: 1}


def test_a_keyless_record_is_removed_from_a_batch_that_stays() -> None:
    harness = LogHarness(compacted_config(is_compacted=False))
    written(harness, build_batch([Record(b"no key"), Record(b"1", b"a")]))
    harness.log.config = compacted_config()
    assert compact(harness) is not None
    assert [record.offset for record in records_in(harness)] == [1]


def test_records_after_the_keys_that_fit_into_memory_stay_unchanged() -> None:
    """The tombstone gets no deadline yet, because the value that it deletes is still there."""
    harness = LogHarness(compacted_config())
    harness.produce(keyed((b"a", b"1")))
    harness.produce(keyed((b"a", None)))
    written(harness, keyed((b"b", b"1")))
    before = harness.content()
    assert compact(harness, map_bytes=1) is not None
    assert harness.log.first_dirty_offset == 1
    assert harness.content() == before


def test_a_segment_that_takes_several_writes_has_each_record_once() -> None:
    harness = LogHarness(compacted_config(segment_bytes=4 * WRITE_BYTES))
    value = bytes(WRITE_BYTES // 2)
    written(harness, *(keyed((b"k%d" % n, value)) for n in range(5)))
    before = harness.content()
    assert compact(harness) is not None
    assert harness.log.chain.bases == [0, 5]
    assert harness.content() == before


def _crc(data: bytearray) -> bytes:
    from kcluster.wire.records.batches import crc_of

    return crc_of(data, 0, len(data)).to_bytes(4, "big")


# --- which logs and segments are compacted --------------------------------------------------


def test_only_sealed_committed_and_old_segments_are_compacted() -> None:
    harness = LogHarness(compacted_config(min_compaction_lag_ms=1000))
    written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")), keyed((b"a", b"3")))
    harness.turn.wall_ms += 999
    assert plan.plan_compaction(harness.log, harness.turn) is None
    harness.turn.wall_ms += 1
    harness.log.set_high_watermark(2)
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None
    assert [segment.base_offset for segment in compaction_plan.segments] == [0, 1]
    harness.log.set_high_watermark(3)
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None
    assert [segment.base_offset for segment in compaction_plan.segments] == [0, 1, 2]


def test_a_log_whose_policy_is_delete_is_not_compacted() -> None:
    harness = LogHarness(compacted_config(is_compacted=False))
    written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")))
    assert plan.plan_compaction(harness.log, harness.turn) is None


def test_a_failed_log_is_not_compacted() -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")))
    harness.log.mark_failed("a write has failed")
    assert plan.plan_compaction(harness.log, harness.turn) is None


def test_a_log_is_due_because_of_its_dirty_ratio_or_its_age() -> None:
    harness = LogHarness(compacted_config())
    written(harness, *(keyed((b"k%d" % n, bytes(100))) for n in range(9)))
    assert compact(harness) is not None
    written(harness, keyed((b"k0", bytes(100))))
    harness.log.config = compacted_config(min_cleanable_dirty_ratio=0.5)  # type: ignore[arg-type]
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None
    assert 0.09 < compaction_plan.dirty_ratio < 0.11
    assert not compaction_plan.is_due
    harness.log.config = compacted_config(
        min_cleanable_dirty_ratio=0.5,  # type: ignore[arg-type]
        max_compaction_lag_ms=5000,
    )
    harness.turn.wall_ms = WALL_MS + 5000
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None and not compaction_plan.is_due
    harness.turn.wall_ms = WALL_MS + 5001
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None and compaction_plan.is_due


def test_an_unsynced_segment_is_synced_before_it_is_compacted() -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")))
    harness.reopen(RestartKind.CRASH)
    harness.log.set_high_watermark(2)
    assert plan.plan_compaction(harness.log, harness.turn) is None
    harness.commit()
    assert plan.plan_compaction(harness.log, harness.turn) is not None


def test_compaction_waits_only_for_a_running_sync_of_a_sealed_segment() -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1")))
    log = harness.reopen(RestartKind.CRASH)
    assert not plan.waits_for_sync(log)
    log.syncs.flush(harness.turn)
    assert plan.waits_for_sync(log)
    harness.commit()
    harness.produce(keyed((b"a", b"2")))
    log.syncs.flush(harness.turn)
    assert not plan.waits_for_sync(log)


def test_keys_that_do_not_fit_into_memory_take_another_pass() -> None:
    harness = LogHarness(compacted_config())
    for value in (b"1", b"2"):
        written(harness, *(keyed((b"key-%d" % n, value)) for n in range(20)))
    passes = 0
    while compact(harness, map_bytes=ENTRY_BYTES * 6) is not None:
        passes += 1
    assert 3 < passes < 10
    assert [r.value for r in records_in(harness)] == [b"2"] * 20


def test_each_pass_gets_further_even_if_one_batch_fills_the_memory() -> None:
    harness = LogHarness(compacted_config())
    written(harness, *(keyed((b"k%d" % n, b"1")) for n in range(3)))
    for cleaned_end in (1, 2, 3):
        assert compact(harness, map_bytes=1) is not None
        assert harness.log.first_dirty_offset == cleaned_end


def test_the_bytes_of_long_keys_count_as_memory() -> None:
    harness = LogHarness(compacted_config())
    key_bytes = 2 * ENTRY_BYTES
    written(harness, keyed((b"a" * key_bytes, b"1")), keyed((b"b" * key_bytes, b"1")))
    assert compact(harness, map_bytes=key_bytes) is not None
    assert harness.log.first_dirty_offset == 1


def test_a_key_takes_memory_once_however_often_it_occurs() -> None:
    harness = LogHarness(compacted_config())
    written(harness, *(keyed((b"k%d" % (n % 3), bytes(50))) for n in range(60)))
    assert compact(harness, map_bytes=ENTRY_BYTES * 5) is not None
    assert harness.log.first_dirty_offset == 60
    assert [r.offset for r in records_in(harness)] == [57, 58, 59]


def test_small_segments_are_merged_up_to_segment_bytes() -> None:
    harness = LogHarness(compacted_config(segment_bytes=1000))
    written(harness, *(keyed((b"k%d" % n, bytes(200))) for n in range(12)))
    assert compact(harness) is not None
    sizes = [size for _, size in harness.log.segment_sizes()]
    assert len(sizes) < 6
    assert max(sizes) <= 1000
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).log_end_offset == 12


def test_segments_are_not_merged_if_their_offsets_do_not_fit_into_one_index() -> None:
    harness = LogHarness(compacted_config())
    harness.replicate(empty_batch(0, RELATIVE_OFFSET_MAX, leader_epoch=0))
    written(harness, keyed((b"a", b"1")))
    assert compact(harness) is not None
    harness.shut_down()
    harness.reopen(RestartKind.CLEAN)
    assert [record.offset for record in records_in(harness)] == [RELATIVE_OFFSET_MAX + 1]


def test_a_segment_with_other_offsets_than_planned_is_reported_and_not_compacted() -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1"), (b"b", b"1")))
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None
    job = compaction_plan.make_job(1, WALL_MS, 1 << 20)
    segment = harness.log.chain.items[0]
    # One record with a longer value takes as many bytes as the two.
    other = keyed((b"a", bytes(10)), leader_epoch=0)
    assert len(other) == segment.size
    harness.disk.files[segment.path].data[:] = other
    with pytest.raises(CorruptLogError, match="ends at 1, not at 2"):
        clean_now(job, harness.disk)


class ShrinkingDisk(SimDisk):
    """Cuts off the last byte of a file after its next reads."""

    reads_left = -1

    def read(self, path: str, position: int, size: int) -> bytes:
        data = super().read(path, position, size)
        self.reads_left -= 1
        if not self.reads_left:
            del self.files[path].data[-1]
        return data


@pytest.mark.parametrize("reads", [1, 2, 3])
def test_a_segment_that_is_cut_short_during_its_compaction_is_reported(reads: int) -> None:
    disk = ShrinkingDisk()
    harness = LogHarness(compacted_config(), disk)
    written(harness, keyed((b"a", b"1")))
    disk.reads_left = reads
    with pytest.raises(CorruptLogError):
        compact(harness)


def test_a_damaged_batch_is_reported_and_gets_no_new_crc() -> None:
    for at, flip in ((3, 0x40), (15, 0x01), (64, 0x10)):
        harness = LogHarness(compacted_config())
        written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")))
        compaction_plan = plan.plan_compaction(harness.log, harness.turn)
        assert compaction_plan is not None
        harness.disk.files[harness.log.chain.items[0].path].data[at] ^= flip
        with pytest.raises(CorruptLogError):
            clean_now(compaction_plan.make_job(1, WALL_MS, 1 << 20), harness.disk)


# --- reading a compacted log ----------------------------------------------------------------


def gappy(seed: int = 5) -> tuple[LogHarness, Writer]:
    harness = LogHarness(compacted_config())
    writer = Writer(harness, Random(seed), keys=3)
    writer.fill(80, tombstones=0)
    assert compact(harness) is not None
    return harness, writer


def test_a_read_returns_records_or_only_empty_batches_at_the_end() -> None:
    harness, _ = gappy()
    log = harness.log
    end = log.log_end_offset
    offsets = [record.offset for record in records_in(harness)]
    for offset in range(end):
        for limit in (0, 100, 1 << 20):
            result = log.read(offset, limit, end, skips_empty=True)
            data = b"".join(log.files.read(s.path, s.position, s.size) for s in result.spans)
            first = read_records(data)
            assert first, "it begins with records"
            read_offsets = [
                r.offset for at, _ in iter_batches(data) for r in read_records(data, at)
            ]
            due = [o for o in offsets if o >= offset]
            assert [o for o in read_offsets if o >= offset] == due[
                : len([o for o in read_offsets if o >= offset])
            ]
            assert any(o >= offset for o in read_offsets)
    # If there are only empty batches below the high watermark, the reader gets these.
    first_live = offsets[0]
    upto = max(
        h.last_offset + 1 for _, h in iter_batches(harness.content()) if h.last_offset < first_live
    )
    position = 0
    while position < upto:
        result = log.read(position, 100, upto, skips_empty=True)
        assert result.size
        assert result.next_offset > position
        position = result.next_offset


@pytest.mark.parametrize("restart", RestartKind)
def test_empty_batches_are_skipped_after_a_restart(restart: RestartKind) -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1")), keyed((b"a", b"2")))
    assert compact(harness) is not None
    assert harness.reopen(restart).read(0, 1, 2, skips_empty=True).first_offset == 1


def test_damage_in_a_skipped_empty_batch_is_found() -> None:
    harness, _ = gappy()
    path = harness.log.chain.items[0].path
    header = HEADER.unpack_from(harness.disk.files[path].data)
    assert header[12] == 0
    harness.disk.files[path].data[25] ^= 1
    with pytest.raises(CorruptLogError):
        harness.log.read(0, 1000, harness.log.log_end_offset, skips_empty=True)


@pytest.mark.parametrize("seed", quick_first(range(30), 8))
def test_a_lookup_by_timestamp_ignores_empty_batches(seed: int) -> None:
    harness, _ = gappy(seed)
    log = harness.log
    timestamps = [(r.timestamp, -r.offset) for r in records_in(harness)]
    timestamp, offset = max(timestamps)
    assert log.max_timestamp() == (-offset, timestamp)
    for target_timestamp in range(WALL_MS - 110, WALL_MS + 900, 37):
        due = next((r for r in records_in(harness) if r.timestamp >= target_timestamp), None)
        response = log.offset_for_timestamp(target_timestamp)
        if due is None:
            assert response is None
        else:
            assert response is not None
            assert response[:2] == (due.offset, due.timestamp)


@pytest.mark.extended
def test_a_follower_can_catch_up_from_every_offset() -> None:
    leader, writer = gappy()
    end = leader.log.log_end_offset
    for position in range(len(writer.batches) + 1):
        follower = LogHarness(compacted_config())
        for _, _, _, data in writer.batches[:position]:
            follower.replicate(data)
        follower.commit()
        while follower.log.log_end_offset < end:
            at = follower.log.log_end_offset
            data, following = leader.log.read_bytes(at, 700, end)
            if is_empty_batch_before(data, at):
                data = trim_empty_batch(data, at)
            follower.replicate(data)
            follower.commit()
            assert follower.log.log_end_offset == following
        assert living(content(follower)) == living(writer.content)
        assert follower.log.epochs.entries() == leader.log.epochs.entries()
        follower.log.set_high_watermark(end)
        compact(follower)
        check_against(follower, writer)


def test_truncation_within_an_empty_batch_removes_all_of_it() -> None:
    harness, _ = gappy()
    header = next(
        h for _, h in iter_batches(harness.content()) if h.record_count == 0 and h.base_offset
    )
    assert header.last_offset > header.base_offset
    harness.log.set_high_watermark(0)
    harness.log.truncate_to(harness.turn, header.base_offset + 1)
    harness.commit()
    assert harness.log.log_end_offset == header.base_offset
    assert harness.log.first_dirty_offset <= header.base_offset
    rebuild_producers(harness.log)


# --- producing ------------------------------------------------------------------------------


@pytest.mark.parametrize("compression", Compression)
def test_a_batch_with_a_keyless_record_is_refused_and_the_record_named(
    compression: Compression,
) -> None:
    harness = LogHarness(compacted_config())
    records = [Record(b"1", b"a"), Record(b"2"), Record(b"3", b""), Record(b"4")]
    with pytest.raises(InvalidRecords) as caught:
        harness.produce(build_batch(records, compression=compression))
    assert caught.value.code == ErrorCode.INVALID_RECORD
    expected_text = "Compacted topic cannot accept message without key in topic partition orders-0"
    assert caught.value.records == [(1, expected_text), (3, expected_text)]
    assert harness.log.log_end_offset == 0
    assert not harness.turn.disk


def test_a_compacted_topic_refuses_batches_with_unreadable_records() -> None:
    lie = keyed((b"a", b"1"))
    lie[65] = 0x7F
    lie[17:21] = _crc(lie)
    harness = LogHarness(compacted_config())
    with pytest.raises(ApiError) as caught:
        harness.produce(lie)
    assert caught.value.code == ErrorCode.INVALID_RECORD
