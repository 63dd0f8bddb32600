"""No output of `kcluster test-app` has a password, or a part of one."""

from __future__ import annotations

import html
import io
import json
import urllib.parse
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.printing.secret_mask import SecretMask
from kcluster.tools.trials.program_checks.results import EXAMPLE_CHARACTERS, ResultRecord
from kcluster.tools.trials.runs import program_instance
from tests.support.trials import Scripted, results, setup_of

PASSWORD = "Zq1head&Zq1 tail@Zq1"


@pytest.mark.parametrize("output", ["table", "wide", "json", "junit"])
@pytest.mark.parametrize("place", ["problem", "printed", "result", "shortened result"])
def test_no_report_has_the_password_of_a_pair(app: Scripted, monkeypatch, output, place) -> None:
    for name, value in {"DB_HOST": "localhost", "DB_PORT": "1", "DB_PASSWORD": PASSWORD}.items():
        monkeypatch.setenv(name, value)
    if place == "problem":
        app.references = [Unhealthy("the command of --reset has failed", PASSWORD)] * 2
    elif place == "printed":
        app.crashes("hold-one", prints=PASSWORD)
    else:
        text = PASSWORD if place == "result" else "-" * (EXAMPLE_CHARACTERS - 10) + PASSWORD
        app.leaves("hold-one", [ResultRecord.from_value(text), *results()])
    options = ["--dependency", "DB_HOST:DB_PORT", "--trial", "hold-one", "--strict", "-o", output]
    _, printed, notes = app.command(*options)
    assert ("***" in printed, "Zq1" in printed + notes) == (True, False)


@pytest.mark.parametrize(
    ("variables", "text", "expected"),
    [
        ({"DB_PASSWORD": "shop"}, "shop in the workshop", "*** in the workshop"),
        ({"ALLOW_EMPTY_PASSWORD": "yes", "USE_TOKEN": "a"}, "yes, a", "yes, a"),
        ({"OTHER": "mongodb+srv://u:Zq1/a@Zq1@a,b"}, "u:Zq1/a@Zq1@a,b", "u:***@a,b"),
        (
            {"DB": "postgres://u:Zq1@Zq2@localhost:1"},
            'no host "Zq2@localhost"',
            'no host "***@localhost"',
        ),
        ({"DB": "Host=localhost;Port=1;Password=Zq1;Zq2=a"}, "no keyword Zq2", "no keyword ***"),
        ({"DB": "https://Zq1@localhost"}, "Zq1", "***"),
        ({"DB": "redis://:pw{run}@localhost"}, "pw7", "***"),
        ({"DB": "jdbc:teradata://localhost:1/PASSWORD=Zq1,A=b"}, "Zq1", "***"),
    ],
)
def test_what_a_driver_prints_of_a_password_is_hidden(monkeypatch, variables, text, expected):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert setup_of(dependencies=list(variables.keys() & {"DB"})).mask.hide(text) == expected


@pytest.mark.parametrize(
    "command",
    [
        "PGPASSWORD=Zq1word psql -c x",
        "db --password 'Zq1 word'",
        "db --pwd='Zq1 word'",
        "db --pass=Zq1word",
        "redis-cli -n 1 -a Zq1word flushdb",
        "mysql -h db -pZq1word; true",
        "curl -u admin:Zq1word localhost",
    ],
)
def test_a_password_in_a_command_is_hidden(command: str) -> None:
    hidden = setup_of(reset=command).mask.hide(command)
    assert hidden == command.replace("Zq1word", "***").replace("Zq1 word", "***")


ENCODINGS = {
    "form": urllib.parse.quote_plus,
    "bytes": lambda text: repr(text.encode())[2:-1],
    "JSON in JSON": lambda text: json.dumps(json.dumps(text)[1:-1])[1:-1],
    "JSON of Go": lambda text: text.replace("&", r"\u0026").replace("<", r"\u003c"),
    "HTML": html.escape,
}


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("password", ['Kx9@m"Pl\\q7 Wzé', "a&b<c&d9&Zk", "Пароль секрет1😀"])
def test_an_encoded_password_is_hidden_whole(password: str, encoding: str) -> None:
    assert SecretMask([password]).hide(f"({ENCODINGS[encoding](password)})") == "(***)"


@pytest.mark.parametrize(
    "line",
    [
        "{'password': 'Zq1 Zq1'}",
        "{Password:Zq1}",
        "host=h password=Zq1",
        "Authorization: Basic Zq1=",
    ],
)
def test_what_a_program_labels_as_a_password_is_hidden_in_its_output(line: str) -> None:
    assert "Zq1" not in SecretMask().hide_in_output(line, 0)


@pytest.mark.parametrize("mistake", [["--dependency", "DB_HOST"], ["--dependncy", "DB_HOST"]])
def test_a_hint_does_not_repeat_the_commands_of_the_user(app: Scripted, monkeypatch, mistake):
    monkeypatch.setenv("DB_HOST", "localhost")
    code, printed, notes = app.command(*mistake, "--reset=mysql -pZq1word", "--state", "db Zq1")
    assert (code, "Zq1" in printed + notes) == (2, False)
    assert "--dependency" in notes


@pytest.mark.parametrize("separator", ["", "\n", "😀"])
def test_the_cut_of_an_output_leaves_no_tail_of_a_secret(tmp_path: Path, separator: str) -> None:
    secret = separator.join(f"Zq{number}" for number in range(30))
    instance = program_instance.ProgramInstance(
        programs=SimpleNamespace(directory=tmp_path),
        environment={},
        log=tmp_path / "log",
        directory=tmp_path,
        relayed={},
        mask=SecretMask([secret]),
    )
    for padding in range(0, 100, 7):
        output = secret * 1000 + "-" * padding
        lines = instance.last_lines(io.BytesIO(output.encode()))
        assert set("".join(lines)) - {"-"} == {"*"}
