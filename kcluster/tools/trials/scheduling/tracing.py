"""Learns the fault points: gives the program one record at a time, and notes its requests.

Each of these records leaves a reference with all input up to it. So a sweep can judge the fault at
one record before it sends the next.
"""

from __future__ import annotations

import contextlib
import itertools
import zlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec

from kcluster.basics.wording import join_with_and
from kcluster.cluster.faults import InjectedFault
from kcluster.tools.trials.program_checks.fault_points import (
    COORDINATORS,
    REGISTRY,
    FaultPoint,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import History, InputGiven
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.proxies.relay import WATCHED_MAX
from kcluster.tools.trials.request_shapes import RequestShape, Role, Statement
from kcluster.tools.trials.runs.reference_runs import finish_reference
from kcluster.tools.trials.runs.run import ProgramRun, never, open_run
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from kcluster.tools.trials.scenario_steps.context import inject_faults, writers_of
from kcluster.tools.trials.scenario_steps.point_faults import KAFKA_ERRORS
from kcluster.tools.trials.scheduling.record_kinds import first_of_other_kinds
from kcluster.tools.trials.scheduling.trial_planning import FAULT_BEGINS, TOPICS_MAX

RECORDS_MIN: Final = 3
RECORDS_MAX: Final = 6
"""The bounds for how many records in a row are traced. Within the bounds, one record is traced for
each request that a record causes."""
TRIES_MAX: Final = 12
"""The most records in a row that are sent, if some change no result."""
OTHER_KINDS_MAX: Final = 3
"""How many later records are traced too, because they may take another path."""
OCCURRENCES_MAX: Final = 3
"""If a record causes more equal requests, as with a poller, only this many of them, the first ones,
are fault points."""
BATCH_POINTS_MAX: Final = 8
"""At most this many requests fail while the program gets many records at once."""

SWEEP_COMMITS_S: Final = 120
"""Each record of a trace or a sweep takes a commit interval. All these records together get this
long."""

IDLE_S: Final = 15
"""The longest wait for a request that may come without any record."""
_ONLY_READING: Final = {
    TargetKind.TCP: frozenset({"SELECT", "SHOW", "PING", "INFO"}),
    TargetKind.HTTP: frozenset({"GET", "HEAD", "OPTIONS"}),
}
"""The verbs of health checks and of the queries of pollers. A request with another verb stays a
point although it also comes without a record, because it may commit or take a record's result. So
does GET of Redis, which has one shape for many keys."""

_NO_TLS: Final = (
    "sslmode=disable turns it off for PostgreSQL, and sslMode=DISABLED or --ssl-mode=DISABLED for"
    " MySQL; Redis and HTTP need redis:// and http://"
)

_PROBE_DELAY_S: Final = 0.001
"""A fault with this delay only counts requests."""

_Request = tuple[Target, RequestShape]


class TracedRecord(msgspec.Struct, frozen=True):
    index: int
    """The record's index in `Trace.lines`."""
    path: list[FaultPoint]
    is_batch: bool = False
    """Whether this entry stands for all records from `index` on, which the program gets at once."""
    statements: list[FaultPoint] = []
    """The statements of PostgreSQL that can get an SQL error. A request may have several."""


class Trace(msgspec.Struct, frozen=True):
    lines: list[Line] = []
    """The whole input, in the order in which it is given."""
    records: list[TracedRecord] = []
    """The traced records whose loss would change the results."""
    opaque: list[str] = []
    """The dependencies whose requests cannot be told apart."""
    commit_s: float = 0
    """How long a single record waits for its commit. A portion of the input may take longer."""
    ambiguous: list[str] = []
    """The fault points whose requests also come without a record."""
    uncovered_statements: dict[str, list[str]] = {}
    """Each dependency that is PostgreSQL, with the verbs of the statements to which the relay
    cannot give an SQL error although the server could."""
    is_stopped: bool = False
    """Whether a loss in another run has ended the trace, so that the points are unknown."""


def describe_gaps(trace: Trace) -> list[str]:
    """Return a sentence for each kind of failure of single requests that is not tried."""
    gaps = [
        f"the requests to {name} cannot be told apart, as with TLS, so none failed alone"
        f" ({_NO_TLS})"
        for name in trace.opaque
    ]
    if trace.ambiguous:
        gaps.append(
            f"the faults at {join_with_and(trace.ambiguous)} may have missed the record's own"
            " request, because such requests also come without a record"
        )
    points = [point for record in trace.records for point in record.path + record.statements]
    databases = {point.target.name for point in points if point.target.kind is TargetKind.TCP}
    gaps += [
        f"{name} returned no error on a healthy connection, such as a deadlock"
        for name in sorted(databases - trace.uncovered_statements.keys())
    ]
    gaps += [
        f"{name} returned no error on a healthy connection to {join_with_and(verbs)}"
        for name, verbs in sorted(trace.uncovered_statements.items())
        if verbs
    ]
    if any(record.statements for record in trace.records):
        gaps.append(
            "the trial refuse sends no SQL errors other than a single statement timeout (57014), a"
            " deadlock (40P01), and at COMMIT a serialization failure (40001)"
        )
    rare = {
        f"{point.name or 'a request'} to {point.target.name}" for point in points if point.is_rare
    }
    if rare:
        gaps.append(
            f"only some records cause {join_with_and(sorted(rare))}, so that got only a few faults,"
            " and the other requests of these records got none; to test them all, put such a record"
            " right after the first fifth of the input"
        )
    repetitive = {point.target.name for point in points if point.equal_count > OCCURRENCES_MAX}
    gaps += [
        f"of equal requests of a record to {name}, only the first {OCCURRENCES_MAX} failed"
        for name in sorted(repetitive)
    ]
    return gaps


def affordable_count(commit_s: float) -> int:
    """Return for how many records, one after the other, a run waits for a commit."""
    return max(int(SWEEP_COMMITS_S / max(commit_s, 1)), 2)


def trace_requests(setup: SharedSetup, profile: Profile) -> Trace:
    """Run the program without faults, and add a reference for each record that is traced. Raises
    Unhealthy when the program does not do its work."""
    first_fifth = setup.input_slice(0, FAULT_BEGINS)
    lines = first_fifth + setup.input_slice(FAULT_BEGINS, 1)
    with open_run(setup, History(), profile.pace) as run, contextlib.ExitStack() as stack:
        run.start_first_time()
        tracer = _Tracer(run, profile, lines)
        tracer.send_until(len(first_fifth))
        tracer.add_probes(stack)
        for index in range(len(first_fifth), len(lines))[:TRIES_MAX]:
            tracer.trace(index)
            longest = max((len(record.path) for record in tracer.records), default=0)
            wanted_count = min(max(longest, RECORDS_MIN), RECORDS_MAX)
            is_enough = len(tracer.records) >= wanted_count
            if is_enough or not tracer.spare_count:
                break
        by_line = {record.line: record for record in profile.options.inputs}
        inputs = [by_line[line] for line in lines]
        later = first_of_other_kinds(inputs, range(len(first_fifth), tracer.given_count))
        for index in later[: min(OTHER_KINDS_MAX, tracer.spare_count // 2)]:
            tracer.send_until(index)
            tracer.trace(index)
        if profile.dependencies_with_points:
            tracer.send_until(len(lines))
            tracer.watch_idle_program()
        records = tracer.records
        records += tracer.batch(len(first_fifth))
        relays = run.dependencies.relays
        opaque = [name for name in relays if relays[name].is_opaque and name != REGISTRY]
    return Trace(
        lines=lines,
        records=records,
        opaque=opaque,
        commit_s=min(tracer.commit_times_s),
        ambiguous=tracer.ambiguous,
        uncovered_statements=tracer.uncovered_statements,
    )


class _Tracer:
    """The requests that the tracer keeps for PostgreSQL also have a `Statement` for each of their
    statements."""

    def __init__(self, run: ProgramRun, profile: Profile, lines: list[Line]) -> None:
        self._run = run
        self._profile = profile
        self._lines = lines
        self._probes: dict[tuple[Target, str], list[InjectedFault]] = {}
        self._batch_requests: Counter[_Request] = Counter()
        """The requests of the records after the first fifth that were not given alone."""
        self.given_count = 0
        self._requests: dict[int, list[_Request]] = {}
        """The requests that have followed each traced record, by the record's index."""
        self._background: set[_Request] = set()
        """The requests that only read, and also come without a record."""
        self.ambiguous: list[str] = []
        """The other requests of traced records that also come without a record."""
        self.commit_times_s: list[float] = []
        """How long each traced record has waited for its commit."""

    @property
    def records(self) -> list[TracedRecord]:
        records = []
        for index, requests in self._requests.items():
            path: list[FaultPoint] = []
            statements: list[FaultPoint] = []
            for target in dict.fromkeys(target for target, _ in requests):
                shapes = [shape for other, shape in requests if other == target]
                caused = [shape for shape in shapes if (target, shape) not in self._background]
                path += _points_of(target, [s for s in caused if not isinstance(s, Statement)])
                statements += _points_of(target, [s for s in caused if isinstance(s, Statement)])
            records.append(TracedRecord(index, path, statements=statements))
        return records

    @property
    def uncovered_statements(self) -> dict[str, list[str]]:
        verbs: dict[str, set[str]] = {}
        for target, shape in itertools.chain(self._batch_requests, *self._requests.values()):
            if isinstance(shape, Statement):
                uncovered = verbs.setdefault(target.name, set())
                if shape.role is Role.UNCOVERED:
                    uncovered.add(shape.name or "an unknown statement")
        return {name: sorted(verbs[name]) for name in verbs}

    @property
    def spare_count(self) -> int:
        """For how many further records there is time."""
        return max(affordable_count(min(self.commit_times_s)) - len(self.commit_times_s), 0)

    def add_probes(self, stack: contextlib.ExitStack[bool | None]) -> None:
        """Let the brokers count the requests that write results and commit."""
        run = self._run
        for topic in self._profile.target_topics[:TOPICS_MAX]:
            fault_options = [
                {"api": "Produce", "topic": topic, "client_id": client_id, "delay": _PROBE_DELAY_S}
                for client_id in writers_of(run, topic)
            ]
            faults = stack.enter_context(inject_faults(run, fault_options))
            self._probes[Target(TargetKind.TOPIC, topic), "Produce"] = faults
        used = {api for _, api in self._profile.first.served_requests} - {"Produce"}
        for api in (api for api in KAFKA_ERRORS if api in used):
            fault_options = [{"api": api, "delay": _PROBE_DELAY_S}]
            self._probes[COORDINATORS, api] = stack.enter_context(inject_faults(run, fault_options))

    def send_until(self, count: int) -> None:
        """Give the program the input up to this many records at once."""
        is_warm_up = not self.given_count
        if count > self.given_count:
            requests = self._send_and_watch(count)
            if not is_warm_up:
                self._batch_requests.update(requests)

    def _send_and_watch(self, count: int) -> list[_Request]:
        """Give the input up to this many records, and keep the reference. Return the requests to
        each dependency whose requests can be told apart."""
        run = self._run
        read_requests = self._watch()
        if self.given_count:
            run.begin_history(History())
        run.send_input(self._lines[self.given_count : count])
        finish_reference(run)
        run.setup.histories.references.append(run.history)
        self.given_count = count
        relays = run.dependencies.relays
        return [
            (target, shape)
            for target, shape in read_requests()
            if not relays[target.name].is_opaque
        ]

    def _watch(self) -> Callable[[], list[_Request]]:
        """Return a function that returns the requests to each dependency since this call."""
        targets = self._profile.dependencies_with_points
        relays = {target: self._run.dependencies.relays[target.name] for target in targets}
        requests = {target: relay.watch() for target, relay in relays.items()}
        statements = {target: relay.watch_statements() for target, relay in relays.items()}
        return lambda: [
            (target, shape) for target in targets for shape in requests[target] + statements[target]
        ]

    def watch_idle_program(self) -> None:
        """Learn which requests come without a record. The wait is longer while a request is
        unexplained that has followed some records more often than others."""
        run = self._run
        counts = [Counter(requests) for requests in self._requests.values()]
        reading = set(filter(_only_reads, itertools.chain(*counts, self._batch_requests)))
        irregular = {request for request in reading if len({c[request] for c in counts}) > 1}
        idle_requests = self._watch()
        run.sleep_until(never, run.plan.settle, "health checks")
        run.sleep_until(lambda: irregular <= set(idle_requests()), IDLE_S, "health checks")
        self._background = reading & set(idle_requests())
        others = set(idle_requests()).intersection(itertools.chain(*counts)) - reading
        names = {
            f"{shape.name or 'a request'} to {target.name}"
            for target, shape in others
            if not isinstance(shape, Statement)
        }
        self.ambiguous = sorted(names)

    def batch(self, index: int) -> list[TracedRecord]:
        """Return an entry with the fault points that occur only when the program gets many records
        at once, if there are such points.

        Each request that no traced record has caused becomes a point. If most records cause a
        request, its second occurrence becomes a point too, because a program may treat a failure
        inside a batch differently from a failure of the whole batch.
        """
        path = self._batch_points(index, of_statements=False)
        statements = self._batch_points(index, of_statements=True)
        record = TracedRecord(index, path, is_batch=True, statements=statements)
        return [record] if path or statements else []

    def _batch_points(self, index: int, *, of_statements: bool) -> list[FaultPoint]:
        known_points = {
            (point.target, point.digest)
            for record in self.records
            for point in (record.statements if of_statements else record.path)
        }
        record_count = min(len(self._lines) - index - len(self.commit_times_s), WATCHED_MAX)
        path = []
        for (target, shape), count in self._batch_requests.items():
            if isinstance(shape, Statement) != of_statements or not _can_fail(shape):
                continue
            is_known = (target, shape.digest) in known_points
            is_caused = (target, shape) not in self._background
            if is_caused and (not is_known or count > max(record_count / 4, 2)):
                point = FaultPoint(
                    target=target,
                    name=shape.name,
                    digest=shape.digest,
                    occurrence=2 if is_known else 1,
                    is_in_batch=True,
                )
                path.append(point)
        return path[:BATCH_POINTS_MAX]

    def trace(self, index: int) -> None:
        run = self._run
        before = run.history.results
        hits_before = self._count_hits()
        requests = self._send_and_watch(index + 1)
        given_s = run.history.events_of(InputGiven)[-1].at_s
        commit_s = run.progress.advanced_s - given_s
        self.commit_times_s.append(commit_s if run.is_all_committed else run.pace.commit_s)
        for (target, api), count in (self._count_hits() - hits_before).items():
            request_count = 1 if target == COORDINATORS else count
            shape = RequestShape(api, zlib.crc32(api.encode()))
            requests += [(target, shape)] * request_count
        if any(
            output.count_run_by_fields(before) != output.count_run_by_fields(run.history.results)
            for output in self._profile.outputs
        ):
            self._requests[index] = requests

    def _count_hits(self) -> Counter[tuple[Target, str]]:
        return Counter(
            {key: sum(fault.hit_count for fault in faults) for key, faults in self._probes.items()}
        )


def _only_reads(request: _Request) -> bool:
    target, shape = request
    return shape.name.removeprefix("BEGIN+") in _ONLY_READING.get(target.kind, ())


def _can_fail(shape: RequestShape) -> bool:
    return not isinstance(shape, Statement) or shape.can_fail


def _points_of(target: Target, shapes: Sequence[RequestShape]) -> Iterator[FaultPoint]:
    """Yield the fault points of the requests that one record has caused to a target."""
    totals = Counter(shape.digest for shape in shapes)
    counts: Counter[int] = Counter()
    for position, shape in enumerate(shapes, 1):
        counts[shape.digest] += 1
        if counts[shape.digest] <= OCCURRENCES_MAX and _can_fail(shape):
            yield FaultPoint(
                target=target,
                name=shape.name,
                digest=shape.digest,
                occurrence=counts[shape.digest],
                position=position,
                request_count=len(shapes),
                equal_count=totals[shape.digest],
            )
