"""A model test of transactions in a log (TXN-3, TXN-4, TXN-9, TXN-10, TXN-14). The log is compared
with a list of its batches while it rolls, truncates, deletes, compacts and restarts."""

from __future__ import annotations

from typing import NamedTuple

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch
from tests.support.core.log.compacting import compact, compacted_config
from tests.support.core.log.examples import EXAMPLES
from tests.support.core.log.harness import WALL_MS, LogHarness
from tests.support.core.log.transacting import end, read_committed

PRODUCERS = st.integers(1, 3)


class Entry(NamedTuple):
    """A batch of the log. A marker has no records."""

    base: int
    end: int
    producer: int
    epoch: int
    sequence: int
    is_transactional: bool
    is_commit: bool
    coordinator_epoch: int
    records: list[tuple[bytes, bytes]]


class State:
    """What follows from a list of batches."""

    def __init__(self, entries: list[Entry], high_watermark: int) -> None:
        self.open: dict[int, int] = {}
        self.epochs: dict[int, int] = {}
        self.sequences: dict[int, int] = {}
        self.coordinator_epochs: dict[int, int] = {}
        self.committed: dict[int, tuple[bytes, bytes]] = {}
        """The records by offset, without those of aborted and open transactions."""
        self.first_unstable = high_watermark
        pending: dict[int, dict[int, tuple[bytes, bytes]]] = {}
        for entry in entries:
            producer = entry.producer
            records = {entry.base + n: record for n, record in enumerate(entry.records)}
            if producer < 0:
                self.committed.update(records)
                continue
            if self.epochs.get(producer) != entry.epoch:
                self.epochs[producer] = entry.epoch
                self.sequences[producer] = 0
            if not entry.records:
                self.coordinator_epochs[producer] = entry.coordinator_epoch
                first = self.open.pop(producer, entry.base)
                if entry.is_commit:
                    self.committed.update(pending.pop(producer, {}))
                pending.pop(producer, None)
                if entry.base >= high_watermark:
                    self.first_unstable = min(self.first_unstable, first)
                continue
            self.sequences[producer] = entry.sequence + len(entry.records)
            if entry.is_transactional:
                self.open.setdefault(producer, entry.base)
                pending.setdefault(producer, {}).update(records)
            else:
                self.committed.update(records)
        self.first_unstable = min(self.first_unstable, *self.open.values(), high_watermark)


class TransactionMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.entries: list[Entry] = []
        """All batches since offset 0, including deleted ones."""
        self.start = self.end = self.high_watermark = 0
        self.leader_epoch = 0
        self.serial = 0
        self.is_compacted = False
        """Whether compaction may have removed records."""

    @initialize(segment_bytes=st.sampled_from([200, 500, 5000]))
    def make(self, segment_bytes: int) -> None:
        self.harness = LogHarness(
            compacted_config(segment_bytes=segment_bytes, delete_retention_ms=0)
        )

    @property
    def state(self) -> State:
        return State(self.entries, self.high_watermark)

    def _add(self, entry: Entry) -> None:
        self.entries.append(entry)
        self.end = entry.end
        self.harness.commit()

    # --- steps ----------------------------------------------------------------------------

    @rule(
        producer=st.sampled_from([-1, 1, 2, 3]),
        is_transactional=st.booleans(),
        keys=st.lists(st.sampled_from([b"a", b"b", b"c"]), min_size=1, max_size=3),
    )
    def produce(self, producer: int, is_transactional: bool, keys: list[bytes]) -> None:
        self._produce(producer, is_transactional and producer > 0, keys)

    @rule(producer=PRODUCERS, keys=st.lists(st.sampled_from([b"a", b"b"]), min_size=1, max_size=2))
    def produce_in_a_transaction(self, producer: int, keys: list[bytes]) -> None:
        self._produce(producer, True, keys)

    def _produce(self, producer: int, is_transactional: bool, keys: list[bytes]) -> None:
        state = self.state
        records = []
        for key in keys:
            self.serial += 1
            records.append((key, b"%d" % self.serial))
        epoch = state.epochs.get(producer, 0) if producer > 0 else -1
        sequence = state.sequences.get(producer, 0) if producer > 0 else -1
        data = build_batch(
            [Record(value, key, timestamp=WALL_MS) for key, value in records],
            producer_id=producer,
            producer_epoch=epoch,
            base_sequence=sequence,
            attributes=TRANSACTIONAL if is_transactional else 0,
        )
        try:
            appended = self.harness.produce(data, self.leader_epoch)
        except ApiError as error:
            assert error.code == ErrorCode.INVALID_TXN_STATE
            assert producer in state.open
            assert not is_transactional
            return
        assert is_transactional or producer not in state.open
        assert (appended.base_offset, appended.is_duplicate) == (self.end, False)
        self._add(
            Entry(
                base=self.end,
                end=self.end + len(keys),
                producer=producer,
                epoch=epoch,
                sequence=sequence,
                is_transactional=is_transactional,
                is_commit=False,
                coordinator_epoch=-1,
                records=records,
            )
        )

    @rule(
        producer=PRODUCERS,
        is_commit=st.booleans(),
        version=st.sampled_from([1, 1, 2]),
        raises_epoch=st.sampled_from([0, 0, 1, -1]),
        newer=st.sampled_from([0, 0, 1, -1]),
    )
    def end_transaction(
        self, producer: int, is_commit: bool, version: int, raises_epoch: int, newer: int
    ) -> None:
        state = self.state
        known_epoch = state.epochs.get(producer)
        epoch = max((known_epoch or 0) + raises_epoch, 0)
        known_coordinator = state.coordinator_epochs.get(producer, 0)
        coordinator_epoch = max(known_coordinator + newer, 0)
        expected = ErrorCode.NONE
        if coordinator_epoch < known_coordinator:
            expected = ErrorCode.TRANSACTION_COORDINATOR_FENCED
        elif known_epoch is not None and epoch < known_epoch + (
            version == 2 and producer in state.open
        ):
            expected = ErrorCode.INVALID_PRODUCER_EPOCH
        try:
            end(
                self.harness,
                producer,
                is_commit=is_commit,
                epoch=epoch,
                version=version,
                coordinator_epoch=coordinator_epoch,
                leader_epoch=self.leader_epoch,
            )
        except ApiError as error:
            assert error.code == expected
            return
        assert expected == ErrorCode.NONE
        self._add(
            Entry(
                base=self.end,
                end=self.end + 1,
                producer=producer,
                epoch=epoch,
                sequence=-1,
                is_transactional=True,
                is_commit=is_commit,
                coordinator_epoch=coordinator_epoch,
                records=[],
            )
        )

    @rule(
        producer=PRODUCERS,
        keys=st.lists(st.sampled_from([b"a", b"b"]), min_size=1, max_size=3),
        is_commit=st.booleans(),
        rolls=st.booleans(),
    )
    def produce_a_whole_transaction(
        self, producer: int, keys: list[bytes], is_commit: bool, rolls: bool
    ) -> None:
        self._produce(producer, True, keys)
        if rolls:
            self.roll()
        self.end_transaction(producer, is_commit, 1, 0, 0)

    @rule(data=st.data())
    def raise_high_watermark(self, data: st.DataObject) -> None:
        ends = [entry.end for entry in self.entries if entry.end > self.high_watermark]
        self._commit_up_to(data.draw(st.sampled_from(ends or [self.high_watermark])))

    @rule()
    def commit_everything(self) -> None:
        self._commit_up_to(self.end)
        self.read_everything()

    def _commit_up_to(self, high_watermark: int) -> None:
        self.high_watermark = high_watermark
        self.harness.log.set_high_watermark(high_watermark)

    @rule()
    def roll(self) -> None:
        self.harness.log.roll(self.harness.turn)
        self.harness.commit()

    @precondition(lambda self: self.end > self.high_watermark)
    @rule(data=st.data())
    def truncate(self, data: st.DataObject) -> None:
        bases = [entry.base for entry in self.entries if entry.base >= self.high_watermark]
        cut = data.draw(st.sampled_from(bases))
        self.harness.log.truncate_to(self.harness.turn, cut)
        self.harness.commit()
        self.entries = [entry for entry in self.entries if entry.base < cut]
        self.end = cut
        self.leader_epoch += 1

    @rule(data=st.data())
    def delete_records(self, data: st.DataObject) -> None:
        """As for DeleteRecords, up to the high watermark, also within a transaction."""
        start = data.draw(st.integers(self.start, self.high_watermark))
        self.harness.log.advance_log_start(self.harness.turn, start)
        self.harness.commit()
        self.start = start

    @rule(commits=st.booleans())
    def compact(self, commits: bool) -> None:
        if commits:
            self._commit_up_to(self.end)
            self.roll()
        self.is_compacted |= compact(self.harness) is not None
        self.read_everything()

    @rule(
        restart=st.sampled_from(list(RestartKind)),
        loses_snapshots=st.booleans(),
        damages_indexes=st.booleans(),
    )
    def come_back(self, restart: RestartKind, loses_snapshots: bool, damages_indexes: bool) -> None:
        harness = self.harness
        if restart is RestartKind.CLEAN:
            harness.shut_down()
        harness.recovery_point = min(harness.recovery_point, harness.log.flushed_end)
        harness.log_start_offset = self.start
        if loses_snapshots and not self.start:
            # They are the only source for what deleted batches have said about producers.
            for name in [name for name in harness.disk.files if name.endswith(".snapshot")]:
                del harness.disk.files[name]
        if damages_indexes:
            for name in [name for name in harness.disk.files if name.endswith(".txnindex")]:
                del harness.disk.files[name].data[-5:]
        log = harness.reopen(restart)
        assert log.log_end_offset == self.end
        log.set_high_watermark(self.high_watermark)

    # --- invariants -----------------------------------------------------------------------

    @invariant()
    def open_transactions_are_a_function_of_the_log(self) -> None:
        assert self.harness.log.producers.transactions.open == self.state.open

    @invariant()
    def last_stable_offset_passes_no_transaction_whose_marker_may_be_lost(self) -> None:
        """After a restart, the log does not know of a transaction all of whose records are deleted.
        No reader has to wait for its marker."""
        kept_entries = [
            entry for entry in self.entries if entry.base + len(entry.records or " ") > self.start
        ]
        lowest, highest = (
            max(state.first_unstable, self.start)
            for state in (self.state, State(kept_entries, self.high_watermark))
        )
        assert lowest <= self.harness.log.last_stable_offset <= highest

    @rule(data=st.data(), max_bytes=st.sampled_from([1, 300, 1 << 20]))
    def read(self, data: st.DataObject, max_bytes: int) -> None:
        self._read(data.draw(st.integers(self.start, self.high_watermark)), max_bytes)

    def _read(self, offset: int, max_bytes: int) -> None:
        log = self.harness.log
        records_by_offset = {
            r.offset: (r.key, r.value) for r in read_committed(log, offset, max_bytes)
        }
        stable_end = log.last_stable_offset
        expected = {
            at: record for at, record in self.state.committed.items() if offset <= at < stable_end
        }
        if not self.is_compacted:
            assert records_by_offset == expected
            return
        assert records_by_offset.items() <= expected.items()
        if offset == self.start:
            last = dict(record for _, record in sorted(expected.items()))
            assert dict(record for _, record in sorted(records_by_offset.items())) == last

    def read_everything(self) -> None:
        self._read(self.start, 1 << 20)


TransactionMachine.TestCase.settings = settings(max_examples=EXAMPLES, stateful_step_count=40)
TestTransactionsAgainstAList = TransactionMachine.TestCase
TestTransactionsAgainstAList.pytestmark = [pytest.mark.extended]
