"""The metadata log: changes are durable before they take effect, and survive any crash (INV-17)."""

from __future__ import annotations

import struct

import msgspec
import pytest
from fastcrc import crc32
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.metadata_log import COMMITTED_FILE, DIRECTORY, MetadataLog
from kcluster.core.metadata.snapshot import decode_snapshot, encode_snapshot
from kcluster.core.turn import Replace, Truncate, Turn
from kcluster.errors import CorruptLogError, DiskError
from kcluster.sim.disk import SimDisk
from kcluster.wire.records.batches import HEADER_BYTES, Record, build_batch, crc_of
from tests.support.core.metadata.harness import MetadataLogHarness


def config(value: int) -> r.ConfigChanged:
    return r.ConfigChanged(4, "", "num.partitions", str(value))


def test_nothing_is_committed_before_its_sync_has_ended() -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    assert (harness.log.end_offset, harness.log.committed_offset) == (1, 0)
    assert harness.log.image.configs == {}
    harness.sync()
    assert harness.log.committed_offset == 1
    assert harness.log.image.records() == harness.image.records()


def test_records_that_are_written_during_a_sync_share_the_next_one() -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    harness.append(config(2))
    harness.append(config(3))
    assert len(harness.pending) == 1
    harness.sync()
    assert harness.log.committed_offset == 1, "the sync was asked for before the others"
    assert len(harness.pending) == 1
    harness.sync()
    assert harness.log.committed_offset == 3
    assert not harness.pending


def test_failed_sync_is_fatal() -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    with pytest.raises(DiskError):
        harness.sync(errno=5)


def test_failed_write_is_fatal() -> None:
    harness = MetadataLogHarness()
    harness.disk.fail_next[f"{DIRECTORY}/{0:020d}.log"] = 28
    with pytest.raises(DiskError):
        harness.append(config(1))


def test_loaded_records_are_committed_only_after_another_sync() -> None:
    """KAFKA-12460: the previous controller may have ended before its sync."""
    first = MetadataLogHarness()
    first.append(config(1))
    second = MetadataLogHarness(first.disk)
    assert (second.log.end_offset, second.log.committed_offset) == (1, 0)
    assert second.image.records() == first.image.records()
    second.sync()
    assert second.log.committed_offset == 1


def test_committed_records_survive_a_power_failure_and_others_may_not() -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    harness.sync()
    harness.append(config(2))
    harness.disk.lose_power()
    again = MetadataLogHarness(harness.disk)
    assert again.image.config_overrides(4, "") == {"num.partitions": "1"}


def test_an_unfinished_write_is_cut_off_and_the_log_continues_there() -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    harness.sync_all()
    harness.append(config(2))
    path = f"{DIRECTORY}/{0:020d}.log"
    del harness.disk.files[path].data[-3:]
    again = MetadataLogHarness(harness.disk)
    assert again.log.end_offset == 1
    again.append(config(7))
    again.sync_all()
    assert MetadataLogHarness(harness.disk).image.config_overrides(4, "") == {"num.partitions": "7"}


def test_a_gap_in_uncommitted_records_is_cut_off_with_all_that_follows() -> None:
    """A power failure loses unsynced pages in any order, so a later batch may be undamaged."""
    harness = MetadataLogHarness()
    harness.append(config(1))
    harness.sync()
    path = f"{DIRECTORY}/{0:020d}.log"
    hole = len(harness.disk.files[path].data)
    harness.append(config(2))
    harness.append(config(3))
    harness.disk.files[path].data[hole : hole + 40] = bytes(40)
    assert MetadataLogHarness(harness.disk).log.end_offset == 1


@pytest.mark.parametrize("byte", [4, 30, 70])
def test_damaged_committed_records_are_an_error_and_not_cut_off(byte: int) -> None:
    """Damaged metadata must never cause the deletion of partitions (NATS issue 7556)."""
    harness = MetadataLogHarness()
    for value in range(3):
        harness.append(config(value))
        harness.sync()
    path = f"{DIRECTORY}/{0:020d}.log"
    harness.disk.files[path].data[byte] ^= 1
    before = bytes(harness.disk.files[path].data)
    with pytest.raises(CorruptLogError):
        MetadataLogHarness(harness.disk)
    assert bytes(harness.disk.files[path].data) == before


@pytest.mark.parametrize("left", ["flipped", "torn", "one batch less", "empty", "missing"])
def test_a_log_that_ends_before_its_committed_offset_is_refused(
    left: str,
) -> None:
    harness = MetadataLogHarness()
    sizes = []
    path = f"{DIRECTORY}/{0:020d}.log"
    for value in range(3):
        harness.append(config(value))
        harness.sync()
        sizes.append(len(harness.disk.files[path].data))
    data = harness.disk.files[path].data
    match left:
        case "flipped":
            data[-1] ^= 1
        case "missing":
            del harness.disk.files[path]
        case _:
            del data[{"torn": sizes[2] - 3, "one batch less": sizes[1], "empty": 0}[left] :]
    with pytest.raises(CorruptLogError):
        MetadataLogHarness(harness.disk)


