"""Compaction does not change the outcome of a transaction (TXN-10)."""

from __future__ import annotations

import pytest

from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import ApiError
from kcluster.wire.records.batches import TRANSACTIONAL, iter_batches
from tests.support.core.log.compacting import compact, compacted_config, keyed, written
from tests.support.core.log.harness import LogHarness
from tests.support.core.log.transacting import end, read_committed, transactional

PRODUCER = 7


def write_transaction(harness: LogHarness, key: bytes, sequence: int, *, is_commit: bool) -> None:
    """Append one record and its marker."""
    data = keyed(
        (key, b"value"),
        producer_id=PRODUCER,
        producer_epoch=0,
        base_sequence=sequence,
        attributes=TRANSACTIONAL,
    )
    harness.produce(data)
    end(harness, PRODUCER, is_commit=is_commit)


def seal_and_compact(harness: LogHarness) -> None:
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)
    assert compact(harness) is not None


def compact_until_markers_have_expired(harness: LogHarness) -> None:
    """The passes remove the records, give the markers a deadline, and remove the markers."""
    for _ in range(3):
        written(harness, keyed((b"other", b"value")))
        assert compact(harness) is not None


def committed_keys(harness: LogHarness) -> list[bytes | None]:
    return [record.key for record in read_committed(harness.log, 0)]


def test_only_the_aborted_transactions_of_a_producer_lose_their_records() -> None:
    harness = LogHarness(compacted_config())
    write_transaction(harness, b"before", sequence=0, is_commit=True)
    write_transaction(harness, b"aborted", sequence=1, is_commit=False)
    write_transaction(harness, b"after", sequence=2, is_commit=True)
    seal_and_compact(harness)
    assert committed_keys(harness) == [b"before", b"after"]


def test_a_record_of_an_open_transaction_replaces_no_record() -> None:
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"k", b"committed")))
    harness.produce(transactional(PRODUCER))
    seal_and_compact(harness)
    end(harness, PRODUCER, is_commit=False)
    seal_and_compact(harness)
    assert [record.value for record in read_committed(harness.log, 0)] == [b"committed"]


def test_an_aborted_record_of_a_forgotten_producer_replaces_no_record() -> None:
    harness = LogHarness(compacted_config())
    harness.produce(keyed((b"a", b"committed")))
    write_transaction(harness, b"a", sequence=0, is_commit=False)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)
    harness.turn.wall_ms += harness.config.producer_id_expiration_ms
    assert harness.log.expire_producers(harness.turn) == 1
    seal_and_compact(harness)
    assert [record.value for record in read_committed(harness.log, 0)] == [b"committed"]


def test_a_marker_is_removed_only_if_its_transaction_has_no_records() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=0))
    write_transaction(harness, b"a", sequence=0, is_commit=True)
    write_transaction(harness, b"b", sequence=1, is_commit=True)
    write_transaction(harness, b"b", sequence=2, is_commit=True)
    compact_until_markers_have_expired(harness)
    headers = [header for _, header in iter_batches(harness.content())]
    assert [header.base_offset for header in headers if header.is_control] == [1, 5]


def test_segments_after_the_keys_that_fit_into_memory_keep_their_transactions() -> None:
    """Their snapshots stay, and a transaction that is open in a snapshot needs its marker."""
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"value")))
    write_transaction(harness, b"aborted", sequence=0, is_commit=False)
    written(harness, keyed((b"b", b"value")))
    before = harness.content()
    assert compact(harness, map_bytes=1) is not None
    assert harness.content() == before


def test_a_replica_that_copies_the_compacted_log_refuses_fenced_producers_and_coordinators() -> (
    None
):
    """TXN-5 and TXN-9. Only the last marker has the new epochs."""
    leader = LogHarness(compacted_config(delete_retention_ms=0))
    write_transaction(leader, b"a", sequence=0, is_commit=True)
    end(leader, PRODUCER, is_commit=False, epoch=1, coordinator_epoch=1)
    compact_until_markers_have_expired(leader)
    follower = LogHarness(compacted_config())
    follower.replicate(leader.content())
    with pytest.raises(ApiError, match="coordinator"):
        end(follower, PRODUCER, epoch=1, coordinator_epoch=0)
    with pytest.raises(ApiError, match="epoch"):
        follower.produce(
            keyed((b"a", b"late"), producer_id=PRODUCER, producer_epoch=0, base_sequence=1)
        )


def test_a_removed_abort_marker_hides_no_later_transaction_after_a_restart() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=0))
    write_transaction(harness, b"aborted", sequence=0, is_commit=False)
    write_transaction(harness, b"committed", sequence=1, is_commit=True)
    compact_until_markers_have_expired(harness)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(log.log_end_offset)
    assert committed_keys(harness) == [b"committed", b"other"]
