"""The one rule for waiting. A run asks it what to do next, and the checker how a history has ended.

Input is *pending* until it is committed. If the program is fed, or leaves input uncommitted even
without faults, or has left a transaction open, its input is pending until the results are there.
All times count from the last start, commit or new result:

    pending input      gets --timeout plus the commit interval
    missing results    get LATE_S or --settle, whichever is longer
    complete results   get --settle without a write

Pending input gets its time anew whenever the program writes or works, but for at most `Pace.work_s`
after a start, commit or new result, because heartbeats and retries look like work too.

A program that has all its results, and lacks only a commit, may be idle: if an asynchronous commit
fails, only the next record causes another. So it is *probed* once with further records, and is done
if it commits them. Fetches prove nothing, as some clients also fetch for a hung program. A run ends
after its probe in any case, because the further records would distort what a restart does.

A program that has used up its time is stopped and restarted once, and the rule applies again. One
that exits is restarted until it has exited EXITS_MAX times. Only then is anything lost or stuck.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final

import msgspec

from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    Event,
    Exited,
    FaultEnded,
    History,
    InputGiven,
    Killed,
    NewResults,
    Probed,
    Reading,
    Started,
    Stopped,
    TransactionsEnded,
    TransactionsLeftOpen,
    Worked,
    Written,
)

LATE_S: Final = 30
"""For how long missing results may still come after their input is committed. The brokers cannot
see whether a program has an outbox, or a queue of retries."""

EXITS_MAX: Final = 3
"""A program that exits this often in one trial is in a crash loop."""


class Pace(msgspec.Struct, frozen=True, kw_only=True):
    """How a program works through its input, and how long the user lets it take."""

    timeout_s: float
    settle_s: float
    commit_s: float = 0
    """How long the program takes to commit."""
    work_s: float = 0
    """For how long it may work on its input without a commit."""
    commits: CommitExtent = CommitExtent.ALL
    """How much of its input it commits without faults."""
    is_fed: bool = False
    is_job: bool = False
    """Whether it exits when it has read its input. It then runs once for each portion."""
    may_be_probed: bool = False

    @property
    def pending_s(self) -> float:
        return self.timeout_s + self.commit_s

    @property
    def late_s(self) -> float:
        return max(LATE_S, self.settle_s)


class Completeness(enum.Enum):
    """What a comparison says of the results so far."""

    COMPLETE = enum.auto()
    EXCUSABLE = enum.auto()
    """Some results are missing, but no more than the optional records have. Only a further
    reference can say whether the missing results belong to the optional records. That reference may
    have to wait for the end of this run."""
    MISSING = enum.auto()
    UNKNOWN = enum.auto()
    """There is nothing to compare with, as in a run without faults."""


class Status(enum.Enum):
    """What the rule says at one moment."""

    PENDING = enum.auto()
    """Wait for the program to process its input."""
    LATE = enum.auto()
    """Wait for results that are missing."""
    SETTLING = enum.auto()
    """Wait for the program to stay quiet."""
    IDLE = enum.auto()
    """Probe the program, which has all its results and has not committed its input in time."""
    STALLED = enum.auto()
    """Kill the program, which has not committed its input in time."""
    OVERDUE = enum.auto()
    """Stop the program gracefully, because results have not come in time."""
    DOWN = enum.auto()
    """Start the program again."""
    DONE = enum.auto()
    """End the run, and compare its results."""
    STUCK = enum.auto()
    """End the run. The program has not finished its work, also after a restart."""
    CRASH_LOOP = enum.auto()
    """End the run. The program keeps exiting."""

    @property
    def is_waiting(self) -> bool:
        return self in (Status.PENDING, Status.LATE, Status.SETTLING)


class Progress(msgspec.Struct, kw_only=True):
    """What the events of a history add up to."""

    advanced_s: float = 0
    """The time of the last start, portion of input, commit or new result."""
    written_s: float = 0
    worked_s: float = 0
    """The time of the last write or other sign of work."""
    extent: CommitExtent = CommitExtent.NONE
    has_committed: bool = False
    unanswered_count: int = 0
    """How many records the last portion had, as long as no commit has followed it."""
    is_reading: bool = False
    exit: Exited | None = None
    """Set while the program is down because it has exited."""
    exit_count: int = 0
    """How often the program was restarted after an exit that was not orderly."""
    stop: Stopped | None = None
    """Set once the program has been stopped because it had used up its time."""
    is_stopped: bool = False
    is_probed: bool = False
    has_open_transactions: bool = False
    """Whether the program has left transactions open. They hide the results behind them."""
    is_fault_over: bool = False
    has_later_input: bool = False
    """Whether input was given after the fault."""

    @classmethod
    def from_events(cls, events: Iterable[Event]) -> Progress:
        progress = cls()
        for event in events:
            progress.apply(event)
        return progress

    def apply(self, event: Event) -> None:
        match event:
            case Started():
                self.exit_count += self.has_crashed
                self.exit = None
                self.is_stopped = False
                self.is_reading = False
                self.advanced_s = event.at_s
            case Reading():
                self.is_reading = True
                self.advanced_s = event.at_s
            case Exited():
                self.exit = event
            case Killed():
                self.exit = None
            case Stopped():
                self.exit = None
                self.stop = event
                self.is_stopped = True
            case InputGiven():
                self.extent = CommitExtent.NONE
                self.unanswered_count = len(event.lines)
                self.has_later_input = self.is_fault_over
                self.advanced_s = event.at_s
            case Probed():
                self.is_probed = True
                self.advanced_s = event.at_s
            case Committed():
                self.extent = event.extent
                self.has_committed = True
                self.unanswered_count = 0
                if event.is_new:
                    self.advanced_s = event.at_s
            case Written():
                self.written_s = event.at_s
                self.worked_s = event.at_s
            case Worked():
                self.worked_s = event.at_s
            case NewResults():
                self.advanced_s = event.at_s
            case TransactionsLeftOpen():
                self.has_open_transactions = True
            case TransactionsEnded():
                self.has_open_transactions = False
                self.advanced_s = event.at_s
            case FaultEnded():
                self.is_fault_over = True
                self.advanced_s = event.at_s

    @property
    def has_crashed(self) -> bool:
        return self.exit is not None and not self.exit.is_orderly

    def idle_s(self, pace: Pace, now_s: float) -> float:
        """Return how much of the time for pending input has passed."""
        work_s = 0 if self.extent is CommitExtent.ALL else pace.work_s
        return now_s - max(self.advanced_s, min(self.worked_s, self.advanced_s + work_s))

    def quiet_s(self, now_s: float) -> float:
        """Return for how long the program has neither advanced nor written anything."""
        return now_s - max(self.advanced_s, self.written_s)


def assess(progress: Progress, pace: Pace, results: Completeness, now_s: float) -> Status:
    """Apply the rule to a run that has made this progress, and has these results."""
    if progress.is_probed and (progress.has_crashed or progress.is_stopped):
        return Status.DONE
    if progress.has_crashed:
        return Status.CRASH_LOOP if progress.exit_count + 1 >= EXITS_MAX else Status.DOWN
    is_committed = progress.extent is CommitExtent.ALL
    commits = _expected_commits(progress, pace)
    is_missing = results in (Completeness.MISSING, Completeness.EXCUSABLE)
    owes_commit = not is_committed and commits is CommitExtent.ALL
    if progress.is_stopped:
        return Status.DOWN if owes_commit or is_missing else Status.DONE

    idle_s = progress.idle_s(pace, now_s)
    is_job_running = pace.is_job and progress.exit is None
    # If a program's commits do not show its progress, its results do. If the results are unknown,
    # any commit counts as progress.
    if results is Completeness.UNKNOWN:
        owes_results = commits is CommitExtent.PART and progress.unanswered_count > 1
    else:
        owes_results = results is Completeness.MISSING and (pace.is_fed or not is_committed)
    is_pending = progress.exit is None and (owes_commit or owes_results or pace.is_job)
    is_pending |= is_missing and progress.has_open_transactions
    if is_pending and idle_s < pace.pending_s:
        return Status.PENDING

    # A program whose next commit is outstanding may also write more with it.
    quiet_s = pace.settle_s + (0 if is_committed else pace.commit_s)
    is_quiet = progress.exit is not None or progress.quiet_s(now_s) >= quiet_s
    if not is_quiet and idle_s < pace.pending_s + quiet_s:
        return Status.SETTLING
    if is_missing and now_s - progress.advanced_s < pace.late_s:
        return Status.LATE

    leaves_last_record = progress.extent is CommitExtent.PART and not is_missing
    if (owes_commit and not leaves_last_record) or is_job_running or not is_quiet:
        if progress.stop:
            return Status.STUCK
        may_be_idle = results is Completeness.COMPLETE and is_quiet and not progress.is_probed
        return Status.IDLE if may_be_idle and pace.may_be_probed else Status.STALLED
    if not is_missing:
        return Status.DONE
    if not progress.stop:
        return Status.OVERDUE
    return Status.DONE if _has_passed_input(progress, commits) else Status.STUCK


def can_be_probed(history: History, pace: Pace) -> bool:
    """Whether the program is a consumer that waits for input, and no malformed record may keep it
    from committing."""
    has_malformed = any(event.has_malformed for event in history.events_of(InputGiven))
    return not (pace.is_job or pace.is_fed or has_malformed)


def _expected_commits(progress: Progress, pace: Pace) -> CommitExtent:
    """Return how much the program has to commit. If all its input came before its first commit, it
    may begin behind that input, and then has nothing to commit."""
    may_begin_at_end = progress.is_fault_over and not progress.has_later_input
    if may_begin_at_end and not progress.has_committed and not pace.is_fed:
        return CommitExtent.NONE
    return pace.commits


def _has_passed_input(progress: Progress, commits: CommitExtent) -> bool:
    """Whether the program will not come back to the input that it got during the fault, so that a
    missing result is lost.

    Otherwise, the program may be stuck in front of that input.
    """
    if progress.extent is CommitExtent.ALL:
        return True
    if commits is CommitExtent.NONE:
        return progress.is_reading or progress.exit is not None
    return progress.extent is CommitExtent.PART and progress.has_later_input
