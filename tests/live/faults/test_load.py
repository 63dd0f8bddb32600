from __future__ import annotations

import contextlib
import json
import random
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import UsageError
from kcluster.observe.process_causes import UNKNOWN
from kcluster.supervisor_client.cleanup import clean_up_logs
from kcluster.tools.chaos.load.load import CheckedLoad
from kcluster.tools.chaos.load.send_outcomes import OK
from kcluster.tools.chaos.load.status_files import list_loads
from kcluster.tools.chaos.load_checks.transactions import ABORTED
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.wire.records.batches import Record, build_batch, iter_batches, read_records
from tests.support import commands
from tests.support.chaos.reports import exit_code_of
from tests.support.live import killing, planted
from tests.support.live.clusters import LiveCluster
from tests.support.live.load_faults import (
    await_acknowledgements,
    kill_any,
    kill_with_followers_asleep,
)
from tests.support.live.loads import load
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(240)]

Change = Callable[[list[Record]], list[Record]]


def written(cluster: LiveCluster, topic: str) -> CheckedLoad:
    """A load that is over, and not judged yet."""
    checked_load = load(cluster, topic, partitions=1, readers=0)
    checked_load.stop_and_drain()
    return checked_load


@contextlib.contextmanager
def altered(
    load: CheckedLoad, cluster: LiveCluster, brokers: list[int], change: Change
) -> Iterator[None]:
    """A batch of partition 0 holds other records on these brokers, under a CRC that holds;
    afterwards it is as it was, since brokers run on these files. It is the first batch with several
    records from the fourth on."""
    before: dict[Path, bytes] = {}
    try:
        for broker in brokers:
            directory = cluster.directory / f"broker-{broker}" / f"{load.plan.topic}-0"
            [path] = directory.glob("*.log")
            before[path] = content = path.read_bytes()
            position, header = next(
                batch for batch in list(iter_batches(content))[3:] if batch[1].record_count > 1
            )
            other = build_batch(
                change(read_records(content, position)),
                base_offset=header.base_offset,
                leader_epoch=header.leader_epoch,
                producer_id=header.producer_id,
                producer_epoch=header.producer_epoch,
                base_sequence=header.base_sequence,
            )
            assert len(other) == header.size
            path.write_bytes(content[:position] + other + content[position + header.size :])
        yield
    finally:
        for path, content in before.items():
            path.write_bytes(content)


def found(report: LoadReport) -> dict[str, int]:
    return {name: anomaly.count for name, anomaly in report.anomalies.items()}


def kcluster(*arguments: str) -> tuple[int, str]:
    result = commands.kcluster(*arguments)
    return result.returncode, result.stdout


# --- nothing wrong --------------------------------------------------------------------------


@pytest.mark.extended
def test_a_load_on_a_sound_cluster_finds_everything_on_every_replica(cluster: LiveCluster) -> None:
    code, text = kcluster(
        "load",
        "-c",
        cluster.name,
        "-t",
        "load-sound",
        "--duration",
        "2s",
        "--rate",
        "2000",
        "--producers",
        "2",
        "-g",
        "load-readers",
        "-o",
        "json",
    )
    report = json.loads(text)
    assert (code, report["schema"], report["verdict"], report["anomalies"]) == (0, 1, "ok", {})
    assert report["acknowledged"] == report["sent"] > 2000
    assert (report["unknown"], report["lost"], report["notes"]) == (0, 0, [])
    assert report["polled"] >= report["sent"]
    assert 0 < report["p50_ms"] <= report["p99_ms"]
    assert len(report["replicas"]) == 18
    assert report["faults_struck"] == 0 and "no fault was triggered" in report["warning"]
    for partition in range(6):
        ends = {
            (replica["records"], replica["end_offset"])
            for replica in report["replicas"]
            if replica["partition"] == partition
        }
        assert len(ends) == 1, ends
    scanned = sum(replica["records"] for replica in report["replicas"])
    assert scanned == 3 * report["sent"]
    assert sum(report["course"]["samples"]["acknowledged"]) == report["sent"]
    published = list_loads(cluster.name)[-1]
    assert published.command.startswith("kcluster load ") and "load-sound" in published.command
    assert published.verdict is not None
    assert published.verdict.acknowledged == report["acknowledged"]

    report_result = kcluster("chaos", "report", "-c", cluster.name, "-o", "json")
    assert report_result == (0, text)
    code, text = kcluster("chaos", "report", "-c", cluster.name)
    assert text.startswith("warning: no fault was triggered during the run")
    assert "every acknowledged record is there once, and in order" in text
    assert "--producers 2" in text.splitlines()[-1]


