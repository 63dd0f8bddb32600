"""The verdict of `kcluster chaos run` says what became of the user's program."""

from __future__ import annotations

import xml.etree.ElementTree as ET

from kcluster.chaos import junit, page
from kcluster.chaos.report import Report
from kcluster.cli.chaos_run import with_program
from tests.chaos.reports import lost, small


def failed_cases(report: Report) -> list[str | None]:
    [suite] = ET.fromstring(junit.document(report))
    return [case.get("name") for case in suite if len(case)]


def test_each_format_has_the_exit_code_of_the_program_when_records_were_lost() -> None:
    report = with_program(lost(is_promised=False), 3, [], [])
    assert (report.exit_code, report.program_exit_code) == (11, 3)
    assert report.notes == ["the program ended with exit code 3"]
    assert failed_cases(report) == ["no acknowledged record is lost", junit.PROGRAM]
    assert 'exit code of the program</dt><dd class="bad">3' in page.document(report)


def test_a_program_that_was_stopped_has_not_failed() -> None:
    report = with_program(small(), None, [], [])
    assert report.notes == ["the program still ran at the end, and was stopped"]
    assert failed_cases(report) == []


def test_damage_in_a_topic_of_the_program_is_part_of_the_verdict() -> None:
    report = with_program(small(), 0, ["theirs"], ["theirs-0 on broker 2: bad CRC"])
    assert (report.verdict, report.exit_code) == ("violated", 11)
    assert failed_cases(report) == ["replicas do not differ"]
    assert "theirs-0 on broker 2: bad CRC" in page.document(report)
