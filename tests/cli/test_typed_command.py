"""The command that repeats a run is the one that was typed, with its seed and without secrets."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kcluster.basics.command_hints import COMMANDS
from kcluster.cli import main
from kcluster.cli.framework import command_loader, parameters
from kcluster.cli.reports.typed_command import typed_command
from kcluster.errors import UsageError
from kcluster.tools.chaos.load import run as load_run
from kcluster.tools.chaos.load.plan import LoadTask

Repeat = Callable[..., str]


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def repeat() -> Repeat:
    """A function that passes a line to `main.run`, and returns the command that repeats it. No
    command does its work, and all lines share one root, as those of the TUI do."""
    root = command_loader.load_commands()
    contexts: list[Any] = []
    for _, command in parameters.commands_in(root):
        command.invoke = contexts.append

    def run(line: str, seed: int | None = None, **options: bool) -> str:
        assert main.run(shlex.split(line), dict.fromkeys(["", *COMMANDS], root)) == 0
        return typed_command(contexts.pop(), seed, **options).removeprefix("kcluster ")

    return run


@pytest.mark.parametrize(
    "line",
    [
        "load",
        "load --rate 1234567",
        "load -t a -o json --progress",
        "load --rate=10k --no-idempotent -g 'my group'",
        "kill-broker 1 2 --check",
        "chaos run split -o json -- ./service --once",
        "chaos run split -- npm test",
    ],
)
def test_the_command_is_repeated_as_it_was_typed(line: str, repeat: Repeat) -> None:
    assert repeat(line) == line


@pytest.mark.parametrize(
    ("line", "repeated"),
    [
        ("kill-broker --random --check", "kill-broker --random --check --seed 7"),
        ("kill-broker --seed=7 --random", "kill-broker --seed=7 --random"),
        ("chaos run split -- ./app --seed", "chaos run split --seed 7 -- ./app --seed"),
        ("chaos run -- split ./app -- -v", "chaos run --seed 7 -- split ./app -- -v"),
        ("kill-broker --coordinator-of -- -q", "kill-broker --coordinator-of -- -q --seed 7"),
    ],
)
def test_the_seed_is_added_once_and_before_the_program(
    line: str, repeated: str, repeat: Repeat
) -> None:
    assert repeat(line, seed=7) == repeated


def test_config_files_and_variables_add_nothing_but_their_seed(
    repeat: Repeat, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("kcluster.toml").write_text('cluster = "shop"\n[chaos.run]\nseed = 7\nmin-faults = 3\n')
    assert repeat("chaos run split", seed=7) == "chaos run split --seed 7"
    monkeypatch.setenv("KCLUSTER_CLUSTER", "other")
    assert repeat("load") == "load"


@pytest.mark.parametrize(
    ("line", "repeated"),
    [
        ("topic list -o json", "topic ls -o json"),
        ("kill-broker --controller", "kill-broker --controller"),
        ("--debug load -t a", "load -t a"),
    ],
)
def test_an_alias_gives_a_command_that_does_the_same(
    line: str, repeated: str, repeat: Repeat
) -> None:
    assert repeat(line) == repeated


@pytest.mark.parametrize(
    ("program", "shown"),
    [
        ("./app --password hunter2 --once", "./app --password ... --once"),
        ("./app --token=hunter2 --config=app.py", "./app --token=... --config=app.py"),
        ("python app.py -phunter2 hunter", "python app.py ... ..."),
        ("env KEY=hunter2 app.py", "env ... app.py"),
        ("./app postgres://me:hunter2@db/shop", "./app ..."),
        ("sh -c 'login hunter2'", "sh -c ..."),
        ("python3 -m shop.app hunter2", "python3 -m shop.app ..."),
        (f"./app {'x' * 5000}", "./app ..."),
    ],
    ids=["option", "equals", "argument", "variable", "address", "script", "module", "long"],
)
def test_an_argument_of_the_program_that_may_be_a_secret_is_not_shared(
    program: str, shown: str, repeat: Repeat
) -> None:
    Path("app.py").touch()
    line = f"chaos run split -- {program}"
    assert (repeat(line), repeat(line, is_shareable=True)) == (line, f"chaos run split -- {shown}")


def test_the_arguments_of_a_program_are_also_hidden_without_two_dashes(repeat: Repeat) -> None:
    shared = repeat("chaos run split ./app hunter2 --acks 1", is_shareable=True)
    assert shared == "chaos run split ./app ... --acks 1"


def test_an_address_loses_its_password(repeat: Repeat) -> None:
    line = "consume orders --registry=http://{}localhost:1"
    assert repeat(line.format("me:hunter2@")) == line.format("")
    assert repeat("load -b localhost:1,me:hunter2@localhost:2") == "load -b ..."


def test_the_load_gets_the_typed_command(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(tasks: list[LoadTask], task: LoadTask, *others: object) -> None:
        tasks.append(task)
        raise UsageError("this test runs no load")

    tasks: list[LoadTask] = []
    monkeypatch.setattr(load_run, "run_load", partial(refuse, tasks))
    Path("kcluster.toml").write_text('cluster = "shop"\n')
    main.run(["load", "--rate", "10k"])
    assert [(task.cluster, task.command) for task in tasks] == [
        ("shop", "kcluster load --rate 10k")
    ]
