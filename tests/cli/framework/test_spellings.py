"""An exact spelling of another tool runs our command, and any other spelling runs nothing. The
cases are the entries of the tables, on each command to which they apply."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster.cli import main
from kcluster.cli.framework import parameters, read_only_guard, supervisor_prestart
from kcluster.cli.framework.other_tool_commands import (
    ARGUMENT,
    CONFIRMING,
    DELETE,
    DELETING_OPTIONS,
    OPTIONS,
    VERBS,
    WORDS,
    Advice,
    Exact,
)
from kcluster.errors import UsageError
from tests.support.cli.parsing import ROOT, TRAITS

COMMANDS = dict(parameters.commands_in(ROOT))
ROOTS: dict[str, object] = {}

Parsed = tuple[str, dict[str, Any]] | None
Parse = Callable[[str], Parsed]


@pytest.fixture
def parse(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Parse:
    """Returns the command that a line would run, with its values, or None if it is refused."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    (tmp_path / "client.properties").write_text("bootstrap.servers=127.0.0.1:1")
    monkeypatch.setattr(supervisor_prestart, "launch_supervisor", lambda: None)
    calls = []

    def stop_before_running(command: str, context: Any) -> None:
        typed = [param.name for param in context.command.params if param.name]
        sources = {name: parameters.value_source(context, name) for name in typed}
        calls.append((command, context.params | {"sources": sources}))
        raise UsageError("the test ends the command here")

    monkeypatch.setattr(read_only_guard, "check_change_allowed", stop_before_running)

    def parse(line: str) -> Parsed:
        calls.clear()
        main.run(shlex.split(line), ROOTS)
        return calls[0] if calls else None

    return parse


def required_arguments(name: str) -> str:
    """The arguments and options without which the parser refuses this command."""
    words = []
    for param in COMMANDS[name].params:
        if param.required:
            flag = param.opts[:1] if param.param_type_name == "option" else []
            words += [*flag, (parameters.enum_choices(param) or ["1"])[0]]
    return " ".join(words)


VALUES = {
    "--bootstrap": "127.0.0.1:1",
    "--client-config": "client.properties",
    "--output": "json",
    "-X": "a=1",
}


def option_cases(*, is_exact: bool) -> Iterator[tuple[str, str, str]]:
    """Yield a command, its line with the other tool's option, and the line with ours."""
    for key, own in OPTIONS.items():
        *scope, flag = key.split()
        for name, command in COMMANDS.items():
            options = {opt: param for param in command.params for opt in param.opts}
            has_own_entry = not scope and f"{name.split()[0]} {flag}" in OPTIONS
            if isinstance(own, Exact) != is_exact or flag in options or has_own_entry:
                continue
            if name.split()[: len(scope)] != scope:
                continue
            rest = required_arguments(name)
            if own == ARGUMENT:
                if any(param.param_type_name == "argument" for param in command.params):
                    rest = rest.removeprefix("1")
                    yield name, f"{name} {rest} {flag} orders", f"{name} orders {rest}"
            elif not own or isinstance(own, Advice):
                yield name, f"{name} {flag} {rest}", f"{name} {rest}"
            elif (param := options.get(own.split()[0])) is not None:
                value = "" if param.is_flag or " " in own else VALUES.get(own, "2")
                ours = f"{own} {value}"
                if "jsonl" in parameters.enum_choices(param):
                    ours = ours.replace("json", "jsonl")
                for separator in (" ", "=") if value else (" ",):
                    yield name, f"{name} {flag}{separator}{value} {rest}", f"{name} {ours} {rest}"


def word_cases() -> Iterator[tuple[str, str, str]]:
    """Yield a command, its line with exact words of another tool, and the line with ours."""
    for words, own in WORDS.items():
        if isinstance(own, Exact):
            yield own, f"{words} {required_arguments(own)}", f"{own} {required_arguments(own)}"
    for name in COMMANDS:
        group, _, verb = name.partition(" ")
        rest = required_arguments(name)
        for plural, own in WORDS.items():
            if own == f"{group} ls" and " " not in plural:
                yield name, f"{plural} {verb} {rest}", f"{name} {rest}"
        for synonym in next((verbs for verbs in VERBS if verb in verbs), set()) - DELETE:
            for words in (f"{group} {synonym}", f"{synonym} {group}", f"{synonym}-{group}"):
                yield name, f"{words} {rest}", f"{name} {rest}"


@pytest.mark.extended
def test_an_exact_spelling_runs_our_command_unless_that_deletes(parse: Parse) -> None:
    cases = [*word_cases(), *option_cases(is_exact=True)]
    assert len(cases) > 400
    for name, theirs, ours in cases:
        expected = parse(ours)
        assert expected is not None and expected[0] == name, ours
        assert parse(theirs) == (None if TRAITS[name].deletes else expected), theirs


