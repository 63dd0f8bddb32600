"""Simulated members of the consumer protocol (KIP-848).

They extend `group_members`, which has members of the classic protocol. Their heartbeats are
recorded in the history of partition owners.
"""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.classic_membership import CONSUMER, MembershipSettings
from kcluster.client_core.consumer_membership import JOINS
from kcluster.client_core.exchange import OutgoingRequest
from kcluster.client_core.group_consumer import GroupConsumerCore, PartitionsAssigned
from kcluster.errors import ErrorCode
from kcluster.sim.clients.application import OnResponse
from kcluster.sim.clients.consumer_group_plan import ConsumerGroupPlan
from kcluster.sim.clients.group_members import ClassicGroupPlan, CoordinatorTracker, SimGroupMember
from kcluster.sim.clients.sim_client import SimClient
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import consumer_group_heartbeat as h


class ConsumerGroupMember(SimGroupMember):
    def __init__(
        self,
        client: SimClient,
        plan: ConsumerGroupPlan,
        topics: list[str],
        coordinators: CoordinatorTracker,
        instance_id: str | None,
    ) -> None:
        classic_plan = ClassicGroupPlan(
            plan.group, plan.members, plan.classic_assignor, plan.restless * 5
        )
        super().__init__(client, classic_plan, topics, coordinators)
        self._assignor = plan.assignor
        self._pattern = "|".join(topics) if plan.has_pattern else None
        self._instance_id = instance_id
        self._assigned_between: dict[tuple[bytes, int], tuple[int, int]] = {}
        """By topic id and partition: when the last heartbeat that assigned it was sent, and
        when its response arrived.
        """

    def _membership_settings(self) -> MembershipSettings:
        return MembershipSettings(
            session_ms=self._random.choice([1_500, 3_000]),
            rebalance_ms=4_000,
            leave_ms=2_000,
            protocol=CONSUMER,
            server_assignor=self._assignor,
            instance_id=self._instance_id,
        )

    def _record_unexpected_errors(self, core: GroupConsumerCore) -> None:
        problem = core.fatal_error
        if problem is None or problem.code != ErrorCode.UNRELEASED_INSTANCE_ID:
            # A static member cannot come back before the session of its killed process has expired.
            super()._record_unexpected_errors(core)

    def _on_request_sent(self, outgoing: OutgoingRequest) -> OnResponse:
        request = outgoing.request
        if (
            self._pattern
            and isinstance(request, h.ConsumerGroupHeartbeatRequest)
            and request.subscribed_topic_names is not None
        ):
            # Other clients can subscribe with a regular expression.
            request.subscribed_topic_names = None
            request.subscribed_topic_regex = self._pattern
        return super()._on_request_sent(outgoing)

    @property
    def _member_id(self) -> str:
        assert self.core is not None
        return self.core.membership.member_id

    def _record_assignment(self, event: PartitionsAssigned) -> None:
        assert self.core is not None
        history = self._history
        generation = event.generation
        member = self._member_id
        self.client.cluster.log_line(f"{member} epoch {generation}: {list(event.partitions)}")
        # A restarted static member keeps its epoch, so it counts as the same member.
        member_name = self._instance_id or member
        topics = self.core.exchange.topics
        for tp in event.partitions:
            requested_at, responded = self._assigned_between[
                topics[tp.topic].topic_id, tp.partition
            ]
            history.record_assignment(self.plan.group, generation, member_name, [tp], requested_at)
            history.ownership.record_assignment(
                self._group_partition(tp), member, requested_at, responded
            )

    def _record_revocation(self, partitions: Sequence[TopicPartition]) -> None:
        for tp in partitions:
            self._history.ownership.record_revocation(self._group_partition(tp), self._member_id)

    def _record_response(
        self, request: Message, response: Message | None, requested_at: int, is_old: bool
    ) -> None:
        if not isinstance(response, h.ConsumerGroupHeartbeatResponse):
            super()._record_response(request, response, requested_at, is_old)
        elif not response.error_code and self.core is not None:
            assert isinstance(request, h.ConsumerGroupHeartbeatRequest)
            responded = self._history.next_logical_time()
            if request.member_epoch > JOINS and not is_old:
                # A heartbeat without partitions means that the member still owns the same
                # partitions.
                for owned in map(self._group_partition, sorted(self.core.membership.owned)):
                    self._history.ownership.record_heartbeat_claim(
                        owned, self._member_id, requested_at, responded
                    )
            if response.assignment:
                for assigned in response.assignment.topic_partitions:
                    for index in assigned.partitions:
                        self._assigned_between[assigned.topic_id, index] = requested_at, responded
