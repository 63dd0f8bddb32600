"""Stores what a user has learnt, so that the course can go on another day.

It is one small file for each user, and no part of a cluster. A file that is missing or damaged
counts as a course that has not begun.
"""

from __future__ import annotations

from pathlib import Path

import msgspec
import platformdirs

from kcluster.world.durable_files import replace_file

FILE_BYTES_MAX = 1 << 16

TOPIC_IDS_MAX = 1_000
"""The ids of so many topics are remembered. They fit into `FILE_BYTES_MAX`."""


class CourseProgress(msgspec.Struct):
    done: list[str] = []
    """The names of the finished lessons."""
    last: str = ""
    """The lesson that was opened last."""
    topic_ids: list[str] = []
    """The ids of the topics that lessons have created in any cluster, the newest last. The course
    deletes no other topic."""

    def add_topic_id(self, topic_id: str) -> None:
        if topic_id not in self.topic_ids:
            self.topic_ids = [*self.topic_ids[1 - TOPIC_IDS_MAX :], topic_id]

    def mark_done(self, name: str) -> None:
        if name not in self.done:
            self.done.append(name)


def progress_path() -> Path:
    return platformdirs.user_state_path("kcluster", appauthor=False) / "lessons.json"


def load_progress(path: Path) -> CourseProgress:
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(FILE_BYTES_MAX), type=CourseProgress)
    except OSError, msgspec.DecodeError, UnicodeDecodeError:
        return CourseProgress()


def save_progress(progress: CourseProgress, path: Path) -> str:
    """Write the progress to its file. Return why that failed, or ""."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, msgspec.json.encode(progress), durable=False)
    except OSError as error:
        return f"the progress of the course could not be stored: {error}"
    return ""
