"""The steps of which scenarios consist: portions of the input, faults, and waits for the program.

The input comes in three portions: one before the fault, one under it, and one after the repair. A
fault is set before its records exist, and each next step waits for what the brokers see. So the
steps keep their order on a slow machine, as long as the program stays within its time limits.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.cluster.faults import InjectedFault
from kcluster.errors import KclusterError
from kcluster.tools.trials.program_checks.fault_points import Target, TargetKind
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    FaultBegan,
    FaultEnded,
    OldInstanceResumes,
    Refusal,
    ResultsRead,
)
from kcluster.tools.trials.program_checks.ledger import build_ledger
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.program_checks.waiting import Status
from kcluster.tools.trials.runs.finishing import dead_letter_topics
from kcluster.tools.trials.runs.run import BLOCKED_STATE_S, QUIET_S, ProgramRun
from kcluster.tools.trials.scheduling.trial_planning import InputPhases

COMMITS: Final = ("OffsetCommit", "TxnOffsetCommit")
ACKNOWLEDGEMENTS: Final = ("ShareAcknowledge", "ShareFetch")
"""A member of a share group also acknowledges records with its next fetch (KIP-932)."""

UNTIL_HEALED_S: Final = 3600
"""A delay that ends with its fault."""

AUTO_COMMIT_S: Final = 6
"""`auto.commit.interval.ms` is 5 s by default. A program that commits sooner by itself may still
have automatic commits."""

REFUSE_FOR_S: Final = 40
"""The default of `--refuse-for`."""
ATTEMPTS: Final = 20
"""The ten attempts of Spring Kafka's DefaultErrorHandler can be more than ten requests."""
SHORT_FAILURE_S: Final = 10
LONG_FAILURE_S: Final = 180

Faults = contextlib.AbstractContextManager[list[InjectedFault]]


class FaultNotTriggered(KclusterError):
    """A trial could not trigger its failure. The message says why."""


class Patience(msgspec.Struct, frozen=True, kw_only=True):
    """When a lasting failure ends, if the program has not given up before."""

    min_s: float
    attempt_count: int
    """After `min_s`, the failure ends when the program has made this many attempts, or when it has
    made no attempt for `min_s`."""
    max_s: float

    @classmethod
    def short(cls) -> Patience:
        return cls(min_s=0, attempt_count=ATTEMPTS, max_s=SHORT_FAILURE_S)

    @classmethod
    def fixed(cls, refuse_for: float | None) -> Patience:
        seconds = refuse_for or REFUSE_FOR_S
        return cls(min_s=seconds, attempt_count=0, max_s=seconds)

    @classmethod
    def long(cls, refuse_for: float | None) -> Patience:
        if refuse_for:
            return cls.fixed(refuse_for)
        return cls(min_s=REFUSE_FOR_S, attempt_count=ATTEMPTS, max_s=LONG_FAILURE_S)

    def is_used_up(self, lasted_s: float, attempt_count: int, pause_s: float) -> bool:
        """`pause_s` is the time since the last attempt."""
        has_tried_enough = attempt_count >= self.attempt_count or 0 < self.min_s < pause_s
        return lasted_s >= self.max_s or (lasted_s >= self.min_s and has_tried_enough)


