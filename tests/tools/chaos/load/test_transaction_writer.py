"""The outcome of each transaction of a load follows from the error of its client."""

from __future__ import annotations

import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.producer import ProducerSettings
from kcluster.errors import ErrorCode, ProducerFailed, ProducerFenced, TransactionAborted
from kcluster.tools.chaos.load import transaction_writer
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import OK, UNKNOWN, LoadMetrics, SentRecords
from kcluster.tools.chaos.load.transaction_writer import TransactionWriter
from kcluster.tools.chaos.load_checks.transactions import ABORTED


class Client:
    """A producer client whose commits fail with `error`."""

    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.sent = 0

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    @contextmanager
    def transaction(self) -> Iterator[None]:
        yield
        if self.error is not None:
            raise self.error

    def send(self, *_: object, **__: object) -> None:
        self.sent += 1

    def flush(self) -> None:
        pass


def make_writer(monkeypatch: pytest.MonkeyPatch, **shares: float) -> TransactionWriter:
    """`shares`: of transactions in which something happens; by default that is nothing."""
    for name in ("ABORTS", "TAKEOVERS"):
        monkeypatch.setattr(transaction_writer, name, shares.get(name.lower(), 0))
    monkeypatch.setattr(transaction_writer, "AGAIN_S", 0)
    generator = RecordGenerator("c0ffee00", "load", 3, 1, 60)
    writer = TransactionWriter(
        number=0,
        target=ConnectionTarget(cluster="nowhere"),
        generator=generator,
        metrics=LoadMetrics(3),
        stops=threading.Event(),
        all_streams=[SentRecords() for _ in range(3)],
        settings=ProducerSettings(),
        rate=None,
        sends_max=100,
        drain_s=1,
    )
    writer._rng = random.Random(1)
    monkeypatch.setattr(writer, "_create_producer", Client)
    return writer


def outcomes(writer: TransactionWriter) -> tuple[int, set[int]]:
    """That of the transaction, and those of its records."""
    [outcome] = writer.history.outcomes
    return outcome, {outcome for stream in writer._streams for outcome in stream.outcomes}


def test_records_are_acknowledged_by_the_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    writer = make_writer(monkeypatch)
    client = Client()
    assert not writer._run_transaction(client, 10)  # type: ignore[arg-type]
    assert outcomes(writer) == (OK, {OK})
    assert client.sent == writer.metrics.sent == writer.metrics.acknowledged == 10


@pytest.mark.parametrize(
    ("error", "shares", "outcome"),
    [
        (TransactionAborted(ErrorCode.REQUEST_TIMED_OUT), {}, ABORTED),
        (None, {"aborts": 1}, ABORTED),
        (ProducerFenced(ErrorCode.PRODUCER_FENCED), {"takeovers": 1}, ABORTED),
        (ProducerFailed(ErrorCode.REQUEST_TIMED_OUT), {}, UNKNOWN),
        (OSError(), {}, UNKNOWN),
    ],
    ids=["aborted", "on purpose", "fenced by its successor", "commit without a response", "broke"],
)
def test_records_are_not_acknowledged_without_a_commit(
    monkeypatch: pytest.MonkeyPatch,
    error: Exception | None,
    shares: dict[str, float],
    outcome: int,
) -> None:
    writer = make_writer(monkeypatch, **shares)
    if outcome == UNKNOWN:
        assert error is not None
        with pytest.raises(type(error)):
            writer._run_transaction(Client(error), 10)  # type: ignore[arg-type]
        assert writer._may_be_open, "a successor has to end the transaction"
    else:
        assert writer._run_transaction(Client(error), 10) == ("takeovers" in shares)  # type: ignore[arg-type]
    assert outcomes(writer) == (outcome, {UNKNOWN})
    assert (writer.metrics.acknowledged, writer.metrics.unknown) == (0, 10)
