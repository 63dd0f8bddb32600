"""Lag, rates and forecasts that are computed from what groups have committed."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import duration_text
from kcluster.tui.groups.lag_history import CELL_MS, LagHistory
from kcluster.tui.groups.rows import graph_scale

TP = TopicPartition("orders", 0)


def history(
    *, written: int, read: int, lag: int = 0, every_s: int = 1, seconds: int = 30, stops: int = 0
) -> LagHistory:
    """A group that was watched for some seconds. It begins with this lag, commits every `every_s`,
    and has read nothing in the last `stops` seconds."""
    lag_history = LagHistory()
    for second in range(seconds + 1):
        end = 1_000_000 + written * second
        until = min(second, seconds - stops) // every_s * every_s
        lag_history.add(
            second * 1000, {TP: min(end, 1_000_000 - lag + read * until)}, {TP: end}, {}
        )
    return lag_history


@pytest.mark.parametrize("every_s", [1, 2, 5])
def test_rates_and_forecasts_do_not_depend_on_how_often_members_commit(every_s: int) -> None:
    behind = history(written=100, read=300, lag=20_000, every_s=every_s)
    assert behind.read_per_s == 300
    assert behind.written_per_s == 100
    assert behind.lag is not None
    # The rest of the lag is read at 200 records a second more than are written.
    assert behind.catch_up_estimate().text == f"in {duration_text(5 * behind.lag, decimals=0)}"


@pytest.mark.parametrize(
    ("lag_history", "brief", "text"),
    [
        (history(written=0, read=0), "caught up", "it has read everything"),
        (history(written=100, read=100, every_s=5), "keeps up", "it keeps up with the producers"),
        (history(written=100, read=80, lag=5_000), "never",
         "never: it reads slower than producers write"),
        (history(written=100, read=100, lag=5_000), "not yet",
         "not at this rate: it reads as fast as producers write"),
        (history(written=100, read=100, lag=10, stops=20), "never", "never: nothing is read"),
        (history(written=100, read=300, lag=5_000, seconds=3), "…",
         "not known yet: its rate is being measured"),
        (history(written=100, read=300, lag=32_000), "in 2 min 10 s", "in 2 min 10 s"),
    ],
)  # fmt: skip
def test_the_forecast_says_when_a_group_will_have_caught_up(
    lag_history: LagHistory, brief: str, text: str
) -> None:
    assert lag_history.catch_up_estimate()[:2] == (brief, text)


def test_a_group_without_committed_offsets_has_no_lag() -> None:
    lag_history = LagHistory()
    lag_history.add(0, {}, {}, {})
    assert lag_history.lag is None
    assert lag_history.catch_up_estimate().text == "it has not committed an offset yet"


def test_only_a_lag_that_stays_above_its_earlier_level_is_growing() -> None:
    assert history(written=100, read=80, lag=100, every_s=5).is_growing
    assert not history(written=100, read=100, lag=5_000, every_s=5).is_growing
    assert not history(written=100, read=200, lag=5_000, every_s=5).is_growing


def test_a_reset_is_not_taken_for_reading() -> None:
    lag_history = history(written=0, read=0, lag=10)
    lag_history.add(31_000, {TP: 500}, {TP: 1_000_000}, {})
    lag_history.add(32_000, {TP: 500}, {TP: 1_000_000}, {})
    assert lag_history.lag == 999_500
    assert lag_history.read_per_s is None


def test_the_rate_of_a_new_group_is_measured_from_its_first_commit() -> None:
    lag_history = LagHistory()
    rates = []
    for second in range(30):
        committed = {TP: second // 5 * 500} if second >= 10 else {}
        lag_history.add(second * 1000, committed, {TP: 9_000}, {})
        rates.append(lag_history.read_per_s)
    assert set(rates[:16]) == {None}
    assert all(rates[16:])
    assert rates[-1] == 100


@pytest.mark.parametrize("jumps_at", [10, 12])
def test_a_jump_over_deleted_records_is_not_reading(jumps_at: int) -> None:
    """Producers write twice as fast as the group reads. 50,000 records are deleted at second 10."""
    lag_history = LagHistory()
    for second in range(16):
        at = 10 * second if second < jumps_at else 50_000 + 10 * (second - jumps_at + 1)
        start = {TP: 50_000} if second >= 10 else {}
        lag_history.add(second * 1000, {TP: at}, {TP: 60_000 + 20 * second}, start)
    assert lag_history.read_per_s == lag_history.read_rate(TP) == pytest.approx(10, abs=2)
    assert lag_history.catch_up_estimate().text == "never: it reads slower than producers write"


def test_records_that_were_fetched_before_their_deletion_count_as_read() -> None:
    lag_history = LagHistory()
    for second in range(16):
        lag_history.add(second * 1000, {TP: 400 * second}, {TP: 20_000}, {TP: 15_000})
    assert (lag_history.read_per_s, lag_history.lag) == (400, 5_000)


def test_partitions_that_are_read_one_after_the_other_have_the_rate_of_their_reader() -> None:
    lag_history = LagHistory()
    other = TopicPartition("orders", 1)
    for second in range(16):
        committed = {TP: 40 * min(second, 8), other: 40 * max(0, second - 8)}
        lag_history.add(second * 1000, committed, dict.fromkeys(committed, 1_000), {})
    assert lag_history.read_rate(TP, other) == 40


def test_a_partition_whose_unread_records_are_all_deleted_is_not_stuck() -> None:
    lag_history = LagHistory()
    for second in range(16):
        lag_history.add(second * 1000, {TP: 10}, {TP: 70}, {TP: 70})
    assert (lag_history.lag, lag_history.deleted_unread_counts, lag_history.is_stuck(TP)) == (
        0,
        {TP: 60},
        False,
    )
    assert lag_history.catch_up_estimate().text == "no records are left for it to read"


def test_the_graph_has_gaps_where_nobody_watched() -> None:
    lag_history = LagHistory()
    for cell, lag in ((0, 5), (0, 9), (1, 7), (4, 3)):
        lag_history.add(cell * CELL_MS + lag, {TP: 100 - lag}, {TP: 100}, {})
    assert lag_history.graph_values(6) == [None, 5, 7, None, None, 3]


def test_the_scale_of_the_graph_covers_the_lag_beside_it() -> None:
    lag_history = LagHistory()
    for at_ms, lag in ((0, 222), (1_000, 334)):
        lag_history.add(at_ms, {TP: 1_000}, {TP: 1_000 + lag}, {})
    assert (lag_history.lag, graph_scale(lag_history, 12)) == (334, 334)
    lag_history.add(2_000, {TP: 1_300}, {TP: 1_400}, {})
    assert graph_scale(lag_history, 12) == 334, "a commit does not change the scale"


def test_a_long_watch_keeps_a_bounded_number_of_samples() -> None:
    lag_history = history(written=1, read=1, seconds=5_000)
    assert len(lag_history.samples) <= 17
    assert len([value for value in lag_history.graph_values(1000) if value is not None]) == 60


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(1.2, "1 s"), (59.6, "1 min"), (130, "2 min 10 s"), (3600 * 3 + 300, "3 h 5 min"),
     (86_400 * 4, "4 d")],
)  # fmt: skip
def test_durations_have_two_units_at_most(seconds: float, text: str) -> None:
    assert duration_text(1000 * seconds, decimals=0) == text


def test_samples_without_a_change_share_their_offsets() -> None:
    tp = TopicPartition("orders", 0)
    lag_history = LagHistory()
    for second in range(10):
        lag_history.add(second * 1000, {tp: 5}, {tp: 7}, {})
    assert len({id(sample.committed) for sample in lag_history.samples}) == 1
    assert (lag_history.lag, lag_history.read_per_s, len(lag_history.samples)) == (2, 0, 10)


def test_a_share_group_reads_although_its_start_offset_stands_still() -> None:
    """One record holds the start offset, and the log start has passed records that are accepted."""
    history = LagHistory()
    tp = TopicPartition("orders", 0)
    for second in range(11):
        history.add(1000 * second, {tp: 0}, {tp: 1000}, {tp: 50}, {tp: 900 - 10 * second})
    assert (history.lag, history.read_per_s, history.deleted_unread_counts) == (800, 10, {})


@pytest.mark.parametrize(("end", "lag"), [(5, None), (8, 3)])
def test_a_group_with_an_offline_partition_has_not_caught_up(end: int, lag: int | None) -> None:
    lag_history = LagHistory()
    lag_history.add(0, {TP: 5, TopicPartition("orders", 1): 0}, {TP: end}, {})
    assert (lag_history.lag, lag_history.catch_up_estimate().brief) == (lag, "not known")


@pytest.mark.parametrize("every_s", [1, 2, 5])
def test_the_trend_does_not_depend_on_how_often_members_commit(every_s: int) -> None:
    for seconds in range(20, 30):
        for read, trend in ((50, "rising"), (100, "steady"), (200, "falling")):
            lags = history(written=100, read=read, lag=9_000, every_s=every_s, seconds=seconds)
            assert lags.trend == trend, seconds


def test_a_lag_that_stands_still_is_steady() -> None:
    after_producers_stop = history(written=100, read=0)
    for second in range(31, 37):
        after_producers_stop.add(second * 1000, {TP: 1_000_000}, {TP: 1_003_000}, {})
    assert (after_producers_stop.lag, after_producers_stop.trend) == (3_000, "steady")
    under_retention = LagHistory()
    for second in range(30):
        under_retention.add(second * 1000, {TP: 0}, {TP: 5_000 + 99 * second}, {TP: 99 * second})
    assert (under_retention.lag, under_retention.trend) == (5_000, "steady")
