"""Commands delete a cluster only if the user means that one. No process is started."""

from __future__ import annotations

import io
from collections.abc import Callable
from pathlib import Path
from unittest.mock import ANY, MagicMock, Mock

import pytest

from kcluster.cli import main
from kcluster.cli.commands import reset, up
from kcluster.cli.framework import supervisor_prestart
from kcluster.cluster import Cluster
from kcluster.cluster.project.start_options import ClusterOrigin
from kcluster.core.metadata.image import ClusterImage
from kcluster.supervisor_client.cluster_file import read_cluster
from kcluster.supervisor_client.directories import cluster_directory
from tests.support.cli.prompts import answer
from tests.support.processes.stopped_clusters import (
    has_records,
    killed_cluster,
    own_directories,
    stopped_cluster,
)

__all__ = ["own_directories"]

REFUSAL = "has another project's data"

Run = Callable[..., str]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs a command line in a directory below `tmp_path`, and returns its standard error."""

    def run(line: str, directory: str = ".") -> str:
        (tmp_path / directory).mkdir(parents=True, exist_ok=True)
        monkeypatch.chdir(tmp_path / directory)
        main.run(line.split())
        return capsys.readouterr().err

    monkeypatch.setattr("sys.stdin", io.StringIO())
    return run


@pytest.fixture(autouse=True)
def start(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Takes the place of the part of `up` that starts a cluster."""
    start = Mock()
    start.return_value.run.return_value = 0
    monkeypatch.setattr(supervisor_prestart, "launch_supervisor", lambda: None)
    monkeypatch.setattr(supervisor_prestart, "take_supervisor", lambda: None)
    monkeypatch.setattr(up, "_UpCommand", start)
    return start


