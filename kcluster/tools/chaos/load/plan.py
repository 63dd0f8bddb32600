"""Holds the settings of a load. This module imports little, so that the TUI starts one at once."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from kcluster.client.transport.connect import ConnectionTarget

DEFAULT_TOPIC: Final = "load"


class Bounds(NamedTuple):
    """The inclusive range of a setting, for `kcluster load` and for the `[load]` of a scenario."""

    low: int
    high: int | None = None


RATE: Final = Bounds(0)
PRODUCERS: Final = Bounds(1, 100)
READERS: Final = Bounds(0, 100)


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadPlan:
    topic: str = DEFAULT_TOPIC
    partitions: int = 6
    """The number of partitions, if the topic has to be created."""
    replication_factor: int | None = None
    """The replication factor, if the topic has to be created. None means 3, or the number of
    brokers if that is lower."""
    acks: int = -1
    rate: float | None = 1_000.0
    """Records per second of all producers together; None for no limit."""
    duration_s: float | None = 10.0
    """How long to write. With None, the load writes until `stop_writing` is called."""
    size: int = 100
    """Size of a value in bytes."""
    producers: int = 1
    readers: int = 1
    group: str | None = None
    is_idempotent: bool = True
    has_transactions: bool = False
    """Write in transactions, of which some are aborted, and read with read_committed."""
    settle_s: float = 60.0
    """Time limit of each wait at the end: for acknowledgements, for full ISRs, for the readers."""
    has_share_group: bool = False
    """The readers are the members of a new share group; `group` is not used."""
    retention_bytes: int | None = None
    """For a new topic: its `retention.bytes`. Its segments are then small, and the brokers of a
    local cluster delete old ones while the load runs."""


@dataclass(frozen=True, slots=True)
class LoadTask:
    """The argument of `run_load`. Most fields are the arguments of `CheckedLoad`."""

    plan: LoadPlan
    command: str
    """The command line that repeats the load, for the report."""
    cluster: str
    bootstrap: str | None = None
    target: ConnectionTarget | None = None
    waits_for_repair: bool = True
    """Whether the load waits at its end for a local cluster that cannot recover without a command.
    A script may still run that command."""
    is_topic_chosen: bool = False
    """Whether the user has named the topic. Otherwise the load takes another topic if its own has a
    user's records."""


@dataclass(frozen=True, slots=True)
class TopicChosen:
    """The first progress report of `run_load`."""

    topic: str
    note: str = ""
    """Says why this is not the topic of the plan; "" if it is."""
