from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from msgspec.structs import replace

from kcluster.cli.reports.verdict import VerdictFormat, exit_code, print_verdict
from kcluster.tools.chaos.load_checks.client_hazards import Hazard
from kcluster.tools.chaos.reports import junit
from kcluster.tools.chaos.reports.report import AnomalyReport, LoadReport
from tests.support.chaos.reports import HOSTILE, largest, lost, small

ALLOWED = small(anomalies={"duplicate": AnomalyReport(3, False, ["an example"], "duplicate")})
UNKNOWN = small("violated", anomalies={"two-owners": AnomalyReport(1, True, ["of a group"])})


@pytest.mark.parametrize(
    ("report", "wrong"),
    [
        (small(), []),
        (ALLOWED, []),
        (lost(), ["no acknowledged record is lost"]),
        (lost(is_promised=False), ["no acknowledged record is lost"]),
        (UNKNOWN, [junit.GROUPS]),
        (small("incomplete", notes=["no leader"]), [junit.COMPLETE]),
    ],
)
def test_a_case_fails_when_the_command_does(report: LoadReport, wrong: list[str]) -> None:
    [suite] = ET.fromstring(junit.render_junit(report))
    assert [case.get("name") for case in suite if len(case)] == wrong
    assert len(suite) == int(suite.get("tests", "")) == len(junit.CASES) + 2
    failed = int(suite.get("failures", "")), int(suite.get("errors", ""))
    assert failed == {0: (0, 0), 11: (1, 0), 10: (0, 1)}[exit_code(report.verdict)]


def test_a_failure_has_the_place_and_the_cause() -> None:
    [failure] = ET.fromstring(junit.render_junit(lost())).iter("failure")
    assert failure.text is not None
    assert "orders-0, offset 7 lost: broker 3 was elected: SIGKILL" in failure.text


def test_text_of_clients_stays_text() -> None:
    suites = ET.fromstring(junit.render_junit(largest(HOSTILE)))
    assert {element.tag for element in suites.iter()} == {
        "testsuites",
        "testsuite",
        "testcase",
        "failure",
    }


def test_all_formats_say_what_the_counts_are_about_and_warn_of_the_program(
    capsys: pytest.CaptureFixture[str],
) -> None:
    hazards = [Hazard("acks", "out", "it writes with acks=0")]
    report = replace(small(), has_program=True, program_warnings=hazards)
    for verdict_format in VerdictFormat:
        print_verdict(report, verdict_format)
        printed = capsys.readouterr().out
        assert "kcluster test-app" in printed and "it writes with acks=0" in printed
        print_verdict(small(), verdict_format)
        assert "test-app" not in capsys.readouterr().out
    assert exit_code(report.verdict) == 0 and 'failures="0"' in junit.render_junit(report)
