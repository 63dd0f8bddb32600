"""Tests of a streams group: `story >> Thread("a1") << Given("a1", 2, active=[0, 1])`.

A member's name begins with the letter of its process. The default topology has one stateful
subtopology, which reads `orders`; tasks are written as its partition numbers.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from kcluster.core.coordinators.groups.settings import StreamsSettings
from kcluster.core.coordinators.groups.streams import heartbeat
from kcluster.core.coordinators.groups.streams.group import StreamsGroup
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.messages.streams_group_heartbeat import (
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    Subtopology,
    TaskIds,
    TopicInfo,
    Topology,
)
from tests.support.core.coordinators.groups.consumer.harness import ConsumerStory
from tests.support.core.coordinators.groups.harness import Refused

TOPOLOGY = Topology(0, [Subtopology("0", ["orders"], state_changelog_topics=[TopicInfo("g-log")])])


def beat(name: str = "a", epoch: int = 0, **more: Any) -> StreamsGroupHeartbeatRequest:
    fields = {"group_id": "g", "member_id": name, "member_epoch": epoch}
    fields |= {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
    if epoch == 0:
        fields |= {"rebalance_timeout_ms": 20_000, "topology": TOPOLOGY, "process_id": name[:1]}
    return StreamsGroupHeartbeatRequest(**(fields | more))


class Thread:
    """A heartbeat with the epoch and the tasks that the member last received, or else `fields`."""

    def __init__(self, name: str, *, is_lost: bool = False, **fields: Any) -> None:
        """`is_lost`: the member does not receive the response."""
        self.name = name
        self.is_lost = is_lost
        self.fields = fields


@dataclass
class Given:
    """The response. `active` is None when it has no tasks."""

    name: str
    epoch: int
    active: list[int] | None = None
    standby: list[int] = field(default_factory=list)
    status: list[int] = field(default_factory=list)


def _numbers(tasks: Sequence[TaskIds] | None) -> list[int]:
    return [index for task_ids in tasks or () for index in task_ids.partitions]


class StreamsStory(ConsumerStory):
    def __init__(self, topics: dict[str, int] | None = None, **settings: Any) -> None:
        self.streams_settings = StreamsSettings(**settings)
        self.tasks: dict[str, dict[str, Any]] = {}
        self.last = StreamsGroupHeartbeatResponse()
        super().__init__(
            topics or {"orders": 2, "g-log": 2}, streams_of=lambda _: self.streams_settings
        )

    @property
    def streams_group(self) -> StreamsGroup:
        group = self.shard.find_group(self.id)
        assert isinstance(group, StreamsGroup)
        return group

    def settle(self, *names: str) -> StreamsStory:
        """Let these members send heartbeats until all have their target."""
        for name in names * 4:
            (self >> Thread(name)).forget()
        assert self.state == "Stable"
        return self

    def _thread(self, event: Thread) -> None:
        name = event.name
        fields = dict(event.fields)
        epoch = fields.pop("epoch", self.epochs.get(name, 0))
        request = beat(name, epoch, **((self.tasks.get(name, {}) if epoch else {}) | fields))

        def answer(turn: Turn, response: StreamsGroupHeartbeatResponse) -> None:
            self.last = response
            if response.error_code:
                self.heard.append(Refused(name, ErrorCode(response.error_code)))
            elif not event.is_lost:
                self.ids[name] = name
                self.epochs[name] = self.generations[name] = max(response.member_epoch, 0)
                active = response.active_tasks
                standby = response.standby_tasks
                if active is not None:
                    self.tasks[name] = {"active_tasks": active, "standby_tasks": standby}
                active_numbers = None if active is None else _numbers(active)
                status = [status.status_code for status in response.status or ()]
                self.heard.append(
                    Given(name, response.member_epoch, active_numbers, _numbers(standby), status)
                )

        def act() -> None:
            heartbeat.validate_request(request)
            heartbeat.handle_heartbeat(
                table=self.shard,
                request=request,
                version=1,
                client_id=name,
                client_host="/host",
                turn=self.turn,
                respond=answer,
            )

        self._try(name, act)
