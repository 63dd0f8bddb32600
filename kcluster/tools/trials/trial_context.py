"""The steps of which trials consist: portions of the input, faults, and waits for the program.

The input comes in three portions: one before the fault, one under it, and one after the repair. A
fault is set before its records exist, and each next step waits for what the brokers see. So the
outcome does not depend on how fast the program or the machine is.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgspec

from kcluster.basics.model import TopicPartition
from kcluster.cluster.faults import InjectedFault
from kcluster.errors import KclusterError
from kcluster.tools.trials import dead_letters
from kcluster.tools.trials.feeders import Item
from kcluster.tools.trials.reference_runs import Baseline, InputPhases
from kcluster.tools.trials.result_comparison import ResultRecord
from kcluster.tools.trials.run import QUIET_S, ProgramRun

COMMITS: Final = ("OffsetCommit", "TxnOffsetCommit")
ACKNOWLEDGEMENTS: Final = ("ShareAcknowledge", "ShareFetch")
"""A member of a share group also acknowledges records with its next fetch (KIP-932)."""

UNTIL_HEALED_S: Final = 3600
"""A delay that ends with its fault."""

Faults = contextlib.AbstractContextManager[list[InjectedFault]]


class FaultNotTriggered(KclusterError):
    """A trial could not trigger its failure. The message says why."""


class TrialNotApplicable(KclusterError):
    """The failure cannot happen to this program. The message says why."""


class TrialContext(msgspec.Struct):
    """What the function of a trial works with: the running program, its input, and steps to inject
    faults and wait."""

    run: ProgramRun
    reference: Baseline
    portions: InputPhases
    output: str
    """The output whose writes fail, or the dependency."""
    is_second_try: bool
    """Whether a first try has not triggered the failure."""
    is_rest_sent: bool = False
    """Whether the trial itself has sent the portion that comes after the fault."""
    outlasted_s: float = 0
    """For how many seconds writes were refused, if the program was still retrying at the end;
    otherwise 0."""
    results_under_fault: dict[str, list[ResultRecord]] | None = None
    """The results at the end of a dependency's failure, if the program has committed its input."""

    @property
    def fails_all_partitions(self) -> bool:
        """Whether faults apply to the whole topic, and not only to its busiest partition. Results
        without a key, and those of a single record, may go to any partition."""
        return self.is_second_try or self.portions.is_single

    @property
    def input_during_fault(self) -> list[Item]:
        return self.run.encoded_records(self.portions.under)

    @property
    def input_after_fault(self) -> list[Item]:
        return self.run.encoded_records(self.portions.after)

    @property
    def commit_limit_s(self) -> float:
        """How long to wait for a commit during a fault, in seconds. A program that has not
        committed by then counts as one that does not."""
        return 1.3 * self.run.setup.commit_s + 3

    @property
    def is_output_a_topic(self) -> bool:
        """Whether the output is a topic."""
        return self.output in self.reference.output_topics

    @property
    def busiest_output_partition(self) -> TopicPartition:
        return self.reference.busiest_partition(self.output)

    @property
    def fault_target(self) -> str:
        return self.output if self.fails_all_partitions else str(self.busiest_output_partition)

    def run_until_fault_point(self) -> None:
        """Start the program, and let it process and commit the input that comes before the
        fault."""
        run = self.run
        run.start_first_time()
        run.check_database_is_clean()
        run.send_input(run.encoded_records(self.portions.before))
        # The only record under the fault must also be the only one whose results are on their way.
        quiet_s = run.plan.settle if self.portions.is_single else QUIET_S
        if not run.wait(lambda: run.is_done(quiet_s)):
            raise run.unfinished_input_error()
        run.log_step(f"{run.commit_verb}: {run.feeder.progress_text}")

    # --- faults ---------------------------------------------------------------------------

    def fail_output_writes(self, **effect: Any) -> Faults:
        """Return a context manager that injects a fault into the Produce requests for the output's
        busiest partition."""
        partition = None if self.fails_all_partitions else self.busiest_output_partition.partition
        return self._fail_writes([self.output], partition=partition, **effect)

    def fail_all_writes(self, **effect: Any) -> Faults:
        return self._fail_writes(self.reference.output_topics, **effect)

    def _fail_writes(self, topics: Iterable[str], **effect: Any) -> Faults:
        """Return a context manager that injects a Produce fault for each topic. If the program
        writes to its own input, only its own clients get the fault there."""
        run = self.run
        return self.inject_faults(
            {"api": "Produce", "topic": topic, "client_id": client_id, **effect}
            for topic in topics
            for client_id in (run.writer_client_ids(topic) if topic in run.plan.inputs else [None])
        )

    def fail_commits(self, **effect: Any) -> Faults:
        apis = ACKNOWLEDGEMENTS if self.reference.first.is_share_group else COMMITS
        return self.inject_faults({"api": api, **effect} for api in apis)

    @contextlib.contextmanager
    def inject_faults(self, wanted: Iterable[dict[str, Any]]) -> Iterator[list[InjectedFault]]:
        inject = self.run.cluster.fault.request
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(inject(**options)) for options in wanted]

    @contextlib.contextmanager
    def hold_writes_or_commits(self) -> Iterator[None]:
        """During the `with` block, the brokers stall the program's writes, or its commits if it
        writes no topic. The program is fed input until one of these requests is stalled."""
        hold = self.fail_all_writes if self.is_output_a_topic else self.fail_commits
        with hold(delay=UNTIL_HEALED_S) as faults:
            if self.is_output_a_topic:
                self.feed_until_write_fault(faults)
            else:
                self.feed_until_commit_fault(faults)
            self.run.log_step(f"its {'write' if self.is_output_a_topic else 'commit'} waits")
            yield

    # --- waiting --------------------------------------------------------------------------

    def await_fault(self, is_triggered: Callable[[], object], failure_reason: str) -> None:
        """Wait until the program has met the fault. Raises FaultNotTriggered if it is done
        first."""
        run, what = self.run, "the program to trigger the fault"
        run.wait(lambda: is_triggered() or run.is_done(run.plan.settle), what=what)
        if not is_triggered():
            raise FaultNotTriggered(failure_reason)

    def await_write(self, has_written: Callable[[], object]) -> None:
        self.await_fault(has_written, f"the program wrote nothing to {self.fault_target} in time")

    def feed_until_write_fault(self, faults: list[InjectedFault]) -> None:
        """Send the input that belongs under the faults, and wait until a write triggers one."""
        self.run.send_input(self.input_during_fault)
        self.await_write(lambda: count_hits(faults))

    def feed_until_commit_fault(self, faults: list[InjectedFault]) -> None:
        """Send the input that belongs under the faults, and wait until a commit triggers one."""
        self.run.send_input(self.input_during_fault)
        self.await_fault(lambda: count_hits(faults), "the program did not commit in time")

    def await_early_commit(self) -> None:
        """Give a program that does not wait for its writes the time to commit its input."""
        run = self.run
        run.wait(
            lambda: run.feeder.is_all_consumed, self.commit_limit_s, "a commit that is too early"
        )
        run.log_step(f"{run.commit_verb} meanwhile: {run.feeder.progress_text}")

    def await_giving_up(self, count_attempts: Callable[[], int]) -> None:
        """Wait until the program gives up a write that is refused: until it has committed all input
        and stopped trying, has written a dead letter, or has exited. A program that retries for the
        time of `--refuse-for` counts as one that retries for ever. `count_attempts` counts its
        tries.

        A commit alone is not enough, because it may be that of earlier records, and because the
        relay of an outbox retries after the commit."""
        run = self.run
        begun_s = hit_s = time.monotonic()
        hit_count = diverted_count = 0

        def has_given_up() -> bool:
            nonlocal hit_s, hit_count, diverted_count
            now_s, old_hits, old_diverted = time.monotonic(), hit_count, diverted_count
            hit_count, diverted_count = (
                count_attempts(),
                sum(self._dead_letter_end_offsets().values()),
            )
            if hit_count > old_hits:
                hit_s = now_s
            if diverted_count > old_diverted:
                letters = self.dead_letter_records()
                if dead_letters.match_dead_letters(letters, run.setup.inputs).inputs:
                    return True
            # A pause of an exponential backoff is about as long as all earlier ones together.
            has_stopped = now_s - hit_s > hit_s - begun_s + 2 * run.plan.settle
            return has_stopped and (run.feeder.is_all_consumed or run.has_exited_cleanly)

        is_over = run.wait(has_given_up, run.plan.refuse_for, "the program to give up its retries")
        if not (is_over or run.feeder.is_all_consumed) and run.instance.exit_code is None:
            self.outlasted_s = run.plan.refuse_for

    def _dead_letter_end_offsets(self) -> dict[TopicPartition, int]:
        used = {tp.topic for tp, end in self.reference.first.ends.items() if end}
        used |= {*self.run.plan.inputs}
        return {
            tp: end
            for tp, end in self.run.ends.items()
            if end and tp.topic not in used and not self.run.is_library_topic(tp.topic)
        }

    def dead_letter_records(self) -> list[ResultRecord]:
        """The records in topics that are empty without faults, such as dead-letter topics."""
        topics = sorted({tp.topic for tp in self._dead_letter_end_offsets()})
        return [result for topic in topics for result in self.run.read_results(topic)]


def count_hits(faults: list[InjectedFault]) -> int:
    """Return how many requests have triggered these faults."""
    return sum(fault.hit_count for fault in faults)
