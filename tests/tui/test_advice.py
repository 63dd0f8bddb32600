"""The header says what is wrong and what comes next, and keys do what the TUI says."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

import pytest
from msgspec.structs import replace

from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.diagnosis.steps import Action, Step
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.watch import ClusterUpdate
from kcluster.tools.chaos.load.status_files import PublishedVerdict
from kcluster.tui import actions
from kcluster.tui.app import Top
from kcluster.tui.frame import Frame
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.pages import BAR
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.wire.bus.faults import ActiveFault
from tests.support.tui import examples

LINK = ActiveFault(1, "link", "1-3", "drops all messages", examples.NOON_MS)


def cluster(
    states: str = "running running running",
    coordinator: str = "running",
    faults: Sequence[ActiveFault] = (),
) -> ClusterSnapshot:
    snapshot = examples.snapshot(is_third_down=False)
    pairs = zip(snapshot.brokers, states.split(), strict=True)
    changed = replace(
        snapshot,
        brokers=[replace(broker, state=state) for broker, state in pairs],
        coordinator=replace(snapshot.coordinator, state=coordinator),
        faults=list(faults),
    )
    return with_health(changed)


class Tui:
    """The application without a terminal. It notes its commands, and does not run them."""

    def __init__(self) -> None:
        self.app = Top(View(name="dev"))
        self.commands: list[str] = []

    def show(self, snapshot: ClusterSnapshot) -> None:
        self.app.apply_cluster_update(ClusterUpdate(snapshot, []))

    def press(self, *keys: str) -> None:
        for key in keys:
            self.app.handle_key(key, key)
            self.app.draw()

    def lines(self, width: int = 80, height: int = 24) -> list[str]:
        frame = Frame(self.app.view, BAR)
        return list(map(plain_text, frame.draw(self.app.pages, self.app.dialog, width, height)))

    def words(self, width: int = 80, height: int = 24) -> str:
        return " ".join(" ".join(self.lines(width, height)).split())


@pytest.fixture
def tui(monkeypatch: pytest.MonkeyPatch) -> Iterator[Tui]:
    tui = Tui()
    monkeypatch.setattr(
        "kcluster.tui.app.start_action",
        lambda action, _: tui.commands.append(action.command.removeprefix("kcluster ")),
    )
    tui.show(cluster())
    yield tui
    tui.app.on_unmount()  # This ends the thread of the page.


# --- the header


@pytest.mark.parametrize("size", [(80, 24), (120, 36), (160, 48)])
def test_three_faults_are_named_once_and_the_next_step_follows(
    tui: Tui, size: tuple[int, int]
) -> None:
    tui.show(cluster("running killed running", "killed", [LINK]))
    assert "2 problems  1 fault: link 1-3" in tui.lines(*size)[1]
    tui.press("exclamation_mark")
    words = tui.words(*size)
    for text in (
        "the coordinator was killed",
        "broker 2 was killed",
        "link 1-3: drops all messages",
    ):
        assert words.count(text) == 1
    assert "next: press h to end fault 1; then start the coordinator, broker 2" in words
    tui.press("h")
    tui.show(cluster("running killed running", "killed"))
    tui.press("h")
    assert tui.commands == ["heal 1", "start-broker --coordinator 2"]


def test_a_healthy_cluster_has_no_next_step(tui: Tui) -> None:
    assert "next" not in tui.words()
    tui.press("h")
    assert tui.commands == []


def test_a_cluster_that_recovers_by_itself_needs_no_key(tui: Tui) -> None:
    tui.show(cluster("running starting running"))
    assert "no key is needed" in tui.words()
    assert "h next step" not in tui.words()


def test_a_read_only_tui_shows_the_command_of_the_step(tui: Tui) -> None:
    tui.app.view.is_read_only = True
    tui.show(cluster("running killed running"))
    assert "next: kcluster start-broker 2 -c dev" in tui.words()
    tui.press("h")
    assert tui.commands == []


def test_the_next_step_tries_a_failed_broker_again_and_loses_no_records(tui: Tui) -> None:
    snapshot = cluster("running running failed")
    *others, third = snapshot.brokers
    orphan = replace(snapshot.partitions[-1], leader=-1, isr=[3])
    brokers = [*others, replace(third, start_failure="its port is in use")]
    tui.show(with_health(replace(snapshot, brokers=brokers, partitions=[orphan])))
    tui.press("exclamation_mark")
    assert "its port is in use" in tui.words(160, 48)
    tui.press("h")
    assert tui.commands == ["repair"]


@pytest.mark.parametrize("action", Action)
def test_each_kind_of_step_runs_its_own_command(tui: Tui, action: Action) -> None:
    step = Step(action, (2,))
    assert actions.step_action(tui.app.view, step).command == f"kcluster {step.words}"
    tui.app.take_step(step)
    assert (not tui.commands) == (action in (Action.RESTART, Action.ABORT))


# --- the target of keys


@pytest.mark.parametrize("before", [[], ["1"], ["down"]])
def test_r_starts_the_broker_that_somebody_else_has_killed(tui: Tui, before: list[str]) -> None:
    tui.press(*before)
    tui.show(cluster("running running killed"))
    assert "r start 3" in tui.lines()[-1]
    tui.press("r")
    assert tui.commands == ["start-broker 3"]


@pytest.mark.parametrize(("key", "verb"), [("p", "pause"), ("s", "stop"), ("r", "restart")])
def test_a_key_asks_before_it_takes_down_a_broker_that_was_not_chosen(
    tui: Tui, key: str, verb: str
) -> None:
    tui.press(key)
    assert f"{verb} broker 1?" in tui.words()
    tui.press(key)
    assert tui.commands == []
    tui.press(key, "y", "2", key)
    assert tui.commands == [f"{verb}-broker 1", f"{verb}-broker 2"]


def test_all_keys_follow_the_leader_under_the_cursor_until_one_kills_it(tui: Tui) -> None:
    tui.press("down", "down")
    assert "k kill 2  p pause 2  r restart 2" in tui.lines()[-1]
    tui.press("k", "y")
    killed = cluster("running killed running")
    tui.show(replace(killed, partitions=[replace(p, leader=1) for p in killed.partitions]))
    tui.press("r")
    assert tui.commands == ["kill-broker 2", "start-broker 2"]


def test_a_kill_by_key_does_not_undo_the_choice_that_follows_it(tui: Tui) -> None:
    tui.press("2", "k", "y", "3")
    tui.show(cluster("running killed running"))
    tui.press("k", "y")
    assert tui.commands == ["kill-broker 2", "kill-broker 3"]


def test_r_starts_one_broker_after_the_other_and_then_asks(tui: Tui) -> None:
    tui.show(cluster("running killed killed"))
    tui.press("3", "r")
    tui.show(cluster("running killed starting"))
    tui.press("r")
    tui.show(cluster())
    tui.press("r")
    assert tui.commands == ["start-broker 3", "start-broker 2"]
    assert "restart broker 2?" in tui.words()


@pytest.mark.parametrize("page", ["O", "T", "E", "F"])
@pytest.mark.parametrize(("state", "key"), [("killed", "r start 2"), ("paused", "r resume 2")])
def test_the_keys_that_undo_a_fault_are_always_in_the_last_line(
    tui: Tui, page: str, state: str, key: str
) -> None:
    tui.show(cluster(f"running {state} running"))
    tui.press(page)
    for note, size in itertools.product(("", "a long note " * 20), ((60, 16), (60, 20), (80, 24))):
        tui.app.view.show_note(note)
        footer = tui.lines(*size)[-1]
        assert key in footer
        assert "h next step" in footer


# --- the load


@pytest.mark.parametrize(("width", "height"), [(60, 16), (80, 24), (160, 48)])
def test_an_incomplete_verdict_shows_its_reason(tui: Tui, width: int, height: int) -> None:
    report = PublishedVerdict(
        verdict="incomplete",
        acknowledged=9,
        lost=0,
        duplicated=0,
        reordered=0,
        longest_gap_ms=1.0,
        faults_struck=1,
        incomplete_reasons=["the readers did not reach the end in 20 s, " * 9],
    )
    tui.app.view.load = LoadState("over", report=report, ended_ms=examples.NOON_MS - 300_000)
    assert "INCOMPLETE lost 0 the readers did not" in tui.words(width, height)


def test_a_silent_broker_is_not_up_and_its_disk_is_the_next_step(tui: Tui) -> None:
    snapshot = cluster()
    first, *others = snapshot.brokers
    tui.show(with_health(replace(snapshot, brokers=[replace(first, is_silent=True), *others])))
    assert "2/3 brokers up" in tui.words()
    assert "writes and reads get no response: " in tui.words()
    assert "next: check the disk of broker 1, and then press h to repair" in tui.words()
    assert "1 ▲ no response" in tui.words()
    assert "broker 1 ▲ no response" in tui.words(120, 40)


@pytest.mark.parametrize("keys", ["", "2", "C"])
@pytest.mark.parametrize("first", ["stopped", "starting", "running"])
def test_the_first_broker_is_selected_after_down_and_up(tui: Tui, keys: str, first: str) -> None:
    tui.press(*keys)
    tui.show(cluster("stopped stopped stopped"))
    tui.show(cluster("stopped stopped stopped", coordinator="stopped"))
    tui.show(cluster(f"{first} {first} {first}"))
    tui.show(cluster())
    assert "k kill 1" in tui.words(120)
