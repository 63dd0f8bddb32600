"""The share groups of a simulation: their settings, their members and their administrator."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from random import Random
from typing import Any, Final

from kcluster.basics.partitions import SHARE_STATE_TOPIC, TopicPartition
from kcluster.config.dead_letters import ENABLED
from kcluster.config.groups import DEAD_LETTER_COPY, DEAD_LETTER_TOPIC
from kcluster.core.metadata.image import GROUP_RESOURCE
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import alter_config, create_topic
from kcluster.sim.clients.group_members import find_coordinator
from kcluster.sim.clients.share_members import ShareGroupPlan, ShareMember
from kcluster.sim.clients.sim_client import ClientFactory, SimClient, SimRequest, Sleep, Step, Task
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.sim.state_checks.dead_letters import LETTERS
from kcluster.sim.state_checks.rare_states import RareStateCounter
from kcluster.sim.state_checks.share_observer import (
    STATE_PARTITIONS,
    ObservedShareClient,
    ShareGroupObserver,
)
from kcluster.wire.messages import alter_share_group_offsets as alter
from kcluster.wire.messages import delete_share_group_offsets as delete
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest

SHARE_SETTINGS: Final = {
    "group.share.session.timeout.ms": "1500",
    "group.share.heartbeat.interval.ms": "300",
    "share.coordinator.state.topic.num.partitions": str(STATE_PARTITIONS),
    "offsets.retention.check.interval.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
}
"""Sessions expire, and the state topic is cleaned up, soon enough for a simulation."""
LIMITS: Final = {
    "group.share.record.lock.duration.ms": [300, 1_000, 4_000],
    "group.share.delivery.count.limit": [2, 3, 5],
    "group.share.partition.max.record.locks": [8, 30, 2_000],
}
"""The values that a seed may have. Some are lower than users may configure."""
PLAIN_GROUPS: Final = 2
"""The number of groups without a dead-letter topic. All further groups have one."""
EMPTY_WITHIN_MS: Final = 3_000
"""How long the administrator retries a change. That is enough for the sessions of all members to
expire."""


class ShareGroupWorkload:
    """The share groups of a simulation. Each reads all topics that have producers."""

    def __init__(self, count: int, choice: Random) -> None:
        lock_ms, deliveries, locks = (choice.choice(values) for values in LIMITS.values())
        self._limits = lock_ms, deliveries, locks
        self.plans = [
            ShareGroupPlan.draw_random(
                f"shares-{number}", choice, self._limits, number >= PLAIN_GROUPS
            )
            for number in range(count)
        ]
        self._members: list[ShareMember] = []
        self._observer: ShareGroupObserver

    def broker_settings(self, min_isr: str) -> dict[str, str]:
        """Return the broker settings for share groups, or none without such groups, because the
        settings would only change how the other load runs."""
        if not self.plans:
            return {}
        limits = dict(zip(LIMITS, map(str, self._limits), strict=True))
        return SHARE_SETTINGS | limits | {"share.coordinator.state.topic.min.isr": min_isr}

    def configure_groups(self, client: SimClient, observer: ClusterObserver) -> Task:
        """Set the configs of the share groups, and create the dead-letter topic if a group needs
        it. Metadata is applied in order, so a broker that knows a topic created after this call
        also has the configs."""
        for plan in self.plans:
            reset = "earliest" if plan.group_settings.is_earliest else "latest"
            level = (
                "read_committed" if plan.group_settings.is_read_committed else "read_uncommitted"
            )
            for name, value in ("share.auto.offset.reset", reset), ("share.isolation.level", level):
                yield from alter_config(client, plan.group, name, value, GROUP_RESOURCE)
        for plan in self.plans[PLAIN_GROUPS:]:
            for name, value in (DEAD_LETTER_TOPIC, LETTERS.topic), (DEAD_LETTER_COPY, "true"):
                yield from alter_config(client, plan.group, name, value, GROUP_RESOURCE)
        if self.plans[PLAIN_GROUPS:]:
            observer.keyed_topics.add(LETTERS.topic)  # The checks then keep its records.
            configs = {ENABLED: "true", "cleanup.policy": "delete"}
            configs |= {"retention.ms": "-1", "retention.bytes": "-1"}
            yield from create_topic(client, LETTERS.topic, 1, 3, configs=configs)

    def start_members(
        self,
        observer: ClusterObserver,
        rare: RareStateCounter,
        topics: list[str],
        partitions: Callable[[], list[TopicPartition]],
        make_client: ClientFactory,
    ) -> list[SimClient]:
        """Start the members one after another. Returns their clients. The administrators have
        clients of `make_client`, and change the offsets of `partitions`."""
        settings_by_group = {plan.group: plan.group_settings for plan in self.plans}
        self._observer = ShareGroupObserver(observer, settings_by_group, topics, rare.reached)
        for plan in self.plans:
            members = []
            for number in range(plan.members):
                client = ObservedShareClient(
                    observer.cluster, f"{plan.group}/{number}", ClientHistory()
                )
                client.observer = self._observer
                members.append(ShareMember(client, plan, topics))
                client.run_task(members[-1].lifecycle_loop(number * client.random.randint(0, 2000)))
            self._members += members
            if plan.is_administered:
                admin = make_client(f"{plan.group}/admin")
                admin.run_task(self._offset_reset_loop(admin, members, partitions))
        admin = make_client("share state topic")
        admin.run_task(alter_config(admin, SHARE_STATE_TOPIC, "segment.ms", "2000"))
        return [member.client for member in self._members]

    def stop_member_faults(self) -> None:
        for member in self._members:
            member.is_settled = True

    def why_not_finished(self, partitions: Sequence[TopicPartition]) -> str:
        """Why the groups have not finished yet; empty when they have."""
        if not self.plans:
            return ""
        for plan in self.plans:
            for tp in partitions:
                if unfinished := self._observer.share_partition_state(
                    plan.group, tp
                ).describe_unfinished():
                    return f"SHR-4, SHR-11: {unfinished}"
        for state in self._observer.share_partition_states():
            if state.current_lifetime is not None and self._observer.is_topic_deleted(state):
                return f"SHR-12: {state.key.group} has a state of the deleted {state.log.tp}"
        return ""

    # --- the administrator ----------------------------------------------------------------

    def _offset_reset_loop(
        self,
        client: SimClient,
        members: list[ShareMember],
        partitions: Callable[[], list[TopicPartition]],
    ) -> Task:
        """Repeatedly stop the members, reset or delete offsets or the group, and restart the
        members."""
        group = members[0].plan.group
        while True:
            yield Sleep(client.random.randint(500, 5000))
            if client.is_stopped:
                return
            for member in members:
                member.suspend_membership()
            until_ms = client.cluster.now_ms + EMPTY_WITHIN_MS
            while client.cluster.now_ms < until_ms:
                if (yield from self._reset_or_delete_offsets(client, group, partitions())):
                    break
                yield Sleep(200)
            for member in members:
                member.resume_membership()

    def _reset_or_delete_offsets(
        self, client: SimClient, group: str, partitions: list[TopicPartition]
    ) -> Generator[Step, Any, bool]:
        """Send one randomly chosen admin request that resets a start offset of the share group,
        deletes its offsets, or deletes the group. Returns whether it has succeeded."""
        coordinator = yield from find_coordinator(client, group)
        if coordinator is None:
            return False
        choice = client.random
        observer = self._observer
        tp = choice.choice(partitions)
        action = choice.choice(["reset", "reset", "offsets", "group"])
        requested_at = next(observer.moments)
        start = None
        if action == "reset":
            states = [observer.share_partition_state(group, tp)]
            start = choice.randint(-1, states[0].log.committed_end)
            states[0].resets.add(start)
            part = alter.AlterShareGroupOffsetsRequestPartition(tp.partition, start)
            topic = alter.AlterShareGroupOffsetsRequestTopic(tp.topic, [part])
            sim_request = SimRequest(
                coordinator, alter.AlterShareGroupOffsetsRequest(group, [topic]), 0
            )
        else:
            states = [
                observer.share_partition_state(group, other)
                for other in partitions
                if other.topic == tp.topic
            ]
            request_topic = delete.DeleteShareGroupOffsetsRequestTopic(tp.topic)
            sim_request = SimRequest(
                coordinator, delete.DeleteShareGroupOffsetsRequest(group, [request_topic]), 0
            )
            if action == "group":
                sim_request = SimRequest(coordinator, DeleteGroupsRequest([group]), 2)
            observer.deleting.add((group, tp.topic if action == "offsets" else None))
        client.cluster.log_line(f"{client.name}: {sim_request.request}")
        response = yield sim_request
        if response is None or (action != "group" and response.error_code):
            return False
        [result] = response.results if action == "group" else response.responses
        if (result.partitions[0] if action == "reset" else result).error_code:
            return False
        for state in states:
            state.check_reset_is_committed(start, requested_at)
        observer.reached[
            "share offsets reset" if action == "reset" else "share offsets deleted"
        ] += 1
        return True
