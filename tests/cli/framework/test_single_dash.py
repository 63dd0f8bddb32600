"""A long option with one dash is refused, and the harmless forms of such words still run. The cases
are the long options of each command, with the spellings of other tools."""

from __future__ import annotations

import shlex

import pytest

from kcluster.cli import main
from kcluster.cli.framework import command_loader, single_dash
from kcluster.cli.framework.line_parts import options_by_flag
from kcluster.cli.framework.other_tool_commands import OPTIONS
from kcluster.cli.framework.spellings import listed_option
from tests.cli.framework.test_spellings import COMMANDS, Parse, parse, required_arguments

__all__ = ["parse"]

RUN_A_PROGRAM = ("run", "test-app")


def long_options(name: str) -> list[str]:
    """The long options that a command takes, or has a hint for."""
    command = COMMANDS[name]
    foreign = sorted({key.split()[-1] for key in OPTIONS})
    known = [flag for flag in foreign if listed_option(name.split(), flag, command) is not None]
    flags = [*options_by_flag(command), *known, "--help", "--debug"]
    return [flag for flag in flags if flag.startswith("--")]


@pytest.mark.extended
@pytest.mark.parametrize("name", COMMANDS)
def test_each_long_option_with_one_dash_is_refused(
    parse: Parse, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    for flag in long_options(name):
        word = flag.removeprefix("-")
        for typed in (word, f"{word}=1"):
            assert parse(f"{name} {typed} {required_arguments(name)}") is None, typed
            error = capsys.readouterr().err
            assert error.startswith(f"error: there is no option '{word}'\n")
            assert f"'{flag}'" in error


@pytest.mark.parametrize("name", COMMANDS)
def test_no_harmless_form_is_taken_for_a_long_option(name: str) -> None:
    options = options_by_flag(COMMANDS[name])
    with_value = [flag for flag, option in options.items() if not option.is_flag]
    short = [flag for flag in options if not flag.startswith("--")]
    lines = []
    for flag in long_options(name):
        word = flag.removeprefix("-")
        lines += [f"{flag} 1", f"-- {word}", f"{word} --help"]
        lines += [f"{other} {word}" for other in with_value[:1]]
        lines += [f"program {word}"] if name in RUN_A_PROGRAM else []
    for flag in with_value:
        lines += [f"{flag} -quiet", f"{flag}=-quiet", f"{flag} -5"]
    for flag in short:
        values = ["5", "foo", "json", "x=y", "-5"] if flag in with_value else ["", "q"]
        lines += [f"{start}{value}" for start in (flag, f"-q{flag[1]}") for value in values]
    root = command_loader.cached_commands()
    for line in lines:
        assert single_dash.find_long_option(root, f"{name} {line}".split()) is None, line


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("produce a b -kfoo", "key", "foo"),
        ("produce a b -kkey", "key", "key"),
        ("produce a b -k -key", "key", "-key"),
        ("produce a -- -key", "value", "-key"),
        ("send a --key-separator -key", "key_delimiter", "-key"),
        ("consume a -en5", "count", 5),
        ("topic ls -c a", "cluster", "a"),
        ("group reset billing --shift -100", "shift", -100),
        ("run -n1 go test -timeout 5m -brokers 2", "brokers", 1),
    ],
)
def test_a_harmless_line_keeps_its_values(
    parse: Parse, line: str, name: str, value: object
) -> None:
    parsed = parse(line)
    assert parsed is not None
    _, values = parsed
    assert values[name] == value


@pytest.mark.parametrize(
    ("line", "suggestion"),
    [
        ("produce a -key foo", "produce a --key foo"),
        ("produce a -key -file", "produce a --key -file"),
        ("produce a -key=foo -cluster shop", "produce a --key=foo --cluster shop"),
        ("send --topic a -key foo", "produce a --key foo"),
        ("write a -key foo", "produce a --key foo"),
        ("consume a -from-beginning -count 3", "consume a --from start --count 3"),
        ("consume a --offset 5 -count 3", "consume a --from 5 --count 3"),
        ("consume -topic a", "consume a"),
        ("topic create a -config a=b", "topic create a -X a=b"),
    ],
)
def test_the_suggestion_has_both_dashes_and_runs(
    parse: Parse, line: str, suggestion: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(shlex.split(line)) == 2
    assert capsys.readouterr().err.splitlines()[-1] == f"try: kcluster {suggestion}"
    assert parse(suggestion) is not None


def test_the_refusal_repeats_no_password(parse: Parse, capsys: pytest.CaptureFixture[str]) -> None:
    assert parse("test-app -postgres=postgres://a:secret@db -- app secret") is None
    assert parse("run -brokers 1 app secret") is None
    assert "secret" not in capsys.readouterr().err


def test_a_script_of_kafka_is_not_checked(capsys: pytest.CaptureFixture[str]) -> None:
    main.run(["kafka-topics", "-help"])
    assert "two dashes" not in capsys.readouterr().err
