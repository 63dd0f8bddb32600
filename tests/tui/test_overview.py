"""The Overview tells who leads, who is in sync, who lags, and what each disk holds."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace
from rich.cells import cell_len

from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.app import Top
from kcluster.tui.overview.broker_lag_history import BrokerLagHistory
from kcluster.tui.overview.event_panel import collapse_events, event_line
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import EVENTS_MAX, View
from kcluster.tui.widgets.lines import key_hints, plain_text, width_of
from kcluster.wire.bus.events import TYPES
from kcluster.wire.bus.faults import ActiveFault
from tests.support.tui import examples
from tests.support.tui.screens import draw, picture
from tests.tui.test_view import status_at

SIZES = [(80, 24), (120, 36), (160, 50)]


def view_of(snapshot) -> View:
    view = View(name="dev")
    view.update(ClusterUpdate(snapshot, []))
    return view


def lines_of(view: View, size=(120, 36)) -> list[str]:
    return [plain_text(line) for line in draw(view, *size)]


def row_of(lines: list[str], text: str) -> str:
    return next(line for line in lines if text in line)


def test_the_header_of_a_healthy_cluster_counts_what_brokers_have_found_on_disk() -> None:
    snapshot = replace(
        examples.snapshot(is_third_down=False), notices=["broker 1: a file was rebuilt"]
    )
    assert "1 finding on disk" in row_of(lines_of(view_of(snapshot)), "HEALTHY")


def with_broker(snapshot, id: int, **changes):
    brokers = [
        replace(broker, **changes) if broker.id == id else broker for broker in snapshot.brokers
    ]
    return replace(snapshot, brokers=brokers)


# --- the lag of a broker ------------------------------------------------------------------


def history_of(*steps: tuple[str, int]) -> tuple[BrokerLagHistory, list[str]]:
    """Each step is the state and the lag of a broker in one second. Returns the trends too."""
    history = BrokerLagHistory()
    trends = []
    broker = examples.snapshot(is_third_down=False).brokers[0]
    for second, (state, lag) in enumerate(steps, 1000):
        if state != broker.state:
            has_started = state == "running" and broker.state != "paused"
            broker = replace(broker, incarnation=broker.incarnation + has_started)
            broker = replace(broker, state=state, since_ms=second * 1000)
        outside = int(state != "running" or lag >= 100)
        broker = replace(broker, max_lag=lag, total_lag=lag, replicas_outside_isr=outside)
        history.update(broker, second * 1000)
        trends.append(history.trend)
    return history, trends


def test_the_history_shows_a_broker_fall_behind_and_catch_up():
    history, trends = history_of(
        ("running", 3),
        ("killed", 200),
        ("killed", 600),
        ("killed", 900),
        ("running", 1000),
        ("running", 950),
        ("running", 2),
    )
    assert trends == ["in sync", "", "rising", "rising", "", "falling", "in sync"]
    assert history.graph_values(8, 1) == [None, 0, 200, 600, 900, 1000, 950, 0]
    assert history.changes_by_column(8, 1) == {2: "killed", 5: "started"}
    assert history.graph_values(3, 2) == [900, 1000, 0]


def test_a_lag_whose_figure_stands_still_is_not_rising():
    _, trends = history_of(*(("killed", 14_000 + second) for second in range(30)))
    assert set(trends[1:]) == {"steady"}
    _, trends = history_of(*(("killed", 200 + second) for second in range(30)))
    assert set(trends[1:]) == {"rising"}


@pytest.mark.parametrize("brokers", [3, 5, 9])
def test_long_topic_names_leave_room_for_the_bars_and_stay_apart(brokers):
    snapshot = examples.large(brokers, 2)
    partitions = [
        replace(partition, topic=f"com.example.shop.orders.{word}", partition=0)
        for partition, word in zip(snapshot.partitions, ["created", "cancelled"], strict=True)
    ]
    lines = lines_of(view_of(replace(snapshot, partitions=partitions)), (80, 24))
    assert row_of(lines, "cancelled-0").count("▆") >= 3
    assert row_of(lines, "created-0")


def test_changes_within_one_column_all_get_a_mark():
    history, _ = history_of(("running", 0), ("running", 0), ("paused", 0), ("running", 0))
    assert history.changes_by_column(4, 2) == {2: "paused", 3: "resumed"}


def test_a_kill_before_the_tui_was_opened_has_its_mark():
    lines = lines_of(view_of(examples.snapshot()))
    assert "killed ✗" in "".join(lines) or "✗ killed" in "".join(lines)


@pytest.mark.parametrize("size", SIZES)
def test_a_broker_outside_the_isr_is_not_called_in_sync_although_it_lacks_nothing(size):
    text = "".join(lines_of(view_of(with_broker(examples.snapshot(), 3, total_lag=0)), size))
    assert "not in ISR" in text


def test_a_column_of_traffic_keeps_its_samples_when_new_ones_arrive():
    traffic = TrafficHistory()
    for second, total in enumerate([0, 10, 40, 90]):
        traffic.update(*status_at(second, total))
    assert traffic.graph_values(traffic.bytes_in, 5, 2) == [20, 50]
    traffic.update(*status_at(4, 160))
    assert traffic.graph_values(traffic.bytes_in, 5, 2) == [20, 60]
    assert traffic.graph_values(traffic.bytes_in, 1, 2) == [60]


@pytest.mark.parametrize("size", SIZES)
def test_each_of_nine_brokers_has_a_row_and_each_replica_its_segments(size):
    lines = lines_of(view_of(examples.large(9, 12)), size)
    assert sum("● up" in line and "in sync" in line for line in lines) == 9
    cells = [cell.split() for cell in row_of(lines, "topic-0-2 ").split("│")[2:5]]
    assert [(role, id, bar[0]) for role, id, bar, *_ in cells] == [
        ("L", "3", "▆"),
        ("F", "4", "▆"),
        ("F", "5", "▆"),
    ]


def test_a_table_without_room_for_all_brokers_shows_those_with_a_problem():
    snapshot = with_broker(examples.large(30, 30), 27, state="killed", pid=None)
    view = view_of(snapshot)
    view.select_process(1)
    assert "KILLED" in row_of(lines_of(view, (80, 24)), "│ 27")


# --- the disk -----------------------------------------------------------------------------


def test_a_card_has_the_logs_of_its_own_broker_by_topic():
    lines = lines_of(view_of(examples.snapshot()), (160, 50))
    assert "75M in 27 segments" in row_of(lines, "disk")
    figures = [word for word in row_of(lines, "20 seg").split() if word[0].isalnum()]
    assert figures == ["orders", "70M", "20", "seg"] * 2 + ["orders", "66M", "20", "seg"]
    assert "full" not in "".join(lines)


@pytest.mark.parametrize("size", SIZES)
def test_the_file_system_is_shown_when_it_is_nearly_full_or_has_a_fault(size):
    snapshot = with_broker(examples.snapshot(), 1, disk_used=98, disk_free=2)
    fault = ActiveFault(4, "disk", "2", "is full", examples.NOON_MS, brokers=[2])
    text = "".join(lines_of(view_of(replace(snapshot, faults=[fault])), size)[4:])
    assert (
        text.count("file system 98% full"),
        text.count("disk" if size[0] == 80 else "1 fault: disk 2"),
    ) == (1, 1)


# --- partitions ---------------------------------------------------------------------------


@pytest.mark.parametrize("size", SIZES)
def test_a_partition_has_its_isr_and_the_legend_explains_its_letters(size):
    lines = lines_of(view_of(with_broker(examples.snapshot(), 3, state="paused")), size)
    assert " 1,2 " in row_of(lines, "orders-1")
    assert [cell.split()[0] for cell in row_of(lines, "orders-1").split("│")[2:5]] == list("FLp")
    assert "L leader  F in sync  p broker paused" in "".join(lines)
    assert "down" not in "".join(lines)


@pytest.mark.parametrize("size", [(60, 16), *SIZES])
def test_the_header_says_that_writes_are_refused_below_min_isr(size):
    snapshot = examples.snapshot()
    assert "refused" not in lines_of(view_of(snapshot), size)[2]
    strict = [replace(partition, min_isr=3) for partition in snapshot.partitions]
    lines = lines_of(view_of(replace(snapshot, partitions=strict)), size)
    assert "writes with acks=all are refused" in lines[1] + lines[2]
    assert "1,2 <min" in row_of(lines, "clicks-0")


def test_refused_writes_keep_their_place_beside_partitions_without_a_leader():
    snapshot = examples.snapshot()
    first, *others = [replace(partition, min_isr=3) for partition in snapshot.partitions]
    view = view_of(replace(snapshot, partitions=[replace(first, leader=-1), *others]))
    header = " ".join(" ".join(lines_of(view, (80, 24))[1:4]).split())
    assert "… ! details" in header
    assert "writes and reads are refused" in lines_of(view, (140, 40))[2]
    assert "writes with acks=all are refused" in header


def test_a_dead_leader_that_nobody_has_replaced_is_named_beside_the_health_of_status():
    snapshot = with_broker(examples.snapshot(is_third_down=False), 1, state="killed", pid=None)
    lines = lines_of(view_of(with_health(snapshot)), (100, 24))
    assert "DEGRADED  2/3 brokers up  1 problem" in lines[1]
    assert "writes and reads get no response: clicks-0 and 3 more" in lines[2]
    assert "in sync" not in row_of(lines, "KILLED")


def with_offsets_topic(user_partitions: int) -> View:
    snapshot = examples.large(3, 100)
    first = replace(snapshot.partitions[0], topic="__consumer_offsets", isr=[1], min_isr=2)
    internal = [replace(first, partition=number) for number in range(50)]
    return view_of(replace(snapshot, partitions=internal + snapshot.partitions[:user_partitions]))


@pytest.mark.parametrize("user_partitions", [0, 3, 100])
def test_internal_topics_have_one_row_that_is_always_visible_with_their_problems(user_partitions):
    lines = lines_of(with_offsets_topic(user_partitions), (100, 24))
    assert "__consumer_offsets" not in "".join(lines[4:])
    assert "50 partitions  50 below min ISR" in row_of(lines, "+ internal topics")


@pytest.mark.parametrize("keys", [["I"], [*"jjj", "enter"], [*"/offs", "enter"]])
def test_internal_topics_open_on_request(keys):
    assert "__consumer_offsets-1 " in picture(with_offsets_topic(3), (120, 36), keys)


@pytest.mark.parametrize("size", SIZES)
def test_no_bar_touches_the_line_above(size):
    view = examples.view_after_a_kill()
    for line in lines_of(view, size):
        if "orders" in line or " in " in line[:8] or " out " in line[:8]:
            assert not set(line) & set("▇█▉")


# --- the address, keys and events ---------------------------------------------------------


@pytest.mark.parametrize("size", [(60, 16), *SIZES])
def test_the_header_begins_with_the_address_of_a_broker_that_runs(size):
    view = view_of(with_broker(examples.snapshot(), 1, state="killed"))
    assert lines_of(view, size)[0].split()[-1].split(",")[0].endswith(":19093")


def test_a_key_copies_the_address_and_ends_the_notices_of_the_start():
    view = view_of(examples.snapshot())
    view.notices = ["a port was in use"]
    assert "a port was in use" in lines_of(view, (80, 24))[-2]

    async def press() -> str:
        app = Top(view)
        async with app.run_test(size=(80, 24)) as pilot:
            await pilot.press("b")
            return app.clipboard

    assert asyncio.run(press()) == "127.0.0.1:19092"
    assert "a port was in use" not in "".join(lines_of(view))


@pytest.mark.parametrize(
    "keys", [["k", "k"], ["k", "enter"], [*"kkk", "enter"], ["k", "I"], [*":topics", "enter"]]
)
def test_the_keys_of_vi_for_moving_up_kill_nothing(keys, monkeypatch):
    started = []
    monkeypatch.setattr("kcluster.tui.app.start_action", lambda action, _: started.append(action))
    view = view_of(examples.snapshot(is_third_down=False))
    picture(view, (80, 24), [*keys, "escape", "k", "y"])
    assert [action.command for action in started] == ["kcluster kill-broker 1"]


def test_the_keys_in_a_hint_stand_out():
    spans = key_hints("/ filter   enter: why, segments   ↑ ↓ move")
    assert [text for text, style in spans if style == "key"] == ["/", "enter", "↑ ↓"]


@pytest.mark.parametrize("type", TYPES)
def test_no_type_of_event_runs_into_the_next_column(type):
    event = examples.event(1, 0, type, "Any", "text", broker=1)
    line = plain_text(event_line(View(name="dev"), event, 80))
    assert line.index("broker 1") == 26
    assert line.split()[1] == type.upper()


@pytest.mark.parametrize(("kind", "style"), [("IsrShrunk", "warn"), ("IsrExpanded", "good")])
def test_an_event_that_ends_a_problem_is_no_warning(kind, style):
    event = examples.event(1, 0, "isr", kind, "text", broker=1)
    spans = event_line(View(name="dev"), event, 80)
    assert [how for text, how in spans if "ISR" in text] == [style]


def test_a_summary_of_events_is_named_after_a_topic_of_the_user():
    topics = ["__consumer_offsets", "orders", "__consumer_offsets"]
    events = [
        examples.event(number, number, "isr", "IsrShrunk", "", topic=topic, partition=0)
        for number, topic in enumerate(topics)
    ]
    assert [(event.topic, more) for event, more in collapse_events(events, 5)] == [("orders", 2)]


def test_the_shortcut_for_the_width_of_symbols_agrees_with_the_terminal():
    for character in map(chr, range(0x80, 0x3100)):
        assert width_of(f"─{character}") == cell_len(f"─{character}"), character


@pytest.mark.parametrize("size", [(60, 16), *SIZES])
def test_an_empty_cluster_names_the_keys_to_begin_with(size):
    view = view_of(replace(examples.snapshot(is_third_down=False), partitions=[]))
    text = "\n".join(lines_of(view, size))
    assert all(words in text for words in ("g  write", "k  kill broker 1", "L  start the course"))
    view.is_read_only = True
    assert "g  write" not in "\n".join(lines_of(view, size))


def test_no_number_of_routine_events_pushes_an_election_out_of_sight():
    view = view_of(examples.snapshot())
    election = examples.event(1, 0, "election", "Elected", "leader 3 → 1", topic="orders")
    view.update(ClusterUpdate(view.snapshot, [election]))
    for seq in range(2, 2 * EVENTS_MAX):
        roll = examples.event(seq, seq * 2_000, "segment", "Rolled", f"roll {seq}", topic="orders")
        view.update(ClusterUpdate(view.snapshot, [roll]))
    text = "\n".join(lines_of(view))
    assert "leader 3 → 1" in text and f"roll {seq}" in text


def test_the_traffic_of_a_broker_includes_what_it_copies_and_that_of_clients_does_not():
    traffic = TrafficHistory()
    for second in (1, 2):
        status, at_ms = status_at(second, 100 * second)
        counters = replace(status.counters, replication_bytes_in=5_000 * second)
        traffic.update(replace(status, counters=counters), at_ms)
    assert (traffic.rate_in, traffic.clients_in) == (5_100, 100)


def test_k_offers_the_leader_of_the_partition_that_was_chosen_after_the_last_broker():
    def menu_after(*keys):
        return picture(view_of(examples.snapshot()), (120, 36), [*keys, "k"])

    assert "kill broker 1, which leads clicks-0," in menu_after("2", "down")
    assert "kill broker 2, which leads clicks-1," in menu_after("1", "down", "down", "enter")
    assert "kill broker 2 with" in menu_after("down", "2")
