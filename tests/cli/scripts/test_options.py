"""Each option of each script is compared with Kafka's, and a wrong command line changes nothing."""

from __future__ import annotations

import shlex

import pytest

from kcluster.cli import main
from kcluster.cli.framework import command_loader
from kcluster.cli.framework.suggest import CommandTree
from kcluster.cli.scripts import clients
from kcluster.cli.scripts.catalog import SCRIPTS, load_script
from kcluster.cli.scripts.patterns import topic_pattern
from kcluster.cli.scripts.script import ZOOKEEPER, Arguments
from kcluster.errors import InvalidInput
from tests.support.scripts.cases import cases_of, recorded_outcomes

ADDRESS = ("--bootstrap-server", "localhost:9092")
MISSING_OPTIONS = [
    (name, option) for name in SCRIPTS for option in (ZOOKEEPER, *load_script(name).missing)
]


@pytest.fixture(autouse=True)
def without_connections(monkeypatch):
    monkeypatch.setattr(clients.ClientConfig, "connect", lambda *_: pytest.fail("it connects"))


@pytest.mark.parametrize("name", SCRIPTS)
def test_each_option_has_a_case_that_succeeds_with_kafkas_tool(name):
    outcomes = recorded_outcomes(name)
    lines = [case.line for case in cases_of(name) if outcomes[case.name]["exit code"] in (0, 130)]
    used = {word.partition("=")[0] for line in lines for word in shlex.split(line)}
    options = load_script(name).options
    names = {each for option in options for each in (option.name, *option.old_names)}
    assert names - used - {ADDRESS[0]} == set()


@pytest.mark.parametrize("name", SCRIPTS)
def test_each_case_has_a_name_of_its_own_and_a_recorded_outcome(name):
    assert [case.name for case in cases_of(name)] == list(recorded_outcomes(name))


@pytest.mark.parametrize(("name", "option"), MISSING_OPTIONS, ids=lambda x: getattr(x, "name", x))
def test_an_option_that_we_lack_is_refused_with_its_reason(name, option, capsys):
    assert main.run([f"{name}.sh", *ADDRESS, option.name, "x"]) == 1
    stdout, stderr = capsys.readouterr()
    assert (stdout, stderr.splitlines()[0]) == ("", f"error: {option.name} is not supported")


def test_each_command_that_replaces_an_option_exists():
    commands = CommandTree(command_loader.cached_commands())
    hints = {option.hint for _, option in MISSING_OPTIONS if option.hint.startswith("kcluster ")}
    lines = [line for hint in hints for line in hint.split("; ")]
    for _, *words in map(shlex.split, lines):
        is_help = commands.find(words).rest == ["--help"]
        assert is_help or commands.accepts(words), words


@pytest.mark.parametrize("name", SCRIPTS)
def test_help_and_version_succeed_and_no_option_fails(name, capsys):
    assert main.run([name, "--help"]) == 0
    help_text = capsys.readouterr().out
    assert all(option.usage in help_text for option in load_script(name).options)
    assert main.run([name, "--version"]) == 0
    assert capsys.readouterr().out.startswith("4.4.0 (kcluster ")
    assert main.run([name]) == 1
    assert capsys.readouterr() == ("", f"error: {name} needs options\ntry: {name} --help\n")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("--list --topic", "--topic needs a value"),
        ("--list=yes", "--list takes no value"),
        ("--lis", "kafka-topics has no option --lis"),
        ("--list --if-not-exists", "--if-not-exists cannot be used with --list"),
        ("--create --topic a --partitions 1_0", "--partitions has '1_0'"),
    ],
)
def test_a_wrong_command_line_is_refused(line, error, capsys):
    assert main.run(["kafka-topics", *ADDRESS, *line.split()]) == 1
    assert error in capsys.readouterr().err


@pytest.mark.parametrize(
    "pattern", ["[a-z&&[^b]]", "[a[b]]", "[a&&b]", "[[:alpha:]]", r"\p{L}", "("]
)
def test_a_pattern_that_java_would_read_differently_is_refused(pattern):
    with pytest.raises(InvalidInput):
        topic_pattern(pattern)


@pytest.mark.parametrize("pattern", ["a.b", r"a\.b", "[a-c][.][a-c]", "x, a.b", "'a.b'", "(?i)A.B"])
def test_an_ordinary_pattern_matches(pattern):
    assert topic_pattern(pattern).fullmatch("a.b")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_each_property_without_effect_is_named_in_a_warning(encoding, tmp_path, capsys):
    file = tmp_path / "client.properties"
    lines = ["client.id=a ", "", "retries=3", "security.protocol=PLAINTEXT", "sasl.no.such=1"]
    file.write_text("\r\n".join(lines), encoding)
    arguments = Arguments({ADDRESS[0]: [ADDRESS[1]], "--command-config": [str(file)]})
    config = clients.read_client_config(arguments, applied=["client.id"])
    assert config.properties == {"client.id": "a"}
    assert "have no effect here: retries, sasl.no.such\n" in capsys.readouterr().err
