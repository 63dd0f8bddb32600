"""The share sessions and share-partitions of this broker, and what share groups use of it."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import NO_EPOCH, TopicId
from kcluster.core.broker import replica_lookup
from kcluster.core.broker.shares import status
from kcluster.core.broker.shares.in_flight import InFlightRecords
from kcluster.core.broker.shares.partition import ShareContext, SharePartition
from kcluster.core.broker.shares.sessions import OPENS, MemberShareSession
from kcluster.core.broker.shares.state_topic import ShareStateTopic
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.share.settings import ShareSettings, settings_of
from kcluster.core.metadata.features import SHARE_VERSION
from kcluster.core.metadata.image import GROUP_RESOURCE, ClusterImage
from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.core.traces import ShareReleaseCause
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.bus.share_commands import Command, ShareCommandResult, ShareKey

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.inter_broker_client import InterBrokerClient
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.shares.dead_letters import DeadLetterWriter
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Turn
    from kcluster.wire.bus.monitoring import SharePartitionState

MEMBER_ID_MAX: Final = 36
"""The length of a UUID as text. Kafka refuses longer ids too."""

DEAD_LETTERS_LEVEL: Final = 2
"""The level of `share.version` from which groups have dead-letter topics (KIP-1191)."""

IDLE_MS: Final = 60_000
"""A session on ZeroMQ ends when it has had no request for this time and the lock duration."""


class SharePartitions:
    """Keeps the share sessions and share-partitions of this broker. It implements
    `core.coordinators.groups.share.table.ShareGroupHost`."""

    def __init__(
        self,
        state: BrokerState,
        pending_work: PendingWork,
        deadlines: Deadlines,
        locks: Deadlines,
        forwards: RequestForwarder,
        peers: PeerProcesses,
        bus_requests: InterBrokerClient,
    ) -> None:
        self.state = state
        self.states = ShareStateTopic(
            state=state,
            pending_work=pending_work,
            forwards=forwards,
            peers=peers,
            deadlines=deadlines,
            bus_requests=bus_requests,
        )
        self._ways = forwards, peers, bus_requests
        timeout_ms = state.settings.int("share.coordinator.write.timeout.ms")
        self.context = ShareContext(
            pending_work=pending_work,
            states=self.states,
            deadlines=deadlines,
            locks=locks,
            write_timeout_ms=timeout_ms,
            settings_of=self.settings_of,
            unused=self._drop_partition,
            has_dead_letters=self._uses_dead_letter_topic,
            write_letters=lambda letters: self._dead_letter_writer.enqueue(letters),  # noqa: PLW0108 - imports late
        )
        self.sessions: dict[tuple[str, str], MemberShareSession] = {}
        """By group id and member id."""
        self._session_partitions = 0
        """The number of partitions in all sessions."""
        self._partitions: dict[TopicIdPartition, dict[str, SharePartition]] = {}
        """By partition and group id."""
        self._settings: dict[str | None, ShareSettings] = {}
        """By group id.

        All groups without settings of their own share the settings under the key None."""

    # --- for the group coordinator --------------------------------------------------------

    @property
    def image(self) -> ClusterImage:
        return self.state.image

    def send_state_commands(
        self,
        turn: Turn,
        commands: Sequence[Command],
        done: Callable[[Turn, list[ShareCommandResult]], None],
    ) -> None:
        self.states.send_commands(turn, commands, done)

    def settings_of(self, group_id: str) -> ShareSettings:
        overrides = self.state.image.configs.get((GROUP_RESOURCE, group_id))
        name = group_id if overrides else None
        settings = self._settings.get(name)
        if settings is None:
            settings = self._settings[name] = settings_of(self.state.settings, overrides or {})
        return settings

    def on_settings_change(self) -> None:
        self._settings.clear()

    def check_enabled(self) -> None:
        """Raises ApiError when the feature `share.version` is turned off, as Kafka does."""
        if not self.state.features.get(SHARE_VERSION):
            text = f"Share groups are turned off: the feature {SHARE_VERSION} has the level 0."
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, text)

    # --- dead letters ---------------------------------------------------------------------

    def _uses_dead_letter_topic(self, group_id: str) -> bool:
        topic = self.settings_of(group_id).dead_letter_topic
        return bool(topic) and self.state.features.get(SHARE_VERSION, 0) >= DEAD_LETTERS_LEVEL

    @functools.cached_property
    def _dead_letter_writer(self) -> DeadLetterWriter:
        from kcluster.core.broker.shares.dead_letters import DeadLetterWriter  # noqa: PLC0415 - few groups have any

        return DeadLetterWriter(self.state, self.context, *self._ways)

    # --- sessions -------------------------------------------------------------------------

    def resolve_session(
        self,
        connection: Connection,
        group_id: str | None,
        member_id: str | None,
        epoch: int,
        turn: Turn,
    ) -> MemberShareSession:
        """The session that a request with this epoch opens or continues. Raises ApiError."""
        if not group_id or not member_id or len(member_id) > MEMBER_ID_MAX:
            text = f"A GroupId is needed, and a MemberId of 1 to {MEMBER_ID_MAX} characters."
            raise ApiError(ErrorCode.INVALID_REQUEST, text)
        session = self.sessions.get((group_id, member_id))
        if epoch == OPENS:
            session = session or self._new_session(group_id, member_id, connection)
            session.epoch = OPENS
            session.connection = connection.number
            session.is_tcp = connection.is_tcp
            session.replace_fetch(None)
            self.remove_partitions(session, list(session.partitions))
        elif session is None:
            raise ApiError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        else:
            session.advance_epoch(epoch)
        self._reset_idle_timer(session, turn)
        return session

    def _new_session(
        self, group_id: str, member_id: str, connection: Connection
    ) -> MemberShareSession:
        if len(self.sessions) >= self.state.settings.int("group.share.max.share.sessions"):
            raise ApiError(ErrorCode.SHARE_SESSION_LIMIT_REACHED)
        session = MemberShareSession(group_id, member_id, connection.client_id or "")
        self.sessions[group_id, member_id] = session
        return session

    def _reset_idle_timer(self, session: MemberShareSession, turn: Turn) -> None:
        if session.idle_timer is not None:
            self.context.locks.remove(session.idle_timer)
        if not session.is_tcp:
            session.idle_timer = DelayedCall(
                lambda later_turn: self.close_session(session, later_turn)
            )
            wait_ms = self.settings_of(session.group_id).lock_duration_ms + IDLE_MS
            self.context.locks.add(turn, wait_ms, session.idle_timer)

    def add_partitions(
        self, session: MemberShareSession, parts: Iterable[TopicIdPartition], turn: Turn
    ) -> None:
        """Add partitions to a session. If there are too many, close it and raise ApiError."""
        before = len(session.partitions)
        for part in parts:
            session.partitions.setdefault(part)
        self._session_partitions += len(session.partitions) - before
        if self._session_partitions > LIMITS.share_session_partitions:
            self.close_session(session, turn)
            text = "The share sessions of this broker have too many partitions."
            raise ApiError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, text)

    def remove_partitions(
        self, session: MemberShareSession, parts: Iterable[TopicIdPartition]
    ) -> None:
        """Remove partitions from a share session. The member keeps the records that it has acquired
        from them."""
        for part in parts:
            if part in session.partitions:
                partition = session.partitions.pop(part)
                self._session_partitions -= 1
                if partition is not None:
                    partition.remove_reader(session)

    def close_session(self, session: MemberShareSession, turn: Turn) -> None:
        """End a session, and release the records of its member (SHR-9)."""
        del self.sessions[session.group_id, session.member_id]
        if session.idle_timer is not None:
            self.context.locks.remove(session.idle_timer)
        session.replace_fetch(None)
        for lock in list(session.locks):
            lock.give_back(lock, ShareReleaseCause.SESSION_ENDED, turn)
        self.remove_partitions(session, list(session.partitions))

    def on_disconnect(self, number: int, turn: Turn) -> None:
        for session in [other for other in self.sessions.values() if other.connection == number]:
            self.close_session(session, turn)

    # --- share-partitions -----------------------------------------------------------------

    def all_partitions(self) -> Iterator[SharePartition]:
        for by_group in self._partitions.values():
            yield from by_group.values()

    def find_partition(self, group_id: str, part: TopicIdPartition) -> SharePartition | None:
        by_group = self._partitions.get(part)
        return by_group.get(group_id) if by_group is not None else None

    def require_leader(self, part: TopicIdPartition, may_read: Callable[[str], bool]) -> Replica:
        """The replica of a partition. Raises ApiError unless this broker leads it, and `may_read`
        allows the client to read its topic."""
        topic_id, index = part
        name = self.state.image.topic_names.get(topic_id)
        if name is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        if not may_read(name):
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        replica, _ = replica_lookup.require_leader(self.state, name, index, NO_EPOCH)
        if replica.topic_id != topic_id:
            # The replica belongs to a deleted topic with the same name.
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return replica

    def attach_partition(
        self, session: MemberShareSession, part: TopicIdPartition, replica: Replica
    ) -> SharePartition:
        """Return the share-partition that a session reads, creating it and adding the session as a
        reader if needed. Raise ApiError if it has a newer leader."""
        partition = self.find_partition(session.group_id, part)
        if partition is None:
            partition = SharePartition(self.context, ShareKey(session.group_id, *part), replica)
            self._partitions.setdefault(part, {})[session.group_id] = partition
        if session not in partition.readers:
            session.partitions[part] = partition
            partition.add_reader(session)
        if partition.is_closed:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return partition

    def _drop_partition(self, partition: SharePartition) -> None:
        group_id, topic_id, index = partition.key
        part = topic_id, index
        if self.find_partition(group_id, part) is partition:
            del self._partitions[part][group_id]
            if not self._partitions[part]:
                del self._partitions[part]

    def on_role_change(self, replica: Replica, turn: Turn) -> None:
        self.states.on_role_change(replica, turn)
        by_group = self._partitions.get((TopicId(replica.topic_id), replica.tp.partition), {})
        for partition in list(by_group.values()):
            if partition.leader is not replica.leader:
                self._drop_partition(partition)
                partition.close(turn)

    def describe(self, group_id: str | None, turn: Turn) -> list[SharePartitionState]:
        """The share-partitions of one group, or of all, that this broker leads or has stored."""
        names = self.image.topic_names

        def matches_group_filter(key: ShareKey) -> bool:
            return group_id in (None, key.group) and key.topic_id in names

        flights = [
            (partition.key, partition.flight, True)
            for partition in self.all_partitions()
            if partition.flight is not None and matches_group_filter(partition.key)
        ]
        flights += [
            (key, InFlightRecords(stored.start_offset, stored.state_batches), False)
            for shard in self.states.shards.values()
            for key, stored in shard.states.items()
            if matches_group_filter(key)
        ]
        return status.describe_share_partitions(flights, names, self.settings_of, turn)
