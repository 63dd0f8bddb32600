"""Runs the steps of a scenario against a cluster, while other threads write to it."""

from __future__ import annotations

import contextlib
import itertools
import math
import subprocess
import time
from collections.abc import Callable, Iterator
from random import Random
from typing import Final

import msgspec

from kcluster.basics.clock import wall_ms
from kcluster.basics.command_hints import variables_for_cluster
from kcluster.basics.interpreter import child_environment, python_command
from kcluster.cluster.operations.repair import repair
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import (
    EXIT_CHECK_FAILED,
    EXIT_UNHEALTHY,
    InvalidInput,
    NotFound,
    NotRunning,
    UsageError,
)
from kcluster.observe.event_traces import Died, is_kind, trace_of
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.processes.datadir.journal_follower import JournalFollower
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.tools.chaos.load_checks.fault_periods import ENDS, command_effect_time_ms
from kcluster.tools.chaos.scenarios.scenario import (
    SHIPPED,
    Scenario,
    ScenarioStep,
    find_scenario,
    is_condition_met,
    missing_condition_target,
    missing_fault_target,
    pick_duration_ms,
    resolve_placeholders,
    scenario_path,
    split_with_dummy_placeholders,
    undetected_dead_brokers,
)
from kcluster.wire.bus.control import Refused
from kcluster.wire.bus.events import LASTING_TYPES, ClusterEvent

POLL_S: Final = 0.1
"""How often states are compared with the conditions of steps."""

FIRST_POLL_S: Final = 0.01
"""How often conditions are checked in the first second, until the load is writing, so that the
first step begins early."""

END_S: Final = 30.0
"""How long a command may go on when the scenario is over."""

STATE_WAIT_S: Final = 30.0
"""How long a run that ends with its steps waits for the state of the next step."""

FAULT_TYPES: Final = LASTING_TYPES | {"clock"}
"""The types of the events that show the effect of a command. Decoding the many events of partitions
would delay the threads of the load."""

CHECK_OPTIONS: Final = ("--check", "--max-outage")
"""A step with one of these options asks for a check, which passes only with exit code 0."""

_REFUSED: Final = msgspec.json.Decoder(Refused)


def load_valid_scenario(name: str) -> Scenario:
    """Return the scenario with this name or path. Raises UsageError when there is none, or when it
    has a mistake, such as an unknown command or an invalid value of an option."""
    scenario = find_scenario(name)
    path = scenario_path(name)
    if path.parent == SHIPPED:
        return scenario
    if error := find_command_error(scenario):
        why = f"{error.what}; {error.why}" if error.why else error.what
        raise InvalidInput(f"{path} is not a scenario", why, error.hint)
    return scenario


def find_command_error(scenario: Scenario) -> UsageError | None:
    """Return the error for the first command of a scenario that the command line would refuse."""
    texts = [text for step in scenario.steps for text in step.commands]
    commands = msgspec.json.encode({text: split_with_dummy_placeholders(text) for text in texts})
    checker = python_command("kcluster.cli.scenario_step", "--check")
    env = child_environment()
    completed = subprocess.run(checker, env=env, input=commands, capture_output=True, check=False)
    return _step_error(completed.stdout, completed.returncode)


def _asks_for_check(words: list[str]) -> bool:
    return any(word.partition("=")[0] in CHECK_OPTIONS for word in words)


def _is_verdict_about_topics(words: list[str], failure: UsageError) -> bool:
    """Return whether the exit code of a kill is only the verdict that `kill-broker` gives unasked,
    as with --wait recovered. The run examines the same topics itself."""
    is_verdict = failure.exit_code in (EXIT_UNHEALTHY, EXIT_CHECK_FAILED)
    return words[0] == "kill-broker" and is_verdict and not _asks_for_check(words)


def _lacks_result_of_check(words: list[str], failure: UsageError, before: ClusterSnapshot) -> bool:
    """Return whether a failed command has left its check without a result. There was nothing to
    check if its arguments were refused, or if the cluster or the named broker was down already."""
    if not _asks_for_check(words):
        return False
    named = set(itertools.takewhile(str.isdigit, words[1:]))
    is_down = any(str(broker.id) in named and broker.pid is None for broker in before.brokers)
    return not (is_down or isinstance(failure, InvalidInput | NotFound | NotRunning))


