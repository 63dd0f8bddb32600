"""The page Learn: lessons fit on small terminals, and go on while other pages are shown."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import msgspec
import pytest
from textual.pilot import Pilot

from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus
from kcluster.observe.watch import ClusterUpdate
from kcluster.tools.learn import progress
from kcluster.tools.learn.conditions import CommandExited, CommandOutput
from kcluster.tools.learn.course import LessonCourse, OpenLesson
from kcluster.tools.learn.lesson import ValidatedLesson
from kcluster.tools.learn.lesson_files import ENGLISH, SHIPPED, read_lessons
from kcluster.tools.learn.progress import CourseProgress
from kcluster.tui.app import Top
from kcluster.tui.lesson_text import end_lines, quiz_question_lines, step_lines
from kcluster.tui.pages import import_page, learn
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.tui.widgets.symbols import UNICODE
from kcluster.wire.bus.events import ClusterEvent
from tests.support.tui import examples
from tests.support.tui.screens import assert_golden, text_of

LESSONS = read_lessons(SHIPPED / ENGLISH)
SMALL = (80, 24)
LARGE = (120, 40)
ROOM = 18
"""The lines that a page has on a terminal of 80x24."""


class FakeCommands:
    """Remembers the commands that it was given, and runs none."""

    def __init__(self, cluster: str) -> None:
        self.ran: list[str] = []
        self.is_setup_done = True
        self.is_busy = False
        self.running_commands: list[str] = []
        self.printed: list[CommandOutput | CommandExited] = []

    def start_setup(self, commands: Sequence[str], previous_runner: object = None) -> None:
        self.ran += commands

    def run(self, commands: Sequence[str]) -> bool:
        self.ran += commands
        return True

    def take_events(self) -> list[CommandOutput | CommandExited]:
        lines = self.printed
        self.printed = []
        return lines

    def to_shell_command(self, command: str) -> str:
        return f"kcluster {command}"

    def close(self, wait_s: float = 0) -> None:
        self.ran.append("close")


@pytest.fixture(autouse=True)
def _without_a_cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(learn, "CommandRunner", FakeCommands)
    progress.save_progress(CourseProgress(topic_ids=["of a lesson"]), progress.progress_path())


def snapshot(isr: Sequence[int] = (1, 2, 3)) -> ClusterSnapshot:
    """The example cluster with the topic of the lesson about the ISR."""
    roles = dict.fromkeys(isr, "in-sync") | {1: "leader"}
    replicas = [
        ReplicaStatus(
            broker=id,
            role=roles.get(id, "behind"),
            log_start=0,
            log_end=9,
            high_watermark=9,
            lag=0,
        )
        for id in (1, 2, 3)
    ]
    snapshot = examples.snapshot(is_third_down=False)
    partition = PartitionStatus(
        topic="learn-isr",
        topic_id="of a lesson",
        partition=0,
        leader=1,
        leader_epoch=0,
        isr=list(isr),
        elr=[],
        replicas=replicas,
    )
    health = "ok" if len(isr) == len(replicas) else "degraded"
    return msgspec.structs.replace(
        snapshot, health=health, partitions=[*snapshot.partitions, partition]
    )


def event(name: str, at_ms: int, text: str, **fields: int | str | list[int]) -> ClusterEvent:
    """An event far in the future of this machine's clock, so that it is newer than any question."""
    return ClusterEvent(
        seq=at_ms,
        at_ms=examples.NOON_MS + at_ms,
        monotonic_ns=(1 << 62) + at_ms * 1_000_000,
        process=0,
        incarnation=1,
        type="isr",
        event=name,
        text=text,
        topic="learn-isr",
        partition=0,
        broker=int(str(fields.pop("broker", -1))),
        fields=dict(fields),
    )


PAUSE = [
    event("Paused", 0, "SIGSTOP sent", broker=2),
    event("IsrShrunk", 2_575, "{1,2,3} → {1,3}", before=[1, 2, 3], isr=[1, 3]),
]
RESUME = [
    event("Resumed", 3_000, "", broker=2),
    event("IsrExpanded", 3_007, "", before=[1, 3], isr=[1, 2, 3]),
]


def play(
    story: Callable[[Top, Pilot[str]], Awaitable[None]], size: tuple[int, int] = SMALL
) -> None:
    async def run() -> None:
        view = View(name="dev")
        view.update(ClusterUpdate(snapshot(), []))
        app = Top(view, first_page="Learn")
        async with app.run_test(size=size) as pilot:
            await story(app, pilot)

    asyncio.run(run())


