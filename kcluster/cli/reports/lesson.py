"""Runs lessons as plain text, for use without the TUI and for screen readers."""

from __future__ import annotations

import queue
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from kcluster.cli.framework import output
from kcluster.tools.learn import progress
from kcluster.tools.learn.course import LessonCourse, StepCompleted
from kcluster.tools.learn.lesson import ValidatedLesson
from kcluster.tools.learn.session import CourseSession
from kcluster.tui.widgets.lines import clean

LINES_SHOWN: Final = 10
"""Only this many last lines of the output of a step's commands are printed."""


class CourseQuit(Exception):
    """The user has ended the course."""


class LessonDialog:
    """Prints the texts of lessons, and reads what the user types."""

    def __init__(self, session: CourseSession) -> None:
        self._session = session
        self._typed: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        """Lines of the standard input; None at its end."""
        threading.Thread(target=self._read_input, name="input", daemon=True).start()

    def _read_input(self) -> None:
        for line in sys.stdin or ():
            self._typed.put(line.strip().lower())
        self._typed.put(None)

    def ask(self, question: str) -> str:
        """Print the question, and return the user's answer. Raises CourseQuit for `q` and at the
        end of the input."""
        for line in question.split("\n"):
            output.note(line)
        while (answer := self._poll_answer()) is None:
            self._session.poll()
        return answer

    def _poll_answer(self) -> str | None:
        """Return the next line that the user has typed, or None if there is none yet."""
        if self._typed.empty():
            return None
        answer = self._typed.get()
        if answer in (None, "q"):
            raise CourseQuit
        return answer

    def run_lesson(self, name: str) -> None:
        session = self._session
        session.begin_lesson(name)
        lesson = session.lesson
        course = session.course
        guess = lesson.lesson.guess
        end = lesson.lesson.end
        number = course.lessons.index(lesson.read) + 1
        output.print_document(f"\nLesson {number}: {lesson.lesson.title}\n\n{lesson.lesson.see}")
        output.print_document(guess.question)
        for place, choice in enumerate(guess.choices, 1):
            output.print_line(f"  {place}  {choice}")
        answer = self.ask("Type the number of your guess.")
        course.submit_guess(_parse_choice(answer, len(guess.choices)), time.monotonic_ns())
        while lesson.current_step is not None:
            self._run_step()
        output.print_document(
            f"\n{lesson.guess_feedback()}\n\n{course.resolve_placeholders(end.why)}"
        )
        if skipped := lesson.skipped_steps_note():
            output.note(skipped)
        output.print_document(f"\nNot true: {end.untrue}\n\n{end.question}")
        self.ask("Enter shows the answer.")
        output.print_document(f"{end.answer}\n\nRemember: {lesson.lesson.learn}")
        course.go_forward(time.monotonic_ns())

    def _run_step(self) -> None:
        session = self._session
        lesson = session.lesson
        course = session.course
        step_count = lesson.ending_position - 1
        output.print_document(f"\nStep {lesson.place} of {step_count}: {course.current_task()}")
        for command in course.current_step_commands():
            output.print_line(f"  {session.commands.to_shell_command(command)}")
        output.note("x runs the command, s skips the step, q ends the course.")
        session.printed.clear()
        while (completed_step := session.poll()) is None:
            answer = self._poll_answer()
            now_ns = time.monotonic_ns()
            if answer == "s":
                course.go_forward(now_ns)
                return
            if answer == "x":
                why = course.start_commands(session.commands.run, now_ns)
                if why:
                    output.note(why)
        self._print_step_result(completed_step)

    def _print_step_result(self, completion: StepCompleted) -> None:
        printed = self._session.printed
        for step in sorted({step for step, _ in printed}):
            output.print_line(f"  Output of the commands of step {step}:")
            for line in [line for origin, line in printed if origin == step][-LINES_SHOWN:]:
                output.print_line(f"    {clean(line)}")
        output.print_document(completion.text)


def _parse_choice(answer: str, count: int) -> int:
    """Return the number from 1 to `count` that the user has typed, or 0 for any other answer."""
    return next((number for number in range(1, count + 1) if answer == str(number)), 0)


def run_lessons(cluster: str, lessons: Sequence[ValidatedLesson]) -> None:
    """Run one lesson after another, until the user quits."""
    file = progress.progress_path()
    course = LessonCourse(lessons, progress.load_progress(file))
    question = (
        "\nPress Enter for the next unfinished lesson, type a lesson's number, or type q to quit."
    )
    with CourseSession(cluster, course) as session, suppress(CourseQuit):
        dialog = LessonDialog(session)
        number = 0
        while True:
            try:
                dialog.run_lesson(
                    lessons[number - 1].name if number else course.next_unfinished_lesson()
                )
            finally:
                if problem := progress.save_progress(course.progress, file):
                    output.note(problem)
            number = _parse_choice(dialog.ask(question), len(lessons))
