from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import OTHER, pack_record_id
from kcluster.tools.chaos.load.send_outcomes import FAIL, UNKNOWN
from kcluster.tools.chaos.load_checks.records import is_anomaly_forbidden
from tests.support.chaos.logs import GENERATOR, in_order, judged, sent, values, write

COUNT = 43
"""Nine batches in three segments."""


def three(tmp_path: Path, contents: list[bytes]) -> dict[int, Path]:
    """Identical replicas on brokers 1, 2 and 3."""
    return {broker: write(tmp_path / f"{broker}" / "load-0", contents) for broker in (1, 2, 3)}


def rewritten(tmp_path: Path, contents: list[bytes], broker: int = 2, **how: int) -> Path:
    return write(tmp_path / f"other-{broker}" / "load-0", contents, **how)


def test_three_identical_replicas_with_all_records_have_no_anomalies(tmp_path: Path) -> None:
    verdict, replicas = judged(sent(COUNT, told_from=0), three(tmp_path, in_order(COUNT)))
    assert not verdict.anomalies, verdict.anomalies
    assert (verdict.lost, verdict.duplicated, verdict.reordered) == (0, 0, 0)
    assert [(r.records, r.end_offset, r.problem) for r in replicas] == [(COUNT, COUNT, "")] * 3


def test_a_record_that_all_replicas_lack_counts_as_lost_once(tmp_path: Path) -> None:
    contents = in_order(COUNT)
    del contents[20]
    verdict, _ = judged(sent(COUNT), three(tmp_path, contents))
    assert verdict.anomalies.counts == {"lost-write": 1}
    assert "20 of key" in verdict.anomalies.examples["lost-write"][0]
    assert verdict.lost == 1


