"""`View`, the data behind the TUI: how updates and keys change it."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.snapshot import BrokerStatus, ClusterSnapshot, PartitionStatus
from kcluster.observe.watch import ClusterUpdate
from kcluster.supervisor_client.process_commands import VERBS
from kcluster.tools.chaos.load import status_files
from kcluster.tools.chaos.load.status_files import PublishedFigures
from kcluster.tools.chaos.reports import report
from kcluster.tui import actions
from kcluster.tui.keys import KEYS, footer_line
from kcluster.tui.overview.event_panel import collapse_events
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.overview.partition_rows import PartitionRows, max_replica_lag
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.wire.bus import control as c
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.monitoring import BrokerCounters
from kcluster.wire.bus.monitoring import TrafficCounters as Bytes
from tests.support.tui import examples


def updated(snapshot: ClusterSnapshot | None = None) -> View:
    view = View(name="dev")
    view.update(ClusterUpdate(snapshot or examples.snapshot(), []))
    return view


def names(rows: PartitionRows) -> list[str]:
    return [
        f"{row.topic}-{row.partition}"
        for row in rows.sorted_rows()
        if isinstance(row, PartitionStatus)
    ]


# --- rates --------------------------------------------------------------------------------


def status_at(
    second: float, bytes_in: int, *, incarnation: int = 1, state: str = "running", cpu_ms: int = 0
) -> tuple[BrokerStatus, int]:
    runs = state == "running"
    counters = BrokerCounters(Bytes(bytes_in)) if runs else None
    status = BrokerStatus(
        id=1,
        pid=7 if runs else None,
        state=state,
        host="",
        port=0,
        data_dir="",
        incarnation=incarnation,
        counters=counters,
        cpu_ms=cpu_ms,
    )
    return status, 1_000_000 + int(second * 1000)


def test_a_rate_covers_a_whole_second() -> None:
    traffic = TrafficHistory()
    for second, bytes_in in ((0, 5_000), (0.25, 5_100), (0.5, 5_200), (1, 6_000), (3, 8_000)):
        traffic.update(*status_at(second, bytes_in))
    assert list(traffic.bytes_in) == [1_000, 1_000]


def test_bytes_from_before_the_screen_opened_do_not_count() -> None:
    traffic = TrafficHistory()
    traffic.update(*status_at(0, 10**9))
    traffic.update(*status_at(1, 10**9))
    assert traffic.rate_in == 0


def test_the_counters_of_a_restarted_broker_begin_at_zero() -> None:
    traffic = TrafficHistory()
    traffic.update(*status_at(0, 5_000))
    traffic.update(*status_at(1, 0, state="killed"))
    traffic.update(*status_at(2, 700, incarnation=2))
    assert list(traffic.bytes_in) == [0, 700]
    assert list(traffic.was_running) == [False, True]


def test_cpu_is_the_share_of_one_core_over_the_last_seconds() -> None:
    traffic = TrafficHistory()
    for second in range(8):
        traffic.update(*status_at(second, 0, cpu_ms=60 * second))
    assert traffic.cpu == pytest.approx(0.06)
    traffic.update(*status_at(9, 0, state="killed"))
    assert traffic.cpu is None


# --- partitions ---------------------------------------------------------------------------


def test_a_failover_moves_no_row_until_the_user_orders_them_by_lag() -> None:
    rows = PartitionRows(updated())
    assert names(rows) == names(PartitionRows(updated(examples.snapshot(is_third_down=False))))
    rows.cycle_sort_order()
    assert names(rows)[:4] == ["orders-2", "orders-0", "orders-1", "orders-3"]


def test_partitions_without_a_leader_come_before_all_others() -> None:
    snapshot = examples.snapshot()
    partitions = [
        msgspec.structs.replace(partition, leader=-1) if partition.topic == "audit" else partition
        for partition in snapshot.partitions
    ]
    rows = PartitionRows(updated(msgspec.structs.replace(snapshot, partitions=partitions)))
    assert names(rows)[0] == "audit-0"


def test_a_small_lag_of_a_replica_in_sync_does_not_count() -> None:
    partition: PartitionStatus = examples.partition("clicks", 0, is_third_down=True)
    assert max_replica_lag(partition) == 31
    behind = [
        msgspec.structs.replace(replica, role="in-sync", lag=99) if replica.broker != 1 else replica
        for replica in partition.replicas
    ]
    assert max_replica_lag(msgspec.structs.replace(partition, replicas=behind)) == 0


def test_the_filter_matches_names_that_contain_all_its_words() -> None:
    view = updated()
    rows = PartitionRows(view)
    rows.filter = "ORD 2"
    assert names(rows) == ["orders-2"]


def test_the_cursor_stays_on_its_partition_when_rows_change_places() -> None:
    view = updated()
    rows = PartitionRows(view)
    rows.move(3)
    chosen = rows.selected_row()
    rows.cycle_sort_order()
    assert rows.selected_row() == chosen
    rows.move(-100)
    assert rows.cursor == ("orders", 2)
    rows.move(100)
    rows.move(-1)  # The last row is that of the internal topics.
    assert rows.cursor == ("audit", 0)


def test_a_topic_that_is_deleted_leaves_the_list() -> None:
    view = updated()
    rows = PartitionRows(view)
    names(rows)
    rest = [
        partition for partition in examples.snapshot().partitions if partition.topic != "orders"
    ]
    view.update(ClusterUpdate(msgspec.structs.replace(examples.snapshot(), partitions=rest), []))
    assert "orders-2" not in names(rows)


# --- freezing -----------------------------------------------------------------------------


def test_a_frozen_view_does_not_change_and_catches_up_later() -> None:
    view = updated(examples.snapshot(is_third_down=False))
    view.toggle_freeze()
    for event in examples.events():
        view.update(ClusterUpdate(examples.snapshot(), [event]))
    assert view.snapshot is not None
    assert view.snapshot.health == "ok"
    assert not view.recent_events
    view.toggle_freeze()
    assert view.snapshot.health == "degraded"
    assert list(view.recent_events) == examples.events()


def test_an_idle_cluster_needs_one_frame_a_second() -> None:
    snapshot = examples.snapshot(is_third_down=False)
    view = updated(snapshot)
    soon = msgspec.structs.replace(snapshot, at_ms=snapshot.at_ms + 250)
    later = msgspec.structs.replace(snapshot, at_ms=snapshot.at_ms + 1000)
    assert not view.is_changed_by(ClusterUpdate(soon, []))
    assert view.is_changed_by(ClusterUpdate(later, []))
    assert view.is_changed_by(ClusterUpdate(soon, examples.events()))
    assert view.is_changed_by(ClusterUpdate(examples.snapshot(is_third_down=True), []))


def test_a_problem_with_updates_is_cleared_by_the_next_update() -> None:
    view = updated()
    view.problem = "the supervisor does not answer"
    assert view.snapshot is not None
    assert view.problem
    view.update(ClusterUpdate(examples.snapshot(), []))
    assert not view.problem


# --- events -------------------------------------------------------------------------------


def test_many_isr_changes_at_once_share_one_line() -> None:
    lines = collapse_events(examples.events(), 10)
    assert [(event.type, more) for event, more in lines] == [
        ("chaos", 0),
        ("process", 0),
        ("election", 0),
        ("isr", 7),
        ("segment", 0),
        ("retention", 0),
    ]


def test_groups_that_are_loaded_at_once_share_one_line() -> None:
    """Otherwise they fill the panel, and the command that caused them is not visible."""
    done = ClusterEvent(
        seq=1,
        at_ms=1_000,
        monotonic_ns=0,
        process=-1,
        incarnation=0,
        type="command",
        event="Command",
        text="kcluster kill-broker 1",
    )
    loaded = [
        ClusterEvent(
            seq=2 + n,
            at_ms=1_010 + n,
            monotonic_ns=0,
            process=2,
            incarnation=1,
            type="group",
            event="GroupsLoaded",
            text=f"3 groups of {n}",
        )
        for n in range(12)
    ]
    stable = [
        ClusterEvent(
            seq=20 + n,
            at_ms=1_030 + n,
            monotonic_ns=0,
            process=2,
            incarnation=1,
            type="group",
            event="GroupStable",
            text=f"g-{n} stable",
        )
        for n in range(2)
    ]
    lines = collapse_events([done, *loaded, *stable], 8)
    assert [(event.event, more) for event, more in lines] == [
        ("Command", 0),
        ("GroupsLoaded", 11),
        ("GroupStable", 0),
        ("GroupStable", 0),
    ]


def test_the_last_lines_are_kept_when_there_is_no_room() -> None:
    assert [event.type for event, _ in collapse_events(examples.events(), 2)] == [
        "segment",
        "retention",
    ]


# --- actions ------------------------------------------------------------------------------


def test_each_action_has_its_equivalent_command() -> None:
    view = updated()
    view.select_process(2)
    for sent, line in (
        (c.Kill([2]), "kcluster kill-broker 2"),
        (c.Kill([2], 15), "kcluster kill-broker 2 --signal TERM"),
        (c.Kill([COORDINATOR]), "kcluster kill-broker --coordinator"),
        (c.Pause([2], 5_000), "kcluster pause-broker 2 --for 5s"),
    ):
        assert actions.process_action(view, sent).command == line
    assert actions.isolate_action(view, 2).command == "kcluster fault link 2-all"
    view.name = "test"
    assert actions.process_action(view, c.Stop([3])).command == "kcluster stop-broker 3 -c test"


def test_every_command_that_is_shown_exists() -> None:
    from kcluster.basics.command_hints import COMMANDS

    view = updated()
    all_actions = [actions.process_action(view, kind([1])) for kind in VERBS]
    all_actions += [
        actions.add_broker_action(view),
        actions.elect_leaders_action(view),
        actions.heal_action(view),
    ]
    command_lines = [action.command for action in all_actions] + [
        actions.load_test_command_line(view)
    ]
    assert {line.split()[1] for line in command_lines} <= set(COMMANDS)


def test_a_broker_that_does_not_exist_cannot_be_selected() -> None:
    view = updated()
    assert view.select_process(0)
    assert not view.select_process(4)
    assert view.selected == COORDINATOR


# --- keys ---------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["local", "external"])
def test_no_key_is_bound_twice(kind: str) -> None:
    keys = [key for entry in KEYS if entry.only in (None, kind) for key in entry.keys.split(",")]
    assert len(keys) == len(set(keys))


@pytest.mark.parametrize("width", [60, 80, 100, 120, 200])
def test_the_last_line_always_has_help_and_quit(width: int) -> None:
    for is_read_only in (False, True):
        view = examples.view_after_a_kill()
        view.is_read_only = is_read_only
        spans = footer_line(width, "1-3", view.usable_keys(KEYS))
        assert spans[-2:] == (("q", "key"), (" quit", "dim"))
        line = plain_text(spans)
        assert len(line) <= width
        assert line.endswith("? help  q quit")
        assert ("k kill" in line) != is_read_only


# --- the load -----------------------------------------------------------------------------


def load_figures(seconds: float, acknowledged: int) -> PublishedFigures:
    return PublishedFigures(
        seconds=seconds,
        acknowledged=acknowledged,
        failed=0,
        unknown=0,
        p50_ms=3.1,
        p99_ms=18.0,
        longest_gap_ms=214.0,
    )


def test_the_rate_of_the_load_comes_from_the_last_two_figures() -> None:
    state = LoadState("starting")
    state.update(load_figures(1.0, 500))
    assert state.phase == "running"
    state.update(load_figures(1.5, 800))
    assert state.rate == 600


def test_a_load_that_is_ending_does_not_count_as_running_again() -> None:
    state = LoadState("ending")
    state.update(load_figures(1.0, 500))
    assert state.phase == "ending"
    assert state.is_running
    state.fail("error: no broker")
    assert not state.is_running


def test_the_figures_have_the_fields_that_the_load_writes() -> None:
    for tui_type, tool_type in (
        (PublishedFigures, report.LoadFigures),
        (status_files.PublishedVerdict, report.LoadReport),
        (status_files.PublishedFinding, report.AnomalyFinding),
    ):
        written_types = {field.name: field.type for field in msgspec.structs.fields(tool_type)}
        for field in msgspec.structs.fields(tui_type):
            if field.name in ("findings", "verdict"):  # A run has more verdicts than its load.
                assert field.name in written_types
            elif field.name not in written_types:
                assert isinstance(getattr(tool_type, field.name), property)
            else:
                assert field.type == written_types[field.name], field.name


def test_a_note_disappears_after_some_seconds() -> None:
    view = updated(examples.snapshot(second=0))
    view.show_note("broker 2: SIGKILL sent", "good")
    view.update(ClusterUpdate(examples.snapshot(second=5), []))
    assert view.note
    view.update(ClusterUpdate(examples.snapshot(second=7), []))
    assert not view.note
