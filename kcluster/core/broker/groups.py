"""The groups that this broker coordinates. It leads their partitions of `__consumer_offsets`.

Each request reaches the shard of its group by `serve_group`. The code of groups is imported when
the broker first needs it, since many brokers never do. Sessions have their own deadlines, so that
thousands of group members do not count towards the limit of waiting requests.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import TYPE_CHECKING

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.config.groups import RACK_TAGS
from kcluster.config.releases import (
    ACCEPTS_EARLIER_EPOCHS,
    REFUSES_CLASSIC_MEMBERS,
    first_group_epoch,
    is_before,
)
from kcluster.config.values import split_list
from kcluster.core.broker.coordinator_topic import CoordinatorTopic
from kcluster.core.coordinators.groups.decision_queue import DecisionQueue
from kcluster.core.coordinators.groups.sessions import SessionDeadlines, SessionExpiryDue
from kcluster.core.event_rate_limit import EventRateLimit
from kcluster.core.metadata.image import GROUP_RESOURCE
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.messages.create_topics import CreatableTopic

if TYPE_CHECKING:
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.groups.settings import GroupSettings, StreamsSettings
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.coordinators.groups.share import table as share_table
    from kcluster.core.coordinators.groups.share.group import ShareGroup
    from kcluster.core.coordinators.groups.table import AnyGroup
    from kcluster.core.coordinators.shard import ShardLog


type Respond[R] = Callable[[Turn, R], None]
"""Takes a result, in the turn in which it is known."""


class GroupCoordinator(CoordinatorTopic["GroupShard"]):
    def __init__(
        self,
        state: BrokerState,
        pending_work: PendingWork,
        forwards: RequestForwarder,
        random: Random,
        shares: Callable[[], share_table.ShareGroupHost],
    ) -> None:
        """Create the group coordinator of a broker. `shares` is called when the first share group
        is needed."""
        super().__init__(state, pending_work, forwards, OFFSETS_TOPIC)
        self._random = random
        self._shares = shares
        self.sessions = SessionDeadlines()
        self._decisions = DecisionQueue()
        self.streams_warnings = EventRateLimit()
        self._topic_names: set[str] = set()
        """All topics at the last change. A different set means that patterns of subscriptions may
        match other topics."""

    def _new_shard(self, log: ShardLog) -> GroupShard:
        from kcluster.core.coordinators.groups.shard import GroupShard  # noqa: PLC0415 - see above

        settings = self._group_settings()
        return GroupShard(
            log=log,
            deadlines=self.sessions,
            random=self._random,
            settings=settings,
            image=lambda: self._state.image,
            broker=self._shares,
            decisions=self._decisions,
        )

    def topic_definition(self) -> CreatableTopic:
        settings = self._state.settings
        return self._define_topic(
            settings.int("offsets.topic.num.partitions"),
            settings.int("offsets.topic.replication.factor"),
            segment_bytes=settings.get_str("offsets.topic.segment.bytes"),
        )

    def all_groups(self) -> Iterator[AnyGroup | ShareGroup]:
        """Yield all groups that this broker coordinates. Raises ApiError with
        COORDINATOR_LOAD_IN_PROGRESS while a shard is being loaded, because the list would be
        incomplete."""
        for _, shard in sorted(self.shards.items()):
            shard.check_active()
            for _, group in sorted(shard.groups.items()):
                if not group.is_unused:
                    yield group
            if shard.shares is not None:
                yield from (group for _, group in sorted(shard.shares.groups.items()))

    # --- requests -------------------------------------------------------------------------

    def serve_group(
        self,
        turn: Turn,
        id: str,
        handler: Callable[[Turn, GroupShard], None],
        refuse: Respond[ErrorCode],
        *,
        needs_id: bool = False,
        is_costly: bool = False,
    ) -> None:
        """Call `handler` with the shard of a group, or `refuse` as `run_on_shard` does.

        With `needs_id`, an empty group id is refused with INVALID_GROUP_ID. A request that
        `is_costly` waits in the `DecisionQueue` if this turn has reached its limit of work, or if
        other decisions are waiting."""

        def decide(later_turn: Turn) -> None:
            if self._state.may_serve:
                self.run_on_shard(later_turn, id, handler, refuse)
            else:
                # Another broker may coordinate the group by now (INV-19).
                refuse(later_turn, ErrorCode.NOT_COORDINATOR)

        def enqueue(later_turn: Turn, shard: GroupShard) -> None:
            if self._decisions.is_full:
                refuse(later_turn, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            else:
                self._decisions.run(later_turn, id, decide)

        if needs_id and not id:
            refuse(turn, ErrorCode.INVALID_GROUP_ID)
        else:
            # Requests enter the queue after the loading, because all that waited come at once.
            self.run_on_shard(turn, id, enqueue if is_costly else handler, refuse)

    def serve_each_group[W, R](
        self,
        turn: Turn,
        parts: Sequence[W],
        handler: Callable[[Turn, GroupShard, W, Respond[R]], None],
        refusal: Callable[[str, ErrorCode], R],
        respond: Respond[list[R]],
        *,
        id_of: Callable[[W], str] = str,
        needs_id: bool = False,
        is_costly: bool = False,
    ) -> None:
        """Serve a request that has a part for each of several groups.

        `handler(turn, shard, part, reply)` calls `reply` with the result of a part, now or later.
        The result of a refused part is `refusal(id, error)`; see `serve_group`. `respond` gets all
        results in the order of the parts. `id_of` returns the group id of a part; by default, the
        parts are the ids."""
        from kcluster.core.broker.combined_response import CombinedResponse  # noqa: PLC0415 - see above

        def serve_one_group(part: W, reply: Respond[R]) -> None:
            id = id_of(part)
            self.serve_group(
                turn,
                id,
                lambda later_turn, shard: handler(later_turn, shard, part, reply),
                lambda later_turn, error: reply(later_turn, refusal(id, error)),
                needs_id=needs_id,
                is_costly=is_costly,
            )

        combined = CombinedResponse(turn, len(parts), respond)
        for index, part in enumerate(parts):
            serve_one_group(part, combined.part_callback(index))

    # --- settings -------------------------------------------------------------------------

    def on_settings_change(self) -> None:
        """Pass the changed settings to all shards. They apply to each member from its next
        heartbeat on."""
        if self.shards:
            settings = self._group_settings()
            for shard in self.shards.values():
                shard.settings = settings

    def _group_settings(self) -> GroupSettings:
        from kcluster.core.coordinators.groups.settings import GroupSettings  # noqa: PLC0415 - see above

        number = self._state.settings.int
        text = self._state.settings.get_str
        release = self._state.settings.like_kafka
        migration_policy = text("group.consumer.migration.policy").lower()

        def bounded_setting(name: str, value: int | None = None) -> int:
            """A setting for groups of the consumer protocol, limited to the range that its
            `group.consumer.min` and `max` settings allow, as in Kafka's `GroupConfig.evaluate`."""
            requested_value = number(f"group.consumer.{name}") if value is None else value
            minimum, maximum = (number(f"group.consumer.{end}.{name}") for end in ("min", "max"))
            return max(minimum, min(requested_value, maximum))

        def group_overrides(name: str) -> dict[str, int]:
            """The value of the setting `name` for each group that overrides it, by group id."""
            return {
                group: bounded_setting(name, int(configs[f"consumer.{name}"]))
                for (resource, group), configs in self._state.image.configs.items()
                if resource == GROUP_RESOURCE and f"consumer.{name}" in configs
            }

        return GroupSettings(
            min_session_timeout_ms=number("group.min.session.timeout.ms"),
            max_session_timeout_ms=number("group.max.session.timeout.ms"),
            initial_rebalance_delay_ms=number("group.initial.rebalance.delay.ms"),
            max_size=number("group.max.size"),
            commit_timeout_ms=number("offsets.commit.timeout.ms"),
            retention_ms=number("offsets.retention.minutes") * 60_000,
            restored_ms=self._state.image.restored_ms,
            streams_of=self._streams_settings,
            consumer_session_timeout_ms=bounded_setting("session.timeout.ms"),
            consumer_heartbeat_interval_ms=bounded_setting("heartbeat.interval.ms"),
            consumer_max_size=number("group.consumer.max.size"),
            consumer_assignors=tuple(
                name.strip() for name in text("group.consumer.assignors").split(",")
            ),
            migration_policy=migration_policy,
            accepts_classic_members=(
                migration_policy != "disabled" or is_before(release, REFUSES_CLASSIC_MEMBERS)
            ),
            first_epoch=first_group_epoch(release),
            accepts_earlier_epochs=not is_before(release, ACCEPTS_EARLIER_EPOCHS),
            own_session_timeout_ms=group_overrides("session.timeout.ms"),
            own_heartbeat_interval_ms=group_overrides("heartbeat.interval.ms"),
        )

    def _streams_settings(self, group_id: str) -> StreamsSettings:
        from kcluster.core.coordinators.groups.settings import StreamsSettings  # noqa: PLC0415

        settings = self._state.settings
        overrides = self._state.image.configs.get((GROUP_RESOURCE, group_id), {})

        def streams_setting(name: str) -> int:
            return settings.group_int(f"streams.{name}", overrides)

        session_timeout_ms, heartbeat_interval_ms = settings.group_timeouts_ms("streams", overrides)
        return StreamsSettings(
            session_timeout_ms=session_timeout_ms,
            heartbeat_interval_ms=heartbeat_interval_ms,
            initial_rebalance_delay_ms=streams_setting("initial.rebalance.delay.ms"),
            standby_replicas=streams_setting("num.standby.replicas"),
            task_offset_interval_ms=streams_setting("task.offset.interval.ms"),
            acceptable_recovery_lag=streams_setting("acceptable.recovery.lag"),
            rack_tags=tuple(
                split_list(overrides.get(RACK_TAGS, settings.get_str(f"group.{RACK_TAGS}")))
            ),
            max_size=settings.int("group.streams.max.size"),
        )

    # --- time and topics ------------------------------------------------------------------

    def check_sessions(self, event: SessionExpiryDue, turn: Turn) -> None:
        self.sessions.expire_sessions(event, turn, may_serve=self._state.may_serve)

    def expire_offsets(self, turn: Turn) -> bool:
        """Delete some expired offsets and groups. Returns whether there may be more."""
        has_more = False
        for shard in self.shards.values():
            has_more |= shard.expire_offsets_and_groups(turn)
        return has_more

    def on_acls_change(self) -> None:
        """Have subscriptions by regular expression resolved again, because the changed ACLs may let
        them match other topics."""
        for shard in self.shards.values():
            shard.topics_changed(set())

    def on_topics_change(self, topics: set[str]) -> None:
        if not self.shards:
            return
        names = self._state.image.topics.keys()
        are_others = names != self._topic_names
        if are_others:
            self._topic_names = set(names)
        for shard in self.shards.values():
            shard.topics_changed(topics, affects_patterns=are_others)

    def on_topics_deleted(self, topics: set[str], turn: Turn) -> None:
        for shard in self.shards.values():
            shard.topics_deleted(turn, topics)
