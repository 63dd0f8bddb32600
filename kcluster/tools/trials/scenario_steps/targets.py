"""How each kind of target holds a request of the program, refuses it, or loses its response."""

from __future__ import annotations

import abc
import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from kcluster.cluster.faults import InjectedFault
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.fault_points import REGISTRY, Failure, TargetKind
from kcluster.tools.trials.program_checks.results import Results
from kcluster.tools.trials.scenario_steps.break_and_repair import break_then_repair
from kcluster.tools.trials.scenario_steps.context import (
    UNTIL_HEALED_S,
    TrialContext,
    count_hits,
)

LOCKED_MIN_S: Final = 2
LOCKED_FACTOR: Final = 5
"""A read of a database that takes this many times as long as before, and at least LOCKED_MIN_S,
waits for a lock of the program. The program cannot release it while its response is held."""


def broker_fault_options(failure: Failure, error: str) -> dict[str, Any]:
    """Return the options with which a broker injects the failure. It refuses with `error`."""
    match failure:
        case Failure.REFUSE:
            return {"error": error}
        case Failure.HOLD:
            return {"delay": UNTIL_HEALED_S}
        case Failure.LOSE_RESPONSE:
            return {"after": True, "close": True, "times": 1}
    assert failure.never_responds
    return {"after": failure.is_of_response, "no_answer": True}


class FaultTarget(abc.ABC):
    """A place at which the writes of the program can fail."""

    def __init__(self, context: TrialContext) -> None:
        self._context = context
        self._run = context.run

    @abc.abstractmethod
    def fail(self, failure: Failure) -> contextlib.AbstractContextManager[None]:
        """Return a context manager that injects the failure, sends the input that belongs under it,
        and enters its block once the program has met it. The failure ends with the block. Raises
        FaultNotTriggered."""

    def count_attempts(self) -> int | None:
        """Return how many requests have met the failure, or None if the program may always be
        trying."""
        return 0

    def await_early_commit(self) -> None:
        """Give a program that does not wait for its writes the time to commit its input."""
        self._context.await_early_commit()
        self._context.read_results_under_fault(self._context.trial.target)

    def let_new_instance_pass(self) -> None:  # noqa: B027 - Most targets need no step.
        """Let the requests of a second instance pass, if the target can tell them apart."""

    def release(self, *, drops_requests: bool) -> None:
        """End a hold. The requests that wait take effect, unless they are dropped."""
        raise NotImplementedError


def open_target(context: TrialContext) -> FaultTarget:
    """Let the program process the input that comes before the fault, and return the target."""
    context.run_until_fault_point()
    match context.trial.target.kind:
        case TargetKind.TOPIC:
            return _Topic(context)
        case TargetKind.COMMITS:
            return _Commits(context)
        case TargetKind.TCP | TargetKind.HTTP:
            return RelayTarget(context, context.trial.target.name)
        case TargetKind.COMMANDS:
            return _Commands(context)


class _Topic(FaultTarget):
    _ERROR: Final = "TOPIC_AUTHORIZATION_FAILED"
    _NOTES: Final = {
        Failure.DROP: "its write to {} gets no response, and is not stored",
        Failure.HOLD: "its write to {} waits",
        Failure.REFUSE: "writes to {} fail with " + _ERROR,
        Failure.LOSE_RESPONSE: "one write to {} is stored, but its response is lost",
    }
    _faults: list[InjectedFault]

    @contextlib.contextmanager
    def fail(self, failure: Failure) -> Iterator[None]:
        effect = broker_fault_options(failure, self._ERROR)
        with self._context.fail_output_writes(**effect) as self._faults:
            self._context.feed_until_write_fault(self._faults)
            self._run.note(self._NOTES[failure].format(self._context.failing_partitions))
            yield

    def count_attempts(self) -> int:
        return count_hits(self._faults)

    def release(self, *, drops_requests: bool) -> None:
        with contextlib.ExitStack() as stack:
            if drops_requests:  # A request that is released meets the faults that remain.
                stack.enter_context(self._context.fail_output_writes(close=True))
            for fault in self._faults:
                fault.heal()


