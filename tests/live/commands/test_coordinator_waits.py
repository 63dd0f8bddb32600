"""A command that waits for the coordinator says so, and its error has the step that helps."""

from __future__ import annotations

import shlex
import subprocess

import pytest

from kcluster import Cluster
from tests.support.commands import COMMAND_S, kcluster, program

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def test_a_command_names_the_paused_coordinator_and_keeps_waiting(live_home: object) -> None:
    with Cluster(1) as cluster:
        cluster.topic("orders")
        cluster.pause(controller=True)
        # An error without a wait keeps its own hint.
        assert "topic ls" in kcluster("topic", "describe", "x", "-c", cluster.name).stderr
        command = [*program(), "topic", "create", "orders", "-c", cluster.name]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            assert process.stderr is not None
            note = process.stderr.readline()
            cluster.resume(controller=True)
            _, error = process.communicate(timeout=COMMAND_S)
    assert note.endswith("CreateTopics; the coordinator is paused\n")
    assert "topic describe orders" in error, "the coordinator is back, and has refused the topic"


@pytest.mark.extended
def test_the_hint_after_a_timeout_brings_the_coordinator_back(live_home: object) -> None:
    with Cluster(1) as cluster:
        cluster.kill(controller=True)
        failed = kcluster("topic", "create", "orders", "-c", cluster.name)
        *_, why, hint = failed.stderr.splitlines()
        assert failed.returncode == 1
        assert why.endswith("; the coordinator was killed")
        words = shlex.split(hint)
        assert kcluster(*words[words.index("start-broker") :]).returncode == 0
        assert kcluster("topic", "create", "orders", "-c", cluster.name).returncode == 0
