"""Compares what kcluster says about losses with what the producers and a final read have seen.

delivery reports and the final read  <-->  `losses` of `status -o json`
                                     <-->  the front end, the text of `status`, `doctor`, `why`
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any

from kcluster.errors import EXIT_CHECK_FAILED
from tests.support.commands import kcluster
from tests.support.live.loss_faults import Fault, Scene
from tests.support.live.loss_front_ends import LostRange, Report, causes_in, totals_in, totals_of
from tests.support.live.loss_writers import StoredRecord, Stream, Write, Writer, read_logs

Log = Mapping[int, StoredRecord]

OFFSETS = re.compile(r"offsets? (\d+)(?: to (\d+))?")


def check_cluster(scene: Scene) -> list[LostRange]:
    """Repair the cluster and stop the writers. Return the losses that `status` has, after they have
    been compared with the truth and with the other commands."""
    cluster = scene.cluster
    cluster.repair()
    scene.wait_for_writes()
    scene.writers.stop()
    logs = read_logs(cluster.bootstrap, scene.topics)
    # A loss may leave a hanging transaction, for which `status` and `doctor` would exit with 10.
    scene.run("transaction abort --hanging --confirm hanging")
    status = json.loads(scene.run("status -o json"))
    ranges = list(map(LostRange.from_json, status["losses"]))
    assert not status["unknown_losses"]
    assert "unused" not in {lost.topic for lost in ranges}
    _check_reported_records_are_gone(status["losses"], logs)
    for stream, writer in scene.writers.by_stream.items():
        of_topic = [lost for lost in ranges if lost.topic == stream.topic]
        _check_offsets(scene, writer, logs[stream.topic], of_topic)
        _check_why(scene, stream.topic, of_topic)
    _check_causes(scene, ranges)
    _check_warnings(scene, status, ranges)
    return ranges


def check_report(scene: Scene, report: Report, ranges: Sequence[LostRange]) -> None:
    """Compare the report of a front end with the losses that `check_cluster` has returned."""
    of_streams = [lost for lost in ranges if lost.topic in scene.topics]
    if report.ranges is not None:
        reported = [lost for lost in report.ranges if lost.topic in scene.topics]
        assert Counter(reported) == Counter(of_streams), report.output
    if report.totals is not None:
        assert report.totals == totals_of(ranges), report.output
    if report.lost is not None:
        assert report.lost == sum(len(lost.offsets) for lost in of_streams)
    if report.exit_code_of_run is not None:
        assert report.exit_code_of_run == (EXIT_CHECK_FAILED if of_streams else 0), report.output


# --- the truth ----------------------------------------------------------------------------


def _count_offsets(ranges: Iterable[LostRange]) -> Counter[int]:
    """An offset may be lost more than once, with the records of different leaders."""
    return Counter(offset for lost in ranges for offset in lost.offsets)


def _missing_offsets(scene: Scene, writer: Writer, log: Log) -> Counter[int]:
    """Return the offsets of the acknowledged records that are gone, but not on purpose."""
    fault = scene.fault
    gone = [
        write
        for write in writer.acknowledged
        if write.offset >= scene.trimmed_ends.get(writer.stream.topic, 0)
        if write.offset not in log or log[write.offset].value != write.value
    ]
    if fault.removal is not None:
        assert gone, f"the {fault.removal} has removed nothing from {writer.stream.topic}"
    return Counter(write.offset for write in gone if not _is_removed(fault, write, log))


def _is_removed(fault: Fault, write: Write, log: Log) -> bool:
    match fault.removal:
        case "deletion":
            return write.offset < min(log)
        case "compaction":
            return write.offset not in log and any(
                offset > write.offset and record.key == write.key for offset, record in log.items()
            )
    return False


def _check_reported_records_are_gone(
    losses: Iterable[Mapping[str, Any]], logs: Mapping[str, Log]
) -> None:
    for loss in losses:
        log = logs.get(loss["topic"], {})
        offsets = log.keys() & set(LostRange.from_json(loss).offsets)
        present = [offset for offset in offsets if log[offset].leader_epoch == loss["leader_epoch"]]
        assert not present, f"offsets {sorted(present)} can be read, in spite of {loss}"


def _check_offsets(scene: Scene, writer: Writer, log: Log, ranges: Sequence[LostRange]) -> None:
    topic = writer.stream.topic
    missing = _missing_offsets(scene, writer, log)
    missed = missing - _count_offsets(ranges)
    assert not missed, f"{topic} has lost offsets {sorted(missed)}, but only {ranges} are reported"

    unanswered = _unanswered_after(writer) if scene.fault.has_responses_under_way else Counter()
    exact = [lost for lost in ranges if not lost.is_upper_bound]
    excess = _count_offsets(exact) - missing
    for lost in exact:
        for offset in sorted(excess.keys() & set(lost.offsets)):
            assert _take_unanswered(unanswered, offset, lost, excess), (
                f"offset {offset} in {lost} is no lost record, and no response was under way"
            )
    for lost in ranges:
        if lost.is_upper_bound:
            assert _has_gaps(writer), f"{lost} should be exact"
            has_record = missing.keys() & set(lost.offsets)
            assert has_record or unanswered.total(), f"{lost} has no acknowledged record"


def _unanswered_after(writer: Writer) -> Counter[int]:
    """Count the requests without a response by the offset that was acknowledged before them."""
    counts: Counter[int] = Counter()
    last_offset = -1
    for write in writer.writes:
        counts[last_offset] += write.unanswered
        if write.offset is not None:
            last_offset = write.offset
    return +counts


def _take_unanswered(
    unanswered: Counter[int], offset: int, lost: LostRange, excess: Counter[int]
) -> bool:
    """Remove a request without a response that can have written this offset, if there is one.

    It has to follow the acknowledgement of the preceding offset. Only a new leader's first record
    may follow any acknowledgement, because the producer cannot know where that log ended."""
    preceding = offset - 1
    while preceding in excess and preceding in lost.offsets:
        preceding -= 1
    candidates = [preceding] if preceding in lost.offsets else [preceding, *unanswered]
    for candidate in candidates:
        if unanswered[candidate] > 0:
            unanswered[candidate] -= 1
            return True
    return False


def _has_gaps(writer: Writer) -> bool:
    """Return whether a marker or an unacknowledged record lies between acknowledged records."""
    offsets = (write.offset for write in writer.acknowledged)
    return any(later > earlier + 1 for earlier, later in pairwise(offsets))


def _check_causes(scene: Scene, ranges: Sequence[LostRange]) -> None:
    fault = scene.fault
    streams = {stream.topic: stream for stream in fault.streams}
    named: set[Stream] = set()
    for lost in ranges:
        if stream := streams.get(lost.topic):
            fits_fault = stream in fault.losing and lost.causes <= set(fault.causes)
            fits_failover = stream.can_outrun_followers and lost.causes == {"acks_1"}
            assert lost.causes, lost
            assert fits_fault or fits_failover, f"the fault cannot have caused {lost}"
            if "acks_1" in lost.causes:
                copied_end = scene.copied_ends[lost.topic]
                assert lost.offsets.start >= copied_end, (
                    f"all followers had copied the offsets before {copied_end}, in spite of {lost}"
                )
            if fits_fault and fault.causes[0] in lost.causes:
                named.add(stream)
    if fault.must_lose == "one":
        assert named, f"no topic has a loss with the cause {fault.causes[0]}: {ranges}"
    elif fault.must_lose == "each":
        assert named == set(fault.losing), f"{set(fault.losing) - named} lack a loss: {ranges}"


# --- status, doctor and why ---------------------------------------------------------------


def _check_warnings(scene: Scene, status: Mapping[str, Any], ranges: Sequence[LostRange]) -> None:
    """A warning changes no exit code, which `Scene.run` checks."""
    counts: Counter[str] = Counter()
    for lost in ranges:
        counts[lost.topic] += len(lost.offsets)
    assert {topic: sum(it.values()) for topic, it in status["lost_records"].items()} == counts
    assert status["possible_losses"].keys() == counts.keys()

    result = kcluster("status", "-c", scene.cluster.name)
    assert result.returncode == 0, result.stderr
    text = result.stdout + result.stderr
    assert totals_in(text) == totals_of(ranges), text

    checks = json.loads(scene.run("doctor -o json"))["checks"]
    warnings = "\n".join(check["text"] for check in checks if check["verdict"] == "warning")
    assert totals_in(warnings) == totals_of(ranges), warnings


def _check_why(scene: Scene, topic: str, ranges: Sequence[LostRange]) -> None:
    changes = json.loads(scene.run(f"why {topic}-0 -o json"))["changes"]
    offsets: Counter[int] = Counter()
    causes: set[str] = set()
    for change in changes:
        if change["kind"] in ("lost", "returned"):
            first, last = OFFSETS.search(change["text"]).groups()
            named = Counter(range(int(first), int(last or first) + 1))
            offsets = offsets + named if change["kind"] == "lost" else offsets - named
            causes |= causes_in(" ".join(change["causes"]))
    assert offsets == _count_offsets(ranges), changes
    assert causes >= {cause for lost in ranges for cause in lost.causes}, changes
