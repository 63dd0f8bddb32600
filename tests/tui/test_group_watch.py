"""How often the TUI asks for groups, and in which order it shows them."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any
from unittest.mock import Mock

import pytest

from kcluster.client_core import group_operations
from kcluster.client_core.results import GroupListing, Offset
from kcluster.tui.groups import fetcher as group_fetcher
from kcluster.tui.groups.fetcher import GroupFetcher
from kcluster.tui.groups.lag_history import LagHistory
from kcluster.tui.groups.watch import FetchedGroups, GroupWatch
from kcluster.tui.view import View
from tests.support.tui import examples, group_examples


class Clock:
    """Each answer costs `cost_s` of processor time for each group that it describes."""

    def __init__(self, cost_s: float) -> None:
        self.now_s = self.used_s = 0.0
        self.cost_s = cost_s

    def monotonic(self) -> float:
        return self.now_s

    def thread_time(self) -> float:
        return self.used_s


def lists(monkeypatch: pytest.MonkeyPatch, cost_s: float, seconds: float) -> tuple[int, int, int]:
    """How often in this time the offsets of all 50 groups were asked for, how often those of 10,
    and how often the groups were listed."""
    clock = Clock(cost_s)
    group_listings = [
        GroupListing(f"group-{n}", "Stable", "consumer", "classic", 1) for n in range(50)
    ]

    class Admin:
        def groups(self) -> list[GroupListing]:
            return group_listings

        def do(self, operation: Collection[Any]) -> Collection[Any]:
            clock.used_s += clock.cost_s * len(operation)
            return operation

    monkeypatch.setattr(View, "admin", lambda *_: Admin())
    monkeypatch.setattr(group_fetcher, "time", clock)
    monkeypatch.setattr(
        group_operations,
        "committed_offsets_by_group",
        lambda requested: {listing.group: {} for listing in requested},
    )
    monkeypatch.setattr(group_operations, "describe_listed_groups", list)
    fetcher = GroupFetcher(View(name="dev"))
    whole = 0
    partial_count = 0
    listings = 0
    while clock.now_s < seconds:
        fetched = fetcher.fetch([listing.group for listing in group_listings[:10]])
        whole += len(fetched.committed) == 50
        partial_count += len(fetched.committed) == 10
        listings += fetched.listed is not None
        clock.now_s += fetcher.every_s
    return whole, partial_count, listings


def test_large_answers_are_asked_for_less_often(monkeypatch: pytest.MonkeyPatch) -> None:
    assert lists(monkeypatch, 0.00001, 30) == (30, 0, 30)
    assert lists(monkeypatch, 0.0002, 30) == (11, 19, 11)
    whole, partial_count, listings = lists(monkeypatch, 0.002, 60)
    assert whole <= 2 + 60 * group_fetcher.WHOLE_SHARE / (0.002 * 50)
    assert listings >= 60 / (2 * group_fetcher.LIST_S_MAX), "new groups are still noticed"
    assert partial_count <= 15


def test_groups_that_lose_ground_come_before_larger_lags() -> None:
    names = [group.name for group in group_examples.some().groups_by_urgency()]
    assert names == ["billing", "page-views", "archive", "emails"]


def test_groups_are_sorted_once_for_each_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    watch = group_examples.some()
    judged: list[LagHistory] = []
    monkeypatch.setattr(LagHistory, "is_growing", property(judged.append))
    for _ in range(3):
        watch.groups_by_urgency()
    assert len(judged) == len(watch.groups)
    watch.apply_fetched(FetchedGroups(0, None, {}, []), None)
    watch.groups_by_urgency()
    assert len(judged) == 2 * len(watch.groups)


def test_a_commit_that_is_newer_than_the_snapshot_gets_a_newer_log_end(monkeypatch) -> None:
    view = View(name="dev", snapshot=examples.snapshot())
    tp = view.partitions[0].tp
    committed = view.partitions[0].leader_replica.high_watermark + 50
    ends = {tp: Offset(committed + 7, timestamp=-1, leader=1)}
    admin = Mock()
    admin.groups.return_value = [GroupListing("billing", "Stable", "consumer", "classic", 1)]
    admin.do.side_effect = [{"billing": {tp: committed}}, ends, []]
    monkeypatch.setattr(View, "admin", lambda *_: admin)
    watch = GroupWatch()
    watch.apply_fetched(GroupFetcher(view).fetch(["billing"]), view.snapshot)
    history = watch.groups["billing"].history
    assert (history.end_of(tp), history.lag) == (committed + 7, 7)
