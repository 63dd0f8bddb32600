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
    compacting_stage,
    end,
    keyed,
    requested_compaction,
    work,
    write,
)
from tests.support.core.broker.stage import TP, Stage, produce
from tests.support.core.broker.trimming import filled, trim

DELETED_VALUE = b"deleted later"


def with_follower_before_a_tombstone() -> Stage:
    """Return a stage on which broker 2 has a value, but lacks the tombstone that follows it."""
    stage = compacting_stage(2, delete_retention_ms="0")
    stage[1].asks(produce(data=keyed(b"gone", DELETED_VALUE), acks=1), 9)
    stage.deliver()
    stage.kill(2)
    stage.change(isr=[1])
    stage[1].asks(produce(data=keyed(b"gone", None), acks=1), 9)
    return stage


def compact_leader(stage: Stage) -> None:
    write(stage, 10)
    job = requested_compaction(stage)
    work(stage[1])
    end(stage[1], job)


def start_killed(stage: Stage, id: int = 2) -> None:
    killed = stage.killed[id]
    stage.start(id, incarnation=killed.incarnation + 1, disk=killed.disk, restart="crash")


def resets(stage: Stage, id: int = 2) -> list[str]:
    return [trace.cause for trace in stage[id].traced(traces.LogReset)]


def test_a_follower_goes_on_with_its_log_while_the_leader_has_the_tombstone() -> None:
    stage = with_follower_before_a_tombstone()
    compact_leader(stage)
    start_killed(stage)
    stage.deliver()
    assert stage[2].log.log_end_offset == stage[1].log.log_end_offset
    assert resets(stage) == []


@pytest.mark.parametrize("leader_restart", ["none", "with its manifest", "without it"])
def test_a_follower_that_has_missed_a_removed_tombstone_copies_the_log_again(
    leader_restart: str,
) -> None:
    stage = with_follower_before_a_tombstone()
    compact_leader(stage)
    compact_leader(stage)
    if leader_restart == "without it":
        stage[1].disk.remove_durably(f"{TP}/{manifest.FILE_NAME}")
    if leader_restart != "none":
        stage.change(leader=-1)
        stage.restart(1)
        stage.change(leader=1)
    start_killed(stage)
    stage.deliver()
    assert stage[2].records() == stage[1].records()
    assert DELETED_VALUE not in stage[2].records()
    assert resets(stage) == [bus.CopyCause.MISSED_REMOVALS]
    assert not stage[2].heard(bus.RecordsMissing)


def test_a_follower_that_restarts_while_it_copies_goes_on_where_it_was() -> None:
    stage = with_follower_before_a_tombstone()
    compact_leader(stage)
    compact_leader(stage)
    stage[1].core.parts.outgoing.credit_bytes = 1
    start_killed(stage)
    replicating.deliver_until(stage, bus.Ack)
    assert 0 < stage[2].log.log_end_offset < stage[1].log.removed_end
    stage.restart(2)
    stage.deliver()
    assert stage[2].records() == stage[1].records()
    assert resets(stage) == []


def test_a_leader_removes_no_tombstone_while_a_follower_is_still_copying() -> None:
    stage = with_follower_before_a_tombstone()
    # The high watermark waits for a follower that has lately been caught up.
    stage.wait(stage[1].core.state.lag_max_ms + 1)
    stage[1].core.parts.outgoing.credit_bytes = 0
    start_killed(stage)
    compact_leader(stage)
    compact_leader(stage)
    assert stage[1].log.compactions and not stage[1].log.removed_end


def test_a_leader_keeps_a_tombstone_that_it_has_pushed_until_the_follower_has_it() -> None:
    stage = with_follower_before_a_tombstone()
    stage.wait(stage[1].core.state.lag_max_ms + 1)
    start_killed(stage)
    replicating.deliver_until(stage, bus.Push)
    unreachable = stage.members.pop(2)
    compact_leader(stage)
    compact_leader(stage)
    stage.members[2] = unreachable
    stage.wait(1000)
    assert stage[2].records()[-1] == stage[1].records()[-1]
    assert resets(stage) == []


def test_a_follower_starts_over_when_a_compaction_overtakes_its_stream() -> None:
    stage = with_follower_before_a_tombstone()
    compact_leader(stage)
    write(stage, 10)
    job = requested_compaction(stage)
    stage[1].core.parts.outgoing.credit_bytes = 0
    start_killed(stage)
    stage.deliver()
    work(stage[1])
    end(stage[1], job)
    stage[1].core.parts.outgoing.credit_bytes = 1 << 20
    stage.wait(1000)
    assert stage[2].records() == stage[1].records()
    assert resets(stage) == [bus.CopyCause.MISSED_REMOVALS]


