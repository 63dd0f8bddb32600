"""Candidates for command completion. Completion never prints an error."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kcluster.basics.command_hints import COMMANDS
from kcluster.cli import main
from kcluster.cli.commands.completion import SCRIPTS, CompletionShell
from kcluster.core.traces import GroupDeleted
from kcluster.processes.datadir.snapshot_files import Snapshot, copy_cluster, finish_save
from kcluster.processes.datadir.workdir import Workdir
from kcluster.wire.bus.events import to_journal_line
from tests.support.observe.fake_journal import FakeJournal


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Two stopped clusters; "dev" has the brokers 1 and 2 and the topics orders and click-log."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    monkeypatch.delenv("KCLUSTER_CLUSTER", raising=False)
    for name, brokers in (("dev", 2), ("other", 1)):
        workdir = Workdir.lock_and_load(name)
        workdir.assign_broker_ports(brokers, None)
        workdir.save_cluster_file()
        workdir.release()
    for place in (
        "broker-1/orders-0",
        "broker-2/orders-1",
        "broker-2/click-log-0",
        "broker-1/__consumer_offsets-0",
        "broker-1/logs",
    ):
        (tmp_path / "dev" / place).mkdir(parents=True)
    journal = FakeJournal()
    journal.by(0, 1, GroupDeleted("billing"), GroupDeleted("b\x1b[2J"))
    (tmp_path / "dev/logs").mkdir(exist_ok=True)
    lines = b"".join(to_journal_line(event, 1) for event in journal.events)
    (tmp_path / "dev/logs/events.jsonl").write_bytes(lines)
    for number, snapshot in enumerate(("before", "later")):
        finish_save(copy_cluster(tmp_path / "dev", [], []), Snapshot(snapshot, number, []))
    return tmp_path


CASES: list[tuple[list[str], list[str]]] = [  # words on the command line, candidates
    (["kill-"], ["kill-broker"]),
    (["topic", "de"], ["describe", "delete"]),
    (["kill-broker", ""], ["1", "2"]),
    (["kill-broker", "-c", "other", ""], ["1"]),
    (["kill-broker", "--cluster=other", ""], ["1"]),
    (["kill-broker", "--signal", ""], ["KILL", "TERM", "INT"]),
    (["kill-broker", "--wait", "e"], ["elected"]),
    (["kill-broker", "--coordinator", "--ran"], ["--random"]),
    (["kill-broker", "--leader-of", "ord"], ["orders-0", "orders-1"]),
    (["status", "-c", ""], ["dev", "other"]),
    (["status", "--cluster=o"], ["--cluster=other"]),
    (["status", "--cluster", "=", "o"], ["other"]),
    (["status", "-o", "w"], ["wide"]),
    (["status", ""], []),
    (["events", ""], ["click-log", "orders"]),
    (["events", "orders-"], ["orders-0", "orders-1"]),
    (["events", "orders", ""], []),
    (["topic", "describe", "c"], ["click-log"]),
    (["topic", "create", ""], []),
    (["consume", "orders", "__"], ["__consumer_offsets"]),
    (["logs", "coord"], ["coordinator"]),
    (["dump-segment", ""], []),
    (["snapshot", "re"], ["restore"]),
    (["snapshot", "restore", ""], ["before", "later"]),
    (["snapshot", "save", ""], []),
    (["completion", ""], ["bash", "zsh", "fish"]),
    (["transaction", "describe", "or"], ["orders"]),
    (["transaction", "abort", "or"], ["orders-0", "orders-1"]),
    (["transaction", "abort", "--confirm", ""], []),
    (["purge", "--confirm", "o"], ["other"]),
    (
        ["fault", "link", ""],
        ["1-2", *(f"{id}-{name}" for id in "12" for name in ("coordinator", "controller"))],
    ),
    (["why", "g"], ["group:billing"]),
    (["why", "group", ":", "b"], ["billing"]),
    (["why", "group", ":"], ["billing"]),
    (["why", "or"], ["orders"]),
    (["why", "orders-"], ["orders-0", "orders-1"]),
    (["heal", "a"], ["all"]),
    (["copy", "--from", "o"], ["other"]),
    (["copy", "--to", "other", "or"], ["orders"]),
    (["no-such-command", ""], []),
    (["status", "-c", "../etc", "-o", "j"], ["json"]),
    (["kill-broker", "-c", "../etc", ""], []),
]


@pytest.mark.parametrize(("words", "candidates"), CASES)
def test_candidates_fit_the_command_line(
    words: list[str], candidates: list[str], home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["__complete", *words]) == 0
    captured = capsys.readouterr()
    assert [line.partition("\t")[0] for line in captured.out.splitlines()] == candidates
    assert captured.err == ""


def test_completing_a_command_imports_no_slow_library(home: Path) -> None:
    code = (
        "import sys; from kcluster.cli import main; main.run(['__complete', '']);"
        "print([m for m in ('typer', 'rich', 'zmq') if m in sys.modules])"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    *commands, imported = result.stdout.splitlines()
    assert imported == "[]"
    assert set(commands) == {*COMMANDS, "--help"}


@pytest.mark.parametrize("shell", CompletionShell)
def test_each_shell_reads_its_script(
    shell: CompletionShell, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["completion", shell]) == 0
    script = capsys.readouterr().out
    assert script == SCRIPTS[shell] + "\n"
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    result = subprocess.run(
        [shell, "-n"], input=script, capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.extended
@pytest.mark.skipif(shutil.which("bash") is None, reason="bash is not installed")
def test_bash_completes(home: Path) -> None:
    script = f"""
kcluster() {{ {sys.executable} -m kcluster.cli.main "$@"; }}
{SCRIPTS[CompletionShell.BASH]}
COMP_WORDS=(kcluster kill-broker --leader-of orders-)
COMP_CWORD=3
_kcluster
echo "${{COMPREPLY[*]}}"
"""
    result = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["orders-0", "orders-1"]
