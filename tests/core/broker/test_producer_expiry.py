"""When a broker forgets producers that have not written for `producer.id.expiration.ms`."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.metadata.records import ClockAdvanced
from kcluster.wire.bus.clock_moves import MoveClock
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.harness import BrokerHarness, produce, produced

PRODUCER = 7


def started(check_ms: int, retention_check_ms: int) -> BrokerHarness:
    harness = BrokerHarness(
        1,
        producer_id_expiration_ms="500",
        producer_id_expiration_check_interval_ms=str(check_ms),
        log_retention_check_interval_ms=str(retention_check_ms),
    )
    harness.create([1])
    return harness


def write(harness: BrokerHarness) -> None:
    record = Record(value=b"x", timestamp=harness[1].turn.real_ms)
    data = build_batch([record], producer_id=PRODUCER, producer_epoch=0, base_sequence=0)
    harness[1].send_request(produce(data=bytes(data)), 9)
    assert not produced(harness[1].answer()).error_code


def is_known(harness: BrokerHarness) -> bool:
    return PRODUCER in harness[1].log.producers


def test_producers_expire_at_each_check_and_not_with_retention() -> None:
    harness = started(check_ms=2000, retention_check_ms=100)
    for _ in range(2):
        write(harness)
        harness.wait(1999)
        assert is_known(harness)
        harness.wait(1)
        assert not is_known(harness)


def test_producers_expire_once_soon_after_the_start() -> None:
    harness = started(check_ms=600_000, retention_check_ms=1000)
    write(harness)
    harness.wait(1000)
    assert not is_known(harness)


def test_producers_expire_at_once_when_the_clock_is_moved() -> None:
    harness = started(check_ms=600_000, retention_check_ms=300_000)
    write(harness)
    harness.commit_metadata(ClockAdvanced(harness[1].turn.real_ms, 1000))
    assert is_known(harness)
    harness[1].receive(SUPERVISOR, MoveClock(1, 1000))
    assert not is_known(harness)
