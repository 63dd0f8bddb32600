"""The rules of share groups refuse wrong histories, and accept the right ones next to them."""

import itertools

import pytest

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.guarantee_checks.committed_records import TrackedPartition
from kcluster.guarantee_checks.deletions import DeletionChecker
from kcluster.guarantee_checks.observations import InvariantViolated, ObservedBatch
from kcluster.guarantee_checks.share_deliveries import DeliveryChecker, MemberShareSessions
from kcluster.guarantee_checks.share_states import ShareGroupSettings, SharePartitionChecker
from kcluster.wire.bus.share_commands import ShareKey
from kcluster.wire.messages.share_acknowledge import AcknowledgeType
from kcluster.wire.records.share_state_records import ShareSnapshotValue, StateBatch

KEY = ShareKey("g", TopicId(b"t" * 16), 0)
TERMS = ShareGroupSettings(
    1000, delivery_limit=2, lock_limit=5, is_earliest=True, is_read_committed=False
)


class Story:
    """A share-partition of ten records that begins at offset 0, with two members."""

    def __init__(self):
        tracked_partition = TrackedPartition(tp=TopicPartition("t", 0))
        tracked_partition.add_committed(
            ObservedBatch(base_offset=0, last_offset=9, leader_epoch=0, digest=0), ""
        )
        self.deletions = DeletionChecker()
        self.state = SharePartitionChecker(
            key=KEY, group_settings=TERMS, log=tracked_partition, _deletions=self.deletions
        )
        self.deliveries = DeliveryChecker(self.state)
        self.moment = itertools.count(1).__next__
        self.a = MemberShareSessions("a")
        self.b = MemberShareSessions("b")
        self.a.record_opened(1, self.moment(), self.moment())
        self.store(0, epoch=-1)

    def store(self, start, *archived, epoch=0, decision=0, created=0):
        snapshot = ShareSnapshotValue(
            leader_epoch=epoch,
            writer_epoch=epoch,
            start_offset=start,
            decision_offset=decision,
            create_timestamp=created,
            state_batches=[StateBatch(at, at, 4, 1) for at in archived],
        )
        self.state.check_snapshot(snapshot, self.moment())

    def deliver(self, member, *offsets, at_ms=0, epoch=0, requested_at=None):
        counts = dict.fromkeys(offsets, 1)
        self.deliveries.check_delivery(
            session=member,
            counts=counts,
            epoch=epoch,
            requested_at=requested_at or self.moment(),
            moment=self.moment(),
            now_ms=at_ms,
        )

    def send(self, kind, offset):
        self.deliveries.on_acknowledge_request(self.a, range(offset, offset + 1), kind)


@pytest.fixture
def story():
    story = Story()
    story.deliver(story.a, 0, 1)
    return story


def breaks(rule):
    return pytest.raises(InvariantViolated, match=f"^{rule} ")


def test_a_locked_record_goes_to_another_member_only_after_its_lock_or_its_leader(story):
    with breaks("SHR-1"):
        story.deliver(story.b, 0, at_ms=999)
    story.deliver(story.b, 0, at_ms=1000)
    story.deliver(story.a, 0, at_ms=1000, epoch=1)


def test_a_confirmed_renewal_extends_a_lock(story):
    story.send(AcknowledgeType.RENEW, 0)
    story.deliveries.on_acknowledge_response(
        story.a, range(1), AcknowledgeType.RENEW, 0, (500, 501)
    )
    with breaks("SHR-1"):
        story.deliver(story.b, 0, at_ms=1499)


def test_an_accepted_record_is_delivered_only_to_a_fetch_from_before_its_commit(story):
    story.send(AcknowledgeType.ACCEPT, 0)
    with breaks("SHR-2"):
        story.state.check_ack_is_committed(range(1), story.moment())
    early = story.moment()
    story.store(1)
    with breaks("SHR-2"):
        story.deliver(story.b, 0, at_ms=2000)
    story.deliver(story.b, 0, at_ms=2000, requested_at=early)


def test_a_record_is_final_only_after_its_last_delivery_or_its_deletion(story):
    story.deliver(story.b, 0, at_ms=1000)
    story.store(1)
    story.deletions.starts[KEY.topic_id, 0] = 3
    story.store(3)
    with breaks("SHR-3"):
        story.store(4)


def test_a_later_record_is_not_delivered_before_one_whose_lock_has_ended(story):
    story.deliver(story.b, 2, at_ms=900)
    with breaks("SHR-4"):
        story.deliver(story.b, 3, at_ms=1100)


def test_an_archived_record_stays_in_the_state(story):
    story.send(AcknowledgeType.REJECT, 1)
    story.store(0, 1)
    with breaks("SHR-5"):
        story.store(0)


def test_the_limit_counts_from_the_first_record_that_is_not_final(story):
    story.deliver(story.b, 2, 3, 4)
    with breaks("SHR-6"):
        story.deliver(story.b, 5)


def test_a_leader_neither_delivers_nor_writes_after_a_newer_one_has_delivered(story):
    story.deliver(story.b, 0, epoch=1)
    with breaks("SHR-7"):
        story.deliver(story.a, 2)
    with breaks("SHR-7"):
        story.store(0)


def test_no_state_from_before_a_reset_is_used(story):
    story.state.resets.add(5)
    story.store(5, epoch=-1, decision=1, created=1)
    with breaks("SHR-8"):
        story.deliver(story.b, 2)
    with breaks("SHR-8"):
        story.store(5, decision=1)


def test_a_session_ends_with_the_connection_that_has_opened_it_last(story):
    story.a.record_opened(2, story.moment(), story.moment())
    story.a.on_disconnect(1, story.moment(), 10)
    with breaks("SHR-9"):
        story.a.check_loss_is_justified()
    story.a.on_disconnect(2, story.moment(), 10)
    story.a.check_loss_is_justified()
    with breaks("SHR-9"):
        story.deliver(story.b, 2, at_ms=10)


def test_a_group_is_finished_when_its_start_offset_is_the_end_of_the_log(story):
    assert story.state.describe_unfinished() == "g is at 0 of 10 in t-0"
    story.deletions.starts[KEY.topic_id, 0] = 10
    story.store(10)
    assert not story.state.describe_unfinished()
