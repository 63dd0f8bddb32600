from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest

from kcluster.cli.reports.verdict import VerdictFormat, exit_code, print_verdict
from kcluster.tools.chaos.load_checks.client_hazards import Hazard
from kcluster.tools.chaos.reports import junit
from kcluster.tools.chaos.reports.report import AnomalyReport, LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from tests.support.chaos.reports import HOSTILE, failed_cases, largest, lost, run_with, small

ALLOWED = small(anomalies={"duplicate": AnomalyReport(3, False, ["an example"], "duplicate")})
UNKNOWN = small("violated", anomalies={"two-owners": AnomalyReport(1, True, ["of a group"])})


@pytest.mark.parametrize(
    ("load", "message"),
    [
        (small(), None),
        (ALLOWED, None),
        (lost(), "1 lost of 1,000 records in topic orders"),
        (lost(is_promised=False), "1 lost of 1,000 records in topic orders"),
        (UNKNOWN, "a guarantee does not hold in topic orders: two-owners"),
        (
            small("incomplete", notes=["no leader"]),
            "incomplete: in topic orders, the check did not finish; no loss was found",
        ),
    ],
)
def test_a_case_fails_when_the_command_does(load: LoadReport, message: str | None) -> None:
    report = RunReport.from_load(load)
    messages = {name: element.get("message") for name, element in failed_cases(report).items()}
    assert messages == ({"orders (kcluster's load)": message} if message else {})
    [suite] = ET.fromstring(junit.render_junit(report))
    assert len(suite.findall("testcase")) == int(suite.get("tests", "")) == 1
    failed = int(suite.get("failures", "")), int(suite.get("errors", ""))
    assert failed == {0: (0, 0), 11: (1, 0), 10: (0, 1)}[exit_code(report)]


def test_a_failure_has_the_place_and_the_cause() -> None:
    [failure] = failed_cases(run_with(lost())).values()
    assert failure.text is not None
    assert "orders-0, offset 7 lost: broker 3 was elected: SIGKILL" in failure.text


def test_text_of_clients_stays_text() -> None:
    suites = ET.fromstring(junit.render_junit(run_with(largest(HOSTILE))))
    assert {element.tag for element in suites.iter()} == {
        "testsuites",
        "testsuite",
        "testcase",
        "failure",
        "system-out",
    }


def test_all_formats_warn_of_the_program(
    capsys: pytest.CaptureFixture[str],
) -> None:
    hazards = [Hazard("acks", "out", "it writes with acks=0")]
    report = run_with(small(), has_program=True, program_warnings=hazards)
    for verdict_format in VerdictFormat:
        print_verdict(report, verdict_format)
        assert "it writes with acks=0" in capsys.readouterr().out.replace("\\", "")
    assert exit_code(report) == 0 and 'failures="0"' in junit.render_junit(report)
