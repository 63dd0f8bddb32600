"""The table of scenarios. A *trial* is a scenario and the target at which its fault is aimed.

A scenario triggers one failure at the worst moment. Its steps are in `scenario_steps/`, and all
that the checker knows of it is in its row of `SCENARIOS`.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.fault_points import (
    REGISTRY,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.libraries import ClientProfile
from kcluster.tools.trials.program_checks.results import FindingKind


class Requirement(enum.Enum):
    """What a scenario needs of a program. The value says why it does not apply to others."""

    INPUT_TOPIC = "the program reads no topic"
    OUTPUT_TOPIC = "the program writes no topic"
    COMMITS = "the program writes no topic, and commits no offsets"
    VISIBLE_WRITES = "nothing shows when the program stores a result, so name its --dependency"
    OTHER_TOPIC = "the fault would also stop the input, to which the program writes"
    JSON = "the input is not JSON, so any value may be valid"
    SERVICE = "the program is a job, which runs only while it has input"
    BROKERS = "the cluster has only one broker"
    TRANSACTIONS = "the program has no transactions"
    GROUP = "the program assigns its partitions itself, so no other instance takes them over"


class Wording(msgspec.Struct, frozen=True):
    """What the report says of a scenario with one kind of target."""

    about: str
    cause_of_loss: causes.FindingCause = causes.IGNORED_ERROR


class Scenario(msgspec.Struct, frozen=True, kw_only=True):
    name: str
    variant: str = ""
    """Runs with the same name, target and variant are reported as one trial."""
    targets: Mapping[TargetKind, Wording]
    """The kinds of targets to which the scenario applies."""
    needs: Collection[Requirement] = ()

    fails_output: bool = False
    """Whether the scenario looks for lost writes. It then runs once for each output, because a
    program may wait for its writes to one output, and not for its writes to another."""
    fails_dependency: bool = False
    """Whether the scenario counts as covering a dependency. It then runs for the schema registry
    too."""
    has_single_run: bool = False
    """Whether the scenario also runs with a single record, if other records could hide the loss of
    that record."""
    can_end_before_commit: bool = False
    """Whether the next record can make the program exit before it commits a lost record. The
    scenario then always runs with a single record too."""
    needs_later_input: bool = False
    """Whether input has to follow the fault, even if its results could hide a loss."""
    aborts_input: bool = False
    starts_without_files: bool = False
    """Whether a second instance gets a directory of its own, unless the program has `--state`."""
    refuses_at_once: bool = False
    """Whether each request that fails has had no effect, and the program learns that."""
    point_failures: Collection[PointFailure] = ()
    """The failures that the scenario causes at each fault point. They take the place of the
    scenario's run with a single record."""

    finds: FindingKind | None = None
    """If another trial has a finding of this kind, the verdict does not need this trial. With None,
    no finding of another trial makes this trial needless."""
    is_safe: Callable[[ClientProfile], bool] = lambda client: False
    """If `is_safe` returns True for all clients, the verdict does not need the trial either."""
    is_optional: bool = False
    """Whether the verdict never needs the trial to be triggered."""

    losing_acks: Collection[int] = (0,)
    """With these values of `acks`, the producer itself is the cause of a loss."""
    findings_of_resending: Collection[FindingKind] = (FindingKind.REORDERED,)
    """The findings that a producer without idempotence causes when it sends a batch again."""
    cause_of_repetition: causes.FindingCause | None = None
    """The cause of duplicates in a dependency. None means that the program has read input again."""
    cause_of_stall: causes.FindingCause = causes.HANGS
    cause_of_crash_loop: causes.FindingCause = causes.ENDS


class Trial(msgspec.Struct, frozen=True, omit_defaults=True):
    scenario_id: str
    """A key of `SCENARIOS`."""
    target: Target
    names_target: bool = False
    """Whether the report names the target, because the scenario may have others."""
    is_single: bool = False
    """Whether one record comes under the fault, so that no other record can hide its loss."""
    point_fault: PointFault | None = None
    """Set if only one request of the single record fails. The fault's target may differ from the
    trial's target."""

    @property
    def fault_target(self) -> Target:
        return self.point_fault.point.target if self.point_fault else self.target

    @property
    def scenario(self) -> Scenario:
        return SCENARIOS[self.scenario_id]

    def wording_for(self, target: Target) -> Wording:
        """Return the scenario's words for a target, or else the scenario's words for a topic."""
        targets = self.scenario.targets
        return targets.get(target.kind) or targets[TargetKind.TOPIC]

    @property
    def title(self) -> str:
        details = [self.target.name] if self.names_target else []
        details += [self.scenario.variant] if self.scenario.variant else []
        return f"{self.scenario.name} ({', '.join(details)})" if details else self.scenario.name

    @property
    def fails_target(self) -> bool:
        """Whether the target counts as covered when this trial has passed."""
        if self.target.is_dependency:
            return self.scenario.fails_dependency
        return self.scenario.fails_output and self.target.kind is TargetKind.TOPIC

    @property
    def causes_late_write(self) -> bool:
        """Whether a paused instance writes to a dependency after another has done all the work."""
        return self.scenario_id == "zombie" and self.target.has_relay

    @property
    def is_optional(self) -> bool:
        """Whether the verdict does not need the trial to be triggered. The user has not asked for
        the registry, and a program may need it only at its start. A correct program may prevent a
        late write with a lock."""
        return self.scenario.is_optional or self.target.name == REGISTRY or self.causes_late_write


