"""Simulated members of a consumer group, with the state machine that `kcluster consume -g` runs.

A member takes a few records at a time, and marks them as processed a little later. By chance it
leaves, joins again, is killed, or is paused for a while and then continues as if it still had
its partitions. After `stop_member_faults`, all members join and stay.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from kcluster.basics.partitions import NO_EPOCH, NO_LEADER, OFFSETS_TOPIC, TopicPartition
from kcluster.client_core.assignors import COOPERATIVE_STICKY, RANGE
from kcluster.client_core.classic_membership import MembershipSettings
from kcluster.client_core.consumer import ConsumerRecord, ConsumerSettings, OffsetSpec
from kcluster.client_core.exchange import OutgoingRequest, broker_of_connection
from kcluster.client_core.group_consumer import GroupConsumerCore, PartitionsAssigned
from kcluster.config import Settings
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.metadata.records import GroupHashScheme
from kcluster.core.traces import (
    BecameLeader,
    GroupDeleted,
    GroupRebalancing,
    MemberChanged,
    MemberChangeKind,
    Trace,
    Warned,
    WarningKind,
)
from kcluster.core.turn import EXCUSED_WAITS
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.groups import CommitAttempt, GroupMemberHistory
from kcluster.guarantee_checks.observations import require
from kcluster.guarantee_checks.ownership import GroupPartition
from kcluster.sim.clients.application import OnResponse, SimApplication
from kcluster.sim.clients.sim_client import (
    RETRY_BACKOFF_MS,
    ClientFactory,
    SimClient,
    SimRequest,
    Sleep,
    Step,
    Task,
)
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import SimProcess
from kcluster.sim.scheduler import MS
from kcluster.wire.codec.message import Message
from kcluster.wire.consumer_protocol import decode_assignment
from kcluster.wire.messages import find_coordinator as fc
from kcluster.wire.messages import offset_commit as oc
from kcluster.wire.messages import offset_fetch as of
from kcluster.wire.messages import sync_group as sg

GROUP_SETTINGS = {
    "group.min.session.timeout.ms": "1000",
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": "2000",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "300",
}
"""Very short sessions, so that some expire during a simulation."""


@dataclass(frozen=True, slots=True)
class ClassicGroupPlan:
    """The randomly chosen properties of one group of the classic protocol."""

    group: str
    members: int
    assignor: str
    restless: float
    """The chance that a member leaves, dies or is paused, each time that it may."""

    @staticmethod
    def draw_random(group: str, random: Random) -> ClassicGroupPlan:
        members = random.choice([1, 2, 3])
        assignor = random.choice([RANGE, COOPERATIVE_STICKY])
        return ClassicGroupPlan(group, members, assignor, restless=random.choice([0.1, 0.3, 0.6]))


class CoordinatorTracker:
    """Tracks which broker really is the coordinator of each group, which the simulated processes
    learn only later. With another `topic`, it tracks the coordinators of transactional ids."""

    def __init__(
        self,
        cluster: SimCluster,
        topic: str = OFFSETS_TOPIC,
        count_setting: str = "offsets.topic.num.partitions",
    ) -> None:
        """Track the leaders of the internal `topic`. `count_setting` is the name of the setting
        with the number of its partitions."""
        self._topic = topic
        self._partitions = Settings(cluster.settings).int(count_setting)
        self._leaders: dict[int, tuple[int, int]] = {}
        """The latest leader of each partition: (leader epoch, broker)."""
        self._processes = cluster.processes
        cluster.listeners.append(self._on_trace)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        if isinstance(trace, BecameLeader) and trace.topic == self._topic:
            latest = self._leaders.get(trace.partition, (NO_EPOCH, NO_LEADER))
            self._leaders[trace.partition] = max(latest, (trace.leader_epoch, process.id))

    def is_deposed(self, broker_id: int, group: str) -> bool:
        """Return whether `broker_id` is no longer the group's coordinator, because another broker
        has taken over.

        As in Kafka, a previous coordinator that does not know this yet still returns the offsets
        that it knows. It can commit none. A member that starts there reads some records again.
        """
        partition = partition_of(group, self._partitions, GroupHashScheme.ABSOLUTE_HASH)
        latest = self._leaders.get(partition)
        return latest is not None and latest[1] != broker_id

    def broker_knows_coordinator(self, broker_id: int, group: str) -> bool:
        """Whether a broker has learned who the group's coordinator is.

        Otherwise it may ask the previous coordinator."""
        partition = partition_of(group, self._partitions, GroupHashScheme.ABSOLUTE_HASH)
        process = self._processes[broker_id]
        if not process.is_alive:
            return False
        state = process.image.partition(TopicPartition(self._topic, partition))
        epoch, _ = self._leaders.get(partition, (NO_EPOCH, NO_LEADER))
        return state is not None and state.leader_epoch >= epoch


class SessionExpiryChecker:
    """Checks that a group coordinator which was paused removes no member too early. It received no
    heartbeats in that time, so it must wait for at least the shortest session timeout. That
    ends after `EXCUSED_WAITS` stalls, because a member that has gone must expire in the end."""

    LEAST_MS = int(GROUP_SETTINGS["group.min.session.timeout.ms"])

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._resumed_ms: dict[int, int] = {}
        """When each broker continued after a pause."""
        self._stalls: Counter[int] = Counter()
        self._follows_expiry = False
        """Whether the last trace was of an expired session. Its rebalance is traced next."""
        cluster.listeners.append(self._on_trace)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        now_ms = self._cluster.now_ms
        if isinstance(trace, Warned) and trace.kind == WarningKind.PROCESS_STOOD_STILL:
            self._resumed_ms[process.id] = now_ms
            self._stalls[process.id] += 1
        elif isinstance(trace, GroupRebalancing) and self._follows_expiry:
            listened_ms = now_ms - self._resumed_ms.get(process.id, now_ms - self.LEAST_MS)
            require(
                listened_ms >= self.LEAST_MS or self._stalls[process.id] > EXCUSED_WAITS,
                "unheard-member",
                "a coordinator that was stalled waits for heartbeats",
                f"broker {process.id} removed a member after {listened_ms} ms: {trace.cause}",
            )
        self._follows_expiry = (
            isinstance(trace, MemberChanged) and trace.change == MemberChangeKind.SESSION_EXPIRED
        )


class SimGroupMember(SimApplication[GroupConsumerCore]):
    """A process that is a member of a group. With each start it gets a new member id."""

    def __init__(
        self,
        client: SimClient,
        plan: ClassicGroupPlan,
        topics: list[str],
        coordinators: CoordinatorTracker,
    ) -> None:
        super().__init__(client)
        self.plan = plan
        self._coordinators = coordinators
        self.topics = topics
        self.is_settled = False
        self._taken: list[ConsumerRecord] = []
        self._assignments: dict[TopicPartition, int] = {}
        self._serial = 0
        self._starts = 0

    @property
    def _history(self) -> GroupMemberHistory:
        return self.client.history.groups

    def start(self) -> None:
        self.client.run_task(self.lifecycle_loop())

    def lifecycle_loop(self) -> Task:
        client = self.client
        chance = self._random
        while not client.is_stopped:
            core = self.core
            if core is None:
                self._join_group()
            elif core.is_out_of_group:
                self._record_unexpected_errors(core)
                self.core = None
            elif not self.is_settled and chance.random() < self.plan.restless:
                match chance.choice(["leave", "die", "stand still"]):
                    case "leave":
                        core.leave(client.cluster.now_ms)
                        self._run_pending_work()
                    case "die":
                        self.die()
                    case _:
                        self._pause()
                        yield Sleep(chance.choice([300, 5_000]))
                        self._resume()
            yield Sleep(chance.randint(100, 2500))
        if self.core is not None and not self.core.is_out_of_group:
            self.core.leave(client.cluster.now_ms)
            self._run_pending_work()

    def _join_group(self) -> None:
        self._starts += 1
        self.core = GroupConsumerCore(
            self._new_request_exchange(),
            self.plan.group,
            self.topics,
            OffsetSpec(),
            membership=self._membership_settings(),
            consumer=ConsumerSettings(max_wait_ms=200, isolation_level="read_uncommitted"),
            commit_ms=self._random.choice([50, 500]),
            member_id=f"{self.client.name}/{self._starts}",
        )
        self.core.join(self.client.cluster.now_ms)
        self._run_pending_work()

    def _membership_settings(self) -> MembershipSettings:
        return MembershipSettings(
            session_ms=self._random.choice([1_500, 3_000]),
            rebalance_ms=4_000,
            heartbeat_ms=300,
            recount_ms=2_000,
            leave_ms=2_000,
            assignor=self.plan.assignor,
        )

    def die(self) -> None:
        assert self.core is not None
        self._record_revocation(sorted(self.core.membership.owned))
        self._taken.clear()
        super().die()

    def _resume(self) -> None:
        """Resume after a pause: finish the records first, and then handle the missed responses."""
        assert self.core is not None
        self.core.mark_processed(self._taken)
        self._taken.clear()
        super()._resume()

    def _record_unexpected_errors(self, core: GroupConsumerCore) -> None:
        if core.fatal_error is not None:
            self.client.unexpected_errors.append(f"{self.client.name} is out: {core.fatal_error}")
        for tp, error in core.consumer.problems:
            self.client.unexpected_errors.append(f"{self.client.name} cannot read {tp}: {error}")

    def _handle_core_output(self, core: GroupConsumerCore) -> None:
        for event in core.events:
            if isinstance(event, PartitionsAssigned):
                self._serial += 1
                self._assignments.update(dict.fromkeys(event.partitions, self._serial))
                self._record_assignment(event)
            else:
                self._record_revocation(event.partitions)
        core.events.clear()
        if self._taken and self._random.random() < 0.7:
            core.mark_processed(self._taken)
            self._taken.clear()
        core.reset_poll_timer(self.client.cluster.now_ms)
        records = core.take_records(self._random.randint(1, 20))
        self._taken += records
        by_partition: dict[TopicPartition, list[tuple[int, bytes]]] = {}
        for consumed in records:
            record = consumed.record
            self._history.record_delivery(self._group_partition(consumed.tp), record.offset)
            if record.value is not None:
                entry = record.offset, bytes(record.value)
                by_partition.setdefault(consumed.tp, []).append(entry)
        for tp, entries in by_partition.items():
            # Within one assignment, each record comes once. So each assignment counts as its own
            # consumer.
            reader_name = f"{self.client.name}/{self._starts}/{self._assignments[tp]}"
            self.client.history.record_poll(reader_name, tp, entries)
        if self._taken or core.consumer.has_records:
            self._schedule_tick(self._now_ms + self._random.randint(1, 30))

    # --- the history ------------------------------------------------------------------------

    def _on_request_sent(self, outgoing: OutgoingRequest) -> OnResponse:
        request = outgoing.request
        requested_at = self._history.next_logical_time()
        commits = self._record_commit_attempts(request)

        def on_response(response: Message | None, is_old: bool) -> Message | None:
            if isinstance(response, oc.OffsetCommitResponse):
                record_commit_results(self._history, response, commits)
            self._record_response(request, response, requested_at, is_old)
            return response

        return on_response

    def _is_coordinator_deposed(self, outgoing: OutgoingRequest) -> bool:
        broker_id = broker_of_connection(outgoing.broker_id)
        return self._coordinators.is_deposed(broker_id, self.plan.group)

    def _record_assignment(self, event: PartitionsAssigned) -> None:
        """Record newly assigned partitions in the history. The classic protocol does nothing here,
        because `_record_response` records them from SyncGroup."""

    def _record_revocation(self, partitions: Sequence[TopicPartition]) -> None:
        """Record revoked partitions in the history. The classic protocol does nothing here, because
        none of its checks needs this."""

    def _group_partition(self, tp: TopicPartition) -> GroupPartition:
        return self.plan.group, tp

    def _record_commit_attempts(self, request: Message) -> dict[TopicPartition, CommitAttempt]:
        if not isinstance(request, oc.OffsetCommitRequest):
            return {}
        member = request.member_id
        generation = request.generation_id_or_member_epoch
        attempts = {}
        for topic in request.topics:
            for partition in topic.partitions:
                tp = TopicPartition(topic.name, partition.partition_index)
                key = self._group_partition(tp)
                offset = partition.committed_offset
                attempts[tp] = self._history.record_commit(key, member, generation, offset)
        return attempts

    def _record_response(
        self, request: Message, response: Message | None, requested_at: int, is_old: bool
    ) -> None:
        history = self._history
        if isinstance(response, sg.SyncGroupResponse) and not response.error_code:
            assert isinstance(request, sg.SyncGroupRequest)
            partitions = decode_assignment(response.assignment)
            generation = request.generation_id
            member = request.member_id
            self.client.log_line(f"generation {generation}: {partitions}")
            history.record_assignment(self.plan.group, generation, member, partitions, requested_at)
        elif isinstance(response, of.OffsetFetchResponse) and not is_old:
            record_fetched_offsets(
                history, self.plan.group, self.client.name, response, requested_at
            )


CERTAINLY_REFUSED = frozenset(
    {
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.GROUP_ID_NOT_FOUND,
    }
)
"""Errors after which an offset commit was certainly not accepted."""


def commit_request(
    group: str, tp: TopicPartition, commit: CommitAttempt, generation: int
) -> oc.OffsetCommitRequest:
    """Build the request for one commit, with this generation or member epoch."""
    partition = oc.OffsetCommitRequestPartition(tp.partition, commit.offset)
    topic = oc.OffsetCommitRequestTopic(name=tp.topic, partitions=[partition])
    return oc.OffsetCommitRequest(group, generation, commit.member, topics=[topic])


def record_commit_results(
    history: GroupMemberHistory,
    response: oc.OffsetCommitResponse,
    commits: Mapping[TopicPartition, CommitAttempt],
) -> None:
    for topic in response.topics:
        for partition in topic.partitions:
            commit = commits[TopicPartition(topic.name, partition.partition_index)]
            if partition.error_code == ErrorCode.NONE:
                commit.acknowledged = history.next_logical_time()
            elif partition.error_code in CERTAINLY_REFUSED:
                commit.is_refused = True


def record_fetched_offsets(
    history: GroupMemberHistory,
    group: str,
    client_name: str,
    response: of.OffsetFetchResponse,
    requested_at: int,
) -> None:
    for result in response.groups:
        if result.error_code:
            continue
        for topic in result.topics:
            for partition in topic.partitions:
                if partition.error_code == ErrorCode.NONE:
                    tp = TopicPartition(topic.name, partition.partition_index)
                    offset = partition.committed_offset
                    history.record_offset_fetch((group, tp), client_name, offset, requested_at)


def find_coordinator(client: SimClient, group: str) -> Generator[Step, Any, int | None]:
    """Ask any broker for the id of a group's coordinator. Returns None when that fails."""
    request = fc.FindCoordinatorRequest(coordinator_keys=[group])
    response = yield SimRequest(client.random_broker(), request, 4)
    is_failed = response is None or response.coordinators[0].error_code
    return None if is_failed else int(response.coordinators[0].node_id)


