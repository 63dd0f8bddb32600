"""The arguments and options with which commands select brokers, such as `2` or `--leader-of`."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final

import typer

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.cli.framework.options import parse_partition, parse_process_ids
from kcluster.cli.framework.parameters import argument, shared_option
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.control import ControlClient
from kcluster.wire.bus.servers import ProcessStateName

if TYPE_CHECKING:
    from kcluster.cluster.process_connections import ProcessConnections

Ids = Annotated[list[str] | None, argument("[ID]...", "Broker ids.")]
Coordinator = Annotated[
    bool, shared_option("--coordinator", "Apply the command to the coordinator.")
]
All = Annotated[bool, shared_option("--all", "Apply the command to all brokers.")]
RandomOne = Annotated[
    bool, shared_option("--random", "Apply the command to a broker that is chosen at random.")
]
LeaderOf = Annotated[
    str | None,
    shared_option("--leader-of TOPIC-PARTITION", "Apply the command to this partition's leader."),
]
FollowersOf = Annotated[
    str | None,
    shared_option(
        "--followers-of TOPIC-PARTITION", "Apply the command to this partition's followers."
    ),
]

SELECTORS: Final = ("ids", "coordinator", "all", "random_one", "leader_of", "followers_of")
"""The names of these parameters, of which a command needs at least one."""

ALIVE: Final = ("running", "paused")
"""The states of the brokers that a command can stop or kill."""


@dataclass(frozen=True, kw_only=True)
class BrokerSelection:
    """The selectors of one command line. The constructor raises UsageError if there is none, or if
    one is not valid."""

    command: str
    """The name of the command."""
    example: str
    """The selector that the hint for a line without one has."""
    ids: list[str] | None
    coordinator: bool
    all: bool
    random_one: bool
    leader_of: str | None
    followers_of: str | None

    @classmethod
    def of_command(cls, context: typer.Context) -> BrokerSelection:
        """Return the selectors of a command that has all the parameters in `SELECTORS`."""
        selectors = {name: context.params[name] for name in SELECTORS}
        example = traits_of(context.command).example
        return cls(command=str(context.command.name), example=example, **selectors)

    def __post_init__(self) -> None:
        has_partition = self.leader_partition is not None or self.followers_partition is not None
        has_other_selector = self.coordinator or self.all or self.random_one or has_partition
        require_broker_ids(
            self.ids, self.command, self.example, has_other_selector=has_other_selector
        )

    @property
    def leader_partition(self) -> TopicPartition | None:
        return self._parse_partition("--leader-of", self.leader_of)

    @property
    def followers_partition(self) -> TopicPartition | None:
        return self._parse_partition("--followers-of", self.followers_of)

    def _parse_partition(self, option: str, text: str | None) -> TopicPartition | None:
        example = f"kcluster {self.command} {option} orders-0"
        return None if text is None else parse_partition(text, example)

    def named_ids(
        self, connections: ProcessConnections, states: Sequence[ProcessStateName]
    ) -> list[int]:
        """Return the selected processes, without those of --random and --leader-of.

        `states` are those of the brokers on which the command has an effect. --followers-of takes
        only such brokers. So does --all, unless there is none."""
        from kcluster.cluster import process_lookup

        brokers = all_broker_ids(connections.control)
        candidates = [id for id in connections.ids_in_state(*states) if id in brokers]
        ids = parse_process_ids(self.ids, brokers)
        if self.coordinator:
            ids.append(COORDINATOR)
        if self.all:
            ids += candidates or brokers
        if (tp := self.followers_partition) is not None:
            ids += process_lookup.followers_of(
                tp, connections.metadata_image(), candidates, kind=states[0]
            )
        return list(dict.fromkeys(ids))

    def resolve(
        self, connections: ProcessConnections, states: Sequence[ProcessStateName]
    ) -> list[int]:
        """Return all selected processes. --random chooses among the brokers in these states."""
        from kcluster.cluster import process_lookup

        ids = self.named_ids(connections, states)
        if (tp := self.leader_partition) is not None:
            ids.append(process_lookup.leader_of(tp, connections.metadata_image()))
        if self.random_one:
            candidates = [id for id in connections.ids_in_state(*states) if id != COORDINATOR]
            if not candidates:
                why = f"--random chooses among brokers that are {' or '.join(states)}"
                raise UsageError(f"{self.command} has no broker to choose", why, "kcluster status")
            ids.append(random.choice(candidates))
        return list(dict.fromkeys(ids))


def require_broker_ids(
    ids: list[str] | None, command: str, example: str = "2", *, has_other_selector: bool = False
) -> None:
    """Raise UsageError when no id is given, or when one is not valid.

    `has_other_selector` says that another option selects a broker, so that no id is needed.
    `command` is the name of the command, and `example` the selector for the hint.
    """
    parse_process_ids(ids, ())
    if not ids and not has_other_selector:
        why = "no id was given"
        raise InvalidInput(
            f"{command} needs the id of a broker", why, f"kcluster {command} {example}"
        )


def all_broker_ids(control: ControlClient) -> list[int]:
    return [info.state.id for info in control.describe().processes if info.state.id >= 0]
