"""No command ends in a traceback because of its output's encoding or its working directory."""

from __future__ import annotations

import json
import os
import shlex
import subprocess

import pytest

from kcluster.cli.framework.parameters import commands_in
from kcluster.cli.framework.traits import traits_of
from tests.support.cli.parsing import ROOT
from tests.support.live.clusters import LiveCluster
from tests.support.live.terminals import COMMAND

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(600)]

ENDLESS = {"metrics"}
READING = [name for name, command in commands_in(ROOT) if traits_of(command).only_reads]
ODD = os.fsdecode(b"caf\xe9")

SURROUNDINGS = {
    "ASCII": "export PYTHONIOENCODING=ascii",
    "deleted directory": "mkdir gone && cd gone && rmdir ../gone",
    "odd bytes": f"mkdir -p {ODD} && cd {ODD}",
}


def run_after(preparation, words, directory):
    script = f"{preparation}; exec {shlex.join([*COMMAND, *words])}"
    return subprocess.run(
        ["sh", "-c", script],
        cwd=directory,
        env=os.environ | {"KCLUSTER_CLUSTER": "live"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=False,
        timeout=60,
    )


@pytest.mark.parametrize("name", SURROUNDINGS)
def test_no_command_that_only_reads_ends_in_a_traceback(cluster: LiveCluster, tmp_path, name):
    for command in set(READING) - ENDLESS:
        result = run_after(SURROUNDINGS[name], command.split(), tmp_path)
        assert b"Traceback" not in result.stderr, (command, result.stderr)
        assert result.returncode == 0 or b"error: " in result.stderr, (command, result.stderr)


@pytest.mark.parametrize(
    "words", [["topic", "create", ODD], ["snapshot", "save", ODD], ["up", "-c", "x", "--dir", ODD]]
)
def test_a_name_that_is_not_utf8_is_refused(cluster: LiveCluster, tmp_path, words):
    result = run_after("true", words, tmp_path)
    assert result.returncode and b"not valid UTF-8" in result.stderr


def test_json_is_utf8_whatever_the_encoding_of_the_output(cluster: LiveCluster, tmp_path):
    (tmp_path / "café").mkdir()
    words = ["config", "path", "-o", "json"]
    result = run_after("cd café; export PYTHONIOENCODING=ascii", words, tmp_path)
    assert "café" in str(json.loads(result.stdout))
