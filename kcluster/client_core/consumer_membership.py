"""The state machine of a group member that uses the consumer protocol (KIP-848).

    OUT --join--> JOINING --member epoch--> STABLE --leave--> GIVING_UP --> LEAVING --> OUT
                   ^   ^                    |    ^                |
                   |   '- fenced, unknown --'    '----------------'
                   '----- next poll ------- AWAY

    OUT         is not in the group: before `join`, after `leave`, or after a permanent error
    JOINING     sends heartbeats with epoch 0, until the coordinator responds with another one
    STABLE      sends heartbeats, and takes the partitions that the coordinator assigns
    GIVING_UP   the owner commits offsets and stops reading: revoked partitions, or all of them when
                the member leaves
    LEAVING     sends a last heartbeat, which says that it leaves
    AWAY        has left the group, because its program has stopped polling, and joins again with
                the next poll

The only request is ConsumerGroupHeartbeat. The response has the member epoch and, if the assignment
has changed, all partitions of the member. The member first gives up the partitions that are no
longer assigned to it, then takes the new partitions, and reports what it owns with an immediate
heartbeat. The coordinator assigns a partition only after its previous owner has given it up, so new
partitions can be read at once.

Heartbeats continue while partitions are given up. A member that the coordinator has fenced or does
not know has lost its partitions, since other members may have them. It joins again. Joining fails
permanently if the group uses the classic protocol and may not be upgraded.

`generation` is the member epoch. It has the name that `ClassicMembership` and OffsetCommit use.

Sources: KIP-848, KIP-1082 (the member chooses its id).
"""

from __future__ import annotations

from typing import Final

from kcluster.basics.partitions import TopicId, TopicPartition, partitions_by_topic
from kcluster.client_core.coordinator_connection import NOT_YET, CoordinatorConnection
from kcluster.client_core.member import Member, MembershipSettings, MemberState, RebalanceListener
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)

HEARTBEAT_VERSION: Final = 1

JOINS: Final = 0
LEAVES: Final = -1
COMES_BACK: Final = -2
"""Special member epochs in a heartbeat: the member joins, leaves, or is a static member that leaves
for a while."""

HEARTBEAT_MS: Final = 1_000
"""Time between heartbeats until the coordinator has responded with its own interval."""

FENCED: Final = frozenset(
    {ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND}
)
"""Errors for a member that is no longer in the group. GROUP_ID_NOT_FOUND means that the group was
deleted, or has gone back to the classic protocol; Java's consumer does not join again then."""


