"""A broker requests compactors, and replaces segments with their results."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces
from kcluster.core.log.compaction.cleaning import run_compactor
from kcluster.core.log.compaction.job_files import JOB_FILE
from kcluster.core.metadata import records as r
from kcluster.core.turn import MessageReceived, Request, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.records.batches import Record, build_batch, iter_batches
from tests.support.core.broker.compacting import (
    BACKOFF_MS,
    SETTINGS,
    compacting_harness,
    end,
    keyed,
    requested_compaction,
    work,
    write,
)
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    fetch,
    fetched,
    produce,
    produced,
)
from tests.support.core.broker.trimming import trim


def compact(harness: BrokerHarness, id: int = 1) -> traces.LogCompacted:
    job = requested_compaction(harness, id)
    work(harness[id])
    end(harness[id], job)
    trace: traces.LogCompacted = harness[id].traced(traces.LogCompacted)[-1]
    return trace


def offsets(part: Any) -> list[tuple[int, int, int]]:
    data = memoryview(bytes(part.records))
    return [(h.base_offset, h.last_offset, h.record_count) for _, h in iter_batches(data)]


def test_a_dirty_log_is_compacted_and_read_from_its_first_record_on() -> None:
    harness = compacting_harness()
    write(harness, 20)
    trace = compact(harness)
    assert trace.records_before == trace.cleaned_end == 18
    assert trace.records_after == 2
    harness[1].send_request(fetch(0), 12)
    assert offsets(fetched(harness[1].answer())) == [
        (16, 16, 1),
        (17, 17, 1),
        (18, 18, 1),
        (19, 19, 1),
    ]
    assert harness[1].log.log_start_offset == 0
    assert b"orders 0 18" in harness[1].disk.read("cleaner-offset-checkpoint", 0, 99)
    harness.wait(100)
    assert not [name for name in harness[1].disk.files if name.endswith(".deleted")]


def test_a_fetch_behind_an_unanswered_request_reads_when_its_response_is_sent() -> None:
    harness = compacting_harness()
    write(harness, 20)
    harness[1].send_request(fetch(20, max_wait_ms=5 * BACKOFF_MS), 12, correlation=1)
    harness[1].send_request(fetch(3), 12, correlation=2)
    harness[1].send_request(fetch(19), 12, correlation=3)
    assert compact(harness).records_after == 2
    assert harness[1].answers() == []
    harness.wait(6 * BACKOFF_MS)
    empty, compacted, last = map(fetched, harness[1].answers())
    assert offsets(empty) == []
    assert offsets(compacted) == [(16, 16, 1), (17, 17, 1), (18, 18, 1), (19, 19, 1)]
    assert offsets(last) == [(19, 19, 1)]


def test_the_end_of_the_compacted_part_survives_a_restart() -> None:
    harness = compacting_harness()
    write(harness, 20)
    compact(harness)
    harness.restart(1)
    assert harness[1].log.first_dirty_offset == 18
    harness.wait(3 * BACKOFF_MS)
    assert not harness[1].take_messages(bus.StartCompaction)


def test_a_topic_that_is_not_compacted_is_left_alone() -> None:
    harness = BrokerHarness(1, **SETTINGS)
    harness.create([1])
    write(harness, 20)
    harness.wait(3 * BACKOFF_MS)
    assert not harness[1].take_messages(bus.StartCompaction)


def test_a_request_for_a_compactor_is_repeated_until_its_end_is_reported() -> None:
    harness = compacting_harness()
    write(harness, 20)
    job = requested_compaction(harness)
    assert requested_compaction(harness) == requested_compaction(harness) == job
    work(harness[1])
    end(harness[1], job)
    assert harness[1].traced(traces.LogCompacted)
    end(harness[1], job)
    assert len(harness[1].traced(traces.LogCompacted)) == 1


def harness_of_two() -> BrokerHarness:
    """Partitions 0 and 1 of `orders` have equally much to compact."""
    harness = compacting_harness()
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=1,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    for n in range(20):
        for partition in (0, 1):
            request = produce(data=keyed(b"k%d" % (n % 2), b"%d" % n + bytes(40)))
            request.topic_data[0].partition_data[0].index = partition
            harness[1].send_request(request, 9)
    harness.deliver()
    harness[1].answers()
    return harness


def test_logs_are_compacted_one_at_a_time() -> None:
    harness = harness_of_two()
    requested_compaction(harness)
    size = harness[1].disk.size(JOB_FILE)
    assert size > 0
    harness.wait(5 * BACKOFF_MS)
    assert {job.number for job in harness[1].take_messages(bus.StartCompaction)} == {1}


def test_the_next_dirty_log_follows_at_once_and_the_broker_rests_only_when_none_is() -> None:
    """This is the behaviour of Kafka's LogCleaner.CleanerThread."""
    harness = harness_of_two()
    job = requested_compaction(harness)
    work(harness[1])
    end(harness[1], job)
    harness.wait(1)
    [following] = harness[1].take_messages(bus.StartCompaction)
    assert following.number == job.number + 1
    work(harness[1])
    end(harness[1], following)
    partitions = [trace.partition for trace in harness[1].traced(traces.LogCompacted)]
    assert sorted(partitions) == [0, 1]
    harness.wait(1)
    write(harness, 20)
    harness.wait(BACKOFF_MS - 10)
    assert harness[1].take_messages(bus.StartCompaction) == []
    harness.wait(10)
    assert len(harness[1].take_messages(bus.StartCompaction)) == 1


