"""Checks after each turn of a broker that its fetch sessions have missed no change (REP-14)."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.apis.fetch import DelayedFetch
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.broker.fetch_sessions import CachedPartition, FetchSession
from kcluster.guarantee_checks.observations import require


def check_fetch_sessions(core: BrokerCore) -> None:
    for session in core.context.fetch_sessions.by_id.values():
        for cached in session.partitions.values():
            rule = "a fetch session misses no change of its partitions"
            index = cached.request_partition.partition
            detail = f"session {session.id} does not read {cached.name}-{index}"
            require(not _has_missed_change(core, session, cached), "REP-14", rule, detail)


def _has_missed_change(core: BrokerCore, session: FetchSession, cached: CachedPartition) -> bool:
    """Whether a partition that the session considers idle has changed, or a waiting fetch has not
    read a partition that was marked as changed."""
    replica = None
    if cached.name is not None:
        replica = core.replicas.get(TopicPartition(cached.name, cached.request_partition.partition))
    is_watched = replica is not None and cached in replica.log.watchers
    if cached in session.changed:
        if is_watched or session.fetch is None:
            return False
        assert isinstance(session.fetch, DelayedFetch)
        return not session.fetch.is_late
    if replica is None or not is_watched:
        return True
    if not (replica.leader or replica.follower) or not replica.is_in_sync:
        return True
    log = replica.log
    assert session.view is not None, "a fetch has read the idle partition"
    (is_committed, _) = session.view
    end = log.last_stable_offset if is_committed else log.high_watermark
    has_moved = cached.reported != (log.high_watermark, log.log_start_offset)
    return has_moved or cached.request_partition.fetch_offset < end
