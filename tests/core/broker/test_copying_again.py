"""When a follower copies its log again (REP-15, REP-16), and when it keeps the log (INV-23)."""

from __future__ import annotations

from functools import partial

import msgspec
import pytest

from kcluster.basics.partitions import CompactedEnd
from kcluster.core import traces
from kcluster.core.log import manifest
from kcluster.wire.bus import servers as bus
from tests.support.core.broker import replicating
from tests.support.core.broker.compacting import (
    compacting_harness,
    end,
    keyed,
    requested_compaction,
    work,
    write,
)
from tests.support.core.broker.harness import TP, BrokerHarness, produce
from tests.support.core.broker.trimming import filled, trim

DELETED_VALUE = b"deleted later"


def with_follower_before_a_tombstone() -> BrokerHarness:
    """Return a harness in which broker 2 has a value, but lacks the tombstone that follows it."""
    harness = compacting_harness(2, delete_retention_ms="0")
    harness[1].send_request(produce(data=keyed(b"gone", DELETED_VALUE), acks=1), 9)
    harness.deliver()
    harness.kill(2)
    harness.change(isr=[1])
    harness[1].send_request(produce(data=keyed(b"gone", None), acks=1), 9)
    return harness


def compact_leader(harness: BrokerHarness) -> None:
    write(harness, 10)
    job = requested_compaction(harness)
    work(harness[1])
    end(harness[1], job)


def start_killed(harness: BrokerHarness, id: int = 2) -> None:
    killed = harness.killed[id]
    harness.start(id, incarnation=killed.incarnation + 1, disk=killed.disk, restart="crash")


def resets(harness: BrokerHarness, id: int = 2) -> list[str]:
    return [trace.cause for trace in harness[id].traced(traces.LogReset)]


def test_a_follower_goes_on_with_its_log_while_the_leader_has_the_tombstone() -> None:
    harness = with_follower_before_a_tombstone()
    compact_leader(harness)
    start_killed(harness)
    harness.deliver()
    assert harness[2].log.log_end_offset == harness[1].log.log_end_offset
    assert resets(harness) == []


@pytest.mark.parametrize("leader_restart", ["none", "with its manifest", "without it"])
def test_a_follower_that_has_missed_a_removed_tombstone_copies_the_log_again(
    leader_restart: str,
) -> None:
    harness = with_follower_before_a_tombstone()
    compact_leader(harness)
    compact_leader(harness)
    if leader_restart == "without it":
        harness[1].disk.remove_durably(f"{TP}/{manifest.FILE_NAME}")
    if leader_restart != "none":
        harness.change(leader=-1)
        harness.restart(1)
        harness.change(leader=1)
    start_killed(harness)
    harness.deliver()
    assert harness[2].records() == harness[1].records()
    assert DELETED_VALUE not in harness[2].records()
    assert resets(harness) == [bus.CopyCause.MISSED_REMOVALS]
    assert not harness[2].take_messages(bus.RecordsMissing)


def test_a_follower_that_restarts_while_it_copies_goes_on_where_it_was() -> None:
    harness = with_follower_before_a_tombstone()
    compact_leader(harness)
    compact_leader(harness)
    harness[1].core.parts.outgoing.credit_bytes = 1
    start_killed(harness)
    replicating.deliver_until(harness, bus.Ack)
    assert 0 < harness[2].log.log_end_offset < harness[1].log.removed_end
    harness.restart(2)
    harness.deliver()
    assert harness[2].records() == harness[1].records()
    assert resets(harness) == []


def test_a_leader_removes_no_tombstone_while_a_follower_is_still_copying() -> None:
    harness = with_follower_before_a_tombstone()
    # The high watermark waits for a follower that has lately been caught up.
    harness.wait(harness[1].core.state.lag_max_ms + 1)
    harness[1].core.parts.outgoing.credit_bytes = 0
    start_killed(harness)
    compact_leader(harness)
    compact_leader(harness)
    assert harness[1].log.compactions and not harness[1].log.removed_end


def test_a_leader_keeps_a_tombstone_that_it_has_pushed_until_the_follower_has_it() -> None:
    harness = with_follower_before_a_tombstone()
    harness.wait(harness[1].core.state.lag_max_ms + 1)
    start_killed(harness)
    replicating.deliver_until(harness, bus.Push)
    unreachable = harness.members.pop(2)
    compact_leader(harness)
    compact_leader(harness)
    harness.members[2] = unreachable
    harness.wait(1000)
    assert harness[2].records()[-1] == harness[1].records()[-1]
    assert resets(harness) == []