def test_a_log_whose_compaction_fails_does_not_hold_up_the_others() -> None:
    harness = harness_of_two()
    end(harness[1], requested_compaction(harness), -9)
    job = requested_compaction(harness)
    work(harness[1])
    end(harness[1], job)
    [trace] = harness[1].traced(traces.LogCompacted)
    [failed] = [
        warning.text for warning in harness[1].traced(traces.Warned) if "compacted" in warning.text
    ]
    assert f"orders-{1 - trace.partition} was not compacted" in failed


def test_a_segment_that_is_not_durable_yet_delays_its_log_by_less_than_a_backoff() -> None:
    harness = compacting_harness()
    harness[1].holds_syncs = True
    write(harness, 20)
    harness.wait(BACKOFF_MS)
    assert harness[1].take_messages(bus.StartCompaction) == []
    harness[1].holds_syncs = False
    syncs = harness[1].syncs
    harness[1].syncs = []
    harness[1].run(*(SyncCompleted(sync.path, sync.token) for sync in syncs))
    harness.wait(100)
    assert len(harness[1].take_messages(bus.StartCompaction)) == 1


def test_a_compactor_that_fails_leaves_the_log_as_it_was_and_is_tried_again_later() -> None:
    harness = compacting_harness()
    write(harness, 20)
    before = harness[1].records()
    job = requested_compaction(harness)
    for number, operation in enumerate(run_compactor(harness[1].disk)):
        if number == 3:
            break
        harness[1].disk.perform(operation)
    end(harness[1], job, -9)
    assert "was not compacted" in harness[1].traced(traces.Warned)[-1].text
    assert not [name for name in harness[1].disk.files if name.endswith(".cleaned")]
    assert harness[1].records() == before
    assert harness[1].core.parts.periodic_tasks.compactions.failures == 1
    harness.wait(2 * BACKOFF_MS)
    assert not harness[1].take_messages(bus.StartCompaction)
    harness.wait(3 * BACKOFF_MS)
    [again] = {job.number for job in harness[1].take_messages(bus.StartCompaction)}
    assert again == job.number + 1


def test_damage_that_a_compactor_finds_takes_the_log_offline() -> None:
    harness = compacting_harness()
    write(harness, 20)
    job = requested_compaction(harness)
    harness[1].disk.files["orders-0/00000000000000000000.log"].data[70] ^= 1
    work(harness[1])
    end(harness[1], job)
    assert "CRC" in harness[1].replica.offline


def test_the_result_for_a_deleted_topic_is_discarded() -> None:
    harness = compacting_harness()
    write(harness, 20)
    job = requested_compaction(harness)
    work(harness[1])
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.create([1], cleanup_policy="compact")
    end(harness[1], job)
    assert not harness[1].traced(traces.LogCompacted)
    assert harness[1].log.log_end_offset == 0
    assert not [name for name in harness[1].disk.files if name.endswith((".cleaned", ".swap"))]


def test_a_topic_deleted_in_the_turn_of_its_swap_leaves_its_successor_alone() -> None:
    harness = compacting_harness()
    write(harness, 20)
    member = harness[1]
    job = requested_compaction(harness)
    work(member)
    member.holds_syncs = True
    end(member, job)
    member.holds_syncs = False
    syncs = member.syncs
    member.syncs = []
    for sync in syncs:
        member.disk.perform(sync)
    records = [r.TopicDeleted(TOPIC_ID)]
    delta = bus.MetadataDelta(harness.offset, harness.offset + 1)
    harness.records += records
    harness.offset += 1
    member.run(
        *(SyncCompleted(sync.path, sync.token) for sync in syncs),
        MessageReceived(COORDINATOR, 1, delta, (r.encode_all(records),)),
    )
    assert "errno" not in str(member.traced(traces.Warned))
    harness.create([1], cleanup_policy="compact")
    assert not member.replica.offline
    write(harness, 20)
    assert compact(harness).records_after == 2


