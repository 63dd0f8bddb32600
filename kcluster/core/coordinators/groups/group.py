"""One group of the classic protocol: its states, its members, and the protocol that they agree on.

                  a member joins
      .--> EMPTY -----------------> PREPARING_REBALANCE <-----------.
      |      |                        |    all have joined          | a member joins again or
      |      |                        |    (or the time is over)    | leaves, or its session expires
      |      | deleted, expired       v                             |
      |      v                      COMPLETING_REBALANCE -----------+
      |    DEAD                       |    the leader's assignment  |
      |                               |    is committed             |
      |                               v                             |
      '--- nobody has joined        STABLE -------------------------'
           (from PREPARING)

This table shows how the group responds to each request. "Rejoin" is REBALANCE_IN_PROGRESS.

    state                  JoinGroup       SyncGroup       Heartbeat       OffsetCommit
    EMPTY                  new member      unknown member  unknown member  accepted without a member
    PREPARING_REBALANCE    waits           rejoin          rejoin          accepted, or rejoin
    COMPLETING_REBALANCE   as before, or   waits for the   accepted        rejoin
                           a rebalance     assignment
    STABLE                 as before, or   the assignment  accepted        accepted
                           a rebalance
    DEAD                   the group was deleted, or another broker coordinates it

Each pass through PREPARING_REBALANCE begins a new generation. Requests with an older generation are
refused with ILLEGAL_GENERATION, so a partition has only one owner within a generation.

Offsets are accepted only when the assignment of their generation is committed. Otherwise the next
coordinator would not know this generation, and would accept a later commit of an older generation,
as Kafka's coordinator does.

Based on KIP-62, KIP-345 (static members), KIP-394 (member ids) and Kafka's ClassicGroup.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.groups.offsets import GroupOffsetStore, OffsetExpiryRule
from kcluster.core.coordinators.groups.rebalance_tracking import RebalanceTracker
from kcluster.core.purgatory import Waiter
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.wire.consumer_protocol import PROTOCOL_TYPE, subscribed_topics
from kcluster.wire.messages.join_group import JoinGroupRequest, JoinGroupResponse
from kcluster.wire.messages.sync_group import SyncGroupResponse

RespondToJoin = Callable[[Turn, JoinGroupResponse], None]
RespondToSync = Callable[[Turn, SyncGroupResponse], None]
Protocols = tuple[tuple[str, bytes], ...]
"""(name, metadata) in the order of the member's preference."""

NO_GENERATION: Final = -1
REQUIRES_ID_VERSION: Final = 4
"""From this version of JoinGroup on, a new member first gets an id, with which it has to join again
(KIP-394)."""

REPEATED_MAX: Final = 16
"""How often a member may repeat a waiting JoinGroup or SyncGroup. All get a response together."""


class ClassicGroupState(enum.Enum):
    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


_E, _P, _C, _S, _D = ClassicGroupState

MAY_FOLLOW: Final[dict[ClassicGroupState, frozenset[ClassicGroupState]]] = {
    _E: frozenset({_P, _D}),
    _P: frozenset({_E, _C, _D}),
    _C: frozenset({_P, _S, _D}),
    _S: frozenset({_P, _D}),
    _D: frozenset(),
}


class JoinProperties(NamedTuple):
    """The properties that a client sends when it joins."""

    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: Protocols


class JoinAttempt(NamedTuple):
    """A JoinGroup request that is being handled, and the callback for its response."""

    request: JoinGroupRequest
    version: int
    properties: JoinProperties
    respond: RespondToJoin


class SessionExpiryHandler(Protocol):
    """The part of a group's shard that is told when the session of a member expires."""

    def session_expired(self, member: ClassicMember, turn: Turn) -> None: ...


class ClassicMember(Waiter):
    """A member of a classic group. As a `Waiter`, it has a deadline, at which its session
    expires."""

    shard: SessionExpiryHandler
    group: ClassicGroup
    id: str
    instance_id: str | None
    """The id that identifies a static member after a restart (KIP-345); None for other members."""
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: Protocols
    assignment: bytes = b""
    join: RespondToJoin | None = None
    """Responds to its JoinGroup request, which waits for the end of the rebalance."""
    sync: RespondToSync | None = None
    """Responds to its SyncGroup request, which waits for the leader's assignment."""
    heartbeat_at_ms: int = 0
    """When its last heartbeat arrived; 0 before the first."""
    heartbeat_ms: int = 0
    """The time between its last two heartbeats; 0 when it is not known."""
    is_new: bool = False
    """Whether the member's first JoinGroup has no response yet. It sends no heartbeats until then,
    so the member is removed after `NEW_MEMBER_JOIN_MS` in case its client has gone."""
    heard_ms: int = 0
    """When its session was last renewed."""
    is_absent: bool = False
    """Whether this is a static member that has not joined for this generation."""
    reads: set[TopicPartition] | None = None
    """The partitions that it goes on reading during a rebalance. None when it reads the partitions
    of `assignment`."""

    def supports_protocol(self, protocol: str | None) -> bool:
        return any(name == protocol for name, _ in self.protocols)

    def metadata(self, protocol: str | None) -> bytes:
        return next((metadata for name, metadata in self.protocols if name == protocol), b"")

    @property
    def join_properties(self) -> JoinProperties:
        return JoinProperties(
            self.client_id,
            self.client_host,
            self.session_timeout_ms,
            self.rebalance_timeout_ms,
            self.protocols,
        )

    def expire(self, turn: Turn) -> None:
        self.shard.session_expired(self, turn)


