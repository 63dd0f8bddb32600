"""The page of faults and outages, and the newest outage on the Overview."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.core import traces as t
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.app import Top
from kcluster.tui.pages import faults
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.wire.bus.faults import ActiveFault
from tests.support.observe.fake_journal import FakeJournal
from tests.support.tui import examples
from tests.support.tui.screens import assert_golden, picture

SIZES = [(80, 24), (120, 40)]


def view_with_outages() -> View:
    """Broker 2 was paused for some seconds, and broker 3 was killed. A link has a fault."""
    journal = FakeJournal()
    journal.paused(-60_000, 2)
    journal.coordinator(
        -57_000,
        t.BrokerFenced(2, "session expired", 3_000),
        t.IsrShrunk("clicks", 0, [1, 2, 3], [1, 3], "session expired"),
    )
    journal.resumed(-55_000, 2)
    journal.coordinator(-54_998, t.BrokerUnfenced(2, 9))
    journal.coordinator(-54_993, t.IsrExpanded("clicks", 0, [1, 3], [1, 2, 3]))
    journal.killed(0, 3)
    journal.coordinator(
        5,
        t.BrokerFenced(3, "died"),
        t.IsrShrunk("orders", 3, [1, 2, 3], [1, 2], "died"),
        t.Elected(
            topic="orders",
            partition=3,
            before=3,
            leader=1,
            leader_epoch=5,
            source="isr",
            cause="died",
        ),
    )
    journal.by(41, 1, t.FirstCommitted("orders", 3, 5, 181_000))
    fault = ActiveFault(1, "link", "1-2", "drops all messages", examples.NOON_MS)
    view = View(name="dev")
    snapshot = msgspec.structs.replace(examples.snapshot(), faults=[fault])
    view.update(ClusterUpdate(snapshot, journal.events))
    return view


@pytest.mark.parametrize("size", SIZES)
def test_the_page_shows_active_faults_and_what_each_outage_did(size: tuple[int, int]) -> None:
    text = picture(view_with_outages(), size, ["F", "down"])
    assert_golden("faults-page-{}x{}".format(*size), text)


@pytest.mark.parametrize("size", SIZES)
def test_enter_shows_the_events_behind_an_outage(size: tuple[int, int]) -> None:
    text = picture(view_with_outages(), size, ["F", "down", "enter"])
    assert_golden("outage-{}x{}".format(*size), text)


@pytest.mark.parametrize("size", SIZES)
def test_the_newest_outage_stays_on_the_overview(size: tuple[int, int]) -> None:
    text = picture(view_with_outages(), size)
    assert "broker 3 killed: 1 leader moved in 5 ms, no writes for up to 41 ms" in text


def test_a_key_ends_the_fault_or_the_outage_under_the_cursor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    done: list[str] = []
    monkeypatch.setattr(
        "kcluster.tui.app.start_action", lambda action, ended: done.append(action.command)
    )
    picture(view_with_outages(), (80, 24), "Fd")
    picture(view_with_outages(), (80, 24), ["F", "enter"])
    picture(view_with_outages(), (80, 24), ["F", "down", "d"])
    assert done == ["kcluster heal 1", "kcluster heal 1", "kcluster start-broker 3"]
    text = picture(view_with_outages(), (80, 24), ["F", "end", "d"])
    assert "over already" in text.splitlines()[-1]
    assert len(done) == 3


def test_long_facts_about_an_outage_are_wrapped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(faults, "outage_effects", lambda *_: ["word " * 30])
    view = view_with_outages()
    page = faults.OutageEvents(Top(view), view.outages.recent[-1])
    assert "".join(map(plain_text, page.draw(80, 20))).count("word") == 30