def page(app: Top) -> learn.Learn:
    companion = app.view.companion
    assert isinstance(companion, learn.Learn)
    return companion


TO_THE_ISR = ["down"] * 6


@pytest.mark.parametrize("size", [SMALL, LARGE], ids=["80x24", "120x40"])
def test_pictures_of_a_lesson(size: tuple[int, int]) -> None:
    async def story(app: Top, pilot: Pilot[str]) -> None:
        name = "x".join(map(str, size))
        assert_golden(f"lessons-{name}", text_of(app))
        await pilot.press(*TO_THE_ISR, "enter")
        assert_golden(f"lesson-guess-{name}", text_of(app))
        await pilot.press("down", "enter")
        app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
        await pilot.press("0")
        assert_golden(f"lesson-step-{name}", text_of(app))
        await pilot.press("right")
        assert_golden(f"lesson-end-{name}", text_of(app))

    play(story, size)


def test_other_pages_show_the_task_and_what_was_noticed() -> None:
    async def story(app: Top, pilot: Pilot[str]) -> None:
        await pilot.press(*TO_THE_ISR, "enter", "enter", "O")
        assert "L Pause broker 2, which follows: press 2, then p. Or press x." in text_of(app)
        await pilot.press("x")
        assert page(app)._commands.ran[-1] == "pause-broker 2"  # type: ignore[union-attr]
        app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
        await pilot.press("3")
        assert "✓ Broker 2 hangs. After 2,575 ms, the ISR was 1, 3" in text_of(app)
        assert "L Let broker 2 go on" in text_of(app)
        await pilot.press("L", "escape")
        assert "open: enter continues, d ends it" in text_of(app)
        await pilot.press("enter")
        assert "Let broker 2 go on" in text_of(app)
        await pilot.press("escape", "escape")
        assert app.current_page.name == "Overview"
        assert "L Let broker 2 go on" in text_of(app), "escape does not end a lesson"
        await pilot.press("L", "d", "y", "O")
        assert "Let broker 2 go on" not in text_of(app)
        assert page(app)._commands.ran[-1] == "close"  # type: ignore[union-attr]

    play(story)


def test_a_finished_lesson_is_done_also_on_another_day() -> None:
    async def first(app: Top, pilot: Pilot[str]) -> None:
        await pilot.press(*TO_THE_ISR, "enter", "enter")
        app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
        app.view.update(ClusterUpdate(snapshot(), RESUME))
        await pilot.press("enter")
        assert "Not true" in text_of(app)
        assert "it may lack records" not in text_of(app)
        await pilot.press("enter")
        assert "it may lack records" in text_of(app)
        await pilot.press("enter")

    async def second(app: Top, pilot: Pilot[str]) -> None:
        assert "✓  7  Leader and ISR" in text_of(app)
        assert page(app).cursor == "08-leader"
        await pilot.press("7")
        assert "The ISR is the set of replicas" in text_of(app)

    play(first)
    assert progress.load_progress(progress.progress_path()).done == ["07-isr"]
    play(second)


def press(app: Top, *keys: str) -> str:
    """The TUI after these keys. It is much faster than a pilot, because no event loop runs."""
    for key in keys:
        app.handle_key(key, key if len(key) == 1 else "")
    return "\n".join(map(plain_text, app._frame.draw(app.pages, app.dialog, *SMALL)))


@pytest.fixture
def app() -> Top:
    view = View(name="dev")
    view.update(ClusterUpdate(snapshot(), []))
    return Top(view, first_page="Learn")


def test_a_lesson_is_done_with_its_last_step_however_it_is_left(app: Top) -> None:
    press(app, "7", "enter", "enter")
    app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
    app.view.update(ClusterUpdate(snapshot(), RESUME))
    assert progress.load_progress(progress.progress_path()).done == ["07-isr"]
    assert "✓  7  Leader and ISR" in press(app, "escape")
    assert page(app).course.open is None


@pytest.mark.parametrize(
    ("keys", "number"),
    [("2", 2), ("10", 10), ("18", 18), ("19", 9), ("23", 3), ("122", 2), ("1v2", 2), ("30", 3)],
)
def test_digits_in_the_list_choose_a_lesson_and_no_broker(app: Top, keys: str, number: int) -> None:
    assert "1-3 broker" not in press(app, *keys)
    assert (page(app).cursor, app.view.selected) == (LESSONS[number - 1].name, 1)
    assert "1-3 broker" in press(app, "enter", "3")
    assert app.view.selected == 3