class ConsumerMembership(Member):
    """A group member that uses the consumer protocol (KIP-848).

    `_enter_state` discards the responses to requests in flight, so this class calls it only when
    the member joins or leaves. During other changes of state, a heartbeat in flight still counts.
    """

    def __init__(
        self,
        coordinator: CoordinatorConnection,
        topics: list[str],
        listener: RebalanceListener,
        settings: MembershipSettings | None = None,
        member_id: str = "",
    ) -> None:
        """Create a member that has not joined yet. `member_id` is a unique id, which it keeps when
        it joins again."""
        super().__init__(coordinator, topics, listener, settings)
        self.member_id = member_id
        self.generation = JOINS
        self._assignment: Assignment | None = None
        """The last assignment of the coordinator; None once it has been carried out."""
        self._sends_all_fields = True
        """Whether the next heartbeat must have all fields, because the coordinator may not know
        them."""
        self._sends_owned = False
        """Whether the next heartbeat must have the owned partitions, because they have changed."""
        self._heartbeat_ms = HEARTBEAT_MS

    # --- called by the owner

    def subscribe(self, topics: list[str], now_ms: int) -> None:
        """Read these topics from now on. The next heartbeat tells the coordinator of a change."""
        if sorted(topics) != self.topics:
            self.topics = sorted(topics)
            self._sends_all_fields = True
            if self.state is MemberState.STABLE:
                self._at_ms = now_ms

    def leave_until_next_poll(self, now_ms: int) -> None:
        """Lose all partitions and leave the group until `rejoin_after_poll_timeout` is called. As
        in Java's client, the member does not wait for the response."""
        if self._leaves or self.state in (MemberState.OUT, MemberState.AWAY):
            return
        is_unknown = self.generation == JOINS and not self._is_asking
        self.generation = self._leave_epoch
        self.state = MemberState.LEAVING
        if self.coordinator.is_known and not is_unknown:
            self._send_heartbeat(now_ms)
        self._end_membership(MemberState.AWAY, now_ms)

    def on_commit_error(self, code: ErrorCode, now_ms: int) -> None:
        """Handle the error with which the coordinator refused a commit of the current epoch."""
        if code is ErrorCode.STALE_MEMBER_EPOCH:
            self._at_ms = now_ms  # The response to the next heartbeat has the new epoch.
        elif self.state in (MemberState.STABLE, MemberState.GIVING_UP):
            self._handle_heartbeat_error(code, None, now_ms)

    def send_due_requests(self, now_ms: int) -> None:
        self.check_for_process_pause(now_ms)
        if self.state is MemberState.OUT:
            return
        if self.coordinator.problem is not None:
            self._fail_permanently(self.coordinator.problem, now_ms)
            return
        if self.state is MemberState.LEAVING and now_ms >= self._leave_by_ms:
            self._finish_leaving(now_ms)
            return
        if self.state is MemberState.STABLE and self._assignment is not None:
            self._reconcile(now_ms)
        if self._is_asking or self._at_ms is None or now_ms < self._at_ms:
            return
        if not self.coordinator.is_known:
            self.coordinator.find_if_unknown(now_ms)
            return
        self._send_heartbeat(now_ms)

    def _max_process_pause_ms(self) -> int:
        # The coordinator does not say how long a session is. It is at least three heartbeats.
        return 2 * self._heartbeat_ms

    # --- state changes

    def _join(self, now_ms: int) -> None:
        self.generation = JOINS
        self._assignment = None
        self._sends_all_fields = True
        super()._join(now_ms)

    def _begin_revocation(self, partitions: list[TopicPartition], now_ms: int) -> None:
        self.state = MemberState.GIVING_UP
        self._revoke_partitions(partitions, now_ms)

    def _on_partitions_revoked(self, now_ms: int) -> None:
        if self._leaves:
            self._begin_to_leave(now_ms)
            return
        self.state = MemberState.STABLE
        self._sends_owned = True
        self._at_ms = now_ms
        self.send_due_requests(now_ms)

    @property
    def _leave_epoch(self) -> int:
        return LEAVES if self.settings.instance_id is None else COMES_BACK

    def _begin_to_leave(self, now_ms: int) -> None:
        if self.generation == JOINS and not self._is_asking:
            self._finish_leaving(now_ms)  # The coordinator does not know this member yet.
            return
        self.generation = self._leave_epoch
        self._enter_state(MemberState.LEAVING, now_ms)
        self.send_due_requests(now_ms)

    def _reconcile(self, now_ms: int) -> None:
        """Carry out the assignment: give up partitions that are not in it, then take new ones."""
        assert self._assignment is not None
        target_partitions, is_whole = self._resolve_topic_names(self._assignment)
        if not is_whole:
            # The other topics do not wait for the Metadata of this topic.
            self.exchange.refresh_metadata_soon(now_ms)
            if target_partitions == self.owned:
                return
        if removed := sorted(self.owned - target_partitions):
            self._begin_revocation(removed, now_ms)
            return
        if is_whole:
            self._assignment = None
        added = sorted(target_partitions - self.owned)
        self.owned |= target_partitions
        self._sends_owned = True
        self._at_ms = now_ms
        if added or (is_whole and not target_partitions):
            self._listener.on_assigned(added, now_ms)

    def _resolve_topic_names(self, assignment: Assignment) -> tuple[set[TopicPartition], bool]:
        """Return the assigned partitions of topics whose name is known, and whether all names are
        known."""
        by_id = {view.topic_id: name for name, view in self.exchange.topics.items()}
        partitions: set[TopicPartition] = set()
        for topic in assignment.topic_partitions:
            if (name := by_id.get(topic.topic_id)) is not None:
                partitions.update(TopicPartition(name, index) for index in topic.partitions)
        return partitions, all(topic.topic_id in by_id for topic in assignment.topic_partitions)

    def _finish_leaving(self, now_ms: int) -> None:
        self._end_membership(MemberState.OUT, now_ms)

    def _end_membership(self, state: MemberState, now_ms: int) -> None:
        self._enter_state(state, None)
        self.generation = JOINS
        self._assignment = None
        self._leaves = False
        self._lose_partitions(now_ms)

    # --- heartbeats

    def _send_heartbeat(self, now_ms: int) -> None:
        self._at_ms = now_ms + self._heartbeat_ms
        is_leaving = self.state is MemberState.LEAVING
        says_all = self._sends_all_fields and not is_leaving
        says_owned = says_all or (self._sends_owned and not is_leaving)
        self._sends_all_fields = self._sends_owned = False
        request = self._build_heartbeat(with_all_fields=says_all, with_owned_partitions=says_owned)
        timeout_ms = self.settings.leave_ms if is_leaving else None
        self._send_request(request, HEARTBEAT_VERSION, self._on_response, now_ms, timeout_ms)

    def _build_heartbeat(self, *, with_all_fields: bool, with_owned_partitions: bool) -> Message:
        settings = self.settings
        request = ConsumerGroupHeartbeatRequest(
            group_id=self.coordinator.key,
            member_id=self.member_id,
            member_epoch=self.generation,
            instance_id=settings.instance_id,
        )
        if with_all_fields:
            request.rebalance_timeout_ms = settings.rebalance_ms
            request.subscribed_topic_names = self.topics
            request.server_assignor = settings.server_assignor
        if with_owned_partitions:
            views = self.exchange.topics
            request.topic_partitions = [
                TopicPartitions(topic_id=TopicId(views[name].topic_id), partitions=indexes)
                for name, indexes in partitions_by_topic(self.owned).items()
            ]
        return request

    def _heartbeat_delay_ms(self) -> int:
        """The time from a response until the next heartbeat."""
        return self._heartbeat_ms

    def _on_response(self, response: ConsumerGroupHeartbeatResponse | None, now_ms: int) -> None:
        if response is None:
            # The coordinator is being looked up. Send it a heartbeat with all fields at once.
            self._sends_all_fields = True
            self._at_ms = now_ms
            return
        if code := ErrorCode(response.error_code):
            self._handle_heartbeat_error(code, response.error_message, now_ms)
            return
        if self.state is MemberState.LEAVING:
            self._finish_leaving(now_ms)
            return
        if response.member_id:
            self.member_id = response.member_id
        self.generation = response.member_epoch
        if response.heartbeat_interval_ms > 0:
            self._heartbeat_ms = response.heartbeat_interval_ms
        if self.pause_detector.is_sure and not (self._sends_owned or self._sends_all_fields):
            self._at_ms = now_ms + self._heartbeat_delay_ms()
        if response.assignment is not None:
            self._assignment = response.assignment
        if self.state is MemberState.JOINING:
            self.state = MemberState.STABLE
        self.send_due_requests(now_ms)

    def _handle_heartbeat_error(self, code: ErrorCode, message: str | None, now_ms: int) -> None:
        is_joining = self.generation == JOINS
        if code in FENCED and not (is_joining and code is ErrorCode.GROUP_ID_NOT_FOUND):
            self._lose_partitions(now_ms)
            if self._leaves:
                self._finish_leaving(now_ms)
            else:
                self._join(now_ms)
        elif code is ErrorCode.FENCED_INSTANCE_ID and self.state is MemberState.LEAVING:
            # Another member has the instance id, such as a killed one that this one was to replace.
            self._finish_leaving(now_ms)
        elif code in NOT_YET:
            self.coordinator.on_error(code, now_ms)
            self._sends_all_fields = True
            self._at_ms = now_ms + self.exchange.timeouts.backoff_ms
        else:
            why = message or code.name
            self._fail_permanently(ApiError(code, f"{self.coordinator.name}: {why}"), now_ms)
