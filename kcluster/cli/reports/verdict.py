"""Prints the verdict of a load in each format, for all commands that have one."""

from __future__ import annotations

import enum
import shlex
from typing import TYPE_CHECKING, Annotated

import typer

from kcluster.basics.wording import pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.parameters import shared_option, value_source
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_UNHEALTHY

if TYPE_CHECKING:
    from kcluster.observe.topic_impact import TopicImpact
    from kcluster.tools.chaos.load.status_files import LoadVerdict
    from kcluster.tools.chaos.reports.report import LoadReport


class VerdictFormat(enum.StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    JUNIT = "junit"
    HTML = "html"


VerdictOutput = Annotated[
    VerdictFormat,
    shared_option(
        "-o, --output", "Output format: text, JSON, JUnit XML, or a page with a timeline."
    ),
]

MaxOutage = Annotated[
    str | None,
    shared_option(
        "--max-outage TIME",
        "Exit with code 11 if a partition takes no writes for longer than this, even during an"
        " ordinary failover.",
    ),
]

NOT_REPEATED = ("output_format", "progress")
"""The parameters that `rebuild_command_line` leaves out, because they only affect the output."""


def store_report(report: LoadReport, cluster: str, command: str) -> LoadReport:
    """Store the report for `chaos report`, and return it.

    The report first gets the command that repeats the run.
    """
    import msgspec

    from kcluster.tools.chaos.reports import last_verdict

    report = msgspec.structs.replace(report, command=command)
    if problem := last_verdict.save_report(report, cluster, None):
        output.note(problem)
    return report


def rebuild_command_line(context: typer.Context, **random_options: object) -> str:
    """Return the command line of this command, with the options that the user has set in any way.

    `random_options` has options that were chosen at random, such as a seed.
    """
    words = ["kcluster", *context.command_path.split()[1:]]
    arguments: list[str] = []
    for param in context.command.params:
        name = param.name or ""
        value = random_options.get(name, context.params.get(name))
        is_given = name in random_options or value_source(context, name) != "DEFAULT"
        if not is_given or value is None or name in NOT_REPEATED:
            continue
        items = value if isinstance(value, list | tuple) else [value]
        texts = [f"{item:.15g}" if isinstance(item, float) else str(item) for item in items]
        if param.param_type_name == "argument":
            if texts[0].startswith("-") or name == "program":
                arguments.append("--")
            arguments += texts
        elif isinstance(value, bool):
            words += [param.opts[-1]] if value else param.secondary_opts[-1:]
        else:
            words += [word for text in texts for word in (param.opts[-1], text)]
    return shlex.join([*words, *arguments])


def print_verdict(report: LoadReport, output_format: VerdictFormat) -> None:
    match output_format:
        case VerdictFormat.JSON:
            output.print_json(as_json(report))
        case VerdictFormat.JUNIT:
            from kcluster.tools.chaos.reports import junit

            output.print_document(junit.render_junit(report))
        case VerdictFormat.HTML:
            from kcluster.tools.chaos.reports import html_page

            output.print_document(html_page.render_html(report))
        case _:
            print_text_report(report, is_wide=output_format is VerdictFormat.WIDE)


def as_json(report: LoadReport) -> dict[str, object]:
    from kcluster.tools.chaos.reports import wording

    return wording.as_json(report)


def exit_code(verdict: LoadVerdict) -> int:
    if verdict in ("incomplete", "untested"):
        return EXIT_UNHEALTHY
    return 0 if verdict == "ok" else EXIT_CHECK_FAILED


def print_text_report(
    report: LoadReport, *, is_wide: bool = False, has_impact: bool = True
) -> None:
    from kcluster.tools.chaos.reports import wording

    _print_figures(report)
    if report.other_topics is not None and has_impact:
        print_impact(report.other_topics, has_own_topic=True, is_wide=is_wide)
    print_findings(report)
    output.print_line(f"{wording.replicas_read_note(report)}; {wording.verdict_sentence(report)}")


def print_impact(impact: TopicImpact, *, has_own_topic: bool, is_wide: bool) -> None:
    """Print what has happened to the topics that the run has not written to."""
    from kcluster.observe.impact_texts import describe_impact

    for line in describe_impact(impact, has_own_topic=has_own_topic, is_wide=is_wide):
        if line.mark:
            output.print_marked_line(line.mark, line.text)
        else:
            output.print_line(line.text)


def _print_figures(report: LoadReport) -> None:
    from kcluster.tools.chaos.reports import wording

    if struck := wording.fault_count_sentence(report):
        output.print_line(f"warning: {struck}" if wording.few_faults_warning(report) else struck)
    load = report.load
    rate = f"{report.records_per_s:,.0f} records/s"
    output.print_line(f"{rate} of {load.value_bytes} bytes to {load.topic}, {load.seconds:.1f} s")
    if report.transactions is None:
        output.print_line(
            f"sent {report.sent:,}  acknowledged {report.acknowledged:,}  failed {report.failed:,}"
            f"  unknown {report.unknown:,} ({report.unknown_written:,} written)"
        )
    else:
        ended = report.transactions
        output.print_line(
            f"transactions: committed {ended.committed:,}  aborted {ended.aborted:,}"
            f"  unknown {ended.unknown:,}"
        )
        output.print_line(
            f"records: sent {report.sent:,}  committed {report.acknowledged:,}  others in the log"
            f" {report.unknown_written:,}"
        )
    if report.p50_ms is not None and report.p99_ms is not None:
        what = "acknowledge" if report.transactions is None else "commit a transaction"
        latencies = f"p50 {report.p50_ms:.1f} ms  p99 {report.p99_ms:.1f} ms"
        output.print_line(f"time to {what}: {latencies}  ({wording.latency_scope_note(report)})")
    if report.longest_gap_ms is not None and report.longest_partition_gap_ms is not None:
        output.print_line(
            f"longest time without an acknowledgement: {report.longest_gap_ms:,.0f} ms; in a single"
            f" partition {report.longest_partition_gap_ms:,.0f} ms"
        )
    for who, outage in wording.writer_and_reader_outages(report):
        output.print_line(f"time without service for {who}: {wording.describe_outage(outage)}")
    if resolution := wording.gap_resolution_note(report):
        output.print_line(resolution)
    if load.readers:
        records = pluralize(report.polled, "record")
        output.print_line(f"read {records}, {report.repeated:,} of them repeatedly")
    if report.share is not None:
        output.print_line(f"share group {load.group}:")
        for name, count, note in wording.share_outcome_rows(report.share):
            output.print_line(f"    {name} {count:,}: {note}")


def print_findings(report: LoadReport) -> None:
    """Print the errors of the writers, the counts and places of anomalies, and the notes."""
    from kcluster.tools.chaos.reports import wording

    for error, count in sorted(report.errors.items()):
        output.print_line(f"failed with {error}: {count:,}")
    output.print_line(
        f"{wording.counts_prefix(report)}lost {report.lost:,}  duplicated {report.duplicated:,}"
        f"  reordered {report.reordered:,}  diverged {report.diverged:,}"
        + (f"  expired {report.expired:,}" if report.expired else "")
    )
    if scope := wording.counts_scope_note(report):
        output.print_line(scope)
    for name, anomaly in wording.sorted_anomalies(report):
        output.print_line(wording.anomaly_heading(name, anomaly, report))
        for line in wording.anomaly_details(name, anomaly, report):
            output.print_line(f"    {line}")
    for hazard in report.program_warnings:
        output.print_line(f"warning: {hazard.text}")
    # The last note of a run with a program says how the program ended. --quiet must not hide this
    # note.
    has_program = report.has_program or report.program_exit_code is not None
    for number, note in enumerate(report.notes, 1):
        if has_program and number == len(report.notes):
            output.print_line(note)
        else:
            output.note(note)
