"""Which directories a broker deletes, which it sets aside, and which it leaves alone (INV-17)."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.broker.roles import PARTITIONS_PER_TURN
from kcluster.core.log.partition_metadata import format_metadata
from kcluster.core.metadata import records as r
from kcluster.core.traces import Warned, WarningKind
from kcluster.core.turn import MessageReceived, Replace
from kcluster.errors import ErrorCode
from kcluster.sim.disk import SimDisk
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import (
    TOPIC_ID,
    TP,
    BrokerHarness,
    Member,
    produce,
    produced,
    values_of,
)
from tests.support.core.caseless_disk import CaselessDisk

OTHER_ID = bytes(16 * [7])
FIRST_SEGMENT = "00000000000000000000.log"


def topic(
    name: str, topic_id: bytes, *, broker: int = 1, leader_epoch: int = 0, partitions: int = 1
) -> list[r.Record]:
    """The records of a topic whose partitions have one replica."""
    states = [
        r.PartitionChanged(
            topic_id=topic_id,
            partition=index,
            replicas=[broker],
            isr=[broker],
            leader=broker,
            leader_epoch=leader_epoch,
            partition_epoch=0,
        )
        for index in range(partitions)
    ]
    return [r.TopicCreated(name, topic_id), *states]


def with_a_record(disk: SimDisk | None = None) -> BrokerHarness:
    """One broker whose log of `orders` has one record, of leader epoch 0."""
    harness = BrokerHarness(0)
    harness.start(1, disk=disk)
    harness.create([1])
    harness[1].send_request(produce(b"old"), 9)
    assert produced(harness[1].answer()).error_code == 0
    return harness


def restart_with_metadata(harness: BrokerHarness, records: list[r.Record]) -> Member:
    """Restart broker 1 under a controller that has only these records."""
    harness.records = list(records)
    harness.offset = len(records)
    return harness.restart(1)


def directories(member: Member) -> list[str]:
    return sorted({path.split("/")[0] for path in member.disk.files if "/" in path})


def values_set_aside(member: Member) -> list[Any]:
    """The values of the records in the only directory that is set aside."""
    [stray] = [name for name in directories(member) if name.endswith("-stray")]
    segment = member.disk.read(f"{stray}/{FIRST_SEGMENT}", 0, 1 << 20)
    return [record.value for record in values_of(segment)]


# --- complete metadata without the replica ----------------------------------------------------


@pytest.mark.parametrize(
    "records",
    [
        pytest.param([], id="no such topic"),
        pytest.param(topic("orders", TOPIC_ID, partitions=0), id="no such partition"),
        pytest.param(topic("returns", TOPIC_ID, leader_epoch=5), id="another name"),
        pytest.param(
            topic("returns", TOPIC_ID, broker=2, leader_epoch=5), id="another name, moved"
        ),
        pytest.param(topic("orders", TOPIC_ID, broker=2), id="moved, but in no later epoch"),
        pytest.param(topic("orders", OTHER_ID, leader_epoch=5), id="another id"),
    ],
)
def test_a_log_is_set_aside_unless_the_metadata_shows_that_it_has_moved(
    records: list[r.Record],
) -> None:
    member = restart_with_metadata(with_a_record(), records)
    assert values_set_aside(member) == [b"old"]
    assert not any(replica.log.log_end_offset for replica in member.core.replicas.values())
    assert [warning.kind for warning in member.traced(Warned)] == [WarningKind.REPLICA_SET_ASIDE]


def test_a_log_that_has_moved_while_its_broker_was_down_is_deleted() -> None:
    moved = topic("orders", TOPIC_ID, broker=2, leader_epoch=1)
    member = restart_with_metadata(with_a_record(), moved)
    assert not member.core.replicas
    assert directories(member) == []


def test_an_empty_log_of_a_partition_on_other_brokers_is_deleted() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    member = restart_with_metadata(harness, topic("orders", TOPIC_ID, broker=2))
    assert directories(member) == []


def test_a_log_that_is_set_aside_stays_as_it_is_at_later_starts() -> None:
    harness = with_a_record()
    before = directories(restart_with_metadata(harness, []))
    member = harness.restart(1)
    assert directories(member) == before
    assert values_set_aside(member) == [b"old"]


def test_more_logs_than_one_turn_renames_are_all_set_aside() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic("wide", OTHER_ID, partitions=PARTITIONS_PER_TURN + 1))
    harness.wait(0)
    member = restart_with_metadata(harness, [])
    harness.wait(0)
    assert all(name.endswith("-stray") for name in directories(member))


# --- what a start finds on disk ---------------------------------------------------------------


def test_a_log_whose_topic_was_deleted_while_its_broker_was_down_is_deleted() -> None:
    assert directories(restart_with_metadata(with_a_record(), [r.TopicDeleted(TOPIC_ID)])) == []


@pytest.mark.parametrize("restarts", [False, True])
def test_a_log_that_is_set_aside_is_deleted_with_its_own_topic_only(restarts: bool) -> None:
    harness = with_a_record()
    restart_with_metadata(harness, [])
    if restarts:
        harness.restart(1)
    harness.commit_metadata(*topic("orders", OTHER_ID), r.TopicDeleted(OTHER_ID))
    assert [name[-6:] for name in directories(harness[1])] == ["-stray"]
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert directories(harness[1]) == []


def test_a_log_with_the_topic_id_of_a_deleted_namesake_is_only_set_aside() -> None:
    harness = with_a_record()
    harness.wait(1000)
    harness[1].disk.write_durably("orders-0/partition.metadata", format_metadata(OTHER_ID))
    restart_with_metadata(harness, [r.TopicDeleted(OTHER_ID)])
    assert [name[-6:] for name in directories(harness.restart(1))] == ["-stray"]


def test_a_lost_topic_id_is_taken_from_the_manifest() -> None:
    harness = with_a_record()
    harness.wait(1000)
    harness[1].disk.remove_durably("orders-0/partition.metadata")
    assert harness.restart(1).records() == [b"old"]
    assert harness[1].disk.read("orders-0/partition.metadata", 0, 99) == format_metadata(TOPIC_ID)


@pytest.mark.parametrize("restart", ["clean", "crash"])
def test_the_topic_id_of_a_log_that_was_empty_at_a_restart_is_synced_with_its_records(
    restart: str,
) -> None:
    harness = BrokerHarness(1)
    harness.create([1], flush_messages="1")
    if restart == "clean":
        harness[1].receive(SUPERVISOR, bus.Stop(False))
        harness[1].end_syncs()
        assert harness[1].core.has_stopped
    member = harness.restart(1, restart)
    harness.change(leader_epoch=1)
    member.send_request(produce(b"first"), 9)
    member.end_syncs()
    assert produced(member.answer()).error_code == 0
    member.disk.lose_power()
    assert harness.restart(1, "lossy").records() == [b"first"]


def test_a_log_without_a_readable_topic_id_is_set_aside() -> None:
    harness = with_a_record()
    harness[1].disk.perform(Replace("orders-0/partition.metadata", b"garbage"))
    member = restart_with_metadata(harness, [])
    assert values_set_aside(member) == [b"old"]


def test_a_start_deletes_only_the_directories_whose_deletion_was_begun() -> None:
    disk = SimDisk()
    kept = ["__cluster_metadata-0", "notes", "orders-0.0123-stray"]
    for directory in (*kept, "orders-0.4567-delete"):
        disk.perform(Replace(f"{directory}/{FIRST_SEGMENT}", b"bytes"))
    assert directories(BrokerHarness(0).start(1, disk=disk)) == kept


# --- deleted topics ---------------------------------------------------------------------------


def test_a_deletion_removes_the_files_of_that_topic_only() -> None:
    harness = with_a_record()
    harness.commit_metadata(*topic("returns", OTHER_ID))
    harness.commit_metadata(r.TopicDeleted(OTHER_ID))
    assert directories(harness[1]) == ["orders-0"]
    assert harness[1].records() == [b"old"]


def test_a_broker_that_is_stopped_during_a_deletion_completes_it() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic("wide", OTHER_ID, partitions=PARTITIONS_PER_TURN + 1))
    harness.wait(0)
    harness.commit_metadata(r.TopicDeleted(OTHER_ID))
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    assert directories(harness[1]) == []


def test_a_topic_with_the_longest_name_is_set_aside_under_a_name_that_file_systems_allow() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic("t" * 249, OTHER_ID))
    [stray] = directories(restart_with_metadata(harness, []))
    assert stray.endswith("-stray")
    assert len(stray) <= 255


# --- a new replica needs the name of a directory ----------------------------------------------


def send_in_one_turn(harness: BrokerHarness, *changes: list[r.Record]) -> None:
    """Send broker 1 a message for each change, all of which it handles before it writes."""
    events = []
    for records in changes:
        first = harness.offset
        harness.commit_metadata(*records, to=[])
        delta = bus.MetadataDelta(first, harness.offset)
        events.append(MessageReceived(COORDINATOR, 1, delta, [r.encode_all(records)]))
    harness[1].run(*events)


def test_a_topic_that_is_deleted_and_created_by_two_messages_of_one_turn_begins_empty() -> None:
    harness = with_a_record()
    member = harness[1]
    send_in_one_turn(harness, [r.TopicDeleted(TOPIC_ID)], topic("orders", OTHER_ID))
    assert (member.replica.topic_id, member.records()) == (OTHER_ID, [])
    harness.commit_metadata(r.FeatureChanged("a", 1))
    assert directories(member) == ["orders-0"]
    assert member.traced(Warned) == []


def test_the_deletion_of_a_topic_that_is_not_on_disk_yet_spares_its_successor() -> None:
    harness = BrokerHarness(1)
    replaced = [r.TopicDeleted(TOPIC_ID), *topic("orders", OTHER_ID)]
    send_in_one_turn(harness, topic("orders", TOPIC_ID), replaced)
    harness[1].send_request(produce(b"new"), 9)
    member = harness.restart(1)
    assert (member.replica.topic_id, member.records()) == (OTHER_ID, [b"new"])


def test_where_case_is_ignored_a_wide_topic_can_be_made_again_in_another_case() -> None:
    harness = BrokerHarness(0)
    member = harness.start(1, disk=CaselessDisk())
    harness.commit_metadata(*topic("wide", TOPIC_ID, partitions=PARTITIONS_PER_TURN))
    harness.commit_metadata(
        r.TopicDeleted(TOPIC_ID), *topic("Wide", OTHER_ID, partitions=PARTITIONS_PER_TURN)
    )
    harness.wait(0)
    assert len(member.core.replicas) == PARTITIONS_PER_TURN


@pytest.mark.parametrize(("disk", "name"), [(SimDisk, "orders"), (CaselessDisk, "Orders")])
def test_a_directory_that_could_not_be_deleted_is_set_aside_for_a_new_replica(
    disk: type[SimDisk], name: str
) -> None:
    harness = with_a_record(disk())
    member = harness[1]
    harness.commit_metadata(*topic("Invoices", bytes(16 * [8])))
    member.disk.fail_kind["rename"] = errno.EIO
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert "orders-0" in directories(member)
    harness.commit_metadata(*topic(name, OTHER_ID))
    assert member.core.replicas[TopicPartition(name, 0)].log.log_end_offset == 0
    assert values_set_aside(member) == [b"old"]
    assert "Invoices-0" in directories(member)


def test_a_new_replica_sets_aside_its_own_directory_and_not_one_in_another_case() -> None:
    harness = with_a_record()
    member = harness[1]
    harness.commit_metadata(*topic("Orders", bytes(16 * [8])))
    member.disk.fail_kind["rename"] = errno.EIO
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.commit_metadata(*topic("orders", OTHER_ID))
    assert values_set_aside(member) == [b"old"]
    assert "Orders-0" in directories(member)


def test_where_case_is_ignored_a_new_replica_never_takes_a_directory_that_is_in_use() -> None:
    harness = with_a_record(CaselessDisk())
    harness.commit_metadata(*topic("Orders", OTHER_ID))
    assert list(harness[1].core.replicas) == [TP]
    assert directories(harness[1]) == ["orders-0"]
    assert harness[1].records() == [b"old"]


def test_a_new_topic_takes_no_records_while_the_old_directory_has_its_name() -> None:
    harness = with_a_record()
    harness[1].disk.fail_kind["rename"] = errno.EIO
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID), *topic("orders", OTHER_ID))
    harness[1].send_request(produce(b"new"), 9)
    assert produced(harness[1].answer()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert values_set_aside(harness[1]) == [b"old"]
