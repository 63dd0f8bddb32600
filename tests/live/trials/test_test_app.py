"""`kcluster test-app` with real programs on real clusters."""

from __future__ import annotations

import ast
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from kcluster.basics import interpreter
from kcluster.tools.learn.commands import BILLING
from kcluster.tools.trials.program_checks.causes import IGNORED_FAILURE, IGNORED_SQL_ERROR
from kcluster.tools.trials.runs.project_files import COPIED_BYTES
from tests.support.commands import kcluster
from tests.support.live import tried_programs
from tests.support.live.servers import PASSWORD, free_port
from tests.support.pages import ROOT
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(480)]

EXAMPLE = ROOT / "examples" / "shipping"
WAIT_S = 60
ORDERS = [f"order-{number}" for number in range(20)]


@pytest.fixture(autouse=True)
def project(tmp_path: Path, live_home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A working directory with the file `orders`, and a TMPDIR that has to end up empty."""
    kcluster("version")  # The server of the commands outlives the test, and so does its directory.
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text("\n".join(ORDERS))
    with tempfile.TemporaryDirectory() as temporary:
        monkeypatch.setenv("TMPDIR", temporary)
        yield
        wait_until(lambda: not any(Path(temporary).iterdir()), "no file is left", WAIT_S)


def verdict(code: int, options: str, *program: str) -> dict[str, Any]:
    """The JSON output of a command that has to end with this exit code."""
    words = ["test-app", "--brokers", "1", "-o", "json", *shlex.split(options), "--", *program]
    result = kcluster(*words, timeout_s=420)
    assert result.returncode == code, result.stdout + result.stderr
    return json.loads(result.stdout)


def losses(report: dict[str, Any]) -> list[dict[str, Any]]:
    return [
        finding
        for trial in report["trials"]
        for finding in trial["findings"]
        if finding["kind"] == "lost"
    ]


def small_program(*arguments: str) -> list[str]:
    return [sys.executable, "-P", tried_programs.__file__, *arguments]


@pytest.mark.extended
@pytest.mark.parametrize(("program", "code"), [("shipping.py", 11), ("shipping_fixed.py", 0)])
def test_the_example_loses_records_and_its_fix_does_not(
    program: str, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(EXAMPLE)
    report = verdict(code, "-i orders=orders.jsonl --trial hold-one", sys.executable, program)
    [output] = report["outputs"]
    assert (output["name"], output["results"]) == ("shipments", 100)
    assert output["varying"] == ["value.parcel"]
    cures = [finding["cure"].split("; ")[1] for finding in losses(report)]
    assert cures == (["with librdkafka: set enable.auto.commit=false"] if code else [])


@pytest.mark.extended
def test_a_confirmed_loss_ends_the_other_runs_and_their_programs(tmp_path: Path) -> None:
    """With two jobs, the trials that follow `hold-one` would take many minutes."""
    pids = tmp_path / "pids"
    program = ["sh", "-c", 'echo $$ >> "$0"; exec "$@"', str(pids), *small_program("fork", "early")]
    report = verdict(11, "-i orders=orders --jobs 2", *program)
    assert {finding["output"] for finding in losses(report)} == {"sample"}
    assert report["unfinished_trials"]
    assert not report["problem"]
    assert not any(psutil.pid_exists(int(pid)) for pid in pids.read_text().split())


@pytest.mark.long
@pytest.mark.parametrize(("program", "code"), [("storing.py", 11), ("storing_fixed.py", 0)])
def test_the_example_with_a_database_loses_records_and_its_fix_does_not(
    program: str, code: int, postgres: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It runs the command in the docstring of the example."""
    monkeypatch.chdir(EXAMPLE)
    subprocess.run(
        ["psql", f"{postgres}/postgres", "-c", f"create database shop_{code}"], check=True
    )
    monkeypatch.setenv("DATABASE_URL", f"{postgres}/shop_{code}")
    command = ast.get_docstring(ast.parse(Path("storing.py").read_text()))
    options = command.partition("kcluster test-app --")[2].partition(" -- ")[0]
    report = verdict(code, f"--{options}", sys.executable, program)
    causes = {finding["cause"] for finding in losses(report)}
    assert causes <= {IGNORED_SQL_ERROR.text, IGNORED_FAILURE.text}
    assert bool(causes) is bool(code)
    if not code:
        assert report["dependencies"][0]["failed_in"] == ["hold-one", "refuse", "lost-answer"]


@pytest.mark.long
def test_the_tests_of_the_example_pass() -> None:
    """They run all trials."""
    line = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--timeout=400", str(EXAMPLE)]
    result = subprocess.run(line, capture_output=True, text=True, check=False)
    assert "2 passed" in result.stdout, result.stdout


def test_a_program_that_ends_at_once_gets_no_verdict_and_its_output_is_shown() -> None:
    options = ["-i", "orders=orders", "--brokers", "1", "--jobs", "1"]
    result = kcluster("test-app", *options, "--", "sh", "-c", "echo no license >&2; exit 3")
    assert result.returncode == 10
    assert "no verdict: the program exited with code 3" in result.stdout
    assert "no license" in result.stdout


def test_a_command_that_a_shell_does_not_find_is_named_as_the_cause() -> None:
    report = verdict(10, "-i orders=orders --jobs 1", "sh", "-c", "no-such-service")
    assert "did not find a command" in report["hint"]


SPAWNS = """
import os, signal, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
open("state", "w").close()
if os.fork() == 0:  # a daemon, whose parent has ended
    os.setsid()
    if os.fork():
        os._exit(0)
elif os.fork() == 0:  # a child without the environment
    os.execve("/bin/sh", ["sh", "-c", 'echo $$ >> "$0"; exec /bin/sleep 600', sys.argv[1]], {})
with open(sys.argv[1], "a") as pids:
    print(os.getpid(), file=pids)
signal.pause()
"""
"""A program of three processes, each of which adds its pid to a file."""


def is_running(process: psutil.Process) -> bool:
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


@pytest.mark.extended
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=lambda case: case.name)
def test_no_process_and_no_directory_outlives_the_command(number: int, tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    pids.touch()
    options = ["-i", "orders=orders", "--brokers", "1", "--jobs", "1"]
    line = ["test-app", *options, "--", sys.executable, "-IS", "-c", SPAWNS, str(pids)]
    processes: list[psutil.Process] = []
    with subprocess.Popen(interpreter.python_command("kcluster.cli.main", *line)) as command:
        try:
            wait_until(lambda: len(pids.read_text().split()) == 3, "three processes", WAIT_S)
            processes += [psutil.Process(int(pid)) for pid in pids.read_text().split()]
            processes += psutil.Process(command.pid).children(recursive=True)
            assert any(Path(os.environ["TMPDIR"]).iterdir())
            command.send_signal(number)
            assert command.wait(WAIT_S) not in (0, 10, 11)
            wait_until(lambda: not any(map(is_running, processes)), "no process is left", WAIT_S)
        finally:
            command.kill()
            for process in filter(is_running, processes):
                process.kill()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["orders", "pids"]


@pytest.mark.long
def test_options_come_from_kcluster_toml_and_a_kept_cluster_has_the_loss() -> None:
    Path("kcluster.toml").write_text(
        '[test-app]\ninput = ["orders=orders"]\ntrial = ["hold-one"]\ntopic = ["invoices:3"]\n'
    )
    report = verdict(11, "--keep", *interpreter.python_command(BILLING, "commit-first"))
    [trial] = report["trials"]
    [lost] = losses(report)
    name = trial["cluster"]
    try:
        printed = kcluster("consume", "invoices", "-c", name, "--from=start", "--exit", "-ojsonl")
        records = list(map(json.loads, printed.stdout.splitlines()))
        assert len({record["key"] for record in records}) == len(ORDERS) - lost["count"]
        assert max(record["partition"] for record in records) == 2
        assert Path(os.environ["KCLUSTER_HOME"], name, "logs", "program-1.log").exists()
    finally:
        kcluster("down", "-c", name)
        assert kcluster("purge", "-c", name, "--confirm", name).returncode == 0


@pytest.mark.long
@pytest.mark.parametrize(("moment", "code"), [("early", 11), ("late", 0)])
def test_results_in_a_database_are_read_with_a_command(moment: str, code: int) -> None:
    options = "-i orders=orders --state 'cat rows' --trial hold-one --trial refuse"
    report = verdict(code, options, *small_program("sink", moment))
    assert [(output["name"], output["results"]) for output in report["outputs"]] == [
        ("the state", 20)
    ]
    assert report["trials"][1]["outcome"] == "not-applicable"
    assert bool(losses(report)) == bool(code)
    assert not Path("rows").exists()


@pytest.mark.long
@pytest.mark.parametrize(("moment", "code"), [("early", 11), ("late", 0)])
def test_the_writes_to_each_output_topic_are_held(moment: str, code: int) -> None:
    report = verdict(code, "-i orders=orders --trial hold-one", *small_program("fork", moment))
    assert [trial["topic"] for trial in report["trials"]] == ["out", "sample"]
    assert {finding["output"] for finding in losses(report)} == ({"sample"} if code else set())


@pytest.mark.long
def test_a_database_that_all_runs_share_needs_a_reset(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The rows of another run would hide a loss. The file lies outside the working directory,
    because each run has its own copy of that."""
    rows = tmp_path_factory.mktemp("database") / "rows"
    rows.touch()
    monkeypatch.setenv("ROWS", str(rows))
    options = "-i orders=orders --state 'sort -u $ROWS' --trial hold-one"
    report = verdict(10, f"{options} --jobs 1", *small_program("sink", "early"))
    assert "--reset" in report["hint"]
    assert losses(verdict(11, f"{options} --reset ': > $ROWS'", *small_program("sink", "early")))


@pytest.mark.long
@pytest.mark.parametrize(("moment", "code"), [("early", 11), ("late", 0)])
def test_only_inputs_that_the_program_has_acknowledged_are_demanded(moment: str, code: int) -> None:
    feed = shlex.quote(shlex.join([sys.executable, "-IS", tried_programs.__file__, "feed"]))
    report = verdict(
        code, f"-i orders --feed {feed} --trial hold-one", *small_program("api", moment)
    )
    assert [finding["count"] for finding in losses(report)] == ([1] if code else [])


@pytest.mark.extended
def test_the_output_of_a_program_is_shown_without_the_password_of_its_dependency(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("DB", f"postgresql://shop:{PASSWORD}@localhost/shop")
    program = ["sh", "-c", 'echo "$DB"; exit 3', PASSWORD]
    report = verdict(10, "-i orders=orders --jobs 1 --dependency DB", *program)
    assert "postgresql://shop:***@localhost:" in report["problem"]
    assert PASSWORD not in json.dumps(report)


@pytest.mark.long
def test_a_dependency_that_the_program_does_not_use_gives_no_verdict(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("DB", f"localhost:{free_port()}")
    options = "-i orders=orders --state 'cat rows' --dependency DB"
    report = verdict(10, options, *small_program("sink", "late"))
    assert "the program has sent nothing to $DB" in report["problem"]


@pytest.mark.long
def test_a_break_without_an_effect_gives_no_verdict() -> None:
    options = "-i orders=orders --state 'cat rows' --break true --repair true --trial refuse"
    report = verdict(10, options, *small_program("sink", "late"))
    assert "all results came in spite of the failure" in report["trials"][1]["reason"]


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=lambda case: case.name)
def test_the_repair_runs_when_the_command_is_ended(number: int, tmp_path: Path) -> None:
    """The command of --break leaves a process in the background, as one that holds a lock does."""
    mark = tmp_path / "broken"
    options = ["-i", "orders=orders", "--brokers", "1", "--state", "cat rows", "--trial", "refuse"]
    options += ["--break", f"sleep 600 & touch {mark}", "--repair", f"rm {mark}", "--settle", "5s"]
    line = ["test-app", *options, "--", *small_program("sink", "late")]
    with subprocess.Popen(interpreter.python_command("kcluster.cli.main", *line)) as command:
        try:
            wait_until(mark.exists, "the mark", WAIT_S)
            command.send_signal(number)
            assert command.wait(WAIT_S) not in (0, 10, 11)
        finally:
            command.kill()
    wait_until(lambda: not mark.exists(), "the mark is deleted", WAIT_S)


@pytest.mark.long
@pytest.mark.parametrize("repair", ["[ -e tried ] || ! touch tried", "false"])
def test_a_repair_that_fails_is_tried_again_without_the_program(repair: str) -> None:
    """The break has no effect, so a trial that has been repaired is inconclusive."""
    options = f"-i orders=orders --state 'cat rows' --break true --repair '{repair}' --trial refuse"
    report = verdict(10, options, *small_program("sink", "late"))
    assert ("the break is NOT repaired" in report["problem"]) is (repair == "false")
    assert bool(report["trials"]) is (repair != "false")


@pytest.mark.extended
def test_a_write_to_a_linked_file_stops_the_test_and_a_small_file_is_copied() -> None:
    rows = Path("rows")
    rows.touch()
    os.truncate(rows, COPIED_BYTES)
    options = "-i orders=orders --state 'tail -c 2000 rows' --trial no-commit"
    report = verdict(10, options, *small_program("sink", "late"))
    assert report["problem"].startswith("your real data has changed during the test: rows\n")
    assert "a small sample" in report["hint"]
    rows.write_text("sample\n")
    verdict(0, options, *small_program("sink", "late"))
    assert rows.read_text() == "sample\n"