@pytest.fixture(autouse=True)
def attached_cluster(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    """Takes the place of the running cluster in `reset`."""
    cluster = MagicMock()
    cluster.__enter__.return_value = cluster
    cluster.clients.return_value = {}
    cluster.image.return_value = ClusterImage()
    monkeypatch.setattr(Cluster, "attach", lambda name: cluster)
    monkeypatch.setattr(
        reset, "running_cluster", lambda name: read_cluster(cluster_directory(name))
    )
    return cluster


def write_file(file: Path, text: str = "") -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def fill_from(directory: Path, file: Path, working_directory: Path) -> None:
    """Record that `up` has applied a project's file to the cluster in `directory`."""
    ClusterOrigin(applied_files={str(write_file(file)): str(working_directory)}).save(directory)


@pytest.fixture
def shop_cluster(tmp_path: Path) -> Path:
    """The directory of the default cluster, which the project `shop` has filled."""
    directory = stopped_cluster()
    fill_from(directory, tmp_path / "shop" / "kcluster.toml", tmp_path / "shop")
    return directory


# --- confirmations --------------------------------------------------------------------------


def test_purge_needs_a_yes_or_the_name_of_its_cluster(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    dev = stopped_cluster("dev")
    other = stopped_cluster("other")
    assert "has to be confirmed" in run("purge")
    assert "is not the name of the cluster" in run("purge --confirm other")
    answer(monkeypatch, "n\n")
    assert "nothing was deleted" in run("purge")
    assert has_records(dev)
    run("purge --confirm dev --if-exists")
    assert (dev.exists(), has_records(other)) == (False, True)


def test_the_reset_of_a_lasting_cluster_has_to_be_confirmed(
    run: Run, attached_cluster: MagicMock
) -> None:
    stopped_cluster()
    assert "has to be confirmed" in run("reset")
    attached_cluster._reset.assert_not_called()
    run("reset --confirm dev")
    attached_cluster._reset.assert_called_once()


@pytest.mark.parametrize(
    ("text", "is_applied"), [('cluster = "shop"', True), ('cluster = "other"', False), ("", False)]
)
def test_a_reset_applies_a_new_file_only_if_it_is_meant_for_the_cluster(
    run: Run, tmp_path: Path, attached_cluster: MagicMock, text: str, is_applied: bool
) -> None:
    stopped_cluster("shop")
    file = write_file(tmp_path / "kcluster.toml", text)
    run("reset -c shop --confirm shop")
    attached_cluster._reset.assert_called_once_with(ANY, file if is_applied else None)


def test_an_ephemeral_cluster_is_not_reset_if_another_name_is_confirmed(
    run: Run, attached_cluster: MagicMock
) -> None:
    killed_cluster(is_ephemeral=True)
    assert "is not the name of the cluster" in run("reset --confirm other")
    attached_cluster._reset.assert_not_called()


def test_forget_missing_keeps_the_names_of_clusters_whose_data_is_there(
    run: Run, tmp_path: Path
) -> None:
    directory = stopped_cluster("dev", tmp_path / "data")
    run("forget --missing")
    assert cluster_directory("dev") == directory


# --- the clusters of other projects ---------------------------------------------------------


@pytest.mark.parametrize(
    "line", ["up --fresh", "purge", "reset", "snapshot restore one", "snapshot rm one"]
)
def test_no_command_deletes_the_cluster_of_another_project(
    run: Run, shop_cluster: Path, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    answer(monkeypatch, "y\n")
    assert REFUSAL in run(line, "billing")
    assert has_records(shop_cluster)


@pytest.mark.parametrize("text", ["", 'cluster = "billing"'])
def test_a_variable_does_not_let_a_project_delete_the_cluster_of_another_one(
    run: Run, shop_cluster: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    write_file(tmp_path / "billing" / "kcluster.toml", text)
    monkeypatch.setenv("KCLUSTER_CLUSTER", "dev")
    assert REFUSAL in run("up --fresh", "billing")


def test_a_scenario_file_does_not_run_on_the_cluster_of_another_project(
    run: Run, shop_cluster: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_file(tmp_path / "billing" / "mine.toml")
    monkeypatch.setenv("KCLUSTER_CLUSTER", "dev")
    assert "the scenario gets a new cluster" in run("chaos run mine.toml", "billing")
    assert REFUSAL not in run("chaos run mine.toml -c dev", "billing")


def test_the_option_file_decides_which_project_a_start_belongs_to(
    run: Run, shop_cluster: Path, tmp_path: Path
) -> None:
    write_file(tmp_path / "billing" / "kcluster.toml")
    assert REFUSAL in run("up --fresh --file ../billing/kcluster.toml", "shop")
    assert REFUSAL not in run("up --fresh --file ../shop/kcluster.toml", "billing")


def test_a_repository_below_a_project_is_another_project(
    run: Run, shop_cluster: Path, tmp_path: Path
) -> None:
    (tmp_path / "shop" / "vendor" / ".git").mkdir(parents=True)
    assert REFUSAL in run("up --fresh", "shop/vendor/source")
    assert REFUSAL not in run("up --fresh", "shop/tests")


def test_a_cluster_that_an_earlier_release_has_filled_is_guarded(run: Run, tmp_path: Path) -> None:
    """That release has not stored the directory in which it applied the file."""
    file = write_file(tmp_path / "shop" / "kcluster.toml")
    ClusterOrigin(file=str(file)).save(stopped_cluster())
    assert REFUSAL in run("up --fresh", "billing")


def test_the_cluster_of_another_project_is_deleted_if_its_name_is_given(
    run: Run, shop_cluster: Path, tmp_path: Path, start: Mock
) -> None:
    run("up --fresh -c dev", "billing")
    write_file(tmp_path / "billing" / "kcluster.toml", 'cluster = "dev"')
    run("up --fresh", "billing")
    assert start.call_count == 2


def test_below_a_project_a_command_deletes_the_cluster_of_that_project(
    run: Run, tmp_path: Path
) -> None:
    dev = stopped_cluster("dev")
    shop = stopped_cluster("shop")
    write_file(tmp_path / "kcluster.toml", 'cluster = "shop"')
    run("purge --confirm shop", "src")
    assert (has_records(dev), shop.exists()) == (True, False)
