"""`kcluster up --attached`, as the tests of other languages use it."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from kcluster.cli.stdin_commands import LINE_BYTES_MAX
from tests.support.commands import kcluster, program
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

UP = ["up", "--ephemeral", "--attached"]
WAIT_S = 60


@pytest.fixture(autouse=True)
def _in_project(tmp_path: Path, live_home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kcluster("version")  # The server of the commands starts in the directory of the repository.
    monkeypatch.chdir(tmp_path)
    # The name, the directory and the port are meant for another cluster of the project.
    file_text = 'cluster = "shop"\n[up]\nbrokers = 2\nport = 1\ndir = "data"\ndetach = true\n'
    Path("kcluster.toml").write_text(f"{file_text}[topics.orders]\n")


class Attached:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.ready = json.loads(process.stdout.readline())

    def send(self, line: str) -> dict[str, Any]:
        print(line, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def run(self, command: str) -> dict[str, Any]:
        return self.send(json.dumps(command.split()))


@contextmanager
def attached(*, forks: bool = True) -> Iterator[Attached]:
    command = program() if forks else [sys.executable, "-m", "kcluster.cli.main"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*command, *UP], text=True, **pipes) as process:
        session = Attached(process)
        yield session
    wait_until(
        lambda: not Path(session.ready["directory"]).exists(), "the directory is deleted", WAIT_S
    )


@pytest.mark.extended
def test_commands_are_answered_and_leave_nothing_to_the_next_one() -> None:
    with attached() as session:
        ready = session.ready
        assert ready["name"] != "shop"
        assert ready["environment"]["KAFKA_BOOTSTRAP_SERVERS"] == ready["bootstrap"]
        assert session.run("produce orders ä -q") == {"exit_code": 0, "stdout": "", "stderr": ""}
        assert session.run("consume orders --from start -e")["stdout"] == "ä\n"
        assert session.run("produce orders")["exit_code"] == 0  # It reads none of our lines.
        assert session.run("topic describe typo")["exit_code"] == 4
        assert session.run("kill-broker 1")["exit_code"] == 0
        assert "is reset" in session.run("reset")["stderr"]
        assert session.run("consume orders --from start -e")["stdout"] == ""
        assert session.run("kill-broker 2")["exit_code"] == 0
        *report, logs = session.run("events --report")["stdout"].splitlines()
        kills = [line.split()[3:5] for line in report if "SIGKILL sent" in line]
        assert (report[0], kills) == ("broker 2 was killed", [["broker", "2"]])
    assert session.process.returncode == 0
    copies = Path(logs.rpartition(": ")[2])
    assert (copies / "broker-2.log").exists()
    shutil.rmtree(copies)


@pytest.mark.extended
def test_a_wrong_line_gets_an_error_and_the_next_one_works() -> None:
    too_long = json.dumps(["version", "x" * 3 * LINE_BYTES_MAX])
    with attached() as session:
        for line in ("status", '{"a": 1}', "[1]", "[]", too_long, json.dumps(UP)):
            response = session.send(line)
            assert (response["exit_code"], bool(response["stderr"])) == (2, True), line[:20]
        assert session.run("version")["exit_code"] == 0


@pytest.mark.extended
@pytest.mark.parametrize("end", ["input", "terminate", "kill"])
def test_the_cluster_ends_while_a_command_waits(end: str) -> None:
    with attached(forks=False) as session:
        waiting = ["wait", "records", "orders", "1", "--timeout", "1h"]
        print(json.dumps(waiting), file=session.process.stdin, flush=True)
        if end != "input":
            getattr(session.process, end)()


@pytest.mark.extended
def test_a_report_follows_a_command_that_the_end_of_the_input_has_interrupted() -> None:
    with attached() as session:
        lines = '["consume", "orders"]\n["status"]\n'
        responses = session.process.communicate(lines)[0].splitlines()
    assert [json.loads(response)["exit_code"] for response in responses] == [130, 0]


def test_a_cluster_that_lacks_a_part_of_the_file_is_not_announced() -> None:
    Path("kcluster.toml").write_text("[up]\nbrokers = 1\n[topics.orders]\nreplicas = 9")
    result = subprocess.run(
        [*program(), *UP], input="", capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stdout, "line 4" in result.stderr) == (1, "", True)


def test_below_run_it_joins_that_cluster_and_leaves_it_running() -> None:
    script = '"$@" </dev/null && "$@" </dev/null'
    result = kcluster(
        "run", "-n", "1", "--name", "joined", "--", "sh", "-c", script, "sh", *program(), *UP
    )
    assert result.returncode == 0, result.stderr
    assert [json.loads(line)["name"] for line in result.stdout.splitlines()] == ["joined"] * 2
