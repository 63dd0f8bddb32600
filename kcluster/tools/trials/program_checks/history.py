"""The history of one run of the program: what happened and when, and which results it left.

A history has no judgement. `runs/` records it, and the checker only reads it.
"""

from __future__ import annotations

import enum
from typing import Final, Literal

import msgspec

from kcluster.tools.trials.program_checks.decision import Obstacle
from kcluster.tools.trials.program_checks.fault_points import Target
from kcluster.tools.trials.program_checks.libraries import ClientProfile
from kcluster.tools.trials.program_checks.options import CheckOptions, Line
from kcluster.tools.trials.program_checks.results import ResultRecord, Results
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.program_checks.tables import Table
from kcluster.tools.trials.request_shapes import Protocol
from kcluster.wire.bus.monitoring import RefusedRequest


class CommitExtent(enum.IntEnum):
    """How much of its input a program has committed. For `--feed`, an input counts when its command
    has finished."""

    NONE = 0
    PART = 1
    """In each partition, at least one record of the last portion."""
    ALL = 2


StartCause = Literal["first", "restart", "next-job", "second-instance"]


class _Event(msgspec.Struct, frozen=True, kw_only=True, tag=True, omit_defaults=True):
    at_s: float
    """When the event happened, in seconds since the run began."""
    text: str = ""
    """The event's line in the timeline of the report; empty for none."""


class Note(_Event, frozen=True, kw_only=True):
    """A step that only the timeline shows, such as what a fault has hit."""


class Started(_Event, frozen=True, kw_only=True):
    """An instance of the program is started. Later events are about this instance."""

    cause: StartCause


class Reading(_Event, frozen=True, kw_only=True):
    """The program fetches from all partitions of its input, or can be fed."""


class Exited(_Event, frozen=True, kw_only=True):
    """The program has exited by itself."""

    code: int
    is_orderly: bool = False
    """Whether the program had done its work, as a job does."""
    printed: list[str] = []


class Killed(_Event, frozen=True, kw_only=True):
    """A scenario has killed the program."""


class Stopped(_Event, frozen=True, kw_only=True):
    """The program is stopped because it has used up its time."""

    is_stalled: bool
    """Whether the program had input that it should have committed."""
    printed: list[str] = []
    results: Results = {}
    """The program's results after the stop."""


class InputGiven(_Event, frozen=True, kw_only=True):
    """A portion of the input is written, or is queued for the command of `--feed`."""

    lines: list[Line]
    has_malformed: bool = False
    """Whether a scenario has added a malformed record or a tombstone."""


class InputAborted(_Event, frozen=True, kw_only=True):
    """A transaction has written these records to the input, and is aborted."""

    lines: list[Line]


class Probed(_Event, frozen=True, kw_only=True):
    """The uncommitted records are written again, to see whether the program still works. They are
    no part of the input, so the run keeps the results that it had before them."""


class InputRejected(_Event, frozen=True, kw_only=True):
    """The command of `--feed` has failed for this record."""

    line: Line


class Committed(_Event, frozen=True, kw_only=True):
    """The program has committed more input, or the extent of its commits has changed."""

    extent: CommitExtent
    is_new: bool = True
    """False if the extent has changed only through records that the program has written for
    itself."""


class Written(_Event, frozen=True, kw_only=True):
    """The program has written to a topic or an HTTP sink, or has changed its state."""


class Worked(_Event, frozen=True, kw_only=True):
    """The program has sent a dependency a request that it had not sent before, or its state has
    changed while its input was pending."""


class NewResults(_Event, frozen=True, kw_only=True):
    """Results have come that were missing until now."""


class ResultsRead(_Event, frozen=True, kw_only=True):
    """The results in the middle of a run: after a portion of a reference, or at the end of a
    dependency's failure during which the program has committed its input."""

    results: Results


class FaultBegan(_Event, frozen=True, kw_only=True):
    """The scenario begins, after the input that comes before its fault."""


class Refusal(msgspec.Struct, frozen=True, kw_only=True):
    """How long a lasting failure has gone on."""

    seconds: float
    attempt_count: int
    """How many requests have failed; 0 if nobody can see them."""
    is_outlasted: bool
    """Whether the failure has lasted for `--refuse-for`, and the program was still retrying."""
    may_be_too_short: bool = False
    """Whether it has ended with the program's commit, although retries could not be seen."""


class FaultEnded(_Event, frozen=True, kw_only=True):
    refusal: Refusal | None = None


class Rebalanced(_Event, frozen=True, kw_only=True):
    """A second instance has joined the group."""

    exit_printed: list[str] | None = None
    """The last lines that the first instance has printed, if it exited when the second joined."""


class OldInstanceResumes(_Event, frozen=True, kw_only=True):
    """An instance goes on with its writes, although a second one has taken over its work."""

    results: Results
    """The results in databases before that."""


class SuccessorUnfinished(_Event, frozen=True, kw_only=True):
    """A second instance could not finish the work while the first one was paused."""


class TransactionsLeftOpen(_Event, frozen=True, kw_only=True):
    """The program has open transactions when it ends, or when its results are overdue."""


class TransactionsEnded(_Event, frozen=True, kw_only=True):
    """The program has finished these transactions, or they were aborted."""


class Ended(_Event, frozen=True, kw_only=True):
    """The run ends, and has read the results for the last time."""

    printed: list[str] = []
    uncommitted: list[Line] = []
    """The input that a program which has not finished its work has not committed."""


Event = (
    Note
    | Started
    | Reading
    | Exited
    | Killed
    | Stopped
    | InputGiven
    | InputAborted
    | Probed
    | InputRejected
    | Committed
    | Written
    | Worked
    | NewResults
    | ResultsRead
    | FaultBegan
    | FaultEnded
    | Rebalanced
    | OldInstanceResumes
    | SuccessorUnfinished
    | TransactionsLeftOpen
    | TransactionsEnded
    | Ended
)