def test_a_replica_that_lacks_records_has_lost_them_and_diverged(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    replicas[3] = rewritten(tmp_path, in_order(COUNT - 2), 3)
    verdict, anomalies = judged(sent(COUNT), replicas)
    assert verdict.anomalies.counts == {"lost-write": 2, "diverged-logs": 1}
    assert all("broker 3" in text for text in verdict.anomalies.examples["lost-write"])
    assert (verdict.lost, anomalies[2].records) == (2, COUNT - 2)


def test_a_replica_without_its_last_batches_has_lost_them(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    max(replicas[2].glob("*.log")).unlink()
    verdict, _ = judged(sent(COUNT), replicas, end=COUNT)
    assert verdict.anomalies.counts == {"lost-write": 3, "diverged-logs": 1}
    assert "first at offset 40" in verdict.anomalies.examples["diverged-logs"][0]


def test_a_replica_whose_directory_is_missing_has_lost_everything(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    replicas[1] = tmp_path / "nowhere"
    verdict, _ = judged(sent(COUNT), replicas, end=COUNT)
    assert verdict.lost == COUNT
    assert "diverged-logs" in verdict.anomalies.counts


def test_a_replica_that_is_not_in_sync_may_lack_the_end(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    max(replicas[2].glob("*.log")).unlink()
    verdict, anomalies = judged(sent(COUNT), replicas, out_of_sync=[2])
    assert not verdict.anomalies
    assert [r.records for r in anomalies if r.broker == 2] == [40]


def test_a_value_at_two_offsets_is_a_duplicate(tmp_path: Path) -> None:
    contents = [*in_order(COUNT), *values((0, 7), (0, 8))]
    verdict, _ = judged(sent(COUNT), three(tmp_path, contents))
    assert verdict.anomalies.counts == {"duplicate": 2}
    assert f"at offsets 7 and {COUNT}" in verdict.anomalies.examples["duplicate"][0]
    assert verdict.duplicated == 2


def test_records_of_a_key_must_be_in_the_order_of_sending(tmp_path: Path) -> None:
    contents = in_order(COUNT)
    contents[10], contents[11] = contents[11], contents[10]
    verdict, _ = judged(sent(COUNT), three(tmp_path, contents))
    assert verdict.anomalies.counts == {"reordering": 1}
    assert verdict.reordered == 1


def test_two_producers_may_be_interleaved_in_any_way(tmp_path: Path) -> None:
    contents = [*in_order(10, 1), *in_order(10, 0), *values((1, 10), (0, 10), (1, 11))]
    verdict, _ = judged(sent(11, 12), three(tmp_path, contents))
    assert not verdict.anomalies, verdict.anomalies


def test_another_value_with_a_valid_crc_is_divergence(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    contents = in_order(COUNT)
    contents[30] = contents[30].replace(b"....", b":::.")
    replicas[2] = rewritten(tmp_path, contents)
    verdict, _ = judged(sent(COUNT), replicas)
    assert verdict.anomalies.counts == {"diverged-logs": 1, "lost-write": 1, "foreign-write": 1}
    assert "first at offset 30" in verdict.anomalies.examples["diverged-logs"][0]


def test_the_same_records_in_another_leader_epoch_are_divergence(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    replicas[2] = rewritten(tmp_path, in_order(COUNT), epoch=1)
    verdict, _ = judged(sent(COUNT), replicas)
    assert verdict.anomalies.counts == {"diverged-logs": 1}


def test_a_flipped_bit_is_damage_and_its_records_are_lost(tmp_path: Path) -> None:
    replicas = three(tmp_path, in_order(COUNT))
    [first, *_] = sorted(replicas[2].glob("*.log"))
    damaged = bytearray(first.read_bytes())
    damaged[-10] ^= 1
    first.write_bytes(damaged)
    verdict, anomalies = judged(sent(COUNT), replicas)
    assert verdict.anomalies.counts["corrupt-log"] == 1
    assert verdict.lost == COUNT - 15
    assert anomalies[1].problem.endswith(f"CRC of the batch at {len(damaged) // 4 * 3}")


def test_refused_records_must_not_be_in_the_log_but_unknown_ones_may(tmp_path: Path) -> None:
    contents = [*in_order(4), *in_order(3, 1)]
    streams = sent(5, 5)
    streams[0].set_outcome(3, 1, FAIL)
    streams[0].set_outcome(4, 1, FAIL)
    streams[1].set_outcome(2, 3, UNKNOWN)
    verdict, _ = judged(streams, three(tmp_path, contents))
    assert verdict.anomalies.counts == {"phantom-write": 1}
    assert verdict.unknown_written == 1


def test_a_record_of_unknown_outcome_may_not_be_there_twice(tmp_path: Path) -> None:
    contents = [*in_order(4), *values((0, 3))]
    streams = sent(4)
    streams[0].set_outcome(3, 1, UNKNOWN)
    verdict, _ = judged(streams, three(tmp_path, contents))
    assert verdict.anomalies.counts == {"duplicate": 1}


def test_a_value_of_this_load_that_was_never_sent_is_foreign(tmp_path: Path) -> None:
    contents = [*in_order(4), GENERATOR.value(0, 99), b"c0ffee00 nonsense", b"somebody else's"]
    verdict, anomalies = judged(sent(4), three(tmp_path, contents))
    assert verdict.anomalies.counts == {"foreign-write": 2}
    assert anomalies[0].records == 6


def test_a_record_must_be_at_its_acknowledged_offset(tmp_path: Path) -> None:
    streams = sent(COUNT, told_from=0)
    streams[0].offsets[5] = 6
    verdict, _ = judged(streams, three(tmp_path, in_order(COUNT)))
    assert verdict.anomalies.counts == {"inconsistent-offsets": 1}
    verdict, _ = judged(streams, {1: tmp_path / "1" / "load-0"}, acks=1)
    assert not verdict.anomalies


def test_a_duplicate_must_be_acknowledged_with_one_of_its_offsets(tmp_path: Path) -> None:
    contents = [*in_order(COUNT), *values((0, 7))]
    streams = sent(COUNT, told_from=0)
    streams[0].offsets[7] = COUNT
    verdict, _ = judged(streams, three(tmp_path, contents))
    assert verdict.anomalies.counts == {"duplicate": 1}
    streams[0].offsets[7] = COUNT + 1
    verdict, _ = judged(streams, {1: tmp_path / "1" / "load-0"})
    assert verdict.anomalies.counts == {"duplicate": 1, "inconsistent-offsets": 1}


def test_records_from_before_the_load_are_ignored(tmp_path: Path) -> None:
    contents = [*in_order(9, 1), *in_order(COUNT)]
    verdict, _ = judged(sent(COUNT, told_from=9), three(tmp_path, contents), begin=9)
    assert not verdict.anomalies, verdict.anomalies


def test_records_that_retention_has_deleted_are_not_lost(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", in_order(COUNT)[20:], base_offset=20)
    verdict, _ = judged(sent(COUNT, told_from=0), {1: log}, log_start=20)
    assert not verdict.anomalies, verdict.anomalies
    assert (verdict.expired, verdict.expired_unread) == (20, 20)


def received(sequences: list[int]) -> ConsumedRecords:
    """A reader has received these records of stream 0, from offset 0 on."""
    consumed = ConsumedRecords(0)
    for offset, sequence in enumerate(sequences):
        consumed.record_received("reader", offset, pack_record_id(0, sequence))
    return consumed


def test_expired_records_that_a_reader_received_were_checked(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", in_order(COUNT)[20:], base_offset=20)
    consumed = received(list(range(COUNT)))
    verdict, _ = judged(sent(COUNT, told_from=0), {1: log, 2: log}, log_start=20, consumed=consumed)
    assert not verdict.anomalies, verdict.anomalies
    assert (verdict.expired, verdict.expired_unread) == (20, 0)


@pytest.mark.parametrize(("acks", "told_from"), [(1, 0), (0, None)])
def test_a_record_that_was_lost_before_its_offset_expired_is_lost(
    tmp_path: Path, acks: int, told_from: int | None
) -> None:
    log = write(tmp_path / "load-0", in_order(COUNT)[21:], base_offset=20)
    consumed = received([sequence for sequence in range(COUNT) if sequence != 7])
    streams = sent(COUNT, told_from=told_from)
    verdict, _ = judged(streams, {1: log}, acks=acks, log_start=20, consumed=consumed)
    assert verdict.anomalies.counts == {"lost-write": 1}
    assert "record 7 of key" in verdict.anomalies.examples["lost-write"][0]
    assert (verdict.lost, verdict.expired) == (1, 20)


def test_a_record_that_was_read_and_then_truncated_is_lost_although_its_offset_expired(
    tmp_path: Path,
) -> None:
    log = write(tmp_path / "load-0", in_order(COUNT)[21:], base_offset=20)
    consumed = received(list(range(8)))
    consumed.reset_position("reader")
    for offset in range(7, COUNT - 1):
        consumed.record_received("reader", offset, pack_record_id(0, offset + 1))
    verdict, _ = judged(sent(COUNT, told_from=0), {1: log}, acks=1, log_start=20, consumed=consumed)
    assert verdict.lost == 1


def test_a_duplicate_is_found_although_its_first_copy_has_expired(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", [*in_order(COUNT)[20:], *values((0, 7))], base_offset=20)
    consumed = received([*range(COUNT), 7])
    verdict, _ = judged(sent(COUNT, told_from=0), {1: log}, log_start=20, consumed=consumed)
    assert verdict.anomalies.counts == {"duplicate": 1}


def test_with_acks_0_a_sent_record_that_is_missing_counts_as_lost(tmp_path: Path) -> None:
    verdict, _ = judged(sent(COUNT), three(tmp_path, in_order(COUNT - 1)), acks=0)
    assert (verdict.lost, verdict.anomalies.counts) == (1, {"lost-write": 1})
    assert not is_anomaly_forbidden("lost-write", 0, is_idempotent=True)


@pytest.mark.parametrize(
    ("name", "acks", "is_idempotent", "promised"),
    [
        ("lost-write", -1, False, True),
        ("lost-write", 1, False, False),
        ("duplicate", -1, True, True),
        ("duplicate", -1, False, False),
        ("reordering", 1, True, False),
        ("diverged-logs", 0, False, True),
        ("inconsistent-offsets", 1, False, True),
    ],
)
def test_guarantees_depend_on_acks_and_idempotence(
    name: str, acks: int, is_idempotent: bool, promised: bool
) -> None:
    assert is_anomaly_forbidden(name, acks, is_idempotent=is_idempotent) is promised


# --- received records -----------------------------------------------------------------------


def read(*runs: range, reader: str = "reader-0") -> ConsumedRecords:
    """A reader that received the records at these offsets, which are those of `in_order`."""
    consumed = ConsumedRecords(0)
    for run in runs:
        for offset in run:
            consumed.record_received(reader, offset, pack_record_id(0, offset))
    return consumed


def polled(tmp_path: Path, consumed: ConsumedRecords, *, is_drained: bool = True) -> dict[str, int]:
    log = write(tmp_path / "load-0", in_order(COUNT))
    verdict, _ = judged(sent(COUNT), {1: log}, consumed=consumed, is_drained=is_drained)
    return verdict.anomalies.counts


def test_a_reader_that_receives_all_records_in_order_has_no_anomalies(tmp_path: Path) -> None:
    assert polled(tmp_path, read(range(COUNT))) == {}


def test_a_reader_must_not_receive_an_offset_again(tmp_path: Path) -> None:
    assert polled(tmp_path, read(range(20), range(18, COUNT))) == {"nonmonotonic-poll": 2}


def test_after_a_new_assignment_a_reader_may_receive_old_offsets(tmp_path: Path) -> None:
    consumed = read(range(20))
    consumed.reset_position("reader-0")
    for offset in range(10, COUNT):
        consumed.record_received("reader-0", offset, pack_record_id(0, offset))
    assert polled(tmp_path, consumed) == {}
    assert consumed.repeated == 10


def test_a_record_between_two_polls_that_nobody_received_is_an_anomaly(tmp_path: Path) -> None:
    assert polled(tmp_path, read(range(20), range(22, COUNT))) == {"poll-skip": 2, "unseen": 2}


def test_records_after_the_last_poll_are_unseen_only_if_readers_reached_the_end(
    tmp_path: Path,
) -> None:
    assert polled(tmp_path, read(range(20)), is_drained=False) == {}
    assert polled(tmp_path / "again", read(range(20))) == {"unseen": COUNT - 20}


def test_a_received_value_that_is_not_in_the_log_is_inconsistent(tmp_path: Path) -> None:
    consumed = read(range(COUNT))
    consumed.tokens[5] = pack_record_id(0, 99)
    consumed.record_received("reader-0", COUNT, pack_record_id(0, COUNT))
    assert polled(tmp_path, consumed) == {"inconsistent-offsets": 2}


def test_a_replica_that_is_not_in_sync_may_lack_received_records(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", in_order(COUNT - 5))
    verdict, _ = judged(sent(COUNT), {1: log}, out_of_sync=[1], consumed=read(range(COUNT)))
    assert not verdict.anomalies
    consumed = read(range(COUNT))
    consumed.tokens[5] = pack_record_id(0, 99)
    verdict, _ = judged(sent(COUNT), {1: log}, out_of_sync=[1], consumed=consumed)
    assert verdict.anomalies.counts == {"inconsistent-offsets": 1}


def test_replicas_that_are_not_in_sync_may_have_different_ends(tmp_path: Path) -> None:
    logs = {
        broker: write(tmp_path / f"{broker}" / "load-0", in_order(length))
        for broker, length in ((1, 10), (2, 25), (3, 15))
    }
    verdict, anomalies = judged(sent(COUNT), logs, out_of_sync=logs)
    assert not verdict.anomalies, verdict.anomalies
    assert [replica.records for replica in anomalies] == [10, 25, 15]
    logs[3] = rewritten(tmp_path, in_order(14), 3)
    verdict, _ = judged(sent(COUNT), logs, out_of_sync=logs)
    assert verdict.anomalies.counts == {"diverged-logs": 1}


def test_two_readers_must_receive_the_same_value_at_an_offset(tmp_path: Path) -> None:
    consumed = read(range(COUNT))
    consumed.record_received("reader-1", 3, OTHER)
    assert polled(tmp_path, consumed) == {"inconsistent-offsets": 1}


def test_received_records_above_the_limit_are_ignored(tmp_path: Path) -> None:
    consumed = ConsumedRecords(0, 20)
    for offset in range(COUNT):
        consumed.record_received("reader-0", offset, pack_record_id(0, offset))
    assert (len(consumed.tokens), consumed.is_cut) == (20, True)
    assert polled(tmp_path, consumed) == {}