@pytest.mark.parametrize("byte", range(12))
def test_a_damaged_committed_offset_is_ignored(byte: int) -> None:
    harness = MetadataLogHarness()
    harness.append(config(1))
    harness.sync_all()
    harness.disk.files[f"{DIRECTORY}/{COMMITTED_FILE}"].data[byte] ^= 4
    again = MetadataLogHarness(harness.disk)
    assert again.image.config_overrides(4, "") == {"num.partitions": "1"}
    again.sync_all()
    assert again.log.committed_offset == 1


# --- snapshots ----------------------------------------------------------------------------


def filled(values: int, **options: int) -> MetadataLogHarness:
    harness = MetadataLogHarness(snapshot_records=4, **options)
    for value in range(values):
        harness.append(config(value), r.FeatureChanged(f"f{value}", value))
        harness.sync_all()
    return harness


def test_the_last_two_snapshots_are_kept_with_the_log_since_the_older_one() -> None:
    harness = filled(11)
    names = harness.names()
    assert [name for name in names if name.endswith("checkpoint")] == [
        f"{16:020d}.checkpoint",
        f"{20:020d}.checkpoint",
    ]
    assert [name for name in names if name.endswith("log")] == [
        f"{16:020d}.log",
        f"{20:020d}.log",
    ]


def test_a_snapshot_and_the_records_after_it_give_the_same_image_as_a_full_replay() -> None:
    harness = filled(11)
    assert MetadataLogHarness(harness.disk).image.records() == harness.image.records()


def test_without_the_damaged_newest_snapshot_the_one_before_and_the_log_are_used() -> None:
    """This holds for damage to any byte (KAFKA-10533, KAFKA-13968)."""
    harness = filled(11)
    data = harness.disk.files[f"{DIRECTORY}/{20:020d}.checkpoint"].data
    for at in range(len(data)):
        data[at] ^= 1
        again = MetadataLogHarness(harness.disk)
        data[at] ^= 1
        assert again.image.records() == harness.image.records()
        assert again.log.snapshot_offset == 16, at


def test_a_log_without_its_beginning_is_refused_if_there_is_no_undamaged_snapshot() -> None:
    harness = filled(11)
    for offset in (16, 20):
        del harness.disk.files[f"{DIRECTORY}/{offset:020d}.checkpoint"].data[30:]
    with pytest.raises(CorruptLogError):
        MetadataLogHarness(harness.disk)


def test_missing_segment_is_refused() -> None:
    harness = filled(11)
    del harness.disk.files[f"{DIRECTORY}/{20:020d}.checkpoint"]
    del harness.disk.files[f"{DIRECTORY}/{16:020d}.log"]
    with pytest.raises(CorruptLogError):
        MetadataLogHarness(harness.disk)


def test_a_log_that_ends_before_its_snapshot_continues_at_the_snapshot() -> None:
    harness = filled(2)
    harness.disk.files[f"{DIRECTORY}/{0:020d}.log"].data.clear()
    again = MetadataLogHarness(harness.disk)
    assert again.image.records() == harness.image.records()
    again.append(config(99))
    again.sync_all()
    assert MetadataLogHarness(harness.disk).image.config_overrides(4, "") == {
        "num.partitions": "99"
    }
    assert MetadataLogHarness(harness.disk).log.end_offset == 5


def test_tail_returns_committed_records_and_none_once_they_have_left_the_memory() -> None:
    harness = filled(5, tail_records=6)
    assert harness.log.records_since(10) == []
    assert harness.log.records_since(8) == [config(4), r.FeatureChanged("f4", 4)]
    assert harness.log.records_since(4) is not None
    assert harness.log.records_since(3) is None
    harness.append(config(50))
    assert harness.log.records_since(10) == [], "not committed yet"


# --- against full replay (Hypothesis) -----------------------------------------------------