@pytest.mark.extended
def test_a_guess_runs_nothing(parse: Parse) -> None:
    lines = [theirs for _, theirs, _ in option_cases(is_exact=False)]
    lines += [
        f"{words} {argument}"
        for words, own in WORDS.items()
        for argument in ("", "2")
        if not isinstance(own, Exact)
    ]
    assert [line for line in lines if parse(line) is not None] == []


def test_each_option_of_the_table_applies_to_a_command() -> None:
    cases = [*option_cases(is_exact=True), *option_cases(is_exact=False)]
    words = {word.partition("=")[0] for _, theirs, _ in cases for word in theirs.split()}
    assert {key.split()[-1] for key in OPTIONS} <= words


def test_no_exact_spelling_deletes_kills_or_skips_a_question() -> None:
    ending = {"down", "kill-broker", "stop-broker", "restart-broker", "restart", "pause-broker"}
    for own in WORDS.values():
        assert not isinstance(own, Exact) or not (own in ending or TRAITS[own].deletes)
    for key, own in OPTIONS.items():
        words = {*key.split(), *own.split()}
        assert not isinstance(own, Exact) or words.isdisjoint({*DELETING_OPTIONS, *CONFIRMING})


@pytest.mark.parametrize(
    ("theirs", "ours"),
    [
        ("consume a -o json", "consume a -o jsonl"),
        ("events --output=JSON", "events -o jsonl"),
        ("events -ojson", "events -o jsonl"),
        ("logs 1 --tail 3", "logs 1 -n 3"),
        ("logs --broker 1 --tail 3", "logs 1 -n 3"),
        ("produce --topic a hello -k a", "produce a hello -k a"),
        ("consume a --topic b --topic=c", "consume b c a"),
        ("produce hello --topic jobs", "produce jobs hello"),
        ("run --tls --nodes 1 app --nodes -- a", "run --tls -n 1 -- app --nodes -- a"),
        ("ps -a --debug", "ls"),
        ("topic --debug list --debug", "topic ls"),
        ("get topics --json", "topic ls -o json"),
        ("run --nodes 1 -- app --json --nodes", "run -n 1 -- app --json --nodes"),
        ("--debug ps -a", "ls"),
        # A value stays text, whatever it looks like.
        ("produce --topic a -k --topic -- --json", "produce a -k --topic -- --json"),
        ("consume a --json --grep --from-beginning", "consume a -o jsonl --grep --from-beginning"),
        ("consume a --num 1 -ef --json", "consume a -n 1 -e -f --json"),
        ("consume a --num 1 --format json", "consume a -n 1 -f json"),
    ],
)
def test_spellings_combine_with_our_own_words(parse: Parse, theirs: str, ours: str) -> None:
    expected = parse(ours)
    assert expected is not None
    if "--debug" in theirs:
        with pytest.raises(UsageError, match="the test ends"):
            parse(theirs)
    else:
        assert parse(theirs) == expected


@pytest.mark.parametrize(
    "line",
    ["up --background --fresh", "topics delete a", "topic rm --topic a", "topcs", "ls --jsn"],
)
def test_a_deletion_or_a_typo_stays_a_hint(
    parse: Parse, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert parse(line) is None
    assert capsys.readouterr().err.splitlines()[-1].startswith("try: kcluster ")


@pytest.mark.parametrize(
    "line",
    [
        "produce jobs --topic jobs",
        "produce --topic jobs jobs",
        "produce --topic jobs -t other",
        "produce jobs --topic",
        "consume jobs --topic=-e",
        "consume jobs --from-beginning=true",
        "consume jobs --follow=false",
        "consume jobs --json=-e",
        "describe-topic-config",
    ],
)
def test_an_ambiguous_line_stays_refused(
    parse: Parse, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert parse(line) is None
    assert capsys.readouterr().err.endswith(" --help\n")


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("produce a -k --debug b", "key", "--debug"),
        ("send a --key-separator --debug b", "key_delimiter", "--debug"),
        ("send a -- --debug", "value", "--debug"),
        ("send a -k --fresh", "key", "--fresh"),
        ("run app --debug -- a", "program", ["app", "--debug", "--", "a"]),
        # These values must not keep the command from reading kcluster.toml.
        ("produce a b -k -h", "cluster", "shop"),
        ("up -Xfetch.max.bytes=9999", "cluster", "shop"),
    ],
)
def test_a_value_is_not_taken_for_an_option(
    parse: Parse, line: str, name: str, value: object
) -> None:
    Path("kcluster.toml").write_text('cluster = "shop"')
    parsed = parse(line)
    assert parsed is not None
    assert parsed[1][name] == value


@pytest.mark.extended
def test_a_valid_line_is_never_translated(parse: Parse, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kcluster.cli.framework.spellings.exact_spelling", pytest.fail)
    for name in COMMANDS.keys() - {"version"}:  # `main` prints the version without a parser.
        assert parse(f"{name} {required_arguments(name)}") is not None
