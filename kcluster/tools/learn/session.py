"""The course on a running cluster, without the TUI: plain text and tests use it."""

from __future__ import annotations

import time
from collections import deque
from typing import Final

from kcluster.client.admin import Admin
from kcluster.observe.watch import watch
from kcluster.tools.learn.commands import CommandRunner
from kcluster.tools.learn.conditions import CommandOutput
from kcluster.tools.learn.course import LessonCourse, OpenLesson, StepCompleted

INTERVAL_MS: Final = 100
PRINTED_MAX: Final = 100
GROUPS_S: Final = 0.5
"""How often groups are described while a lesson is about them."""


class CourseSession:
    """Runs the course on a cluster without the TUI. Only one thread may use a session."""

    def __init__(self, cluster: str, course: LessonCourse) -> None:
        self.course = course
        self.printed: deque[tuple[int, str]] = deque(maxlen=PRINTED_MAX)
        """What the commands of the open lesson have printed: the number of the step, and a line."""
        self._cluster = cluster
        self._watch = watch(cluster, interval_ms=INTERVAL_MS)
        self._admin = Admin(cluster=cluster)
        self._groups_s = 0.0
        self.commands = CommandRunner(cluster)

    def __enter__(self) -> CourseSession:
        return self

    def __exit__(self, *_: object) -> None:
        self.commands.close()
        self._admin.close()
        self._watch.close()

    @property
    def lesson(self) -> OpenLesson:
        assert self.course.open is not None
        return self.course.open

    def poll(self) -> StepCompleted | None:
        """Give the course the new output of the lesson's commands, and the cluster's new state and
        events. Return the step that they complete, if any."""
        completed_step = None
        for event in self.commands.take_events():
            if isinstance(event, CommandOutput) and self.course.open is not None:
                self.printed.append((self.course.open.step_of.get(event.command, 0), event.line))
            completed_step = self.course.on_event(event, time.monotonic_ns()) or completed_step
        if completed_step is not None:
            return completed_step
        update = self._watch.next_update()
        if completed_step := self.course.update(
            update.snapshot, update.events, time.monotonic_ns()
        ):
            return completed_step
        if self.course.needs_groups and time.monotonic() - self._groups_s > GROUPS_S:
            self._groups_s = time.monotonic()
            return self.course.update_groups(self._admin.describe_groups(), time.monotonic_ns())
        return None

    def begin_lesson(self, name: str) -> None:
        """Open a lesson, and wait until the cluster is ready for it. Raises UsageError if the
        lesson cannot begin."""
        self.poll()
        setup = self.course.begin_lesson(name)
        before = self.commands
        self.commands = CommandRunner(self._cluster)
        self.commands.start_setup(setup, before)
        while not self.commands.is_setup_done:
            self.poll()
        self.poll()
        self.printed.clear()
