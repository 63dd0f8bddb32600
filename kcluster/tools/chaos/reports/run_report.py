"""The facts of a run, from which `verdict.judge` decides its verdict.

The field names are keys of the JSON output, so they do not change.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.reports.report import LoadReport

HazardKind: TypeAlias = Literal[
    "acks", "no-idempotence", "producer-per-record", "key-in-two-partitions", "commit-beyond-end",
    "unchecked",
]  # fmt: skip


class Hazard(msgspec.Struct, frozen=True):
    """A mistake of the user's program that the brokers have seen."""

    kind: HazardKind
    """The kind is "unchecked" when the cluster did not let the search finish."""
    topic: str
    text: str


class RunFailure(msgspec.Struct, frozen=True):
    """An error that has ended a run early, such as a kill that has timed out."""

    text: str
    exit_code: int


class RunReport(msgspec.Struct, frozen=True, kw_only=True):
    """What `chaos run`, `Cluster.chaos`, `kill-broker` or `load` has found."""

    command: str = ""
    """The command that repeats the run."""
    shareable_command: str = ""
    """The command without the arguments of its program that may be secrets."""
    of_load: LoadReport | None = None
    """The result of the checked load; None if the run had none."""
    other_topics: TopicImpact | None = None
    """What has happened to the topics of the cluster; None for `kcluster load`, which examines only
    its own topic."""
    faults_struck: int | None = None
    """How many faults were triggered during the run; None if the journal of the cluster cannot be
    read, as with `--bootstrap`."""
    min_faults: int = 0
    failed_steps: list[str] = []
    """The steps of a scenario that make its run incomplete, each with its error."""
    has_program: bool = False
    program_exit_code: int | None = None
    """None without a program, or if kcluster's signal has ended it."""
    program_warnings: list[Hazard] = []
    """What the brokers have seen of the program's mistakes. It never changes the verdict."""
    damaged_topics: dict[str, list[str]] = {}
    """For each topic of the program, where its replicas are damaged or differ."""
    failure: RunFailure | None = None
    is_interrupted: bool = False
    remarks: list[str] = []
    """Warnings that the run may have tested less than the user thinks. They change no verdict."""

    @classmethod
    def from_load(cls, load: LoadReport) -> RunReport:
        return cls(command=load.command, of_load=load, faults_struck=load.faults_struck)

    @property
    def command_to_share(self) -> str:
        """The command for the documents that people pass on; empty if there is none."""
        return self.shareable_command if self.has_program else self.command

    @property
    def has_too_few_faults(self) -> bool:
        return (self.faults_struck or 0) < self.min_faults

    @property
    def max_outage_ms(self) -> int | None:
        return None if self.other_topics is None else self.other_topics.max_outage_ms
