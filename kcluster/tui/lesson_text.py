"""Draws an open lesson: its texts, and the part of the cluster that it is about."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from rich.console import Console
from rich.text import Text

from kcluster.basics.wording import pluralize
from kcluster.client_core.results import Group
from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tools.learn.conditions import command_starts_with, count_idle_members, lag_of
from kcluster.tools.learn.course import LessonCourse
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import EMPTY, Line, Row, clean, left, right, shorten, width_of
from kcluster.tui.widgets.symbols import Symbols

DONE = "✓"
"""The mark before a text about a finished step."""
PARTITIONS_MAX = 6
"""The maximum number of partitions that the table of a lesson shows."""

GAP = "   "
"""A line of command output that contains this many blanks in a row is treated as a row of a
table."""

TEXT_MAX = 88
"""The maximum width of a lesson's text, because longer lines are hard to read."""

CELL_MIN = 16
"""The least width of the column of a broker."""
CELL_MAX = 24
"""The greatest width of the column of a broker."""

ROLE = 8
"""The width of a replica's role in the column of a broker. The rest of the column shows the number
of its records."""

ROLES = {
    "leader": ("leader", "leader"),
    "in-sync": ("in sync", ""),
    "behind": ("behind", "warn"),
    "offline": ("failed", "bad"),
    "down": ("down", "bad"),
}
"""The word and the style for each role of a replica."""

_CONSOLE = Console()
"""`Text.wrap` requires a console. Nothing is printed to it."""


def wrap_text(text: str, width: int) -> list[str]:
    """Clean the text, and wrap it into lines of at most `width` cells, at spaces where possible."""
    lines = []
    for paragraph in map(clean, text.splitlines()):
        words = Text(" ".join(paragraph.split()))
        lines += [line.plain.strip() for line in words.wrap(_CONSOLE, width)]
    return lines


def text_block(
    text: str, width: int, style: str = "", mark: str = "", mark_style: str = ""
) -> list[Line]:
    """Return the wrapped text as lines, with a mark in front of the first."""
    room = min(width - 4, TEXT_MAX)
    return [
        ((f" {mark if not place else '':<2}", mark_style), (line, style))
        for place, line in enumerate(wrap_text(text, room))
    ]


# --- the parts of a lesson ------------------------------------------------------------------


def quiz_question_lines(
    course: LessonCourse, cursor_index: int, width: int, symbols: Symbols
) -> list[Line]:
    """Draw the opening of a lesson: what it will show, and the question whose answer the user
    guesses. `cursor_index` is the index of the choice under the cursor."""
    assert course.open is not None
    lesson = course.open.lesson
    question = text_block(lesson.guess.question, width, "title")
    lines = [*text_block(lesson.see, width), EMPTY, *question, EMPTY]
    for place, choice in enumerate(lesson.guess.choices):
        mark = symbols.cursor if place == cursor_index else ""
        lines += text_block(choice, width, "cursor" if place == cursor_index else "", mark, "focus")
    return lines


def step_lines(
    course: LessonCourse,
    commands: Sequence[str],
    width: int,
    symbols: Symbols,
    *,
    is_ready: bool,
    advice: str = "",
) -> list[Line]:
    """Draw a step of a lesson: the result of the previous step, the current task, and its commands.
    `advice` says what to do when the step takes too long."""
    lesson = course.open
    assert lesson is not None
    assert lesson.current_step is not None
    lines: list[Line] = []
    if before := lesson.noticed.get(lesson.place - 1):
        lines += [*text_block(before, width, "", DONE, "good"), EMPTY]
    lines += text_block(course.current_task(), width, "title", symbols.cursor, "focus")
    mark, style = (symbols.more, "dim") if lesson.started else ("x", "label")
    for command in commands:
        lines += text_block(command, width, style, mark, "key")
    if noticed := lesson.noticed.get(lesson.place):
        lines += [EMPTY, *text_block(noticed, width, "", DONE, "good")]
    elif advice:
        lines += text_block(advice, width, "warn")
    elif lesson.started:
        lines.append((("    started: the lesson goes on when it sees the effect", "focus"),))
    elif not is_ready:
        lines.append((("    the topics of this lesson are being created", "dim"),))
    elif any(
        command_starts_with(line, words)
        for line in lesson.current_step.commands
        for words in lesson.read.own
    ):
        lines.append((("    this counts only when x runs it, not in another terminal", "dim"),))
    return lines


