"""One function judges a run, and each format shows its verdict and the user's topics."""

from __future__ import annotations

import itertools
import json
import xml.etree.ElementTree as ET

import msgspec
import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.cli.reports.verdict import ROWS_MAX, VerdictFormat, print_verdict
from kcluster.observe.topic_impact import ReportedLoss, ReportedOutage, TopicImpact
from kcluster.tools.chaos.reports import junit
from kcluster.tools.chaos.reports.json_fields import as_json, from_json
from kcluster.tools.chaos.reports.run_report import RunFailure, RunReport
from kcluster.tools.chaos.reports.run_texts import compose_report
from kcluster.tools.chaos.reports.verdict import judge
from tests.support.chaos.reports import lost, small

LOSS = ReportedLoss(
    topic="clicks",
    partition=0,
    is_certain=True,
    reason="a reason",
    prevention="",
    records=7,
    first_offset=3,
    last_offset=9,
    causes=["acks_1"],
)
OUTAGE = ReportedOutage(
    topic="clicks",
    partition=0,
    began_ms=0,
    duration_ms=6_100,
    ms_by_state={"no_leader": 6_100},
    failover_ms=0,
    began_earlier=False,
    is_over=True,
    reason="only 1 replica",
    prevention="",
)

FACTS = [
    ("violated", 11, {"damaged_topics": {"clicks": ["clicks-0 on broker 2: bad CRC"]}}),
    ("violated", 11, {"of_load": lost()}),
    ("lost", 11, {"losses": [LOSS]}),
    ("outage", 11, {"outages": [OUTAGE]}),
    ("outage", 11, {"of_load": small(longest_partition_gap_ms=2_600.0)}),
    ("failed", 124, {"failure": RunFailure("a kill has timed out", 124)}),
    ("failed", 3, {"program_exit_code": 3}),
    ("interrupted", 130, {"is_interrupted": True}),
    ("incomplete", 10, {"failed_steps": ["kill-broker 9: no such broker"]}),
    ("incomplete", 10, {"are_losses_known": False, "unchecked": [TopicPartition("clicks", 0)]}),
    ("incomplete", 10, {"are_losses_known": False, "unknown_losses": "the ledger is full"}),
    ("incomplete", 10, {"losses": [replace(LOSS, is_certain=False, records=0)]}),
    ("incomplete", 10, {"outages": [replace(OUTAGE, duration_ms=5, is_over=False)]}),
    ("incomplete", 10, {"unknown": "events are missing"}),
    ("incomplete", 10, {"struck_topics": ["clicks"]}),
    ("incomplete", 10, {"deleted_topics": ["clicks"]}),
    ("incomplete", 10, {"of_load": small(load=replace(small().load, acks=0))}),
    ("incomplete", 10, {"of_load": small("incomplete")}),
    ("untested", 10, {"min_faults": 2}),
    ("ok", 0, {}),
]
"""Each fact that decides a verdict, with that verdict and its exit code; the worst first."""


def run(**facts) -> RunReport:
    """A run with `--max-outage 1s`, whose load writes to `orders`, and its program to `clicks`."""
    of_topics = {name: facts.pop(name) for name in TopicImpact.__struct_fields__ if name in facts}
    impact = replace(TopicImpact(acknowledged={"clicks": 8_999}, max_outage_ms=1_000), **of_topics)
    report = RunReport(
        of_load=small(faults_struck=1),
        other_topics=impact,
        faults_struck=1,
        has_program=True,
        program_exit_code=0,
    )
    return replace(report, **facts)


def shown(report: RunReport, output_format: str, capsys) -> str:
    print_verdict(report, VerdictFormat(output_format))
    return capsys.readouterr().out


def test_the_worst_of_any_two_facts_decides() -> None:
    for (name, code, worse), (*_, other) in itertools.combinations(FACTS, 2):
        verdict = judge(run(**other | worse))
        assert (verdict.name, verdict.exit_code) == (name, code), (worse, other)


@pytest.mark.parametrize(("name", "code", "facts"), FACTS)
def test_each_format_agrees_with_the_verdict(name, code, facts, capsys) -> None:
    report = run(**facts)
    is_wrong = code not in (0, 10, 130)
    is_open = code in (10, 130)
    fields = json.loads(shown(report, "json", capsys))
    assert (fields["verdict"], fields["exit_code"], bool(fields["problems"])) == (
        name,
        code,
        code != 0,
    )
    [suite] = ET.fromstring(shown(report, "junit", capsys))
    assert (suite.get("failures") != "0", suite.get("errors") != "0") == (is_wrong, is_open)
    mark = "✗" if is_wrong else "!" if is_open else "✓"
    assert shown(report, "table", capsys).startswith(f"{mark} your topics: 8,999 records ack")
    emoji = {"✗": "❌", "!": "⚠️", "✓": "✅"}[mark]
    assert shown(report, "markdown", capsys).startswith(f"### {emoji} your topics: 8,999 records")
    assert f'<header class="{name}">' in shown(report, "html", capsys)
    stored = from_json(msgspec.json.encode(as_json(report)))
    assert json.loads(shown(stored, "json", capsys)) == fields


