"""The state of each server process, and the decision whether it is restarted when it has exited.

      stopped --launch--> starting --Ready--> running <--pause/resume--> paused
                             |                   |                          |
                             '-------------------+--- process ends ---------'
                                                          |
                by command: killed or stopped             '--- else: failed --backoff--> launch

This module does no I/O. The supervisor passes in the times, and carries out the decisions.
"""

from __future__ import annotations

import os
import signal
from typing import Literal

import msgspec

from kcluster.wire.bus.faults import SetFaults
from kcluster.wire.bus.servers import ProcessState, ProcessStateName

BACKOFF_FIRST_MS = 100
BACKOFF_MAX_MS = 10_000
HEALTHY_MS = 10_000
"""After a process has run for this long, the next back-off starts from the beginning."""

EXIT_REFUSED = 78
"""The exit code of a process that cannot run with its configuration (EX_CONFIG of sysexits.h). It
is not restarted, because it would fail again."""


CRASHES = frozenset({signal.SIGABRT, signal.SIGBUS, signal.SIGILL, signal.SIGSEGV, signal.SIGTRAP})


class ServerProcess(msgspec.Struct, kw_only=True):
    """A broker, the coordinator or the schema registry, with the state of its current process."""

    id: int
    state: ProcessStateName = "stopped"
    """starting, running, paused, stopped, killed or failed."""
    incarnation: int = 0
    pid: int = 0
    """0 when there is no process."""
    endpoint: str = ""
    """The address of its inbox; empty until the process has reported it."""
    since_ms: int = 0
    """Wall clock time of the last change of `state`."""
    started_ms: int = 0
    """Monotonic time of the last start."""
    starts: int = 0
    fork_is_risky: bool = False
    """Whether this process was forked on a system whose libraries may crash after a fork. If the
    process crashes before it is ready, it is started again at once, as a new interpreter."""
    was_ready: bool = False
    """Whether this incarnation has been ready."""
    commanded_end: Literal["", "stopped", "killed"] = ""
    """The state after the process has ended, when a command causes the end; otherwise empty."""
    has_got_sigkill: bool = False
    """Whether the process has been sent SIGKILL, and has not exited yet."""
    ends_silently: bool = False
    """Whether the other processes are not told when this incarnation ends without a clean
    shutdown."""
    silent_end_ms: int = 0
    """The monotonic time of the first silent exit since an incarnation was last ready; 0 if there
    was none. An exit is silent if the other processes were not told about it."""
    recovered: tuple[int, int] | None = None
    """(bytes recovered, total bytes) while the broker recovers its logs."""
    moved_ms: int = 0
    """Monotonic time at which the broker last reported the progress of its recovery."""
    sealed: int = 0
    """The number of the last `Seal` to which the process has responded."""
    faults: SetFaults | None = None
    """The faults that this incarnation was last told to carry out."""
    faults_set: int = 0
    """The revision of the faults that the process has confirmed."""
    has_stopped_logs: bool = False
    """Whether a log of this incarnation has failed, so that only a restart helps (INV-15)."""
    clock_moved: int = 0
    """The number of the last `MoveClock` to which the process has responded."""
    ahead_ms: int = 0
    """How far the cluster's clock was ahead of the real time at that response."""
    failure: str = ""
    """Why the process cannot continue, as it has reported itself."""
    _start_failure: str = ""
    last_end: str = ""
    """How the process last ended, for users."""
    ended_ns: int = 0
    """Monotonic time at which the supervisor learned of the last end."""
    failures: int = 0
    """The number of consecutive failures soon after a start."""

    @property
    def has_pid(self) -> bool:
        return self.pid != 0

    @property
    def is_active(self) -> bool:
        """Whether the process exists or is being created."""
        return self.has_pid or self.state == "starting"

    @property
    def is_stopping(self) -> bool:
        """Whether a command has stopped or killed the process, and it has not exited yet."""
        return self.is_active and bool(self.commanded_end)

    @property
    def start_failure(self) -> str:
        """Why the last start has failed. It stays while the process is started again, until that
        succeeds."""
        return "" if self.was_ready else self.failure or self._start_failure

    def begin_incarnation(self, incarnation: int, now_ms: int, wall_ms: int) -> None:
        assert not self.has_pid, "the previous process has not ended"
        self.incarnation = incarnation
        self.endpoint = ""
        self._start_failure = self.start_failure if self.state == "failed" else ""
        self.commanded_end = ""
        self.failure = ""
        self.was_ready = self.has_stopped_logs = False
        self.faults = None
        self.recovered = None
        if self.state != "starting":  # else it is the second attempt of the same start
            self.starts += 1
        self.started_ms = now_ms
        self.set_state("starting", wall_ms)

    def set_state(self, state: ProcessStateName, wall_ms: int) -> None:
        self.state = state
        self.since_ms = wall_ms

    def record_exit(self, status: int, policy: str, now_ms: int, wall_ms: int) -> int | None:
        """Record that the process has exited with this `status` of waitpid(2).

        Returns the time in ms until its restart, or None when it is not to be restarted. In state
        "starting" it is to be started at once."""
        self.pid = 0
        self.has_got_sigkill = False
        self.endpoint = ""
        self.last_end = format_exit_status(status)
        if self.ends_silently and status != 0:
            self.silent_end_ms = self.silent_end_ms or now_ms
        elif self.commanded_end == "killed":
            # Only a kill that is not silent reveals an earlier silent end. An incarnation that
            # fails or is stopped while it waits for its registration does not.
            self.silent_end_ms = 0
        if self.commanded_end:
            self.last_end += " by command"
            self.set_state(self.commanded_end, wall_ms)
            if self.commanded_end == "killed" and policy == "always":
                return self._next_backoff_ms(now_ms)
            return None
        if status == 0:
            self.set_state("stopped", wall_ms)
            return self._next_backoff_ms(now_ms) if policy == "always" else None
        if self.fork_is_risky and not self.was_ready and has_crashed(status):
            self.set_state("starting", wall_ms)
            return 0
        self.set_state("failed", wall_ms)
        if os.WIFEXITED(status):
            # A process that fails before it has joined the bus has only its log for the reason.
            self._start_failure = f"{self.last_end}: see its log"
        is_refused = os.WIFEXITED(status) and os.WEXITSTATUS(status) == EXIT_REFUSED
        if policy == "no" or is_refused:
            return None
        return self._next_backoff_ms(now_ms)

    def _next_backoff_ms(self, now_ms: int) -> int:
        if now_ms - self.started_ms >= HEALTHY_MS:
            self.failures = 0
        delay_ms: int = min(BACKOFF_FIRST_MS << min(self.failures, 16), BACKOFF_MAX_MS)
        self.failures += 1
        return delay_ms

    def start_timeout_reason(self, patience_ms: int) -> str:
        """Return the reason to report when the supervisor stops waiting for this process to
        start."""
        if self.recovered is None:
            return "it was not ready in time"
        done, total = self.recovered
        percent = 100 * done // max(total, 1)
        seconds = patience_ms / 1000
        return f"it had recovered {percent} % of its logs, and made no progress for {seconds:.1f} s"

    def as_state(self) -> ProcessState:
        """Return the id, address, pid and state of this process, as the supervisor announces them
        to all processes."""
        return ProcessState(
            id=self.id,
            incarnation=self.incarnation,
            endpoint=self.endpoint,
            pid=self.pid,
            state=self.state,
            has_silent_end=self.silent_end_ms > 0,
        )


def has_crashed(status: int) -> bool:
    """Whether the process was killed by a signal that indicates a bug in its own code."""
    return status >= 0 and os.WIFSIGNALED(status) and os.WTERMSIG(status) in CRASHES


def format_exit_status(status: int) -> str:
    """Format a status of waitpid(2) for users, such as "exit 1" or "SIGKILL". -1 stands for an
    unknown status."""
    if status == -1:
        return "ended"
    if os.WIFSIGNALED(status):
        number = os.WTERMSIG(status)
        try:
            return signal.Signals(number).name
        except ValueError:
            return f"signal {number}"
    return f"exit {os.waitstatus_to_exitcode(status)}"
