"""The sentences about a checked load, its faults and its program, for all formats."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kcluster.basics.wording import duration_text, pluralize
from kcluster.tools.chaos.load.service_gaps import SERVICE_MS, OutageSummary
from kcluster.tools.chaos.load_checks.anomaly_causes import OF_SHARE_GROUPS, WORDS
from kcluster.tools.chaos.reports.report import AnomalyReport, LoadReport, ShareCounts
from kcluster.tools.chaos.reports.run_report import RunReport

SHOWN_MAX: Final = 10
"""How many findings of one anomaly are printed."""


def fault_count_sentence(report: RunReport) -> str:
    count = report.faults_struck or 0
    faults = {0: "no fault was", 1: "1 fault was"}.get(count, f"{count:,} faults were")
    text = (
        f"{faults} triggered {'while the program ran' if report.has_program else 'during the run'}"
    )
    if report.has_too_few_faults:
        return f"{text}, but --min-faults is {report.min_faults:,}"
    return text if count else f"{text}, so the result says nothing about failures"


def describe_exit(code: int | None) -> str:
    """Describe how the user's program exited. `code` is None if it had to be stopped."""
    if code is None:
        return "the program still ran at the end and was stopped, so its result is unknown"
    return f"the program exited with code {code}"


def describe_load_problem(report: LoadReport) -> str:
    """Say why the verdict of a load is not ok."""
    topic = f"topic {report.load.topic}"
    if not report.has_begun:
        return f"nothing was written to {topic}, because {report.notes[0]}"
    if report.verdict == "incomplete":
        return f"in {topic}, {verdict_sentence(report)}"
    if report.lost and report.load.acks != 0:
        return f"{report.lost:,} lost of {pluralize(report.acknowledged, 'record')} in {topic}"
    broken = [name for name, anomaly in sorted_anomalies(report) if anomaly.is_promised]
    return f"a guarantee does not hold in {topic}: {', '.join(broken)}"


def verdict_sentence(report: LoadReport) -> str:
    match report.verdict:
        case "ok" if report.load.acks == 0:
            return "no record was acknowledged, so none can be missing"
        case "ok" if report.anomalies:
            return "no acknowledged record is missing"
        case "ok" if (share := report.share) is not None:
            outcome = "accepted, or archived at the delivery limit"
            if unproven := share.probably_accepted + share.probably_archived:
                proven = pluralize(share.accepted + share.archived, "record")
                return f"{proven} {outcome}; for {unproven:,} more, that cannot be proven"
            return f"every acknowledged record was {outcome}"
        case "incomplete" if not report.sent:
            return "the load ended before it had sent a record, so nothing was checked"
        case "incomplete" if report.lacks_acknowledgements:
            return "no record was acknowledged, so nothing was checked"
        case "incomplete" if report.share is not None and not report.share.is_complete:
            return "not every record is known to be accepted, or archived at the delivery limit"
        case "incomplete" if report.expired:
            return "not all records could be checked; no loss was found among the others"
        case "ok" if report.transactions is not None:
            return "every committed record can be read, and no aborted one"
        case "ok" if report.expired:
            return f"no acknowledged record is lost; retention has deleted {report.expired:,}"
        case "ok":
            return "every acknowledged record is there once, and in order"
        case "violated":
            return "a guarantee does not hold"
        case "lost":
            return f"missing: {pluralize(report.lost, 'acknowledged record')}"
    return f"{_describe_unchecked(report)}; no loss was found"


def _describe_unchecked(report: LoadReport) -> str:
    """Say what an incomplete check has left out."""
    partitions = report.load.partitions
    unchecked = len(report.unchecked_partitions)
    behind = sum(not replica.is_in_sync for replica in report.replicas)
    unread = sum(bool(replica.problem) for replica in report.replicas)
    if unchecked:
        return f"{unchecked:,} of {pluralize(partitions, 'partition')} could not be checked"
    if unread:
        return f"{pluralize(unread, 'replica')} could not be read"
    if behind:
        return f"{pluralize(behind, 'replica')} may be behind"
    return "the check did not finish"


def replicas_read_note(report: LoadReport) -> str:
    """Return the words that say how many replicas were read, and how far."""
    whole = [replica for replica in report.replicas if not replica.problem]
    text = f"{len(whole)} of {pluralize(len(report.replicas), 'replica')} read"
    if unknown := sum(not replica.is_high_watermark_known for replica in whole):
        return f"{text}, {unknown:,} of them without a known high watermark"
    return f"{text} to their high watermark"


def share_outcome_rows(share: ShareCounts) -> Iterator[tuple[str, int, str]]:
    """Yield a name, a count and an explanation for each outcome of records in a share group."""
    yield "accepted", share.accepted, "a broker has confirmed it"
    yield "archived", share.archived, f"after {share.delivery_limit} deliveries"
    for row in (
        ("probably accepted", share.probably_accepted, "no confirmation has arrived"),
        ("probably archived", share.probably_archived, "no member has seen the last delivery"),
        ("unexplained", share.unexplained, "skipped, or delivered only in lost responses"),
        ("unfinished", share.unfinished, "neither accepted nor archived at the end"),
    ):
        if row[1]:
            yield row


def sorted_anomalies(report: LoadReport) -> list[tuple[str, AnomalyReport]]:
    """Return the anomalies with their names: first those that violate a guarantee, and lost records
    before others."""
    ranks = {name: rank for rank, name in enumerate(WORDS)}
    by_kind = sorted(report.anomalies.items(), key=lambda item: ranks.get(item[0], len(ranks)))
    return sorted(by_kind, key=lambda item: not item[1].is_promised)