@pytest.mark.extended
def test_with_a_retention_old_segments_expire_while_the_load_runs(cluster: LiveCluster) -> None:
    code, text = kcluster(
        "load",
        "-c",
        cluster.name,
        "-t",
        "load-expiring",
        "--duration",
        "4s",
        "--rate",
        "200",
        "--size",
        "10k",
        "-p",
        "1",
        "--retention-bytes",
        "1MiB",
        "-o",
        "json",
    )
    report = json.loads(text)
    assert (code, report["verdict"], report["lost"], report["notes"]) == (0, "ok", 0, [])
    kept = report["acknowledged"] - report["expired"]
    assert 0 < kept < report["acknowledged"]
    assert [replica["records"] for replica in report["replicas"]] == [kept] * 3
    _, text = kcluster("chaos", "report", "-c", cluster.name)
    assert f"no acknowledged record is lost; retention has deleted {report['expired']:,}" in text


@pytest.mark.extended
def test_records_that_expire_unread_leave_the_verdict_incomplete(cluster: LiveCluster) -> None:
    plan = {"partitions": 1, "size": 10_000, "retention_bytes": 1 << 20, "readers": 0}
    checked_load = load(cluster, "load-expiring-unread", **plan)
    checked_load.stop_and_drain()
    clean_up_logs(cluster.control, cluster.servers, [checked_load.plan.topic])
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report)) == ("incomplete", 10)
    assert f"{report.expired:,} records could not be checked" in report.notes[0]


def test_segments_that_expire_just_before_they_are_read_are_not_lost(cluster: LiveCluster) -> None:
    checked_load = load(
        cluster, "load-expiring-late", partitions=1, size=10_000, retention_bytes=1 << 20
    )
    checked_load.stop_and_drain()
    [cleaned] = clean_up_logs(
        cluster.control, cluster.servers, [checked_load.plan.topic]
    ).partitions
    report = checked_load.check_and_report()
    assert (report.verdict, report.lost) == ("ok", 0)
    assert report.expired == cleaned.log_start_offset > 0


def test_the_default_load_sends_few_batches_and_says_its_resolution(
    cluster: LiveCluster, topic: str
) -> None:
    checked_load = load(cluster, topic, partitions=1, rate=1000.0)
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    [path] = (cluster.directory / "broker-1" / f"{topic}-0").glob("*.log")
    batches = list(iter_batches(path.read_bytes()))
    assert (report.verdict, report.load.gap_resolution_ms) == ("ok", 40)
    assert len(batches) < report.acknowledged / 20


def test_by_address_replicas_are_read_from_their_own_brokers(
    cluster: LiveCluster, topic: str
) -> None:
    code, text = kcluster(
        "load", "-b", cluster.bootstrap, "-t", topic, "--duration", "1s", "-o", "json"
    )
    report = json.loads(text)
    assert (code, report["verdict"]) == (0, "ok")
    per_partition = Counter(replica["partition"] for replica in report["replicas"])
    assert set(per_partition.values()) == {3}
    assert all(replica["records"] > 0 for replica in report["replicas"])
    assert report["notes"] == []


@pytest.mark.parametrize("more", [(), pytest.param(("--transactions",), marks=pytest.mark.long)])
def test_a_share_group_accepts_each_record_or_archives_it(
    cluster: LiveCluster, topic: str, more: tuple[str, ...]
) -> None:
    # The first transaction of a cluster waits until the topic of transaction states is created.
    duration = "5s" if more else "500ms"
    code, text = kcluster(
        "load",
        "-c",
        cluster.name,
        "-t",
        topic,
        "--share",
        "--duration",
        duration,
        "-p",
        "1",
        *more,
        "-o",
        "json",
    )
    report = json.loads(text)
    share = report["share"]
    assert (code, report["anomalies"], report["notes"]) == (0, {}, [])
    assert share["accepted"] + share["archived"] == report["acknowledged"]
    assert share["archived"] > 0 or more  # that record may be in an aborted transaction
    assert report["load"]["group"] not in kcluster("group", "ls", "-c", cluster.name)[1]


def test_with_acks_0_nothing_is_acknowledged(cluster: LiveCluster, topic: str) -> None:
    code, text = kcluster(
        "load", "-c", cluster.name, "-t", topic, "--duration", "1s", "--acks", "0", "-o", "json"
    )
    report = json.loads(text)
    assert (code, report["verdict"], report["acknowledged"], report["p50_ms"]) == (0, "ok", 0, None)
    assert report["unknown"] == report["sent"] == report["unknown_written"] + report["sent"] > 500
    assert {replica["records"] for replica in report["replicas"]} == {report["sent"]}


# --- something planted ----------------------------------------------------------------------