def join_error(error: ErrorCode, member_id: str = "") -> JoinGroupResponse:
    return JoinGroupResponse(error_code=error, protocol_name=None, member_id=member_id)


def add_duplicate_responder[R](
    waiting: Callable[[Turn, R], None] | None, repeated: Callable[[Turn, R], None]
) -> DuplicateResponders[R]:
    """Return a callback that sends one response both to a waiting JoinGroup or SyncGroup
    (`waiting`), and to the member's repetition of that request (`repeated`)."""
    assert not has_too_many_duplicates(waiting)
    if isinstance(waiting, DuplicateResponders):
        return DuplicateResponders([*waiting.responders, repeated])
    return DuplicateResponders([repeated] if waiting is None else [waiting, repeated])


def has_too_many_duplicates(waiting: object) -> bool:
    """Whether a request was repeated `REPEATED_MAX` times.

    The caller then has to respond to it before it adds another repetition."""
    return isinstance(waiting, DuplicateResponders) and len(waiting.responders) >= REPEATED_MAX


class DuplicateResponders[R]:
    """Responds to a request that a member has repeated while it waited.

    KafkaJS sends JoinGroup once for each broker that it fetches from, all on one connection. Kafka
    handles the requests of a connection one by one, so each of them gets the same response."""

    __slots__ = ("responders",)

    def __init__(self, responders: list[Callable[[Turn, R], None]]) -> None:
        self.responders = responders

    def __call__(self, turn: Turn, response: R) -> None:
        for respond in self.responders:
            respond(turn, response)


