"""What the commands say when files of a stopped cluster were deleted or put back."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.errors import EXIT_CHECK_FAILED
from kcluster.observe.files.verify import read_metadata
from kcluster.supervisor_client.directories import cluster_directory
from tests.support.commands import kcluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(180)]

CLUSTER = ("-c", "old-files")
COPY = ("-c", "copied-files")
COMMITTED = ("--from", "start", "-e", "--isolation-level", "read_committed")


def produce(value: str, *options: str) -> None:
    ok("produce", "t", value, *CLUSTER, *options)


def consume() -> list[str]:
    return ok("consume", "t", *CLUSTER, *COMMITTED).split()


def up() -> None:
    ok("up", "-d", *CLUSTER, "--any-port", "--topic", "t:1:3", "-X", "min.insync.replicas=2")
    ok("wait", "isr", *CLUSTER)


def verify() -> tuple[int, dict]:
    result = kcluster("verify", *CLUSTER, "-o", "json")
    return result.returncode, json.loads(result.stdout)


@pytest.fixture
def directory(live_home: Path, tmp_path: Path) -> Iterator[Path]:
    """The directory of a stopped cluster. `tmp_path` has a copy of it from an earlier run."""
    up()
    try:
        directory = cluster_directory(CLUSTER[1])
        produce("first")
        ok("down", *CLUSTER)
        shutil.copytree(directory, tmp_path, dirs_exist_ok=True)
        up()
        produce("aborted", "--transaction", "x", "--abort")
        produce("second", "--transaction", "x")
        ok("down", *CLUSTER)
        yield directory
    finally:
        kcluster("down", "--force", *CLUSTER)
        ok("purge", *CLUSTER, "--confirm", CLUSTER[1])


def test_an_earlier_copy_of_a_broker_is_named_by_verify_status_and_why(
    directory: Path, tmp_path: Path
) -> None:
    assert verify()[0] == 0
    shutil.rmtree(directory / "broker-1")
    shutil.copytree(tmp_path / "broker-1", directory / "broker-1")
    exit_code, report = verify()
    assert exit_code == EXIT_CHECK_FAILED
    assert any("from an earlier run" in damage["what"] for damage in report["damage"])
    up()
    assert consume() == ["first", "second"]
    assert "broker 1: its files were from an earlier run" in ok("status", *CLUSTER)
    assert "files from an earlier run" in " ".join(ok("why", "t-0", *CLUSTER).split())
    exit_code, report = verify()
    assert exit_code == 0
    assert any("from an earlier run" in note for note in report["notes"])


@pytest.mark.parametrize("part", ["broker-{leader}", "broker-{leader}/t-0"])
def test_files_from_before_a_restore_do_not_undo_it(
    directory: Path, tmp_path: Path, part: str
) -> None:
    up()
    ok("snapshot", "save", "s", *CLUSTER)
    produce("given up")
    ok("down", *CLUSTER)
    [state] = read_metadata(directory / "coordinator").topics["t"].partitions.values()
    replaced = directory / part.format(leader=state.replicas[0])
    backup = shutil.copytree(replaced, tmp_path / "backup")
    up()
    ok("snapshot", "restore", "s", *CLUSTER)
    ok("down", *CLUSTER)
    assert verify()[0] == 0
    shutil.rmtree(replaced)
    backup.rename(replaced)
    assert any("before a snapshot was restored" in row["what"] for row in verify()[1]["damage"])
    up()
    ok("elect-leaders", *CLUSTER)
    assert consume() == ["first", "second"]
    assert verify()[0] == 0


@pytest.mark.parametrize("part", ["coordinator", "broker-1"])
def test_a_directory_of_another_cluster_is_refused(
    directory: Path, tmp_path: Path, part: str
) -> None:
    (directory / part).rename(tmp_path / "own")
    other = ("-c", "other", "--dir", str(tmp_path / "other"))
    ok("up", "-d", "--any-port", "--brokers", "1", "--topic", "t:1:1", *other)
    ok("produce", "t", "other", "-c", "other")
    ok("down", "-c", "other")
    shutil.copytree(tmp_path / "other" / part, directory / part)
    ok("purge", "-c", "other", "--confirm", "other")
    for mode in ("--dry-run", "--detach"):
        refused = kcluster("up", mode, "--any-port", *CLUSTER)
        assert refused.returncode != 0
        assert "belongs to another cluster" in " ".join(refused.stderr.split())
    if part != "coordinator":
        # The hint says that the broker may also start empty.
        shutil.rmtree(directory / part)
        up()
        assert consume() == ["first", "second"]


@pytest.fixture
def started_copy(directory: Path, tmp_path: Path) -> Iterator[Path]:
    """The directory of a stopped copy of the cluster, which has run once."""
    copy = shutil.copytree(directory, tmp_path / "copy")
    try:
        ok("up", "-d", "--any-port", *COPY, "--dir", str(copy))
        ok("down", *COPY)
        yield copy
    finally:
        kcluster("down", "--force", *COPY)
        ok("purge", *COPY, "--confirm", COPY[1])


def test_a_copy_that_a_release_without_manifests_has_started_keeps_its_records(
    directory: Path, started_copy: Path
) -> None:
    for manifest in directory.glob("broker-*/*/partition.manifest"):
        shutil.copy(manifest, started_copy / manifest.relative_to(directory))
    ok("up", "-d", "--any-port", *COPY)
    ok("wait", "isr", *COPY)
    assert ok("consume", "t", *COPY, *COMMITTED).split() == ["first", "second"]
    assert "another cluster" not in ok("status", *COPY)
    ok("verify", *COPY)


def test_the_metadata_of_a_copy_that_has_run_is_refused_although_it_has_the_topic_ids(
    directory: Path, started_copy: Path
) -> None:
    shutil.rmtree(directory / "coordinator")
    shutil.copytree(started_copy / "coordinator", directory / "coordinator")
    refused = kcluster("up", "--detach", "--any-port", *CLUSTER)
    assert "belongs to another cluster" in " ".join(refused.stderr.split())


def test_a_cluster_starts_with_an_earlier_cluster_json(directory: Path, tmp_path: Path) -> None:
    up()
    ok("down", *CLUSTER)
    shutil.copy(tmp_path / "cluster.json", directory)
    up()
    assert consume() == ["first", "second"]


def test_a_missing_transaction_index_is_named_before_and_after_its_repair(directory: Path) -> None:
    for path in directory.glob("broker-*/t-0/*index"):
        path.unlink()
    exit_code, report = verify()
    assert exit_code == EXIT_CHECK_FAILED
    assert [Path(damage["file"]).suffix for damage in report["damage"]] == [".txnindex"] * 3
    up()
    assert consume() == ["first", "second"]
    assert ".txnindex was rebuilt: it was missing" in ok("status", "-o", "json", *CLUSTER)


@pytest.mark.expects_traceback("CorruptLogError: .*committed")
def test_a_coordinator_does_not_restart_with_older_metadata(
    directory: Path, tmp_path: Path
) -> None:
    up()
    ok("stop-broker", "coordinator", *CLUSTER)
    (directory / "coordinator").rename(tmp_path / "latest")
    shutil.copytree(tmp_path / "coordinator", directory / "coordinator")
    refused = kcluster("start-broker", "coordinator", *CLUSTER)
    assert refused.returncode != 0
    assert "committed records of the metadata log are missing" in " ".join(refused.stderr.split())
    ok("down", *CLUSTER)
    assert verify()[0] == EXIT_CHECK_FAILED
    shutil.rmtree(directory / "coordinator")
    (tmp_path / "latest").rename(directory / "coordinator")
    up()
    assert consume() == ["first", "second"]


@pytest.mark.parametrize("min_isr", [1, 2])
def test_the_earlier_history_wins_against_an_old_copy_that_has_led_and_status_names_the_loss(
    live_home: Path, tmp_path: Path, min_isr: int
) -> None:
    setting = f"min.insync.replicas={min_isr}"
    ok("up", "-d", *CLUSTER, "--any-port", "--topic", "t:1:3", "-X", setting)
    try:
        directory = cluster_directory(CLUSTER[1])
        [state] = read_metadata(directory / "coordinator").topics["t"].partitions.values()
        old, complete, behind = map(str, state.replicas)
        produce("first")
        # A copy of a broker that has not stopped has no marker that would show its age.
        ok("pause-broker", old, *CLUSTER)
        backup = shutil.copytree(directory / f"broker-{old}", tmp_path / "backup")
        ok("resume-broker", old, *CLUSTER)
        ok("wait", "isr", *CLUSTER)
        ok("stop-broker", behind, *CLUSTER)
        produce("kept")
        # The complete replica knows that "kept" is committed when it is told of a later record.
        produce("later")
        ok("stop-broker", complete, *CLUSTER)
        ok("stop-broker", old, *CLUSTER)
        shutil.rmtree(directory / f"broker-{old}")
        shutil.copytree(backup, directory / f"broker-{old}")
        ok("start-broker", old, behind, *CLUSTER)
        produce("lost")
        ok("start-broker", complete, *CLUSTER)
        ok("wait", "isr", *CLUSTER)
        assert consume() == ["first", "kept", "later"]
        status = " ".join(ok("status", *CLUSTER).split())
        assert f"broker {complete}: t-0: kept the committed records from offset 1 to" in status
        assert f"broker {old}: t-0: lost the committed records from offset 1 to 1," in status
    finally:
        kcluster("down", "--force", *CLUSTER)
        ok("purge", *CLUSTER, "--confirm", CLUSTER[1])


@pytest.mark.parametrize("flush_messages", [1, 1000])
def test_each_leader_leads_again_when_all_replicas_are_equal_after_a_power_failure(
    live_home: Path, flush_messages: int
) -> None:
    def leaders() -> list[int]:
        described = json.loads(ok("topic", "describe", "t", *CLUSTER, "-o", "json"))
        return [partition["leader"] for partition in described["partitions"]]

    settings = "auto.leader.rebalance.enable=false", f"log.flush.interval.messages={flush_messages}"
    ok("up", "-d", *CLUSTER, "--any-port", "--topic", "t:3:3", "-X", settings[0], "-X", settings[1])
    try:
        before = leaders()
        ok("kill-broker", "--all", "--coordinator", "--power-loss", *CLUSTER)
        ok("start-broker", "--all", *CLUSTER)
        ok("wait", "isr", *CLUSTER)
        assert leaders() == before
    finally:
        kcluster("down", "--force", *CLUSTER)
        ok("purge", *CLUSTER, "--confirm", CLUSTER[1])
