"""The bounds of queues, buffers and messages for which Kafka has no setting."""

from __future__ import annotations

from typing import Final

import msgspec

DEFAULT_BROKERS: Final = 3
BROKERS_MAX: Final = 64

FIRST_ID_MAX: Final = 1_000_000_000
"""Broker ids are signed 32-bit numbers in Kafka's protocol. The limit leaves room for the ids of
the other brokers."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits on the memory, queues and messages of the servers.

    Each field is a size in bytes, a time in ms or a count, as its name and docstring say."""

    other_request_bytes: int = 8 << 20
    """Largest size of a request other than Produce."""
    early_request_bytes: int = 64 << 10
    """Largest size of a request that waits while the password of its client is checked."""
    header_tagged_fields: int = 16
    """Largest number of tagged fields in the header of a request."""
    requests_in_flight: int = 8
    """Largest number of requests of one connection without a response. The broker then stops
    reading from it."""
    silent_ms: int = 10_000
    """When a broker has reached `max.connections`, a new connection replaces one that has been idle
    for this long."""
    first_frame_ms: int = 10_000
    """How long the first request of a connection may take from its first byte to its last."""
    handshake_ms: int = 10_000
    """How long the TLS handshake of a new connection may take."""
    handshakes: int = 1000
    """Largest number of unfinished TLS handshakes; each takes 50 KiB. Beyond that, the broker
    closes the connection of the client that has been silent for longest."""
    handshake_bytes: int = 128 << 10
    """Most bytes that a client may send in a TLS handshake, including its certificates."""
    frame_ms: int = 30_000
    """How long any later request may take from its first byte to its last."""
    slow_frame_ms: int = 500
    """When memory for requests is short, the broker closes connections whose request has been
    arriving for longer than this, and more slowly than `slow_frame_bytes_per_s`."""
    slow_frame_bytes_per_s: int = 4 << 20
    """The rate below which a request counts as slow; see `slow_frame_ms`."""
    reply_queue_bytes: int = 128 << 20
    """Most bytes of responses that may wait to be sent on one connection. Beyond that the
    connection is closed, because its client reads too slowly."""
    all_replies_bytes: int = 256 << 20
    """Most bytes of responses that may wait to be sent on all connections of a broker. Beyond that
    the broker closes the connections with the largest backlog."""
    events_per_turn: int = 512
    """Most events that one iteration of the event loop processes. The others wait for the next
    iteration, so that responses are sent in between."""
    held_request_bytes: int = 128 << 20
    """Most bytes of requests that may wait, because the broker may not serve yet or because they
    are large. Beyond that connections are closed."""
    request_objects: int = 15_000
    """Most array elements and tagged fields of one request: enough to name all partitions of the
    largest possible cluster."""
    ordinary_objects: int = 100
    """A request is large if it has this many more array elements and tagged fields than it takes to
    name all topics and partitions of the cluster. Large requests are processed one at a time."""
    acknowledgement_objects: int = 1_000
    """ShareFetch and ShareAcknowledge may have this many more array elements and tagged fields
    before they count as large."""
    decode_objects: int = 200_000
    """Most array elements and tagged fields of any message that is decoded."""
    unpacked_batch_bytes: int = 32 << 20
    """How much of a compressed batch a broker decompresses. It does so for lookups by time, for
    compacted topics, and if the timestamps in the batch header are wrong. Meanwhile it serves no
    other request: this many zeros take 30 ms (zstd) to 300 ms (gzip). `core/log/validation.py` and
    `core/log/reading.py` say how larger batches are handled; they are neither refused nor lost."""
    unpacked_records: int = 200_000
    """Most records of one batch that a broker decompresses. This many take 200 ms."""
    follower_credit_bytes: int = 4 << 20
    """Most bytes of records that were pushed to one follower broker and are not acknowledged
    yet. A leader whose own disk is slow allows up to 16 times as many."""
    bus_message_bytes: int = 128 << 20
    """Largest size of one ZeroMQ frame, and of all payload frames of one message."""
    bus_frames: int = 20_000
    """Most frames of one ZeroMQ message."""
    send_queue_max: int = 10_000
    """Most messages that may wait in one ZeroMQ socket."""
    arena_bytes: int = 2 << 20
    """Size of one buffer for received requests."""
    purgatory_requests: int = 10_000
    """Most requests that may wait in the purgatory of one broker, such as a Fetch that waits for
    records."""
    groups_per_shard: int = 20_000
    """Most groups in one partition of `__consumer_offsets`."""
    pending_offsets_per_shard: int = 200_000
    """Most offsets in open transactions in one partition of `__consumer_offsets`. One request may
    exceed this."""
    transactional_ids_per_shard: int = 125_000
    """Most transactional ids in one partition of `__transaction_state`. Flink uses a new id for
    each subtask and checkpoint (`TransactionNamingStrategy.INCREMENTING`). With 16 subtasks and a
    checkpoint each second, each of 12 partitions gets 115,200 in a day.
    `tests/programs/measure/transactional_ids.py` measures what they cost."""
    listed_transactional_ids: int = 20_000
    """Most transactional ids in one response to ListTransactions. The broker serves no other
    request while it builds the response."""
    share_states_per_shard: int = 200_000
    """Most share-partitions in one partition of `__share_group_state`."""
    fetch_session_bytes: int = 128 << 20
    """Memory for all fetch sessions of one broker: enough for about 200,000 partitions."""
    share_session_partitions: int = 200_000
    """Most partitions in all share sessions of one broker."""
    unverified_requests: int = 2_000
    """Most transactional Produce requests that may wait for a response from transaction
    coordinators."""
    unverified_bytes: int = 64 << 20
    """Most bytes in the batches of `unverified_requests`. The last request may exceed this
    limit."""
    group_members: int = 10_000
    """Most members of one group, including clients that have got a member id and have not joined
    yet."""
    requests_per_loading_shard: int = 2_000
    """Most requests that may wait while a coordinator loads one partition of its internal topic,
    such as `__consumer_offsets`."""
    metadata_tail_records: int = 10_000
    """Committed metadata records kept in memory to bring brokers up to date."""
    deleted_topics: int = 4096
    """How many ids of deleted topics the metadata keeps. A broker that was down for more deletions
    sets the replicas of the earlier ones aside, instead of deleting them."""
    metadata_snapshot_records: int = 20_000
    """A new metadata snapshot is written after this many records."""
    producers_per_partition: int = 10_000
    """Most idempotent producers whose sequence numbers one partition keeps."""
    acls: int = 10_000
    """Most ACLs in the cluster."""
    acl_characters: int = 1000
    """Most characters in each string of an ACL, such as the name of a group."""
    quota_entities: int = 10_000
    """Most users, client ids and pairs of both that can have quotas."""
    users: int = 10_000
    """Most users with credentials for SCRAM."""
    quota_clients: int = 10_000
    """Most clients whose rates a broker tracks. Beyond that it drops the oldest entry."""
    cluster_partitions: int = 10_000
    """Most partitions of all topics together."""
    request_new_partitions: int = 10_000
    """Most partitions that one CreateTopics or CreatePartitions request may add, as in Kafka."""


LIMITS: Final = Limits()
