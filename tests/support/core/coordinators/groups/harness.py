"""Tests of a group with a fake log: `group >> Join("a") << Joined("a", 1, leads="a")`.

`>>` sends an event to the group, and `<<` expects the next answer. A test must expect every answer;
otherwise the next `>>` or `group.end()` fails. Members have names here. Their ids and generations
are remembered as a client would do. The high watermark rises to the end of the log after each step,
unless `replicates` is False; then `Replicate` raises it.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.groups import commits, joining, rebalance
from kcluster.core.coordinators.groups.group import ClassicGroup
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata, TopicAndPartition
from kcluster.core.coordinators.groups.sessions import SessionDeadlines
from kcluster.core.coordinators.groups.settings import GroupSettings
from kcluster.core.coordinators.groups.shard import GroupShard
from kcluster.core.coordinators.shard import OnAppended, ShardPhase
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.consumer_protocol import Subscription, encode_assignment, encode_subscription
from kcluster.wire.messages.join_group import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    JoinGroupResponse,
)
from kcluster.wire.messages.sync_group import (
    SyncGroupRequest,
    SyncGroupRequestAssignment,
    SyncGroupResponse,
)
from kcluster.wire.records.markers import Marker, build_marker
from tests.support.core.coordinators.fake_log import FakeShardLog

WALL_MS = 1_700_000_000_000
DAY_MS = 86_400_000
PLACE: TopicAndPartition = ("orders", 0)


# --- what happens -------------------------------------------------------------------------


@dataclass
class Join:
    name: str
    protocols: Sequence[str] = ("range",)
    instance: str | None = None
    version: int = 3
    session_ms: int = 10_000
    rebalance_ms: int = 60_000
    topics: Sequence[str] = ("orders",)
    metadata: bytes | None = None
    type: str = "consumer"
    id: str | None = None
    """The generation that it sends, instead of the one that it knows."""


@dataclass
class Sync:
    """`given` is the leader's assignment: what each member gets."""

    name: str
    given: dict[str, bytes] = field(default_factory=dict)
    generation: int | None = None
    id: str | None = None
    instance: str | None = None
    type: str | None = None
    protocol: str | None = None


@dataclass
class Beat:
    name: str
    generation: int | None = None
    id: str | None = None
    instance: str | None = None


@dataclass
class Leave:
    name: str
    id: str | None = None
    instance: str | None = None
    reason: str = ""


@dataclass
class Commit:
    """A commit. Without a member it comes from an administrator, or from a consumer that assigns
    partitions to itself. With a producer id, it belongs to the transaction of that producer."""

    name: str = ""
    offset: int = 0
    topic_partition: TopicAndPartition = PLACE
    generation: int | None = None
    id: str | None = None
    instance: str | None = None
    producer: int | None = None


@dataclass
class End:
    """The transaction coordinator writes a marker, which ends the transaction of a producer."""

    producer: int
    commits: bool = True


@dataclass
class Delete:
    """Delete the offsets of these partitions; without any, delete the group."""

    places: Sequence[TopicAndPartition] = ()


@dataclass
class Wait:
    ms: int


@dataclass
class Replicate:
    """Raise the high watermark to the log end, or by this many records."""

    records: int | None = None


@dataclass
class Fail:
    """Make the next append fail."""

    error: ErrorCode = ErrorCode.NOT_ENOUGH_REPLICAS


@dataclass
class FailOver:
    """Another broker becomes the leader. The last `lost` records are missing in its log."""

    lost: int = 0


# --- what was answered --------------------------------------------------------------------


@dataclass
class Joined:
    name: str
    generation: int
    leads: str = ""
    """The names of all members in order, if this member leads."""
    skip: bool = False


@dataclass
class Synced:
    name: str
    assignment: bytes = b""


@dataclass
class Refused:
    name: str
    error: ErrorCode


@dataclass
class Ok:
    name: str


