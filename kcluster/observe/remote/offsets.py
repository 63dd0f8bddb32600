"""The queries about offsets, the lag of followers, rates and open transactions.

Offsets are polled in rounds, one every ROUND_MS. Each round covers the partitions that the user
sees, and the next slice of all others. All brokers get their requests for the same partitions at
the same time, so that log end offsets can be compared.
"""

from __future__ import annotations

from typing import Any, Final

from kcluster.basics import clock
from kcluster.basics.partitions import partitions_by_topic
from kcluster.client_core.admin import Operation
from kcluster.client_core.partition_requests import EARLIEST, LATEST, list_offsets_request
from kcluster.errors import DENIALS, ErrorCode
from kcluster.observe.held_back import HeldBack
from kcluster.observe.remote.query import (
    QueryChannel,
    QueryRefused,
    missing_permission_text,
    raise_for_error_code,
)
from kcluster.observe.remote.state import ClusterState, PolledPartition
from kcluster.wire.messages.describe_producers import DescribeProducersRequest, TopicRequest
from kcluster.wire.messages.describe_transactions import DescribeTransactionsRequest
from kcluster.wire.messages.list_transactions import ListTransactionsRequest

ROUND_MS: Final = 2_000
SLICE: Final = 400
"""The number of partitions in a round, besides the visible ones."""

FOLLOWERS_AGAIN_MS: Final = 60_000
"""When followers refuse to report their offsets, they are asked again after this time."""

ANY_REPLICA: Final = -2
"""With this replica id, followers respond too, and report their log end offset
(`ListOffsetsRequest.DEBUGGING_REPLICA_ID`). The `offset_lag` of DescribeLogDirs is no substitute:
it stays 0 for a follower that is behind."""