def test_a_follower_starts_over_when_a_compaction_overtakes_its_stream() -> None:
    harness = with_follower_before_a_tombstone()
    compact_leader(harness)
    write(harness, 10)
    job = requested_compaction(harness)
    harness[1].core.parts.outgoing.credit_bytes = 0
    start_killed(harness)
    harness.deliver()
    work(harness[1])
    end(harness[1], job)
    harness[1].core.parts.outgoing.credit_bytes = 1 << 20
    harness.wait(1000)
    assert harness[2].records() == harness[1].records()
    assert resets(harness) == [bus.CopyCause.MISSED_REMOVALS]


def test_a_follower_that_needs_a_copy_gets_one_without_reporting_its_leader() -> None:
    harness = filled(2)
    harness.wait(1000)
    harness[2].log.needs_copy = True
    harness.change(leader=1, isr=[1])
    harness.deliver()
    assert harness[2].records() == harness[1].records()
    assert resets(harness) == [bus.CopyCause.DAMAGED_FILES]
    assert not harness[2].take_messages(bus.RecordsMissing)


def test_a_follower_joins_the_isr_only_when_it_has_deleted_what_the_leader_has() -> None:
    harness = filled(2)
    harness.kill(2)
    harness.change(isr=[1])
    harness[1].send_request(trim(5), 2)
    start_killed(harness)
    replicating.deliver_until(harness, bus.Push)
    assert not harness[1].take_messages(bus.AlterPartition)
    harness.deliver()
    assert harness[1].take_messages(bus.AlterPartition)


# --- an unclean election loses what a log was compacted for ---------------------------------


def with_compacted_leader() -> BrokerHarness:
    """Return a harness in which broker 1 has compacted away a value that only broker 2 still has.
    Brokers 2 and 3 are down, and broker 3 has no records."""
    harness = compacting_harness(3)
    harness.kill(3)
    harness.change(isr=[1, 2])
    harness[1].send_request(produce(data=keyed(b"a", DELETED_VALUE), acks=1), 9)
    harness.deliver()
    harness.kill(2)
    harness.change(isr=[1])
    harness[1].send_request(produce(data=keyed(b"a", b"new"), acks=1), 9)
    compact_leader(harness)
    assert DELETED_VALUE not in harness[1].records()
    return harness


@pytest.mark.parametrize("manifest_has_field", [True, False])
def test_a_follower_that_truncates_into_its_compacted_part_copies_the_log_again(
    manifest_has_field: bool,
) -> None:
    harness = with_compacted_leader()
    harness.kill(1)
    if not manifest_has_field:
        disk = harness.killed[1].disk
        found = manifest.read_manifest(disk, str(TP))
        earlier = msgspec.structs.replace(found, compacted_end=CompactedEnd())
        disk.write_durably(f"{TP}/{manifest.FILE_NAME}", manifest.encode_manifest(earlier))
    harness.change(leader=2, isr=[2], recovering=True)
    start_killed(harness, 2)
    start_killed(harness, 1)
    harness.deliver()
    assert DELETED_VALUE in harness[1].records()
    assert harness[1].records() == harness[2].records()
    assert resets(harness, 1) == [bus.CopyCause.LOST_COMPACTED]


def test_a_follower_copies_again_when_the_leader_has_other_records_in_the_compacted_part() -> None:
    harness = with_compacted_leader()
    harness.kill(1)
    harness.change(leader=2, isr=[2], recovering=True)
    start_killed(harness, 2)
    write(harness, harness.killed[1].log.log_end_offset, leader=2)
    start_killed(harness, 1)
    harness.deliver()
    assert harness[1].records() == harness[2].records()


@pytest.mark.parametrize("leader", [2, 3])
def test_half_a_copy_of_a_compacted_log_and_an_older_log_become_equal(leader: int) -> None:
    harness = with_compacted_leader()
    harness[1].core.parts.outgoing.credit_bytes = 1
    start_killed(harness, 3)
    replicating.deliver_until(harness, bus.Ack)
    assert 0 < harness[3].log.log_end_offset < harness[1].log.compacted_end.offset
    harness.kill(1)
    harness.kill(3)
    harness.change(leader=leader, isr=[leader], recovering=True)
    start_killed(harness, 2)
    start_killed(harness, 3)
    harness.deliver()
    assert harness[2].records() == harness[3].records()
    assert len(resets(harness, 2) + resets(harness, 3)) == 1