def _step_error(stdout: bytes, exit_code: int) -> UsageError | None:
    """Return the error that the child process for a scenario's command has reported, or None if the
    command succeeded. `stdout` is its standard output."""
    if stdout:
        return _REFUSED.decode(stdout).to_error()
    return UsageError(f"exit code {exit_code}") if exit_code else None


def _broker_ids(state: ClusterSnapshot) -> list[int]:
    return sorted(broker.id for broker in state.brokers)


def _run_command(
    words: list[str], cluster: str, is_over: Callable[[], bool], on_poll: Callable[[], None]
) -> UsageError | None:
    """Run a command of kcluster, and return its error. `on_poll` is called while it runs."""
    with subprocess.Popen(
        python_command("kcluster.cli.scenario_step", *words),
        env=child_environment() | variables_for_cluster(cluster),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as process:
        limit_s: float | None = None
        try:
            while limit_s is None or time.monotonic() <= limit_s:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    refused, _ = process.communicate(timeout=POLL_S)
                    return _step_error(refused, process.returncode)
                on_poll()
                if limit_s is None and is_over():
                    limit_s = time.monotonic() + END_S
        finally:
            process.kill()
    return UsageError(f"it was still running {END_S:g} s after the end of the run")


class PendingStep(msgspec.Struct):
    """A step that is still to run."""

    step: ScenarioStep
    at_s: float | None
    """Time since the beginning; None for a step that waits for a state or for the step before
    it."""
    killed: set[int] = set()
    """The brokers that the step has killed silently. The step is repeated only when these brokers
    are fenced."""
    has_run: bool = False


class _BrokerRound(msgspec.Struct):
    """How far a step with {each} has come."""

    done_ms: dict[int, float] = {}
    """For each broker, when the last of its commands took effect, by the wall clock. The time is
    infinite until they have all succeeded."""
    problem: str = ""
    """The error at which the step has stopped."""


class _CommandEffect:
    """Finds in the journal what a command does that is started now."""

    def __init__(self, cluster: str) -> None:
        self._journal = JournalFollower(cluster_directory(cluster) / "logs")
        self._started_ms = wall_ms()
        self._events: list[ClusterEvent] = []
        self.fault_ms: int | None = None
        """When the first fault since the start of the command began, by the wall clock."""

    def read_journal(self) -> None:
        count = len(self._events)
        self._events += self._journal.new_events(FAULT_TYPES)
        if self.fault_ms is None and len(self._events) > count:
            # The fault of an earlier command may end before this command has done anything.
            others = [event for event in self._events if not is_kind(event, *ENDS)]
            at_ms = command_effect_time_ms(others, self._started_ms)
            self.fault_ms = at_ms if at_ms > self._started_ms else None

    def time_ms(self) -> int:
        """Return when the command took effect. A command such as `heal` only ends faults."""
        return self.fault_ms or command_effect_time_ms(self._events, self._started_ms)

    def silently_dead_brokers(self) -> set[int]:
        """Return the brokers that have exited without the cluster being told."""
        return {
            event.broker
            for event in self._events
            if isinstance(trace := trace_of(event), Died) and trace.is_silent
        }

    def close(self) -> None:
        self._journal.close()


class StepRunner:
    def __init__(
        self,
        scenario: Scenario,
        cluster: str,
        topic: str,
        seed: int,
        on_step: Callable[[int, str, str], None],
        is_writing: Callable[[], bool],
        ended_ms: Callable[[], int | None] = lambda: None,
    ) -> None:
        """Prepare to run the steps of a scenario.

        `on_step` is called as soon as a command has taken effect, with the wall clock time of that
        in ms, its text, and why it failed (or ""). It is called again only if the command fails
        later. `is_writing` says whether a record of the load was acknowledged. `ended_ms` returns
        when the run ended, by the wall clock, or None while it goes on."""
        self._cluster = cluster
        self._topic = topic
        self._random = Random(seed)
        self._note = on_step
        self._is_writing = is_writing
        self._ended_ms = ended_ms
        self._begun = 0.0
        self._advanced_s = 0.0
        """When a step last ended its first run, as a time since the beginning."""
        self.finished_ms = math.inf
        """When each step had run once, by the wall clock. A step whose state has not come within
        `STATE_WAIT_S` is not waited for."""
        self._rounds = {
            place: _BrokerRound()
            for place, step in enumerate(scenario.steps)
            if step.is_for_each_broker
        }
        self._due = [PendingStep(step, self._first_run_s(step)) for step in scenario.steps]
        self._connections = ProcessConnections.for_cluster(cluster)
        self._errors: dict[str, UsageError] = {}
        """The last error of each command that has failed."""
        self._succeeded: set[str] = set()
        self.failed_checks: set[str] = set()
        """A message for each command whose check has failed or has no result. The run's own check
        may not see the reason."""
        self._without_target: dict[str, list[str]] = {}
        """The words of each `fault` command whose topic or partition did not exist when it ran."""

    def _first_run_s(self, step: ScenarioStep) -> float | None:
        text = step.at or step.every
        return pick_duration_ms(text, self._random) / 1000 if text and not step.when else None

    def run(self, is_over: Callable[[], bool]) -> None:
        """Run the steps until `is_over`. Steps that are due at the same time run in their order."""
        self._begun = time.monotonic()
        while not is_over():
            now_s = time.monotonic() - self._begun
            is_under_way = self._is_writing() or now_s > 1
            poll_s = POLL_S if is_under_way else FIRST_POLL_S
            if self._is_finished(now_s):
                self.finished_ms = min(self.finished_ms, wall_ms())
            place = next((i for i, due in enumerate(self._due) if self._is_due(due, now_s)), None)
            if place is None:
                time.sleep(poll_s)
                continue
            due = self._due[place]
            is_first_run = not due.has_run
            if place in self._rounds:
                self._run_for_each_broker(due, self._rounds[place], is_over)
            else:
                for text in due.step.commands:
                    if not is_over():
                        self._run_step_command(due, text, is_over)
            if is_first_run:
                self._advanced_s = time.monotonic() - self._begun
            self._schedule_next(place)

    def _is_finished(self, now_s: float) -> bool:
        waiting = [due for due in self._due if not due.has_run]
        if any(due.at_s is not None for due in waiting):
            return False
        return not waiting or now_s > self._advanced_s + STATE_WAIT_S

    def _run_for_each_broker(
        self, due: PendingStep, progress: _BrokerRound, is_over: Callable[[], bool]
    ) -> None:
        """Run the commands of a step for one broker after the other. A failure ends the round,
        because the next fault would meet a cluster that may not have recovered."""
        ids = _broker_ids(self._cluster_state())
        progress.done_ms = {id: progress.done_ms.get(id, math.inf) for id in ids}
        for id in ids:
            effects_ms = []
            for text in due.step.commands:
                if is_over():
                    return
                effect_ms = self._run_step_command(due, text, is_over, each=id)
                if effect_ms is None:
                    progress.problem = self._errors.pop(text).what
                    return
                effects_ms.append(effect_ms)
            progress.done_ms[id] = min(progress.done_ms[id], max(effects_ms))

    def _is_due(self, due: PendingStep, now_s: float) -> bool:
        if due.killed:
            # Otherwise a short `every` would kill faster than the cluster can notice it.
            due.killed &= undetected_dead_brokers(self._cluster_state())
            if not due.killed:
                due.at_s = now_s + pick_duration_ms(due.step.every, self._random) / 1000
            return False
        if due.at_s is not None:
            return now_s >= due.at_s
        if due.step.waits_for_first_ack:
            return self._is_writing()
        condition = due.step.when
        return bool(condition) and is_condition_met(condition, self._cluster_state(), self._topic)

    def _schedule_next(self, place: int) -> None:
        now_s = time.monotonic() - self._begun
        due = self._due[place]
        if place + 1 < len(self._due):
            following = self._due[place + 1]
            if following.step.after and following.at_s is None:
                following.at_s = now_s + pick_duration_ms(following.step.after, self._random) / 1000
        if due.step.every:
            due.at_s = now_s + pick_duration_ms(due.step.every, self._random) / 1000
        else:
            self._due[place] = PendingStep(due.step, float("inf"), has_run=due.has_run)

    def _cluster_state(self) -> ClusterSnapshot:
        return self._connections.snapshot()

    def _run_step_command(
        self, due: PendingStep, text: str, is_over: Callable[[], bool], each: int | None = None
    ) -> int | None:
        """Run one command of a step. Return when it took effect, or None if it has failed."""
        due.has_run = True
        try:
            state = self._cluster_state()
            words = resolve_placeholders(text, state, self._topic, self._random, each)
        except UsageError as error:
            self._errors[text] = error
            self._note(wall_ms(), text, error.what)
            return None
        line = " ".join(words)
        with contextlib.closing(_CommandEffect(self._cluster)) as effect:

            def report_fault() -> None:
                if effect.fault_ms is None:
                    effect.read_journal()
                    if effect.fault_ms is not None:
                        self._note(effect.fault_ms, line, "")

            failure = _run_command(words, self._cluster, is_over, report_fault)
            is_reported = effect.fault_ms is not None
            effect.read_journal()
        due.killed |= effect.silently_dead_brokers()
        if failure and effect.fault_ms is not None and _is_verdict_about_topics(words, failure):
            failure = None
        elif failure and failure.exit_code == EXIT_CHECK_FAILED:
            self.failed_checks.add(f"{line}: its check has not passed")
            failure = None  # The command has done its work.
        if not is_reported:
            self._note(effect.time_ms(), line, failure.what if failure else "")
        elif failure is not None:
            self._note(wall_ms(), line, failure.what)
        if failure is not None:
            self._errors[text] = failure
            if _lacks_result_of_check(words, failure, state):
                self.failed_checks.add(f"{line}: its check has no result: {failure.what}")
            return None
        self._succeeded.add(text)
        if missing_fault_target(words, state):
            self._without_target[text] = words
        return effect.time_ms()

    def steps_never_run(self) -> list[int]:
        """Return the numbers of the steps whose time or state has not come, counted from 1."""
        return [number for number, due in enumerate(self._due, 1) if not due.has_run]

    def failures(self) -> list[str]:
        """Return a message for each step that could not be carried out.

        A command may fail now and then, as when its broker is down already. So only a command that
        never succeeded can count as failed. It counts if the command itself is wrong, or if no
        other command succeeded. A step with {each} has to succeed for every broker.
        """
        problems = [
            f"{text}: {error.what}"
            for text, error in self._errors.items()
            if text not in self._succeeded
            and (isinstance(error, NotFound | InvalidInput) or not self._succeeded)
        ]
        state = self._cluster_state()
        problems += self._unfinished_rounds(state)
        for text, words in self._without_target.items():
            if missing := missing_fault_target(words, state):
                problems.append(f"{text}: there is no {missing}")
        for when in (due.step.when for due in self._due if due.at_s is None):
            if missing := missing_condition_target(when, state, self._topic):
                problems.append(f"when {when}: there is no {missing}")
        return problems

    def _unfinished_rounds(self, state: ClusterSnapshot) -> Iterator[str]:
        """Yield a message for each step with {each} that has left out brokers. A command that took
        effect after the end of the run does not count."""
        ended_ms = self._ended_ms() or wall_ms()
        for place, progress in self._rounds.items():
            done_ms = progress.done_ms or dict.fromkeys(_broker_ids(state), math.inf)
            if left := [str(id) for id, at_ms in done_ms.items() if at_ms > ended_ms]:
                commands = ", ".join(self._due[place].step.commands)
                brokers = f"{'brokers' if len(left) > 1 else 'broker'} {', '.join(left)}"
                if progress.problem:
                    yield f"{commands} was not completed for {brokers}: {progress.problem}"
                else:
                    yield f"the run ended before the turn of {brokers} in {commands}"

    def repair_cluster(self) -> None:
        """End all faults, and start all processes that are down."""
        try:
            repair(self._connections)
        except UsageError as error:
            self._note(wall_ms(), "repair", error.what)

    def close(self) -> None:
        self._connections.close()
