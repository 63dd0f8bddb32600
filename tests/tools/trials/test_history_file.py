"""The histories are kept for a bug report, without passwords."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import msgspec
import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.checker.results import ResultRecord
from kcluster.tools.trials.checker.verdict import judge
from kcluster.tools.trials.history_file import FILES_MAX, load_histories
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


@pytest.mark.parametrize("password", ["s3cret-word", "topic", "pä\\ß'w\"ort"])
def test_the_file_has_no_password(app: Scripted, monkeypatch, password):
    monkeypatch.setenv("DB", f"postgresql://shop:{password}@localhost/shop")
    monkeypatch.setenv("PGPASSWORD", "other-secret")
    text = f"<{password}> <other-secret>"
    leak = ResultRecord.parse(0, text, json.dumps({"dsn": text}), {"dsn": text})
    app.leaves("hold-one", [leak, *results(range(1, COUNT))])
    app.crashes("garbage", prints=text)
    _, report = app.report("--dependency", "DB")
    file = Path(report["histories_file"])
    content = gzip.decompress(file.read_bytes()).decode()
    assert content.count("<***> <***>") == content.count("> <") > 0
    assert judge(load_histories(file)).verdict == "broken"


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