def test_another_lesson_asks_before_steps_of_the_open_one_are_lost(app: Top) -> None:
    press(app, "7", "enter", "enter")
    app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
    assert "1 of 2 steps done" in press(app, "escape", "1", "enter")
    assert "Let broker 2 go on" in press(app, "enter", "7", "enter")
    assert "What does the next consumer get?" in press(app, "escape", "1", "enter", "y")


def test_output_stays_with_the_step_that_has_run_its_command(app: Top) -> None:
    press(app, "7", "enter", "enter", "x")
    commands = page(app)._commands
    assert isinstance(commands, FakeCommands)
    commands.printed = [CommandOutput("pause-broker 2", "early line", is_note=False)]
    app.view.update(ClusterUpdate(snapshot(), []))
    text = press(app)
    assert text.index("kcluster pause-broker 2") < text.index("early line")
    app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
    commands.printed = [CommandOutput("pause-broker 2", "late line", is_note=False)]
    app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), []))
    order = ["commands of step 1", "early line", "late line", "kcluster resume-broker 2"]
    assert sorted(order, key=press(app).index) == order


@pytest.mark.parametrize(
    ("notes", "exit_code", "problem"),
    [
        (["no room", "  try: rm"], 1, "no room  try: rm"),
        ([], -9, "with code -9"),
        (["error: x"], 0, ""),
    ],
)
def test_the_exit_code_of_a_preparing_command_decides_whether_the_lesson_is_ready(
    app: Top, notes: list[str], exit_code: int, problem: str
) -> None:
    press(app, "7", "enter")
    commands = page(app)._commands
    assert isinstance(commands, FakeCommands)
    command = commands.ran[-1]
    commands.printed = [CommandOutput(command, line, is_note=True) for line in notes]
    commands.printed.append(CommandExited(command, exit_code))
    app.view.update(ClusterUpdate(snapshot(), []))
    assert app.view.note.startswith("the lesson is not ready: ") == bool(problem)
    assert app.view.note.endswith(problem)


def test_a_lesson_does_not_begin_beside_a_topic_of_the_user(app: Top) -> None:
    page(app).course.progress.topic_ids = []
    page(app)._begin_lesson("07-isr")
    assert page(app).course.open is None and "topic delete learn-isr" in app.view.note


def test_the_task_warns_on_a_page_that_uses_x_itself(app: Top) -> None:
    assert "Press L before x" not in press(app, "7", "enter", "enter", "E")
    app.pages = [import_page("Topics")(app)]
    assert "(Press L before x.) Pause broker 2" in press(app)


def test_x_starts_a_command_once_and_the_step_says_so() -> None:
    async def story(app: Top, pilot: Pilot[str]) -> None:
        await pilot.press(*TO_THE_ISR, "enter", "enter", "x")
        assert "started: the lesson goes on when it sees the effect" in text_of(app)
        await pilot.press("x")
        assert "this was started already" in text_of(app)
        ran = page(app)._commands.ran  # type: ignore[union-attr]
        assert ran.count("pause-broker 2") == 1
        app.view.update(ClusterUpdate(snapshot(isr=[1, 3]), PAUSE))
        await pilot.press("x")
        assert ran[-1] == "pause-broker 2", "one press too many does not start the next step"

    play(story)


def test_enter_does_not_skip_a_step_that_is_not_done() -> None:
    async def story(app: Top, pilot: Pilot[str]) -> None:
        await pilot.press(*TO_THE_ISR, "enter", "enter", "enter")
        assert "this step is not done yet; → skips it" in text_of(app)
        await pilot.press("right", "left")
        assert "Pause broker 2" in text_of(app)

    play(story)


@pytest.mark.parametrize("read", LESSONS, ids=lambda read: read.name)
def test_each_part_of_a_lesson_fits_on_a_small_terminal(read: ValidatedLesson) -> None:
    """With the longest text of a step above the next task."""
    width = SMALL[0] - 2
    lesson_course = LessonCourse(LESSONS, CourseProgress())
    lesson_course.open = OpenLesson(read=read)
    assert lesson_course.open is not None
    parts = [quiz_question_lines(lesson_course, 0, width, UNICODE)]
    for place, step in enumerate(read.lesson.steps, 1):
        lesson_course.open.place = place
        commands = [f".venv/bin/kcluster {command}" for command in step.commands]
        parts.append(step_lines(lesson_course, commands, width, UNICODE, is_ready=False))
        lesson_course.open.noticed[place] = step.then
    lesson_course.open.place = lesson_course.open.ending_position
    parts += [end_lines(lesson_course, part, width) for part in range(3)]
    assert max(map(len, parts)) <= ROOM
