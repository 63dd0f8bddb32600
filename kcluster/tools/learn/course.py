"""The state machine of the course: which lesson is open, and what of it was noticed.

    open a lesson --> guess --> steps, each until its conditions were met --> explanation

It takes what happens in the cluster and in the TUI, and returns what that completed. It has no
clock, file or thread. `now_ns` is always the time by CLOCK_MONOTONIC.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from kcluster.basics.wording import broker_names
from kcluster.client_core.results import Group
from kcluster.errors import UsageError
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.tools.learn.conditions import (
    ClusterView,
    CommandExited,
    CommandOutput,
    ConditionTracker,
    Figures,
    Happening,
    LearnerAction,
    without_outdated_snapshot,
)
from kcluster.tools.learn.lesson import Lesson, LessonStep, ValidatedLesson
from kcluster.tools.learn.placeholders import fill_in_command, fill_placeholders
from kcluster.tools.learn.progress import CourseProgress
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.servers import ALIVE_STATES

SLOW_NS: Final = 20_000_000_000
"""A step that is not done so long after its commands were started needs advice. A group needs about
10 s to notice that a member was killed."""

LINES_MAX: Final = 20_000
"""So many different lines of each command are remembered. Later ones do not count."""


@dataclass(frozen=True, slots=True)
class StepCompleted:
    """The learner has completed a step of the lesson."""

    step: int
    """Its number, from 1."""
    text: str
    """What has happened, with the figures of this cluster."""


@dataclass(slots=True, kw_only=True)
class OpenLesson:
    """The learner's progress in the open lesson. `place` is 0 at the opening question, the number
    of the step during the steps, and one more at the final explanation."""

    read: ValidatedLesson
    place: int = 0
    chosen: int = 0
    """The number of the choice that the learner has guessed, from 1; 0 for none yet."""
    noticed: dict[int, str] = field(default_factory=dict)
    """What has happened in each step that is done, by its number."""
    figures: Figures = field(default_factory=dict)
    output: dict[str, Counter[str]] = field(default_factory=dict)
    """By command: how often it has printed each line."""
    waiting: ConditionTracker | None = None
    started: list[str] = field(default_factory=list)
    """The commands of this step that were started. They are not started again until the step is
    done, or one of them has failed."""
    started_ns: int = 0
    step_of: dict[str, int] = field(default_factory=dict)
    """By command: the number of the step that has started it last."""

    @property
    def lesson(self) -> Lesson:
        return self.read.lesson

    @property
    def name(self) -> str:
        return self.read.name

    @property
    def ending_position(self) -> int:
        """The value of `place` at the final explanation, which follows the last step."""
        return len(self.lesson.steps) + 1

    @property
    def current_step(self) -> LessonStep | None:
        """The current step of the lesson; None at the opening question and at the final
        explanation."""
        return self.lesson.steps[self.place - 1] if 0 < self.place < self.ending_position else None

    @property
    def is_complete(self) -> bool:
        return len(self.noticed) == len(self.lesson.steps)

    def skipped_steps_note(self) -> str:
        """Return a sentence that lists the skipped steps, or "" if the lesson is complete."""
        steps = [
            str(place) for place in range(1, self.ending_position) if place not in self.noticed
        ]
        if not steps:
            return ""
        noun = "steps" if len(steps) > 1 else "step"
        return f"The lesson does not count as done: you skipped {noun} {', '.join(steps)}."

    def guess_feedback(self) -> str:
        """The question with its answer, and what the learner has guessed."""
        guess = self.lesson.guess
        answer = guess.choices[guess.right - 1]
        if self.chosen == guess.right:
            return f"{guess.question}\nYou guessed right: {answer}"
        guessed = f"You guessed: {guess.choices[self.chosen - 1]}\n" if self.chosen else ""
        return f"{guess.question}\n{guessed}The answer is: {answer}"


class LessonCourse:
    def __init__(self, lessons: Sequence[ValidatedLesson], progress: CourseProgress) -> None:
        self.lessons = lessons
        self.progress = progress
        self.open: OpenLesson | None = None
        self.state = ClusterView()

    def next_unfinished_lesson(self) -> str:
        """The lesson with which the learner may go on.

        This is the lesson that was opened last, if it is unfinished, or else the next unfinished
        lesson.
        """
        names = [lesson.name for lesson in self.lessons]
        at = names.index(self.progress.last) if self.progress.last in names else 0
        remaining = (name for name in names[at:] + names[:at] if name not in self.progress.done)
        return next(remaining, names[at])

    # --- what the learner does ------------------------------------------------------------

    def begin_lesson(self, name: str) -> list[str]:
        """Open a lesson from its beginning.

        Returns the commands that make the cluster ready for it: all brokers run, no fault is
        active, and its topics are new. Raises UsageError, and opens nothing, if the cluster has a
        topic of the lesson's name that the course has not created.
        """
        read = next(lesson for lesson in self.lessons if lesson.name == name)
        snapshot = self.state.snapshot
        if snapshot is None:
            raise UsageError("the lesson cannot begin yet", "the cluster's state is not known")
        existing = _existing_topics(read.lesson, snapshot)
        foreign = [topic for topic, id in existing.items() if id not in self.progress.topic_ids]
        if foreign:
            raise UsageError(
                f"the lesson has to create topic {foreign[0]}, which exists",
                "the course deletes only topics that it has created; -c chooses another cluster",
                f"kcluster topic delete {' '.join(foreign)}",
            )
        self.open = OpenLesson(read=read)
        self.progress.last = name
        commands = []
        states = {broker.state for broker in snapshot.brokers}
        if snapshot.faults or "paused" in states:
            commands.append("heal")
        if states.difference(ALIVE_STATES):
            commands.append("start-broker --all")
        if existing:
            commands.append(f"topic delete {' '.join(existing)}")
        return [*commands, *read.lesson.prepare]

    def leave_lesson(self) -> None:
        self.open = None

    def submit_guess(self, choice: int, now_ns: int) -> None:
        """Store the learner's guess and go on to the first step. `choice` counts from 1."""
        assert self.open is not None
        self.open.chosen = choice
        self.go_forward(now_ns)

    def go_forward(self, now_ns: int) -> None:
        """Go to the lesson's next step, or to its final explanation. A step that is not done is
        skipped. After the explanation, the lesson is closed."""
        lesson = self.open
        assert lesson is not None
        if lesson.place == lesson.ending_position:
            self.open = None
            return
        self._go_to_position(lesson, lesson.place + 1, now_ns)

    def start_commands(self, run: Callable[[Sequence[str]], bool], now_ns: int) -> str:
        """Start the commands of this step with `run`, which returns False when it cannot. Returns
        why they were not started, or ""."""
        lesson = self.open
        commands = self.current_step_commands()
        if lesson is None or not commands:
            return "there is no command to run now"
        if lesson.started:
            return "this was started already; the lesson goes on when it sees the effect"
        if not run(commands):
            return "the lesson is not ready yet, or too many of its commands are running"
        lesson.started = commands
        lesson.started_ns = now_ns
        lesson.step_of.update({command.removesuffix(" &"): lesson.place for command in commands})
        return ""

    def go_back(self, now_ns: int) -> None:
        """Go back one step in the lesson. A step that is done stays done."""
        if self.open is not None and self.open.place:
            self._go_to_position(self.open, self.open.place - 1, now_ns)

    def _go_to_position(self, lesson: OpenLesson, place: int, now_ns: int) -> None:
        lesson.place = place
        lesson.waiting = None
        lesson.started = []
        if lesson.current_step is not None and place not in lesson.noticed:
            conditions = lesson.read.conditions[place - 1]
            lesson.waiting = ConditionTracker(conditions, self.state, now_ns)

    # --- what happens ---------------------------------------------------------------------

    def update(
        self, snapshot: ClusterSnapshot, events: Sequence[ClusterEvent], now_ns: int
    ) -> StepCompleted | None:
        """Take the cluster's new state and events, and return the step that they complete, if
        any."""
        self.state = replace(self.state, snapshot=snapshot)
        if self.open is not None:
            # No other topic had one of these names when the lesson began.
            for topic_id in _existing_topics(self.open.lesson, snapshot).values():
                self.progress.add_topic_id(topic_id)
        return self._complete_step_if_met(events, now_ns)

    def update_groups(self, groups: Sequence[Group], now_ns: int) -> StepCompleted | None:
        self.state = replace(self.state, groups={group.group: group for group in groups})
        return self._complete_step_if_met((), now_ns)

    def on_event(
        self, event: CommandOutput | CommandExited | LearnerAction, now_ns: int
    ) -> StepCompleted | None:
        """Take a command's output or exit, or a key press, and return the step that it completes,
        if any."""
        if self.open is not None and isinstance(event, CommandOutput) and not event.is_note:
            lines = self.open.output.setdefault(event.command, Counter())
            if event.line in lines or len(lines) < LINES_MAX:
                lines[event.line] += 1
        if self.open is not None and isinstance(event, CommandExited) and event.exit_code:
            started = [command.removesuffix(" &") for command in self.open.started]
            if event.command in started:
                self.open.started = []
        return self._complete_step_if_met((event,), now_ns)

    def _complete_step_if_met(
        self, happenings: Sequence[Happening], now_ns: int
    ) -> StepCompleted | None:
        lesson = self.open
        if lesson is None or lesson.waiting is None or lesson.current_step is None:
            return None
        waiting = lesson.waiting
        state = without_outdated_snapshot(self.state, lesson.figures)
        for event in happenings:
            waiting.on_event(event)
            waiting.mark_met_conditions(state)
        waiting.on_cluster_state(state)
        lesson.figures.update(waiting.figures)
        if not waiting.are_all_met:
            return None
        number = lesson.place
        text = fill_placeholders(
            lesson.current_step.then, self.state, lesson.figures, lesson.output
        )
        lesson.noticed[number] = text
        if lesson.is_complete:
            self.progress.mark_done(lesson.name)
        self._go_to_position(lesson, number + 1, now_ns)
        return StepCompleted(number, text)

    # --- what the TUI shows ---------------------------------------------------------------

    @property
    def needs_groups(self) -> bool:
        """Whether the open lesson needs the state of consumer groups."""
        return self.open is not None and self.open.read.needs_groups

    def current_task(self) -> str:
        """What the learner has to do now; "" when no step is open."""
        if self.open is None or self.open.current_step is None:
            return ""
        return self.resolve_placeholders(self.open.current_step.do)

    def slow_step_advice(self, now_ns: int) -> str:
        """What to do when this step takes longer than usual; "" while it does not."""
        lesson = self.open
        snapshot = self.state.snapshot
        if lesson is None or not lesson.started or lesson.place in lesson.noticed:
            return ""
        if now_ns - lesson.started_ns < SLOW_NS:
            return ""
        parts = ["This takes longer than usual."]
        brokers = snapshot.brokers if snapshot is not None else []
        if down := [broker.id for broker in brokers if broker.state != "running"]:
            parts.append(f"Not running: {broker_names(down)}. Select it by its digit, press r.")
        parts.append("If nothing helps, press d and begin the lesson again.")
        return " ".join(parts)

    def current_step_commands(self) -> list[str]:
        """The commands that the key x runs now, without the word kcluster. A command is left out
        while it cannot run, for example because the partition that it names has no leader."""
        if self.open is None or self.open.current_step is None:
            return []
        templates = self.open.current_step.commands
        figures = self.open.figures
        filled = (fill_in_command(template, self.state, figures) for template in templates)
        return [command for command in filled if command is not None]

    def resolve_placeholders(self, text: str) -> str:
        """Return the text with its placeholders replaced by values from this cluster."""
        assert self.open is not None
        return fill_placeholders(text, self.state, self.open.figures, self.open.output)


def _existing_topics(lesson: Lesson, snapshot: ClusterSnapshot) -> dict[str, str]:
    """Return the id of each topic that has one of the lesson's names, sorted by name."""
    ids = {partition.topic: partition.topic_id for partition in snapshot.partitions}
    return {topic: ids[topic] for topic in sorted(lesson.topics) if topic in ids}
