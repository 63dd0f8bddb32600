"""The histories are kept for a bug report, without passwords."""

from __future__ import annotations

import gzip
import json
import urllib.parse
from pathlib import Path

import msgspec
import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.printing.history_file import FILES_MAX, load_histories
from kcluster.tools.trials.program_checks.results import ResultRecord
from kcluster.tools.trials.program_checks.verdict import judge
from tests.support.trials import COUNT, Scripted, results


def test_the_file_leads_to_the_same_report(app: Scripted):
    app.leaves("hold-one", results(range(1, COUNT)))
    app.crashes("garbage", prints="no license")
    _, report = app.report()
    again = msgspec.to_builtins(judge(load_histories(Path(report["histories_file"]))))
    assert (again["verdict"], again["trials"]) == ("broken", report["trials"])


def test_a_green_verdict_keeps_the_histories_only_with_keep(app: Scripted):
    assert "histories" not in app.command()[2]
    assert not Path("home").exists()
    code, _, notes = app.command("--keep", "--trial", "hold-one")
    [file] = Path("home").glob("*/*.json.gz")
    assert (code, str(file.absolute()) in notes) == (0, True)
    assert file.parent.stat().st_mode & 0o077 == 0


def test_the_histories_of_a_run_without_verdict_are_kept(app: Scripted):
    app.references = [Unhealthy("the program does not read")] * 2
    assert load_histories(Path(app.report()[1]["histories_file"])).discarded


def test_a_password_that_is_also_a_word_of_the_file_leaves_it_readable(app: Scripted, monkeypatch):
    monkeypatch.setenv("DB", "postgresql://shop:topic@localhost/shop")
    app.crashes("hold-one", prints="<topic>")
    file = Path(app.report("--dependency", "DB")[1]["histories_file"])
    assert judge(load_histories(file)).trials[0].findings[0].examples == ["<***>"]


@pytest.mark.parametrize("password", ["Zq1-word", "Zq1head;Zq1tail", "Zq1ä\\ß'Zq1,x|Zq1"])
@pytest.mark.parametrize(
    ("variable", "form"),
    [
        ("PGPASSWORD", "{}"),
        ("REDISCLI_AUTH", "{}"),
        ("SPRING_APPLICATION_JSON", '{{"db.password": "{}"}}'),
        ("KAFKA_JAAS", 'Module required username="u" password="{}";'),
        ("", "--password={}"),
    ],
)
def test_the_file_has_no_password(app: Scripted, monkeypatch, password, variable, form):
    if variable:
        monkeypatch.setenv(variable, form.format(password))
    texts = [
        password,
        urllib.parse.quote(password),
        repr(password.encode()),
        json.dumps({"settings": json.dumps({"pw": password})}),
    ]
    leaks = [ResultRecord.parse(0, text, text, {"dsn": text}) for text in texts]
    app.leaves("hold-one", [*leaks, *results()])
    app.crashes("garbage", prints=" ".join(texts))
    options = ["--keep", "--trial"]
    for trial in ("hold-one", "garbage"):
        app.command(*options, trial, program="true" if variable else form.format(password))
        content = gzip.decompress(max(Path("home").glob("*/*.json.gz")).read_bytes()).decode()
        assert ("***" in content, "Zq1" in content) == (True, False)


def test_only_the_last_files_are_kept(app: Scripted):
    directory = Path("home", ".histories")
    directory.mkdir(parents=True)
    for number in range(FILES_MAX):
        (directory / f"1999010{number}-120000-1.json.gz").touch()
    app.command("--keep", "--trial", "hold-one")
    names = sorted(file.name for file in directory.iterdir())
    assert (len(names), names[0][:8]) == (FILES_MAX, "19990101")


def test_a_file_that_cannot_be_written_does_not_cost_the_verdict(app: Scripted):
    Path("home").touch()
    app.leaves("hold-one", results(range(1, COUNT)))
    code, _, notes = app.command()
    assert (code, "the histories cannot be kept" in notes) == (11, True)