def test_a_follower_that_needs_a_copy_gets_one_without_reporting_its_leader() -> None:
    stage = filled(2)
    stage.wait(1000)
    stage[2].log.needs_copy = True
    stage.change(leader=1, isr=[1])
    stage.deliver()
    assert stage[2].records() == stage[1].records()
    assert resets(stage) == [bus.CopyCause.DAMAGED_FILES]
    assert not stage[2].heard(bus.RecordsMissing)


def test_a_follower_joins_the_isr_only_when_it_has_deleted_what_the_leader_has() -> None:
    stage = filled(2)
    stage.kill(2)
    stage.change(isr=[1])
    stage[1].asks(trim(5), 2)
    start_killed(stage)
    replicating.deliver_until(stage, bus.Push)
    assert not stage[1].heard(bus.AlterPartition)
    stage.deliver()
    assert stage[1].heard(bus.AlterPartition)


# --- an unclean election loses what a log was compacted for ---------------------------------


def with_compacted_leader() -> Stage:
    """Return a stage on which broker 1 has compacted away a value that only broker 2 still has.
    Brokers 2 and 3 are down, and broker 3 has no records."""
    stage = compacting_stage(3)
    stage.kill(3)
    stage.change(isr=[1, 2])
    stage[1].asks(produce(data=keyed(b"a", DELETED_VALUE), acks=1), 9)
    stage.deliver()
    stage.kill(2)
    stage.change(isr=[1])
    stage[1].asks(produce(data=keyed(b"a", b"new"), acks=1), 9)
    compact_leader(stage)
    assert DELETED_VALUE not in stage[1].records()
    return stage


@pytest.mark.parametrize("manifest_has_field", [True, False])
def test_a_follower_that_truncates_into_its_compacted_part_copies_the_log_again(
    manifest_has_field: bool,
) -> None:
    stage = with_compacted_leader()
    stage.kill(1)
    if not manifest_has_field:
        disk = stage.killed[1].disk
        found = manifest.read_manifest(disk, str(TP))
        earlier = msgspec.structs.replace(found, compacted_end=CompactedEnd())
        disk.write_durably(f"{TP}/{manifest.FILE_NAME}", manifest.encode_manifest(earlier))
    stage.change(leader=2, isr=[2], recovering=True)
    start_killed(stage, 2)
    start_killed(stage, 1)
    stage.deliver()
    assert DELETED_VALUE in stage[1].records()
    assert stage[1].records() == stage[2].records()
    assert resets(stage, 1) == [bus.CopyCause.LOST_COMPACTED]


def test_a_follower_copies_again_when_the_leader_has_other_records_in_the_compacted_part() -> None:
    stage = with_compacted_leader()
    stage.kill(1)
    stage.change(leader=2, isr=[2], recovering=True)
    start_killed(stage, 2)
    write(stage, stage.killed[1].log.log_end_offset, leader=2)
    start_killed(stage, 1)
    stage.deliver()
    assert stage[1].records() == stage[2].records()


@pytest.mark.parametrize("leader", [2, 3])
def test_half_a_copy_of_a_compacted_log_and_an_older_log_become_equal(leader: int) -> None:
    stage = with_compacted_leader()
    stage[1].core.parts.outgoing.credit_bytes = 1
    start_killed(stage, 3)
    replicating.deliver_until(stage, bus.Ack)
    assert 0 < stage[3].log.log_end_offset < stage[1].log.compacted_end.offset
    stage.kill(1)
    stage.kill(3)
    stage.change(leader=leader, isr=[leader], recovering=True)
    start_killed(stage, 2)
    start_killed(stage, 3)
    stage.deliver()
    assert stage[2].records() == stage[3].records()
    assert len(resets(stage, 2) + resets(stage, 3)) == 1


def test_a_follower_as_long_as_half_a_copy_joins_the_isr_only_after_copying_it() -> None:
    stage = with_compacted_leader()
    stage[1].core.parts.outgoing.credit_bytes = 1
    start_killed(stage, 3)
    replicating.deliver_until(stage, bus.Ack)
    assert stage[3].log.log_end_offset == stage.killed[2].log.log_end_offset
    stage.kill(1)
    stage.change(leader=3, isr=[3], recovering=True)
    start_killed(stage, 2)
    replicating.deliver_until(stage, bus.Diverge)
    assert not stage[3].heard(bus.AlterPartition)
    stage.deliver()
    assert stage[2].records() == stage[3].records()
    assert stage[3].heard(bus.AlterPartition)


