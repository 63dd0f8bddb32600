"""Loading, failing and closing a shard, and the records of groups."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from kcluster.core.coordinators.groups import records
from kcluster.core.coordinators.groups.sessions import SessionDeadlines
from kcluster.core.coordinators.groups.settings import GroupSettings
from kcluster.core.coordinators.groups.shard import GroupShard
from kcluster.core.coordinators.shard import ShardPhase
from kcluster.core.traces import Warned
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.codec.message import encode
from kcluster.wire.records.batches import Record
from kcluster.wire.records.group_records import (
    GroupMetadataKey,
    GroupMetadataValue,
    MemberMetadata,
    OffsetCommitKey,
    OffsetCommitValue,
    encode_key,
    encode_value,
)
from tests.support.core.coordinators.fake_log import FakeShardLog
from tests.support.core.coordinators.groups.consumer.harness import ConsumerStory, SendHeartbeat
from tests.support.core.coordinators.groups.harness import (
    PLACE,
    WALL_MS,
    Beat,
    Commit,
    Delete,
    FailOver,
    Join,
    Joined,
    Ok,
    Refused,
    Replicate,
    Story,
    Sync,
    Synced,
    Wait,
    stable,
)


def loaded(*records: Record) -> GroupShard:
    log = FakeShardLog(records, len(records))
    shard = GroupShard(log, SessionDeadlines(), Random(1), GroupSettings())
    turn = Turn()
    while shard.load_next_part(turn):
        pass
    return shard


def offset_of(shard: GroupShard, group: str = "g") -> int | None:
    offsets = shard.offsets_of(group)
    entry = (
        offsets.committed_offset(PLACE, shard.log.high_watermark) if offsets is not None else None
    )
    return entry.offset if entry is not None else None


# --- reading back -------------------------------------------------------------------------


def snapshot(shard: GroupShard) -> Any:
    """The state of all groups that follows from a log."""
    return {
        group.id: (
            group.state,
            group.generation,
            group.protocol_type,
            group.protocol,
            group.leader,
            dict(group.static),
            [
                (
                    m.id,
                    m.instance_id,
                    m.client_id,
                    m.client_host,
                    m.session_timeout_ms,
                    m.rebalance_timeout_ms,
                    m.metadata(group.protocol),
                    m.assignment,
                )
                for m in group.members.values()
            ],
            dict(group.offsets.committed_offsets(shard.log.high_watermark)),
        )
        for group in shard.groups.values()
    }


def test_a_loaded_group_has_its_previous_state() -> None:
    story = Story()
    story >> Join("a", instance="one", session_ms=8_000, rebalance_ms=9_000)
    story << Joined("a", 1, leads="a")
    story >> Join("b")
    story >> Join("a", instance="one", session_ms=8_000, rebalance_ms=9_000)
    story.forget()
    story >> Sync("b")
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Synced("a", b"1") << Synced("b", b"2")
    story >> Commit("a", 5) << Ok("a")
    story >> Commit("b", 6, ("orders", 1)) << Ok("b")
    before = snapshot(story.shard)
    story >> FailOver()
    assert snapshot(story.shard) == before
    story >> Sync("b") << Synced("b", b"2")
    story >> Commit("a", 7) << Ok("a")


def test_a_shard_serves_when_the_log_that_it_loaded_is_committed() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Commit(offset=6)
    story >> FailOver()
    story.forget()
    story >> Replicate(1)
    assert story.shard.phase is ShardPhase.LOADING
    story >> Beat("a") << Refused("a", ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    story >> Replicate(1)
    assert story.shard.phase is ShardPhase.ACTIVE
    assert story.offset() == 6


def test_a_full_group_does_not_rebalance_when_it_is_loaded() -> None:
    story = stable("a", "b", max_size=2)
    story >> FailOver()
    assert story.state == "Stable"


def test_members_are_read_back_in_each_version() -> None:
    value = GroupMetadataValue(
        protocol_type="consumer",
        generation=7,
        protocol="range",
        leader="a-1",
        current_state_timestamp=WALL_MS,
        members=[
            MemberMetadata(
                member_id="a-1",
                group_instance_id="one",
                client_id="a",
                client_host="/host",
                rebalance_timeout=9_000,
                session_timeout=8_000,
                subscription=b"s",
                assignment=b"x",
            )
        ],
    )
    for version in range(5):
        data = version.to_bytes(2, "big") + encode(value, version)
        shard = loaded(Record(data, encode_key(GroupMetadataKey("g"))))
        group = shard.groups["g"]
        [member] = group.members.values()
        assert (group.state.value, group.generation, group.leader) == ("Stable", 7, "a-1")
        assert (member.assignment, member.metadata("range")) == (b"x", b"s")
        assert member.instance_id == ("one" if version >= 3 else None)
        assert member.rebalance_timeout_ms == (9_000 if version >= 1 else 8_000)
        assert group.state_since_ms == (WALL_MS if version >= 2 else -1)


def test_offsets_are_read_back_in_each_version() -> None:
    value = OffsetCommitValue(
        offset=5, leader_epoch=3, metadata="note", commit_timestamp=WALL_MS, expire_timestamp=9
    )
    for version in range(5):
        for kind in (b"\x00\x00", b"\x00\x01"):
            data = version.to_bytes(2, "big") + encode(value, version)
            key = kind + encode(OffsetCommitKey("g", *PLACE), 0)
            shard = loaded(Record(data, key))
            entry = shard.groups["g"].offsets.committed_offset(PLACE, 1)
            assert entry is not None
            assert (entry.offset, entry.metadata, entry.commit_ms) == (5, "note", WALL_MS)
            assert entry.leader_epoch == (3 if version >= 3 else -1)
            assert entry.expire_ms == (9 if version == 1 else -1)


def test_unknown_fields_of_later_versions_are_skipped() -> None:
    value = OffsetCommitValue(offset=5)
    data = (9).to_bytes(2, "big") + encode(value, 4)
    assert offset_of(loaded(Record(data, encode_key(OffsetCommitKey("g", *PLACE))))) == 5


def test_tombstones_delete_earlier_records() -> None:
    key = encode_key(OffsetCommitKey("g", *PLACE))
    group_key = encode_key(GroupMetadataKey("g"))
    offset = encode_value(OffsetCommitValue(offset=5))
    group = encode_value(GroupMetadataValue(protocol_type="consumer", generation=3))
    assert loaded(Record(offset, key), Record(None, key)).groups == {}
    assert loaded(Record(None, key), Record(None, group_key)).groups == {}
    assert loaded(Record(group, group_key), Record(None, group_key)).groups == {}
    # An offset survives the tombstone of its group, as in Kafka.
    assert offset_of(loaded(Record(offset, key), Record(None, group_key))) == 5
    assert offset_of(loaded(Record(None, key), Record(offset, key))) == 5


def test_records_of_other_group_protocols_are_skipped() -> None:
    key = encode_key(OffsetCommitKey("g", *PLACE))
    shard = loaded(
        Record(b"whatever", b"\x00\x63whatever"),
        Record(b"x", None),
        Record(encode_value(OffsetCommitValue(offset=5)), key),
    )
    assert offset_of(shard) == 5


def test_a_record_survives_its_way_through_the_log() -> None:
    story = stable("a")
    record = records.group_record(story.group, {story.ids["a"]: b"x"}, WALL_MS)
    assert record.timestamp == WALL_MS
    shard = loaded(
        record, records.group_tombstone("h", 1), *records.offset_tombstones("h", [PLACE], 1)
    )
    [member] = shard.groups["g"].members.values()
    assert member.assignment == b"x"


def test_committed_members_without_ids_of_their_own_keep_their_order() -> None:
    story = stable("c", "a", "b")
    story >> FailOver()
    assert list(story.group.members) == [story.ids[name] for name in ("c", "a", "b")]
    assert story.group.leader == story.ids["c"]


# --- a log that cannot be read ------------------------------------------------------------

BAD = [
    Record(b"\x00\x03", encode_key(OffsetCommitKey("g", *PLACE))),
    Record(b"", encode_key(GroupMetadataKey("g"))),
    Record(b"\xff\xffwhatever", encode_key(GroupMetadataKey("g"))),
    Record(b"x", b"\x00"),
    Record(b"x", b"\x00\x01\x7f\xff"),
    Record(b"\x00\x03" + b"\xff" * 40, encode_key(GroupMetadataKey("g"))),
]


@pytest.mark.parametrize("bad", BAD)
def test_a_record_that_cannot_be_decoded_fails_only_the_shard(bad: Record) -> None:
    good = Record(encode_value(OffsetCommitValue(offset=5)), encode_key(OffsetCommitKey("h", "t")))
    log = FakeShardLog([good, bad, good], 3)
    story = Story(log)
    assert story.shard.phase is ShardPhase.FAILED
    assert story.shard.groups == {}
    [warned] = [trace for trace in story.traces if isinstance(trace, Warned)]
    assert "the record at offset 1" in warned.text
    unavailable = ErrorCode.COORDINATOR_NOT_AVAILABLE
    story >> Join("a") << Refused("a", unavailable)
    story >> Commit(offset=1) << Refused("", unavailable)
    # The shard is closed with the leadership, like any other.
    story.shard.close(story.turn)
    story >> Beat("a") << Refused("a", ErrorCode.NOT_COORDINATOR)


# --- deadlines ----------------------------------------------------------------------------


def test_a_closed_shard_has_no_deadlines() -> None:
    story = stable("a", "b")
    story >> Join("c", version=4)
    story.forget()
    story >> Join("d")
    story.replicates = False
    story >> Commit("a", 5)
    assert story.deadlines.count
    story.log.depose(story.turn)
    story.shard.close(story.turn)
    assert story.deadlines.count == 0


def test_a_closed_shard_has_no_deadlines_for_members_of_the_consumer_protocol() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a")
    assert story.deadlines.count
    story.shard.close(story.turn)
    assert story.deadlines.count == 0


def test_a_deleted_group_has_no_deadlines() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story >> Join("a", version=4)
    story.forget()
    assert story.deadlines.count == 1
    story >> Delete() << Ok("")
    assert story.deadlines.count == 0


def test_a_group_without_members_needs_no_timers() -> None:
    story = stable("a")
    story >> Wait(100_000)
    assert story.state == "Empty"
    assert story.deadlines.count == 0
