"""Prints the plan, the progress and the result of `kcluster copy`."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from kcluster.basics.model import counted, duration_text, first_names, printable
from kcluster.cli.commands.load import interrupts
from kcluster.cli.framework import output
from kcluster.errors import UsageError
from kcluster.tools.copy.report import Plan, Problem, Result, Watcher
from kcluster.tools.copy.request import Request
from kcluster.tools.copy.task import Progress

LIVE_S: Final = 0.25
LOGGED_S: Final = 5.0
"""How often the progress is printed on a terminal, and elsewhere."""

NAMED_MAX: Final = 8
"""The maximum number of topics or groups that one line names."""

INTERRUPTED: Final = "interrupted: the same command goes on, and gives the topics their retention"


def show_plan(plan: Plan, source: str, target: str, request: Request) -> None:
    only = f", only {request.label}" if request.label else ""
    output.data(f"{counted(len(plan.topics), 'topic')} from {source} to {target}{only}")
    rows = [
        [
            topic.name,
            "exists" if topic.partitions_before else "new",
            topic.partitions,
            topic.replicas if topic.replicas > 0 else None,
            f"{topic.offsets:,}",
            " ".join(f"{name}={value}" for name, value in topic.settings.items()) or None,
        ]
        for topic in plan.topics
    ]
    if rows:
        columns = ["TOPIC", "IN TARGET", "PARTITIONS", "REPLICAS", "OFFSETS", "SETTINGS"]
        output.table(columns, rows, numbers=columns[2:5], is_whole=True)
    lines = [*plan.schemas, *plan.masks]
    if not any(note.subject == "groups" for note in plan.notes):
        none = "this user sees none that has offsets in these topics"
        lines.append(f"Groups: {_some(plan.groups) or none}.")
    if plan.acls is not None:
        lines.append(f"ACLs: all {plan.acls:,} of the source.")
    for line in lines:
        output.data(line)
    _show("warning", _warnings(plan))
    _show("wrong", plan.refusals)


def note_warnings(plan: Plan) -> None:
    """Print the warnings before the first write, where the plan itself is printed last, as JSON."""
    for problem in _warnings(plan):
        output.note(f"warning: {problem.subject}: {problem.text}")


def _warnings(plan: Plan) -> list[Problem]:
    topics: dict[str, list[str]] = {}
    for topic in plan.topics:
        for text in topic.notes:
            topics.setdefault(text, []).append(topic.name)
    joined = [Problem(_some(names), text) for text, names in topics.items()]
    return [*joined, *plan.notes, *_users(plan)]


def refusal(plan: Plan) -> UsageError:
    subjects = _some(list(dict.fromkeys(problem.subject for problem in plan.refusals)))
    return UsageError("nothing was copied", printable(f"the plan refuses {subjects}"))


def show_result(plan: Plan, result: Result) -> None:
    copied = f"{counted(result.records, 'record')} ({output.size(result.bytes)}) copied in this run"
    output.finding("ok" if result.is_complete else "warning", "records", copied)
    if not result.is_complete:
        _show("warning", result.notes)
        return
    if same := [group.name for group in result.groups if not group.note]:
        _show("ok", [Problem("groups", f"go on at the same records: {_some(same)}")])
    noted = [group for group in result.groups if group.note and not group.is_missing]
    _show("warning", [Problem(f"group {group.name}", group.note) for group in noted])
    if plan.acls and not any(problem.subject == "ACLs" for problem in result.differences):
        output.finding("ok", "ACLs", f"{plan.acls:,} copied")
    _show("warning", [*result.notes, *_users(plan)])
    _show("wrong", result.differences)
    if not plan.topics:
        output.finding("warning", "comparison", "nothing was compared, as there is no topic")
    elif not result.differences:
        partitions = counted(sum(topic.partitions for topic in plan.topics), "partition")
        output.finding("ok", "comparison", f"no difference in {partitions}")


def _users(plan: Plan) -> list[Problem]:
    text = "passwords cannot be read, so create these in the target: "
    return [Problem("users", text + ", ".join(plan.users_to_create))][: len(plan.users_to_create)]


def _show(verdict: str, problems: Iterable[Problem]) -> None:
    for problem in problems:
        output.finding(verdict, problem.subject, problem.text, problem.hint)


def _some(names: Sequence[str]) -> str:
    return first_names(names, NAMED_MAX)


class Meter(Watcher):
    """Prints the plan, and progress and rate on standard error. Ctrl-C ends the copy."""

    def __init__(self, show_plan: Callable[[Plan], None], follows: bool) -> None:
        self._show_plan, self._follows = show_plan, follows
        self._interrupted = threading.Event()
        self._is_ending = False
        self._is_terminal = sys.stderr.isatty()
        self._every_s = LIVE_S if self._is_terminal else LOGGED_S
        self._shown_at = self._latest_at = 0.0
        self._shown = self._latest = Progress(0, 0, 0, 0)

    def planned(self, plan: Plan) -> None:
        self._show_plan(plan)

    @contextmanager
    def writing(self) -> Iterator[None]:
        self._shown_at = began = time.monotonic()
        with interrupts() as self._interrupted:
            try:
                yield
            except KeyboardInterrupt:
                self._erase()
                output.note(INTERRUPTED)
                raise
            finally:
                self._erase()
        if self._latest.records and not self._follows:
            took_s = self._latest_at - began
            rate = _rate(self._latest, Progress(0, 0, 0, 0), took_s)
            output.note(f"the records took {duration_text(1000 * took_s)}: {rate}")

    def copied(self, progress: Progress) -> None:
        now = time.monotonic()
        self._latest, self._latest_at = progress, now
        if now - self._shown_at >= self._every_s and (self._is_terminal or progress != self._shown):
            rate = _rate(progress, self._shown, now - self._shown_at)
            copied = f"{counted(progress.records, 'record')}, {output.size(progress.bytes)}"
            self._print(f"{_percent(progress)} copied: {copied}, {rate}")
            self._shown = progress

    def compared(self, progress: Progress) -> None:
        if self._interrupted.is_set() and not self._follows:
            raise KeyboardInterrupt
        if time.monotonic() - self._shown_at >= self._every_s:
            self._print(f"{_percent(progress)} compared")

    def note(self, problem: Problem) -> None:
        self._erase()
        output.note(f"{problem.subject}: {problem.text}")

    def wants_end(self) -> bool:
        if self._interrupted.is_set() and not self._is_ending:
            self._is_ending = True
            self._erase()
            output.note("ending the copy; another Ctrl-C stops it at once")
        return self._is_ending

    def _print(self, text: str) -> None:
        self._shown_at = time.monotonic()
        (output.live if self._is_terminal else output.note)(text)

    def _erase(self) -> None:
        if self._is_terminal:
            output.live("")


def _percent(progress: Progress) -> str:
    total = progress.offsets_total
    return f"{100 * progress.offsets_done // total if total else 100}%"


def _rate(now: Progress, before: Progress, seconds: float) -> str:
    records, size = now.records - before.records, now.bytes - before.bytes
    return f"{records / seconds:,.0f} records/s, {output.size(int(size / seconds))}/s"
