"""Finds, reads and checks the files of lessons.

Each directory has the lessons of one language. They are shown in the order of their file names.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics import command_hints, user_files
from kcluster.errors import InvalidInput, UsageError
from kcluster.tools.learn import placeholders
from kcluster.tools.learn.commands import HOLD, KILL
from kcluster.tools.learn.conditions import (
    KINDS,
    CommandCondition,
    Condition,
    GroupCondition,
    TopicCondition,
    parse_condition,
)
from kcluster.tools.learn.lesson import (
    Lesson,
    LessonEnding,
    LessonStep,
    OpeningQuestion,
    ValidatedLesson,
)

SHIPPED: Final = Path(__file__).with_name("lessons")
"""The lessons that belong to kcluster, in a directory for each language."""

ENGLISH: Final = "en"
PREFIX: Final = "learn-"
"""Topics of lessons begin with this, because they are deleted."""

LESSONS_MAX: Final = 200
STEPS_MAX: Final = 20

STRUCTS: Final[Mapping[str, type[msgspec.Struct]]] = {
    "": Lesson,
    "guess": OpeningQuestion,
    "steps": LessonStep,
    "end": LessonEnding,
}
"""What a file has at each place."""

_PLACE: Final = re.compile(r"^(.*) - at `\$\.?(.*)`$")
_BEFORE: Final = re.compile(r"seq (?:-f \S+ )?(?:\d+ )?\d+ \| |kill -(?:9|INT) ")
"""What may stand before a command of kcluster."""


def builtin_lessons_dir() -> Path:
    """The directory of the lessons in the language of this user, or else in English."""
    name = next(filter(None, map(os.environ.get, ("LC_ALL", "LC_MESSAGES", "LANG"))), "")
    shipped_directory = SHIPPED / name[:2].lower()
    return (
        shipped_directory
        if name[:2].isalpha() and shipped_directory.is_dir()
        else SHIPPED / ENGLISH
    )


def read_lessons(directory: Path) -> list[ValidatedLesson]:
    """The lessons of a directory. Raises UsageError when it has none, or one with a mistake."""
    try:
        paths = sorted(directory.glob("*.toml"))
    except OSError as error:
        raise _lesson_error(f"{directory} cannot be read", str(error)) from None
    if not 0 < len(paths) <= LESSONS_MAX:
        why = f"it needs between 1 and {LESSONS_MAX} files whose names end with .toml"
        raise _lesson_error(f"{directory} has {len(paths)} lessons", why)
    return [read_lesson(path) for path in paths]


def read_lesson(path: Path) -> ValidatedLesson:
    """Read a file. Raises UsageError that names the place of the first mistake."""
    try:
        text = user_files.read_file_as_text(path, user_files.LESSON)
        lesson = msgspec.convert(user_files.parse_toml(text, str(path)), Lesson)
        conditions = [list(_parse_conditions(lesson, step)) for step in range(len(lesson.steps))]
        awaited = [condition for step in conditions for condition in step]
        defined_names = {name for condition in awaited for name in _placeholder_names(condition)}
        for place, problem in _lesson_mistakes(lesson, defined_names):
            raise ValueError(f"{place}: {problem}")
    except msgspec.ValidationError as error:
        raise _lesson_error(f"{path} is not a lesson", _locate_error(str(error), STRUCTS)) from None
    except (OSError, ValueError) as error:  # of TOML, too
        raise _lesson_error(f"{path} is not a lesson", str(error)) from None
    texts = [lesson.end.why, *(text for step in lesson.steps for text in (step.do, step.then))]
    needs_groups = any(isinstance(condition, GroupCondition) for condition in awaited)
    needs_groups |= any(map(placeholders.has_group_placeholder, texts))
    awaited_commands = [
        condition.ran for condition in awaited if isinstance(condition, CommandCondition)
    ]
    killed = (KILL.fullmatch(command) for step in lesson.steps for command in step.commands)
    awaited_commands += [match[2] for match in killed if match is not None]
    return ValidatedLesson(path.stem, lesson, conditions, needs_groups, awaited_commands)


def _lesson_error(what: str, why: str) -> UsageError:
    return InvalidInput(what, why, "kcluster learn --list")


def _locate_error(error: str, kinds: Mapping[str, type[msgspec.Struct]], at: str = "") -> str:
    """Return a validation error of msgspec with its location in the lesson's file in front, such as
    "steps 2, do: Expected `str`". For an unknown field, also list the valid ones; `kinds` has the
    struct for each location."""
    match = _PLACE.match(error)
    message, path = match.groups() if match is not None else (error, "")
    place = re.sub(r"\[(\d+)\]", lambda number: f" {int(number[1]) + 1}", path)
    kind = kinds.get(path.partition("[")[0])
    if kind is not None and "unknown field" in message:
        message += f"; there are {', '.join(kind.__struct_fields__)}"
    return ": ".join(filter(None, (at, place.replace(".", ", "), message)))


def _parse_conditions(lesson: Lesson, step: int) -> Iterator[Condition]:
    for number, raw in enumerate(lesson.steps[step].until, 1):
        at = f"steps {step + 1}, until {number}"
        try:
            yield parse_condition(raw)
        except msgspec.ValidationError as error:
            kind = next(KINDS[name] for name in KINDS if name in raw)
            raise ValueError(_locate_error(str(error), {"": kind}, at)) from None
        except ValueError as error:
            raise ValueError(f"{at}: {error}") from None


def _lesson_mistakes(lesson: Lesson, captured_names: set[str]) -> Iterator[tuple[str, str]]:
    """Yield the location and a description of each mistake in a lesson that type validation does
    not catch."""
    if not 0 < len(lesson.steps) <= STEPS_MAX:
        yield "steps", f"a lesson has between 1 and {STEPS_MAX} steps"
    if not 0 < lesson.guess.right <= len(lesson.guess.choices):
        yield "guess, right", f"{lesson.guess.right} is not the number of a choice, from 1"
    for topic in lesson.topics:
        if not topic.startswith(PREFIX):
            yield "topics", f"{topic!r} does not begin with {PREFIX}, and would be deleted"
    for command in lesson.prepare:
        yield from (("prepare", problem) for problem in _command_mistakes(command))
    for problem in placeholders.placeholder_errors(lesson.end.why, captured_names):
        yield "end, why", problem
    for number, step in enumerate(lesson.steps, 1):
        place = f"steps {number}"
        if not step.until:
            yield f"{place}, until", "it needs a condition, or the step would never be done"
        for text in (step.do, step.then, *step.commands):
            for problem in placeholders.placeholder_errors(text, captured_names):
                yield place, problem
        for command in step.commands:
            yield from ((f"{place}, run", problem) for problem in _command_mistakes(command))


def _command_mistakes(command: str) -> Iterator[str]:
    """Yield a message for each mistake in a lesson's command. `kcluster/tools/learn/commands.py`
    describes the syntax."""
    name = _BEFORE.sub("", command, count=1).partition(" ")[0]
    if name not in (*command_hints.COMMANDS, HOLD):
        yield (
            f"{command!r} is not a command of kcluster; commands are like 'produce learn-first',"
            " 'seq 100 | produce learn-first', or 'kill -9 consume learn-first'"
        )
    try:
        shlex.split(command)
    except ValueError as error:
        yield f"{command!r}: {error}"


def _placeholder_names(condition: Condition) -> list[str]:
    """Return the names of the placeholders that this condition fills, apart from the fields of
    events."""
    if isinstance(condition, CommandCondition):
        return [*re.findall(r"\{(\w+)\}", condition.says), *filter(None, [condition.lost_as])]
    is_about_new = isinstance(condition, TopicCondition) and condition.new_records
    return ["written", "written_to"] if is_about_new else []
