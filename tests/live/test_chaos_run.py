"""`kcluster chaos run`: a scenario breaks a cluster, while a load and a program use it."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path

import pytest

from tests.commands import kcluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

PROGRAM = """
import os, time
from kcluster.client import Producer
with Producer(os.environ["KAFKA_BOOTSTRAP_SERVERS"]) as producer:
    for number in range(20):
        producer.send("theirs", str(number))
        time.sleep(0.05)
raise SystemExit(3)
"""
STEPS = """
[load]
rate = 500

[[steps]]
at = "0.2s"
run = ["kill-broker {leader} --restart-after 200ms", "fault link {random}-all --delay 5ms"]
"""


def test_a_program_runs_while_a_scenario_breaks_its_cluster(
    tmp_path: Path, live_home: object
) -> None:
    scenario = tmp_path / "mine.toml"
    scenario.write_text(STEPS)
    program = shlex.join([sys.executable, "-c", PROGRAM])
    done = kcluster("chaos", "run", str(scenario), "-o", "json", "--", "sh", "-c", program)
    assert done.returncode == 3, done.stderr
    report = json.loads(done.stdout)
    assert (report["verdict"], report["lost"], report["load"]["topic"]) == (
        "ok", 0, "kcluster-chaos",
    )  # fmt: skip
    assert report["acknowledged"] > 100
    [note] = [note for note in report["notes"] if "theirs" in note]
    assert "all replicas are equal" in note
    assert report["program_exit_code"] == 3
