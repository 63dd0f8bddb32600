"""Compares the TUI of an example cluster with stored pictures in `golden/`.

`make rewrite` writes them anew. Read the difference.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Iterator, Sequence

import msgspec
import pytest

from kcluster.observe.held_back import HeldBack
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text, width_of
from kcluster.tui.widgets.symbols import ASCII
from kcluster.wire.bus.faults import ActiveFault
from tests.support.tui import examples
from tests.support.tui.screens import assert_golden, draw, picture

FRAME_MS = 100


@pytest.mark.parametrize("size", [(120, 40), (80, 24), (60, 16)])
def test_the_picture_of_a_cluster_with_a_killed_broker(size: tuple[int, int]) -> None:
    assert_golden("killed-{}x{}".format(*size), picture(examples.view_after_a_kill(), size))


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("help", ["question_mark"]),
        ("kill", ["2", "k"]),
        ("faults", ["2", "c"]),
        ("leave", ["q"]),
        ("filtered", [*"/cli", "enter", "down"]),
        ("events", ["e", "v"]),
    ],
)
def test_the_picture_of_each_page_and_menu(name: str, keys: Sequence[str]) -> None:
    assert_golden(name, picture(examples.view_after_a_kill(), (100, 30), keys))


def test_the_screen_says_for_which_transaction_consumers_wait() -> None:
    view = View(name="dev")
    snapshot = examples.snapshot(is_third_down=False)
    held_back = HeldBack(7, "billing", snapshot.at_ms - 12_000)
    first, *others = snapshot.partitions
    waiting = msgspec.structs.replace(first, held_back=held_back)
    view.update(ClusterUpdate(msgspec.structs.replace(snapshot, partitions=[waiting, *others]), []))
    assert "readers wait 12s for transaction billing" in picture(view, (120, 30))
    page = picture(view, (120, 30), [*f"/{first.topic}-{first.partition}", "enter", "enter"])
    assert "kcluster transaction describe billing" in page


def test_active_faults_stand_in_the_header_and_above_the_menu_that_ends_them() -> None:
    view = View(name="dev")
    link_fault = ActiveFault(1, "link", "1-2", "drops all messages", examples.NOON_MS)
    other = msgspec.structs.replace(link_fault, number=4, target="3>coordinator")
    snapshot = msgspec.structs.replace(examples.snapshot(), faults=[link_fault, other])
    view.update(ClusterUpdate(snapshot, []))
    assert "2 faults: link 1-2, link 3>coordinator" in picture(view, (160, 30))
    menu = picture(view, (120, 30), ["c"])
    assert "fault 4: link 3>coordinator: drops all messages" in menu
    assert "h    end all faults" in menu


def test_rates_that_are_not_known_yet_are_not_shown_as_zero() -> None:
    view = View(name="dev")
    view.update(ClusterUpdate(examples.snapshot(second=5), []))
    text = "\n".join(map(plain_text, draw(view, 160, 45)))
    assert "in -  out -" in text
    assert "B/s" not in text


def test_a_cluster_without_topics_says_where_clients_connect() -> None:
    view = View(name="dev")
    empty = msgspec.structs.replace(examples.snapshot(), partitions=[])
    view.update(ClusterUpdate(empty, []))
    text = picture(view, (100, 30))
    assert "no topics yet" in text
    assert f"bootstrap address for clients: {empty.bootstrap}" in text


def test_the_ascii_screen_contains_only_ascii() -> None:
    view = examples.view_after_a_kill()
    view.symbols = ASCII
    text = picture(view, (80, 24))
    assert text.isascii()
    assert_golden("ascii-80x24", text)


def test_a_terminal_that_is_too_small_shows_the_size_that_is_needed() -> None:
    text = picture(examples.view_after_a_kill(), (59, 16))
    assert "terminal too small" in text
    assert "60x16" in text


@pytest.mark.extended
@pytest.mark.parametrize("brokers", [1, 2, 4, 5, 9, 17, 64])
def test_every_row_fits_for_each_size_and_number_of_brokers(brokers: int) -> None:
    view = View(name="large")
    view.update(ClusterUpdate(examples.large(brokers, 30), examples.events()))
    view.selected = brokers
    for width in (60, 79, 80, 99, 100, 119, 120, 200, 300):
        for height in (16, 20, 24, 30, 36, 40, 70):
            lines = draw(view, width, height)
            assert len(lines) == height
            assert {width_of(plain_text(line)) for line in lines} == {width}, (width, height)


def test_control_and_wide_characters_in_names_break_no_row() -> None:
    view = View(name="宇宙\x1b[31m")
    snapshot = examples.snapshot()
    strange = [
        "日本語のとても長いトピック名前" * 4,
        "tab\tand\x07bell\x1b[2J",
        "\u202eright",
        "e\u0301" * 30,
    ]
    import msgspec

    partitions = [
        msgspec.structs.replace(partition, topic=name)
        for name, partition in zip(strange, snapshot.partitions, strict=False)
    ]
    events = [
        examples.event(1, 0, "warning", "Warned", f"{name}\n\r", topic=name, partition=0)
        for name in strange
    ]
    view.update(ClusterUpdate(msgspec.structs.replace(snapshot, partitions=partitions), events))
    for size in ((120, 40), (80, 24)):
        lines = draw(view, *size)
        assert {width_of(plain_text(line)) for line in lines} == {size[0]}
        assert not any(
            not character.isprintable() for line in lines for character in plain_text(line)
        )
    text = picture(view, (80, 24))
    assert "…-0" in text, "a name that is cut shows it, and keeps its partition"


@pytest.fixture
def only_own_garbage() -> Iterator[None]:
    """Keeps the garbage collector from scanning the objects of earlier tests."""
    gc.collect()
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.mark.extended
@pytest.mark.usefixtures("only_own_garbage")
def test_nine_brokers_and_a_thousand_partitions_are_drawn_in_time() -> None:
    view = View(name="large")
    times = []
    for second in range(12):
        update = ClusterUpdate(examples.large(9, 1000, second=second), [])
        began = time.thread_time()
        view.update(update)
        draw(view, 120, 40)
        times.append((time.thread_time() - began) * 1000)
    assert max(times) < FRAME_MS, times