def end_lines(course: LessonCourse, shown_step: int, width: int) -> list[Line]:
    """Draw the end of the lesson. `shown_step` is 0 for what has happened and the guess, 1 for the
    reason and the last question, and 2 when its answer is shown, too."""
    lesson = course.open
    assert lesson is not None
    end = lesson.lesson.end
    if shown_step:
        lines = [
            *text_block(course.resolve_placeholders(end.why), width),
            EMPTY,
            *text_block(lesson.lesson.learn, width, "title", DONE, "good"),
            EMPTY,
            *text_block(f"Not true: {end.untrue}", width),
            EMPTY,
            *text_block(end.question, width, "title", "?", "focus"),
        ]
        return lines + (text_block(end.answer, width) if shown_step > 1 else [])
    lines = []
    if before := lesson.noticed.get(lesson.place - 1):
        lines += [*text_block(before, width, "", DONE, "good"), EMPTY]
    lines += text_block(lesson.guess_feedback(), width, "title")
    if skipped := lesson.skipped_steps_note():
        lines += [EMPTY, *text_block(f"{skipped} ← goes back.", width, "warn")]
    return lines


def earlier_output_lines(printed: Sequence[tuple[int, str]], width: int, height: int) -> list[Line]:
    """Draw the output of earlier steps, each under a heading. `printed` has the number of the step
    with each line. Later steps get their room first."""
    lines: list[Line] = []
    for step in sorted({step for step, _ in printed}, reverse=True):
        output = [line for origin, line in printed if origin == step]
        if shown_output := output_lines(output, width, height - len(lines) - 1):
            lines = [
                ((f"   Output of the commands of step {step}:", "label"),),
                *shown_output,
                *lines,
            ]
    return lines


def output_lines(printed: Sequence[str], width: int, height: int) -> list[Line]:
    """Draw the last lines that commands have printed, as many as fit. Texts are wrapped, while the
    lines of tables are cut."""
    lines: list[str] = []
    for line in map(clean, printed[-height:] if height > 0 else ()):
        is_table = GAP in line.strip()
        lines += [shorten(line, width - 5)] if is_table else wrap_text(line, width - 5)
    return [((f"    {line}", "dim"),) for line in lines[-height:]]


# --- the cluster ----------------------------------------------------------------------------


def cluster_lines(course: LessonCourse, width: int) -> list[Line]:
    """Draw the replicas of the lesson's topics, and the groups that read them."""
    lesson = course.open
    snapshot = course.state.snapshot
    assert lesson is not None
    if snapshot is None:
        return []
    topics = lesson.lesson.topics
    partitions = [status for topic in topics for status in course.state.partitions(topic)]
    if not partitions:
        return []
    brokers = [broker.id for broker in snapshot.brokers]
    paused = {broker.id for broker in snapshot.brokers if broker.state == "paused"}
    name = max(9, *(width_of(clean(str(status.tp))) for status in partitions)) + 1
    room = width - name - 11
    brokers = brokers[: max(1, room // CELL_MIN)]
    cell = min(CELL_MAX, room // len(brokers))
    head = Row().add(" ").add(left("PARTITION", name), "dim").add(right("READABLE", 9), "dim")
    for id in brokers:
        head.add("  ").add(left(f"BROKER {id}", cell - 2), "dim")
    lines = [head.line()]
    for status in partitions[:PARTITIONS_MAX]:
        style = "bad" if status.is_offline else ""
        row = Row().add(" ").add(left(clean(str(status.tp)), name), style)
        row.add(right(_readable_count(status), 9))
        replicas = {replica.broker: replica for replica in status.replicas}
        for id in brokers:
            row.add("  ").extend(_replica_cell(replicas.get(id), cell - 2, is_paused=id in paused))
        lines.append(row.line())
    groups = (course.state.groups or {}).values()
    return lines + [_group_line(group) for group in groups if _reads_any_topic(group, topics)]


def _readable_count(partition: PartitionStatus) -> str:
    """The number of records that consumers can read."""
    leader = partition.leader_replica
    if leader.high_watermark is None:
        return figures.NONE
    return f"{leader.high_watermark - (leader.log_start or 0):,}"


def _replica_cell(replica: ReplicaStatus | None, width: int, *, is_paused: bool) -> Line:
    if replica is None:
        return ((" " * width, ""),)
    word, style = ("paused", "warn") if is_paused else ROLES[replica.role]
    end = f"{replica.log_end:,}" if replica.log_end is not None else figures.NONE
    return ((left(word, ROLE), style), (right(end, width - ROLE), ""))


def _reads_any_topic(group: Group, topics: Iterable[str]) -> bool:
    of_members = {tp.topic for member in group.members for tp in member.partitions}
    committed = {partition.topic for partition in group.partitions}
    return not (of_members | committed).isdisjoint(topics)


def _group_line(group: Group) -> Line:
    idle = count_idle_members(group)
    without = f", {idle} without a partition" if idle else ""
    lag = lag_of(group)
    lag_text = "not known" if lag is None else f"{lag:,}"
    return (
        (f" group {clean(group.group)}: ", "label"),
        (f"{pluralize(len(group.members), 'member')}{without}, lag {lag_text}", ""),
    )
