"""What a start keeps of an existing cluster. No process is started."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kcluster.cluster import starting
from kcluster.cluster.spec import ClusterSpec
from kcluster.errors import UsageError
from tests.support.processes.stopped_clusters import own_directories, stopped_cluster

__all__ = ["own_directories"]

FOREVER = {"log.retention.hours": "-1"}


def spec_of(**options: Any) -> ClusterSpec:
    return ClusterSpec(**{"name": "dev", "warn": print, "file": False} | options)


def configs_at_start(**options: Any) -> dict[str, str] | None:
    """Return the broker configs that the supervisor gets. None keeps those of the last start."""
    return spec_of(**options).up_request()["options"]


@pytest.fixture
def project_file(tmp_path: Path) -> Path:
    return tmp_path / "kcluster.toml"


def test_a_cluster_is_ephemeral_only_without_a_directory_or_on_request(tmp_path: Path) -> None:
    assert spec_of().up_request()["is_ephemeral"]
    assert not spec_of(ephemeral=False).up_request()["is_ephemeral"]
    request = spec_of(directory=tmp_path / "data").up_request()
    assert (request["is_ephemeral"], request["is_fresh"]) == (False, False)
    assert request["directory"] == str(tmp_path / "data")


def test_up_without_configs_keeps_those_of_the_last_start() -> None:
    stopped_cluster(configs={"num.partitions": "2", **FOREVER})
    assert configs_at_start(reader="up") is None


@pytest.mark.parametrize("reader", ["up", "python"])
def test_an_omitted_config_stays_if_its_default_could_delete_records(reader: str) -> None:
    stopped_cluster(configs={"num.partitions": "2", **FOREVER})
    other = {"message.max.bytes": "5000"}
    assert configs_at_start(reader=reader, config=other) == other | FOREVER


def test_python_keeps_the_retention_of_a_directory_that_no_name_leads_to(tmp_path: Path) -> None:
    directory = stopped_cluster("other", tmp_path / "data", FOREVER)
    assert configs_at_start(directory=directory) == FOREVER


def test_only_a_config_that_the_user_has_typed_lowers_the_retention() -> None:
    stopped_cluster(configs=FOREVER)
    shorter = {"log.retention.minutes": "1"}
    assert configs_at_start(config=shorter) == shorter
    assert configs_at_start(config=shorter, typed_configs=[]) == FOREVER
    assert configs_at_start(config=shorter, typed_configs=[], fresh=True) == shorter


def test_a_typed_config_does_not_let_another_one_delete_records() -> None:
    compacted = {"log.cleanup.policy": "compact"}
    stopped_cluster(configs=FOREVER | compacted)
    shorter = {"log.retention.minutes": "1"}
    assert configs_at_start(config=shorter) == shorter | compacted


@pytest.mark.parametrize("config", [None, {"num.partitions": "2"}])
def test_the_file_of_a_project_does_not_lower_the_retention(
    project_file: Path, config: dict[str, str] | None
) -> None:
    stopped_cluster(configs={"log.retention.ms": "-1"})
    project_file.write_text("[brokers.config]\nlog.retention.ms = 1000")
    configs = configs_at_start(reader="up", file=project_file, config=config)
    assert configs == {"log.retention.ms": "-1", **(config or {})}


def test_a_fresh_start_deletes_nothing_if_the_file_does_not_fit(project_file: Path) -> None:
    stopped_cluster()
    project_file.write_text("[topics.orders]\nreplicas = 2")
    supervisor = Mock()
    with pytest.raises(UsageError, match="cannot have 2 replicas"):
        starting.start(spec_of(brokers=1, file=project_file, fresh=True), supervisor, print)
    supervisor.write.assert_not_called()