def rounds_per_full_poll(state: ClusterState) -> int:
    """Return how many polling rounds it takes to request the offsets of all partitions, with SLICE
    partitions in each round."""
    return max(1, -(-len(state.partitions) // SLICE))


def poll_offsets(state: ClusterState, channel: QueryChannel) -> Operation[None]:
    id = channel.broker
    broker = state.brokers[id]
    round = state.now_ms // ROUND_MS
    count = rounds_per_full_poll(state)
    # A slow broker misses rounds, and then gets their slices, too.
    missed = count if broker.offsets_round is None else min(count, round - broker.offsets_round)
    turns = {(round - back) % count for back in range(missed)}
    due = [state.partition(*key) for key in state.visible]
    for turn in sorted(turns):
        due += state.partitions[turn * SLICE : (turn + 1) * SLICE]
    hosted = [p for p in dict.fromkeys(due) if p and id in p.described.replica_nodes]
    broker.offsets_round = round
    replicated = [p for p in hosted if len(p.described.replica_nodes) > 1]
    if replicated and state.now_ms >= state.followers_due_ms:
        # A service may close the connection at this request. The other requests are then sent next
        # time.
        if not state.have_followers_responded and broker.has_failed_offsets:
            _suspend_follower_polls(state)
        else:
            broker.has_failed_offsets = True
            ends = {partition.tp: LATEST for partition in replicated}
            request = list_offsets_request(ends, replica_id=ANY_REPLICA)
            _store_log_ends(state, id, round, (yield from channel.send(request, len(ends))))
    broker.has_failed_offsets = False
    led = [partition.tp for partition in hosted if partition.described.leader_id == id]
    if not led:
        return

    def list_offsets(timestamp: int, isolation_level: int = 0) -> Operation[Any]:
        request = list_offsets_request(dict.fromkeys(led, timestamp), isolation_level)
        return channel.send(request, len(led))

    # In this order, no offset can exceed the next one.
    starts = _offsets_in(state, (yield from list_offsets(EARLIEST)))
    stable = _offsets_in(state, (yield from list_offsets(LATEST, isolation_level=1)))
    response = yield from list_offsets(LATEST)
    codes = {entry.error_code for _, entry in state.match_response_partitions(response.topics)}
    state.has_not_leader_error |= ErrorCode.NOT_LEADER_OR_FOLLOWER in codes
    if codes and codes <= DENIALS:
        raise QueryRefused(missing_permission_text("DESCRIBE on topics"))
    for partition, end in _offsets_in(state, response).items():
        _store_high_watermark(state, partition, end, stable.get(partition))
        partition.log_start = starts.get(partition, partition.log_start)


def _offsets_in(state: ClusterState, response: Any) -> dict[PolledPartition, int]:
    """The offsets in a response. A partition with an error, as after an election, is left out, and
    so keeps its last values."""
    return {
        partition: entry.offset
        for partition, entry in state.match_response_partitions(response.topics)
        if not entry.error_code and entry.offset >= 0
    }


def _store_log_ends(state: ClusterState, id: int, round: int, response: Any) -> None:
    ends = _offsets_in(state, response)
    entries = state.match_response_partitions(response.topics)
    followed = [partition for partition, _ in entries if partition.described.leader_id != id]
    if any(partition in ends for partition in followed):
        state.have_followers_responded = True
        state.followers_due_ms = 0
        state.unknown.pop("follower lag", None)
    elif followed and not state.have_followers_responded:
        _suspend_follower_polls(state)
    for partition, end in ends.items():
        partition.ends[id] = (end, round)
        partition.status = None
        leader = partition.ends.get(partition.described.leader_id)
        if leader is None or leader[1] != round:
            continue
        for other, (other_end, other_round) in partition.ends.items():
            # The last known position counts only for a broker that cannot report a newer one.
            broker = state.brokers.get(other)
            if other_round == round or broker is None or not broker.responds:
                partition.lags[other] = max(0, leader[0] - other_end)


def _suspend_follower_polls(state: ClusterState) -> None:
    state.unknown["follower lag"] = "followers do not report their offsets"
    state.followers_due_ms = state.now_ms + FOLLOWERS_AGAIN_MS


def _store_high_watermark(
    state: ClusterState, partition: PolledPartition, end: int, stable: int | None
) -> None:
    before = partition.high_watermark
    passed_ms = state.now_ms - partition.sampled_ms
    if before is None or end < before:
        partition.records_per_s = None
    elif passed_ms >= ROUND_MS // 4:
        partition.records_per_s = round((end - before) * 1000 / passed_ms, 3)
    partition.high_watermark = end
    partition.sampled_ms = state.now_ms
    partition.status = None
    if stable is None:
        return
    was_held = partition.is_held
    partition.is_held = stable < end and partition.last_stable_offset in (None, stable)
    partition.last_stable_offset = stable
    if not partition.is_held:
        partition.held_back = None
    elif not was_held:
        state.urgent_queries.add("transactions")


def poll_open_transactions(state: ClusterState, channel: QueryChannel) -> Operation[None]:
    """Find the producers whose transactions hold back the last stable offsets of this leader's
    partitions."""
    unexplained = (p for p in state.partitions if p.is_held and p.held_back is None)
    held_back_partitions = [p.tp for p in unexplained if p.described.leader_id == channel.broker]
    if not held_back_partitions:
        return
    indexes = partitions_by_topic(held_back_partitions)
    topics = [TopicRequest(name=name, partition_indexes=indexes[name]) for name in indexes]
    response = yield from channel.send(
        DescribeProducersRequest(topics=topics), len(held_back_partitions)
    )
    seen_ms = clock.time_ns() // 1_000_000
    codes = set()
    for partition, entry in state.match_response_partitions(response.topics):
        codes.add(entry.error_code)
        for active in entry.active_producers:
            is_oldest = active.current_txn_start_offset == partition.last_stable_offset
            if partition.is_held and is_oldest:
                partition.held_back = HeldBack(active.producer_id, None, seen_ms)
                partition.status = None
                state.urgent_queries.add("transactional ids")
    if codes & DENIALS:
        permission = "READ on a topic that may have an open transaction"
        raise QueryRefused(missing_permission_text(permission))


def poll_transactional_ids(state: ClusterState, channel: QueryChannel) -> Operation[None]:
    """Request the transactional ids and start times of the transactions that hold back a last
    stable offset, if this broker coordinates them."""
    blocking = (partition.held_back for partition in state.partitions if partition.held_back)
    unnamed = {
        held_back.producer_id for held_back in blocking if held_back.transactional_id is None
    }
    if not unnamed:
        return
    list_response = yield from channel.send(
        ListTransactionsRequest(producer_id_filters=sorted(unnamed))
    )
    raise_for_error_code(list_response.error_code, "DESCRIBE on transactional ids")
    ids = [entry.transactional_id for entry in list_response.transaction_states]
    if not ids:
        return
    request = DescribeTransactionsRequest(transactional_ids=ids)
    describe_response = yield from channel.send(request, len(ids))
    covered = {
        (entry.producer_id, topic.topic, index): HeldBack(
            entry.producer_id, entry.transactional_id, entry.transaction_start_time_ms
        )
        for entry in describe_response.transaction_states
        if not entry.error_code and entry.transaction_start_time_ms > 0
        for topic in entry.topics
        for index in topic.partitions
    }
    for partition in state.partitions:
        if partition.held_back is None:
            continue
        if named := covered.get((partition.held_back.producer_id, *partition.tp)):
            partition.held_back = named
            partition.status = None
