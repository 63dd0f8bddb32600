"""What kafka-consumer-groups and kafka-configs parse and refuse before they connect."""

from __future__ import annotations

import shlex

import pytest

from kcluster.basics import user_files
from kcluster.basics.partitions import TopicPartition
from kcluster.cli import main
from kcluster.cli.scripts import clients, group_offsets
from kcluster.cli.scripts.configs import parse_configs
from kcluster.cli.scripts.group_tables import format_row
from kcluster.errors import InvalidInput

NOVEMBER_MS = 1_700_000_000_000


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("consumer-groups --delete --group a --dry-run", "--dry-run cannot be used with --delete"),
        ("consumer-groups --delete --group a --all-groups", "cannot be used with --all-groups"),
        ("consumer-groups --delete", "--delete needs --group or --all-groups"),
        ("consumer-groups --delete-offsets --group a", "--delete-offsets needs --topic"),
        ("consumer-groups --describe --group a --state stable", "--state takes no value"),
        ("consumer-groups --reset-offsets --group a --to-latest", "needs --topic or --all-topics"),
        ("consumer-groups --reset-offsets --group a --all-topics", "exactly one of --to-earliest"),
        ("configs --describe", "--describe needs exactly one entity"),
        ("configs --describe --topic a --broker 1", "--describe needs exactly one entity"),
        ("configs --describe --entity-type tables", "it takes topics or brokers"),
        ("configs --describe --entity-type groups", "group config --help"),
        ("configs --describe --entity-type clients --entity-type users", "quota --help"),
        ("configs --alter --entity-type users --entity-name a --add-config a=1", "user --help"),
        ("configs --alter --topic a", "--alter needs --add-config"),
        ("configs --alter --topic a --add-config 'a b=1'", "not a valid name of a config"),
    ],
)
def test_a_wrong_command_line_is_refused(line, error, capsys, monkeypatch):
    monkeypatch.setattr(clients.ClientConfig, "connect", lambda *_: pytest.fail("it connects"))
    assert main.run([*shlex.split(f"kafka-{line}"), "--bootstrap-server", "localhost:9092"]) == 1
    assert error in capsys.readouterr().err


def test_brackets_keep_commas_and_equals_signs_in_a_value():
    assert parse_configs("a = 1,b=[x=1,y=2], c=,") == {"a": "1", "b": "x=1,y=2", "c": ""}


@pytest.mark.parametrize("text", ["", "secret", "a=secret=1", "a=1,secret"])
def test_the_error_for_wrong_configs_does_not_show_them(text):
    with pytest.raises(InvalidInput) as raised:
        parse_configs(text)
    assert "secret" not in raised.value.what + raised.value.why


@pytest.mark.parametrize(
    ("text", "ms"),
    [
        ("2023-11-14T22:13:20.000", 0),
        ("2023-11-14T22:13:20.5Z", 5),
        ("2023-11-14T23:13:20.250+01", 250),
        ("2023-11-14T18:43:20.000-03:30", 0),
    ],
)
def test_a_time_is_in_utc_unless_it_has_a_zone(text, ms):
    assert group_offsets.parse_datetime_ms(text) == NOVEMBER_MS + ms


@pytest.mark.parametrize("text", ["2023-11-14", "2023-11-14T22:13:20", "2023-02-30T00:00:00.000"])
def test_an_incomplete_or_impossible_time_is_refused(text):
    with pytest.raises(InvalidInput):
        group_offsets.parse_datetime_ms(text)


def test_exported_offsets_are_read_back(tmp_path, capsys):
    plans = {'a "b", c': {TopicPartition("t" * 30, 1): 7}, "d": {TopicPartition("t", 0): 0}}
    group_offsets._print_csv(plans, with_group=True)
    file = tmp_path / "offsets.csv"
    file.write_text(capsys.readouterr().out)
    assert group_offsets._read_file(str(file), only_group="d") == plans


@pytest.mark.parametrize("content", [b"", b"t,0", b"t,0,x", b" \n\n", b'"t,0,1', b"\xff"])
def test_a_damaged_file_of_offsets_is_refused(content, tmp_path):
    file = tmp_path / "offsets.csv"
    file.write_bytes(content)
    with pytest.raises(InvalidInput):
        group_offsets._read_file(str(file), only_group="g")


def test_a_file_of_offsets_is_bounded(tmp_path, monkeypatch):
    monkeypatch.setattr(user_files, "OFFSETS", user_files.OFFSETS._replace(bytes_max=len("t,0,1")))
    file = tmp_path / "offsets.csv"
    file.write_text("t,0,1")
    assert group_offsets._read_file(str(file), only_group="g") == {"g": {TopicPartition("t", 0): 1}}
    file.write_text("t,0,12")
    with pytest.raises(InvalidInput, match="is too large"):
        group_offsets._read_file(str(file), only_group="g")


def test_a_name_cannot_add_a_line_to_a_table():
    assert format_row({"GROUP": "a\nb\x1b"}, {"GROUP": 0}).isprintable()
