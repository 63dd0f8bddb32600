"""What `kcluster status` prints above its tables."""

from __future__ import annotations

import contextlib

import msgspec
import pytest

from kcluster.cli.commands import status
from kcluster.cli.framework import output
from kcluster.observe.held_back import HeldBack
from kcluster.processes import check_cluster
from kcluster.wire.security import Security
from tests.support.remote.fake_watched_cluster import FakeWatchedCluster
from tests.support.tui import examples


def test_many_open_transactions_take_few_lines(capsys: pytest.CaptureFixture[str]) -> None:
    snapshot = examples.snapshot(is_third_down=False)
    waiting = [
        msgspec.structs.replace(
            partition, held_back=HeldBack(id, f"app-{id}", snapshot.at_ms - 9_000)
        )
        for id, partition in enumerate(snapshot.partitions)
    ]
    snapshot = msgspec.structs.replace(snapshot, partitions=waiting)
    output.make_console().print(status._render_status(snapshot, is_wide=False))
    lines = [line for line in capsys.readouterr().out.splitlines() if line.startswith("·")]
    assert len(waiting) == 8 and len(lines) == status.NOTICES_SHOWN + 1
    assert "because of transactional id app-0: " in lines[0]
    assert "3 other transactions: " in lines[-1]


def test_the_security_of_a_cluster_is_shown_when_it_has_any(
    capsys: pytest.CaptureFixture[str],
) -> None:
    snapshot = examples.snapshot()
    output.make_console().print(status._render_status(snapshot, is_wide=False))
    assert "security" not in capsys.readouterr().out
    security = Security(has_tls=True, mechanisms=("PLAIN",), has_acls=True)
    snapshot = msgspec.structs.replace(snapshot, security=security)
    output.make_console().print(status._render_status(snapshot, is_wide=False))
    assert "security  TLS, authentication with PLAIN, ACLs" in capsys.readouterr().out


def test_the_coordinator_has_its_own_table(capsys: pytest.CaptureFixture[str]) -> None:
    output.make_console().print(status._render_status(examples.snapshot(), is_wide=False))
    lines = capsys.readouterr().out.splitlines()
    heading = [line.split() for line in lines].index(["PROCESS", "STATE", "PID", "RSS"])
    assert lines[heading + 1].startswith("coordinator  running")
    assert lines[heading + 3].startswith("ID  STATE")


def test_any_kafka_has_no_columns_for_what_is_not_known(capsys: pytest.CaptureFixture[str]) -> None:
    kafka = FakeWatchedCluster(partitions=1)
    kafka.log(0).behind = {3: 40}
    output.make_console().print(status._render_status(kafka.watch().snapshot(), is_wide=True))
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert lines[0] == "made-up OK brokers 3/3 controller 100"
    assert "ID STATE ADDRESS LEADS REPLICAS SIZE MAX LAG" in lines
    assert "t0-0 1 0 1,2,3 100 L 2.0K [7..100) F 2.0K [..100) F 2.0K lag 40 [..60)" in lines

    kafka.denied = {"DescribeLogDirs", "DescribeQuorum"}
    kafka.dead = {3}
    kafka.do_followers_answer = False
    output.make_console().print(status._render_status(kafka.watch().snapshot(), is_wide=False))
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert lines[0] == "made-up DEGRADED brokers 2/3"
    why = "the user lacks the permission DESCRIBE on the cluster"
    assert f"· not known: controller, sizes, because {why}" in lines
    assert {"ID STATE ADDRESS LEADS REPLICAS", "3 no response kafka-3:9092 0 1"} < set(lines)
    assert "t0-0 1 0 1,2,3 100 L F F" in lines


def test_status_and_doctor_agree_on_a_broker_that_does_not_respond(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    snapshot = examples.snapshot()
    *others, third = snapshot.brokers
    silent = msgspec.structs.replace(third, state="running", is_silent=True)
    snapshot = msgspec.structs.replace(snapshot, brokers=[*others, silent])
    output.make_console().print(status._render_status(snapshot, is_wide=False))
    words = " ".join(capsys.readouterr().out.split())
    assert "brokers 2/3" in words
    assert "x broker down or no response" in words

    monkeypatch.setattr(check_cluster, "connect", contextlib.nullcontext)
    monkeypatch.setattr(check_cluster, "BusClient", contextlib.nullcontext)
    monkeypatch.setattr(check_cluster, "request_snapshot", lambda *_: snapshot)
    assert "2 of 3 brokers running" in next(check_cluster._check_running_cluster("dev", 1)).text
