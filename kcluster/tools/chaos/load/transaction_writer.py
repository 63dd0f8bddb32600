"""The writer threads of a load with transactions.

Each transaction has the records that are due at the writer's rate, in some of the partitions. Some
transactions are aborted on purpose. In others, a second producer starts, as if a program were
restarted while it still runs. This successor uses the same transactional id, so that the
transaction must be aborted, and its producer fenced (TXN-5). When a client fails, its successor
ends what was left open.
"""

from __future__ import annotations

import random
import time
from dataclasses import replace
from typing import Final

from kcluster.client.producer import Producer
from kcluster.errors import ApiError, ProducerFailed
from kcluster.tools.chaos.load.send_outcomes import OK, UNKNOWN
from kcluster.tools.chaos.load.writer import AGAIN_S, BROKEN, BURST, WriterThread
from kcluster.tools.chaos.load_checks.transactions import ABORTED, TransactionHistory

ABORTS: Final = 0.2
"""The share of transactions that are aborted on purpose."""

TAKEOVERS: Final = 0.02
"""The share of other transactions in which a successor fences the producer."""

FLUSHES: Final = 0.5
"""The share of other transactions that wait for acknowledgements before the commit. Aborted
transactions always do, so that their records are in the log."""

ABORTED_ON_PURPOSE: Final = "ABORTED_ON_PURPOSE"


class _IntentionalAbort(Exception):
    """Raised inside a transaction's `with` block to abort it."""


class TransactionWriter(WriterThread):
    """A thread that writes records in transactions. Before it exits, it ends any transaction that a
    failed client has left open."""

    def __post_init__(self) -> None:
        super().__post_init__()
        generator = self.generator
        self.history = TransactionHistory(generator.partitions)
        self.settings = replace(self.settings, transactional_id=f"{generator.run}-{self.number}")
        self._rng = random.Random(generator.run + self.name)
        self._may_be_open = False
        """Whether a failed client may have left a transaction open."""

    def work(self) -> None:
        ends_s = None
        while not self._is_over or self._may_be_open:
            if self._is_over:
                ends_s = ends_s or time.monotonic() + self.drain_s
                if time.monotonic() > ends_s:
                    return
            try:
                with self._create_producer() as producer:
                    self._may_be_open = False
                    self._write_transactions(producer)
            except BROKEN as problem:
                self._record_client_error(problem)
                time.sleep(AGAIN_S)

    def _write_transactions(self, producer: Producer) -> None:
        started = time.monotonic()
        sent_before = self._sent
        while not self._is_over:
            due = BURST
            if self.rate is not None:
                due = int((time.monotonic() - started) * self.rate) - (self._sent - sent_before)
                if due > BURST:
                    # Lost time is not made up for.
                    started = time.monotonic()
                    sent_before = self._sent + BURST
            if due < 1:
                self.stops.wait(1 / (self.rate or 1))
                continue
            is_fenced = self._run_transaction(producer, min(due, BURST))
            self.is_full = self._sent >= self.sends_max
            if is_fenced:
                return

    def _run_transaction(self, producer: Producer, count: int) -> bool:
        """Write `count` records in a transaction.

        Return whether the writer has fenced its producer on purpose, by starting a second producer
        with the same transactional id.
        """
        number = self.history.begin()
        first = [len(stream) for stream in self._streams]
        began_ns = time.monotonic_ns()
        outcome = UNKNOWN
        error = "CLIENT_BROKE"
        self._may_be_open = True
        has_successor = False
        try:
            with producer.transaction():
                self._send(producer, count)
                aborts = self._rng.random() < ABORTS
                if aborts or self._rng.random() < FLUSHES:
                    producer.flush()
                if aborts:
                    raise _IntentionalAbort
                if self._rng.random() < TAKEOVERS:
                    producer.flush()
                    with self._create_producer():
                        has_successor = True
            outcome = OK
        except _IntentionalAbort:
            outcome = ABORTED
            error = ABORTED_ON_PURPOSE
        except ProducerFailed as problem:
            error = problem.code.name
            if not has_successor:
                raise
            outcome = ABORTED
        except ApiError as problem:
            outcome = ABORTED
            error = problem.code.name
            self.stops.wait(AGAIN_S)
        finally:
            self.history.outcomes[number] = outcome
            is_intended = has_successor or error == ABORTED_ON_PURPOSE
            self._store_outcome(first, outcome, error, began_ns, is_intended=is_intended)
        self._may_be_open = False
        return has_successor

    def _send(self, producer: Producer, count: int) -> None:
        generator = self.generator
        partition_count = self._rng.randint(1, generator.partitions)
        partitions = self._rng.sample(range(generator.partitions), partition_count)
        wall_ms = int(time.time() * 1000)
        now_ns = time.monotonic_ns()
        self._sent += count
        for number in range(count):
            partition = partitions[number % len(partitions)]
            stream = self._first_stream + partition
            value = generator.value(stream, self._streams[partition].add_record())
            self.history.add_record(partition)
            self.metrics.count_sent(partition, 1, now_ns)
            key = generator.key(stream)
            producer.send(generator.topic, value, key, partition=partition, timestamp_ms=wall_ms)

    def _store_outcome(
        self, first: list[int], outcome: int, error: str, began_ns: int, *, is_intended: bool
    ) -> None:
        """Store the outcome of the records of a transaction.

        `first` has the sequence number of the first one in each partition. Records of an aborted
        transaction may be in the log.
        """
        now_ns = time.monotonic_ns()
        for partition, (stream, begin) in enumerate(zip(self._streams, first, strict=True)):
            count = len(stream) - begin
            if not count:
                continue
            if outcome == OK:
                stream.set_outcome(begin, count, OK, at_ms=self.metrics.elapsed_ms(now_ns))
                self.metrics.count_acknowledged(partition, [(began_ns, count)], now_ns)
            else:
                self.metrics.count_unacknowledged(
                    partition, count, error, now_ns, is_intended=is_intended
                )