def test_a_follower_keeps_its_compacted_log_when_the_election_has_lost_only_later_records() -> None:
    stage = with_compacted_leader()
    start_killed(stage, 2)
    stage.deliver()
    stage.kill(2)
    stage.change(isr=[1])
    write(stage, 1)
    stage.change(leader=2, isr=[2], recovering=True)
    start_killed(stage, 2)
    stage.deliver()
    assert stage[1].traced(traces.Truncated)
    assert resets(stage, 1) == []


# --- a leader or an ISR member that lacks committed records ---------------------------------


def with_shortened_log(id: int) -> Stage:
    """Return a stage with ten committed records, of which broker `id` has lost the last four."""
    stage = filled(2)
    stage.wait(1000)
    member = stage[id]
    member.log.truncate_to(member.turn, 6)
    member.log.set_high_watermark(6)
    stage.change(leader=-1)
    return stage


def test_a_follower_keeps_committed_records_and_reports_the_leader_that_lacks_them() -> None:
    stage = with_shortened_log(1)
    stage.change(leader=1)
    stage.wait(3000)
    assert stage[2].log.log_end_offset == 10
    first, *repeated = stage[2].heard(bus.RecordsMissing)
    assert (first.broker_id, first.log_end_offset, first.committed_end) == (1, 6, 10)
    assert repeated
    [kept] = stage[2].core.parts.replica_set.notices
    assert kept.kind == traces.WarningKind.COMMITTED_KEPT
    assert (kept.first_offset, kept.last_offset) == (6, 9)


def test_a_follower_that_needs_a_copy_does_not_insist_on_its_committed_records() -> None:
    stage = with_shortened_log(1)
    stage[2].log.needs_copy = True
    stage.change(leader=1, isr=[1])
    stage.deliver()
    assert stage[2].log.log_end_offset == 6
    assert not stage[2].heard(bus.RecordsMissing)


def test_a_follower_truncates_committed_records_after_an_announced_unclean_election() -> None:
    stage = with_shortened_log(1)
    stage.change(leader=1, isr=[1], recovering=True)
    stage.deliver()
    assert stage[2].log.log_end_offset == 6
    assert not stage[2].heard(bus.RecordsMissing)


def test_a_report_names_the_first_epoch_that_began_without_the_records() -> None:
    stage = with_shortened_log(1)
    stage.change(leader=1, to=[1])
    stage.deliver()
    first_epoch = stage[1].replica.leader_epoch
    stage[1].asks(produce(data=keyed(b"new", b"history"), acks=1), 9)
    assert stage[1].log.log_end_offset == 7
    stage.change(leader=1)
    stage.deliver()
    assert stage[1].replica.leader_epoch > first_epoch
    assert stage[2].heard(bus.RecordsMissing)[-1].first_epoch == first_epoch


def test_a_follower_that_loses_records_which_it_had_kept_says_only_that_they_are_lost() -> None:
    stage = with_shortened_log(1)
    for is_unclean in (False, False, True):
        stage.change(leader=1, isr=[1], recovering=is_unclean)
        stage.deliver()
    records = "the committed records from offset 6 to 9, which leader 1 lacked"
    warned = partial(
        traces.Warned, of_topic="orders", of_partition=0, first_offset=6, last_offset=9
    )
    kept = warned(f"orders-0: kept {records}", traces.WarningKind.COMMITTED_KEPT)
    lost = warned(f"orders-0: lost {records}", traces.WarningKind.COMMITTED_TRUNCATED)
    assert stage[2].traced(traces.Warned) == [kept, lost]
    assert stage[2].core.parts.replica_set.notices == []
    assert stage[2].core.parts.replica_set.losses == [lost]


@pytest.mark.parametrize("isr", [[1, 2], [1]])
def test_a_leader_reports_a_follower_that_lacks_committed_records_if_it_is_in_the_isr(
    isr: list[int],
) -> None:
    stage = with_shortened_log(2)
    stage.change(leader=1, isr=isr)
    stage.deliver()
    assert [report.broker_id for report in stage[1].heard(bus.RecordsMissing)] == isr[1:]
    assert stage[2].log.log_end_offset == 10