def test_a_fetch_and_a_swap_in_one_turn_do_not_mix() -> None:
    harness = compacting_harness()
    write(harness, 20)
    member = harness[1]
    job = requested_compaction(harness)
    work(member)
    member.holds_syncs = True
    end(member, job)
    member.holds_syncs = False
    # The syncs return in one turn, between two fetches.
    parts = request_frame(fetch(0), 12, 7, "test")
    frame = memoryview(bytearray(b"".join(bytes(part) for part in parts))[4:])
    member._asked[1, 7] = (1, 12)
    syncs = member.syncs
    member.syncs = []
    assert syncs
    for sync in syncs:
        member.disk.perform(sync)
    events = (SyncCompleted(sync.path, sync.token) for sync in syncs)
    member.run(Request(1, frame), *events, Request(1, frame))
    first, second = member.answers()
    assert len(offsets(fetched(first))) == len(offsets(fetched(second))) == 20
    assert member.traced(traces.LogCompacted)
    member.send_request(fetch(0), 12)
    assert len(offsets(fetched(member.answer()))) == 4


def test_a_follower_that_stands_inside_an_empty_batch_catches_up() -> None:
    harness = compacting_harness(3)
    write(harness, 5)
    dark = harness[3]
    harness.kill(3)
    harness.change(isr=[1, 2])
    write(harness, 21)
    compact(harness)
    write(harness, 4)
    compact(harness)
    first = next(h for _, h in iter_batches(memoryview(harness[1].log.read_bytes(0, 999, 30)[0])))
    assert first.record_count == 0
    assert first.base_offset < dark.log.log_end_offset <= first.last_offset
    harness.members[3] = dark
    harness.restart(3)
    harness.deliver()
    harness.wait(1000)
    assert harness[3].log.log_end_offset == harness[1].log.log_end_offset == 30
    assert harness[3].records()[-4:] == harness[1].records()[-4:]
    assert not [w for w in harness[3].traced(traces.Warned) if "refused" in w.text]


def test_a_record_without_a_key_is_refused_by_its_number() -> None:
    harness = compacting_harness()
    data = bytes(build_batch([Record(b"1", b"a"), Record(b"2"), Record(b"3")]))
    harness[1].send_request(produce(data=data), 9)
    result = produced(harness[1].answer())
    assert result.error_code == ErrorCode.INVALID_RECORD
    assert result.base_offset == -1
    assert [error.batch_index for error in result.record_errors] == [1, 2]
    assert "without key" in result.record_errors[0].batch_index_error_message
    assert harness[1].log.log_end_offset == 0


@pytest.mark.parametrize("is_begun", [True, False])
def test_segments_deleted_during_a_compaction_are_no_damage(is_begun: bool) -> None:
    harness = BrokerHarness(1, **SETTINGS)
    harness.create([1], cleanup_policy="compact,delete")
    write(harness, 20)
    member = harness[1]
    job = requested_compaction(harness)
    operations = run_compactor(member.disk)
    if is_begun:
        member.disk.perform(next(operations))
    member.send_request(trim(9), 2)
    harness.wait(200)
    for operation in operations:
        assert member.disk.perform(operation) == 0
    end(member, job)
    assert not member.replica.offline
    assert not [name for name in member.disk.files if name.endswith((".cleaned", ".swap"))]
    assert compact(harness).records_after == 2
    assert len(member.records()) == 4


def test_a_shorter_pause_between_compactions_holds_at_once() -> None:
    """log.cleaner.backoff.ms can be changed while the cluster runs, as in Kafka."""
    harness = BrokerHarness(1, **SETTINGS | {"log_cleaner_backoff_ms": "3600000"})
    harness.create([1], cleanup_policy="compact")
    harness.deliver()
    write(harness, 20)
    harness.wait(BACKOFF_MS)
    assert harness[1].take_messages(bus.StartCompaction) == []
    harness.commit_metadata(r.ConfigChanged(4, "", "log.cleaner.backoff.ms", str(BACKOFF_MS)))
    harness.wait(BACKOFF_MS)
    assert len(harness[1].take_messages(bus.StartCompaction)) == 1
