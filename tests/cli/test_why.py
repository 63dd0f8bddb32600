"""What `kcluster why` prints when the journal has lost events, and for topics and groups."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from kcluster.cli import main
from kcluster.cli.commands import why
from kcluster.core import traces as t
from kcluster.processes.datadir.workdir import Workdir
from kcluster.wire.bus.events import to_journal_line
from tests.support.observe.fake_journal import FakeJournal
from tests.support.observe.histories import history
from tests.support.observe.rebalances import two_members
from tests.support.observe.shares import poisoned


def test_a_crash_is_named_although_its_elections_are_gone(
    capsys: pytest.CaptureFixture[str],
) -> None:
    journal = FakeJournal()
    journal.killed(100, 3)
    journal.missing(90_000)
    journal.coordinator(9_000, t.IsrExpanded("orders", 0, [1, 2], [1, 2, 3]))
    why._print_history(history(journal), 0)
    state, end, note, _ = capsys.readouterr().out.splitlines()
    assert state == "orders-0: the stored events do not name its leader, ISR {1,2,3}"
    assert end.endswith("  broker 3 exited: SIGKILL by kill-broker")
    assert note.endswith("; earlier changes are not known")


def stopped_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, journal: FakeJournal) -> None:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    monkeypatch.delenv("KCLUSTER_CLUSTER", raising=False)
    workdir = Workdir.lock_and_load("dev")
    workdir.assign_broker_ports(1, None)
    workdir.save_cluster_file()
    workdir.release()
    (tmp_path / "dev/logs").mkdir(exist_ok=True)
    lines = b"".join(to_journal_line(event, 1) for event in journal.events)
    (tmp_path / "dev/logs/events.jsonl").write_bytes(lines)


def test_a_group_of_a_stopped_cluster_is_explained_and_near_misses_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stopped_cluster(tmp_path, monkeypatch, two_members().journal)

    def run(*words: str) -> tuple[int, str]:
        return main.run(["why", *words]), "".join(capsys.readouterr())

    assert "  rebalance to generation 2, 2 members" in run("group:g")[1]
    [entry] = json.loads(run("group:g", "-o", "json")[1])["entries"]
    assert [move["partitions"] for move in entry["moves"]] == [[0, 1], [2, 3]]
    assert run("group:g", "--since", "1h") == (0, "no rebalances in that time\n")
    code, text = run("group:G")
    assert (code, text.splitlines()[1]) == (4, "similar groups: g")
    code, text = run("g")
    assert code == 2
    assert text.endswith("why group:g -c dev\n")


@pytest.mark.parametrize("subject", ["group:jobs", "orders-0"])
def test_an_archived_record_is_named_for_its_group_and_its_partition(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    subject: str,
) -> None:
    stopped_cluster(tmp_path, monkeypatch, poisoned())
    (tmp_path / "dev/broker-1/orders-0").mkdir(parents=True)
    assert main.run(["why", subject]) == 0
    assert "offset 7 in group jobs: archived after delivery 3 of 3" in capsys.readouterr().out
    main.run(["why", subject, "-o", "json"])
    worst, _ = json.loads(capsys.readouterr().out)["returned"]
    assert (worst["first_offset"], len(worst["deliveries"])) == (7, 3)
    main.run(["why", subject, "--since", "1h"])
    assert "offset 7" not in capsys.readouterr().out


def test_a_topic_stands_for_all_its_partitions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    journal = FakeJournal()
    for topic, partition in ("orders", 10), ("orders", 2), ("orders-eu", 0), ("sales-2026", 0):
        journal.coordinator(100, t.IsrExpanded(topic, partition, [1], [1, partition + 2]))
    stopped_cluster(tmp_path, monkeypatch, journal)
    (tmp_path / "dev/broker-1/orders-3").mkdir(parents=True)  # Its events are gone.

    def run(*words: str) -> tuple[int, str]:
        return main.run(["why", *words]), "".join(capsys.readouterr())

    def partitions(topic: str) -> list[dict[str, object]]:
        return json.loads(run(topic, "-o", "json")[1])["partitions"]

    alone = [run(f"orders-{partition}")[1] for partition in (2, 3, 10)]
    assert "ISR {1,4}" in alone[0] and "ISR {1,12}" in alone[2]
    assert sorted(run("orders")[1].splitlines()) == sorted("\n".join(alone).splitlines())
    assert [part["partition"] for part in partitions("orders")] == [2, 3, 10]
    assert {"schema": 1, **partitions("orders")[0]} == json.loads(run("orders-2", "-o", "json")[1])
    assert [part["topic"] for part in partitions("sales-2026")] == ["sales-2026"]
    code, text = run("order")
    assert code == 4 and "there is no topic order\nsimilar topics: orders" in text
