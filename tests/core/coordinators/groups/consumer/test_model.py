"""Random events in a consumer group: each partition has only one owner at any time.

Members report truthfully which partitions they own, but may give up partitions late. Coordinators
fail over with all committed records. `MODEL_EXAMPLES` is the number of examples.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.shard import ShardPhase
from kcluster.wire.consumer_protocol import Subscription, decode_assignment, encode_subscription
from kcluster.wire.records.batches import Record
from tests.support.core.coordinators.fake_log import FakeShardLog
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
    Topics,
)
from tests.support.core.coordinators.groups.harness import (
    Beat,
    Fail,
    FailOver,
    Join,
    Joined,
    Ok,
    Sync,
    Synced,
    Wait,
)

NAMES = "abc"
CLASSIC = "xy"


def compacted(records: list[Record]) -> list[Record]:
    last = {record.key: at for at, record in enumerate(records)}
    return [record for at, record in enumerate(records) if last[record.key] == at]


def loaded_facts(records: list[Record]) -> Iterator[Any]:
    """The facts of the group that a coordinator loads from the log, at each stage of compaction."""
    half = len(records) // 2
    for kept_records in (
        records,
        compacted(records),
        [record for record in compacted(records) if record.value is not None],
        compacted(records[:half]) + records[half:],
    ):
        group = ConsumerStory(log=FakeShardLog(kept_records)).shard.find_consumer_group("g")
        assert group is not None
        yield group.stored_state


class ConsumerGroupModel(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.story = ConsumerStory({"orders": 3, "clicks": 2})
        self.kept: dict[str, set[tuple[str, int]]] = {}
        """The partitions that each member reads, until it learns that it must not."""
        self.lost: set[str] = set()
        """Members that may have been removed without knowing it. Others may have their
        partitions."""
        self.records: list[Record] = []
        self.reread: list[Any] = []
        """The facts of the groups that were loaded from `records`. Most steps write nothing."""

    def say(self, event: Any) -> Any:
        self.story >> event
        responses = self.story.forget_all()
        return responses[0] if responses else None

    def heard(self, name: str, answer: Any, *, is_slow: bool) -> None:
        if isinstance(answer, HeartbeatReply):
            if answer.owned is not None:
                assigned = {(topic, i) for topic, parts in answer.owned.items() for i in parts}
                kept_partitions = self.kept.setdefault(name, set())
                self.kept[name] = kept_partitions | assigned if is_slow else assigned
        else:
            # The member was fenced or refused, or is unknown. It gives up its partitions and
            # joins again.
            self.kept.pop(name, None)
            self.story.epochs.pop(name, None)

    def owned(self, name: str) -> dict[str, list[int]]:
        owned: dict[str, list[int]] = {}
        for topic, index in sorted(self.kept.get(name, ())):
            if topic in self.story.image.topics:
                owned.setdefault(topic, []).append(index)
        return owned

    @rule(
        name=st.sampled_from(NAMES),
        topics=st.none() | st.sampled_from([["orders"], ["orders", "clicks"], ["later"]]),
        pattern=st.none() | st.sampled_from(["", "o.*", ".*s"]),
        is_slow=st.booleans(),
    )
    def heart(
        self, name: str, topics: list[str] | None, pattern: str | None, is_slow: bool
    ) -> None:
        joins = not self.story.epochs.get(name)
        if joins:
            self.kept.pop(name, None)
        event = SendHeartbeat(name, topics, pattern, owned={} if joins else self.owned(name))
        self.heard(name, self.say(event), is_slow=is_slow)

    @rule(name=st.sampled_from(NAMES))
    def gives_up(self, name: str) -> None:
        """The member reads the partitions that it last received."""
        owned = self.story.owned.get(name, {})
        self.kept[name] = self.kept.get(name, set()) & {
            (topic, index) for topic, parts in owned.items() for index in parts
        }

    @rule(name=st.sampled_from(NAMES), is_static=st.booleans())
    def leave(self, name: str, is_static: bool) -> None:
        if self.story.epochs.get(name):
            self.say(SendHeartbeat(name, epoch=-1))
            self.kept.pop(name, None)
            self.story.epochs.pop(name, None)

    @rule(name=st.sampled_from(CLASSIC))
    def classic_joins(self, name: str) -> None:
        """A cooperative member keeps its partitions until SyncGroup says which of them it may
        keep."""
        owned = [TopicPartition(*part) for part in sorted(self.kept.get(name, ()))]
        metadata = encode_subscription(Subscription(["orders"], owned))
        response = self.say(Join(name, protocols=["cooperative-sticky"], metadata=metadata))
        if isinstance(response, Joined):
            if self.story.shard.find_consumer_group("g") is None:
                return
            synced = self.say(Sync(name))
            if isinstance(synced, Synced):
                self.kept[name] = {tuple(tp) for tp in decode_assignment(synced.assignment)}
        else:
            self.kept.pop(name, None)
            self.story.ids.pop(name, None)

    @rule(name=st.sampled_from(CLASSIC))
    def classic_beats(self, name: str) -> None:
        if self.story.shard.find_consumer_group("g") is None:
            self.kept.pop(name, None)
            return
        response = self.say(Beat(name))
        if not isinstance(response, Ok) and response.error.name != "REBALANCE_IN_PROGRESS":
            self.kept.pop(name, None)
            self.story.ids.pop(name, None)

    @rule(topics=st.sampled_from([{"orders": 3, "clicks": 2}, {"orders": 4, "later": 1}]))
    def topics(self, topics: dict[str, int]) -> None:
        if "clicks" not in topics or len(self.story.image.topics["orders"].partitions) == 4:
            topics = {"orders": 4, "later": 1}
        self.say(Topics(topics))
        for parts in self.kept.values():
            parts.difference_update({part for part in parts if part[0] not in topics})

    @rule(ms=st.sampled_from([1_000, 20_000, 70_000]))
    def wait(self, ms: int) -> None:
        self.say(Wait(ms))
        self.lose_who_is_out()

    @rule()
    def fail(self) -> None:
        if not self.story.log.failures:
            self.say(Fail())

    @rule()
    def fail_over(self) -> None:
        self.story.log.failures.clear()
        self.say(FailOver())
        assert self.story.shard.phase is ShardPhase.ACTIVE

    def lose_who_is_out(self) -> None:
        """Treat the member as if it had noticed. A member that stands still continues to read,
        and is fenced when it commits."""
        group = self.story.shard.find_consumer_group("g")
        members = group.members if group is not None else {}
        for name in list(self.kept):
            if self.story.ids.get(name) not in members:
                del self.kept[name]

    @invariant()
    def partitions_have_one_owner(self) -> None:
        self.lose_who_is_out()
        group = self.story.shard.find_consumer_group("g")
        if group is None:
            return
        self.story.check_owners()
        read: dict[tuple[str, int], str] = {}
        for name, parts in self.kept.items():
            for part in parts:
                assert part not in read, (part, name, read[part])
                read[part] = name

    @invariant()
    def the_log_holds_all_of_it(self) -> None:
        group = self.story.shard.find_consumer_group("g")
        if group is None:
            return
        records = self.story.log.records
        if records != self.records or not self.reread:
            self.records = list(records)
            self.reread = list(loaded_facts(records))
        for stored_state in self.reread:
            assert stored_state == group.stored_state

    def teardown(self) -> None:
        """When nothing more happens, the remaining members share all partitions."""
        self.story.log.failures.clear()
        for _ in range(12):
            for name in NAMES:
                self.gives_up(name)
                joins = not self.story.epochs.get(name)
                owned = {} if joins else self.owned(name)
                topics = ["orders"] if joins else None
                event = SendHeartbeat(name, topics, "" if joins else None, owned=owned)
                self.heard(name, self.say(event), is_slow=False)
            self.say(Wait(20_000))
        group = self.story.shard.find_consumer_group("g")
        if group is not None and not group.classic_members:
            assert self.story.state == "Stable", group.stored_state


ConsumerGroupModel.TestCase.settings = settings(
    max_examples=int(os.environ.get("MODEL_EXAMPLES", "40")),
    stateful_step_count=40,
    deadline=None,
)
TestConsumerGroup = ConsumerGroupModel.TestCase
TestConsumerGroup.pytestmark = [pytest.mark.extended]