def test_a_loss_that_was_planted_in_every_replica_is_found(
    cluster: LiveCluster, topic: str
) -> None:
    checked_load = written(cluster, topic)

    def lose(records: list[Record]) -> list[Record]:
        records[0].value = b"-" * len(records[0].value or b"")
        return records

    with altered(checked_load, cluster, [1, 2, 3], lose):
        report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report), report.lost) == ("violated", 11, 1)
    assert found(report) == {"lost-write": 1}
    assert "on brokers 1, 2 and 3" in report.anomalies["lost-write"].examples[0]
    assert checked_load.check_and_report().verdict == "ok"


def test_divergence_that_was_planted_in_one_replica_is_found(
    cluster: LiveCluster, topic: str
) -> None:
    checked_load = written(cluster, topic)

    def diverge(records: list[Record]) -> list[Record]:
        records[0].timestamp += 1
        return [*records[:1], *records[1:]]

    with altered(checked_load, cluster, [2], diverge):
        report = checked_load.check_and_report()
    assert (report.verdict, found(report)) == ("violated", {"diverged-logs": 1})
    assert "brokers 1 and 2" in report.anomalies["diverged-logs"].examples[0]
    assert checked_load.check_and_report().verdict == "ok"


def test_a_replica_that_was_cut_short_is_found(cluster: LiveCluster, topic: str) -> None:
    checked_load = written(cluster, topic)
    [path] = (cluster.directory / "broker-3" / f"{topic}-0").glob("*.log")
    content = path.read_bytes()
    *_, (last, header) = iter_batches(content)
    try:
        with path.open("r+b") as file:
            file.truncate(last)
        report = checked_load.check_and_report()
    finally:
        path.write_bytes(content)
    assert (report.verdict, exit_code_of(report)) == ("violated", 11)
    assert report.lost == header.record_count
    assert found(report) == {"lost-write": report.lost, "diverged-logs": 1}
    assert "on broker 3" in report.anomalies["lost-write"].examples[0]


def test_a_duplicate_that_was_planted_is_found(cluster: LiveCluster, topic: str) -> None:
    checked_load = written(cluster, topic)
    first = checked_load.generator.value(0, 0)

    def repeat(records: list[Record]) -> list[Record]:
        records[0].value = first
        return records

    with altered(checked_load, cluster, [1, 2, 3], repeat):
        report = checked_load.check_and_report()
    assert (report.verdict, report.duplicated) == ("violated", 1)
    assert found(report) == {"duplicate": 1, "lost-write": 1}


def test_a_reordering_that_was_planted_is_found(cluster: LiveCluster, topic: str) -> None:
    checked_load = written(cluster, topic)
    swapped: list[int] = []

    def swap(records: list[Record]) -> list[Record]:
        record = records[0]
        other = records[-1]
        record.value, other.value = other.value, record.value
        swapped.append(len(records))
        return records

    with altered(checked_load, cluster, [1, 2, 3], swap):
        report = checked_load.check_and_report()
    assert swapped[0] > 1
    assert (report.verdict, report.lost) == ("violated", 0)
    assert report.reordered == swapped[0] - 1
    # They do not stand where they were acknowledged, either.
    assert found(report) == {"reordering": report.reordered, "inconsistent-offsets": 2}


@pytest.mark.extended
def test_transactions_are_committed_in_full_while_brokers_are_killed(
    cluster: LiveCluster, topic: str
) -> None:
    """TXN-1, TXN-4. Afterwards, the history is changed, so that one outcome is wrong."""
    checked_load = load(cluster, topic, partitions=3, producers=2, has_transactions=True)
    for broker in (1, 2, 3):
        cluster.kill(broker)
        await_acknowledgements(checked_load, 200)
        cluster.heal()
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, report.anomalies, report.notes) == ("ok", {}, [])
    assert report.transactions is not None
    assert report.transactions.committed > 0 and report.transactions.aborted > 0
    assert report.unknown_written > 0, "no aborted record was written"

    outcomes = checked_load._transaction_histories[0].outcomes
    outcomes[outcomes.index(OK)] = ABORTED
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report)) == ("violated", 11)
    assert set(found(report)) == {"aborted-read"}


@pytest.mark.extended
def test_bugs_of_the_brokers_are_found(own_cluster: Callable[..., LiveCluster]) -> None:
    """A loss, a duplicate, a reordering and a divergence, each in a partition of its own."""
    cluster = own_cluster("planted", module="tests.support.live.planted")
    checked_load = load(cluster, planted.PLANTED, partitions=4)
    while any(len(consumed.tokens) < 2 * planted.BEGIN for consumed in checked_load._consumed):
        await_acknowledgements(checked_load, 100)
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report)) == ("violated", 11)
    assert report.lost > 1 and report.duplicated > 1 and report.reordered > 0
    assert {(finding.anomaly, finding.partition) for finding in report.findings} == {
        ("lost-write", planted.LOSS),
        ("duplicate", planted.DUPLICATE),
        ("reordering", planted.REORDER),
        ("inconsistent-offsets", planted.REORDER),  # two records are not where they were told
        ("diverged-logs", planted.DIVERGENCE),
    }
    assert {tuple(finding.causes) for finding in report.findings} == {(UNKNOWN,)}


