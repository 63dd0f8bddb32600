"""What a broker does with metadata from the controller, be it complete, late or repeated."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.core.metadata.quotas import PRODUCER_BYTE_RATE, entity_of
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.bus import servers as bus
from kcluster.wire.security import Security
from tests.support.core.broker.groups_harness import Groups
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, produce, produced
from tests.support.core.broker.heartbeats import beat


def send_complete_metadata(
    harness: BrokerHarness, incarnation: int = 1, broker_epoch: int = 0
) -> None:
    """Send broker 1 all records, as the controller does when the broker is far behind."""
    registered = bus.Registered(incarnation, broker_epoch, harness.offset)
    harness[1].receive(COORDINATOR, registered, r.encode_all(harness.records))


def error_codes(harness: BrokerHarness) -> list[int]:
    return [produced(response).error_code for response in harness[1].answers()]


# --- which messages count ---------------------------------------------------------------------


def test_the_registration_of_an_earlier_incarnation_is_ignored() -> None:
    harness = BrokerHarness(1)
    member = harness.restart(1)
    broker_epoch = member.core.epoch
    send_complete_metadata(harness, incarnation=1, broker_epoch=0)
    assert member.core.epoch == broker_epoch


def test_a_repeated_registration_succeeds_although_the_metadata_has_not_changed() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    member.receive(COORDINATOR, bus.HeartbeatReply(0, 1, False, unknown_epoch=True))
    member.take_messages(bus.Heartbeat)
    send_complete_metadata(harness)
    assert [heartbeat.broker_epoch for heartbeat in member.take_messages(bus.Heartbeat)] == [0]


def test_late_copies_of_changes_are_not_applied_again() -> None:
    """The broker would delete its replica again, with the records that it has got since."""
    harness = BrokerHarness(1)
    harness.create([1])
    first = harness.offset
    harness.change(replicas=[1, 2], adding=[2])
    harness.change(replicas=[2], isr=[2], leader=2)
    harness.change(replicas=[1], isr=[1], leader=1)
    harness[1].send_request(produce(b"a"), 9)
    for offset, record in enumerate(harness.records[first:], first):
        harness[1].receive(
            COORDINATOR, bus.MetadataDelta(offset, offset + 1), r.encode_all([record])
        )
    assert harness[1].records() == [b"a"]


@pytest.mark.parametrize("is_complete", [False, True])
def test_a_broker_that_closes_its_logs_takes_no_new_role(is_complete: bool) -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    member = harness[1]
    member.holds_syncs = True
    member.send_request(produce(b"a"), 9)
    member.receive(SUPERVISOR, bus.Stop(False))
    harness.change(leader=1, to=[])
    if is_complete:
        send_complete_metadata(harness)
    else:
        harness.send_metadata(1)
    assert not member.core.has_stopped
    assert member.replica.leader is None


# --- complete metadata ------------------------------------------------------------------------


def test_the_settings_of_a_topic_apply_to_the_logs_that_a_restarted_broker_has_opened() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1], min_insync_replicas="2")
    harness.change(leader=-1)
    harness.restart(1)
    harness.change(leader=1)
    harness[1].send_request(produce(b"a"), 9)
    assert error_codes(harness) == [ErrorCode.NOT_ENOUGH_REPLICAS]


def test_a_setting_that_the_complete_metadata_lacks_applies_no_longer() -> None:
    harness = BrokerHarness(1)
    harness.create([1], retention_ms="1")
    harness.records = [record for record in harness.records if type(record) is not r.ConfigChanged]
    harness.offset += 1
    send_complete_metadata(harness)
    assert harness[1].log.config.retention_ms == 7 * 24 * 3600 * 1000


def test_a_quota_that_the_complete_metadata_lacks_applies_no_longer() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness.commit_metadata(r.QuotaChanged(entity_of(client_id=None), PRODUCER_BYTE_RATE, 1.0))
    harness.records.pop()
    harness.offset += 1
    send_complete_metadata(harness)
    harness[1].send_request(produce(b"a"), 9)
    assert harness[1].answer().throttle_time_ms == 0


def test_an_acl_that_the_complete_metadata_lacks_allows_no_repeated_request() -> None:
    harness = BrokerHarness(1, Security(has_acls=True))
    harness.create([1])
    may_write = Acl(
        resource=Resource.TOPIC,
        pattern=Pattern.LITERAL,
        name="orders",
        principal="User:ANONYMOUS",
        host="*",
        operation=Operation.WRITE,
        permission=Permission.ALLOW,
    )
    harness.commit_metadata(r.AclCreated(may_write))
    for _ in range(3):
        harness[1].send_request(produce(b"a"), 9)
    assert error_codes(harness) == [0, 0, 0]
    harness.records.pop()
    harness.offset += 1
    send_complete_metadata(harness)
    harness[1].send_request(produce(b"a"), 9)
    assert error_codes(harness) == [ErrorCode.TOPIC_AUTHORIZATION_FAILED]


def test_a_waiting_write_fails_when_the_complete_metadata_lacks_its_topic() -> None:
    harness = BrokerHarness(2)
    without_the_topic = list(harness.records)
    harness.create([1, 2])
    harness[1].send_request(produce(b"a"), 9)
    harness.records = without_the_topic
    harness.offset += 1
    send_complete_metadata(harness)
    assert error_codes(harness) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


# --- changes of topics ------------------------------------------------------------------------


def test_a_lower_min_isr_commits_the_writes_that_waited() -> None:
    """KAFKA-13091: no other event may come that moves the high watermark."""
    harness = BrokerHarness(2)
    harness.create([1, 2], min_insync_replicas="2")
    harness[1].send_request(produce(b"a"), 9)
    harness.change(isr=[1])
    assert error_codes(harness) == []
    harness.commit_metadata(r.ConfigChanged(TOPIC_RESOURCE, "orders", "min.insync.replicas", "1"))
    assert error_codes(harness) == [0]


def test_a_consumer_loses_the_partitions_of_a_deleted_topic() -> None:
    groups = Groups()
    epoch = groups.ask(beat(), 1).member_epoch
    groups.harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert groups.ask(beat(epoch=epoch), 1).assignment.topic_partitions == []


# --- changes of brokers -----------------------------------------------------------------------


def test_a_write_does_not_wait_for_a_fenced_follower_outside_the_isr() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    harness[1].receive(SUPERVISOR, bus.Freeze())  # The leader proposes no larger ISR.
    harness.change(isr=[1])
    harness[1].send_request(produce(b"a"), 9)
    assert error_codes(harness) == [], "broker 2 has kept up, and may join the ISR soon"
    harness.commit_metadata(r.BrokerFenced(2, harness[2].core.epoch))
    assert error_codes(harness) == [0]


def test_a_follower_counts_no_longer_when_its_successor_has_registered() -> None:
    """The successor may have lost the record (INV-10)."""
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver_one(0)
    acknowledgement = harness.waiting(bus.Ack)[-1]
    harness.restart(2, "lossy")
    harness.wires.clear()
    harness[1].receive(2, acknowledgement, epoch=1)
    assert error_codes(harness) == []
    harness[1].send_request(produce(b"b"), 9, connection=2)
    assert harness.waiting(bus.Push) == [], "the stream to the ended incarnation is closed"


def test_a_broker_goes_on_when_another_one_is_unregistered() -> None:
    harness = BrokerHarness(2)
    harness.create([1])
    broker_epoch = harness[2].core.epoch
    harness.kill(2)
    harness.commit_metadata(r.BrokerFenced(2, broker_epoch), r.BrokerUnregistered(2, broker_epoch))
    harness[1].send_request(produce(b"a"), 9)
    assert error_codes(harness) == [0]