class GroupWorkload:
    """The consumer groups of a simulation. Each reads all topics."""

    def __init__(self, cluster: SimCluster, topics: dict[str, int]) -> None:
        self.topics = topics
        self.groups: list[str] = []
        self.members: list[SimGroupMember] = []
        self.coordinators = CoordinatorTracker(cluster)
        SessionExpiryChecker(cluster)
        self._cluster = cluster
        cluster.listeners.append(self._on_trace)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        if (
            isinstance(trace, GroupDeleted)
            and trace.group in self.groups
            # A previous coordinator cannot commit its deletion.
            and not self.coordinators.is_deposed(process.id, trace.group)
        ):
            self.members[0].client.history.groups.record_deletion(trace.group)

    def add_member(self, group: str, member: SimGroupMember, after_ms: int) -> None:
        if group not in self.groups:
            self.groups.append(group)
        self.members.append(member)
        self._cluster.scheduler.call_later(after_ms * MS, member.start)

    def start_classic_group(self, plan: ClassicGroupPlan, make_client: ClientFactory) -> None:
        """Start the first member at once, and the others one after another."""
        for number in range(plan.members):
            client = make_client(f"{plan.group}/{number}")
            member = SimGroupMember(client, plan, sorted(self.topics), self.coordinators)
            self.add_member(plan.group, member, number * client.random.randint(0, 3000))

    @property
    def have_all_groups_formed(self) -> bool:
        """Whether every group has completed a rebalance and assigned partitions."""
        history = [member.client.history.groups for member in self.members[:1]]
        begun = {group for groups in history for group, _, _ in groups.owners}
        return all(group in begun for group in self.groups)

    def stop_member_faults(self) -> None:
        for member in self.members:
            member.is_settled = True

    def why_not_committed(self, tp: TopicPartition, start_offset: int, end_offset: int) -> str:
        """Why a group has not committed the end of a partition yet; empty when all have. A
        partition whose records were all deleted needs no commit."""
        for group in self.groups:
            at = self.members[0].client.history.groups.last_known_commit((group, tp))
            if start_offset < end_offset and at < end_offset:
                return f"{group} has committed {at} of {tp}, which ends at {end_offset}"
        return ""

    def poll_committed_offsets(self, client: SimClient) -> Task:
        """Fetch the committed offsets of all groups again and again, and repeat old commits."""
        while not client.is_stopped:
            for group in self.groups:
                yield from self._fetch_offsets(client, group)
                yield from self._send_stale_commit(client, group)
            yield Sleep(client.random.randint(20, 300))

    def fetch_final_offsets(self, client: SimClient) -> Task:
        """Fetch the committed offsets at the end of the simulation, until there is a response."""
        for group in self.groups:
            while not (yield from self._fetch_offsets(client, group)):
                yield Sleep(RETRY_BACKOFF_MS)

    def _send_stale_commit(self, client: SimClient, group: str) -> Generator[Step, Any]:
        """Send an old offset commit again, although another member has committed in a later
        generation since then. The group coordinator has to refuse it."""
        history = client.history.groups
        old = []
        for group_partition, commits in sorted(history.commits.items()):
            acknowledged = [
                earlier_commit
                for earlier_commit in commits
                if earlier_commit.acknowledged is not None
            ]
            if group_partition[0] == group and acknowledged:
                newest = max(acknowledged, key=lambda earlier_commit: earlier_commit.generation)
                old += [
                    (group_partition[1], earlier_commit)
                    for earlier_commit in commits
                    if earlier_commit.generation < newest.generation
                    and earlier_commit.member != newest.member
                ]
        coordinator = yield from find_coordinator(client, group)
        if not old or coordinator is None:
            return
        tp, old_commit = client.random.choice(old)
        commit = history.record_commit(
            (group, tp), old_commit.member, old_commit.generation, old_commit.offset
        )
        request = commit_request(group, tp, commit, old_commit.generation)
        response = yield SimRequest(coordinator, request, 9)
        if response is not None:
            record_commit_results(history, response, {tp: commit})

    def _fetch_offsets(self, client: SimClient, group: str) -> Generator[Step, Any, bool]:
        """Fetch the committed offsets of a group. Returns whether that succeeded."""
        coordinator = yield from find_coordinator(client, group)
        if coordinator is None:
            return False
        history = client.history.groups
        requested_at = client.history.groups.next_logical_time()
        topics = [
            of.OffsetFetchRequestTopics(name=topic, partition_indexes=list(range(count)))
            for topic, count in sorted(self.topics.items())
        ]
        request_group = of.OffsetFetchRequestGroup(group_id=group, topics=topics)
        response = yield SimRequest(coordinator, of.OffsetFetchRequest(groups=[request_group]), 8)
        if response is None or response.groups[0].error_code:
            return False
        if not self.coordinators.is_deposed(coordinator, group):
            record_fetched_offsets(history, group, client.name, response, requested_at)
        return True
