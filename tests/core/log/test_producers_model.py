"""A model test of the producers' state. It is compared with a dict that is computed from the log.

The dict has the epoch of each producer id and all batches of that epoch. The expected answer
follows the text of KIP-98: the next batch has the next sequence, modulo 2^31, or repeats one of the
last five."""

from __future__ import annotations

from typing import NamedTuple

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producers import BATCHES_KEPT
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.log.examples import EXAMPLES
from tests.support.core.log.harness import LogHarness, batch

WRAP = 1 << 31
LAST = WRAP - 1


class Written(NamedTuple):
    producer_id: int
    epoch: int
    sequence: int
    count: int
    base_offset: int

    @property
    def end_offset(self) -> int:
        return self.base_offset + self.count


def replayed(written: list[Written]) -> dict[int, tuple[int, list[Written]]]:
    """{producer id: (epoch, its batches)} after these batches"""
    state: dict[int, tuple[int, list[Written]]] = {}
    for entry in written:
        epoch, before = state.pop(entry.producer_id, (entry.epoch, []))
        state[entry.producer_id] = entry.epoch, [*(before if epoch == entry.epoch else []), entry]
    return state


class ProducerMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.written: list[Written] = []
        self.end = 0
        self.leader_epoch = 0

    @initialize(segment_bytes=st.sampled_from([200, 400, 5000]))
    def make(self, segment_bytes: int) -> None:
        self.harness = LogHarness(LogConfig(segment_bytes=segment_bytes, retention_ms=-1))

    def _produce(self, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        """Append a batch, and compare the outcome with the dict."""
        state = replayed(self.written)
        expected: Written | ErrorCode | None = None
        if producer_id in state:
            known_epoch, batches = state[producer_id]
            last = batches[-1]
            if epoch < known_epoch:
                expected = ErrorCode.INVALID_PRODUCER_EPOCH
            elif epoch > known_epoch:
                expected = None if sequence == 0 else ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
            elif sequence != (last.sequence + last.count) % WRAP:
                copies = [
                    batch
                    for batch in batches[-BATCHES_KEPT:]
                    if (batch.sequence, batch.count) == (sequence, count)
                ]
                expected = copies[0] if copies else ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
        data = batch(count, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
        try:
            appended = self.harness.produce(data, self.leader_epoch)
        except ApiError as error:
            assert error.code == expected
            return
        if isinstance(expected, Written):
            assert appended.is_duplicate
            assert appended.base_offset == expected.base_offset
            assert appended.last_offset == expected.end_offset - 1
            return
        assert expected is None
        assert not appended.is_duplicate
        assert appended.base_offset == self.end
        self.written.append(Written(producer_id, epoch, sequence, count, self.end))
        self.end += count

    @rule(
        producer_id=st.integers(1, 3),
        epoch=st.integers(0, 2),
        sequence=st.sampled_from([0, 1, 5, LAST - 1, LAST]),
        count=st.integers(1, 3),
    )
    def produce_anything(self, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        self._produce(producer_id, epoch, sequence, count)

    @rule(producer_id=st.integers(1, 3), count=st.integers(1, 4))
    def produce_the_next(self, producer_id: int, count: int) -> None:
        state = replayed(self.written)
        epoch, batches = state.get(producer_id, (0, []))
        sequence = (batches[-1].sequence + batches[-1].count) % WRAP if batches else LAST - 2
        self._produce(producer_id, epoch, sequence, count)

    @precondition(lambda self: self.written)
    @rule(data=st.data())
    def produce_a_copy(self, data: st.DataObject) -> None:
        old = data.draw(st.sampled_from(self.written[-12:]))
        count = data.draw(st.sampled_from([old.count, old.count, old.count + 1]))
        self._produce(old.producer_id, old.epoch, old.sequence, count)

    @rule(count=st.integers(1, 3))
    def produce_without_an_id(self, count: int) -> None:
        assert self.harness.produce(batch(count), self.leader_epoch).base_offset == self.end
        self.end += count

    @rule()
    def commit(self) -> None:
        self.harness.commit()

    @rule()
    def roll(self) -> None:
        """Begin a new segment, which also writes a snapshot of the producers."""
        self.harness.log.roll(self.harness.turn)

    @precondition(lambda self: self.written)
    @rule(data=st.data())
    def truncate(self, data: st.DataObject) -> None:
        cut = data.draw(st.sampled_from(self.written)).base_offset
        self.harness.log.truncate_to(self.harness.turn, cut)
        # After a truncation, nothing is appended before it is synced to disk.
        self.harness.commit()
        self.written = [batch for batch in self.written if batch.base_offset < cut]
        self.end = cut
        self.leader_epoch += 1

    @rule(
        restart=st.sampled_from(list(RestartKind)),
        loses_snapshots=st.booleans(),
        damages=st.booleans(),
    )
    def come_back(self, restart: RestartKind, loses_snapshots: bool, damages: bool) -> None:
        """Restart. Lost or damaged snapshots do not change the state."""
        harness = self.harness
        harness.commit()
        if restart is RestartKind.CLEAN:
            harness.shut_down()
        harness.recovery_point = min(harness.recovery_point, harness.log.flushed_end)
        for name in [name for name in harness.disk.files if name.endswith(".snapshot")]:
            if loses_snapshots:
                del harness.disk.files[name]
            elif damages:
                harness.disk.files[name].data[-1] ^= 1
        assert harness.reopen(restart).log_end_offset == self.end

    @invariant()
    def state_is_a_function_of_the_prefix(self) -> None:
        expected = {
            producer_id: (
                epoch,
                [
                    (
                        batch.sequence,
                        (batch.sequence + batch.count - 1) % WRAP,
                        batch.base_offset,
                        batch.end_offset - 1,
                    )
                    for batch in batches[-BATCHES_KEPT:]
                ],
            )
            for producer_id, (epoch, batches) in replayed(self.written).items()
        }
        expected_batches = {
            producer_id: (epoch, [batch[:4] for batch in batches])
            for producer_id, (epoch, batches) in self.harness.log.producers.last_batches().items()
        }
        assert expected_batches == expected
        assert list(expected_batches) == list(expected), "the order is that of the last appends"


ProducerMachine.TestCase.settings = settings(max_examples=EXAMPLES, stateful_step_count=40)
TestProducersAgainstADict = ProducerMachine.TestCase
TestProducersAgainstADict.pytestmark = [pytest.mark.extended]
