"""The settings of a share group: its own ones, or else those of the broker."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from kcluster.config import Settings
from kcluster.config.groups import GROUP_SETTINGS, bounds


class ShareSettings(msgspec.Struct, frozen=True):
    session_timeout_ms: int
    heartbeat_interval_ms: int
    max_size: int
    lock_duration_ms: int
    delivery_limit: int
    lock_limit: int
    """How many records of one partition may be in flight."""
    offset_reset: str
    is_read_committed: bool
    may_renew: bool


def settings_of(broker: Settings, own: Mapping[str, str]) -> ShareSettings:
    """The settings of a group that has the configs `own`."""

    def number(name: str) -> int:
        # The broker's bounds may have changed since the group got its value. They then limit it, as
        # in Kafka's `GroupConfig.evaluate`.
        if name not in own:
            return broker.int(f"group.{name}")
        least, most = map(broker.int, bounds(name))
        return max(least, min(int(own[name]), most))

    def text(name: str) -> str:
        return own.get(name) or str(GROUP_SETTINGS[name].default)

    return ShareSettings(
        session_timeout_ms=number("share.session.timeout.ms"),
        heartbeat_interval_ms=number("share.heartbeat.interval.ms"),
        max_size=broker.int("group.share.max.size"),
        lock_duration_ms=number("share.record.lock.duration.ms"),
        delivery_limit=number("share.delivery.count.limit"),
        lock_limit=number("share.partition.max.record.locks"),
        offset_reset=text("share.auto.offset.reset"),
        is_read_committed=text("share.isolation.level") == "read_committed",
        may_renew=text("share.renew.acknowledge.enable") == "true",
    )
