"""The commands that end the problems of a cluster, and the order in which they work."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import assert_never

import msgspec

from kcluster.supervisor_client.process_commands import format_process_command
from kcluster.wire.bus import control as c


class Action(enum.IntEnum):
    """What a step does. Steps work in this order, and only ABORT loses records."""

    RESUME = enum.auto()
    """This step comes first, because the others may need a coordinator that is paused."""
    HEAL = enum.auto()
    """A fault may keep a process from starting."""
    START = enum.auto()
    RESTART = enum.auto()
    """A broker that restarts has to register with a running coordinator."""
    UNTHROTTLE = enum.auto()
    """A change of settings needs a broker and the coordinator."""
    START_REGISTRY = enum.auto()
    """The schema registry needs the leader of its topic."""
    ABORT = enum.auto()
    """The marker that ends a hanging transaction needs enough in-sync replicas."""


class Step(msgspec.Struct, frozen=True):
    action: Action
    ids: tuple[int, ...] = ()
    """The ids of the processes, or with HEAL the numbers of the faults."""
    restarted_ids: tuple[int, ...] = ()
    """The brokers that HEAL restarts, because the faults have failed their logs."""

    def command_line(self, options: str = "") -> str:
        """Return the command that takes this step. `options` begins with a space."""
        return f"kcluster {self.words}{options}"

    @property
    def words(self) -> str:
        """The arguments of `kcluster` that take this step."""
        ids = list(self.ids)
        match self.action:
            case Action.RESUME:
                return format_process_command(c.Resume(ids))
            case Action.HEAL:
                return " ".join(["heal", *map(str, ids)])
            case Action.START:
                return format_process_command(c.Start(ids))
            case Action.RESTART:
                return format_process_command(c.Restart(ids))
            case Action.START_REGISTRY:
                return "repair"
            case Action.UNTHROTTLE:
                return "reassign --throttle none"
            case Action.ABORT:
                return "transaction abort --hanging --confirm hanging"
        assert_never(self.action)


def merge_steps(steps: Iterable[Step]) -> list[Step]:
    """Return one step for each action among these steps, in the order in which they work."""
    by_action: dict[Action, list[Step]] = {}
    for step in steps:
        by_action.setdefault(step.action, []).append(step)
    return [
        Step(
            action=action,
            ids=tuple(sorted({id for step in same for id in step.ids})),
            restarted_ids=tuple(sorted({id for step in same for id in step.restarted_ids})),
        )
        for action, same in sorted(by_action.items())
    ]