def anomaly_heading(name: str, anomaly: AnomalyReport, report: LoadReport) -> str:
    """Return a heading with the anomaly's name, its name in Jepsen, its count, and when Kafka
    allows it."""
    published = f" ({anomaly.jepsen} in Jepsen)" if anomaly.jepsen not in ("", name) else ""
    text = f"{name}{published}: {anomaly.count:,}"
    if anomaly.is_promised:
        return text
    return f"{text}, which can happen {_when_kafka_allows(name, report)}"


def _when_kafka_allows(name: str, report: LoadReport) -> str:
    if report.load.acks != -1 and name not in OF_SHARE_GROUPS:
        return f"with acks={report.load.acks}"
    if name in ("duplicate", "reordering"):
        return "with a producer that is not idempotent"
    return "after an unclean election, and when all replicas lose data"


def anomaly_details(name: str, anomaly: AnomalyReport, report: LoadReport) -> Iterator[str]:
    """Yield lines that say where an anomaly was found, and its cause."""
    findings = [str(finding) for finding in report.findings if finding.anomaly == name]
    yield from findings[:SHOWN_MAX]
    if len(findings) > SHOWN_MAX:
        yield f"and in {pluralize(len(findings) - SHOWN_MAX, 'other place')}"
    if not findings:
        yield from anomaly.examples


def writer_and_reader_outages(report: LoadReport) -> list[tuple[str, OutageSummary]]:
    """The times without service of the writers and of the readers, as far as they are known."""
    both = ("writers", report.writers_waited), ("readers", report.readers_waited)
    return [(who, outage) for who, outage in both if outage is not None]


def latency_scope_note(report: LoadReport) -> str:
    """Return the words that say what the latencies of the report include."""
    if report.transactions is not None:
        return "from the beginning of the transaction"
    return f"from the send, including {report.load.linger_ms} ms of linger.ms and any retries"


def gap_resolution_note(report: LoadReport) -> str:
    """Return the sentence that says how precise the gaps and the time without service are, or "" if
    the report has no gaps or no resolution."""
    resolution_ms = report.load.gap_resolution_ms
    if resolution_ms is None or report.longest_gap_ms is None:
        return ""
    return (
        f"each partition got records every {resolution_ms:,} ms, so an outage can be that much"
        " longer than measured"
    )


def describe_outage(outage: OutageSummary) -> str:
    """Describe the time without service, such as "1,204 ms in 2 parts, the longest 900 ms"."""
    if not outage.times:
        return f"never for {SERVICE_MS} ms or more"
    total = duration_text(outage.total_ms, is_precise=True)
    longest = duration_text(outage.longest_ms, is_precise=True)
    if outage.times == 1:
        return total
    return f"{total} in {outage.times:,} parts, the longest {longest}"


def describe_load(report: LoadReport) -> list[str]:
    """Return all lines about a load but its notes."""
    conclusion = f"{replicas_read_note(report)}; {verdict_sentence(report)}"
    return [*_figure_lines(report), *_finding_lines(report), conclusion]


def _figure_lines(report: LoadReport) -> Iterator[str]:
    load = report.load
    rate = f"{report.records_per_s:,.0f} records/s"
    yield f"{rate} of {load.value_bytes} bytes to {load.topic}, {load.seconds:.1f} s"
    if report.transactions is None:
        yield (
            f"sent {report.sent:,}  acknowledged {report.acknowledged:,}  failed {report.failed:,}"
            f"  unknown {report.unknown:,} ({report.unknown_written:,} written)"
        )
    else:
        ended = report.transactions
        yield (
            f"transactions: committed {ended.committed:,}  aborted {ended.aborted:,}"
            f"  unknown {ended.unknown:,}"
        )
        yield (
            f"records: sent {report.sent:,}  committed {report.acknowledged:,}  others in the log"
            f" {report.unknown_written:,}"
        )
    if report.p50_ms is not None and report.p99_ms is not None:
        what = "acknowledge" if report.transactions is None else "commit a transaction"
        latencies = f"p50 {report.p50_ms:.1f} ms  p99 {report.p99_ms:.1f} ms"
        yield f"time to {what}: {latencies}  ({latency_scope_note(report)})"
    if report.longest_gap_ms is not None and report.longest_partition_gap_ms is not None:
        yield (
            f"longest time without an acknowledgement: {report.longest_gap_ms:,.0f} ms; in a single"
            f" partition {report.longest_partition_gap_ms:,.0f} ms"
        )
    for who, outage in writer_and_reader_outages(report):
        yield f"time without service for {who}: {describe_outage(outage)}"
    if resolution := gap_resolution_note(report):
        yield resolution
    if load.readers:
        yield f"read {pluralize(report.polled, 'record')}, {report.repeated:,} of them repeatedly"
    if report.share is not None:
        yield f"share group {load.group}:"
        for name, count, note in share_outcome_rows(report.share):
            yield f"    {name} {count:,}: {note}"


def _finding_lines(report: LoadReport) -> Iterator[str]:
    """Yield the errors of the writers, and the counts and places of anomalies."""
    for error, count in sorted(report.errors.items()):
        yield f"failed with {error}: {count:,}"
    yield (
        f"lost {report.lost:,}  duplicated {report.duplicated:,}"
        f"  reordered {report.reordered:,}  diverged {report.diverged:,}"
        + (f"  expired {report.expired:,}" if report.expired else "")
    )
    for name, anomaly in sorted_anomalies(report):
        yield anomaly_heading(name, anomaly, report)
        for line in anomaly_details(name, anomaly, report):
            yield f"    {line}"
