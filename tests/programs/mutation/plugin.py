"""The plugin of pytest behind `make mutate`: it tries mistakes on the collected tests.

The exit code is 0 if the tests notice all mistakes, and 1 if one survives.
"""

from __future__ import annotations

import random
import signal
from collections import Counter, defaultdict
from enum import StrEnum

import pytest

from kcluster.basics.wording import pluralize
from tests.programs.mutation import forks
from tests.programs.mutation.mistakes import Mistake
from tests.programs.mutation.patching import LoadedFunctions
from tests.programs.mutation.selection import select_mistakes

MISTAKES = pytest.StashKey[list[Mistake]]()


class Outcome(StrEnum):
    NOTICED = "noticed"
    SURVIVED = "survived all tests in which it makes a difference"
    CUT_OFF = "survived the tests for which there was time"
    NOT_TRIGGERED = "made a difference in no test"


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("mutation testing")
    group.addoption(
        "--mutate",
        action="append",
        default=[],
        metavar="PATH",
        help="Try mistakes in this file or directory. The option can be repeated.",
    )
    group.addoption(
        "--mutate-since",
        metavar="COMMIT",
        help="Try only mistakes in the lines that have changed since this commit.",
    )
    group.addoption(
        "--mutate-draw",
        type=int,
        metavar="COUNT",
        help="Try only so many mistakes, drawn at random.",
    )
    group.addoption("--mutate-seed", type=int, default=1, help="The seed of the draw. Default: 1.")
    group.addoption(
        "--mutate-seconds",
        type=float,
        default=10,
        help="After so many seconds, no further test begins for a mistake. Default: 10.",
    )


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Choose the mistakes before the tests are collected, so that a wrong option fails at once."""
    option = session.config.option
    if getattr(option, "dist", "no") != "no":
        raise pytest.UsageError("pytest-xdist would only run the tests, and try no mistake")
    mistakes = select_mistakes(option.mutate, option.mutate_since)
    if not mistakes:
        raise pytest.UsageError("the chosen lines have no place for a mistake; nothing was tried")
    if option.mutate_draw is not None:
        if not 1 <= option.mutate_draw <= len(mistakes):
            raise pytest.UsageError(f"a draw takes from 1 to all {len(mistakes)} mistakes")
        drawn = set(random.Random(option.mutate_seed).sample(mistakes, option.mutate_draw))
        mistakes = [mistake for mistake in mistakes if mistake in drawn]
    session.config.stash[MISTAKES] = mistakes


def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed or not session.items:
        raise pytest.UsageError("no tests were collected, or not all; nothing was tried")
    # SIGTERM does not reach the child processes, so this process must unwind and end them.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    mistakes = session.config.stash[MISTAKES]
    mistakes_text = pluralize(len(mistakes), "mistake")
    _print(f"Running {pluralize(len(session.items), 'test')} with probes for {mistakes_text}.")
    search = Search(session.items, mistakes, budget_s=session.config.option.mutate_seconds)
    outcomes = Counter[Outcome]()
    for mistake in mistakes:
        outcome = search.try_mistake(mistake)
        outcomes[outcome] += 1
        if outcome != Outcome.NOTICED:
            _print(f"\n{mistake.place}: {mistake.function}: {outcome}")
            _print("\n".join(mistake.diff()))
    _print(f"\nOf {mistakes_text}:")
    for outcome in Outcome:
        _print(f"{outcomes[outcome]:6}  {outcome}")
    session.testsfailed = len(mistakes) - outcomes[Outcome.NOTICED]
    return True


class Search:
    """Looks for a test that notices a mistake. The constructor runs all tests once."""

    def __init__(self, tests: list[pytest.Item], mistakes: list[Mistake], budget_s: float) -> None:
        files = {mistake.file.path: mistake.file for mistake in mistakes}
        self._functions = LoadedFunctions(list(files.values()))
        self._budget_s = budget_s
        self._durations_s: dict[pytest.Item, float] = {}
        """The tests that may notice a mistake, and how long each takes."""
        self._triggering_tests: dict[Mistake, list[pytest.Item]] = defaultdict(list)
        self._passes_alone: dict[pytest.Item, bool] = {}
        self._noticing_tests: dict[str, set[pytest.Item]] = defaultdict(set)
        """For each function, the tests that have noticed a mistake in it."""
        baselines = list(forks.run_with_probes(tests, mistakes, self._functions))
        if len(baselines) < len(tests):
            raise pytest.UsageError(f"{tests[len(baselines)].nodeid} hangs or ends its process")
        for test, baseline in zip(tests, baselines, strict=True):
            if baseline.failure:
                _print(f"Left out, because it fails without a mistake: {test.nodeid}")
                _print(f"  {baseline.failure}")
                continue
            self._durations_s[test] = baseline.duration_s
            for number in baseline.triggered:
                self._triggering_tests[mistakes[number]].append(test)

    def try_mistake(self, mistake: Mistake) -> Outcome:
        tests = [test for test in self._triggering_tests[mistake] if test in self._durations_s]
        if not tests:
            return Outcome.NOT_TRIGGERED
        noticing_tests = self._noticing_tests[mistake.function]
        tests.sort(key=lambda test: (test not in noticing_tests, self._durations_s[test]))
        chosen = self._within_budget(tests)
        failed_test = forks.first_failure(chosen, mistake, self._functions)
        if failed_test is None:
            return Outcome.SURVIVED if len(chosen) == len(tests) else Outcome.CUT_OFF
        if not self._is_reliable(failed_test, mistake):
            _print(f"Left out, because it is flaky or needs other tests: {failed_test.nodeid}")
            del self._durations_s[failed_test]
            return self.try_mistake(mistake)
        noticing_tests.add(failed_test)
        return Outcome.NOTICED

    def _within_budget(self, tests: list[pytest.Item]) -> dict[pytest.Item, float]:
        """Return the tests that begin before the time is up, with their durations."""
        chosen = {}
        total_s = 0.0
        for test in tests:
            chosen[test] = self._durations_s[test]
            total_s += chosen[test]
            if total_s >= self._budget_s:
                break
        return chosen

    def _is_reliable(self, test: pytest.Item, mistake: Mistake) -> bool:
        """Return whether the test alone passes without the mistake, and fails again with it."""
        alone = {test: self._durations_s[test]}
        if test not in self._passes_alone:
            self._passes_alone[test] = forks.first_failure(alone, None, self._functions) is None
        if not self._passes_alone[test]:
            return False
        return forks.first_failure(alone, mistake, self._functions) is not None


def _print(text: str) -> None:
    print(text, flush=True)
