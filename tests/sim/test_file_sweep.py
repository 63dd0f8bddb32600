"""Whatever happens to the files of one broker, clients read what they read before.

The quick suite tries each kind of file with each kind of damage, and the extended suite tries all
cases. `KCLUSTER_SWEEP_CASES='kill: empty .*txnindex'` chooses cases by their names instead.
"""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TRANSACTIONS_TOPIC
from kcluster.processes.servers.shutdown_marker import CLEAN_MARKER
from kcluster.wire.records.batches import BatchHeader, Record, iter_batches, read_records
from tests.support.file_sweep.cases import Case, choose_cases, list_cases
from tests.support.file_sweep.cluster import BROKER_DIRECTORY, BROKERS, STOPS, Files
from tests.support.file_sweep.filling import DELETED_KEY, FilledCluster, fill
from tests.support.file_sweep.judging import Verdict, assert_all_passed, sweep
from tests.support.file_sweep.simulated import SimulatedCluster
from tests.support.file_sweep.topics import COMPACTED, ORDERS, RECREATED, SINGLE


@pytest.fixture(scope="module")
def filled_clusters() -> list[FilledCluster]:
    return [fill(SimulatedCluster(), stop) for stop in STOPS]


@pytest.fixture(scope="module", params=["sample", pytest.param("all", marks=pytest.mark.extended)])
def verdicts(request: pytest.FixtureRequest, filled_clusters: list[FilledCluster]) -> list[Verdict]:
    def kind_of(case: Case) -> object:
        return case.name if request.param == "all" else (case.kind_of_file, case.damage)

    cases = [case for filled in filled_clusters for case in list_cases(filled)]
    return sweep(SimulatedCluster(), choose_cases(cases, kind_of))


@pytest.mark.timeout(900)
def test_clients_get_what_they_got_before_whatever_happens_to_a_file(
    verdicts: list[Verdict],
) -> None:
    assert_all_passed(verdicts, replicas=3)


@pytest.mark.timeout(900)
def test_the_files_beside_the_only_replica_of_a_log_do_not_change_what_clients_get(
    verdicts: list[Verdict],
) -> None:
    assert_all_passed(verdicts, replicas=1)


def test_the_sweep_passes_without_damage_and_fails_when_all_replicas_lose_a_batch(
    filled_clusters: list[FilledCluster],
) -> None:
    for filled in filled_clusters:
        active = [max(segments(filled.files, ORDERS, broker)) for broker in BROKERS]
        last_position, _ = list(iter_batches(filled.files[active[0]]))[-1]
        cuts = {path: filled.files[path][:last_position] for path in active}
        cases = [Case(filled, "keep", BROKER_DIRECTORY, {}), Case(filled, "cut", active[0], cuts)]
        failed = [
            (verdict.case.damage, verdict.replicas)
            for verdict in sweep(SimulatedCluster(), cases)
            if verdict.failure
        ]
        assert failed == [("cut", 3)]


def test_the_filled_cluster_has_all_that_damage_could_change(
    filled_clusters: list[FilledCluster],
) -> None:
    for filled in filled_clusters:
        files = filled.files
        assert (f"{BROKER_DIRECTORY}/{CLEAN_MARKER}" in files) == (filled.stop == "clean")
        assert any(
            path.startswith("coordinator") and path.endswith(".checkpoint") for path in files
        )
        for topic in (ORDERS, SINGLE):
            reading = filled.readings[topic]
            first, closed, _ = segments(files, topic)
            bases = [header.base_offset for _, header in iter_batches(files[first])]
            assert reading["earliest offset"] in bases[1:]
            assert filled.last_batches[topic][0].base_offset < bases[0]
            assert files[closed.replace(".log", ".txnindex")]
            assert files[closed.replace(".log", ".index")]
            assert len(reading["ends of leader epochs"]) > 1
            aborted = [
                record for record in reading["read_uncommitted"] if record.value == b"aborted"
            ]
            keys = [record.key for record in aborted]
            assert keys == [b"spanning", b"spanning", b"closed", b"active"]
            assert not any(record in reading["read_committed"] for record in aborted)
        assert filled.readings[TRANSACTIONS_TOPIC][RECREATED][0] == "Ongoing"


def test_compaction_has_removed_a_tombstone_and_a_marker_that_the_earlier_version_lacks(
    filled_clusters: list[FilledCluster],
) -> None:
    for filled in filled_clusters:
        earlier = stored_records(filled.earlier_files, COMPACTED, 1)
        assert DELETED_KEY in [record.key for _, record in earlier]
        open_header, open_record = earlier[-1]
        assert open_header.is_transactional and open_record.value == b"aborted"
        for broker in BROKERS:
            later = stored_records(filled.files, COMPACTED, broker)
            assert DELETED_KEY not in [record.key for _, record in later]
            assert open_record.offset + 1 not in [record.offset for _, record in later]


def segments(files: Files, topic: str, broker: int = 1) -> list[str]:
    directory = f"broker-{broker}/{topic}-0/"
    return sorted(path for path in files if path.startswith(directory) and path.endswith(".log"))


def stored_records(files: Files, topic: str, broker: int) -> list[tuple[BatchHeader, Record]]:
    return [
        (header, record)
        for path in segments(files, topic, broker)
        for position, header in iter_batches(files[path])
        for record in read_records(files[path], position)
    ]
