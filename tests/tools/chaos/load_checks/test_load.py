"""The verdict of a finished load, from its replicas, its readers and the journal."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from kcluster.basics.partitions import SHARE_STATE_TOPIC, TopicPartition
from kcluster.tools.chaos.load.send_outcomes import OK
from kcluster.tools.chaos.load_checks import replicas
from kcluster.tools.chaos.load_checks.transactions import ABORTED
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.verdict import judge
from tests.support.chaos.finished_load import SEQUENCES, TOPIC, MadeUpLoad
from tests.support.chaos.reports import run_with

local_and_remote = pytest.mark.parametrize("is_local", [True, False], ids=["files", "fetched"])


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MadeUpLoad:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    return MadeUpLoad(tmp_path)


def verdict_and_anomalies(report: LoadReport) -> tuple[str, dict[str, int]]:
    return report.verdict, {name: anomaly.count for name, anomaly in report.anomalies.items()}


# --- replicas


@local_and_remote
def test_every_replica_of_a_sound_load_is_read_to_its_end(load: MadeUpLoad, is_local: bool) -> None:
    report = load.report(is_local=is_local)
    assert verdict_and_anomalies(report) == ("ok", {})
    assert [replica.records for replica in report.replicas] == [len(SEQUENCES)] * 4
    assert [replica.broker for replica in report.replicas if replica.is_leader] == [1, 1]


@local_and_remote
@pytest.mark.parametrize(
    ("sequences", "anomaly", "counts"),
    [
        ([0, 1, 2], "lost-write", (1, 0, 0)),
        ([1, 2, 3], "lost-write", (1, 0, 0)),
        ([0, 1, 2, 3, 0], "duplicate", (0, 1, 0)),
        ([1, 0, 2, 3], "reordering", (0, 0, 1)),
    ],
)
def test_a_lost_repeated_or_reordered_record_violates_the_guarantees(
    load: MadeUpLoad, sequences: list[int], anomaly: str, counts: tuple[int, ...], is_local: bool
) -> None:
    load.store(1, sequences)
    report = load.report(is_local=is_local)
    assert report.verdict == "violated"
    assert report.anomalies[anomaly].is_promised
    assert (report.lost, report.duplicated, report.reordered) == counts


def test_records_are_lost_if_the_high_watermark_has_fallen_to_0(load: MadeUpLoad) -> None:
    load.ends[0].high_watermark = 0
    load.received[0] = []
    assert verdict_and_anomalies(load.report()) == ("violated", {"lost-write": 4})
    assert verdict_and_anomalies(load.report(is_local=False)) == ("violated", {"lost-write": 4})


def test_a_follower_in_sync_must_have_every_record(load: MadeUpLoad) -> None:
    load.logs[2, 0].pop()
    expected = {"diverged-logs": 1, "lost-write": 1}
    assert verdict_and_anomalies(load.report()) == ("violated", expected)


@pytest.mark.parametrize(
    ("checkpoint", "expected"), [(2, ("incomplete", {})), (3, ("violated", {"diverged-logs": 1}))]
)
def test_a_replica_out_of_sync_may_differ_only_from_its_own_high_watermark_on(
    load: MadeUpLoad, checkpoint: int, expected: object
) -> None:
    load.ends[0].isr = [1]
    load.logs[2, 0] = [0, 1, 3]
    load.checkpoints[2] = checkpoint
    assert verdict_and_anomalies(load.report()) == expected


@pytest.mark.parametrize("unknown", [{"leader": -1}, {"isr": [1]}, {"high_watermark": -1}], ids=str)
@local_and_remote
def test_a_partition_that_has_not_recovered_makes_the_load_incomplete(
    load: MadeUpLoad, unknown: dict[str, object], is_local: bool
) -> None:
    load.ends[0] = replace(load.ends[0], **unknown)
    assert verdict_and_anomalies(load.report(is_local=is_local)) == ("incomplete", {})


def test_without_a_high_watermark_readable_files_do_not_complete_a_load(load: MadeUpLoad) -> None:
    load.ends[0].high_watermark = -1
    load.checkpoints = {1: 4, 2: 4}
    assert verdict_and_anomalies(load.report()) == ("incomplete", {})


def test_a_follower_that_learns_of_the_high_watermark_late_is_still_compared(
    load: MadeUpLoad, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "AGAIN_S", 0)
    load.empty_responses[2] = 1
    load.logs[2, 0] = [0, 1, 2, 2]
    assert "diverged-logs" in load.report(is_local=False).anomalies


def test_the_files_are_compared_although_no_broker_has_named_the_replicas(load: MadeUpLoad) -> None:
    load.ends[0] = replace(load.ends[0], replicas=[], isr=[], high_watermark=-1)
    load.logs[2, 0] = [0, 1, 3]
    load.checkpoints = {1: 4, 2: 3}
    assert verdict_and_anomalies(load.report()) == ("violated", {"diverged-logs": 1})


def test_the_leader_is_checked_although_followers_do_not_serve_consumers(load: MadeUpLoad) -> None:
    load.served_until[2] = 0
    report = load.report(is_local=False)
    assert verdict_and_anomalies(report) == ("ok", {})
    [note] = report.notes
    assert note.startswith("1 replica: the broker does not serve this replica")
    load.store(0, [0, 1, 2])
    assert verdict_and_anomalies(load.report(is_local=False)) == ("violated", {"lost-write": 1})


@pytest.mark.parametrize("served_until", [0, 2])
def test_a_load_is_incomplete_if_no_replica_of_a_partition_was_read_to_its_end(
    load: MadeUpLoad, served_until: int
) -> None:
    load.store(0, [0, 1, 2])
    load.served_until = {1: served_until, 2: 0}
    assert verdict_and_anomalies(load.report(is_local=False)) == ("incomplete", {})


@pytest.mark.parametrize("later_leader", [-1, 2, 3], ids=["none", "a follower", "a new replica"])
def test_a_partition_that_was_not_read_makes_a_load_incomplete_whoever_leads_it_by_then(
    load: MadeUpLoad, later_leader: int
) -> None:
    load.store(0, [0, 1, 2])
    load.served_until = {1: 0, 2: 0}
    load.later_leaders[0] = later_leader
    assert verdict_and_anomalies(load.report(is_local=False)) == ("incomplete", {})


# --- readers


def test_readers_that_have_reached_the_end_must_have_received_every_record(
    load: MadeUpLoad,
) -> None:
    load.received[1].pop()
    assert verdict_and_anomalies(load.report()) == ("violated", {"unseen": 1})
    load.is_drained = False
    assert verdict_and_anomalies(load.report()) == ("incomplete", {})


@local_and_remote
def test_a_load_is_incomplete_if_records_expired_before_a_reader_received_them(
    load: MadeUpLoad, is_local: bool
) -> None:
    load.ends[0].log_start_offset = 2
    assert verdict_and_anomalies(load.report(is_local=is_local)) == ("ok", {})
    load.plan = replace(load.plan, readers=0)
    load.received = [[], []]
    assert verdict_and_anomalies(load.report(is_local=is_local)) == ("incomplete", {})


def test_a_partition_must_not_have_two_owners_in_the_group_of_the_readers(load: MadeUpLoad) -> None:
    for member in ("reader-0", "reader-1"):
        load.groups.record_assignment("readers", 1, member, [TopicPartition(TOPIC, 0)])
    assert verdict_and_anomalies(load.report()) == ("violated", {"two-owners": 1})


# --- transactions


def test_no_consumer_may_receive_an_aborted_transaction(load: MadeUpLoad) -> None:
    load.use_one_transaction(ABORTED)
    load.received = [[], []]
    load.received_again = [[], []]
    assert verdict_and_anomalies(load.report()) == ("ok", {})
    load.received_again[1] = [0]
    assert verdict_and_anomalies(load.report()) == ("violated", {"aborted-read": 1})


def test_the_readers_and_a_new_consumer_must_both_receive_a_committed_transaction(
    load: MadeUpLoad,
) -> None:
    load.use_one_transaction(OK)
    assert verdict_and_anomalies(load.report()) == ("ok", {})
    for received in (load.received, load.received_again):
        last_sequence = received[0].pop()
        report = load.report()
        assert verdict_and_anomalies(report) == ("violated", {"partial-commit": 1, "unseen": 1})
        assert report.lost == 1
        received[0].append(last_sequence)


# --- share groups


@pytest.mark.parametrize("has_transactions", [False, True])
def test_a_share_group_must_not_skip_a_record(load: MadeUpLoad, has_transactions: bool) -> None:
    if has_transactions:
        load.use_one_transaction(OK)
    load.use_share_group(accepted_offsets=[0, 1, 2, 3])
    assert verdict_and_anomalies(load.report()) == ("ok", {})
    load.use_share_group(accepted_offsets=[0, 1, 2])
    assert verdict_and_anomalies(load.report()) == ("violated", {"archived-early": 2})


def test_an_unclean_election_of_the_share_state_excuses_only_the_share_group(
    load: MadeUpLoad,
) -> None:
    load.elect(SHARE_STATE_TOPIC, 0, "unclean")
    load.use_share_group(accepted_offsets=[0, 1, 2])
    assert verdict_and_anomalies(load.report()) == ("ok", {"archived-early": 2})
    load.store(0, [0, 1, 2, 3, 3])
    assert load.report().verdict == "violated"


# --- elections and faults


@pytest.mark.parametrize(
    ("topic", "partition", "source", "at_ms", "verdict"),
    [
        (TOPIC, 0, "unclean", 0, "lost"),
        (TOPIC, 0, "lossy", 500, "lost"),
        (TOPIC, 0, "isr", 500, "violated"),
        (TOPIC, 0, "elr", 500, "violated"),
        (TOPIC, 0, "unclean", -1, "violated"),
        (TOPIC, 1, "unclean", 500, "violated"),
        ("other", 0, "unclean", 500, "violated"),
    ],
)
def test_only_an_unclean_election_of_its_partition_during_the_load_explains_a_loss(
    load: MadeUpLoad, topic: str, partition: int, source: str, at_ms: int, verdict: str
) -> None:
    load.store(0, [0, 1, 2])
    load.elect(topic, partition, source, at_ms)
    assert load.report().verdict == verdict


def test_an_unclean_election_does_not_excuse_a_loss_in_a_second_partition(load: MadeUpLoad) -> None:
    load.elect(TOPIC, 0, "unclean")
    load.store(0, [0, 1, 2])
    load.store(1, [0, 1, 2])
    assert load.report().verdict == "violated"


def test_a_committed_record_that_an_unclean_election_hides_is_lost(load: MadeUpLoad) -> None:
    load.use_one_transaction(OK)
    load.elect(TOPIC, 0, "unclean")
    load.elect(TOPIC, 1, "unclean")
    load.received_again = [[], []]
    assert verdict_and_anomalies(load.report()) == ("lost", {"unseen": 8})


def test_an_unclean_election_does_not_excuse_a_duplicate(load: MadeUpLoad) -> None:
    load.elect(TOPIC, 0, "unclean")
    load.store(0, [0, 1, 2, 3, 3])
    assert verdict_and_anomalies(load.report()) == ("violated", {"duplicate": 1})


def test_too_few_faults_make_a_load_untested_but_do_not_hide_a_loss(load: MadeUpLoad) -> None:
    def verdict() -> str:
        return judge(run_with(load.report(), min_faults=2)).name

    load.journal.killed(100, 2)
    assert verdict() == "untested"
    load.store(0, [0, 1, 2])
    assert verdict() == "violated"
    load.store(0, SEQUENCES)
    load.journal.paused(200, 1)
    assert verdict() == "ok"
