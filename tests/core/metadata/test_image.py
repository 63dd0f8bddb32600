"""`ClusterImage`: replay, the records that give the same image, and the changes of a batch."""

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage, ImageDelta
from kcluster.core.metadata.snapshot import decode_snapshot, encode_snapshot

ID = bytes(range(16))


def replayed(*records: r.Record) -> ClusterImage:
    image = ClusterImage()
    for record in records:
        image.replay(record)
    return image


def registered(incarnation: int = 1, epoch: int = 5) -> r.BrokerRegistered:
    return r.BrokerRegistered(
        broker_id=1,
        broker_epoch=epoch,
        incarnation=incarnation,
        host="127.0.0.1",
        port=9092,
        endpoint="ipc://x",
    )


def test_a_new_incarnation_is_fenced_and_not_shutting_down() -> None:
    image = replayed(
        registered(), r.BrokerUnfenced(1, 5), r.BrokerShuttingDown(1, 5), registered(2, 9)
    )
    assert not image.is_alive(1)
    assert not image.brokers[1].is_shutting_down


def test_a_record_of_an_older_broker_epoch_changes_nothing() -> None:
    image = replayed(registered(2, 9), r.BrokerUnfenced(1, 9), r.BrokerFenced(1, 5))
    assert image.is_alive(1)


def test_the_partitions_and_configs_of_a_deleted_topic_are_deleted_too() -> None:
    image = replayed(
        r.TopicCreated("t", ID),
        r.PartitionChanged(
            topic_id=ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
        r.ConfigChanged(2, "t", "retention.ms", "1"),
        r.TopicDeleted(ID),
    )
    assert image.records() == [r.TopicDeleted(ID)]
    assert image.partition(TopicPartition("t", 0)) is None


def test_a_partition_is_counted_once_however_often_it_changes() -> None:
    changed = [
        r.PartitionChanged(
            topic_id=ID,
            partition=index,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for index in (0, 1, 0)
    ]
    image = replayed(r.TopicCreated("t", ID), r.TopicCreated("u", bytes(16)), *changed)
    assert image.partition_count == 2
    image.replay(r.TopicDeleted(ID))
    assert image.partition_count == 0


def test_a_record_about_a_deleted_topic_changes_nothing() -> None:
    image = replayed(
        r.TopicCreated("t", ID),
        r.TopicDeleted(ID),
        r.PartitionChanged(
            topic_id=ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    assert image.topics == {}


def test_changes_lists_what_a_batch_has_changed() -> None:
    image = replayed(r.TopicCreated("old", bytes(16)))
    delta = ImageDelta()
    delta.replay(
        image,
        [
            registered(),
            r.TopicCreated("t", ID),
            r.PartitionChanged(
                topic_id=ID,
                partition=0,
                replicas=[1],
                isr=[1],
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            ),
            r.ConfigChanged(2, "t", "retention.ms", "1"),
            r.TopicDeleted(bytes(16)),
        ],
    )
    assert delta.brokers == {1}
    assert delta.partitions == {(ID, 0)}
    assert delta.configs == {(2, "t")}
    assert delta.topics_deleted == [("old", bytes(16))]
    assert not delta.quotas
    delta.replay(image, [r.QuotaChanged((("user", None),), "producer_byte_rate", 1.0)])
    assert delta.quotas


WRITTEN_BEFORE_PLACEMENTS = (
    b"\x83\xa4type\xacTopicCreated\xa5topic\xb2__consumer_offsets\xa8topic_id\xc4\x10"
    b"\xc8\xc6,M\xf9Y\xee\xa8\xc4\x01\xd5\x1d0\x1d\xd5\xa8"
)
"""A `TopicCreated` record as older releases stored it, without the field `group_placement`."""


def test_a_topic_keeps_the_group_placement_of_its_record_in_snapshots() -> None:
    image = replayed(
        r.decode(WRITTEN_BEFORE_PLACEMENTS),
        r.TopicCreated("newer", ID, r.GroupHashScheme.ABSOLUTE_HASH),
    )
    for version_of_image in (image, decode_snapshot(encode_snapshot(image))):
        assert (
            version_of_image.topics[OFFSETS_TOPIC].group_placement is r.GroupHashScheme.MASKED_HASH
        )
        assert version_of_image.topics["newer"].group_placement is r.GroupHashScheme.ABSOLUTE_HASH
    assert r.encode(image.records()[0]) == WRITTEN_BEFORE_PLACEMENTS


def test_records_are_the_same_after_encoding_and_decoding() -> None:
    records: list[r.Record] = [
        registered(),
        r.PartitionChanged(
            topic_id=ID,
            partition=3,
            replicas=[1, 2],
            isr=[],
            leader=-1,
            leader_epoch=4,
            partition_epoch=9,
            elr=[1],
            last_known_leader=2,
            recovering=True,
            last_known_elr=[2],
        ),
    ]
    assert r.decode_all(r.encode_all(records)) == records
