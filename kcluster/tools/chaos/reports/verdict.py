"""Judges a run. No I/O.

`judge` lists each reason why a run does not pass. The worst of them is the verdict, and sets the
exit code. The commands, `Cluster.chaos` and all formats show this list, and decide nothing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from kcluster.basics.wording import duration_text, format_duration, join_truncated
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, EXIT_UNHEALTHY
from kcluster.observe.impact_texts import count_records
from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.wording import (
    describe_exit,
    describe_load_problem,
    fault_count_sentence,
)

VerdictName: TypeAlias = Literal[
    "violated", "lost", "outage", "failed", "interrupted", "incomplete", "untested", "ok"
]

WORST_FIRST: Final[tuple[VerdictName, ...]] = (
    "violated",  # A guarantee of Kafka does not hold.
    "lost",  # Acknowledged records are lost, as Kafka allows.
    "outage",  # An outage was longer than the limit.
    "failed",  # The user's program has failed, or an error has ended the run.
    "interrupted",
    "incomplete",  # Not everything could be checked.
    "untested",  # Too few faults were triggered.
    "ok",
)

TOPICS_NAMED: Final = 3
STEPS_NAMED: Final = 10


@dataclass(frozen=True, slots=True)
class Problem:
    """One reason why a run does not pass."""

    name: VerdictName
    exit_code: int
    text: str
    topics: frozenset[str] = frozenset()
    """The topics that have the problem; empty if it concerns the whole run."""

    @property
    def is_failure(self) -> bool:
        """Whether something is known to be wrong. Any other problem leaves the result open."""
        return self.name not in ("interrupted", "incomplete", "untested")


@dataclass(frozen=True, slots=True)
class Verdict:
    problems: list[Problem]
    """The worst first."""

    @property
    def name(self) -> VerdictName:
        return self.problems[0].name if self.problems else "ok"

    @property
    def exit_code(self) -> int:
        return self.problems[0].exit_code if self.problems else 0


def judge(report: RunReport) -> Verdict:
    problems = list(_problems_of_run(report))
    if report.other_topics is not None:
        problems += _losses(report.other_topics)
        problems += _long_outages(report.other_topics, report.of_load)
    if report.of_load is not None:
        problems += _problems_of_load(report.of_load)
    return Verdict(sorted(problems, key=lambda problem: WORST_FIRST.index(problem.name)))


def _incomplete(text: str, topics: Iterable[str] = ()) -> Problem:
    return Problem("incomplete", EXIT_UNHEALTHY, text, frozenset(topics))


def _name_topics(topics: Iterable[str]) -> str:
    return join_truncated(sorted(topics), TOPICS_NAMED)


def _problems_of_run(report: RunReport) -> Iterator[Problem]:
    if damaged := frozenset(report.damaged_topics):
        text = f"replicas of {_name_topics(damaged)} are damaged or differ"
        yield Problem("violated", EXIT_CHECK_FAILED, text, damaged)
    if report.failure is not None:
        yield Problem("failed", report.failure.exit_code, report.failure.text)
    if code := report.program_exit_code:
        yield Problem("failed", code, describe_exit(code))
    if report.is_interrupted:
        yield Problem("interrupted", EXIT_INTERRUPTED, "the run was interrupted")
    if report.failed_steps:
        yield _incomplete("; ".join(report.failed_steps[:STEPS_NAMED]))
    if report.has_too_few_faults:
        yield Problem("untested", EXIT_UNHEALTHY, fault_count_sentence(report))


def _losses(impact: TopicImpact) -> Iterator[Problem]:
    """A run passes only if all topics of the user are known to be whole."""
    losses = [loss for loss in impact.losses if loss.is_of_user]
    if certain := [loss for loss in losses if loss.is_certain]:
        topics = frozenset(loss.topic for loss in certain)
        text = f"{count_records(certain)} lost in {_name_topics(topics)}"
        yield Problem("lost", EXIT_CHECK_FAILED, text, topics)
    if doubtful := {loss.topic for loss in losses if not loss.is_certain}:
        yield _incomplete(f"{_name_topics(doubtful)} may have lost acknowledged records", doubtful)
    if unchecked := {tp.topic for tp in impact.unchecked}:
        text = f"{_name_topics(unchecked)} could not be checked for lost records"
        yield _incomplete(text, unchecked)
    if impact.unknown_losses or not (impact.are_losses_known or unchecked):
        yield _incomplete("the topics could not be checked for lost records")


def _long_outages(impact: TopicImpact, load: LoadReport | None) -> Iterator[Problem]:
    """With a limit, a run passes only if all outages are known to have been short enough."""
    if impact.max_outage_ms is None:
        return
    limit = f"--max-outage {format_duration(impact.max_outage_ms)}"
    times_ms = [(outage.topic, outage.duration_ms) for outage in impact.outages]
    if load is not None:
        times_ms.append((load.load.topic, load.longest_wait_ms))
    if too_long := [(topic, ms) for topic, ms in times_ms if ms > impact.max_outage_ms]:
        too_long.sort(key=lambda outage: outage[1], reverse=True)
        topics = dict.fromkeys(topic for topic, _ in too_long)
        longest = duration_text(too_long[0][1])
        names = join_truncated(topics, TOPICS_NAMED)
        up_to = "up to " if len(topics) > 1 else ""
        text = f"an outage of {up_to}{longest} in {names} exceeded {limit}"
        yield Problem("outage", EXIT_CHECK_FAILED, text, frozenset(topics))
    if impact.unknown:
        yield _incomplete(f"outages could not be compared with {limit}: {impact.unknown}")
    if ongoing := {outage.topic for outage in impact.outages if not outage.is_over}:
        text = f"an outage of {_name_topics(ongoing)} is not over, so it may still exceed {limit}"
        yield _incomplete(text, ongoing)
    if struck := impact.struck_topics:
        text = f"a request fault affected {_name_topics(struck)}, so {limit} could not be checked"
        yield _incomplete(text, struck)
    if deleted := impact.deleted_topics:
        text = f"{limit} could not be checked in deleted topics: {_name_topics(deleted)}"
        yield _incomplete(text, deleted)
    if load is not None and load.load.acks == 0:
        text = f"the load cannot time its outages with acks=0, so {limit} could not be checked"
        yield _incomplete(text, [load.load.topic])


def _problems_of_load(load: LoadReport) -> Iterator[Problem]:
    if load.verdict != "ok":
        exit_code = EXIT_UNHEALTHY if load.verdict == "incomplete" else EXIT_CHECK_FAILED
        topics = frozenset([load.load.topic])
        yield Problem(load.verdict, exit_code, describe_load_problem(load), topics)
