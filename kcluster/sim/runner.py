"""Runs many trials in worker processes. A simulation that hangs or crashes its process counts as a
failure of its own seed, and does not affect the others.

    with WorkerPool(jobs=2, limit_s=300) as workers:
        for trial, outcome in workers.run(trials): ...      # as they end

A worker that needs more than `limit_s` seconds for a trial prints its traceback and is killed. The
failure of a worker contains what it has written to standard error. A new worker replaces it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from multiprocessing import connection
from typing import IO, Self

import msgspec

from kcluster.basics import interpreter
from kcluster.errors import KclusterError
from kcluster.sim.trial import DIED, HUNG, MESSAGE_MAX, SimFailure, SimTrial, TrialOutcome
from kcluster.sim.worker import READY

SELF_LIMIT = 2
"""A worker terminates itself after `limit_s` times this much CPU time, in case its starter does
not."""
SELF_LIMIT_MAX_S = 10**8
"""The limit of a worker is at most three years, because `signal.setitimer` refuses huge times."""
START_S = 120.0
WAIT_MAX_S = 3600.0
"""The pool divides a longer wait, because poll(2) takes a timeout of at most 24 days."""
TRACEBACK_S = 2.0
READ_BYTES = 1 << 16


class WorkerStartFailed(KclusterError):
    """A worker did not start. This is no failure of a trial."""


class WorkerPool:
    """A pool of worker processes that run simulations."""

    def __init__(self, jobs: int, limit_s: float, *, command: Sequence[str] = ()) -> None:
        """Create a pool of up to `jobs` workers, which may take `limit_s` seconds for each
        simulation. `command` starts a worker, in place of the default command."""
        self.jobs = jobs
        self.limit_s = limit_s
        cpu_limit_s = str(min(SELF_LIMIT * limit_s, SELF_LIMIT_MAX_S))
        self._command = command or interpreter.python_command("kcluster.sim.worker", cpu_limit_s)
        self._workers: list[_WorkerProcess] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for worker in self._workers:
            worker.kill()
        self._workers.clear()

    def run(self, trials: Iterable[SimTrial]) -> Iterator[tuple[SimTrial, TrialOutcome]]:
        """Yield each trial with its outcome, in the order in which they end.

        `jobs` trials run at a time. A new call kills the workers that are still busy with an
        earlier call."""
        for worker in [worker for worker in self._workers if worker.trial is not None]:
            worker.kill()
            self._workers.remove(worker)
        waiting = iter(trials)
        for worker in self._workers:
            worker.start_next_trial(waiting)
        while True:
            busy = [worker for worker in self._workers if worker.trial is not None]
            has_free_job = len(busy) < self.jobs
            trial = next(waiting, None) if has_free_job else None
            if trial is not None:
                self._workers.append(_WorkerProcess(self._command, trial))
                continue
            if not busy:
                return
            timeout_s = min(WAIT_MAX_S, *map(self._time_left_s, busy))
            readable = connection.wait([worker.fd for worker in self._workers], timeout_s)
            for worker in [worker for worker in self._workers if worker.fd in readable]:
                trial = worker.trial
                outcome = worker.read_outcome()
                if worker.is_over:
                    self._workers.remove(worker)
                    outcome = worker.outcome_of_exit()
                elif outcome is not None:
                    worker.start_next_trial(waiting)
                if trial is not None and outcome is not None:
                    yield trial, outcome
            for worker in list(self._workers):
                if worker.trial is not None and self._time_left_s(worker) <= 0:
                    self._workers.remove(worker)
                    yield worker.trial, worker.kill_hung_trial(self.limit_s)

    def _time_left_s(self, worker: _WorkerProcess) -> float:
        return worker.since_s + (self.limit_s if worker.is_ready else START_S) - time.monotonic()


class _WorkerProcess:
    """A worker process, which runs one trial at a time."""

    def __init__(self, command: Sequence[str], trial: SimTrial) -> None:
        self.trial: SimTrial | None = trial
        """The current trial, or the first trial while the worker starts."""
        self.is_ready = False
        self.is_over = False
        self.since_s = time.monotonic()
        """When the process or its current trial was started."""
        self._errors: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115
        # In its own session, the worker does not get Ctrl-C. The starter gets the signal, and ends
        # the worker.
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            start_new_session=True,
            bufsize=0,
        )
        assert self._process.stdin is not None and self._process.stdout is not None
        self._input = self._process.stdin
        self._output = self._process.stdout
        self.fd = self._output.fileno()
        self._read = bytearray()

    def start_next_trial(self, waiting: Iterator[SimTrial]) -> None:
        self.trial = next(waiting, None)
        if self.trial is not None:
            self._send_trial(self.trial)

    def _send_trial(self, trial: SimTrial) -> None:
        self.since_s = time.monotonic()
        with contextlib.suppress(
            BrokenPipeError
        ):  # `read_outcome` notices that the worker has ended.
            self._input.write(msgspec.json.encode(trial) + b"\n")

    def read_outcome(self) -> TrialOutcome | None:
        """Read the worker's output. Returns the outcome of its trial once it is complete."""
        data = os.read(self.fd, READ_BYTES)
        self.is_over = not data
        self._read += data
        if not self._read.endswith(b"\n"):
            return None
        line = bytes(self._read)
        self._read.clear()
        if not self.is_ready:
            if line != READY:
                raise WorkerStartFailed(f"a worker printed {line[:200]!r} instead of {READY!r}")
            self.is_ready = True
            if self.trial is not None:
                self._send_trial(self.trial)
            return None
        return msgspec.json.decode(line, type=TrialOutcome)

    def outcome_of_exit(self) -> TrialOutcome | None:
        """The outcome of the trial of a worker that has exited by itself; None without a trial."""
        code = self._process.wait()
        ending = (
            f"was killed by {signal.Signals(-code).name}" if code < 0 else f"exited with {code}"
        )
        stderr = self._error_output()
        self.kill()
        if not self.is_ready:
            raise WorkerStartFailed(f"a worker {ending} while it started\n{stderr}".rstrip())
        failure = SimFailure([DIED], f"its worker {ending}\n{stderr}".rstrip())
        return None if self.trial is None else TrialOutcome(self.trial.seed, failure=failure)

    def kill_hung_trial(self, limit_s: float) -> TrialOutcome:
        """Kill a worker whose trial takes too long, and return the failed outcome."""
        assert self.trial is not None
        if not self.is_ready:
            self.kill()
            raise WorkerStartFailed(f"a worker did not start within {START_S:.0f} s")
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            self._process.send_signal(signal.SIGUSR1)
            self._process.wait(TRACEBACK_S)
        stderr = self._error_output()
        self.kill()
        message = f"not done within {limit_s:g} s; traceback of the worker:\n{stderr}".rstrip()
        return TrialOutcome(self.trial.seed, failure=SimFailure([HUNG], message))

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        for pipe in (self._input, self._output, self._errors):
            with contextlib.suppress(OSError):
                pipe.close()

    def _error_output(self) -> str:
        self._errors.seek(max(0, self._errors.seek(0, os.SEEK_END) - MESSAGE_MAX))
        return self._errors.read().decode("utf-8", "replace").strip()
