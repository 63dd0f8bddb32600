"""Which broker configs of earlier starts a start keeps. No process is started."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from kcluster.cluster.spec import ClusterSpec
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.deletion import Caller
from tests.support.processes.stopped_clusters import (
    own_directories,
    running_cluster,
    stopped_cluster,
)

__all__ = ["own_directories"]

MTLS = {"ssl.client.auth": "required"}
PARTITIONS = {"num.partitions": "3"}
FOREVER = {"log.retention.hours": "-1"}
UNTYPED_SOURCES = [{"typed_configs": []}, {"is_for_image": True}, {"reader": "python"}]


def start(config: dict[str, str] | None = None, **options: Any) -> ClusterSpec:
    """Store the configs of a start as the supervisor does."""
    defaults = {"name": "dev", "warn": print, "file": False, "reader": "up"}
    spec = ClusterSpec(config=config, **defaults | options)
    workdir = running_cluster()
    workdir.cluster.options = dict(spec.config or {})
    workdir.cluster.option_sources = spec.config_sources or {}
    workdir.release()
    return spec


@pytest.mark.parametrize("source", [{}, *UNTYPED_SOURCES])
def test_a_typed_config_stays_beside_new_ones(source: dict[str, Any]) -> None:
    start(MTLS)
    assert start(PARTITIONS, **source).config == MTLS | PARTITIONS


def test_a_typed_config_goes_when_the_user_changes_or_removes_it() -> None:
    start(MTLS | {"log.roll.hours": "2"})
    assert start({"KAFKA_LOG_ROLL_MS": "5000"}).config == MTLS | {"log.roll.ms": "5000"}
    for _ in range(2):
        assert start(unset=["log.roll.hours"]).config == MTLS
    assert start(PARTITIONS, fresh=Caller.USER_CODE).config == PARTITIONS


@pytest.mark.parametrize("source", UNTYPED_SOURCES)
def test_a_config_goes_when_its_source_drops_it_unless_it_keeps_records(
    source: dict[str, Any],
) -> None:
    start(PARTITIONS | FOREVER, **source)
    spec = start(**source)
    assert spec.config == FOREVER
    assert "could delete records" in spec.kept_config_warnings[0]


def test_only_a_start_that_reads_a_file_drops_its_configs(tmp_path: Path) -> None:
    file = tmp_path / "kcluster.toml"
    file.write_text("[brokers.config]\nnum.partitions = 3")
    start(MTLS, typed_configs=[], file=file)
    assert start().config == MTLS | PARTITIONS
    file.write_text("")
    assert start(file=file, reader="python").config == MTLS
    assert start(file=file).config == {}


def test_a_file_does_not_replace_a_typed_config(tmp_path: Path) -> None:
    file = tmp_path / "kcluster.toml"
    file.write_text("[brokers.config]\nmin.insync.replicas = 1")
    start({"min.insync.replicas": "2"}, file=file)
    spec = start(file=file)
    assert spec.config == {"min.insync.replicas": "2"}
    assert spec.kept_config_warnings[0].endswith("start with -X min.insync.replicas=1")
    assert start({"min.insync.replicas": "1"}, file=file).kept_config_warnings == []
    assert start(file=file).kept_config_warnings == []


def test_a_config_of_an_earlier_release_stays_until_a_source_gives_it() -> None:
    stopped_cluster(configs=MTLS | {"num.partitions": "2"})
    assert start(PARTITIONS, is_for_image=True).config == MTLS | PARTITIONS
    assert start(is_for_image=True).config == MTLS


def test_a_new_config_is_checked_together_with_the_kept_ones() -> None:
    limit = "group.consumer.max.session.timeout.ms"
    start({limit: "100000"})
    start({"group.consumer.session.timeout.ms": "90000"})
    with pytest.raises(InvalidInput, match="not accepted"):
        start(unset=[limit])


@pytest.mark.parametrize("name", ["ssl.client.aut", "ssl.client.auth=required"])
def test_only_the_name_of_a_config_can_be_unset(name: str) -> None:
    start(MTLS)
    with pytest.raises(InvalidInput, match="is not valid") as refusal:
        start(unset=[name])
    assert refusal.value.why.endswith("the cluster has ssl.client.auth")
    assert start(unset=["ssl.client.auth"]).config == {}


def test_a_start_cannot_both_set_and_unset_a_config() -> None:
    with pytest.raises(InvalidInput, match="cannot both name"):
        start(FOREVER, unset=["log.retention.ms"])
    assert start(FOREVER, unset=["log.retention.bytes"]).config == FOREVER


def test_a_program_that_repeats_a_typed_config_does_not_take_it_over() -> None:
    start(MTLS)
    start(MTLS, reader="python")
    assert start(reader="python").config == MTLS


def test_a_file_does_not_loosen_a_config_of_an_earlier_release(tmp_path: Path) -> None:
    workdir = running_cluster()
    workdir.cluster.options = dict(MTLS)
    workdir.release()
    file = tmp_path / "kcluster.toml"
    file.write_text('[brokers]\nconfig = {"ssl.client.auth" = "none"}')
    spec = start(file=file)
    assert spec.config == MTLS
    assert "stays" in spec.kept_config_warnings[0]


def test_a_moved_project_still_drops_its_configs(tmp_path: Path) -> None:
    old = tmp_path / "old.toml"
    old.write_text('[brokers]\nconfig = {"num.partitions" = 3}')
    assert start(file=old).config == PARTITIONS
    new = old.rename(tmp_path / "new.toml")
    new.write_text("")
    assert start(file=new).config == {}
