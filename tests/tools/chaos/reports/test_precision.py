"""A verdict says what its times include, and how precise they are."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.cli.reports.verdict import VerdictFormat, print_verdict
from kcluster.tools.chaos.reports.report import TransactionCounts
from tests.support.chaos.reports import run_with, small

pytestmark = pytest.mark.parametrize("output_format", [VerdictFormat.TABLE, VerdictFormat.HTML])

SETTINGS = replace(small().load, gap_resolution_ms=1200)


def test_latencies_name_the_linger_and_gaps_their_resolution(
    output_format: VerdictFormat, capsys: pytest.CaptureFixture[str]
) -> None:
    print_verdict(run_with(small(load=SETTINGS)), output_format)
    printed = capsys.readouterr().out
    assert "including 5 ms of linger.ms" in printed
    assert "got records every 1,200 ms" in printed


def test_a_verdict_without_times_has_no_notes_about_them(
    output_format: VerdictFormat, capsys: pytest.CaptureFixture[str]
) -> None:
    print_verdict(run_with(small(load=SETTINGS, p50_ms=None, longest_gap_ms=None)), output_format)
    printed = capsys.readouterr().out
    assert "linger.ms" not in printed
    assert "got records every" not in printed


def test_the_time_to_commit_is_that_of_the_whole_transaction(
    output_format: VerdictFormat, capsys: pytest.CaptureFixture[str]
) -> None:
    print_verdict(run_with(small(transactions=TransactionCounts(1, 0, 0))), output_format)
    printed = capsys.readouterr().out
    assert "from the beginning of the transaction" in printed
    assert "got records every" not in printed
