"""Which requests the clients of a read-only target may send."""

from __future__ import annotations

import pytest

from kcluster.client.read_only import require_read_only
from kcluster.errors import UsageError
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.delete_topics import DeleteTopicsRequest
from kcluster.wire.messages.join_group import JoinGroupRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.offset_commit import OffsetCommitRequest
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.messages.share_fetch import ShareFetchRequest

TOPICS = [MetadataRequestTopic(name="orders")]


@pytest.mark.parametrize(
    "change",
    [
        *(ProduceRequest(), DeleteTopicsRequest(), OffsetCommitRequest(), JoinGroupRequest()),
        *(ShareFetchRequest(), MetadataRequest(topics=TOPICS, allow_auto_topic_creation=True)),
    ],
)
def test_a_request_that_may_change_something_is_refused(change: Message) -> None:
    with pytest.raises(UsageError, match="read-only"):
        require_read_only(change)


def test_metadata_that_creates_no_topic_is_allowed() -> None:
    require_read_only(MetadataRequest(topics=TOPICS, allow_auto_topic_creation=False))
    require_read_only(MetadataRequest(topics=[], allow_auto_topic_creation=True))
