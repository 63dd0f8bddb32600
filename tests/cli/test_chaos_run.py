"""The verdict of `kcluster chaos run` says how many faults struck, and what became of the user's
program."""

from __future__ import annotations

import json
import sys
import xml.etree.ElementTree as ET
from collections.abc import Callable

import pytest

from kcluster.cli import main
from kcluster.cli.reports.verdict import VerdictFormat, exit_code, print_verdict
from kcluster.tools.chaos.reports import html_page, junit, last_verdict
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.verdict import judge
from kcluster.tools.chaos.scenarios import run as engine
from tests.support.chaos.reports import failed_cases, lost, run_with, small

LOAD = "orders (kcluster's load)"


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """A run discards the last verdict, which must not be that of the user."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


def test_report_shows_the_last_run_also_where_the_projects_file_names_a_cluster(tmp_path, capsys):
    (tmp_path / "kcluster.toml").write_text('cluster = "shop"\n')
    last_verdict.save_report(run_with(lost(is_promised=True)), "chaos-1")
    assert main.run(["chaos", "report", "-o", "junit"]) == 0
    assert "<failure" in capsys.readouterr().out


@pytest.mark.parametrize(
    "words", [["kil-leader"], ["kill-leader", "--", "./missing"], ["split", "--min-fault", "3"]]
)
def test_report_fails_after_a_run_that_has_no_verdict(words):
    last_verdict.save_report(run_with(small()), "chaos-1")
    assert main.run(["chaos", "run", *words]) != 0
    assert main.run(["chaos", "report"]) != 0


@pytest.mark.parametrize(
    ("line", "is_run"),
    [
        ("load --rate fast", True),
        ("kill-broker 1 --check --times 0", True),
        ("kill-broker 1 --wait recovered", True),
        ("kill-broker 1 --check --dry-run", False),
        ("kill-broker 1 --wait elected", False),
    ],
)
def test_only_a_run_that_is_refused_discards_the_last_report(line: str, is_run: bool) -> None:
    last_verdict.save_report(run_with(small()), "chaos-1")
    assert main.run(line.split()) != 0
    assert (main.run(["chaos", "report"]) != 0) == is_run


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
    report = run_with(
        small("ok" if verdict == "untested" else verdict),
        min_faults=int(verdict == "untested"),
        has_program=True,
        program_exit_code=program_code,
    )
    monkeypatch.setattr(engine, "run_scenario", lambda *arguments: report)
    assert main.run(["chaos", "run", "kill-leader", "--", sys.executable]) == command_code


def test_each_format_has_the_exit_code_of_the_program_when_records_were_lost(
    capsys: pytest.CaptureFixture[str],
) -> None:
    report = run_with(lost(is_promised=False), has_program=True, program_exit_code=3)
    assert exit_code(report) == 11
    assert list(failed_cases(report)) == [LOAD, junit.RUN]
    assert failed_cases(report)[junit.RUN].get("message") == "the program exited with code 3"
    assert '<p class="wrong">the program exited with code 3' in html_page.render_html(report)
    print_verdict(report, VerdictFormat.JSON)
    assert json.loads(capsys.readouterr().out)["program_exit_code"] == 3
    print_verdict(report, VerdictFormat.TABLE)
    assert "exited with code 3" in capsys.readouterr().out, "--quiet would hide a note"


@pytest.mark.parametrize(
    ("struck", "least", "text", "code"),
    [
        (2, 2, "2 faults were triggered while the program ran", 0),
        (0, 0, "no fault was triggered while the program ran, so the result says nothing", 0),
        (1, 2, "1 fault was triggered while the program ran, but --min-faults is 2", 10),
    ],
)
def test_each_format_says_above_its_table_how_many_faults_struck(
    struck: int, least: int, text: str, code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    report = run_with(small(), faults_struck=struck, min_faults=least, has_program=True)
    is_warning = struck < max(least, 1)

    def shown(output_format: VerdictFormat) -> str:
        print_verdict(report, output_format)
        return capsys.readouterr().out

    assert (exit_code(report), judge(report).name) == (code, "untested" if code else "ok")
    [line] = [line for line in shown(VerdictFormat.TABLE).splitlines()[:2] if text in line]
    assert line.startswith("! ") == is_warning
    fields = json.loads(shown(VerdictFormat.JSON))
    assert (fields["faults_struck"], fields["problems"]) == (struck, [text] if code else [])
    [suite] = ET.fromstring(shown(VerdictFormat.JUNIT))
    assert text in suite.findtext("system-out", "")
    assert (suite.get("failures"), suite.get("errors")) == ("0", str(code // 10))
    header = shown(VerdictFormat.HTML).partition("<body>")[2].partition("</header>")[0]
    assert text in header
    assert ('<header class="ok">' in header) == (not is_warning)


def test_too_few_faults_do_not_hide_lost_records() -> None:
    report = run_with(lost(), faults_struck=0, min_faults=1)
    assert (judge(report).name, exit_code(report)) == ("violated", 11)
    outcomes = {name: element.tag for name, element in failed_cases(report).items()}
    assert outcomes == {LOAD: "failure", junit.RUN: "error"}


def test_a_program_that_was_stopped_has_not_failed(capsys: pytest.CaptureFixture[str]) -> None:
    report = run_with(small(), faults_struck=1, has_program=True, program_exit_code=None)
    assert (exit_code(report), failed_cases(report)) == (0, {})
    text = "the program still ran at the end and was stopped, so its result is unknown"
    for output_format in (VerdictFormat.TABLE, VerdictFormat.JUNIT, VerdictFormat.HTML):
        print_verdict(report, output_format)
        assert text in capsys.readouterr().out


def test_damage_in_a_topic_of_the_program_is_part_of_the_verdict() -> None:
    place = "theirs-0 on broker 2: bad CRC"
    report = run_with(small(), has_program=True, damaged_topics={"theirs": [place]})
    assert (judge(report).name, exit_code(report)) == ("violated", 11)
    assert list(failed_cases(report)) == ["theirs"]
    assert place in str(failed_cases(report)["theirs"].text)
    assert place in html_page.render_html(report)


@pytest.mark.parametrize("make_report", [RunReport.from_load, run_with])
def test_the_text_says_what_was_lost_and_ends_with_the_verdict(
    make_report: Callable[[LoadReport], RunReport],
    capsys: pytest.CaptureFixture[str],
) -> None:
    print_verdict(make_report(lost(text="orders-0, offset 7 lost")), VerdictFormat.TABLE)
    text = capsys.readouterr().out
    assert "lost 1  duplicated 0" in text
    assert "orders-0, offset 7 lost" in text
    assert text.endswith("a guarantee does not hold\n")
