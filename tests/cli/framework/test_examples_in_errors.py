"""An error that can suggest only the help prints the examples of that help."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from kcluster.cli import main
from tests.cli.framework.test_spellings import COMMANDS, Parse, parse
from tests.support.cli.parsing import ROOT, TRAITS, examples_of

__all__ = ["parse"]

GROUPS = [name for name, command in ROOT.commands.items() if hasattr(command, "commands")]


def printed_examples(line: str, capsys: pytest.CaptureFixture[str]) -> list[str]:
    """Return the examples of the error for a line, without their comments."""
    assert main.run(line.split(), {}) == 2
    _, _, rest = capsys.readouterr().err.partition("\nexamples:\n")
    return [re.sub(r"\s+# .*", "", text).strip() for text in rest.splitlines()[:-1]]


@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_prints_its_examples(
    parse: Parse, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    expected = list(examples_of(COMMANDS[name]))
    assert expected
    assert printed_examples(f"{name} --xyzzy", capsys) == expected


@pytest.mark.parametrize("group", GROUPS)
def test_each_group_prints_the_examples_that_delete_nothing(
    group: str, capsys: pytest.CaptureFixture[str]
) -> None:
    names = [f"{group} {verb}" for verb in ROOT.commands[group].commands]
    harmless = [COMMANDS[name] for name in names if not TRAITS[name].deletes]
    expected = [example for command in harmless for example in examples_of(command)]
    assert printed_examples(f"{group} xyzzy 1 2,3", capsys) == expected


@pytest.mark.parametrize(
    ("line", "example"),
    [
        ("kill-broker --broker 1", "kill-broker 2"),
        ("kill-broker --broker 1 -c shop", "kill-broker -c shop 2"),
        ("topic create orders --partitions", "topic create orders -p 6 -r 3 -X retention.ms=60000"),
        ("topic ls --ca", "topic ls --internal"),
        ("schema ls --registry", "schema ls"),
    ],
)
def test_an_example_runs_on_the_cluster_of_the_refused_line(
    parse: Parse, line: str, example: str, capsys: pytest.CaptureFixture[str]
) -> None:
    main.run(line.split())
    printed = capsys.readouterr().err
    assert f"\n  kcluster {example}\n" in printed
    assert parse(example) is not None


@pytest.mark.parametrize("line", ["topic delete-config orders", "purge-topic", "destroy"])
def test_no_misspelling_prints_an_example_that_deletes(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert printed_examples(line, capsys) == []


def test_an_error_with_a_suggestion_has_no_examples(capsys: pytest.CaptureFixture[str]) -> None:
    assert printed_examples("status --wach", capsys) == []


def test_a_value_that_the_command_refuses_gets_examples(capsys: pytest.CaptureFixture[str]) -> None:
    examples = printed_examples("topic trim orders --before start", capsys)
    assert examples == list(examples_of(COMMANDS["topic trim"]))


@pytest.mark.parametrize("line", ["", "status"])
def test_a_wrong_config_file_gets_no_examples(
    parse: Parse, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    Path("kcluster.toml").write_text("clutser = 'shop'")
    assert printed_examples(line, capsys) == []


@pytest.mark.parametrize(
    "line",
    [
        "acl add --cluster --deny-principal User:test --operation Create",
        "acl add --allow-principal User:test --cluster --operation Create -c shop",
        "acl add --allow-principal User:test --operation Create --cluster",
        "acl rm --cluster --allow-principal User:test",
        "acl ls --cluster",
    ],
)
def test_the_cluster_option_of_kafka_acls_is_corrected(
    parse: Parse, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(line.split()) == 2
    corrected = line.replace("--cluster", "--kafka-cluster")
    assert capsys.readouterr().err.endswith(f"try: kcluster {corrected}\n")
    assert parse(corrected) is not None


def test_no_example_has_an_option_as_the_name_of_its_cluster(
    parse: Parse, capsys: pytest.CaptureFixture[str]
) -> None:
    examples = printed_examples("acl add --cluster --operation Create", capsys)
    assert examples == list(examples_of(COMMANDS["acl add"]))
