"""The arguments and options with which commands select brokers, such as `2` or `--leader-of`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import typer

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import OUTPUT_COORDINATOR
from kcluster.cli.framework.options import parse_partition, parse_process_ids
from kcluster.cli.framework.parameters import argument, shared_option
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.control import ControlClient

if TYPE_CHECKING:
    from kcluster.cluster.process_selector import ProcessSelector

Ids = Annotated[list[str] | None, argument("[ID]...", "Broker ids.")]
Coordinator = Annotated[
    bool, shared_option("--coordinator", "Apply the command to the coordinator.")
]
All = Annotated[bool, shared_option("--all", "Apply the command to all brokers.")]
RandomOne = Annotated[
    bool,
    shared_option("--random", "Apply the command to a random broker that is not selected yet."),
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
CoordinatorOf = Annotated[
    str | None,
    shared_option(
        "--coordinator-of GROUP",
        "Apply the command to the broker that coordinates this group. The group need not exist.",
    ),
]
Rack = Annotated[
    str | None, shared_option("--rack NAME", "Apply the command to the brokers of this rack.")
]

SELECTORS: Final = (
    "ids",
    "coordinator",
    "all",
    "random_one",
    "leader_of",
    "followers_of",
    "coordinator_of",
    "rack",
)
"""The names of these parameters, of which a command needs at least one."""


def parse_selector(context: typer.Context) -> ProcessSelector:
    """Return the selector of a command that has all the parameters in `SELECTORS`.

    Raises UsageError if the command line selects nothing, or if a value is not valid."""
    from kcluster.cluster.process_selector import ProcessSelector

    command = str(context.command.name)
    params = context.params

    def partition(option: str, text: str | None) -> TopicPartition | None:
        example = f"kcluster {command} {option} orders-0"
        return None if text is None else parse_partition(text, example)

    selector = ProcessSelector(
        # The id 0 stays as it is, because only `resolve` knows whether a broker has it.
        ids=tuple(parse_process_ids(params["ids"], brokers=[OUTPUT_COORDINATOR])),
        controller=params["coordinator"],
        all=params["all"],
        random=params["random_one"],
        leader_of=partition("--leader-of", params["leader_of"]),
        followers_of=partition("--followers-of", params["followers_of"]),
        coordinator_of=params["coordinator_of"],
        rack=params["rack"],
    )
    if selector == ProcessSelector():
        require_broker_ids(params["ids"], command, traits_of(context.command).example)
    return selector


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