# --- something broken -----------------------------------------------------------------------


def test_acks_all_loses_nothing_while_any_process_is_killed(
    cluster: LiveCluster, topic: str
) -> None:
    # At this rate the rounds are short, so that most kills hit a request in flight.
    checked_load = load(cluster, topic, partitions=6, producers=2, rate=8000.0)
    rng = random.Random(5)
    killed: Counter[int] = Counter()
    while killed.total() < 8 or COORDINATOR not in killed:
        await_acknowledgements(checked_load, rng.randint(400, 4000))
        with contextlib.suppress(UsageError):  # it has just been killed
            victim = kill_any(cluster.control, rng)
            if victim is not None:
                killed[victim] += 1
    cluster.wait_healthy()
    await_acknowledgements(checked_load, 500)
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert report.verdict == "ok", report
    assert (report.lost, report.duplicated, report.reordered) == (0, 0, 0)
    assert report.acknowledged > 1000
    assert report.longest_gap_ms is not None
    assert all(replica.is_in_sync for replica in report.replicas)


@pytest.mark.extended
def test_acks_1_loses_what_only_a_killed_leader_had(cluster: LiveCluster, topic: str) -> None:
    checked_load = load(cluster, topic, acks=1, rate=4000.0, size=1000)
    killed = kill_with_followers_asleep(cluster.control, cluster.bootstrap, topic)
    killing.await_in_sync(cluster.bootstrap, topic, 3)
    await_acknowledgements(checked_load, 500)
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert killed > 0
    assert (report.verdict, exit_code_of(report)) == ("lost", 11)
    assert report.lost > 100
    assert found(report) == {"lost-write": report.lost}
    assert not report.anomalies["lost-write"].is_promised
    # On a busy machine, a second election may lose further records.
    finding = min(report.findings, key=lambda finding: finding.first_offset)
    election, fencing, signal = finding.causes
    assert election.endswith("; the producer used acks=1")
    assert f"with a log that ended at offset {finding.first_offset}" in election
    assert fencing.startswith(f"broker {killed} was fenced ")
    assert signal == "SIGKILL by kill-broker"


@pytest.mark.extended
def test_an_unclean_election_loses_records_and_is_named(cluster: LiveCluster) -> None:
    configs = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
    topic = cluster.topic(configs=configs)
    checked_load = load(cluster, topic)
    leader = cluster.leader(topic)
    others = [broker for broker in (1, 2, 3) if broker != leader]
    cluster.kill(*others)
    await_acknowledgements(checked_load, 500)
    cluster.kill(leader)
    cluster.start(*others)
    cluster.wait(lambda _: cluster.leader(topic) in others, "an unclean election")
    cluster.heal()
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report)) == ("lost", 11)
    assert not any(anomaly.is_promised for anomaly in report.anomalies.values()), report.anomalies
    for finding in report.findings:
        assert "was elected without being in sync (epoch 0 to 2)" in finding.causes[0]
        assert finding.causes[-1] == "SIGKILL by kill-broker"


@pytest.mark.extended
def test_a_load_whose_whole_cluster_dies_is_judged_by_what_it_left(
    cluster: LiveCluster, topic: str
) -> None:
    checked_load = load(cluster, topic, settle_s=0.5)
    cluster.kill(0, 1, 2, 3)
    sent = checked_load.metrics.sent
    wait_until(
        lambda: checked_load.metrics.sent > sent + 100, "records that no broker can acknowledge"
    )
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report)) == ("incomplete", 10), report
    assert "no broker could be reached in 0.5 s" in report.notes
    assert report.unknown > 0
    assert [replica.is_in_sync for replica in report.replicas] == [False] * 3


@pytest.mark.extended
def test_a_replica_that_stays_away_is_said(cluster: LiveCluster, topic: str) -> None:
    checked_load = load(cluster, topic, settle_s=0.2)
    cluster.kill(3)
    killing.await_isr(cluster.bootstrap, topic, {1, 2})
    await_acknowledgements(checked_load, 500)
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, exit_code_of(report), report.lost) == ("incomplete", 10, 0)
    assert any("ISR [1, 2] of [1, 2, 3]" in note for note in report.notes), report.notes
    assert [replica.is_in_sync for replica in report.replicas] == [True, True, False]
