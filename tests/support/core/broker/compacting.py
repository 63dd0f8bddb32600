"""A staged broker with a compacted topic, and the steps of its compactor."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.log.compaction.cleaning import run_compactor
from kcluster.wire.bus import servers as bus
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.harness import BrokerHarness, Member, produce

BACKOFF_MS = 1000

SETTINGS = {
    "log_segment_bytes": "300",
    "log_cleaner_backoff_ms": str(BACKOFF_MS),
    "log_cleaner_min_cleanable_ratio": "0",
    "log_segment_delete_delay_ms": "100",
}


def compacting_harness(brokers: int = 1, **configs: str) -> BrokerHarness:
    harness = BrokerHarness(brokers, **SETTINGS)
    harness.create(list(range(1, brokers + 1)), cleanup_policy="compact", **configs)
    harness.deliver()
    return harness


def keyed(key: bytes, value: bytes | None) -> bytes:
    record = Record(value, key, timestamp=1_700_000_000_000)
    return bytes(build_batch([record]))


def write(harness: BrokerHarness, count: int, keys: int = 2, leader: int = 1) -> None:
    for n in range(count):
        harness[leader].send_request(
            produce(data=keyed(b"k%d" % (n % keys), b"%d" % n + bytes(40))), 9
        )
        harness.deliver()
        harness[leader].answers()


def requested_compaction(harness: BrokerHarness, id: int = 1) -> bus.StartCompaction:
    """Wait for the next check. Returns the compaction that the broker requests from the
    supervisor."""
    harness[id].take_messages(bus.StartCompaction)
    harness.wait(BACKOFF_MS)
    start_message, *repeated = harness[id].take_messages(bus.StartCompaction)
    assert isinstance(start_message, bus.StartCompaction)
    assert all(repetition == start_message for repetition in repeated)
    return start_message


def work(member: Member) -> None:
    for operation in run_compactor(member.disk):
        assert member.disk.perform(operation) == 0


def end(member: Member, job: bus.StartCompaction, status: int = 0) -> None:
    member.receive(SUPERVISOR, bus.CompactionEnded(job.number, status))