class Abandoned(msgspec.Struct, frozen=True):
    """Why a run has not come to its end, or was not begun."""

    obstacle: Obstacle = msgspec.field(name="outcome")
    text: str = msgspec.field(name="reason")
    """The details, for the report."""


STOPPED: Final = Abandoned(Obstacle.STOPPED, "kcluster has stopped, because a record was lost")

Question = Literal["repetition", "later part"]
"""What a reference with unusual input finds out; see `repetition.py`."""


class Problem(msgspec.Struct, frozen=True):
    """An error or an interrupt that has ended all runs."""

    text: str
    hint: str = ""


class DependencyError(msgspec.Struct, frozen=True, kw_only=True):
    """An error that a dependency has returned to the program."""

    dependency: str
    text: str
    count: int


class History(msgspec.Struct, kw_only=True, omit_defaults=True):
    trial: Trial | None = None
    """None for a run without faults."""
    question: Question | None = None
    abandoned: Abandoned | None = None
    is_confirmed: bool = False
    """Whether a reference with the whole input has run after it. Values that are new in this run
    would differ there too, if they varied without faults."""
    events: list[Event] = []
    may_be_idle: bool = False
    """Whether the program has exited at the probe of an earlier try, so that it was not stuck."""
    is_job: bool = False
    """Whether the program was started anew for each portion of the input."""
    kept_cluster: str = ""

    results: Results = {}
    """The results at the end."""
    earlier_results: Results = {}
    """The results at the end of the previous fault point, if the run has gone on from there."""
    dead_letters: Results = {}
    """The records and rows that may be dead letters, without those that the program has consumed
    and committed."""
    initial_state: list[ResultRecord] = []
    """What the command of `--state` has printed before any input."""
    tables: dict[str, Table] = {}
    """The tables that the program has written to in a run without faults, by their output."""
    tables_at_start: dict[str, Table] = {}
    """Like `tables`, but before the program had any input."""
    failed_request_count: int | None = 0
    """How many requests have met a fault; None if nobody could count them."""
    has_abandoned_request: bool = False
    """Whether the request that has failed at a fault point has never reached its dependency."""
    written: dict[str, int] = {}
    """For each topic, how many offsets the program has used."""
    written_at_start: dict[str, int] = {}
    """Like `written`, but counted before the program had any input."""

    broker_count: int = 0
    partition_counts: dict[str, int] = {}
    groups: list[str] = []
    has_group: bool = False
    """False if the program assigns its partitions itself."""
    is_share_group: bool = False
    clients: set[ClientProfile] = set()
    signs: dict[str, str] = {}
    """The libraries and frameworks that the program has shown, each with its release or ""."""
    client_ids: set[str] = set()
    served_requests: set[tuple[str, str]] = set()
    """The client id and the API of the requests that the brokers have served."""
    refused_requests: set[RefusedRequest] = set()
    """The requests that the brokers have refused for good, without an injected fault."""
    unknown_topics: set[str] = set()
    """The topics that the program has asked for while they did not exist."""
    read_topics: set[str] = set()
    """The topics that the program has fetched or polled, or that its groups have assigned to it."""
    out_of_range_topics: set[str] = set()
    """The topics in which the program has fetched an offset that the log does not have."""
    dependencies: list[Target] = []
    """The dependencies that the program has used in a run without faults."""
    protocols: set[Protocol] = set()
    """The protocols that the relays have recognised in a run without faults."""
    dependency_errors: list[DependencyError] = []
    """The errors that the dependencies have returned in a run without faults."""
    rss_bytes: int = 0
    processor_s: float = 0

    def events_of[E: _Event](self, kind: type[E]) -> list[E]:
        return [event for event in self.events if isinstance(event, kind)]

    @property
    def readings(self) -> list[Results]:
        """The results in the middle of the run, and those at its end."""
        return [*(event.results for event in self.events_of(ResultsRead)), self.results]

    def is_table_unchanged(self, output: str) -> bool:
        """Whether the program has written to this table only before it had any input."""
        if output not in self.tables_at_start or output not in self.tables:
            return False
        return self.tables_at_start[output].stamp == self.tables[output].stamp

    @property
    def has_failed_probe(self) -> bool:
        """Whether the program was probed, and has then exited or had to be stopped."""
        return any(
            isinstance(event, Exited | Stopped) and event.at_s >= probe.at_s
            for probe in self.events_of(Probed)
            for event in self.events
        )

    def lines_given(self, before: Event | None = None) -> list[Line]:
        """Return the input that the program was given, in all or before an event."""
        lines: list[Line] = []
        for event in self.events:
            if event is before:
                break
            if isinstance(event, InputGiven):
                lines += event.lines
        return lines


class Histories(msgspec.Struct, kw_only=True):
    """All that the verdict of one `kcluster test-app` follows from."""

    options: CheckOptions
    references: list[History] = []
    """The runs without faults. The first two have all the input."""
    trials: list[History] = []
    point_gaps: list[str] = []
    """Sentences that say why some requests are no fault points."""
    discarded: list[History] = []
    """The runs without faults that have failed, and the first tries of trials that were not
    triggered. They only show which requests the brokers have refused."""
    problem: Problem | None = None
    cut_off: list[History] = []
    """The trials that were ended while results were missing. They count only after a `problem`."""
    changed_source_tables: list[str] = []
    """See `Report.changed_source_tables`."""
    written_source_tables: list[str] = []
    """Those of `changed_source_tables` whose writes were counted. They rule out a pass."""

    @property
    def all_runs(self) -> list[History]:
        return [*self.references, *self.trials, *self.discarded]
