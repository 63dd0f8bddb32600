"""The trials in which a database or an HTTP service fails, through its relay or by `--break`."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Final

from kcluster.tools.trials.break_and_repair import break_then_repair
from kcluster.tools.trials.dependencies import REGISTRY
from kcluster.tools.trials.deploy_and_outage_trials import replace_instance
from kcluster.tools.trials.relay import RelayFailure, TcpRelay
from kcluster.tools.trials.run import STATE
from kcluster.tools.trials.trial_context import TrialContext

BROKEN_STATE_S: Final = 10
"""How long the command of `--state` may take while the command of `--break` may be blocking it."""

_EFFECTS: Final = {
    RelayFailure.RESET: "are reset, and new connections are refused",
    RelayFailure.UNAVAILABLE: "get the status 503",
    RelayFailure.HOLD: "get no response, and are reset in the end",
}


def _warm_up_and_get_relay(trial: TrialContext) -> TcpRelay:
    """Let the program process the input that comes before the fault, and return the relay of the
    dependency under test. The program is restarted if it is likely to have all responses in a
    cache."""
    trial.run_until_fault_point()
    if trial.is_second_try or trial.output == REGISTRY:
        trial.run.restart()
    return trial.run.dependencies.relays[trial.output]


@contextlib.contextmanager
def _trigger_relay_failure(
    trial: TrialContext, relay: TcpRelay, failure: RelayFailure, is_due: Callable[[], bool] = bool
) -> Iterator[None]:
    """Make the relay fail, send the input that belongs under the fault, and enter the `with` block
    once a request of the program has hit the failure. The failure ends with the block."""
    with relay.inject_failure(failure, is_due):
        trial.run.send_input(trial.input_during_fault)
        trial.await_fault(lambda: relay.hit_count, "no request reached the relay during the fault")
        yield


def _save_results_under_fault(trial: TrialContext, timeout_s: float = 0) -> None:
    """Save the program's current results if it has committed its input although the dependency is
    failing. If none of them is missing, the compared results do not depend on the dependency, and
    the trial is inconclusive."""
    if trial.run.feeder.is_nearly_consumed:
        names = [output.name for output in trial.reference.outputs]
        trial.results_under_fault = {n: trial.run.results_so_far(n, timeout_s) for n in names}


def kill_during_request(trial: TrialContext) -> None:
    """Kill the program while its request to a dependency hangs, to see whether it commits input
    whose results are not stored yet."""
    run, relay = trial.run, _warm_up_and_get_relay(trial)
    position = run.feeder.position
    with _trigger_relay_failure(trial, relay, RelayFailure.HOLD):
        run.log_step(f"its requests to {trial.output} are not forwarded")
        trial.await_early_commit()
        _save_results_under_fault(trial)
        # Workers may commit their own records, and with them an earlier one that is not stored.
        if run.feeder.position == position and relay.end_failure(still_held=1):
            run.log_step("all requests but the first are forwarded")
            trial.await_early_commit()
        run.kill()
        relay.reset_connections()
    run.restart()


def fail_requests(trial: TrialContext, failure: RelayFailure = RelayFailure.RESET) -> None:
    """Make the requests to a dependency fail, to see whether the program notices."""
    run, relay = trial.run, _warm_up_and_get_relay(trial)
    with _trigger_relay_failure(trial, relay, failure):
        run.log_step(f"its requests to {trial.output} {_EFFECTS[failure]}")
        # Nobody sees the tries at a port that refuses them, so the program may always be trying.
        is_refusing = failure is RelayFailure.RESET
        count_attempts = itertools.count().__next__ if is_refusing else lambda: relay.hit_count
        trial.await_giving_up(count_attempts)
        _save_results_under_fault(trial)
        if failure is RelayFailure.HOLD:
            trial.outlasted_s = 0  # Many programs have no timeout.
            relay.reset_connections(only_held=True)
    run.log_step_with_offsets("the refusal ends")


def drop_response(trial: TrialContext) -> None:
    """Drop a response of the dependency, to see whether the program's retry takes effect twice. The
    response that is lost is the first one after which the results have changed, such as that to
    COMMIT. If the dependency has no results, it is the first of all."""
    run, relay = trial.run, _warm_up_and_get_relay(trial)
    output = trial.output if trial.output in run.dependencies.sinks else STATE
    can_change = output in trial.reference.first.results and trial.output != REGISTRY
    before = run.results_so_far(output) if can_change and not trial.is_second_try else None

    def should_drop_response() -> bool:
        return before is None or run.results_so_far(output) != before

    with _trigger_relay_failure(trial, relay, RelayFailure.LOSE_RESPONSE, should_drop_response):
        run.log_step(f"a request to {trial.output} takes effect, and its connection is reset")


def deploy_during_request(trial: TrialContext, *, overlaps: bool = True) -> None:
    """Replace the program's instance while its request hangs, to see whether it commits unfinished
    work at a rebalance or at SIGTERM."""
    run, relay = trial.run, _warm_up_and_get_relay(trial)

    def forward_new_requests() -> None:
        if run.dependencies.relays[trial.output] is relay:  # It has a fixed port.
            relay.end_failure(still_held=relay.hit_count)

    def release_held_request(has_ended: bool) -> None:
        if has_ended:
            relay.reset_connections(only_held=True)
        relay.end_failure()

    with _trigger_relay_failure(trial, relay, RelayFailure.HOLD):
        run.log_step(f"its requests to {trial.output} wait")
        replace_instance(trial, release_held_request, forward_new_requests if overlaps else None)


def kill_while_broken(trial: TrialContext) -> None:
    """Kill the program while `--break` is in effect, to see whether it commits input whose results
    it cannot store yet."""
    trial.run_until_fault_point()
    with break_then_repair(trial.run):
        trial.run.send_input(trial.input_during_fault)
        trial.await_early_commit()
        _save_results_under_fault(trial, BROKEN_STATE_S)
        trial.run.kill()
    trial.run.restart()


def break_until_program_gives_up(trial: TrialContext) -> None:
    """Keep `--break` in effect for a while, to see whether the program gives up on results that it
    cannot store. Its retries cannot be counted."""
    trial.run_until_fault_point()
    with break_then_repair(trial.run):
        trial.run.send_input(trial.input_during_fault)
        trial.await_giving_up(lambda: 1)
        _save_results_under_fault(trial, BROKEN_STATE_S)


def sigterm_while_broken(trial: TrialContext) -> None:
    """Send SIGTERM while `--break` is in effect, to see whether the program commits what it could
    not store yet."""
    trial.run_until_fault_point()
    with contextlib.ExitStack() as breakage:
        breakage.enter_context(break_then_repair(trial.run))
        trial.run.send_input(trial.input_during_fault)
        trial.await_early_commit()
        _save_results_under_fault(trial, BROKEN_STATE_S)
        replace_instance(trial, lambda has_ended: breakage.close(), None)
