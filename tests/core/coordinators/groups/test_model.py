"""Random events in a group: every answer follows only from records below the high watermark.

Some offsets are committed in transactions, which end at any time (TXN-11, TXN-12).

Clients mostly send the request that comes next for them, and sometimes another one. Appends fail,
the high watermark stands still or rises, leaderships end, and uncommitted records may be lost. Each
seed has other probabilities for these events, so that some runs consist mostly of one of them. To
repeat a failed seed, use `pytest -k "[<seed>]"`.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from kcluster.core.coordinators.groups.group import ClassicGroupState
from kcluster.core.coordinators.groups.offsets import TopicAndPartition
from kcluster.core.coordinators.shard import ShardPhase
from kcluster.errors import ErrorCode
from kcluster.wire.consumer_protocol import decode_assignment
from kcluster.wire.records.group_records import (
    GroupMetadataKey,
    GroupMetadataValue,
    OffsetCommitKey,
    OffsetCommitValue,
    decode_key,
    decode_value,
)
from kcluster.wire.records.markers import decode_marker
from tests.support.core.coordinators.groups.harness import (
    DAY_MS,
    Beat,
    Commit,
    Delete,
    End,
    Fail,
    FailOver,
    Join,
    Joined,
    Leave,
    Ok,
    Refused,
    Replicate,
    Story,
    Sync,
    Synced,
    Wait,
    assignment,
)
from tests.support.seeds import quick_first

INSTANCES = {"a": None, "b": None, "c": None, "d": "one", "e": "one", "f": "two"}
"""`d` and `e` are two processes with the same instance id."""

PARTITIONS = 4
NAMES = sorted(INSTANCES)
PLACES = [("orders", 0), ("orders", 1), ("payments", 0)]
STEPS = 150
OUT = "out"
ASKING = "asking"
JOINED = "joined"
STABLE = "stable"


@functools.lru_cache(10_000)
def decoded(key: bytes, value: bytes | None) -> tuple[Any, Any]:
    decoded_key = decode_key(key)
    assert decoded_key is not None
    return decoded_key, decode_value(decoded_key, value) if value is not None else None


class Told:
    """What follows from the log of a group."""

    def __init__(self) -> None:
        self.group: GroupMetadataValue | None = None
        """The last record of the group."""
        self.committed: dict[TopicAndPartition, tuple[int, int]] = {}
        """{partition: (offset of the record, committed offset)}"""
        self.pending: dict[tuple[int, TopicAndPartition], tuple[int, int]] = {}
        """The same for open transactions, by producer id and partition."""
        self.markers: dict[TopicAndPartition, int] = {}
        """The last marker that has changed the offset of a partition."""

    @property
    def offsets(self) -> dict[TopicAndPartition, int]:
        return {topic_partition: offset for topic_partition, (_, offset) in self.committed.items()}

    def end(self, producer_id: int, marker_offset: int, *, is_commit: bool) -> None:
        for producer, topic_partition in [
            pending_key for pending_key in self.pending if pending_key[0] == producer_id
        ]:
            pending_commit = self.pending.pop((producer, topic_partition))
            if is_commit and pending_commit > self.committed.get(topic_partition, (-1, -1)):
                self.committed[topic_partition] = pending_commit
                self.markers[topic_partition] = marker_offset

    def delete(self, deleted: TopicAndPartition) -> None:
        self.committed.pop(deleted, None)
        self.pending = {
            key: pending_commit for key, pending_commit in self.pending.items() if key[1] != deleted
        }


class Run:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.story = Story(replicates=False, commit_timeout_ms=3_000)
        self.is_at = dict.fromkeys(INSTANCES, OUT)
        self.asked = 0
        self.answered = 0
        self.incarnation = 0
        """How many groups of this name were deleted."""
        self.owners: dict[tuple[int, int, int], str] = {}
        """{(incarnation, generation, partition): the member that received it}"""
        self.leads: dict[str, str] = {}
        self.offset = 0

    # --- clients --------------------------------------------------------------------------

    def happen(self, event: Any, *, asks: bool = True) -> None:
        self.asked += asks
        self.story >> event
        for response in self.story.forget_all():
            self.answered += 1
            self._heard(response)

    def _heard(self, answer: Any) -> None:
        name = answer.name
        match answer:
            case Joined(_, _, leads):
                self.is_at[name] = JOINED
                self.leads[name] = leads
            case Synced(_, assignment):
                self.is_at[name] = STABLE
                self._owns(name, assignment)
            case Refused(_, error):
                if name in self.is_at:
                    self.is_at[name] = OUT
                if error in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_INSTANCE_ID):
                    self.story.ids.pop(name, None)
            case Ok():
                pass

    def _owns(self, name: str, assignment: bytes) -> None:
        generation = self.story.generations[name]
        member_name = INSTANCES[name] or self.story.ids[name]
        for tp in decode_assignment(assignment):
            owner = self.owners.setdefault(
                (self.incarnation, generation, tp.partition), member_name
            )
            assert owner == member_name, (
                f"{tp} of generation {generation}: {owner} and {member_name}"
            )

    def _join(self, name: str, version: int = 9, **more: Any) -> None:
        self.is_at[name] = ASKING
        self.happen(Join(name, instance=INSTANCES[name], version=version, **more))

    def _sync(self, name: str, shift: int) -> None:
        self.is_at[name] = ASKING
        members = self.leads.get(name, "").split(",") if self.leads.get(name) else []
        shares: dict[str, list[int]] = {member: [] for member in members}
        for partition in range(PARTITIONS if members else 0):
            shares[members[(partition + shift) % len(members)]].append(partition)
        self.happen(
            Sync(name, {member_name: assignment(*share) for member_name, share in shares.items()})
        )

    def goes_on(
        self, name: str, shift: int, topic_partition: TopicAndPartition, beats: bool
    ) -> None:
        match self.is_at[name]:
            case "out":
                self._join(name)
            case "joined":
                self._sync(name, shift)
            case "stable" if beats:
                self.happen(Beat(name))
            case "stable":
                self.commits(name, topic_partition)

    def all_go_on(self, shift: int) -> None:
        """Continue without faults; otherwise few runs would get far. The assignment is not
        always committed at once."""
        is_quick = self.random.random() < 0.5
        for name in NAMES * 5:
            if name != "e":
                self.goes_on(name, shift, ("orders", 0), True)
        if is_quick and self.is_active():
            self.replicates(len(self.story.log.records))

    def joins_again(self, name: str, protocols: tuple[str, ...]) -> None:
        self._join(name, protocols=protocols)

    def is_started_anew(self, name: str) -> None:
        self.story.ids.pop(name, None)
        self._join(name)

    def syncs_again(self, name: str, shift: int) -> None:
        if name in self.story.generations:
            self._sync(name, shift)

    def leaves(self, name: str) -> None:
        self.happen(Leave(name))

    def commits(self, name: str, topic_partition: TopicAndPartition) -> None:
        self.offset += 1
        self.happen(Commit(name, self.offset, topic_partition))

    def commits_in_a_transaction(
        self, name: str, producer: int, topic_partition: TopicAndPartition
    ) -> None:
        """A member of an older generation is refused (TXN-13)."""
        self.offset += 1
        log = self.story.log
        group = self.story.shard.find_classic("g")
        end = log.log_end_offset
        generation = self.story.generations.get(name, -1)
        self.happen(Commit(name, self.offset, topic_partition, producer=producer))
        if group is not None and generation >= 0 and log.log_end_offset > end:
            assert generation == group.generation == group.settled

    def a_transaction_ends(self, producer: int, commits: bool) -> None:
        self.happen(End(producer, commits), asks=False)

    def deletes_an_offset(self, topic_partition: TopicAndPartition) -> None:
        self.happen(Delete([topic_partition]))

    def deletes_the_group(self) -> None:
        if self.group_state() not in (None, ClassicGroupState.EMPTY):
            return
        self.incarnation += 1
        self.happen(Delete())

    # --- the world ------------------------------------------------------------------------

    def time_passes(self, ms: int) -> None:
        self.happen(Wait(ms), asks=False)

    def replicates(self, count: int) -> None:
        log = self.story.log
        count = min(count, log.log_end_offset - log.high_watermark)
        self.happen(Replicate(count), asks=False)

    def the_next_append_fails(self, error: ErrorCode) -> None:
        self.happen(Fail(error), asks=False)

    def the_leadership_moves(self, lost: int, loads: bool) -> None:
        log = self.story.log
        shown = self.story.offsets() if self.is_active() else {}
        lost = min(lost, log.log_end_offset - log.high_watermark)
        high_watermark = log.high_watermark
        self.happen(FailOver(lost), asks=False)
        # The next leader learns the high watermark, and later its current value.
        self.replicates(high_watermark)
        if loads:
            self.replicates(self.story.log.log_end_offset)
            if not lost and high_watermark == self.story.log.log_end_offset and shown:
                assert self.story.offsets() == shown
            self._is_read_back()

    def offsets_expire(self) -> None:
        self.story.turn.wall_ms += DAY_MS
        if self.group_state() in (None, ClassicGroupState.EMPTY):
            self.incarnation += 1
        self.story.shard.expire_offsets_and_groups(self.story.turn)
        self.happen(Wait(0), asks=False)

    # --- what must hold -------------------------------------------------------------------

    def is_active(self) -> bool:
        return self.story.shard.phase is ShardPhase.ACTIVE

    def group_state(self) -> ClassicGroupState | None:
        group = self.story.shard.find_classic("g")
        return group.state if group is not None else None

    def told_by_the_log(self, upto: int) -> Told:
        """What follows from the records below `upto`."""
        log_state = Told()
        log = self.story.log
        for record in log.records[:upto]:
            assert record.key is not None
            header = log.transactional.get(record.offset)
            if header is not None and header.is_control:
                marker = decode_marker(record)
                assert marker is not None
                log_state.end(header.producer_id, record.offset, is_commit=marker.is_commit)
                continue
            match decoded(record.key, record.value):
                case GroupMetadataKey(), value:
                    log_state.group = value
                case OffsetCommitKey(_, topic, partition), OffsetCommitValue() as value:
                    commit = record.offset, value.offset
                    if header is None:
                        log_state.committed[topic, partition] = commit
                    else:
                        log_state.pending[header.producer_id, (topic, partition)] = commit
                case OffsetCommitKey(_, topic, partition), None:
                    log_state.delete((topic, partition))
        return log_state

    def _is_read_back(self) -> None:
        stored_group = self.told_by_the_log(self.story.log.log_end_offset).group
        group = self.story.shard.find_classic("g")
        if stored_group is None or (not stored_group.members and group is None):
            assert group is None or (not group.generation and not group.members)
            return
        assert group is not None
        assert self._matches(stored_group)
        assert stored_group.protocol or not stored_group.members, "nobody could join them"
        expected = ClassicGroupState.EMPTY
        if stored_group.members:
            # A record without a leader was written during a rebalance.
            expected = (
                ClassicGroupState.STABLE
                if stored_group.leader
                else ClassicGroupState.PREPARING_REBALANCE
            )
        assert group.state is expected

    def _matches(self, stored_group: GroupMetadataValue) -> bool:
        group = self.story.group
        return (stored_group.generation, stored_group.leader, stored_group.protocol) == (
            group.generation,
            group.leader,
            group.protocol,
        ) and [(m.member_id, m.assignment) for m in stored_group.members] == [
            (m.id, m.assignment) for m in group.members.values()
        ]

    def offsets_shown_are_those_that_are_committed(self) -> None:
        if self.is_active():
            log = self.story.log
            log_state = self.told_by_the_log(log.high_watermark)
            assert self.story.offsets() == log_state.offsets

    def offsets_are_unstable_while_a_transaction_may_replace_them(self) -> None:
        if self.is_active():
            log = self.story.log
            log_state = self.told_by_the_log(log.log_end_offset)
            pending = {topic_partition for _, topic_partition in log_state.pending}
            for topic_partition in PLACES:
                is_replaced = log_state.markers.get(topic_partition, -1) >= log.high_watermark
                assert self.story.is_unstable(topic_partition) is (
                    topic_partition in pending or is_replaced
                )

    def a_stable_group_is_what_its_log_says(self) -> None:
        if self.is_active() and self.group_state() is ClassicGroupState.STABLE:
            stored_group = self.told_by_the_log(self.story.log.log_end_offset).group
            assert stored_group is not None
            assert self._matches(stored_group)

    def the_group_is_sound(self) -> None:
        group = self.story.shard.find_classic("g")
        if group is None:
            return
        members = group.members
        assert set(group.static.values()) <= set(members)
        assert group.not_synced <= set(members)
        assert not set(group.pending) & set(members)
        if group.leader is None:
            # This applies to a rebalance that was loaded, until a member has joined.
            is_settled = (
                group.state is not ClassicGroupState.PREPARING_REBALANCE and self.is_active()
            )
            assert not members or not is_settled
        else:
            assert group.leader in members
        waits = [member for member in members.values() if member.join is not None]
        if group.state is not ClassicGroupState.PREPARING_REBALANCE:
            # Only a static member whose return is being written may be missing.
            assert group.state is ClassicGroupState.STABLE or not waits
            assert all(member.instance_id is not None for member in waits)
            assert bool(members) is (group.state is not ClassicGroupState.EMPTY)
        if group.state is ClassicGroupState.PREPARING_REBALANCE:
            assert group.deadline is not None
        if group.state is not ClassicGroupState.COMPLETING_REBALANCE:
            assert not [member for member in members.values() if member.sync is not None]

    def end(self) -> None:
        story = self.story
        story.log.depose(story.turn)
        story.shard.close(story.turn)
        story._take()
        self.answered += len(story.forget_all())
        assert self.answered == self.asked, "each question has one answer"
        assert story.deadlines.count == 0

    # --- the run --------------------------------------------------------------------------

    def go(self) -> None:
        random = self.random
        any_of = random.choice
        number = random.randrange
        steps: dict[Callable[[], None], float] = {
            lambda: self.goes_on(any_of(NAMES), number(4), any_of(PLACES), number(2) > 0): 8,
            lambda: self.all_go_on(number(4)): 2,
            lambda: self.joins_again(any_of(NAMES), any_of([("range",), ("range", "sticky")])): 1,
            lambda: self.is_started_anew(any_of(NAMES)): 1,
            lambda: self.syncs_again(any_of(NAMES), number(4)): 1,
            lambda: self.leaves(any_of(NAMES)): 1,
            lambda: self.commits(any_of([*NAMES, ""]), any_of(PLACES)): 1,
            lambda: self.commits_in_a_transaction(
                any_of([*NAMES, ""]), number(1, 4), any_of(PLACES)
            ): 2,
            lambda: self.a_transaction_ends(number(1, 4), number(3) > 0): 1,
            lambda: self.deletes_an_offset(any_of(PLACES)): 1,
            self.deletes_the_group: 1,
            lambda: self.time_passes(any_of([500, 3_500, 8_000, 12_000, 70_000])): 0.3,
            lambda: self.replicates(number(1, 7)): 4,
            lambda: self.the_next_append_fails(
                any_of([ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.MESSAGE_TOO_LARGE])
            ): 0.5,
            lambda: self.the_leadership_moves(number(7), number(4) > 0): 0.5,
            self.offsets_expire: 0.2,
        }
        weights = [often * any_of((0.1, 1, 1, 4)) for often in steps.values()]
        for step in random.choices(list(steps), weights, k=STEPS):
            step()
            self.offsets_shown_are_those_that_are_committed()
            self.offsets_are_unstable_while_a_transaction_may_replace_them()
            self.a_stable_group_is_what_its_log_says()
            self.the_group_is_sound()
        self.end()


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(150), 50))
def test_all_answers_of_a_group_follow_from_its_committed_log(seed: int) -> None:
    Run(seed).go()