class _Commits(FaultTarget):
    """A database that kcluster cannot make fail. A program that commits before it writes there
    waits for the response to its commit, so that response is withheld."""

    @contextlib.contextmanager
    def fail(self, failure: Failure) -> Iterator[None]:
        assert failure is Failure.DROP
        with self._context.fail_commits(after=True, no_answer=True) as faults:
            self._context.feed_until_commit_fault(faults)
            self._run.note("its commit is stored, but gets no response")
            yield

    def await_early_commit(self) -> None:
        """The commit is stored already, and any delay would let the write follow."""


class RelayTarget(FaultTarget):
    def __init__(self, context: TrialContext, name: str) -> None:
        """Restart the program if it is likely to have all responses in a cache."""
        super().__init__(context)
        self._name = name
        if context.is_second_try or self._name == REGISTRY:
            self._run.restart()
        self._relay = self._run.dependencies.relays[self._name]
        self._position = self._run.feeder.position
        self._failure: Failure | None = None

    @contextlib.contextmanager
    def fail(self, failure: Failure) -> Iterator[None]:
        run = self._run
        self._failure = failure
        is_due = self._watch_results() if failure.is_of_response else None
        with self._relay.inject_failure(failure, is_due):
            run.send_input(self._context.phases.under)
            reason = "no request reached the proxy during the fault"
            self._context.await_fault(lambda: self._relay.hit_count, reason)
            run.note(failure.value.format(self._name))
            yield
            run.count_failed_requests(self.count_attempts())

    def _watch_results(self) -> Callable[[], bool] | None:
        """Return a function that says whether the results have changed since this call.

        The first response after such a change fails, such as the response to COMMIT. If the
        dependency has no results, return None, so that its very first response fails.
        """
        run = self._run
        outputs = self._context.profile.database_outputs
        if self._name in run.dependencies.sinks:
            outputs = {self._name}
        if self._context.is_second_try or not outputs or self._name == REGISTRY:
            return None

        def of_outputs(results: Results) -> Results:
            return {name: results.get(name, []) for name in outputs}

        begun_s = time.monotonic()
        before = of_outputs(run.results.read_so_far(outputs))
        timeout_s = max(LOCKED_FACTOR * (time.monotonic() - begun_s), LOCKED_MIN_S)

        def have_results_changed() -> bool:
            try:
                return of_outputs(run.results.read(outputs, timeout_s)) != before
            except Unhealthy:
                return False

        return have_results_changed

    def count_attempts(self) -> int | None:
        """Nobody sees the tries at a port that refuses them."""
        return None if self._failure is Failure.REFUSE else self._relay.hit_count

    def await_early_commit(self) -> None:
        super().await_early_commit()
        # Workers may commit their own records, and with them an earlier one that is not stored.
        if self._run.feeder.position == self._position and self._relay.end_failure(still_held=1):
            self._run.note("all requests but the first are forwarded")
            self._context.await_early_commit()

    def let_new_instance_pass(self) -> None:
        if self._run.dependencies.relays[self._name] is self._relay:  # The relay has a fixed port.
            self._relay.end_failure(still_held=self._relay.hit_count)

    def release(self, *, drops_requests: bool) -> None:
        if drops_requests:
            self._relay.reset_connections(only_held=True)
        self._relay.end_failure()


class _Commands(FaultTarget):
    """What `--break` breaks. It fails in one way only, and nobody sees its requests."""

    _breakage: contextlib.ExitStack[bool | None]

    @contextlib.contextmanager
    def fail(self, failure: Failure) -> Iterator[None]:
        with contextlib.ExitStack() as self._breakage:
            self._breakage.enter_context(break_then_repair(self._run))
            self._run.count_failed_requests(None)
            self._run.send_input(self._context.phases.under)
            if failure is Failure.HOLD:
                self.await_early_commit()  # By then, a write has met the break.
            yield

    def release(self, *, drops_requests: bool) -> None:
        self._breakage.close()
