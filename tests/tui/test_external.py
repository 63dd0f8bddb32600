"""The TUI of a cluster that is known only through Kafka's requests. There is no cluster.

`make rewrite` writes the pictures anew.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from unittest.mock import Mock

import msgspec
import pytest

from kcluster.basics import command_hints
from kcluster.basics.process_ids import COORDINATOR
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.config.deletion import topic_could_delete_more
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    ExternalStatus,
    PartitionStatus,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.actions import ClusterAction
from kcluster.tui.admin_actions import command_line
from kcluster.tui.app import LEAVE_RUNNING, Top
from kcluster.tui.overview.event_panel import event_line
from kcluster.tui.pages.topics import Topics
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text, width_of
from tests.support.tui.examples import NOON_MS, event
from tests.support.tui.screens import assert_golden

ADDRESS = "kafka.example.com:9092"
REFUSED = {
    "sizes": "the user may not describe the cluster",
    "controller": "the user may not describe the cluster",
    "settings": "the user may not describe the settings of topics",
}


def snapshot(ids: Sequence[int], second: int, *, is_refused: bool) -> ClusterSnapshot:
    """The last broker is gone. With `is_refused`, the user may only describe topics."""
    gone = ids[-1]
    partitions = []
    for place, (topic, number) in enumerate((t, n) for t in ("clicks", "orders") for n in range(3)):
        replica_ids = [ids[(place - shift) % len(ids)] for shift in range(3)]
        isr = [id for id in replica_ids if id != gone]
        end = 90_000 * place + 120 * second
        size = None if is_refused else (place + 1) << 22
        replicas = []
        for id in replica_ids:
            if id == gone:
                replica = ReplicaStatus(id, "down")
            elif id == isr[0]:
                replica = ReplicaStatus(
                    broker=id,
                    role="leader",
                    log_start=0,
                    log_end=end,
                    high_watermark=end,
                    lag=0,
                    size=size,
                )
            else:
                replica = ReplicaStatus(
                    broker=id,
                    role="in-sync",
                    log_start=None,
                    log_end=end - place,
                    high_watermark=None,
                    lag=place,
                    size=size,
                )
            replicas.append(replica)
        partitions.append(
            PartitionStatus(
                topic=topic,
                partition=number,
                leader=isr[0],
                leader_epoch=4,
                isr=isr,
                elr=[],
                replicas=replicas,
            )
        )
    brokers = [
        BrokerStatus(
            id=id,
            pid=None,
            state="gone" if id == gone else "running",
            host=f"b{id}.example.com",
            port=9092,
            data_dir="",
            leads=sum(p.leader == id for p in partitions),
            replicas=sum(r.broker == id for p in partitions for r in p.replicas),
            size=None if (is_refused or id == gone) else (84 << 20),
            max_lag=None if id == gone else 5,
            rack=None if is_refused else f"use1-az{id % 3}",
        )
        for id in ids
    ]
    rates = {"clicks": dict.fromkeys(range(3), 0.0), "orders": dict.fromkeys(range(3), 120.0)}
    external = ExternalStatus(
        every_ms=2_000,
        controller=None if is_refused else ids[0],
        unknown=REFUSED if is_refused else {},
        offsets_every_ms=100_000,
        records_per_s=rates,
        silent={ids[1]: "connection refused"} if is_refused else {},
    )
    return ClusterSnapshot(
        schema=1,
        name="prod",
        health="degraded",
        problems=[f"broker {gone} is gone"],
        cluster_id="MkU3OEVB",
        bootstrap=ADDRESS,
        directory="",
        supervisor=SupervisorStatus(0),
        coordinator=CoordinatorStatus(None, "", ""),
        brokers=brokers,
        partitions=partitions,
        at_ms=NOON_MS + 1000 * second,
        external=external,
    )


def top(ids: Sequence[int] = (0, 153, 1001), *, is_refused: bool = False) -> Top:
    view = View(name="prod", is_read_only=True, external=ConnectionTarget(ADDRESS))
    for second in range(9):
        view.update(ClusterUpdate(snapshot(ids, second, is_refused=is_refused), []))
    view.recent_events.append(
        event(
            1,
            0,
            "election",
            "Elected",
            f"leader {ids[-1]} → {ids[0]}",
            topic="clicks",
            partition=0,
            process=-1,
        )
    )
    return Top(view)


def shown(app: Top, size: tuple[int, int], *keys: str) -> str:
    for key in keys:
        app.handle_key(key, key)
    lines = [plain_text(line) for line in app._frame.draw(app.pages, app.dialog, *size)]
    assert {width_of(line) for line in lines} == {size[0]}
    return "".join(f"{line.rstrip()}\n" for line in lines)


@pytest.fixture(autouse=True)
def _no_feeds(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr("kcluster.tui.app.PageFetchThread", Mock())
    yield
    command_hints.remember_command_line([])


@pytest.mark.parametrize("size", [(80, 24), (140, 36)])
def test_the_pictures_of_an_external_cluster(size: tuple[int, int]) -> None:
    pictures = [
        shown(top(), size),
        shown(top(), size, "/", "c", "l", "enter", "enter"),
        shown(top(), size, "T"),
        shown(top(range(1001, 1031), is_refused=True), size),
        shown(top(range(1001, 1031), is_refused=True), size, "T"),
    ]
    assert_golden("external-{}x{}".format(*size), "\n".join(pictures))


@pytest.mark.parametrize("size", [(60, 16), (61, 20), (100, 30), (250, 70)])
@pytest.mark.parametrize("keys", ["", "T", "G", "E", ["enter"], ["question_mark"]])
def test_no_page_names_what_only_a_local_cluster_has(
    size: tuple[int, int], keys: Sequence[str]
) -> None:
    text = shown(top(range(30), is_refused=True), size, *keys).lower()
    words = "coord segment pid cpu kill load fault learn lesson process zeromq 00:00"
    assert [word for word in words.split() if re.search(rf"\b{word}", text)] == []
    assert "every 2s" in text


def test_the_keys_for_processes_do_nothing_even_when_changes_are_allowed() -> None:
    app = top()
    app.view.is_read_only = False
    assert [key for key in "kprscgulxCFL0" if app.handle_key(key, key)] == []
    assert [app.handle_key(key, key) for key in "TxGax"] == [True, False, True, False, False]
    assert "delete the topic clicks?" in shown(app, (80, 24), "T", "d")


def test_a_change_needs_the_option_that_allows_it() -> None:
    assert "started without --allow-changes" in shown(top(), (80, 24), "T", "d")


def test_q_leaves_without_a_question() -> None:
    app = top()
    app.view.is_read_only = False
    app.exit = Mock()  # type: ignore[method-assign]
    app.handle_key("q", "q")
    app.exit.assert_called_once_with(LEAVE_RUNNING)


def test_n_goes_through_all_brokers_and_no_coordinator() -> None:
    app = top(range(1001, 1031))
    assert "▸1030  ✗ GONE" in shown(app, (80, 24), "N")
    assert "▸1001  ● up" in shown(app, (80, 24), "n")


def test_pages_name_the_partitions_on_the_screen_from_the_cursor_on() -> None:
    app = top()
    shown(app, (60, 16))
    assert 0 < len(app.current_page.watched_partitions()) <= app.current_page.room + 1
    shown(app, (80, 24), "T", "down")
    assert list(app.current_page.watched_partitions()) == [
        (t, n) for t in ("orders", "clicks") for n in range(3)
    ]


@pytest.mark.parametrize("options", [f"-b {ADDRESS} --user alice --password-file a", "-c prod"])
def test_commands_repeat_the_options_of_the_screen(options: str) -> None:
    command_hints.remember_command_line(["top", *options.split(), "--allow-changes"])
    line = command_line(top().view, "topic delete", ["orders"])
    assert line.endswith(f" topic delete {options} orders")


def test_refused_settings_are_not_asked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(View, "admin", admin := Mock())
    assert Topics(top(is_refused=True)).fetch() == {}
    admin.assert_not_called()


def test_clients_also_try_brokers_that_answer_and_learn_all_addresses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("kcluster.client.admin.Admin", admin := Mock())
    top((1, 2, 3, 4), is_refused=True).view.admin()
    assert admin.call_args.args == (f"b1.example.com:9092,b3.example.com:9092,{ADDRESS}",)
    admin.return_value.cluster.assert_called_once()


def test_a_new_retention_needs_a_confirmation_when_the_old_one_is_not_known() -> None:
    assert topic_could_delete_more({}, {"retention.ms": "1"})
    assert not topic_could_delete_more({}, {"max.message.bytes": "1"})


def test_the_result_of_an_action_names_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    app = top()
    monkeypatch.setattr("kcluster.tui.app.start_action", lambda _, ended: ended("", ""))
    monkeypatch.setattr(app, "call_in_event_loop", lambda show: show())
    app.perform_action(
        ClusterAction("kcluster topic delete a", -1, "deleting a", "topic a deleted", Mock())
    )
    assert "prod: topic a deleted" in shown(app, (80, 24))


def test_a_topic_named_coordinator_is_not_taken_for_the_cluster() -> None:
    view = View(name="prod", external=ConnectionTarget(ADDRESS))
    about_cluster = event(1, 0, "broker", "Changed", "changed", process=COORDINATOR)
    about_topic = msgspec.structs.replace(about_cluster, topic="coordinator")
    assert " cluster " in plain_text(event_line(view, about_cluster, 100))
    assert " coordinator " in plain_text(event_line(view, about_topic, 100))
