"""The sentences of a verdict, for text, JSON, HTML and JUnit XML."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from kcluster.basics.wording import duration_text, pluralize
from kcluster.observe.impact_texts import impact_sentence
from kcluster.tools.chaos.load.service_gaps import SERVICE_MS, OutageSummary
from kcluster.tools.chaos.load_checks.anomaly_causes import OF_SHARE_GROUPS, WORDS
from kcluster.tools.chaos.reports.report import AnomalyReport, LoadReport, ShareCounts

SHOWN_MAX: Final = 10
"""How many findings of one anomaly are printed."""

OWN_LOAD: Final = (
    "these counts are those of kcluster's own load, not of the program; to find out whether the"
    " program loses or duplicates records, use kcluster test-app"
)


def fault_count_sentence(report: LoadReport) -> str:
    """Return the sentence that says how many faults were triggered, or "" if they were not counted.
    Every format of the report begins with it."""
    count = report.faults_struck
    if count is None:
        return ""
    faults = {0: "no fault was", 1: "1 fault was"}.get(count, f"{count:,} faults were")
    text = f"{faults} triggered while the {'program' if report.has_program else 'load'} ran"
    if report.has_too_few_faults:
        return f"{text}, but --min-faults is {report.min_faults:,}"
    return text if count else f"{text}, so this run says nothing about failures"


def few_faults_warning(report: LoadReport) -> str:
    """Return a warning if no fault or too few were triggered, and otherwise ""."""
    if report.faults_struck == 0 or report.has_too_few_faults:
        return fault_count_sentence(report)
    return ""


def counts_scope_note(report: LoadReport) -> str:
    """Return the note that the counts are about kcluster's load and not the user's program, or ""
    if no program ran."""
    return OWN_LOAD if report.has_program else ""


def as_json(report: LoadReport) -> dict[str, object]:
    """Return the fields of the report for its JSON output. The number of faults and the warning
    about it come first."""
    return {
        "schema": report.schema,
        "faults_struck": report.faults_struck,
        "warning": few_faults_warning(report) or None,
        "scope": counts_scope_note(report) or None,
        **msgspec.structs.asdict(report),
    }


def describe_exit(code: int | None) -> str:
    """Describe how the user's program exited. `code` is None if it had to be stopped."""
    if code is None:
        return "the program still ran at the end and was stopped, so its result is unknown"
    return f"the program exited with code {code}"


def verdict_sentence(report: LoadReport) -> str:
    of_load = _load_sentence(report.of_load)
    if of_others := other_topics_sentence(report):
        return f"{of_others}; in topic {report.load.topic}, {of_load}"
    return of_load


def other_topics_sentence(report: LoadReport) -> str:
    return "" if report.other_topics is None else impact_sentence(report.other_topics)


def counts_prefix(report: LoadReport) -> str:
    """Return the words that keep the counts of the load from being read as those of all topics."""
    has_losses = report.other_topics is not None and bool(report.other_topics.losses)
    return f"in topic {report.load.topic}: " if has_losses else ""


def _load_sentence(report: LoadReport) -> str:
    match report.verdict:
        case "untested":
            return "no acknowledged record is missing, but too few faults were triggered"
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
        case "incomplete" if report.failed_steps:
            steps = "; ".join(report.failed_steps[:SHOWN_MAX])
            return f"the run is incomplete, because steps of the scenario failed: {steps}"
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


def unchecked_records_note(report: LoadReport) -> str:
    """Return why a loss could have gone unnoticed in a whole partition, or "" if it could not."""
    if report.of_load.verdict in ("ok", "untested"):
        return ""
    if report.lacks_acknowledgements:
        return "no record was acknowledged"
    return _describe_unchecked(report) if report.unchecked_partitions else ""


def replicas_read_note(report: LoadReport) -> str:
    """Return the words that say how many replicas were read, and how far."""
    whole = [replica for replica in report.replicas if not replica.problem]
    text = f"{len(whole)} of {pluralize(len(report.replicas), 'replica')} read"
    if unknown := sum(not replica.is_high_watermark_known for replica in whole):
        return f"{text}, {unknown:,} of them without a known high watermark"
    return f"{text} to their high watermark"


def kill_verdict(report: LoadReport, kills: str, failure: str = "") -> str:
    """Return the line with which the report of `kill-broker --check` begins. `kills` counts them,
    as in "3 kills". `failure` is `KillResult.failure`."""
    of_load = _kill_verdict_of_load(report.of_load, kills, failure)
    if of_others := other_topics_sentence(report):
        is_incomplete = report.verdict == "incomplete"
        return f"{'incomplete: ' if is_incomplete else ''}{of_others}; {of_load}"
    return of_load


def _kill_verdict_of_load(report: LoadReport, kills: str, failure: str) -> str:
    if not report.has_begun:
        return f"incomplete: nothing was checked, because {report.notes[0]}"
    count = pluralize(report.acknowledged, "record")
    topic = f"topic {report.load.topic}"
    records = f"{count} in {topic} through {kills}"
    waited = duration_text(report.longest_partition_gap_ms or 0)
    if given_up := report.unknown + report.failed:
        writers = f"writers waited {waited}, and gave up {pluralize(given_up, 'record')}"
    else:
        writers = f"writers waited at most {waited}"
    if report.verdict == "ok":
        but = f"{failure}, but " if failure else ""
        return f"{but}nothing lost in {topic}: {count} through {kills}; {writers}"
    if report.lost:
        return f"{report.lost:,} lost of {records}; {writers}"
    if report.verdict != "incomplete":
        return f"{_load_sentence(report)}: {records}; {writers}"
    if report.lacks_acknowledgements:
        return f"incomplete: {_load_sentence(report)} in {topic}; {writers}"
    return f"incomplete, as {_describe_unchecked(report)}: no loss found in {records}; {writers}"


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
