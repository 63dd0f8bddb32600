"""The rebalances on the page of a group."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from kcluster.processes.datadir.journal import Journal
from kcluster.tui import page_sources
from kcluster.tui.app import Top
from kcluster.tui.groups import rebalances
from kcluster.tui.groups.members import StartedMembers
from kcluster.tui.pages.group import GroupDetailPage, RebalanceRows
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text, width_of
from kcluster.wire.bus.events import ClusterEvent
from tests.support.core.coordinators.groups.harness import Leave
from tests.support.observe.rebalances import two_members
from tests.support.tui import examples, group_examples


def test_the_journal_is_read_again_only_for_a_new_event_of_the_group(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(page_sources, "READING_SHARE", 0)
    group = two_members()
    journal = Journal(tmp_path, 1)
    events = group.journal.events
    reader = rebalances.cached_group_history("g")
    journal.append(events)
    first = reader.get(tmp_path, events)
    event_count = len(events)
    group.play(Leave("b"))
    journal.append(events[event_count:])
    journal.close()
    assert reader.get(tmp_path, events[:event_count]) is first
    newest = rebalances.history_rows(reader.get(tmp_path, events), 100)[0]
    assert plain_text(newest).endswith("rebalance, not finished")


def test_without_a_journal_the_page_shows_the_texts_of_events_at_each_size(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(View, "is_external", True)
    top = Top(examples.view_after_a_kill())
    watch = group_examples.some()
    name = next(iter(watch.groups))
    event = ClusterEvent(
        seq=1,
        at_ms=0,
        monotonic_ns=0,
        process=-1,
        incarnation=0,
        type="group",
        event="Rebalanced",
        text=f"{name} rebalanced: 2 members",
    )
    event = replace(event, fields={"group": name})
    other = replace(event, text=f"{name}-2 rebalanced", fields={"group": f"{name}-2"})
    top.view.recent_events.extend([event] * 30 + [other])
    assert len(RebalanceRows(top.view, name).lines(100)) == 30
    page = GroupDetailPage(top, watch, StartedMembers(), name)
    for width, height in ((60, 12), (80, 20), (120, 40)):
        lines = [plain_text(line) for line in page.draw(width, height)]
        assert [width_of(line) for line in lines] == [width] * height
        assert any(event.text in line for line in lines) == (height > 12)