IDS = st.sampled_from([bytes([index] * 16) for index in range(1, 4)])
RECORDS: st.SearchStrategy[r.Record] = st.one_of(
    st.builds(r.TopicCreated, st.sampled_from("abc"), IDS),
    st.builds(r.TopicDeleted, IDS),
    st.builds(
        r.PartitionChanged,
        IDS,
        st.integers(0, 2),
        st.just([1, 2]),
        st.just([1]),
        st.sampled_from([1, -1]),
        st.integers(0, 9),
        st.integers(0, 9),
        st.sampled_from([[], [2]]),
        st.integers(-1, 2),
        st.booleans(),
        st.sampled_from([[], [2]]),
    ),
    st.builds(
        r.BrokerRegistered,
        st.integers(1, 3),
        st.integers(0, 3),
        st.integers(1, 3),
        st.just("h"),
        st.integers(1, 9),
        st.just("ipc://x"),
    ),
    st.builds(r.BrokerUnfenced, st.integers(1, 3), st.integers(0, 3)),
    st.builds(r.BrokerFenced, st.integers(1, 3), st.integers(0, 3)),
    st.builds(r.BrokerShuttingDown, st.integers(1, 3), st.integers(0, 3)),
    st.builds(
        r.ConfigChanged,
        st.sampled_from([2, 4]),
        st.sampled_from("abc"),
        st.sampled_from("kl"),
        st.one_of(st.none(), st.text(max_size=3)),
    ),
    st.builds(r.ProducerIdsAllocated, st.integers(1, 5000)),
    st.builds(r.ProducersFenced, st.integers(1, 5000), st.integers(-1, 5000)),
    st.builds(r.FeatureChanged, st.sampled_from("xy"), st.integers(0, 3)),
    st.builds(r.ClusterCreated, st.text(min_size=1, max_size=4)),
    st.builds(
        lambda broker_id, incarnation, first_open, later_turn: r.RequestAnswered(
            broker_id, incarnation, first_open + later_turn, first_open, b"answer"
        ),
        *(st.integers(1, most) for most in (2, 2, 5, 2)),
    ),
)


@pytest.mark.extended
@settings(max_examples=60)
@given(
    decisions=st.lists(st.lists(RECORDS, min_size=1, max_size=3), max_size=20),
    synced=st.lists(st.booleans(), min_size=20, max_size=20),
    snapshot_records=st.integers(1, 8),
)
def test_a_snapshot_and_the_records_after_it_equal_a_full_replay_of_any_log(
    decisions: list[list[r.Record]], synced: list[bool], snapshot_records: int
) -> None:
    harness = MetadataLogHarness(snapshot_records=snapshot_records)
    full = ClusterImage()
    committed: list[list[r.Record]] = []
    for decision, syncs in zip(decisions, synced, strict=False):
        for record in decision:
            full.replay(record)
        harness.append(*decision)
        committed.append(decision)
        if syncs:
            harness.sync_all()
    loaded = MetadataLogHarness(harness.disk).image
    assert loaded.records() == full.records()
    assert loaded.response_records() == full.response_records()
    end = harness.log.committed_offset
    harness.disk.lose_power()
    again = MetadataLogHarness(harness.disk)
    assert again.log.end_offset >= end, "nothing committed is lost"
    replayed = ClusterImage()
    flat = [record for decision in committed for record in decision]
    for record in flat[: again.log.end_offset]:
        replayed.replay(record)
    assert again.image.records() == replayed.records()


NOT_TEXT = r.encode(r.ClusterCreated("abcd")).replace(b"abcd", b"\xff\xfe\xff\xfe")
TOO_DEEP = (
    msgspec.msgpack.encode({"type": "ClusterCreated", "cluster_id": "abcd", "later": 1})[:-1]
    + b"\x91" * 1_000_000
    + b"\x90"
)


@pytest.mark.parametrize("value", [NOT_TEXT, TOO_DEEP], ids=["not text", "too deep"])
def test_a_valid_batch_with_unknown_records_is_refused(value: bytes) -> None:
    """Found by fuzzing: msgspec also raises exceptions that are not its own."""
    disk = SimDisk()
    data = build_batch([Record(value=value)])
    disk.perform(Replace(f"{DIRECTORY}/{0:020d}.log", data))
    with pytest.raises(CorruptLogError):
        MetadataLog(disk, 1).load(Turn())
    payload = b"\x91" + value
    magic = encode_snapshot(ClusterImage())[:20]
    head = struct.pack(">QIQ", 1, crc32.iscsi(payload), len(payload))
    with pytest.raises(CorruptLogError):
        decode_snapshot(magic + head + payload)


def test_damage_before_a_valid_batch_that_cannot_be_read_is_not_cut_off() -> None:
    """Found by fuzzing: the later batch might say that the damaged one was committed."""
    harness = MetadataLogHarness()
    harness.append(config(1))
    path = f"{DIRECTORY}/{0:020d}.log"
    data = harness.disk.files[path].data
    data[30] ^= 1
    foreign = build_batch([Record(value=b"x", headers=[("committed", b"short")])], base_offset=1)
    turn = Turn()
    data += foreign
    MetadataLog(harness.disk, 1).load(turn)
    assert [type(operation) for operation in turn.disk] == [Truncate], "nothing was committed"
    unreadable = bytearray(foreign)
    unreadable[HEADER_BYTES] += 2
    struct.pack_into(">I", unreadable, 17, crc_of(unreadable, 0, len(unreadable)))
    data[-len(foreign) :] = unreadable
    turn = Turn()
    with pytest.raises(CorruptLogError):
        MetadataLog(harness.disk, 1).load(turn)
    assert not turn.disk
