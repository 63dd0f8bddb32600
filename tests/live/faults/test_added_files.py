"""The sweep of files adds backups and hidden files beside all entries of a cluster at once."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics.entry_names import Entry
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.entries import foreign_entries, own_entries
from tests.support.commands import kcluster
from tests.support.file_sweep.additions import add_entries, lasting_entries, read_contents
from tests.support.file_sweep.cases import Case
from tests.support.file_sweep.filling import fill
from tests.support.file_sweep.judging import assert_all_passed, sweep
from tests.support.file_sweep.real import RealCluster, read_files

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]

NAME = "added-files"


def run(*words: str) -> str:
    """Run a command on the cluster, and return all that it prints."""
    result = kcluster(*words, "-c", NAME)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def records() -> list[str]:
    return run("consume", "orders", "--from", "start", "--exit", "-q").split()


@pytest.fixture
def up(live_home: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[list[str]]:
    """The command line that starts the cluster, in the default directory or with --dir."""
    place = ["--dir", str(tmp_path / "data")] if request.param == "--dir" else []
    yield ["up", "-d", "-n", "1", "--any-port", "--auth", "scram", "--topic", "orders:1", *place]
    kcluster("down", "--force", "-c", NAME)


@pytest.mark.parametrize(
    "up", [pytest.param("--dir", marks=pytest.mark.extended), "default"], indirect=True
)
def test_commands_neither_use_nor_delete_what_users_add(up: list[str]) -> None:
    run(*up)
    run("produce", "orders", "saved")
    run("snapshot", "save", "one")
    run("produce", "orders", "later")
    run("down")
    directory = cluster_directory(NAME)
    lasting = lasting_entries(directory, add_entries(directory))
    contents = read_contents(lasting)

    run(*up)
    assert records() == ["saved", "later"]
    report = json.loads(run("verify", "-o", "json"))
    assert (report["damage"], report["notes"]) == ([], [])
    run("snapshot", "save", "two")
    run("produce", "orders", "lost")
    snapshots = json.loads(run("snapshot", "ls", "-o", "json"))["snapshots"]
    assert [snapshot["name"] for snapshot in snapshots] == ["one", "two"]
    assert "is in the way" in kcluster("snapshot", "save", "one.bak", "-c", NAME).stderr
    assert "is a copy" in kcluster("snapshot", "restore", "one.bak", "-c", NAME).stderr
    run("snapshot", "restore", "two")
    assert records() == ["saved", "later"]
    run("snapshot", "rm", "two")
    run("down")

    assert f"emptied cluster {NAME} in {directory}" in run(*up, "--fresh")
    assert records() == []
    run("snapshot", "restore", "one")
    assert records() == ["saved"]

    assert f"{directory} stays" in run("purge", "--confirm", NAME)
    assert read_contents([directory]) == contents
    assert "emptied" not in run(*up, "--fresh")
    assert records() == []
    run("purge", "--confirm", NAME)
    assert read_contents([directory]) == contents
    shutil.rmtree(directory)


@pytest.mark.parametrize("up", ["default"], indirect=True)
def test_a_fresh_start_is_refused_before_it_deletes_anything(up: list[str], tmp_path: Path) -> None:
    run(*up)
    run("produce", "orders", "kept")
    run("down")
    (cluster_directory(NAME) / "security" / "broker.pem").write_text("no certificate")
    schema = {"type": "record", "name": "A", "fields": [{"name": "a", "type": "strng"}]}
    (tmp_path / "a-value.avsc").write_text(json.dumps(schema))
    causes = {
        "--tls": "broker.pem",
        "--topic=wide:99999": "at most 10000",
        f"--schemas={tmp_path}": "strng",
    }
    for option, cause in causes.items():
        assert cause in kcluster(*up, "--fresh", option, "-c", NAME).stderr
    run(*up)
    assert records() == ["kept"]
    run("down")
    logs = cluster_directory(NAME) / "logs"
    logs.symlink_to(shutil.move(logs, tmp_path))
    assert f"the files in {tmp_path / 'logs'} stay" in run("purge", "--confirm", NAME)


@pytest.mark.extended
def test_clients_get_what_they_got_before_whatever_users_add(
    live_home: Path, tmp_path: Path
) -> None:
    cluster = RealCluster(tmp_path)
    try:
        filled = fill(cluster, "kill")
        # A file that kcluster does not know as its own would be missing in snapshots.
        assert not foreign_entries(tmp_path, Entry.IN_CLUSTER)
        for server in own_entries(tmp_path, Entry.SERVER):
            assert not foreign_entries(server, Entry.IN_SERVER)
            for partition in own_entries(server, Entry.ANY_PARTITION):
                assert not foreign_entries(partition, Entry.PARTITION_FILE)
        add_entries(tmp_path)
        verdicts = sweep(cluster, [Case(filled, "add entries to", "./", read_files(tmp_path))])
    finally:
        cluster.stop("kill")
    assert_all_passed(verdicts, replicas=3)
    assert_all_passed(verdicts, replicas=1)
