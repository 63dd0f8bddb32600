"""The keyword arguments that `Cluster.producer` and its like pass on to a client.

They are those of the client's constructor, without the address of the cluster. A test compares
them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from kcluster import client
    from kcluster.client.consumer_base import Callback
    from kcluster.client.consumer_machines import GroupProtocol, OffsetReset
    from kcluster.client.producer_base import Acks, CompressionName
    from kcluster.client.share_consumer_base import Acknowledgement
    from kcluster.client_core.argument_types import GroupLike, IsolationLevel, Position


class ClientOptions(TypedDict, total=False):
    user: str | None
    security: client.ClientSecurity | str | None
    client_id: str | None
    timeouts: client.Timeouts | None


class ProducerOptions(ClientOptions, total=False):
    settings: client.ProducerSettings | None
    acks: Acks
    compression_type: CompressionName | client.Compression | None
    linger_ms: int
    batch_size: int
    enable_idempotence: bool
    delivery_timeout_ms: int
    transactional_id: str | None
    transaction_timeout_ms: int
    allow_auto_create_topics: bool


class ConsumerOptions(ClientOptions, total=False):
    settings: client.ConsumerSettings | None
    group_id: GroupLike | None
    auto_offset_reset: OffsetReset | None
    start: Position | None
    enable_auto_commit: bool
    commit_ms: int
    on_assigned: Callback | None
    on_revoked: Callback | None
    on_lost: Callback | None
    group_protocol: GroupProtocol
    isolation_level: IsolationLevel | None
    membership: client.MembershipSettings | None


class ShareConsumerOptions(ClientOptions, total=False):
    settings: client.ShareSettings | None
    group_id: GroupLike
    acknowledgement: Acknowledgement
    max_records: int | None
    on_acknowledged: Callable[[client.AcknowledgeResult], None] | None


class AdminOptions(ClientOptions, total=False):
    timeout: float | None
    timeout_ms: int