def test_only_a_limit_makes_an_outage_count() -> None:
    load = small(longest_partition_gap_ms=2_600.0)
    facts = {"outages": [OUTAGE], "struck_topics": ["clicks"], "of_load": load}
    assert judge(run(**facts, max_outage_ms=None)).name == "ok"
    assert judge(run(of_load=small(longest_partition_gap_ms=60.0), max_outage_ms=10)).name == "ok"


def test_the_report_has_the_users_figures_and_one_row_for_the_load(capsys) -> None:
    acknowledged = {"clicks": 848, "views": 2, "__consumer_offsets": 40}
    failover_ms = {"views": 30, "idle": 30, "orders": 30}
    facts = {"losses": [LOSS], "outages": [OUTAGE], "max_outage_ms": None}
    report = run(acknowledged=acknowledged, failover_ms=failover_ms, **facts)
    assert [" ".join(line.split()) for line in shown(report, "table", capsys).splitlines()] == [
        "✗ your topics: 850 records acknowledged during the run, 7 lost",
        "1 fault was triggered while the program ran",
        "the program exited with code 0",
        "TOPIC ACKNOWLEDGED LOST LONGEST OUTAGE CAUSE",
        "clicks 848 7 6.1 s acks=1; only 1 replica",
        "views 2 0 30 ms failover",
        "orders (kcluster's load) 1,000 0 30 ms failover",
        "✗ clicks lost 7 acknowledged records (clicks-0, offsets 3 to 9): a reason",
        "! clicks-0 had no leader for 6.1 s: only 1 replica",
        "these times do not include the retries of clients",
    ]
    cases = ET.fromstring(junit.render_junit(report)).iter("testcase")
    assert [(case.get("name"), case[0].tag) for case in cases] == [
        ("clicks", "failure"),
        ("views", "system-out"),
        ("orders (kcluster's load)", "system-out"),
    ]


@pytest.mark.parametrize(
    ("facts", "ending", "lost_cell"),
    [
        ({"losses": [replace(LOSS, is_upper_bound=True)]}, "run, up to 7 lost", "up to 7"),
        (
            {"losses": [LOSS], "acknowledged": {"clicks": 2}},
            "run, 7 lost (including older ones)",
            "7",
        ),
        (
            {"are_losses_known": False, "unchecked": [TopicPartition("clicks", 0)]},
            "no loss found; incomplete: clicks could not be checked for lost records",
            "unknown",
        ),
    ],
)
def test_a_count_says_how_certain_it_is(facts, ending, lost_cell) -> None:
    parts = compose_report(run(**facts))
    assert parts.headline.text.endswith(ending)
    assert parts.rows[0].cells()[2] == lost_cell


@pytest.mark.parametrize(
    ("facts", "output_format", "has_details"),
    [
        ({}, "table", False),
        ({}, "markdown", False),
        ({}, "wide", True),
        ({"acknowledged": {}}, "table", True),
        ({"of_load": lost()}, "table", True),
        ({"of_load": lost()}, "markdown", True),
    ],
)
def test_the_details_of_the_load_need_a_reason(facts, output_format, has_details, capsys) -> None:
    assert ("records/s" in shown(run(**facts), output_format, capsys)) == has_details


def test_a_long_table_keeps_the_worst_rows(capsys) -> None:
    report = run(acknowledged={f"a{number}": 1 for number in range(ROWS_MAX)}, losses=[LOSS])
    lines = shown(report, "table", capsys).splitlines()
    assert lines[4].startswith("clicks ") and "and 2 further topics with -o wide" in lines
    assert "further topics" not in shown(report, "wide", capsys)


@pytest.mark.parametrize(
    ("fields", "name", "load_verdict"),
    [
        ({}, "ok", "ok"),
        ({"verdict": "untested", "faults_struck": 0, "min_faults": 1}, "untested", "ok"),
        (
            {"verdict": "lost", "load_verdict": "ok", "other_topics": {"losses": [LOSS]}},
            "lost",
            "ok",
        ),
    ],
)
def test_a_report_of_an_earlier_release_opens(fields, name, load_verdict, capsys) -> None:
    report = from_json(msgspec.json.encode(msgspec.structs.asdict(small()) | fields))
    assert (judge(report).name, report.of_load.verdict) == (name, load_verdict)
    assert all(shown(report, output_format, capsys) for output_format in VerdictFormat)