class ClassicGroup:
    TYPE: Final = "classic"

    def __init__(self, id: str) -> None:
        self.id = id
        self.state = ClassicGroupState.EMPTY
        self.state_since_ms = -1
        """When the state last changed (wall clock). The offsets of an empty group expire some time
        after that."""
        self.generation = 0
        self.protocol_type = ""
        """The members' protocol type. It is empty for a group that never had members, and only
        stores offsets."""
        self.protocol: str | None = None
        """The protocol that was chosen for this generation."""
        self.leader: str | None = None
        self.members: dict[str, ClassicMember] = {}
        """The members by id, in the order in which they joined."""
        self.static: dict[str, str] = {}
        """{instance id: member id}; invariant: the member is in `members`."""
        self.pending: dict[str, Waiter] = {}
        """The deadline of each member id that was sent with MEMBER_ID_REQUIRED, and with which the
        client has not joined yet (KIP-394)."""
        self.not_synced: set[str] = set()
        """Members whose JoinGroup got a response, and that have not sent SyncGroup yet."""
        self.assigned = NO_GENERATION
        """The last generation for which the leader has sent an assignment.

        Later assignments for the same generation are ignored."""
        self.settled = 0
        """The last generation that is committed in the log, with its assignment; 0 for none."""
        self.deadline: Waiter | None = None
        """Ends the current join phase or sync phase."""
        self.is_initial = False
        """Whether this is the first join phase of an empty group, which waits for further
        members."""
        self.member_writes = 0
        """How many group records that were written because members left are not committed yet."""
        self.has_unwritten_leave = False
        """Whether another member has left while such a group record was not committed yet.

        The next record is written when the earlier record is committed."""
        self.rebalance_tracker: RebalanceTracker | None = None
        self.offsets = GroupOffsetStore()
        self.outlives_offsets = False
        """Whether OffsetDelete has removed offsets of this group. The group then stays without
        offsets until the next check for expired ones, as in Kafka, so that it can be deleted."""
        self._supporters: Counter[str] = Counter()
        """{protocol: members that support it}"""

    def __repr__(self) -> str:
        return f"ClassicGroup({self.id}, {self.state.value}, generation {self.generation})"

    # --- states ---------------------------------------------------------------------------

    def transition_to(self, state: ClassicGroupState, wall_ms: int) -> None:
        assert state in MAY_FOLLOW[self.state], (self, state)
        self.state = state
        self.state_since_ms = wall_ms

    @property
    def is_empty(self) -> bool:
        return self.state is ClassicGroupState.EMPTY

    @property
    def is_stable(self) -> bool:
        return self.state is ClassicGroupState.STABLE

    @property
    def is_unused(self) -> bool:
        """Whether the group has no state at all, because it was deleted or a request has just
        created it. For clients such a group does not exist."""
        return self.is_empty and not (
            self.members or self.pending or self.offsets or self.generation or self.outlives_offsets
        )

    @property
    def may_rebalance(self) -> bool:
        return ClassicGroupState.PREPARING_REBALANCE in MAY_FOLLOW[self.state]

    def start_next_generation(self, wall_ms: int) -> None:
        """End the join phase. The members that have joined form the next generation."""
        self.generation = self.generation + 1 & 0x7FFFFFFF
        if self.members:
            self.protocol = self.choose_protocol()
            self.transition_to(ClassicGroupState.COMPLETING_REBALANCE, wall_ms)
        else:
            self.protocol = None
            self.leader = None
            self.transition_to(ClassicGroupState.EMPTY, wall_ms)

    # --- members --------------------------------------------------------------------------

    def add(self, member: ClassicMember) -> None:
        if self.leader is None:
            self.leader = member.id
        self.members[member.id] = member
        self._supporters.update({name for name, _ in member.protocols})
        if member.instance_id is not None:
            self.static[member.instance_id] = member.id

    def remove(self, member: ClassicMember) -> None:
        del self.members[member.id]
        self._supporters.subtract({name for name, _ in member.protocols})
        self.not_synced.discard(member.id)
        if member.instance_id is not None and self.static.get(member.instance_id) == member.id:
            del self.static[member.instance_id]
        if self.leader == member.id:
            self.leader = next(iter(self.members), None)

    def update_member(self, member: ClassicMember, properties: JoinProperties) -> None:
        self._supporters.subtract({name for name, _ in member.protocols})
        member.client_id = properties.client_id
        member.client_host = properties.client_host
        member.session_timeout_ms = properties.session_timeout_ms
        member.rebalance_timeout_ms = properties.rebalance_timeout_ms
        member.protocols = properties.protocols
        self._supporters.update({name for name, _ in properties.protocols})

    def replace_static(self, instance_id: str, new_id: str) -> ClassicMember:
        """Give a static member a new id. It keeps its place in the order of members."""
        old_id = self.static[instance_id]
        member = self.members[old_id]
        self.members = {
            new_id if id == old_id else id: existing_member
            for id, existing_member in self.members.items()
        }
        self.static[instance_id] = member.id = new_id
        self.not_synced.discard(old_id)
        if self.leader == old_id:
            self.leader = new_id
        return member

    def find_member(self, member_id: str, instance_id: str | None) -> ClassicMember:
        """Return the member that a request names. Raises ApiError with UNKNOWN_MEMBER_ID, or with
        FENCED_INSTANCE_ID when another client uses its instance id now (KIP-345)."""
        if instance_id is not None:
            current = self.static.get(instance_id)
            if current is None:
                raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
            if current != member_id:
                raise ApiError(ErrorCode.FENCED_INSTANCE_ID)
        member = self.members.get(member_id)
        if member is None:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    @property
    def has_all_joined(self) -> bool:
        return not self.pending and all(member.join for member in self.members.values())

    def elect_joined_leader(self) -> bool:
        """Choose a leader among the members that have joined, unless the current leader has joined.

        Returns whether any member has joined."""
        leader = self.members.get(self.leader) if self.leader is not None else None
        if leader is not None and leader.join is not None:
            return True
        for member in self.members.values():
            if member.join is not None:
                self.leader = member.id
                return True
        return False

    @property
    def rebalance_timeout_ms(self) -> int:
        return max((m.rebalance_timeout_ms for m in self.members.values()), default=0)

    # --- protocols ------------------------------------------------------------------------

    def accepts_protocols(self, protocol_type: str, protocols: Protocols) -> bool:
        """Whether a member that supports these protocols can join the group."""
        if not protocol_type or not protocols:
            return False
        if not self.members:
            return True
        return protocol_type == self.protocol_type and any(
            self._is_supported_by_all(name) for name, _ in protocols
        )

    def _is_supported_by_all(self, protocol: str) -> bool:
        return self._supporters[protocol] == len(self.members)

    def choose_protocol(self) -> str:
        """Choose the protocol for the next generation.

        Each member votes for the first protocol of its list that all members support. With equal
        votes, the protocol with the first vote wins."""
        votes: Counter[str] = Counter()
        for member in self.members.values():
            choice = next(name for name, _ in member.protocols if self._is_supported_by_all(name))
            votes[choice] += 1
        return max(votes, key=votes.__getitem__)

    def subscribed_topics(self) -> set[str] | None:
        """Return the topics that members of this generation subscribe to, or None if that is not
        known."""
        if not self.members:
            return set()
        if self.protocol_type != PROTOCOL_TYPE or self.protocol is None:
            return None
        topics: set[str] = set()
        for member in self.members.values():
            try:
                topics.update(subscribed_topics(member.metadata(self.protocol)))
            except RemoteProtocolError:
                return None
        return topics

    def offset_expiry_rule(self) -> OffsetExpiryRule | None:
        """Return which offsets may expire now, and from when their retention time counts (KIP-211).

        In a stable group, these are the offsets of topics that no member subscribes to. In an empty
        group, the time counts from when the last member left, or from the commit if it never had
        members. During a rebalance, no offsets expire."""
        subscribed = self.subscribed_topics() if self.is_empty or self.is_stable else None
        if subscribed is None:
            return None
        is_left = self.is_empty and bool(self.protocol_type)
        return OffsetExpiryRule(subscribed, self.state_since_ms if is_left else -1)
