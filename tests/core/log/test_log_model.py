"""A model test of the log: it is compared with a list of batches while it appends, rolls,
truncates, deletes, crashes, loses power and reads."""

from __future__ import annotations

import errno
from dataclasses import dataclass
from random import Random

import msgspec
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producer_replay import rebuild_producers
from kcluster.core.turn import Append
from kcluster.wire.records.batches import HEADER, iter_batches, patch_header, read_records
from tests.support.core.log.examples import EXAMPLES
from tests.support.core.log.harness import WALL_MS, LogHarness, batch


@dataclass(frozen=True)
class Entry:
    base: int
    end: int
    epoch: int
    data: bytes
    timestamps: tuple[int, ...]


class LogMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.entries: list[Entry] = []
        """The batches that the log should have."""
        self.written: list[Entry] = []
        """The batches at the end of the last turn."""
        self.start = 0
        self.end = 0
        self.epoch = 0
        self.sequence: dict[int, int] = {}

    @initialize(
        segment_bytes=st.sampled_from([200, 700, 5000]), interval=st.sampled_from([0, 150, 4096])
    )
    def make(self, segment_bytes: int, interval: int) -> None:
        self.harness = LogHarness(
            LogConfig(segment_bytes=segment_bytes, index_interval_bytes=interval, retention_ms=-1)
        )

    # --- steps ----------------------------------------------------------------------------

    @rule(
        count=st.integers(1, 4),
        size=st.integers(0, 200),
        epoch_step=st.integers(-50, 100),
        producer=st.sampled_from([-1, -1, 7, 8]),
        as_follower=st.booleans(),
    )
    def append(
        self, count: int, size: int, epoch_step: int, producer: int, as_follower: bool
    ) -> None:
        timestamp = WALL_MS + self.end * 3 + epoch_step
        sequence = self.sequence.get(producer, 0)
        data = batch(
            count,
            size=size,
            timestamp=timestamp,
            producer_id=producer,
            producer_epoch=0 if producer >= 0 else -1,
            base_sequence=sequence if producer >= 0 else -1,
        )
        if producer >= 0:
            # A truncation may have changed the next sequence, so it is taken from the log's state.
            last_batches = self.harness.log.producers.last_batches().get(producer)
            sequence = last_batches[1][-1][1] + 1 if last_batches else 0
            data = batch(
                count,
                size=size,
                timestamp=timestamp,
                producer_id=producer,
                producer_epoch=0,
                base_sequence=sequence,
            )
        if as_follower:
            patch_header(data, 0, self.end, self.epoch)
            self.harness.replicate(data)
        else:
            appended = self.harness.produce(data, self.epoch)
            assert appended.base_offset == self.end
        self.entries.append(
            Entry(
                self.end,
                self.end + count,
                self.epoch,
                bytes(data),
                tuple(timestamp + n for n in range(count)),
            )
        )
        self.end += count

    @rule(synced=st.booleans())
    def commit(self, synced: bool) -> None:
        self.harness.commit(synced=synced)
        assert not self.harness.failed
        self.written = list(self.entries)
        assert self.harness.log.written_end == self.end

    @rule()
    def roll(self) -> None:
        self.harness.log.roll(self.harness.turn)

    @rule()
    def new_epoch(self) -> None:
        self.epoch += 1
        self.harness.log.assign_epoch(self.harness.turn, self.epoch, self.end)

    @precondition(lambda self: self.entries)
    @rule(data=st.data())
    def truncate(self, data: st.DataObject) -> None:
        entry = data.draw(st.sampled_from(self.entries))
        offset = data.draw(st.integers(max(entry.base, self.start), entry.end - 1))
        self.harness.log.truncate_to(self.harness.turn, offset)
        self.entries = [kept for kept in self.entries if kept.end <= entry.base]
        self.end = entry.base
        # The whole batch is removed, and the log start may have been within it.
        self.start = min(self.start, self.end)

    @precondition(lambda self: self.entries)
    @rule(data=st.data())
    def advance_start(self, data: st.DataObject) -> None:
        self.commit(True)
        entry = data.draw(st.sampled_from(self.entries))
        offset = data.draw(st.integers(entry.base, entry.end))
        self.harness.log.set_high_watermark(self.end)
        self.harness.log.advance_log_start(self.harness.turn, offset)
        self.start = max(self.start, offset)
        self.entries = [entry for entry in self.entries if entry.end > self.start]
        self.harness.commit()
        self.written = list(self.entries)

    @rule(
        retention_bytes=st.sampled_from([-1, 0, 300, 1000]),
        retention_ms=st.sampled_from([-1, 0, 40, 150]),
        data=st.data(),
    )
    def apply_retention(self, retention_bytes: int, retention_ms: int, data: st.DataObject) -> None:
        """Retention deletes segments from the start, and only committed ones. None of them is too
        young or needed for the size, and no further one could be deleted."""
        self.commit(True)
        log = self.harness.log
        turn = self.harness.turn
        high_watermark = data.draw(st.integers(self.start, self.end))
        log.set_high_watermark(high_watermark)
        wall_ms = turn.wall_ms
        turn.wall_ms = WALL_MS + 3 * self.end
        log.config = msgspec.structs.replace(
            self.harness.config, retention_bytes=retention_bytes, retention_ms=retention_ms
        )
        deleted = log.apply_retention(turn)
        start = log.chain.bases[0]
        deleted_entries = [entry for entry in self.entries if deleted and entry.base < start]
        latest = [max(entry.timestamps) for entry in self.entries]
        due_ms = turn.wall_ms - retention_ms if retention_ms >= 0 else 0
        assert all(entry.end <= min(start, high_watermark) for entry in deleted_entries)
        if retention_bytes < 0:
            assert all(timestamp < due_ms for timestamp in latest[: len(deleted_entries)])
        elif retention_ms < 0 and deleted_entries:
            assert log.size_bytes >= retention_bytes
        first = log.chain.items[0]
        if first.size and first.end_offset <= high_watermark:
            max_timestamps = [
                max(e.timestamps) for e in self.entries if start <= e.base < first.end_offset
            ]
            # Records below the log start may still be in the file, and their age counts.
            has_more = self.start > start
            assert retention_ms < 0 or has_more or max(max_timestamps, default=due_ms) >= due_ms
            assert retention_bytes < 0 or log.size_bytes - first.size < retention_bytes
        turn.wall_ms = wall_ms
        log.config = self.harness.config
        if deleted:
            self.start = max(self.start, start)
        self.entries = [entry for entry in self.entries if entry.end > self.start]
        self.harness.commit()
        self.written = list(self.entries)

    @rule(start=st.integers(0, 50))
    def truncate_fully(self, start: int) -> None:
        self.harness.log.truncate_fully(self.harness.turn, start)
        self.entries.clear()
        self.start = self.end = start

    @rule(restart=st.sampled_from([RestartKind.CRASH, RestartKind.CLEAN]))
    def restart(self, restart: RestartKind) -> None:
        self.commit(True)
        if restart is RestartKind.CLEAN:
            self.harness.shut_down()
        else:
            # The checkpointed recovery point may be lower than the flushed end.
            self.harness.recovery_point = min(
                self.harness.recovery_point, self.harness.log.flushed_end
            )
        self.harness.log_start_offset = self.start
        self.harness.reopen(restart)
        assert self.harness.log.log_end_offset == self.end

    @rule()
    def checkpoint(self) -> None:
        self.commit(True)
        self.harness.recovery_point = self.harness.log.flushed_end
        self.harness.log.save_indexes(self.harness.turn)

    @rule()
    def flush(self) -> None:
        self.harness.log.syncs.flush(self.harness.turn)
        self.commit(True)
        assert self.harness.log.flushed_end == self.end

    @rule(seed=st.none() | st.integers(0, 1 << 32))
    def lose_power(self, seed: int | None) -> None:
        """Lose all unsynced data, or a part that depends on `seed`: pages, names or half
        sectors."""
        self.commit(True)
        flushed = self.harness.log.flushed_end
        self.harness.recovery_point = min(self.harness.recovery_point, flushed)
        self.harness.log_start_offset = self.start
        self.harness.disk.lose_power(None if seed is None else Random(seed))
        log = self.harness.reopen(RestartKind.LOSSY)
        assert log.log_end_offset >= flushed, "no flushed record is lost"
        kept_entries = [entry for entry in self.entries if entry.end <= flushed]
        # Above that, any complete batches may be left, even ones that had been truncated.
        self._adopt(kept_entries)

    @rule(count=st.integers(1, 6), size=st.integers(0, 200), write_number=st.integers(0, 5))
    def fail_a_write(self, count: int, size: int, write_number: int) -> None:
        self.commit(True)
        harness = self.harness
        before = harness.log.producers.last_batches()
        for n in range(count):
            harness.produce(batch(1, size=size, timestamp=WALL_MS + self.end + n), self.epoch)
        paths = [op.path for op in harness.turn.disk if isinstance(op, Append)]
        harness.disk.fail_next[paths[write_number % len(paths)]] = errno.ENOSPC
        harness.commit()
        log = harness.log
        assert log.failure
        assert log.log_end_offset == log.written_end
        assert not harness.failed
        assert log.producers.last_batches() == before
        harness.log_start_offset = self.start
        harness.recovery_point = min(harness.recovery_point, log.flushed_end)
        harness.disk.fail_next.clear()
        assert harness.reopen(RestartKind.CRASH).log_end_offset == log.log_end_offset
        self._adopt(self.entries)

    def _adopt(self, kept_entries: list[Entry]) -> None:
        """Adopt the log's batches as the expected ones. They must begin with `kept_entries`."""
        log = self.harness.log
        content = self.harness.content()
        self.start = log.log_start_offset
        self.end = log.log_end_offset
        self.entries = [
            Entry(
                header.base_offset,
                header.last_offset + 1,
                header.leader_epoch,
                content[at : at + header.size],
                tuple(record.timestamp for record in read_records(content, at)),
            )
            for at, header in iter_batches(content)
        ]
        live = [entry for entry in kept_entries if entry.end > self.start]
        assert self.entries[: len(live)] == live
        self.epoch = max(self.epoch, log.epochs.latest)
        self.written = list(self.entries)

    # --- invariants -----------------------------------------------------------------------

    @invariant()
    def marks(self) -> None:
        log = self.harness.log
        assert log.log_end_offset == self.end
        assert log.log_start_offset == self.start
        assert log.log_start_offset <= log.written_end <= log.log_end_offset
        assert log.flushed_end <= log.written_end
        self.harness.recovery_point = min(self.harness.recovery_point, log.flushed_end)
        live = [entry for entry in self.entries if entry.end > self.start]
        assert log.last_epoch == (live[-1].epoch if live else log.last_epoch)
        entries = log.epochs.entries()
        assert entries == sorted(entries)
        assert len({start for _, start in entries}) == len(entries)
        for entry in live:
            assert log.epochs.epoch_of(max(entry.base, self.start)) == entry.epoch

    @rule(data=st.data())
    def read(self, data: st.DataObject) -> None:
        log = self.harness.log
        self.commit(True)
        offset = data.draw(st.integers(self.start, self.end))
        upto = data.draw(st.integers(self.start, self.end))
        limit = data.draw(st.integers(0, 1500))
        content, following = log.read_bytes(offset, limit, upto)
        expected = [e for e in self.entries if e.end > offset and e.end <= upto]
        if not expected or offset >= upto:
            assert content == b""
            return
        batches = [bytes(content[at : at + header.size]) for at, header in iter_batches(content)]
        assert batches == [entry.data for entry in expected[: len(batches)]]
        assert len(content) <= limit or len(batches) == 1
        assert following == expected[len(batches) - 1].end
        more = expected[len(batches) : len(batches) + 1]
        assert not more or len(content) + len(more[0].data) > limit

    @rule(data=st.data())
    def find_timestamp(self, data: st.DataObject) -> None:
        self.commit(True)
        live = [
            (entry.base + n, timestamp, entry.epoch)
            for entry in self.entries
            for n, timestamp in enumerate(entry.timestamps)
            if entry.base + n >= self.start
        ]
        timestamp = data.draw(st.integers(WALL_MS - 60, WALL_MS + 3 * self.end + 110))
        expected = next((record for record in live if record[1] >= timestamp), None)
        assert self.harness.log.offset_for_timestamp(timestamp) == expected

    @rule()
    def producers_are_a_function_of_the_prefix(self) -> None:
        self.commit(True)
        log = self.harness.log
        before = log.producers.last_batches()
        rebuild_producers(log)
        assert log.producers.last_batches() == before

    @invariant()
    def what_is_on_disk_is_the_list(self) -> None:
        if self.written != self.entries or self.harness.log.written_end != self.end:
            # A batch that was truncated and appended again may be the same, but not written yet.
            return
        content = self.harness.content()
        assert content == b"".join(e.data for e in self.entries if e.end > self.start)


LogMachine.TestCase.settings = settings(max_examples=EXAMPLES * 3 // 2, stateful_step_count=30)
TestLogAgainstAList = LogMachine.TestCase
TestLogAgainstAList.pytestmark = [pytest.mark.extended]


def test_read_records_returns_the_offsets_that_the_leader_assigned() -> None:
    harness = LogHarness()
    harness.produce(batch(3))
    harness.produce(batch(2))
    harness.commit()
    data = harness.content()
    assert [HEADER.unpack_from(data)[0]] == [0]
    offsets = [r.offset for at, _ in iter_batches(data) for r in read_records(data, at)]
    assert offsets == [0, 1, 2, 3, 4]
