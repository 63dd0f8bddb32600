"""Runs collected tests in a child process, which begins with all modules imported."""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import resource
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol

from tests.programs.mutation.file_guard import FileGuard
from tests.programs.mutation.mistakes import Mistake
from tests.programs.mutation.patching import LoadedFunctions
from tests.programs.mutation.probes import Probes

MAX_DATA_BYTES = 4 * 1024**3
"""A mistake can cause an endless loop that fills the memory."""
MAX_TEST_S = 60
"""A mistake can let a test wait for ever."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """What a test did without a mistake."""

    failure: str
    """The last line of the error; empty if the test has passed."""
    duration_s: float
    triggered: frozenset[int]
    """The indexes of the mistakes that would have made a difference."""


def run_with_probes(
    tests: list[pytest.Item], mistakes: list[Mistake], functions: LoadedFunctions
) -> Iterator[Baseline]:
    """Yield a result for each test, unless the child process dies."""

    def in_child(guard: FileGuard) -> Iterator[Baseline]:
        probes = Probes(mistakes, functions)
        for test, next_test in itertools.zip_longest(tests, tests[1:]):
            probes.triggered.clear()
            begun_s = time.perf_counter()
            failure = _failure_of(test, next_test)
            yield Baseline(failure, time.perf_counter() - begun_s, frozenset(probes.triggered))

    return _results_of_child(in_child)


def first_failure(
    durations_s: dict[pytest.Item, float], mistake: Mistake | None, functions: LoadedFunctions
) -> pytest.Item | None:
    """Run the tests in order, and return the first that fails, hangs or ends the process."""
    tests = list(durations_s)

    def in_child(guard: FileGuard) -> Iterator[str]:
        if mistake is not None:
            functions.make_mistake(mistake)
        yield "ready"
        for test, next_test in itertools.zip_longest(tests, tests[1:]):
            # This timer counts processor time, so a busy machine does not look like a loop.
            signal.setitimer(signal.ITIMER_PROF, 2 + 3 * durations_s[test])
            if _failure_of(test, next_test):
                yield "refused" if guard.has_refused else "failed"
                return
            yield "passed"

    steps = list(_results_of_child(in_child))
    if "ready" not in steps:
        raise RuntimeError(f"the code could not be changed: {mistake and mistake.place}")
    if mistake is not None and "refused" in steps:
        return None  # Without the guard, the test might have passed.
    passed_count = steps.count("passed")
    return tests[passed_count] if passed_count < len(tests) else None


def _failure_of(test: pytest.Item, next_test: pytest.Item | None) -> str:
    """Run a test. Return the last line of its error, or an empty string if it passes."""
    signal.alarm(MAX_TEST_S)
    for report in runtestprotocol(test, log=False, nextitem=next_test):
        if report.failed:
            return report.longreprtext.rpartition("\n")[2] or "no message"
    return ""


def _results_of_child[T](generate: Callable[[FileGuard], Iterator[T]]) -> Iterator[T]:
    """Yield what `generate` yields in a child process, and remove what the child leaves behind."""
    with (
        # The short name keeps the paths of sockets within their limit.
        tempfile.TemporaryDirectory(prefix="", ignore_cleanup_errors=True) as directory,
        # Unlike a pipe, a file has an end also while a program that a test has started holds it.
        tempfile.TemporaryFile(buffering=0) as results,
    ):
        pid = os.fork()
        if pid == 0:
            try:
                _confine_to(directory)
                for result in generate(FileGuard(Path(directory))):
                    pickle.dump(result, results)
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(0)
        try:
            os.waitpid(pid, 0)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
        results.seek(0)
        with contextlib.suppress(EOFError):
            while True:
                yield pickle.load(results)


def _confine_to(directory: str) -> None:
    """Limit the harm that a mistake can do in this process."""
    os.setsid()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    sys.dont_write_bytecode = True
    resource.setrlimit(resource.RLIMIT_DATA, (MAX_DATA_BYTES, MAX_DATA_BYTES))
    tempfile.tempdir = directory
    # With a mistake, a test may start or reset the default cluster, which is the user's own.
    os.environ["HOME"] = directory
    for name in list(os.environ):
        if name.startswith("XDG_") or name == "KCLUSTER_HOME":
            del os.environ[name]
