"""The table of trials. Each triggers one failure at the worst moment.

The function of a trial returns when its fault is over. `engine.py` then gives the program the rest
of the input. All that other modules know of a trial is in its row of `ROWS`.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.tools.trials import (
    causes,
    dependency_trials,
    deploy_and_outage_trials,
    kafka_fault_trials,
)
from kcluster.tools.trials.dependencies import REGISTRY, DependencyFaultMethod
from kcluster.tools.trials.reference_runs import Baseline
from kcluster.tools.trials.relay import RelayFailure
from kcluster.tools.trials.result_comparison import FindingKind
from kcluster.tools.trials.run import STATE, SharedSetup
from kcluster.tools.trials.trial_context import TrialContext, TrialNotApplicable

TOPICS_MAX: Final = 5
"""A trial is repeated for at most this many output topics."""


class TrialRequirement(enum.Enum):
    """What a trial needs of a program. The value says why it does not apply to other programs."""

    INPUT_TOPIC = "the program reads no topic"
    OUTPUT_TOPIC = "the program writes no topic"
    OTHER_TOPIC = "the fault would also stop the input, to which the program writes"
    JSON = "the input is not JSON, so any value may be valid"
    SERVICE = "the program is a job, which runs only while it has input"
    GROUP = "the program assigns its partitions itself, so no other instance takes them over"


class TrialSpec(msgspec.Struct, frozen=True):
    """Describes one trial: the fault that it triggers, what it can find, and the programs it
    applies to. A copy with `output` or `is_single` set describes one run of it."""

    name: str
    about: str
    trigger: Callable[[TrialContext], None]
    finds: FindingKind | None
    """If another trial finds this, the verdict does not need this one. None if it always does."""
    needs: Collection[TrialRequirement] = ()
    is_safe: Callable[[causes.ClientProfile], bool] = lambda usage: False
    """If this is true of all clients, the verdict does not need the trial either."""
    is_optional: bool = False
    """Whether the verdict never needs the trial to be triggered."""
    variant: str = ""
    """Rows with the same name, output and variant are reported as one trial."""
    routes: Collection[DependencyFaultMethod] = ()
    """If set, the trial runs once for each dependency that fails by one of these methods."""
    fails_output: bool = False
    """Whether the trial looks for lost writes. It runs once for each output, because a program may
    wait for its writes to one output, and not for those to another."""
    can_skip_input: bool = False
    """Whether the program can pass over input under the fault. Only then, or in a run with a single
    record, is a total that is too low a loss, and not the work of a zombie or of a duplicate with a
    negative amount."""
    has_single_run: bool = False
    """Whether the trial also runs with a single record, if other records could hide its loss."""
    can_end_before_commit: bool = False
    """Whether the next record can make the program exit before it commits a lost one. The trial
    then always runs with a single record too."""
    needs_later_input: bool = False
    """Whether input has to follow the fault, even if its results could hide a loss."""
    has_malformed_record: bool = False
    """Whether the input has a malformed record, which may have a result of its own."""
    surplus: FindingKind | None = None
    """If set, the records under the fault are never committed, and any result of them is a finding
    of this kind."""
    cause_of_loss: causes.FindingCause = causes.IGNORED_ERROR
    losing_acks: Collection[int] = (0,)
    """With these values of `acks`, the producer itself is the cause of a loss."""
    findings_of_resending: Collection[FindingKind] = (FindingKind.REORDERED,)
    """The findings that a producer without idempotence causes when it sends a batch again."""
    cause_of_repetition: causes.FindingCause | None = None
    """The cause of duplicates and wrong totals, if it is not that input is read again."""
    cause_of_stall: causes.FindingCause = causes.HANGS
    cause_of_crash_loop: causes.FindingCause = causes.ENDS

    output: str = ""
    """Which dependency, or which of several outputs, this run is for."""
    is_single: bool = False
    """Whether this is the run with a single record under the fault."""

    def expand_per_target(self, reference: Baseline) -> list[TrialSpec]:
        """Return one spec for each run of this trial: one for each output or dependency that it
        applies to, and further ones with a single record where needed."""
        names = reference.output_topics[:TOPICS_MAX]
        if TrialRequirement.OUTPUT_TOPIC not in self.needs and STATE in reference.first.results:
            names.append(STATE)
        is_repeated = self.fails_output and len(names) > 1
        runs = [replace(self, output=name) for name in names] if is_repeated else [self]
        if self.routes:
            # The user has not asked for the registry, and a program may need it only at its start.
            runs = [
                replace(self, output=name, is_optional=self.is_optional or name == REGISTRY)
                for name, route in reference.first.dependencies.items()
                if route in self.routes and (self.fails_output or name != REGISTRY)
            ]
        return runs + [
            replace(run, is_single=True)
            for run in runs
            if self.can_end_before_commit
            or (self.has_single_run and reference.covering & run.watched_outputs(reference))
        ]

    def watched_outputs(self, reference: Baseline) -> set[str]:
        """Return the names of the outputs in which this run must be able to detect a lost
        record."""
        names = {output.name for output in reference.outputs}
        if self.routes:
            return {self.output} & names or {STATE} & names or names
        return {self.output or reference.main_output} if self.fails_output else names

    def fault_target(self, reference: Baseline) -> str:
        """The topic or the dependency whose writes fail in this run; empty for none."""
        name = self.output or reference.main_output
        return (
            name if self.fails_output and (self.routes or name in reference.output_topics) else ""
        )

    def check_applies(self, setup: SharedSetup, reference: Baseline) -> None:
        """Raise TrialNotApplicable if the program does not meet a requirement of this trial."""
        plan, output = setup.plan, self.output or reference.main_output
        is_met = {
            TrialRequirement.INPUT_TOPIC: not plan.feed,
            TrialRequirement.OUTPUT_TOPIC: output in reference.output_topics,
            TrialRequirement.OTHER_TOPIC: output not in plan.inputs,
            TrialRequirement.JSON: all(file.is_json for file in setup.inputs),
            TrialRequirement.SERVICE: not setup.is_job,
            TrialRequirement.GROUP: reference.first.has_group,
        }
        # Without a topic or a dependency, only a commit shows when the program stores its results.
        has_no_commits = (plan.feed or not setup.commits) and not self.routes
        for need in (*self.needs, *([TrialRequirement.OUTPUT_TOPIC] if has_no_commits else [])):
            if not is_met[need]:
                raise TrialNotApplicable(need.value)


RESENT: Final = (
    FindingKind.DUPLICATES,
    FindingKind.WRONG_TOTALS,
    FindingKind.REORDERED,
    FindingKind.STALE,
)

RELAYED: Final = (DependencyFaultMethod.TCP, DependencyFaultMethod.HTTP)
_CONSUMING_SERVICE: Final = (TrialRequirement.INPUT_TOPIC, TrialRequirement.SERVICE)
_GROUP_MEMBER: Final = (*_CONSUMING_SERVICE, TrialRequirement.GROUP)

_HOLD_ONE: Final = TrialSpec(
    "hold-one", "killed while one write waits", kafka_fault_trials.kill_program_during_write, None,
    fails_output=True, can_skip_input=True, has_single_run=True, cause_of_loss=causes.EARLY_COMMIT,
)  # fmt: skip
_HOLD_REQUESTS: Final = replace(
    _HOLD_ONE, trigger=dependency_trials.kill_during_request, routes=RELAYED, losing_acks=(),
    cause_of_loss=causes.COMMIT_BEFORE_RESPONSE, cause_of_stall=causes.NO_RECONNECTION,
)  # fmt: skip
# A client may report the first failed write in a way that the program ignores, and raise an error
# at the next one. librdkafka does, and so does a database driver with a closed connection.
_REFUSE: Final = TrialSpec(
    "refuse", "one write fails permanently", kafka_fault_trials.refuse_writes, FindingKind.LOST,
    [TrialRequirement.OUTPUT_TOPIC],
    fails_output=True, can_skip_input=True, can_end_before_commit=True, findings_of_resending=(),
)  # fmt: skip
_REFUSE_CONNECTIONS: Final = replace(
    _REFUSE, about="connections are reset and refused", trigger=dependency_trials.fail_requests,
    needs=(), routes=RELAYED, losing_acks=(), cause_of_loss=causes.IGNORED_FAILURE,
    cause_of_stall=causes.NO_RECONNECTION,
)  # fmt: skip
_GARBAGE: Final = TrialSpec(
    "garbage", "one record is malformed", kafka_fault_trials.send_malformed_record,
    FindingKind.CRASH_LOOP, [TrialRequirement.INPUT_TOPIC, TrialRequirement.JSON],
    can_skip_input=True, has_single_run=True, has_malformed_record=True, losing_acks=(),
    cause_of_loss=causes.TAKES_OTHERS, cause_of_stall=causes.MALFORMED,
    cause_of_crash_loop=causes.MALFORMED,
)  # fmt: skip
_DEPLOY: Final = TrialSpec(
    "deploy", "replaced while one write waits", deploy_and_outage_trials.deploy_during_write,
    FindingKind.LOST, [*_GROUP_MEMBER, TrialRequirement.OUTPUT_TOPIC],
    is_optional=True, has_single_run=True, cause_of_loss=causes.COMMIT_AT_SHUTDOWN,
)  # fmt: skip
# A rebalance can take from the first instance what it would have committed at SIGTERM.
_SIGTERM: Final = replace(
    _DEPLOY, about="stopped while one write waits", variant="SIGTERM",
    trigger=partial(deploy_and_outage_trials.deploy_during_write, overlaps=False),
    needs=[*_CONSUMING_SERVICE, TrialRequirement.OUTPUT_TOPIC],
    can_skip_input=True, has_single_run=False,
)  # fmt: skip

ROWS: Final = (
    _HOLD_ONE,
    _HOLD_REQUESTS,
    replace(
        _HOLD_REQUESTS, about="killed while it is broken", routes=[DependencyFaultMethod.COMMANDS],
        trigger=dependency_trials.kill_while_broken, cause_of_loss=causes.UNSTORED,
    ),
    TrialSpec(
        "no-commit", "killed between write and commit",
        kafka_fault_trials.kill_program_before_commit, None,
        [TrialRequirement.INPUT_TOPIC], cause_of_loss=causes.EARLY_COMMIT,
    ),
    _REFUSE,
    _REFUSE_CONNECTIONS,
    replace(
        _REFUSE_CONNECTIONS, about="requests get the status 503", variant="503",
        trigger=partial(dependency_trials.fail_requests, failure=RelayFailure.UNAVAILABLE),
        routes=[DependencyFaultMethod.HTTP], cause_of_loss=causes.IGNORED_STATUS,
    ),
    replace(
        _REFUSE_CONNECTIONS, about="requests get no response", variant="timeout",
        trigger=partial(dependency_trials.fail_requests, failure=RelayFailure.HOLD),
    ),
    replace(
        _REFUSE_CONNECTIONS, about="broken until the program gives up",
        routes=[DependencyFaultMethod.COMMANDS],
        trigger=dependency_trials.break_until_program_gives_up, cause_of_loss=causes.UNSTORED,
    ),
    _GARBAGE,
    replace(
        _GARBAGE, about="one record has no value", trigger=kafka_fault_trials.send_tombstone,
        needs=[TrialRequirement.INPUT_TOPIC],
        cause_of_stall=causes.TOMBSTONE, cause_of_crash_loop=causes.TOMBSTONE,
    ),
    TrialSpec(
        "aborted", "the input has an aborted transaction", kafka_fault_trials.send_aborted_records,
        FindingKind.ABORTED, [TrialRequirement.INPUT_TOPIC],
        is_safe=lambda usage: usage.isolation_level != "read_uncommitted",
        surplus=FindingKind.ABORTED,
    ),
    TrialSpec(
        "leader", "a leader dies ahead of its follower", kafka_fault_trials.kill_leader,
        FindingKind.LOST, [TrialRequirement.OUTPUT_TOPIC, TrialRequirement.OTHER_TOPIC],
        is_safe=lambda usage: usage.acks in (None, -1),
        fails_output=True, can_skip_input=True, has_single_run=True, losing_acks=(0, 1),
        findings_of_resending=RESENT,
    ),
    TrialSpec(
        "overtake", "one write is late and fails once", kafka_fault_trials.delay_and_fail_write,
        FindingKind.REORDERED,
        [TrialRequirement.OUTPUT_TOPIC, TrialRequirement.SERVICE], findings_of_resending=RESENT,
    ),
    TrialSpec(
        "lost-answer", "one response is lost", kafka_fault_trials.drop_write_response,
        FindingKind.DUPLICATES, [TrialRequirement.OUTPUT_TOPIC], findings_of_resending=RESENT,
    ),
    TrialSpec(
        "lost-answer", "one response is lost", dependency_trials.drop_response,
        FindingKind.DUPLICATES,
        routes=RELAYED, fails_output=True, losing_acks=(), findings_of_resending=(),
        cause_of_loss=causes.IGNORED_FAILURE, cause_of_repetition=causes.REPEATED_REQUEST,
        cause_of_stall=causes.NO_RECONNECTION,
    ),
    TrialSpec(
        "zombie", "replaced while it is paused", kafka_fault_trials.resume_zombie,
        FindingKind.DUPLICATES, _GROUP_MEMBER,
        needs_later_input=True, cause_of_loss=causes.EARLY_COMMIT,
    ),
    TrialSpec(
        "first-commit", "killed before its first commit",
        kafka_fault_trials.kill_before_first_commit, FindingKind.LOST, _CONSUMING_SERVICE,
        can_skip_input=True, cause_of_loss=causes.LATEST, losing_acks=(),
    ),
    _DEPLOY,
    _SIGTERM,
    replace(
        _DEPLOY, trigger=dependency_trials.deploy_during_request, routes=RELAYED, losing_acks=(),
        needs=_GROUP_MEMBER,
    ),
    replace(
        _SIGTERM, trigger=partial(dependency_trials.deploy_during_request, overlaps=False),
        routes=RELAYED, losing_acks=(), needs=_CONSUMING_SERVICE,
    ),
    replace(
        _SIGTERM, about="stopped while it is broken",
        trigger=dependency_trials.sigterm_while_broken,
        routes=[DependencyFaultMethod.COMMANDS], losing_acks=(),
        needs=_CONSUMING_SERVICE,
    ),
    TrialSpec(
        "outage", "all brokers stop and return", deploy_and_outage_trials.kill_all_brokers,
        FindingKind.STUCK,
        is_optional=True, can_skip_input=True, has_single_run=True, needs_later_input=True,
        losing_acks=(0, 1),
    ),
    TrialSpec(
        "evict", "removed from its group", deploy_and_outage_trials.evict_from_group,
        FindingKind.STUCK, _GROUP_MEMBER,
        is_optional=True, can_skip_input=True, cause_of_loss=causes.COMMIT_AT_SHUTDOWN,
    ),
)  # fmt: skip

NAMES: Final = [*dict.fromkeys(row.name for row in ROWS)]
