"""What a start keeps of an existing cluster, and how it guards data. No process is started."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cluster import starting
from kcluster.cluster.local_connection import LocalConnection
from kcluster.cluster.project.file import Project
from kcluster.cluster.project.plan import ProjectPlan
from kcluster.cluster.project.start_options import ClusterOrigin
from kcluster.cluster.spec import ClusterSpec
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.deletion import Caller
from kcluster.supervisor_client.sasl_mechanisms import parse_mechanisms
from kcluster.wire.security import Security
from tests.support.processes.stopped_clusters import (
    own_directories,
    running_cluster,
    stopped_cluster,
)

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


def test_up_without_configs_keeps_those_of_the_last_start(project_file: Path) -> None:
    stopped_cluster(configs={"min.insync.replicas": "2", **FOREVER})
    stored = {"min.insync.replicas": "2", **FOREVER}
    assert configs_at_start(reader="up") == stored
    project_file.write_text("[topics.orders]")
    assert configs_at_start(reader="up", file=project_file) == stored


def test_python_keeps_the_retention_of_a_directory_that_no_name_leads_to(tmp_path: Path) -> None:
    directory = stopped_cluster("other", tmp_path / "data", FOREVER)
    assert configs_at_start(directory=directory) == FOREVER


def test_only_a_config_that_the_user_has_typed_lowers_the_retention() -> None:
    stopped_cluster(configs=FOREVER)
    shorter = {"log.retention.minutes": "1"}
    assert configs_at_start(config=shorter) == shorter
    assert configs_at_start(config=shorter, typed_configs=[]) == FOREVER
    assert configs_at_start(config=shorter, typed_configs=[], fresh=Caller.USER_CODE) == shorter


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


def test_a_cluster_without_data_takes_the_retention_of_the_file(project_file: Path) -> None:
    project_file.write_text("[brokers.config]\nlog.retention.ms = 1000")
    assert configs_at_start(file=project_file) == {"log.retention.ms": "1000"}


def test_a_retention_of_the_file_that_is_left_out_is_reported(project_file: Path) -> None:
    project_file.write_text("[brokers.config]\nlog.retention.ms = 1000")
    stored = {"log.retention.ms": "-1", "num.partitions": "2"}
    stopped_cluster(configs=stored)
    spec = spec_of(reader="up", file=project_file)
    assert spec.config == stored
    assert spec.content and spec.content.conflict
    assert "1000 could delete records" in spec.content.conflict.why


@pytest.mark.parametrize(("end_offset", "is_lowered"), [(0, True), (1, False)])
def test_a_file_lowers_the_retention_of_a_topic_only_while_that_is_empty(
    project_file: Path, end_offset: int, is_lowered: bool
) -> None:
    project_file.write_text("[topics.orders.config]\nretention.ms = 1000")
    topic_id = bytes(range(16))
    image = ClusterImage()
    image.replay(r.TopicCreated("orders", topic_id))
    image.replay(
        r.PartitionChanged(
            topic_id=topic_id,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    admin = Mock()
    admin.offsets.return_value = {TopicPartition("orders", 0): SimpleNamespace(offset=end_offset)}
    admin.configs.return_value = [SimpleNamespace(name="retention.ms", value="-1")]
    connection = Mock(admin=admin, image=lambda: image)
    plan = ProjectPlan([Project(project_file)], ClusterFile("dev"), {}, print, connection)
    plan.apply_changes(print)
    assert admin.alter_configs.called == is_lowered


def test_a_fresh_start_deletes_nothing_if_the_file_does_not_fit(project_file: Path) -> None:
    stopped_cluster()
    project_file.write_text("[topics.orders]\nreplicas = 2")
    supervisor = Mock()
    with pytest.raises(UsageError, match="cannot have 2 replicas"):
        starting.start(
            spec_of(brokers=1, file=project_file, fresh=Caller.USER_CODE), supervisor, print
        )
    supervisor.write.assert_not_called()


@pytest.mark.parametrize(
    ("last_lines", "error"),
    [
        ([], "exited before the cluster was up"),
        (
            [b'{"type": "Refused", "exit_code": 2, "what": "in use", "why": "", "hint": ""}'],
            "in use",
        ),
    ],
    ids=["exit", "refusal"],
)
def test_a_start_fails_if_the_supervisor_gives_up_after_some_progress(
    last_lines: list[bytes], error: str
) -> None:
    lines = [b'{"type": "Progress", "event": "starting"}', *last_lines]
    with pytest.raises(UsageError, match=error):
        starting.start(spec_of(), Mock(read_lines=lambda: lines), print)


def test_a_start_records_which_project_has_filled_the_cluster(
    project_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The commands of other projects then refuse to delete it."""
    directory = stopped_cluster()
    project_file.write_text("[topics.orders]")
    connection = MagicMock(directory=directory, image=ClusterImage)
    connection.__enter__.return_value = connection
    connection.read_cluster_file.return_value = ClusterFile("dev")
    monkeypatch.setattr(LocalConnection, "for_cluster", lambda name: connection)
    supervisor = Mock(read_lines=lambda: [b'{"type": "Progress", "event": "up"}'])
    starting.start(spec_of(file=project_file), supervisor, print)
    assert list(ClusterOrigin.load(directory).files_with_data) == [str(project_file)]


def test_users_and_acls_in_the_file_keep_other_clients_out(project_file: Path) -> None:
    project_file.write_text(
        '[users.alice]\n[[acls]]\nuser = "alice"\noperations = ["read"]\ntopic = "orders"'
    )
    request = spec_of(file=project_file).up_request()
    assert (request["mechanisms"], request["has_acls"]) == (parse_mechanisms("scram"), True)


def test_a_fresh_start_does_not_rely_on_the_authentication_of_the_cluster_that_it_deletes(
    project_file: Path,
) -> None:
    workdir = running_cluster()
    workdir.cluster.security = Security(mechanisms=parse_mechanisms("plain"))
    workdir.release()
    project_file.write_text("[users.alice]")
    assert spec_of(file=project_file).up_request()["mechanisms"] is None
    request = spec_of(file=project_file, fresh=Caller.USER_CODE).up_request()
    assert request["mechanisms"] == parse_mechanisms("scram")


@pytest.mark.parametrize(
    ("brokers", "config", "min_isr"),
    [(1, {}, "1"), (3, {}, "2"), (3, {"min.insync.replicas": 3}, "3")],
)
def test_a_cluster_for_faults_keeps_each_record_on_two_replicas_by_default(
    brokers: int, config: dict[str, int], min_isr: str
) -> None:
    spec = spec_of(brokers=brokers, config=config).with_min_isr_and_defaults()
    assert spec.up_request()["options"] == {"min.insync.replicas": min_isr}


def test_a_fresh_start_fails_if_the_cluster_runs_and_keeps_its_records() -> None:
    running = {"name": "dev", "differences": ["--fresh would delete its data"], "hint": ""}
    with pytest.raises(UsageError, match="already running"):
        starting.check_same_options(running)
