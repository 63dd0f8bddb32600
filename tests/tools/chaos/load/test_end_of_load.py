"""A load is ok only if its cluster has recovered, and its clients have done all their work."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from array import array
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kcluster.basics.clock import wall_ms
from kcluster.cli.reports.verdict import print_load_report
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.tools.chaos.load import load as load_module
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.load import CheckedLoad
from kcluster.tools.chaos.load.record_generator import EMPTY
from kcluster.tools.chaos.load.send_outcomes import OK
from kcluster.tools.chaos.load.share_deliveries import DeliveryTracker
from kcluster.tools.chaos.load.share_group import LoadShareGroup
from kcluster.tools.chaos.reports.junit import render_junit
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from tests.support.chaos.finished_load import CLUSTER, SEQUENCES
from tests.support.chaos.scripted_load import ScriptedLoad
from tests.support.observe.fake_journal import NOON_MS


@pytest.fixture
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ScriptedLoad:
    return ScriptedLoad(tmp_path, monkeypatch)


def start_load(script: ScriptedLoad, *, settle_s: float = 0, **settings: Any) -> CheckedLoad:
    load = CheckedLoad(replace(script.plan, settle_s=settle_s, **settings), CLUSTER)
    load.prepare()
    load.start()
    return load


def finish(load: CheckedLoad) -> LoadReport:
    load.stop_and_drain()
    return load.check_and_report()


# --- the writing


def test_a_load_connects_only_to_the_cluster_that_it_was_given(script: ScriptedLoad) -> None:
    start_load(script)
    assert script.admin_targets == {ConnectionTarget(cluster=CLUSTER)}
    script.admin_targets.clear()
    target = ConnectionTarget(cluster=CLUSTER, user="alice")
    CheckedLoad(script.plan, CLUSTER, target=target).prepare()
    assert script.admin_targets == {target}


def test_the_writing_goes_on_until_its_duration_has_passed(script: ScriptedLoad) -> None:
    assert not start_load(script, duration_s=60).is_writing_over
    assert not start_load(script, duration_s=None).is_writing_over
    assert start_load(script, duration_s=1e-9).is_writing_over


def test_the_writing_goes_on_while_any_writer_runs(script: ScriptedLoad) -> None:
    load = start_load(script, producers=2, readers=0)
    script.running.pop()
    assert not load.is_writing_over
    script.running.pop()
    assert load.is_writing_over


def test_only_faults_during_the_writing_count(
    script: ScriptedLoad, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ms = wall_ms()
    for delay_ms in (-30_000, 30_000, 90_000):
        script.journal.killed(now_ms + delay_ms - NOON_MS, 2)
    load = start_load(script)
    monkeypatch.setattr(load_module, "wall_ms", lambda: now_ms + 60_000)
    load.stop_writing()
    monkeypatch.setattr(load_module, "wall_ms", lambda: now_ms + 120_000)
    assert finish(load).faults_struck == 1


# --- the records


@pytest.mark.parametrize("readers", [0, 1])
def test_a_sound_load_is_ok(script: ScriptedLoad, readers: int) -> None:
    report = finish(start_load(script, readers=readers))
    assert (report.verdict, report.notes) == ("ok", [])
    assert script.published_verdicts == ["ok"]
    assert script.running == []


def test_a_record_that_is_acknowledged_after_the_writing_must_not_be_lost(
    script: ScriptedLoad,
) -> None:
    script.store(0, [0, 1, 2])
    report = finish(start_load(script))
    assert (report.verdict, report.lost) == ("violated", 1)


@pytest.mark.parametrize(("is_idempotent", "verdict"), [(True, "violated"), (False, "ok")])
def test_only_an_idempotent_load_forbids_duplicates(
    script: ScriptedLoad, is_idempotent: bool, verdict: str
) -> None:
    script.store(0, [*SEQUENCES, 3])
    report = finish(start_load(script, is_idempotent=is_idempotent))
    assert (report.verdict, report.duplicated) == (verdict, 1)


def test_a_record_that_is_appended_while_the_readers_end_is_checked(script: ScriptedLoad) -> None:
    def append_duplicate() -> None:
        script.store(0, [*SEQUENCES, 3])
        script.write_files()

    script.when_reader_ends = append_duplicate
    report = finish(start_load(script))
    assert (report.verdict, report.duplicated) == ("violated", 1)


def test_the_replicas_are_read_again_if_retention_has_deleted_records_meanwhile(
    script: ScriptedLoad,
) -> None:
    load = CheckedLoad(script.plan, "", bootstrap="made-up.invalid:9092")
    load.prepare()
    load.start()
    load.stop_and_drain()
    script.ends[0].log_start_offset = 2
    report = load.check_and_report()
    assert (report.verdict, report.expired) == ("ok", 2)


# --- the cluster


def test_a_replica_that_stays_out_of_the_isr_makes_the_load_incomplete(
    script: ScriptedLoad,
) -> None:
    script.ends[1].isr = [1]
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == ["load-1 has leader 1 and ISR [1] of [1, 2]"]


def test_an_incomplete_load_has_a_reason_even_if_no_wait_has_timed_out(
    script: ScriptedLoad,
) -> None:
    assert finish(start_load(script)).incomplete_reasons == []
    script.ends[1].isr = [1]
    load = start_load(script)
    load.stop_and_drain(down_brokers=[2])
    report = load.check_and_report()
    assert (report.verdict, report.notes) == ("incomplete", [])
    assert report.incomplete_reasons == ["some replicas were not in sync or could not be read"]
    assert report.brokers_out_of_sync == [2]


def test_a_leader_that_names_no_high_watermark_makes_the_load_incomplete(
    script: ScriptedLoad,
) -> None:
    script.silent_partitions = {1}
    report = finish(start_load(script, readers=0))
    assert report.verdict == "incomplete"
    assert "the high watermark of load-1 is not known" in report.notes


@pytest.mark.parametrize(
    ("stored", "verdict", "lost"), [([0, 1, 2, 3], "incomplete", 0), ([0, 1, 2], "violated", 1)]
)
def test_without_a_high_watermark_the_whole_log_of_the_leader_is_checked(
    script: ScriptedLoad, stored: list[int], verdict: str, lost: int
) -> None:
    script.store(0, stored)
    load = start_load(script, readers=0)
    script.without_high_watermark = {0}
    report = finish(load)
    assert (report.verdict, report.lost, report.unchecked_partitions) == (verdict, lost, [])


def test_the_log_of_a_leader_that_does_not_respond_proves_no_loss(script: ScriptedLoad) -> None:
    script.store(0, [0, 1, 2])
    script.silent_partitions = {0}
    report = finish(start_load(script, readers=0))
    assert (report.verdict, report.lost, report.unchecked_partitions) == ("incomplete", 0, [0])


def test_a_load_whose_brokers_are_all_down_is_incomplete(script: ScriptedLoad) -> None:
    load = start_load(script)
    script.is_reachable = False
    report = finish(load)
    assert report.verdict == "incomplete"
    assert "no broker could be reached in 0 s" in report.notes


@pytest.mark.parametrize(
    "stale_state",
    [{"isr": [1]}, {"leader": -1}, {"leader": 2}],
    ids=["follower behind", "no leader", "deposed leader"],
)
def test_the_end_of_a_log_is_read_only_when_the_cluster_has_recovered(
    script: ScriptedLoad, stale_state: dict[str, Any]
) -> None:
    stale_ends = [replace(script.ends[0], **stale_state), script.ends[1]]
    script.stale_ends = [stale_ends] * 10
    script.store(0, [*SEQUENCES, 3])
    report = finish(start_load(script, settle_s=5, readers=0))
    assert (report.verdict, report.duplicated) == ("violated", 1)
    assert script.stale_ends == []
    assert report.notes == []


# --- the clients


def test_readers_that_do_not_reach_the_end_of_each_partition_make_the_load_incomplete(
    script: ScriptedLoad,
) -> None:
    script.received[1].pop()
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == ["the readers did not reach the end in 0 s"]


def test_with_transactions_a_new_consumer_must_reach_the_end(script: ScriptedLoad) -> None:
    script.use_one_transaction(OK)
    report = finish(start_load(script))
    assert (report.verdict, report.notes) == ("ok", [])
    assert report.transactions is not None and report.transactions.committed == 1
    script.received_again[1].pop()
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == ["a new consumer did not reach the end in 0 s"]


def test_the_readers_of_transactions_read_only_committed_records(script: ScriptedLoad) -> None:
    start_load(script, has_transactions=True)
    reader, _ = script.running
    assert reader.isolation_level == "read_committed"


@pytest.mark.parametrize(
    "name", ["writer-0", "reader-0", "reader-1"], ids=["writer", "reader", "new consumer"]
)
def test_a_client_that_has_crashed_makes_the_load_incomplete(
    script: ScriptedLoad, name: str
) -> None:
    script.use_one_transaction(OK)
    script.crashing = {name}
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == [f"{name} crashed, which is a bug: KeyError(7)"]


def test_a_writer_that_does_not_end_makes_the_load_incomplete(script: ScriptedLoad) -> None:
    script.hanging = {"writer-0"}
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == ["writer-0 did not end; the outcome of its sends is unknown"]


def test_a_load_is_incomplete_if_its_readers_got_more_records_than_they_keep(
    script: ScriptedLoad, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(load_module, "SENDS_MAX", 1)
    report = finish(start_load(script))
    assert report.verdict == "incomplete"
    assert report.notes == ["the topic has more records than can be checked against the readers"]


@pytest.mark.parametrize(
    ("accepted", "start_offset", "verdict"),
    [(4, 4, "ok"), (3, 3, "incomplete"), (3, 4, "violated")],
)
def test_a_share_group_must_accept_every_record(
    script: ScriptedLoad,
    monkeypatch: pytest.MonkeyPatch,
    accepted: int,
    start_offset: int,
    verdict: str,
) -> None:
    def configure(group: LoadShareGroup, isolation_level: str) -> None:
        group.delivery_limit = 5

    def wait_until_consumed(group: LoadShareGroup, ends: list[int], timeout_s: float) -> bool:
        for partition in range(len(ends)):
            group.deliveries.on_accept_confirmed(partition, 0, accepted - 1)
        group.start_offsets = [start_offset] * len(ends)
        return group.start_offsets == ends

    monkeypatch.setattr(LoadShareGroup, "configure", configure)
    monkeypatch.setattr(LoadShareGroup, "wait_until_consumed", wait_until_consumed)
    monkeypatch.setattr(LoadShareGroup, "delete", lambda group: "")
    assert finish(start_load(script, has_share_group=True)).verdict == verdict


# --- a log that was truncated below the offset at which the load began


@pytest.mark.parametrize("witness", ["readers", "acknowledgements", "leaders"])
def test_records_below_the_first_offset_are_not_lost(script: ScriptedLoad, witness: str) -> None:
    script.begins = [1_000, 1_000]
    script.store(0, SEQUENCES[1:])
    if witness != "acknowledgements":
        for stream in script.streams:
            stream.offsets[:] = array("q", [-1] * len(SEQUENCES))
    if witness == "leaders":
        script.first_offsets = {0: 0, 1: 0}
    report = finish(start_load(script, acks=1, readers=int(witness == "readers")))
    assert (report.lost, list(report.anomalies)) == (1, ["lost-write"])


def test_transactions_below_the_first_offset_are_not_lost(script: ScriptedLoad) -> None:
    script.begins = [1_000, 1_000]
    script.use_one_transaction(OK)
    report = finish(start_load(script, readers=0))
    assert (report.verdict, report.anomalies) == ("ok", {})


def test_a_reader_that_went_back_has_to_reach_the_end_again() -> None:
    consumed = ConsumedRecords(1_000)
    for token, offset in enumerate([1_000, 1_001, 7, 8]):
        consumed.record_received("reader", offset, token)
    assert (consumed.begin_offset, consumed.next_offset) == (7, 9)
    assert [consumed.tokens[offset - 7] for offset in (7, 8, 1_000, 1_001)] == [2, 3, 0, 1]


def test_a_truncation_does_not_raise_the_number_of_tracked_offsets() -> None:
    consumed = ConsumedRecords(10**12, offsets_max=10)
    for token, offset in enumerate([10**12, 10**12, 7]):
        consumed.record_received("reader", offset, token)
    assert consumed.is_cut
    assert list(consumed.record_ids_below(10**13)) == [2] + [EMPTY] * 9


def test_deliveries_below_the_first_offset_are_kept() -> None:
    deliveries = DeliveryTracker([10], offsets_max=100)
    deliveries.on_delivery(0, range(10, 11), count=2, fetch=1)
    deliveries.on_accept_confirmed(0, 10, 10)
    deliveries.on_delivery(0, range(8, 9), count=1, fetch=2)
    [partition] = deliveries.partitions
    assert (partition.begin_offset, list(partition.counts)) == (8, [1, 0, 2])
    assert [bool(moment) for moment in partition.confirmed] == [False, False, True]


def test_no_replica_is_said_to_be_read_to_an_unknown_high_watermark(
    script: ScriptedLoad, capsys: pytest.CaptureFixture[str]
) -> None:
    script.without_high_watermark = {0}
    print_load_report(finish(start_load(script)))
    printed = capsys.readouterr()
    assert "the high watermark of load-0 is not known" in printed.err
    assert "4 of 4 replicas read, 2 of them without a known high watermark;" in printed.out


@pytest.mark.parametrize("has_loss", [False, True])
def test_no_junit_case_passes_if_a_partition_is_unchecked(
    script: ScriptedLoad, has_loss: bool
) -> None:
    script.silent_partitions = {0}
    if has_loss:
        script.store(1, SEQUENCES[:-1])
    [suite] = ET.fromstring(render_junit(RunReport.from_load(finish(start_load(script)))))
    [case] = suite.iter("testcase")
    assert "the high watermark of load-0 is not known" in str(case[0].text)
    assert (suite.get("failures"), suite.get("errors")) == (("1", "0") if has_loss else ("0", "1"))