class Story:
    def __init__(
        self,
        log: FakeShardLog | None = None,
        *,
        replicates: bool = True,
        id: str = "g",
        **settings: Any,
    ) -> None:
        self.id = id
        self.log = log or FakeShardLog()
        self.replicates = replicates
        # Stories count epochs from 1, as Kafka did before 4.3, so that they match generations.
        self.settings = GroupSettings(**{"first_epoch": 1, **settings})
        self.turn = Turn()
        self.turn.now_ms = 1_000
        self.turn.wall_ms = WALL_MS
        self.timers: list[tuple[int, int, Any]] = []
        self.heard: list[Any] = []
        self.ids: dict[str, str] = {}
        self.generations: dict[str, int] = {}
        self.instances: dict[str, str | None] = {}
        self.answers: dict[str, JoinGroupResponse] = {}
        """For each member, the function that answers its last JoinGroup."""
        self.traces: list[Any] = []
        self._serial = 0
        self._names: dict[int, str] = {}
        self._random = Random(1)
        self.deadlines = SessionDeadlines()
        self.shard = self._open()

    # --- the shard ------------------------------------------------------------------------

    def _open(self) -> GroupShard:
        shard = GroupShard(self.log, self.deadlines, self._random, self.settings)
        self.load(shard)
        return shard

    def load(self, shard: GroupShard) -> None:
        while shard.load_next_part(self.turn):
            pass
        if self.replicates:
            self.log.reach(self.turn, self.log.log_end_offset)
        self._take()

    @property
    def group(self) -> ClassicGroup:
        group = self.shard.find_classic(self.id)
        assert group is not None
        return group

    @property
    def state(self) -> str:
        return self.group.state.value

    # --- the story ------------------------------------------------------------------------

    def __rshift__(self, event: Any) -> Story:
        self.end()
        getattr(self, "_" + type(event).__name__.lower())(event)
        if self.replicates and self.shard.phase is ShardPhase.ACTIVE:
            while self.log.high_watermark < self.log.log_end_offset:
                self.log.reach(self.turn, self.log.log_end_offset)
        self._take()
        return self

    def __lshift__(self, answer: Any) -> Story:
        assert self.heard, f"nothing was answered, expected {answer}"
        assert self.heard.pop(0) == answer, (answer, self.heard)
        return self

    def end(self) -> None:
        assert not self.heard, f"also answered: {self.heard}"

    def any(self, *answers: Any) -> Story:
        """Expect these answers in any order."""
        for answer in answers:
            assert answer in self.heard, (answer, self.heard)
            self.heard.remove(answer)
        return self

    def forget(self) -> Story:
        self.heard.clear()
        return self

    def forget_all(self) -> list[Any]:
        """The answers so far."""
        responses = self.heard
        self.heard = []
        return responses

    def _take(self) -> None:
        turn = self.turn
        # Only now are the ids of all members known.
        self.heard = [
            self._told(response) if isinstance(response, JoinGroupResponse) else response
            for response in self.heard
        ]
        for due_ms, timer in turn.timers:
            self._serial += 1
            heapq.heappush(self.timers, (due_ms, self._serial, timer))
        self.traces += turn.traces
        turn.clear()

    def _told(self, response: JoinGroupResponse) -> Joined:
        names = {known_id: name for name, known_id in self.ids.items()}
        leads = ",".join(
            names.get(member.member_id, member.member_id) for member in response.members
        )
        name = self._names[id(response)]
        return Joined(name, response.generation_id, leads, response.skip_assignment)

    def offset(
        self, topic_partition: TopicAndPartition = PLACE, *, is_stable: bool = False
    ) -> int | None:
        """The committed offset, as OffsetFetch returns it."""
        entry = commits.fetch_offsets(
            self.shard, self.id, [topic_partition], requires_stable=is_stable
        ).get(topic_partition)
        return entry.offset if entry is not None else None

    def is_unstable(self, topic_partition: TopicAndPartition = PLACE) -> bool:
        offsets = commits.fetch_offsets(
            self.shard, self.id, [topic_partition], requires_stable=True
        )
        return offsets.get(topic_partition) is commits.UNSTABLE

    def offsets(self) -> dict[TopicAndPartition, int]:
        return {p: e.offset for p, e in commits.fetch_all_offsets(self.shard, self.id).items()}

    # --- events ---------------------------------------------------------------------------

    def _join(self, event: Join) -> None:
        name = event.name
        self.instances[name] = event.instance
        metadata = event.metadata
        if metadata is None:
            metadata = encode_subscription(Subscription(list(event.topics), []))
        request = JoinGroupRequest(
            group_id=self.id,
            session_timeout_ms=event.session_ms,
            rebalance_timeout_ms=event.rebalance_ms,
            member_id=self.ids.get(name, "") if event.id is None else event.id,
            group_instance_id=event.instance,
            protocol_type=event.type,
            protocols=[
                JoinGroupRequestProtocol(name=protocol, metadata=metadata)
                for protocol in event.protocols
            ],
        )

        def answer(turn: Turn, response: JoinGroupResponse) -> None:
            self.answers[name] = response
            error = ErrorCode(response.error_code)
            if error:
                if error is ErrorCode.MEMBER_ID_REQUIRED:
                    self.ids[name] = response.member_id
                self.heard.append(Refused(name, error))
                return
            self.ids[name] = response.member_id
            self.generations[name] = response.generation_id
            self.heard.append(response)
            self._names[id(response)] = name

        self._try(
            name,
            lambda: joining.handle_join(
                shard=self.shard,
                request=request,
                version=event.version,
                client_id=name,
                client_host="/host",
                turn=self.turn,
                respond=answer,
            ),
        )

    def _try(self, name: str, act: Any) -> None:
        try:
            self.shard.check_active()
            act()
        except ApiError as error:
            self.heard.append(Refused(name, error.code))

    def _sync(self, event: Sync) -> None:
        name = event.name
        request = SyncGroupRequest(
            group_id=self.id,
            generation_id=self._generation(event),
            member_id=self._id(event),
            group_instance_id=event.instance or self.instances.get(name),
            protocol_type=event.type,
            protocol_name=event.protocol,
            assignments=[
                SyncGroupRequestAssignment(
                    member_id=self.ids.get(member_name, member_name), assignment=assignment
                )
                for member_name, assignment in event.given.items()
            ],
        )

        def answer(turn: Turn, response: SyncGroupResponse) -> None:
            error = ErrorCode(response.error_code)
            self.heard.append(Refused(name, error) if error else Synced(name, response.assignment))

        self._try(name, lambda: rebalance.handle_sync(self.shard, request, self.turn, answer))

    def _generation(self, event: Any) -> int:
        generation: int | None = event.generation
        return self.generations.get(event.name, -1) if generation is None else generation

    def _id(self, event: Any) -> str:
        member_id: str | None = event.id
        return self.ids.get(event.name, "") if member_id is None else member_id

    def _beat(self, event: Beat) -> None:
        def act() -> None:
            rebalance.handle_heartbeat(
                table=self.shard,
                group_id=self.id,
                member_id=self._id(event),
                instance_id=event.instance or self.instances.get(event.name),
                generation=self._generation(event),
                turn=self.turn,
            )
            self.heard.append(Ok(event.name))

        self._try(event.name, act)

    def _leave(self, event: Leave) -> None:
        def act() -> None:
            instance = event.instance or self.instances.get(event.name)
            rebalance.handle_leave(
                table=self.shard,
                group_id=self.id,
                member_id=self._id(event),
                instance_id=instance,
                reason=event.reason,
                turn=self.turn,
            )
            self.heard.append(Ok(event.name))

        self._try(event.name, act)

    def _commit(self, event: Commit) -> None:
        entries = {
            event.topic_partition: OffsetAndMetadata(event.offset, 3, "note", self.turn.wall_ms)
        }
        member = {
            "member_id": self._id(event),
            "instance_id": event.instance or self.instances.get(event.name),
            "generation": self._generation(event),
        }
        done = self._done(event.name)

        def act() -> None:
            if event.producer is None:
                commits.commit_offsets(
                    self.shard, self.id, **member, entries=entries, turn=self.turn, done=done
                )
            else:
                producer = ProducerIdAndEpoch(event.producer, 0)
                commits.commit_in_transaction(
                    self.shard,
                    self.id,
                    **member,
                    producer=producer,
                    entries=entries,
                    turn=self.turn,
                    done=done,
                )

        self._try(event.name, act)

    def _end(self, event: End) -> None:
        """Like WriteTxnMarkers. Nothing is answered."""
        if self.shard.phase is not ShardPhase.ACTIVE:
            return
        marker = build_marker(Marker(event.commits, 0), event.producer, 0, self.turn.wall_ms)
        with suppress(ApiError):
            offset = self.log.append(self.turn, marker)
            self.shard.end_transaction(event.producer, offset, commits=event.commits)

    def _done(self, name: str) -> OnAppended:
        def done(turn: Turn, error: ErrorCode) -> None:
            self.heard.append(Refused(name, error) if error else Ok(name))

        return done

    def _delete(self, event: Delete) -> None:
        done = self._done("")

        def act() -> None:
            if event.places:
                refused = commits.offset_deletion_errors(self.shard, self.id, list(event.places))
                if refused:
                    raise ApiError(next(iter(refused.values())))
                commits.delete_offsets(self.shard, self.id, list(event.places), self.turn, done)
                return
            group = self.shard.find_classic(self.id)
            if group is None:
                raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
            self.shard.delete_group(self.turn, group, done)

        self._try("", act)

    def _wait(self, event: Wait) -> None:
        """Let time pass. No member renews its session meanwhile."""
        turn = self.turn
        end_ms = turn.now_ms + event.ms
        while self.timers and self.timers[0][0] <= end_ms:
            due_ms, _, timer = heapq.heappop(self.timers)
            turn.wall_ms += max(due_ms - turn.now_ms, 0)
            turn.now_ms = max(due_ms, turn.now_ms)
            self.deadlines.expire_due(timer, turn)
            self._take()
        turn.wall_ms += end_ms - turn.now_ms
        turn.now_ms = end_ms

    def _replicate(self, event: Replicate) -> None:
        log = self.log
        end = log.log_end_offset
        if event.records is not None:
            end = log.high_watermark + event.records
        log.reach(self.turn, end)

    def _fail(self, event: Fail) -> None:
        self.log.failures.append(event.error)

    def _failover(self, event: FailOver) -> None:
        old = self.log
        old.depose(self.turn)
        self.shard.close(self.turn)
        self._take()
        kept_end = old.log_end_offset - event.lost
        assert kept_end >= old.high_watermark, "committed records are never lost"
        # A new leader may not know the high watermark of the previous one.
        self.log = FakeShardLog(old.records[:kept_end], transactional=old.transactional)
        self.shard = self._open()


def assignment(*partitions: int) -> bytes:
    return encode_assignment(TopicPartition("orders", partition) for partition in partitions)


def stable(*names: str, **settings: Any) -> Story:
    """A stable group with these members. The first leads, and each has its name as its
    assignment."""
    story = Story(**settings)
    for name in names:
        story >> Join(name)
        story.forget()
    story >> Join(names[0])
    story.forget()
    for name in reversed(names):
        story >> Sync(name, {name: name.encode() for name in names} if name == names[0] else {})
        story.forget()
    assert story.state == "Stable"
    return story
