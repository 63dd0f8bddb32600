"""The course: the list of lessons, and the lesson that is open.

A lesson goes on while other pages are shown. These pages show the lesson's task above the keys, and
the key x works there, too, unless the page uses it for something else.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import takewhile
from pathlib import Path
from typing import ClassVar, Final

from kcluster.basics.command_hints import runnable
from kcluster.client.admin import GROUPS_MS
from kcluster.client_core.results import Group
from kcluster.errors import UsageError
from kcluster.observe.watch import ClusterUpdate
from kcluster.tools.learn import progress
from kcluster.tools.learn.commands import CommandRunner
from kcluster.tools.learn.conditions import CommandExited, CommandOutput, LearnerAction
from kcluster.tools.learn.course import LessonCourse, OpenLesson, StepCompleted
from kcluster.tools.learn.lesson import ValidatedLesson
from kcluster.tools.learn.lesson_files import builtin_lessons_dir, read_lessons
from kcluster.tui.keys import KeyBinding
from kcluster.tui.lesson_text import (
    DONE,
    cluster_lines,
    earlier_output_lines,
    end_lines,
    output_lines,
    quiz_question_lines,
    step_lines,
    text_block,
)
from kcluster.tui.list_page import ListPage
from kcluster.tui.overview.event_panel import event_panel
from kcluster.tui.page import PageHost
from kcluster.tui.view import RecordedKeyPress
from kcluster.tui.widgets.dialog import confirm_menu
from kcluster.tui.widgets.lines import EMPTY, Line, Row, clean, draw_box, fit_line, left, shorten

GROUPS_S: Final = 1.0
"""How often groups are described while a lesson is about them."""

SHOWN_S: Final = 15.0
"""How long other pages show that a step of the lesson was completed."""

READ_S: Final = 1.0
"""The key x is ignored for this time after a step was completed, so that one press too many does
not start the next step."""

OUTPUT_LINES: Final = 6
"""This many lines stay free for the output of commands before events are shown."""

EVENTS_MIN: Final = 5
"""The smallest height of the list of events."""

LEARN: Final = 65
"""The width that the list of lessons needs to show what each lesson teaches."""

PRINTED_MAX: Final = 100
"""The maximum number of lines of command output that are kept for display."""

DIGITS: Final = KeyBinding(
    "0,1,2,3,4,5,6,7,8,9",
    "digit",
    "0-9",
    "lesson",
    "in the list: type the number of a lesson, such as 12",
)
LESSON_KEYS: Final = (
    KeyBinding("left", "before", "←", "", "go back in the open lesson"),
    KeyBinding("right", "next", "→", "", "go forward in it; a step that is not done is skipped"),
    KeyBinding("d", "drop", "d", "", "end the open lesson and its commands"),
)


class Learn(ListPage[ValidatedLesson]):
    name = "Learn"
    keys = (DIGITS, *LESSON_KEYS)
    hint = "number or ↑ ↓"
    hint_to_change = "enter: begin"
    directory: ClassVar[Path | None] = None
    """The directory of the lessons; by default the lessons of kcluster in the user's language."""

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self._file = progress.progress_path()
        lessons = read_lessons(self.directory or builtin_lessons_dir())
        self.course = LessonCourse(lessons, progress.load_progress(self._file))
        self.cursor = self.course.next_unfinished_lesson()
        self._commands: CommandRunner | None = None
        self._earlier: list[CommandRunner] = []
        """The commands of earlier lessons that may still be ending."""
        self._printed: list[tuple[int, CommandOutput]] = []
        """The last lines of commands, each with the number of the step that ran the command."""
        self._typed: tuple[int, RecordedKeyPress | None] = (0, None)
        """The number that was typed in the list, and the key press of its last digit."""
        self._started: list[str] = []
        """The commands of this step as they were shown when x has started them."""
        self._preparing: list[str] = []
        """The commands that made the cluster ready for the lesson."""
        self._preparing_notes: deque[CommandOutput] = deque(maxlen=PRINTED_MAX)
        """The last lines that those commands have printed on standard error."""
        self._done: RecordedKeyPress | None = self.view.done[-1] if self.view.done else None
        """The last key press that was passed on to the course."""
        self._is_listed = False
        """Whether the list of lessons is shown although a lesson is open."""
        self._choice = 0
        self._part = 0
        """How much of the explanation is shown: see `end_lines`."""
        self._noticed = ""
        self._noticed_s = 0.0
        self._groups_due_s = 0.0
        """When groups are described next."""
        self.view.companion = self
        host.at_exit(self.stop_commands, self._kill_commands)
        if self.view.snapshot is not None:
            self.course.update(self.view.snapshot, (), 0)

    # --- the list of lessons --------------------------------------------------------------

    def title(self) -> str:
        return "lessons"

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        """Draw the question of the lesson under the cursor, or what it teaches if it is done."""
        row = self.selected_row()
        room = max(height - len(self.course.lessons) - 2, 1)  # If need be, the list scrolls.
        if row is None:
            return []
        brief = row.lesson.guess.question
        if row.name in self.course.progress.done:
            brief = row.lesson.learn
        summary = text_block(row.lesson.see, width - 2)
        text = [*summary, EMPTY, *text_block(brief, width - 2, "title")]
        if room > len(text) + 2:
            title = clean(row.lesson.title)
            return draw_box(title, text, width, len(text) + 2, self.view.symbols)
        lines = [fit_line(line, width) for line in text_block(brief, width)]
        return [*lines, *[fit_line(EMPTY, width)] * 2][: min(2, room)]

    def _title_suffix(self, count: int) -> str:
        done = sum(lesson.name in self.course.progress.done for lesson in self.course.lessons)
        if count == len(self.course.lessons) <= self.room:
            return f"{done} of {count} done"
        return f"{super()._title_suffix(count)}, {done} done"

    def rows(self) -> Sequence[ValidatedLesson]:
        return self.course.lessons

    def key_of(self, lesson: ValidatedLesson) -> str:
        return lesson.name

    def filter_text_of(self, lesson: ValidatedLesson) -> str:
        return lesson.lesson.title

    def row_line(self, lesson: ValidatedLesson, width: int) -> Line:
        is_done = lesson.name in self.course.progress.done
        number = self.course.lessons.index(lesson) + 1
        line = Row().add(f"{DONE if is_done else '':<2}", "good").add(f"{number:>2}  ", "dim")
        line.add(left(clean(lesson.lesson.title), 29))
        if self.course.open is not None and self.course.open.read is lesson:
            return line.add("open: enter continues, d ends it", "focus").line(width)
        # What a lesson teaches would answer its question, so it is shown only afterwards.
        learn = clean(lesson.lesson.learn)
        is_shown = is_done and line.width + LEARN <= width
        return line.add(learn if is_shown else "", "dim").line(width)

    # --- keys -----------------------------------------------------------------------------

    @property
    def _visible_lesson(self) -> OpenLesson | None:
        """The open lesson, unless the list is shown."""
        return None if self._is_listed else self.course.open

    def active_keys(self) -> Sequence[KeyBinding]:
        """Return the keys of the list or of the visible lesson. In a lesson, the page does not bind
        the digits, so they select a broker as on all other pages."""
        return self.keys if self._visible_lesson is None else LESSON_KEYS

    def move(self, by: int) -> None:
        lesson = self._visible_lesson
        if lesson is None:
            super().move(by)
        elif not lesson.place:
            last_choice = len(lesson.lesson.guess.choices) - 1
            self._choice = max(0, min(self._choice + by, last_choice))

    def open_selected(self) -> None:
        """Open the chosen lesson, or go on in the open lesson."""
        self._report_keys_to_course()
        lesson = self._visible_lesson
        row = self.selected_row()
        if lesson is None:
            if self.course.open is not None and self.course.open.read is row:
                self._is_listed = False
            elif row is not None and self.host.may_change_cluster():
                self._confirm_ending_lesson(lambda: self._begin_lesson(row.name))
        elif not lesson.place:
            self.course.submit_guess(self._choice + 1, time.monotonic_ns())
        elif lesson.place < lesson.ending_position and lesson.place not in lesson.noticed:
            self.view.show_note("this step is not done yet; → skips it")
        else:
            self.on_next()

    def on_digit(self, digit: int) -> None:
        """Move the cursor to the lesson of the typed number. A digit that directly follows another
        one continues the number, if there is such a lesson."""
        lessons = self.course.lessons
        done = self.view.done
        before, last_press = self._typed
        follows_digit = len(done) > 1 and done[-2] is last_press
        number = before * 10 + digit if follows_digit else digit
        if number > len(lessons):
            number = digit
        self._typed = number, done[-1]
        if 0 < number <= len(lessons):
            self.cursor = lessons[number - 1].name
        else:
            self.view.show_note(f"there is no lesson {number}", "warn")

    def on_drop(self) -> None:
        lesson = self.course.open
        if lesson is None:
            self.view.show_note("no lesson is open")
            return

        def drop_lesson() -> None:
            self._end_lesson()
            self.cursor = lesson.name

        self._confirm_ending_lesson(drop_lesson)

    def _confirm_ending_lesson(self, do: Callable[[], object]) -> None:
        """Call `do`, which ends the open lesson.

        If steps of the lesson would be lost, ask first.
        """
        lesson = self.course.open
        if lesson is None or not lesson.noticed or lesson.is_complete:
            do()
            return
        question = f"end the lesson {lesson.lesson.title}?"
        done = len(lesson.noticed)
        fact = f"{done} of {lesson.ending_position - 1} steps done; next time it begins at step 1"
        self.host.show_dialog(confirm_menu(question, [fact], "yes, end it", do))

    def on_next(self) -> None:
        self._report_keys_to_course()
        lesson = self._visible_lesson
        if lesson is None:
            return
        if lesson.place == lesson.ending_position and self._part < 2:
            self._part += 1
            return
        self._part = 0
        self.course.go_forward(time.monotonic_ns())
        if self.course.open is None:
            self._end_lesson()

    def on_before(self) -> None:
        self._report_keys_to_course()
        if self._part:
            self._part -= 1
        elif self._visible_lesson is not None:
            self.course.go_back(time.monotonic_ns())

    def handle_escape(self) -> bool:
        """Handle Escape, which returns from a lesson to the list of lessons. The lesson stays open,
        unless it is complete and at its end."""
        lesson = self._visible_lesson
        if lesson is None:
            return super().handle_escape()
        if lesson.is_complete and lesson.place == lesson.ending_position:
            self._end_lesson()
        else:
            self._is_listed = True
            self.cursor = lesson.name
        return True

    def click(self, x: int, y: int) -> None:
        if self._visible_lesson is None:
            super().click(x, y)

    def run_step_commands(self) -> None:
        """Run the commands of the step."""
        commands = self._commands
        if commands is None:
            self.view.show_note("there is no command to run now")
            return
        if time.monotonic() - self._noticed_s < READ_S:
            self.view.show_note("the step before is done; x runs the next one in a moment")
            return
        command_lines = [
            commands.to_shell_command(line) for line in self.course.current_step_commands()
        ]
        if problem := self.course.start_commands(commands.run, time.monotonic_ns()):
            self.view.show_note(problem)
            return
        self._started = command_lines
        running = commands.running_commands
        self._printed = [entry for entry in self._printed if entry[1].command in running]
        for line in command_lines:
            self.view.add_command_event(line)

    # --- the open lesson ------------------------------------------------------------------

    def _begin_lesson(self, name: str) -> None:
        if self.view.snapshot is not None:  # The page may not have had an update yet.
            self.course.update(self.view.snapshot, (), time.monotonic_ns())
        try:
            self._preparing = self.course.begin_lesson(name)
        except UsageError as error:
            hint = error.hint and f"; try: {runnable(error.hint)}"
            self.view.show_note(f"{error.what}{hint}", "bad")
            return
        before = self._commands
        self._is_listed = False
        self._choice = 0
        self._part = 0
        self._noticed = ""
        self._printed.clear()
        self._preparing_notes.clear()
        commands = CommandRunner(self.view.name)
        self._earlier = [other for other in (*self._earlier, before) if other and other.is_busy]
        self._commands = commands
        if "start-broker --all" in self._preparing:
            self.view.show_note("brokers that were down are started for this lesson")
        commands.start_setup(self._preparing, before)
        self._save_progress()

    def _end_lesson(self) -> None:
        """Close the lesson, end its commands, and show the list."""
        self.course.leave_lesson()
        self.cursor = self.course.next_unfinished_lesson()
        self._is_listed = False
        self._part = 0
        if self._commands is not None:
            self.host.run_in_thread(self._commands.close, lambda _: None)

    def _save_progress(self) -> None:
        problem = progress.save_progress(self.course.progress, self._file)
        if problem:
            self.view.show_note(problem, "warn")

    # --- what happens ---------------------------------------------------------------------

    def advance_lesson(self, update: ClusterUpdate) -> None:
        """Check the new snapshot, the events, the key presses and the output of commands, and
        advance the open lesson if they complete its step. This is called for each update, whichever
        page is shown."""
        noticed = []
        command_events = self._commands.take_events() if self._commands is not None else ()
        for event in command_events:
            if isinstance(event, CommandOutput):
                self._store_output_line(event)
            elif event.exit_code and event.command in self._preparing and self.course.open:
                self._show_preparation_error(event)
            noticed.append(self.course.on_event(event, time.monotonic_ns()))
        self._report_keys_to_course()
        topic_ids = list(self.course.progress.topic_ids)
        noticed.append(self.course.update(update.snapshot, update.events, time.monotonic_ns()))
        if self.course.progress.topic_ids != topic_ids:
            self._save_progress()
        self._show_completed_steps(noticed)
        if self.course.needs_groups and time.monotonic() > self._groups_due_s:
            self._groups_due_s = time.monotonic() + GROUPS_MS / 1000
            self.host.run_in_thread(self._describe_groups, self._apply_groups)

    def _store_output_line(self, printed: CommandOutput) -> None:
        if printed.command not in self._preparing:
            lesson = self.course.open
            if lesson is None:
                return
            if step := lesson.step_of.get(printed.command):
                self._printed = [*self._printed[1 - PRINTED_MAX :], (step, printed)]
        elif printed.is_note:
            self._preparing_notes.append(printed)

    def _show_preparation_error(self, failed: CommandExited) -> None:
        notes = (n.line.strip() for n in self._preparing_notes if n.command == failed.command)
        problem = "  ".join(notes) or f"{failed.command} exited with code {failed.exit_code}"
        self.view.show_note(f"the lesson is not ready: {problem}", "bad")

    def _report_keys_to_course(self) -> None:
        """Pass the keys that were pressed since the last call to the course. This is called before
        each move to another step, so that an earlier key press cannot complete a later step."""
        new = list(takewhile(lambda done: done is not self._done, reversed(self.view.done)))
        now_ns = time.monotonic_ns()
        actions = [LearnerAction(press.action, press.page, press.about) for press in reversed(new)]
        self._show_completed_steps([self.course.on_event(action, now_ns) for action in actions])
        self._done = new[0] if new else self._done

    def _describe_groups(self) -> list[Group]:
        with self.view.admin(GROUPS_MS) as admin:
            return admin.describe_groups()

    def _apply_groups(self, groups: list[Group]) -> None:
        self._groups_due_s = time.monotonic() + GROUPS_S
        self._show_completed_steps([self.course.update_groups(groups, time.monotonic_ns())])

    def _show_completed_steps(self, completed: Sequence[StepCompleted | None]) -> None:
        for noticed in completed:
            if noticed is not None:
                self._noticed = noticed.text
                self._noticed_s = time.monotonic()
                if self.course.open is not None and self.course.open.is_complete:
                    self._save_progress()

    def stop_commands(self) -> None:
        """Stop the commands of the lesson with only a short wait, because the TUI exits."""
        if self._commands is not None:
            self._commands.close(wait_s=1)

    def _kill_commands(self) -> None:
        for commands in filter(None, (self._commands, *self._earlier)):
            commands.kill()

    # --- lines ----------------------------------------------------------------------------

    def task_banner_lines(self, width: int, *, is_x_taken: bool) -> list[Line]:
        """Draw the banner for other pages: the task of the open lesson, and above it the result of
        a step that was just completed."""
        if self.course.open is None:
            return []
        task = self.course.current_task() or "go back to the lesson"
        if is_x_taken and self.course.current_step_commands():
            task = f"(Press L before x.) {task}"
        lines: list[Line] = [((" L ", "key"), (_fit_to_line(task, width - 3), "title"))]
        if self._noticed and time.monotonic() - self._noticed_s < SHOWN_S:
            lines.insert(0, ((f" {DONE} ", "good"), (_fit_to_line(self._noticed, width - 3), "")))
        return lines

    def draw(self, width: int, height: int) -> list[Line]:
        lesson = self._visible_lesson
        if lesson is None:
            return super().draw(width, height)
        inner = width - 2
        symbols = self.view.symbols
        if not lesson.place:
            lines = quiz_question_lines(self.course, self._choice, inner, symbols)
            hint = "↑ ↓ and enter: your guess   esc lessons"
        elif lesson.place == lesson.ending_position:
            lines = end_lines(self.course, self._part, inner)
            hint = ("enter: why", "enter: the answer", "enter: all lessons")[self._part]
        else:
            commands = self._commands
            command_lines = self._started
            if commands is not None and not lesson.started:
                command_lines = [
                    commands.to_shell_command(line) for line in self.course.current_step_commands()
                ]
            lines = step_lines(
                self.course,
                command_lines,
                inner,
                symbols,
                is_ready=commands is not None and commands.is_setup_done,
                advice=self.course.slow_step_advice(time.monotonic_ns()),
            )
            hint = "← back   → skip   esc lessons"
            if self.view.can_change_cluster:
                hint = f"x run   {hint}"
        number = self.course.lessons.index(lesson.read) + 1
        title = f"{number} {clean(lesson.lesson.title)}"
        if lesson.current_step is not None:
            title += f"  {lesson.place}/{lesson.ending_position - 1}"
        if lesson.place == lesson.ending_position and not self._part:
            # What the last step has printed is more important than the cluster.
            lines = self._with_output(lines, lesson.place, inner, height - 2)
        below = self._cluster_panel(width, height - len(lines) - 2)
        height -= len(below)
        if lesson.current_step is not None:
            lines = self._with_output(lines, lesson.place, inner, height - 2)
        return draw_box(title, lines, width, height, symbols, hint=hint, is_active=True) + below

    def _cluster_panel(self, width: int, room: int) -> list[Line]:
        """Draw the part of the cluster that the lesson is about, and events, as far as they fit."""
        rows = cluster_lines(self.course, width - 2)
        if not rows or len(rows) + 2 > room:
            return []
        panel = draw_box("the cluster", rows, width, len(rows) + 2, self.view.symbols)
        if (spare := room - len(panel) - OUTPUT_LINES) >= EVENTS_MIN:
            panel += event_panel(self.view, width, spare, is_active=False)
        return panel

    def _with_output(self, lines: list[Line], place: int, width: int, height: int) -> list[Line]:
        """Add the last lines that commands have printed, up to `height` lines in all.

        The lines of the step at `place` are shown below its command, and the lines of earlier steps
        above the text."""
        room = height - len(lines)
        earlier = [(step, out.line) for step, out in self._printed if step < place]
        current = [out.line for step, out in self._printed if step == place]
        below = output_lines(current, width, room // 2 if earlier else room)
        above = earlier_output_lines(earlier, width, room - len(below))
        has_gap = bool(above) and len(above) + len(below) < room
        gap = [EMPTY] if has_gap else []
        return [*above, *gap, *lines, *below]


def _fit_to_line(text: str, width: int) -> str:
    return shorten(clean(" ".join(text.split())), width)
