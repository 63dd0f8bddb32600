"""The content of a lesson's file. `docs/internals/lessons.md` describes it for authors."""

from __future__ import annotations

import msgspec

from kcluster.tools.learn.conditions import Condition, RawCondition


class OpeningQuestion(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The question at the beginning. It is answered by the explanation at the end."""

    question: str
    choices: list[str]
    right: int
    """The number of the right choice, counted from 1."""


class LessonStep(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One task of a lesson, with the conditions that complete it."""

    do: str
    until: list[RawCondition]
    """What has to happen, one after the other, before the step is done."""
    run: str | list[str] = ""
    """The commands that the key x runs, one after the other: see
    `kcluster/tools/learn/commands.py`."""
    then: str = ""
    """What has happened, with the figures of this cluster."""

    @property
    def commands(self) -> list[str]:
        return [self.run] if isinstance(self.run, str) and self.run else list(self.run)


class LessonEnding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the learner reads after the last step."""

    why: str
    untrue: str
    """The misunderstanding that this lesson removes."""
    question: str
    answer: str


class Lesson(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    title: str
    learn: str
    """The sentence to be understood. It is shown at the end, because it answers the guess."""
    see: str
    """What is to be seen, in three or four sentences."""
    guess: OpeningQuestion
    steps: list[LessonStep]
    end: LessonEnding
    topics: list[str] = []
    """The topics that the lesson uses. Those that the course has created earlier are deleted when
    the lesson begins."""
    prepare: list[str] = []
    """Commands that run when the lesson begins, after its topics are deleted."""


class ValidatedLesson(msgspec.Struct, frozen=True):
    """A lesson that was read from its file and checked."""

    name: str
    """The name of its file, without the suffix. Translations have the same name."""
    lesson: Lesson
    conditions: list[list[Condition]]
    """The parsed conditions of each step."""
    needs_groups: bool = False
    """Whether a condition or a text is about a consumer group."""
    own: list[str] = []
    """The first words of the commands that count only when the lesson has started them, because the
    lesson reads their output or kills them."""
