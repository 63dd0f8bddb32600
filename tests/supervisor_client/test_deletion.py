"""Who gets the permit to delete which cluster."""

from __future__ import annotations

import json
import shutil
from typing import get_args

import pytest

from kcluster.errors import UsageError
from kcluster.supervisor_client.deletion import (
    Caller,
    CommandLine,
    Deletion,
    DeletionPermit,
    permit_deletion,
)
from tests.support.processes.stopped_clusters import (
    killed_cluster,
    own_directories,
    stopped_cluster,
)

__all__ = ["own_directories"]

ALL = set(get_args(Deletion))
UNCONFIRMED = ALL - {"reset", "purge"}

COMMAND = CommandLine(
    cluster="dev",
    is_typed=False,
    project_cluster=None,
    other_projects=[],
    confirm=None,
    ask=lambda question: False,
)
IN_OTHER_PROJECT = COMMAND._replace(other_projects=["/shop/kcluster.toml"])


def permitted(directory, requester):
    deletions = set()
    for deletion in ALL:
        try:
            assert permit_deletion(directory, deletion, requester).directory == directory
        except UsageError:
            continue
        deletions.add(deletion)
    return deletions


@pytest.mark.parametrize(
    ("requester", "of_lasting", "of_ephemeral"),
    [
        (Caller.UNASKED, set(), ALL),
        (Caller.USER_CODE, ALL, ALL),
        (Caller.ATTACHED_USER_CODE, ALL - {"reset"}, ALL - {"reset"}),
        (Caller.FRESH_START, ALL, ALL),
        (COMMAND, UNCONFIRMED, ALL - {"purge"}),
        (COMMAND._replace(ask=lambda question: True), ALL, ALL),
        (COMMAND._replace(confirm="other"), set(), set()),
        (IN_OTHER_PROJECT, set(), ALL - {"purge"}),
        (IN_OTHER_PROJECT._replace(ask=lambda question: True), set(), ALL),
        (IN_OTHER_PROJECT._replace(project_cluster="other"), set(), ALL - {"purge"}),
        (IN_OTHER_PROJECT._replace(project_cluster="dev"), UNCONFIRMED, ALL - {"purge"}),
        (IN_OTHER_PROJECT._replace(is_typed=True), UNCONFIRMED, ALL - {"purge"}),
        (IN_OTHER_PROJECT._replace(confirm="dev"), ALL, ALL),
    ],
)
def test_the_permit_depends_on_the_requester_and_the_cluster(requester, of_lasting, of_ephemeral):
    assert permitted(stopped_cluster(), requester) == of_lasting
    assert permitted(killed_cluster("other", is_ephemeral=True), requester) == of_ephemeral


def test_the_copy_of_an_ephemeral_cluster_counts_as_lasting(tmp_path):
    shutil.copytree(killed_cluster(is_ephemeral=True), tmp_path / "copy")
    assert not permitted(tmp_path / "copy", Caller.UNASKED)


def test_the_creator_of_a_cluster_gets_its_permit_only_before_the_creation(tmp_path):
    directory = tmp_path / "new"
    assert permitted(directory, Caller.UNASKED) == ALL
    stopped_cluster("dev", directory)
    assert not permitted(directory, Caller.UNASKED)
    (directory / "cluster.json").unlink()
    assert not permitted(directory, Caller.UNASKED)


def test_a_scenario_refuses_the_reset_of_its_cluster_unless_the_users_code_calls_it(monkeypatch):
    directory = killed_cluster(is_ephemeral=True)
    run = {"directory": str(directory), "scenario": "split"}
    monkeypatch.setenv("KCLUSTER_RUN", json.dumps(run))
    for requester in (Caller.UNASKED, COMMAND._replace(confirm="dev")):
        assert permitted(directory, requester) == ALL - {"reset"}
    assert permitted(directory, Caller.USER_CODE) == ALL
    assert permitted(killed_cluster("other", is_ephemeral=True), Caller.UNASKED) == ALL


def test_a_permit_cannot_be_made_without_the_decision():
    with pytest.raises(TypeError):
        DeletionPermit()