def test_a_follower_as_long_as_half_a_copy_joins_the_isr_only_after_copying_it() -> None:
    harness = with_compacted_leader()
    harness[1].core.parts.outgoing.credit_bytes = 1
    start_killed(harness, 3)
    replicating.deliver_until(harness, bus.Ack)
    assert harness[3].log.log_end_offset == harness.killed[2].log.log_end_offset
    harness.kill(1)
    harness.change(leader=3, isr=[3], recovering=True)
    start_killed(harness, 2)
    replicating.deliver_until(harness, bus.Diverge)
    assert not harness[3].take_messages(bus.AlterPartition)
    harness.deliver()
    assert harness[2].records() == harness[3].records()
    assert harness[3].take_messages(bus.AlterPartition)


def test_a_follower_keeps_its_compacted_log_when_the_election_has_lost_only_later_records() -> None:
    harness = with_compacted_leader()
    start_killed(harness, 2)
    harness.deliver()
    harness.kill(2)
    harness.change(isr=[1])
    write(harness, 1)
    harness.change(leader=2, isr=[2], recovering=True)
    start_killed(harness, 2)
    harness.deliver()
    assert harness[1].traced(traces.Truncated)
    assert resets(harness, 1) == []


# --- a leader or an ISR member that lacks committed records ---------------------------------


def with_shortened_log(id: int) -> BrokerHarness:
    """Return a harness with ten committed records, of which broker `id` has lost the last four."""
    harness = filled(2)
    harness.wait(1000)
    member = harness[id]
    member.log.truncate_to(member.turn, 6)
    member.log.set_high_watermark(6)
    harness.change(leader=-1)
    return harness


def test_a_follower_keeps_committed_records_and_reports_the_leader_that_lacks_them() -> None:
    harness = with_shortened_log(1)
    harness.change(leader=1)
    harness.wait(3000)
    assert harness[2].log.log_end_offset == 10
    first, *repeated = harness[2].take_messages(bus.RecordsMissing)
    assert (first.broker_id, first.log_end_offset, first.committed_end) == (1, 6, 10)
    assert repeated
    [kept] = harness[2].core.parts.replica_set.notices
    assert kept.kind == traces.WarningKind.COMMITTED_KEPT
    assert (kept.first_offset, kept.last_offset) == (6, 9)


def test_a_follower_that_needs_a_copy_does_not_insist_on_its_committed_records() -> None:
    harness = with_shortened_log(1)
    harness[2].log.needs_copy = True
    harness.change(leader=1, isr=[1])
    harness.deliver()
    assert harness[2].log.log_end_offset == 6
    assert not harness[2].take_messages(bus.RecordsMissing)


def test_a_follower_truncates_committed_records_after_an_announced_unclean_election() -> None:
    harness = with_shortened_log(1)
    harness.change(leader=1, isr=[1], recovering=True)
    harness.deliver()
    assert harness[2].log.log_end_offset == 6
    assert not harness[2].take_messages(bus.RecordsMissing)


def test_a_report_names_the_first_epoch_that_began_without_the_records() -> None:
    harness = with_shortened_log(1)
    harness.change(leader=1, to=[1])
    harness.deliver()
    first_epoch = harness[1].replica.leader_epoch
    harness[1].send_request(produce(data=keyed(b"new", b"history"), acks=1), 9)
    assert harness[1].log.log_end_offset == 7
    harness.change(leader=1)
    harness.deliver()
    assert harness[1].replica.leader_epoch > first_epoch
    assert harness[2].take_messages(bus.RecordsMissing)[-1].first_epoch == first_epoch


def test_a_follower_that_loses_records_which_it_had_kept_says_only_that_they_are_lost() -> None:
    harness = with_shortened_log(1)
    for is_unclean in (False, False, True):
        harness.change(leader=1, isr=[1], recovering=is_unclean)
        harness.deliver()
    records = "the committed records from offset 6 to 9, which leader 1 lacked"
    warned = partial(
        traces.Warned, of_topic="orders", of_partition=0, first_offset=6, last_offset=9
    )
    kept = warned(f"orders-0: kept {records}", traces.WarningKind.COMMITTED_KEPT)
    lost = warned(f"orders-0: lost {records}", traces.WarningKind.COMMITTED_TRUNCATED)
    assert harness[2].traced(traces.Warned) == [kept, lost]
    assert harness[2].core.parts.replica_set.notices == []
    assert harness[2].core.parts.replica_set.losses == [lost]


@pytest.mark.parametrize("isr", [[1, 2], [1]])
def test_a_leader_reports_a_follower_that_lacks_committed_records_if_it_is_in_the_isr(
    isr: list[int],
) -> None:
    harness = with_shortened_log(2)
    harness.change(leader=1, isr=isr)
    harness.deliver()
    assert [report.broker_id for report in harness[1].take_messages(bus.RecordsMissing)] == isr[1:]
    assert harness[2].log.log_end_offset == 10
