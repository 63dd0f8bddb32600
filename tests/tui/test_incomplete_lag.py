"""A lag that leaves something out says so on each page, and has no trend and no estimate."""

import msgspec
import pytest

from kcluster.client_core.results import GroupListing
from kcluster.observe.snapshot import ExternalStatus, ReplicaStatus
from kcluster.tui.groups import rows
from kcluster.tui.groups.watch import FetchedGroups, GroupWatch
from kcluster.tui.overview.group_panel import group_panel
from kcluster.tui.widgets.lines import plain_text
from kcluster.tui.widgets.symbols import UNICODE
from tests.support.tui.group_examples import group, member, partitions, snapshot

ORDERS = partitions("orders", 2)
FIRST, SECOND = ORDERS
ENDS = {FIRST: 900, SECOND: 500}
READING = group("g", [member(1, ORDERS)])
LISTED = [GroupListing("g", "Stable", "consumer", "classic", 2)]


def watch_reading(cluster, *, described=READING, others=()) -> GroupWatch:
    """Watch a group that reads the first partition up to offset 200. `others` has its other
    committed offsets."""
    watch = GroupWatch()
    for second in range(21):
        committed = {"g": {FIRST: 10 * second, **dict(others)}}
        watch.apply_fetched(FetchedGroups(1000 * second, LISTED, committed, [described]), cluster)
    return watch


def words(lines) -> str:
    return " ".join(" ".join(map(plain_text, lines)).split())


def panel(watch: GroupWatch, height: int = 3) -> str:
    return words(group_panel(watch, 140, height, UNICODE))


@pytest.mark.parametrize("described", [READING, group("g", [])], ids=["assigned", "stopped"])
def test_records_without_a_commit_stand_beside_the_lag(described) -> None:
    watch = watch_reading(snapshot(ENDS, start=100), described=described)
    assert "g 700 or more (400 without a commit)" in panel(watch, 1)
    assert "400 records in 1 partition without a commit" in panel(watch)
    watched = watch.groups["g"]
    summary = words(rows.summary_lines(watched, watch, 140, UNICODE))
    assert "lag >=700" in summary
    assert "catches up not known" in summary
    assert (watched.history.trend, watched.history.graph_values(1)) == (None, [None])


def test_the_lag_of_a_member_is_marked_too() -> None:
    watch = watch_reading(snapshot(ENDS))
    watched = watch.groups["g"]
    row = rows.rows_by_member(watched)[0]
    assert ">=700" in plain_text(rows.draw_row(row, watched, watch, 140, 20, UNICODE))


@pytest.mark.parametrize(
    ("lag", "in_table"), [(12_546, "12,546"), (9_999_999, "9,999,999"), (10_000_000, "10M")]
)
def test_the_page_of_a_group_has_exact_lags_where_they_fit(lag: int, in_table: str) -> None:
    watch = watch_reading(snapshot({FIRST: 200 + lag, SECOND: 0}))
    watched = watch.groups["g"]
    assert f"lag {lag:,} " in words(rows.summary_lines(watched, watch, 78, UNICODE))
    for row in rows.rows_by_member(watched)[:2]:
        assert f" {in_table} " in words([rows.draw_row(row, watched, watch, 76, 20, UNICODE)])


def test_a_partition_without_records_needs_no_commit() -> None:
    watch = watch_reading(snapshot({FIRST: 900, SECOND: 10}, start=10))
    assert "g 700 ↓ falling" in panel(watch)


def test_a_group_is_shown_before_its_first_commit() -> None:
    watch = GroupWatch()
    watch.apply_fetched(FetchedGroups(0, LISTED, {"g": {}}, [READING]), snapshot(ENDS))
    assert "g not known (1.4k without a commit)" in panel(watch, 1)


def test_the_first_commit_of_a_partition_is_no_rise() -> None:
    watch = watch_reading(snapshot(ENDS))
    for second in range(21, 40):
        committed = {"g": {FIRST: 200, SECOND: 20 * (second - 20)}}
        watch.apply_fetched(FetchedGroups(1000 * second, LISTED, committed, []), snapshot(ENDS))
        assert "rising" not in panel(watch)
    assert "g 820 ↓ falling" in panel(watch)


def test_a_partition_without_a_commit_or_a_leader_may_have_records() -> None:
    text = panel(watch_reading(snapshot(ENDS, offline=[SECOND]), described=group("g", [])))
    assert "g 700 or more" in text
    assert "orders-1 has no leader" in text


def test_the_last_report_of_a_silent_leader_does_not_count() -> None:
    cluster = snapshot(ENDS)
    cluster.partitions[1].replicas[0] = ReplicaStatus(1, "down", 0, 500, 500)
    assert "g 700 or more" in panel(watch_reading(cluster, others={SECOND: 500}))


def test_the_old_offsets_of_a_silent_external_broker_do_not_count() -> None:
    external = ExternalStatus(silent={1: "timed out"})
    cluster = msgspec.structs.replace(snapshot(ENDS), external=external)
    assert "g - not known" in panel(watch_reading(cluster, others={SECOND: 500}))


def test_a_commit_beyond_the_end_has_no_known_lag() -> None:
    assert "g 700 or more" in panel(watch_reading(snapshot(ENDS), others={SECOND: 501}))
