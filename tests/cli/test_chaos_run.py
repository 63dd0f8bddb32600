"""The verdict of `kcluster chaos run` says how many faults struck, and what became of the user's
program."""

from __future__ import annotations

import json
import re
import sys
import xml.etree.ElementTree as ET

import pytest
from msgspec.structs import replace

from kcluster.cli import main
from kcluster.cli.reports.verdict import VerdictFormat, exit_code, print_verdict
from kcluster.tools.chaos.reports import html_page, junit, last_verdict
from kcluster.tools.chaos.reports.report import LoadReport, with_fault_count
from kcluster.tools.chaos.scenarios import run as engine
from kcluster.tools.chaos.scenarios.run import with_program_result
from tests.support.chaos.reports import lost, small


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """A run discards the last verdict, which must not be that of the user."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


def test_report_shows_the_last_run_also_where_the_projects_file_names_a_cluster(tmp_path, capsys):
    (tmp_path / "kcluster.toml").write_text('cluster = "shop"\n')
    last_verdict.save_report(lost(is_promised=True), "chaos-1", None)
    assert main.run(["chaos", "report", "-o", "junit"]) == 0
    assert "<failure" in capsys.readouterr().out


@pytest.mark.parametrize(
    "words", [["kil-leader"], ["kill-leader", "--", "./missing"], ["split", "--min-fault", "3"]]
)
def test_report_fails_after_a_run_that_has_no_verdict(words):
    last_verdict.save_report(small(), "chaos-1", None)
    assert main.run(["chaos", "run", *words]) != 0
    assert main.run(["chaos", "report"]) != 0


def failed_cases(report: LoadReport) -> list[str | None]:
    [suite] = ET.fromstring(junit.render_junit(report))
    return [case.get("name") for case in suite if len(case)]


@pytest.mark.parametrize(
    ("verdict", "program_code", "command_code"),
    [
        ("ok", 0, 0),
        ("ok", None, 0),
        ("ok", 3, 3),
        ("incomplete", 0, 10),
        ("incomplete", None, 10),
        ("incomplete", 3, 3),
        ("untested", 0, 10),
        ("lost", 0, 11),
        ("violated", 3, 11),
    ],
)
def test_the_exit_code_tells_of_a_failed_check_then_of_the_program_then_of_an_incomplete_check(
    verdict: str, program_code: int | None, command_code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    report = with_program_result(replace(small(), verdict=verdict), program_code, [], [])
    monkeypatch.setattr(engine, "run_scenario", lambda *arguments: report)
    assert main.run(["chaos", "run", "kill-leader", "--", sys.executable]) == command_code


def test_each_format_has_the_exit_code_of_the_program_when_records_were_lost(
    capsys: pytest.CaptureFixture[str],
) -> None:
    report = with_program_result(lost(is_promised=False), 3, [], [])
    assert (exit_code(report.verdict), report.program_exit_code) == (11, 3)
    assert report.notes[-1] == "the program exited with code 3"
    assert failed_cases(report) == ["no acknowledged record is lost", junit.PROGRAM]
    assert 'exit code of the program</dt><dd class="bad">3' in html_page.render_html(report)
    print_verdict(report, VerdictFormat.TABLE)
    assert "exited with code 3" in capsys.readouterr().out, "--quiet would hide a note"


@pytest.mark.parametrize(
    ("struck", "least", "text", "outcome", "code"),
    [
        (2, 2, "2 faults were triggered while the program ran", "system-out", 0),
        (
            0,
            0,
            "no fault was triggered while the program ran, so this run says nothing",
            "skipped",
            0,
        ),
        (1, 2, "1 fault was triggered while the program ran, but --min-faults is 2", "failure", 10),
    ],
)
def test_each_format_says_first_how_many_faults_struck(
    struck: int, least: int, text: str, outcome: str, code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    report = with_fault_count(small(), struck, least, has_program=True)
    warning = "" if outcome == "system-out" else "warning: "

    def shown(output_format: VerdictFormat) -> str:
        print_verdict(report, output_format)
        return capsys.readouterr().out

    assert (exit_code(report.verdict), report.verdict) == (code, "untested" if code else "ok")
    assert shown(VerdictFormat.TABLE).startswith(warning + text)
    fields = json.loads(shown(VerdictFormat.JSON))
    assert list(fields.items())[1] == ("faults_struck", struck)
    if warning:
        assert text in fields["warning"]
    else:
        assert fields["warning"] is None
    [suite] = ET.fromstring(shown(VerdictFormat.JUNIT))
    [element] = suite[0]
    assert element.tag == outcome and text in str(element.text)
    assert (suite.get("failures"), suite.get("errors")) == (str(code // 10), "0")
    body = shown(VerdictFormat.HTML).partition("<body>")[2]
    assert re.sub("<.*?>", "", body).strip().startswith(warning.capitalize() + text)
    assert ('<header class="ok">' in body) == (not warning)


def test_too_few_faults_do_not_hide_lost_records() -> None:
    report = with_fault_count(lost(), 0, 1, has_program=False)
    assert (report.verdict, exit_code(report.verdict)) == ("violated", 11)
    assert failed_cases(report) == [junit.FAULTS, "no acknowledged record is lost"]


def test_the_verdict_says_when_the_program_has_no_topic_in_the_cluster() -> None:
    for topics in ([], ["theirs"]):
        notes = with_program_result(small(), 0, topics, []).notes
        assert ("has no topic" in str(notes)) == (not topics)


def test_a_program_that_was_stopped_has_not_failed() -> None:
    report = with_program_result(small(), None, [], [])
    assert (
        report.notes[-1]
        == "the program still ran at the end and was stopped, so its result is unknown"
    )
    assert failed_cases(report) == []
    [suite] = ET.fromstring(junit.render_junit(with_fault_count(report, 1, 0, has_program=True)))
    assert (suite[-1].get("name"), suite[-1][0].tag) == (junit.PROGRAM, "skipped")


def test_damage_in_a_topic_of_the_program_is_part_of_the_verdict() -> None:
    report = with_program_result(small(), 0, ["theirs"], ["theirs-0 on broker 2: bad CRC"])
    assert (report.verdict, exit_code(report.verdict)) == ("violated", 11)
    assert failed_cases(report) == ["replicas do not differ"]
    assert "theirs-0 on broker 2: bad CRC" in html_page.render_html(report)


def test_the_text_says_what_was_lost_and_ends_with_the_verdict(
    capsys: pytest.CaptureFixture[str],
) -> None:
    print_verdict(lost(text="orders-0, offset 7 lost"), VerdictFormat.TABLE)
    text = capsys.readouterr().out
    assert "lost 1  duplicated 0" in text
    assert "orders-0, offset 7 lost" in text
    assert text.endswith("a guarantee does not hold\n")