_TOPIC: Final = (TargetKind.TOPIC,)
_OUTPUTS: Final = (TargetKind.TOPIC, TargetKind.COMMITS)
_RELAYS: Final = (TargetKind.TCP, TargetKind.HTTP)
_COMMANDS: Final = (TargetKind.COMMANDS,)

_CONSUMING_SERVICE: Final = (Requirement.INPUT_TOPIC, Requirement.SERVICE)
_GROUP_MEMBER: Final = (*_CONSUMING_SERVICE, Requirement.GROUP)

_RESENT: Final = (
    FindingKind.DUPLICATES,
    FindingKind.WRONG_TOTALS,
    FindingKind.REORDERED,
    FindingKind.STALE,
)


def _on(
    kinds: Collection[TargetKind],
    about: str,
    cause_of_loss: causes.FindingCause = causes.IGNORED_ERROR,
) -> dict[TargetKind, Wording]:
    return dict.fromkeys(kinds, Wording(about, cause_of_loss))


# A client may report the first failed write in a way that the program ignores, and raise an error
# at the next one. librdkafka does, and so does a database driver with a closed connection.
_REFUSE: Final = Scenario(
    name="refuse",
    targets={
        **_on(_TOPIC, "one write fails permanently"),
        **_on(_RELAYS, "connections are reset and refused", causes.IGNORED_FAILURE),
        **_on(_COMMANDS, "broken until the program gives up", causes.UNSTORED),
    },
    fails_output=True,
    fails_dependency=True,
    can_end_before_commit=True,
    refuses_at_once=True,
    point_failures=(
        PointFailure.ALWAYS,
        PointFailure.ONCE,
        PointFailure.SQL_ERROR_ALWAYS,
        PointFailure.SQL_ERROR_ONCE,
    ),
    finds=FindingKind.LOST,
    findings_of_resending=(),
)
_GARBAGE: Final = Scenario(
    name="garbage",
    targets=_on(_OUTPUTS, "one record is malformed", causes.TAKES_OTHERS),
    needs=(Requirement.INPUT_TOPIC, Requirement.JSON),
    has_single_run=True,
    finds=FindingKind.CRASH_LOOP,
    losing_acks=(),
    cause_of_stall=causes.MALFORMED,
    cause_of_crash_loop=causes.MALFORMED,
)
# A rebalance can take from the first instance what it would have committed at SIGTERM.
_SIGTERM: Final = Scenario(
    name="deploy",
    variant="SIGTERM",
    targets={
        **_on(_TOPIC + _RELAYS, "stopped while one write waits", causes.COMMIT_AT_SHUTDOWN),
        **_on(_COMMANDS, "stopped while it is broken", causes.COMMIT_AT_SHUTDOWN),
    },
    needs=_CONSUMING_SERVICE,
    finds=FindingKind.LOST,
    is_optional=True,
)
_BROKER_DOWN: Final = Scenario(
    name="outage",
    targets=_on(_OUTPUTS, "one broker stays down"),
    needs=(Requirement.BROKERS,),
    needs_later_input=True,
    finds=FindingKind.STUCK,
    is_optional=True,
    losing_acks=(0, 1),
    cause_of_stall=causes.NO_FAILOVER,
)

