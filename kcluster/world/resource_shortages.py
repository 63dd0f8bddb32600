"""Finds the resources that a broker has almost used up, for `kcluster status` and `kcluster
doctor`.

A broker that has no descriptor left, or its maximum of connections, still runs and leads its
partitions, but no new client can connect. Other processes cannot see that, so the broker reports
it.
"""

from __future__ import annotations

import os
from typing import Final

from kcluster.basics import open_files
from kcluster.core.turn import VolumeInfo
from kcluster.wire.bus.monitoring import ResourceShortage
from kcluster.world.descriptors import OWN
from kcluster.world.tcp.kafka_server import KafkaServer

REFUSED_S: Final = 3.0
"""For how long a refused connection counts as a shortage: its client will try again."""

PAUSED_S: Final = 1.0
"""For how long connections must have been paused to count as a shortage. Short pauses are normal
while clients write fast."""

DISK_BYTES: Final = 100 << 20
"""A disk with less free space than this counts as full."""


def find_shortages(server: KafkaServer, volume: VolumeInfo) -> list[ResourceShortage]:
    """The current shortages of a broker, the worst first."""
    shortages = []
    if 0 <= volume.usable_bytes < DISK_BYTES:
        used_bytes = volume.total_bytes - volume.usable_bytes
        shortages.append(ResourceShortage("disk", used_bytes, volume.total_bytes))
    limit = open_files.limit()
    count = len(server.connections)
    connections_max = server.connections_max()
    descriptors_max = server.descriptors_max()
    is_refusing = server.loop.time() - server.refused_at < REFUSED_S
    if _lowest_free_fd() > limit - OWN // 4 or (
        connections_max > descriptors_max and (count >= descriptors_max or is_refusing)
    ):
        shortages.append(ResourceShortage("descriptors", max(_lowest_free_fd(), count), limit))
    elif count >= connections_max or is_refusing:
        shortages.append(ResourceShortage("connections", count, connections_max))
    if server.longest_memory_pause_s() > PAUSED_S:
        shortages.append(ResourceShortage("requests", server.queued_bytes, server.queued_bytes_max))
    return shortages


def _lowest_free_fd() -> int:
    """The number that the next file descriptor gets.

    All lower numbers are in use. When no descriptor is left, this is the limit of the process."""
    try:
        free_fd = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return open_files.limit()
    os.close(free_fd)
    return free_fd
