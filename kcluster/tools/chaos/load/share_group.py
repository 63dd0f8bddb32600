"""The share group of a load: gives it its settings, reads its start offsets, and deletes it."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.share_operations import StartOffsets, fetch_start_offsets
from kcluster.errors import ApiError, ErrorCode, UsageError
from kcluster.tools.chaos.load.share_deliveries import DeliveryTracker
from kcluster.tools.chaos.load.topic import AGAIN_S, BROKER_MS
from kcluster.tools.chaos.load.writer import BROKEN

LIMIT: Final = "share.delivery.count.limit"


class LoadShareGroup:
    """The share group of a load. Each load gets a new one, so that the checker knows all its
    members."""

    def __init__(
        self,
        name: str,
        target: ConnectionTarget,
        topic: str,
        begin_offsets: Sequence[int],
        offsets_max: int,
    ) -> None:
        self.name = name
        self.deliveries = DeliveryTracker(begin_offsets, offsets_max)
        self.delivery_limit = 0
        self.start_offsets = list(begin_offsets)
        """The group's start offset in each partition, as it was last read."""
        self._target = target
        self._tps = [TopicPartition(topic, number) for number in range(len(begin_offsets))]
        self._settings = {"share.auto.offset.reset": "earliest"}

    def configure(self, isolation_level: str) -> None:
        """Configure the share group so that it begins at the first record of the load. Raises
        UsageError when the cluster refuses that."""
        self._settings["share.isolation.level"] = isolation_level
        try:
            with connect_admin(self._target) as admin:
                self._read_start_offsets(admin)  # This fails if the cluster has no share groups.
                admin.alter_configs(self.name, self._settings, kind="group")
                if any(self.start_offsets):
                    starts = dict(zip(self._tps, self.start_offsets, strict=True))
                    admin.commit(self.name, starts, share=True)
                self.delivery_limit = self._read_delivery_limit(admin)
        except ApiError as error:
            raise UsageError(
                f"share group {self.name} cannot be set up",
                f"{error}; --share needs a cluster with share.version 1, such as Kafka 4.2",
                "kcluster load --help",
            ) from None

    def _read_delivery_limit(self, admin: Admin) -> int:
        """Return the group's delivery limit. Before Kafka 4.3, only brokers have this setting."""
        for name, kind in ((self.name, "group"), (str(admin.broker_ids()[0]), "broker")):
            for config in admin.configs(name, kind):
                if config.name.removeprefix("group.") == LIMIT and config.value:
                    return int(config.value)
        raise ApiError(ErrorCode.INVALID_CONFIG, f"the brokers do not name group.{LIMIT}")

    def _read_start_offsets(self, admin: Admin) -> StartOffsets:
        try:
            return admin.do(fetch_start_offsets(self.name))
        except ApiError as error:
            if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return {}

    def _has_reached_ends(self, high_watermarks: Sequence[int], starts: StartOffsets) -> bool:
        """Update `start_offsets`, and return whether the group's start offset has reached the high
        watermark in every partition."""
        for tp, end in zip(self._tps, high_watermarks, strict=True):
            offset, lag = starts.get(tp, (None, None))
            if offset is not None:
                # Kafka 4.3 may name an earlier start offset while it has no lag (KIP-1226).
                self.start_offsets[tp.partition] = max(offset, end) if lag == 0 else offset
        pairs = zip(self.start_offsets, high_watermarks, strict=True)
        return all(start >= end >= 0 for start, end in pairs)

    def wait_until_consumed(self, high_watermarks: Sequence[int], timeout_s: float) -> bool:
        """Wait until each record is accepted or archived. Return False on a timeout."""

        def is_consumed() -> bool:
            return self._has_reached_ends(high_watermarks, self._read_start_offsets(admin))

        for left_s in clock.attempts_within(timeout_s, AGAIN_S):
            with contextlib.suppress(*BROKEN), connect_admin(self._target, BROKER_MS) as admin:
                return clock.wait_until(is_consumed, left_s, AGAIN_S)
        return False

    def delete(self) -> str:
        """Delete the group, which would never expire. Returns why the deletion failed, or ""."""
        try:
            with connect_admin(self._target, BROKER_MS) as admin:
                admin.alter_configs(self.name, removed=list(self._settings), kind="group")
                admin.delete_group(self.name)
        except BROKEN as problem:
            return f"share group {self.name} could not be deleted: {problem}"
        return ""
