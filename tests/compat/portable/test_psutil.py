"""A failure of psutil ends no command, whether it is one of those known on macOS, or every call."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kcluster.processes.user_programs import ProgramRunner
from kcluster.world import platform, process_table
from tests.compat.portable.macos import BREAKS_PSUTIL
from tests.support import commands
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(
        platform.IS_LINUX or sys.platform != "linux", reason="only the imitation breaks psutil"
    ),
]

KCLUSTER = [sys.executable, "-m", commands.COMMAND_LINE]

TRIAL_S = 240

PROGRAM = """
import os, sys
from kcluster.processes.user_programs import ProgramRunner

runner = ProgramRunner()
process = runner.start([sys.executable, "-c", "import signal; signal.pause()"], os.environ)
print(runner.rss_bytes() > 0, runner.terminate(process), process.returncode)
runner.close()
"""

SERVICE = """
import os
from kcluster import Consumer, Producer

address = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer(address)
consumer = Consumer(address, ["orders"], group_id="copy", auto_offset_reset="earliest")
while True:
    for record in consumer.poll(100):
        producer.wait(producer.send("copies", record.value))
"""


def run(words: list[str], *, breaks_all: bool, cwd: Path | None = None) -> str:
    """Return the output of a command that has to succeed."""
    environment = {**os.environ, BREAKS_PSUTIL: "1"} if breaks_all else None
    result = subprocess.run(
        words,
        env=environment,
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=TRIAL_S,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "Traceback" not in result.stderr
    return result.stdout


def test_doctor_says_that_the_memory_is_unknown(live_home: Path) -> None:
    lines = run([*KCLUSTER, "doctor"], breaks_all=False).splitlines()
    assert [line for line in lines if "memory" in line and "unknown" in line]


@pytest.mark.parametrize("breaks_all", [False, True])
def test_a_program_is_stopped_although_processes_cannot_be_inspected(breaks_all: bool) -> None:
    printed = run([sys.executable, "-c", PROGRAM], breaks_all=breaks_all)
    assert printed.split() == [str(not breaks_all), "None", "-15"]


def test_a_program_runs_as_long_as_a_child_whose_environment_is_hidden() -> None:
    with contextlib.closing(ProgramRunner()) as runner:
        process = runner.start(["sh", "-c", "sleep 60 &"], os.environ)
        process.wait()
        assert runner.is_running(process)
        runner.signal(process, signal.SIGTERM)
        wait_until(lambda: not runner.is_running(process), "the child has ended")


@pytest.mark.timeout(10)
def test_the_wait_for_a_pause_ends_when_the_process_has_exited() -> None:
    with subprocess.Popen([sys.executable, "-c", ""]) as child:
        process_table.await_suspended(child.pid)
        assert child.poll() == 0


def test_a_cluster_works_without_any_figure(live_home: Path) -> None:
    kcluster = shlex.join(KCLUSTER)
    script = f"{kcluster} snapshot save one >&2 && {kcluster} status --json"
    status = json.loads(run([*KCLUSTER, "run", "-n1", "--", "sh", "-c", script], breaks_all=True))
    assert [broker["rss"] for broker in status["brokers"]] == [0]


@pytest.mark.extended
@pytest.mark.timeout(TRIAL_S)
def test_test_app_works_without_any_figure(live_home: Path, tmp_path: Path) -> None:
    (tmp_path / "orders.jsonl").write_text("".join(f'{{"id": {n}}}\n' for n in range(40)))
    options = ["--trial", "no-commit", "--input", "orders=orders.jsonl", "--topic", "copies"]
    program = [sys.executable, "-c", SERVICE]
    run([*KCLUSTER, "test-app", *options, "--", *program], breaks_all=True, cwd=tmp_path)
