"""A learner carries out every lesson of the course on a real cluster, by its own commands."""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics import interpreter
from kcluster.tools.learn import progress
from kcluster.tools.learn.lesson_files import ENGLISH, SHIPPED, read_lessons
from kcluster.tools.trials.program_checks.waiting import LATE_S
from tests.support.commands import program
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.learner import Learner

pytestmark = [pytest.mark.live, pytest.mark.timeout(240)]

# `test-app` waits for late results before it reports a loss.
NOTICED_S = 90 + 2 * LATE_S
QUICK = ("01-", "07-", "08-")
"""The lessons that CI carries out."""

CLAIMS = {
    "02-segments": {1: "2 partitions, with 3 replicas"},
    "03-keys": {1: "learn-keys-1: the same", 3: "in learn-keys-2", 4: "cancelled, .* one paid"},
    "04-offsets": {3: "got 4 records"},
    "05-groups": {3: "3 members. 1 of them"},
    "08-leader": {4: "lost: 0"},
    "09-last-copy": {2: "No other broker has a copy"},
    "10-high-watermark": {3: "offset 1. The high watermark is still 1, .* printed: 1"},
    "11-confirmed-and-gone": {3: "lost: [1-9]", 5: "lost: 0"},
    "12-retention": {2: "learn-quiet: 0. Records in learn-busy: [1-9]"},
    "13-compaction": {1: "Now they have 2, one of each", 2: "are left. .* 4999 anna"},
    "14-idempotence": {1: "3 times", 2: "log: 1"},
    "15-transactions": {2: "got [1-9][0-9]* records, the second one 0", 4: "got 2 records"},
    "16-lag": {1: "lag is 0", 2: "3,000", 3: "fallen to 2,000"},
    "17-queue": {
        2: "accepted 3 jobs.* lag is 1",
        3: "in delivery 2",
        6: "4 is archived.* lag is 0",
    },
    "18-test-app": {1: "lost: [1-9]", 3: "twice: [1-9]"},
}
"""By lesson and step: what its text has to say. These figures are the same on every cluster."""

LESSONS = [
    pytest.param(lesson.name, marks=[] if lesson.name.startswith(QUICK) else pytest.mark.long)
    for lesson in read_lessons(SHIPPED / ENGLISH)
]


@pytest.fixture(autouse=True)
def _no_topics_of_other_learners(cluster: LiveCluster) -> None:
    """Each test is a new learner, whose course deletes no topic that another one has created."""
    topics = {partition.topic for partition in cluster.status().partitions}
    if of_lessons := [topic for topic in topics if topic.startswith("learn-")]:
        ok("topic", "delete", *of_lessons, "-c", cluster.name)


@pytest.fixture
def learner(cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Learner]:
    """Its commands are forked, except `load`, whose verdict the course finds by its pid."""
    original = interpreter.python_command

    def python_command(module: str, *words: str) -> list[str]:
        is_forked = module == "kcluster.cli.main" and words[0] != "load"
        return [*program(), *words] if is_forked else original(module, *words)

    monkeypatch.setattr(interpreter, "python_command", python_command)
    with Learner(cluster.name) as learner:
        yield learner


@pytest.mark.extended
@pytest.mark.parametrize("name", LESSONS)
def test_each_step_of_a_lesson_is_noticed_and_explained_with_figures(
    learner: Learner, name: str
) -> None:
    learner.begin_lesson(name)
    lesson = learner.lesson
    while (step := lesson.current_step) is not None:
        learner.press_x()
        completed_step = learner.until_noticed(NOTICED_S)
        # A line whose figures are not known would be missing.
        assert len(completed_step.text.splitlines()) == len(step.then.strip().splitlines())
        assert re.search(CLAIMS.get(name, {}).get(completed_step.step, ""), completed_step.text), (
            completed_step.text
        )
    printed = [line for lines in lesson.output.values() for line in lines]
    if name == "01-reading":
        assert printed == ["hello"]
    if name == "04-offsets":
        assert printed[:2] == ["7", "107"]
    if name == "06-twice":
        numbers = {int(line) for line in printed}
        assert numbers == set(range(1, len(numbers) + 1)), "the group has missed a number"
    if name == "11-confirmed-and-gone":
        cut = lesson.figures["Truncated.from_offset"] - lesson.figures["Truncated.to_offset"]  # type: ignore[operator]
        assert cut >= int(str(lesson.figures["lost"])), "this is the log of another broker"
    why = lesson.lesson.end.why
    assert len(learner.course.resolve_placeholders(why).splitlines()) == len(
        why.strip().splitlines()
    )
    learner.course.go_forward(time.monotonic_ns())
    assert learner.course.progress.done == [name]


@pytest.mark.extended
def test_a_step_stays_open_while_something_else_is_done(learner: Learner) -> None:
    """The lesson about the ISR waits for a pause, and its topic has other troubles."""
    learner.begin_lesson("07-isr")
    learner.run("topic create learn-other -p 1", "produce learn-isr hello", "elect-leaders")
    learner.run("topic delete learn-other")
    assert learner.lesson.place == 1
    learner.press_x()
    assert learner.until_noticed(NOTICED_S).step == 1


@pytest.mark.extended
def test_a_lesson_can_be_done_as_plain_text(
    cluster: LiveCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`kcluster learn --text` says what it waits for, and gets the next answer."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    line = [sys.executable, "-m", "kcluster.cli.main", "learn", "--text", "-c", cluster.name]
    streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(line, text=True, **streams) as process:  # type: ignore[call-overload]
        run = ("x runs the command", "x\n")
        for words, answer in (
            ("Type the number", "2\n"),
            run,
            run,
            run,
            ("Enter shows", "\n"),
            ("type q to quit", "q\n"),
        ):
            matching_line = next(line for line in process.stdout if words in line)
            assert matching_line
            process.stdin.write(answer)
            process.stdin.flush()
        assert "still running" in process.stdout.read()
    assert process.returncode == 0
    assert progress.load_progress(progress.progress_path()).done == ["01-reading"]