SCENARIOS: Final = {
    "hold-one": Scenario(
        name="hold-one",
        targets={
            **_on(_OUTPUTS, "killed while one write waits", causes.EARLY_COMMIT),
            **_on(_RELAYS, "killed while one write waits", causes.COMMIT_BEFORE_RESPONSE),
            **_on(_COMMANDS, "killed while it is broken", causes.UNSTORED),
        },
        needs=(Requirement.COMMITS,),
        fails_output=True,
        fails_dependency=True,
        has_single_run=True,
        point_failures=(PointFailure.KILL_BEFORE,),
    ),
    "no-commit": Scenario(
        name="no-commit",
        targets=_on(_OUTPUTS, "killed between write and commit", causes.EARLY_COMMIT),
        needs=(Requirement.INPUT_TOPIC, Requirement.VISIBLE_WRITES),
        point_failures=(PointFailure.KILL_AFTER,),
    ),
    "refuse": _REFUSE,
    "refuse-503": replace(
        _REFUSE,
        variant="503",
        targets=_on([TargetKind.HTTP], "requests get the status 503", causes.IGNORED_STATUS),
        point_failures=(PointFailure.UNAVAILABLE,),
    ),
    "refuse-timeout": replace(
        _REFUSE,
        variant="timeout",
        targets=_on(_RELAYS, "requests get no response", causes.IGNORED_FAILURE),
        refuses_at_once=False,
        point_failures=(),
    ),
    "garbage": _GARBAGE,
    "tombstone": replace(
        _GARBAGE,
        targets=_on(_OUTPUTS, "one record has no value", causes.TAKES_OTHERS),
        needs=(Requirement.INPUT_TOPIC,),
        cause_of_stall=causes.TOMBSTONE,
        cause_of_crash_loop=causes.TOMBSTONE,
    ),
    "aborted": Scenario(
        name="aborted",
        targets=_on(_OUTPUTS, "the input has an aborted transaction"),
        needs=(Requirement.INPUT_TOPIC,),
        aborts_input=True,
        finds=FindingKind.ABORTED,
        is_safe=lambda client: client.isolation_level != "read_uncommitted",
    ),
    "leader": Scenario(
        name="leader",
        targets=_on(_TOPIC, "a leader dies ahead of its follower"),
        needs=(Requirement.OTHER_TOPIC,),
        fails_output=True,
        has_single_run=True,
        finds=FindingKind.LOST,
        is_safe=lambda client: client.acks in (None, -1),
        losing_acks=(0, 1),
        findings_of_resending=_RESENT,
    ),
    "overtake": Scenario(
        name="overtake",
        targets=_on(_TOPIC, "one write is late and fails once"),
        needs=(Requirement.SERVICE,),
        finds=FindingKind.REORDERED,
        findings_of_resending=_RESENT,
    ),
    "lost-answer": Scenario(
        name="lost-answer",
        targets={
            **_on(_TOPIC, "one response is lost"),
            **_on(_RELAYS, "one response is lost", causes.IGNORED_FAILURE),
        },
        fails_dependency=True,
        point_failures=(PointFailure.RESPONSE_LOST,),
        finds=FindingKind.DUPLICATES,
        findings_of_resending=_RESENT,
        cause_of_repetition=causes.REPEATED_REQUEST,
    ),
    "zombie": Scenario(
        name="zombie",
        targets={
            **_on(_OUTPUTS, "replaced while it is paused", causes.EARLY_COMMIT),
            **_on(_RELAYS, "paused before it writes, and replaced", causes.COMMIT_BEFORE_RESPONSE),
        },
        needs=(*_GROUP_MEMBER, Requirement.COMMITS),
        needs_later_input=True,
        starts_without_files=True,
        finds=FindingKind.DUPLICATES,
    ),
    "first-commit": Scenario(
        name="first-commit",
        targets=_on(_OUTPUTS, "killed before its first commit", causes.LATEST),
        needs=_CONSUMING_SERVICE,
        finds=FindingKind.LOST,
        losing_acks=(),
    ),
    "deploy": Scenario(
        name="deploy",
        targets=_on(_TOPIC + _RELAYS, "replaced while one write waits", causes.COMMIT_AT_SHUTDOWN),
        needs=_GROUP_MEMBER,
        has_single_run=True,
        finds=FindingKind.LOST,
        is_optional=True,
    ),
    "deploy-sigterm": _SIGTERM,
    "deploy-sigkill": replace(
        _SIGTERM,
        variant="SIGKILL",
        targets=_on(
            _TOPIC + _RELAYS + _COMMANDS, "its write outlasts the stop", causes.COMMIT_AT_SHUTDOWN
        ),
    ),
    "outage": Scenario(
        name="outage",
        targets=_on(_OUTPUTS, "all brokers stop and return"),
        has_single_run=True,
        needs_later_input=True,
        finds=FindingKind.STUCK,
        is_optional=True,
        losing_acks=(0, 1),
    ),
    "leader-down": replace(
        _BROKER_DOWN, variant="leader", targets=_on(_TOPIC, "one broker stays down")
    ),
    "group-coordinator-down": replace(
        _BROKER_DOWN,
        variant="group coordinator",
        needs=(Requirement.BROKERS, Requirement.INPUT_TOPIC, Requirement.GROUP),
    ),
    "transaction-coordinator-down": replace(
        _BROKER_DOWN,
        variant="transaction coordinator",
        needs=(Requirement.BROKERS, Requirement.TRANSACTIONS),
    ),
    "evict": Scenario(
        name="evict",
        targets=_on(_OUTPUTS, "removed from its group", causes.COMMIT_AT_SHUTDOWN),
        needs=_GROUP_MEMBER,
        finds=FindingKind.STUCK,
        is_optional=True,
    ),
}

NAMES: Final = list(dict.fromkeys(scenario.name for scenario in SCENARIOS.values()))
"""The names that `--trial` takes."""