class TrialContext(msgspec.Struct, kw_only=True):
    """What the function of a scenario works with: the running program, its input, and steps to
    inject faults and wait."""

    run: ProgramRun
    profile: Profile
    trial: Trial
    phases: InputPhases
    is_last_point: bool = False
    """Whether a sweep needs no input for further fault points."""
    is_second_try: bool
    """Whether a first try has not triggered the failure, or may have ended it too early."""
    refusal: Refusal | None = None
    """How long a lasting failure has gone on."""

    @property
    def fails_all_partitions(self) -> bool:
        """Whether faults apply to the whole topic, and not only to its busiest partition.

        Results without a key, and the results of a single record, may go to any partition.
        """
        return self.is_second_try or self.trial.is_single

    @property
    def commit_limit_s(self) -> float:
        """How long to wait for a commit during a fault, in seconds.

        A program that has not committed by then counts as a program that does not commit.
        """
        return 1.3 * self.profile.pace.commit_s + 3

    @property
    def busiest_output_partition(self) -> TopicPartition:
        return self.profile.busiest_partition(self.trial.target.name)

    @property
    def failing_partitions(self) -> str:
        """The topic or the partition whose writes fail, as the timeline names it."""
        if self.fails_all_partitions:
            return self.trial.target.name
        return str(self.busiest_output_partition)

    # --- the portions of the input --------------------------------------------------------

    def run_until_fault_point(self) -> None:
        """Start the program, and let it process the input that comes before the fault."""
        run = self.run
        run.start_first_time()
        run.send_input(self.phases.before)
        # The only record under the fault must also be the only one whose results are on their way.
        quiet_s = run.plan.settle if self.trial.is_single else QUIET_S
        if not run.await_processed(quiet_s):
            raise run.unfinished_input_error()
        run.record(FaultBegan, f"{run.commit_verb}: {run.feeder.progress_text}")

    def end_fault(self) -> None:
        """Record that the fault is over, and send the rest of the input, unless that is done."""
        is_rest_due = self.phases.after and not self.run.progress.is_fault_over
        self.run.record(FaultEnded, refusal=self.refusal)
        if is_rest_due:
            self.run.send_input(self.phases.after)

    def restart_with_later_input(self) -> None:
        """End the fault while the program is down, so that it reads repeated and new records."""
        self.run.observe()  # A commit that was stored before the kill belongs to the fault.
        self.end_fault()
        if not self.run.instance.is_started:  # New input starts a job.
            self.run.restart()

    def feed_until_write_fault(self, faults: list[InjectedFault]) -> None:
        """Send the input that belongs under the faults, and wait until a write triggers a fault."""
        self.run.send_input(self.phases.under)
        self.await_write(lambda: count_hits(faults))

    def feed_until_commit_fault(self, faults: list[InjectedFault]) -> None:
        """Send the input that belongs under the faults, and wait until a commit triggers a
        fault."""
        self.run.send_input(self.phases.under)
        self.await_fault(lambda: count_hits(faults), "the program did not commit in time")

    # --- faults ---------------------------------------------------------------------------

    def fail_output_writes(self, **effect: Any) -> Faults:
        """Return a context manager that injects a fault into the Produce requests for the target's
        busiest partition."""
        partition = None if self.fails_all_partitions else self.busiest_output_partition.partition
        return self.fail_writes([self.trial.target.name], partition=partition, **effect)

    def fail_all_writes(self, **effect: Any) -> Faults:
        return self.fail_writes(self.profile.target_topics, **effect)

    def fail_writes(self, topics: Iterable[str], api: str = "Produce", **effect: Any) -> Faults:
        fault_options = (
            {"api": api, "topic": topic, "client_id": client_id, **effect}
            for topic in topics
            for client_id in writers_of(self.run, topic)
        )
        return inject_faults(self.run, fault_options)

    def fail_commits(self, **effect: Any) -> Faults:
        apis = ACKNOWLEDGEMENTS if self.profile.first.is_share_group else COMMITS
        return inject_faults(self.run, [{"api": api, **effect} for api in apis])

    # --- waiting for the moment of a fault ------------------------------------------------

    def await_fault(self, is_triggered: Callable[[], object], failure_reason: str) -> None:
        """Wait until the program has met the fault. Raises FaultNotTriggered if it is done
        first."""
        run = self.run
        run.wait(
            lambda: is_triggered() or run.status(run.plan.settle) is Status.DONE,
            what="the program to trigger the fault",
        )
        if not is_triggered():
            raise FaultNotTriggered(failure_reason)

    def await_write(self, has_written: Callable[[], object]) -> None:
        reason = f"the program wrote nothing to {self.failing_partitions} in time"
        self.await_fault(has_written, reason)

    def await_early_commit(self) -> None:
        """Give a program that does not wait for its writes the time to commit its input."""
        run = self.run
        limit_s = max(self.commit_limit_s, 0 if self.trial.point_fault else AUTO_COMMIT_S)
        run.wait(lambda: run.is_all_committed, limit_s, "a commit that is too early")
        run.note(f"{run.commit_verb} meanwhile: {run.feeder.progress_text}")

    def read_results_under_fault(self, target: Target) -> None:
        """Record the results if the program has committed its input although a dependency fails.

        The checker then sees whether the results depend on that dependency.
        """
        if not target.is_dependency:  # A topic is compared itself.
            return
        state_timeout_s = BLOCKED_STATE_S if target.kind is TargetKind.COMMANDS else 0
        run = self.run
        if run.pace.commits is CommitExtent.NONE or run.progress.extent is not CommitExtent.NONE:
            names = [output.name for output in self.profile.outputs]
            run.record(ResultsRead, results=run.results.read_so_far(names, state_timeout_s))

    def read_state_before_resuming(self) -> None:
        """Record the databases before an old instance goes on with its writes. The checker then
        sees which rows were right until that instance wrote an old value."""
        run = self.run
        if run.results.has_database:
            results = run.results.read_so_far(run.results.state_outputs, BLOCKED_STATE_S)
            run.record(OldInstanceResumes, results=results)

    def await_giving_up(self, count_attempts: Callable[[], int | None], patience: Patience) -> None:
        """Wait until the program gives up a write that is refused: until it has committed all input
        and stopped trying, has written a dead letter, or has exited. A program that outlasts the
        `patience` counts as one that retries for ever. `count_attempts` counts its tries, or
        returns None if it may be trying unseen.

        A commit alone is not enough, because it may be that of earlier records, and because the
        relay of an outbox retries after the commit. If tries cannot be seen, only the second try of
        the trial assumes that there are some. The first shows an ignored failure much sooner.

        A letter in a topic that the program reads itself announces a further try."""
        run = self.run
        begun_s = attempted_s = time.monotonic()
        attempt_count = letter_count = 0
        is_used_up = may_be_too_short = False

        def is_over() -> bool:
            nonlocal attempted_s, attempt_count, letter_count, is_used_up, may_be_too_short
            now_s = time.monotonic()
            seen_count = count_attempts()
            if (seen_count or 0) > attempt_count or (seen_count is None and self.is_second_try):
                attempt_count = seen_count or 0
                attempted_s = now_s
            topics = set(dead_letter_topics(run, self.profile))
            retry_topics = topics & run.history.read_topics
            count = sum(run.history.written[topic] for topic in topics - retry_topics)
            if count > letter_count:
                letter_count = count
                run.history.dead_letters = {
                    topic: run.results.read_unconsumed(topic) for topic in topics - retry_topics
                }
                if build_ledger(run.history, self.profile).dead_lettered:
                    return True
            # A pause of an exponential backoff is about as long as all earlier pauses together.
            pause_s = now_s - attempted_s
            has_stopped = pause_s > attempted_s - begun_s + 2 * run.plan.settle
            is_done = run.is_all_committed or run.has_exited_orderly
            if has_stopped and is_done and not any(map(run.results.read_unconsumed, retry_topics)):
                may_be_too_short = seen_count is None
                return True
            is_used_up = patience.is_used_up(now_s - begun_s, attempt_count, pause_s)
            return is_used_up

        run.wait(is_over, patience.max_s + 1, "the program to give up its retries")
        is_retrying = is_used_up and not run.is_all_committed and run.progress.exit is None
        lasted_s = time.monotonic() - begun_s
        self.refusal = Refusal(
            seconds=round(min(lasted_s, patience.max_s), 1),
            attempt_count=attempt_count,
            is_outlasted=is_retrying and patience.min_s > 0,
            may_be_too_short=may_be_too_short,
        )


def writers_of(run: ProgramRun, topic: str) -> Iterable[str | None]:
    """Return the client ids whose writes to a topic fail, or None for all. If the program writes to
    its own input, only its own clients get the fault there."""
    if topic not in run.plan.inputs:
        return [None]
    connections = run.cluster.producer_connections().values()
    return {connection.client_id for connection in connections if topic in connection.writes_to}


@contextlib.contextmanager
def inject_faults(
    run: ProgramRun, fault_options: Iterable[dict[str, Any]]
) -> Iterator[list[InjectedFault]]:
    """Inject a fault of requests for each set of options, until the end of the `with` block."""
    with contextlib.ExitStack() as stack:
        faults = [
            stack.enter_context(run.cluster.fault.request(**options)) for options in fault_options
        ]
        yield faults
        run.count_failed_requests(count_hits(faults))


def count_hits(faults: list[InjectedFault]) -> int:
    """Return how many requests have triggered these faults."""
    return sum(fault.hit_count for fault in faults)
