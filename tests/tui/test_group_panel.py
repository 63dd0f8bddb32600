"""The Overview shows the groups that lag most, and never a lag that is not known."""

from __future__ import annotations

import threading
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.client_core.results import GroupListing
from kcluster.errors import ApiError, ErrorCode
from kcluster.tui.app import Top
from kcluster.tui.groups import feed
from kcluster.tui.groups.fetcher import GroupFetcher
from kcluster.tui.groups.watch import FetchedGroups, GroupWatch
from kcluster.tui.pages.groups import Groups
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text, width_of
from tests.support.tui import examples, group_examples
from tests.support.tui.group_examples import Reading, group, partitions, watched
from tests.support.tui.screens import draw

SIZES = [(60, 16), (80, 24), (120, 36), (160, 48)]


def view_with(watch: GroupWatch) -> View:
    view = examples.view_after_a_kill()
    view.groups = watch
    return view


def text_of(view: View, size: tuple[int, int]) -> str:
    """Return the words of the Overview, with one blank between them."""
    lines = [plain_text(line) for line in draw(view, *size)]
    assert {width_of(line) for line in lines} == {size[0]}
    return " ".join(" ".join(lines).split())


@pytest.mark.parametrize("size", SIZES)
def test_the_groups_that_lag_most_are_shown_with_their_trend(size) -> None:
    text = text_of(view_with(group_examples.some()), size)
    assert "page-views 27k ↓ falling" in text
    if size[0] >= 80:
        assert text.index("page-views") < text.index("billing 16k ↑ rising")
    assert ("emails 0 keeps up" in text) == (size == (160, 48))
    assert ("more" in text.partition("group lag")[2][:80]) == (size != (160, 48))


def watch_after_retention(lag: int, *others: Reading) -> GroupWatch:
    """The group `billing` had a lag of 6,000, until retention left it only `lag` records."""
    [tp] = partitions("orders", 1)
    watch = watched(Reading(group("billing", []), own=[tp], lag=6_000), *others, seconds=20)
    end = group_examples.START
    committed = {name: dict(each.history.committed) for name, each in watch.groups.items()}
    ends = {tp: end for offsets in committed.values() for tp in offsets}
    snapshot = group_examples.snapshot(ends)
    trimmed = group_examples.snapshot(ends, start=end - lag).partition(*tp)
    statuses = [trimmed if status.tp == tp else status for status in snapshot.partitions]
    for at_ms in range(21_000, 25_000, 1_000):
        fetched = FetchedGroups(at_ms, None, committed, [])
        watch.apply_fetched(fetched, replace(snapshot, partitions=statuses))
    return watch


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize(("lag", "brief"), [(1_000, "5.0k"), (0, "6.0k")])
def test_records_that_were_deleted_unread_are_no_good_news(size, lag: int, brief: str) -> None:
    text = text_of(view_with(watch_after_retention(lag)), size)
    if size[1] < 36:
        assert f"(missed {brief} deleted records)" in text
    else:
        assert f"missed: {6_000 - lag:,} records were deleted before they were read" in text
    groups = text.partition("group lag")[2]
    assert "falling" not in groups
    assert "caught up" not in groups


@pytest.mark.parametrize("size", SIZES[1:])
def test_groups_without_room_that_missed_records_are_counted(size) -> None:
    clicks = partitions("clicks", 1)
    others = [Reading(group(f"g{number}", []), own=clicks, lag=9) for number in range(5)]
    text = text_of(view_with(watch_after_retention(0, *others)), size)
    assert "more (1 with missed records)" in text


def test_only_the_shown_groups_are_fetched_often() -> None:
    orders = partitions("orders", 1)
    readings = [Reading(group(f"g{lag}", []), own=orders, lag=lag) for lag in range(2000)]
    watch = watched(*readings, seconds=0)
    assert "+1,995 more" in text_of(view_with(watch), (160, 48))
    assert watch.shown_names == {f"g{lag}" for lag in range(1995, 2000)}


def test_the_page_of_groups_has_the_history_from_before_it_was_opened() -> None:
    view = view_with(group_examples.some())
    assert Groups(Top(view)).watch is view.groups


@pytest.mark.parametrize("size", SIZES[1:])
def test_the_lag_of_a_group_without_a_response_is_not_known(size) -> None:
    watch = group_examples.some()
    fetched = FetchedGroups(130_000, None, {}, [], unanswered=["page-views", "emails"])
    watch.apply_fetched(fetched, None)
    text = text_of(view_with(watch), size)
    assert "billing 16k" in text
    assert "not known" in text
    assert "27k" not in text
    assert "emails 0" not in text
    history = watch.groups["page-views"].history
    assert history.graph_values(2) == [None, None]
    assert history.lag_of(TopicPartition("clicks", 0)) is None


def test_a_lag_without_the_end_of_one_log_is_a_lower_bound() -> None:
    orders = partitions("orders", 2)
    watch = watched(Reading(group("g", []), own=orders, lag=70), offline=orders[:1])
    assert "g 70 or more" in text_of(view_with(watch), (80, 24))
    assert watch.groups["g"].history.graph_values(1) == [None]


def test_no_lag_is_known_after_a_fetch_has_failed() -> None:
    view = view_with(group_examples.some())
    fetcher = Mock()
    fetcher.fetch.side_effect = ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
    feed.GroupFeed(view, lambda do: do()).fetch_once(fetcher)
    assert "group lag archive not known billing not known" in text_of(view, (80, 24))


def test_no_lag_is_known_while_a_fetch_hangs(monkeypatch) -> None:
    monkeypatch.setattr(feed, "LATE_S", 0.0)
    view = view_with(group_examples.some())
    reported = threading.Event()
    texts = []

    def hang(_shown) -> FetchedGroups:
        assert reported.wait(30)
        texts.append(text_of(view, (80, 24)))
        return FetchedGroups(0, None, {}, [])

    feed.GroupFeed(view, lambda do: (do(), reported.set())).fetch_once(Mock(fetch=hang))
    assert "billing not known" in texts[0]


def test_groups_are_not_listed_while_a_group_coordinator_is_down(monkeypatch) -> None:
    offsets = TopicPartition(OFFSETS_TOPIC, 0)
    view = View(name="dev", snapshot=group_examples.snapshot({offsets: 0}))
    admin = Mock()
    admin.groups.return_value = [GroupListing("billing", "Stable", "consumer", "classic", 1)]
    admin.do.side_effect = [{"billing": {}}, [], {}, []]
    monkeypatch.setattr(View, "admin", lambda *_: admin)
    fetcher = GroupFetcher(view)
    assert not fetcher.fetch(["billing"]).unanswered
    view.snapshot = group_examples.snapshot({offsets: 0}, offline=[offsets])
    fetched = fetcher.fetch(["billing"])
    assert (fetched.unanswered, admin.groups.call_count) == (["billing"], 1)
    view = view_with(GroupWatch())
    view.groups.apply_fetched(fetched, None)
    assert "group lag not known: a group coordinator is down" in text_of(view, (80, 24))
