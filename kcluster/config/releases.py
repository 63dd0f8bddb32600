"""The releases of Apache Kafka that a cluster can imitate (`--like-kafka`)."""

from __future__ import annotations

import re
from typing import Final

Release = tuple[int, int]
"""The major and the minor version. Bug-fix releases add no API, feature or setting."""

RELEASES: Final = ((3, 6), (3, 7), (3, 8), (3, 9), (4, 0), (4, 1), (4, 2), (4, 3), (4, 4))

LIKE_KAFKA: Final = "like.kafka"
"""The setting by which the supervisor tells the servers the release."""

CAPS_MIN_ISR: Final = (3, 7)
"""From this release on, `min.insync.replicas` is capped at the partition's number of replicas
(`Partition.effectiveMinIsr`)."""

STORES_MIN_ISR: Final = (4, 1)
"""From this release on, a new cluster has eligible leader replicas (KIP-966). It stores
`min.insync.replicas` for all brokers, and single brokers cannot have their own value."""

ACCEPTS_EARLIER_EPOCHS: Final = (4, 3)
"""From this release on, a consumer may commit offsets with an earlier member epoch (KIP-1251).
Members of streams groups may do so in every release that has them."""

STARTS_GROUPS_AT_EPOCH_1: Final = (4, 3)
"""From this release on, a new consumer or share group has the epoch 1 before its first member joins
(`ModernGroup`). In earlier releases it has the epoch 0."""

REFUSES_CLASSIC_MEMBERS: Final = (4, 3)
"""From this release on, `group.consumer.migration.policy=disabled` also keeps classic members out
of consumer groups (`GroupMetadataManager.throwIfClassicMemberCannotJoinConsumerGroup`)."""

HAS_STATIC_STREAMS_MEMBERS: Final = (4, 4)
"""From this release on, the heartbeat of a streams group may have an instance id, task offsets and
warm-up tasks (`GroupCoordinatorService`)."""

HAS_SUBNET_ACLS: Final = (4, 4)
"""From this release on, the host of an ACL may be a subnet (KIP-1276). Earlier releases store any
host, and a subnet matches no client."""


def is_before(release: Release | None, change: Release) -> bool:
    """Whether the cluster imitates a Kafka release older than `change`. False without
    `--like-kafka`."""
    return release is not None and release < change


def is_since(release: Release | None, change: Release) -> bool:
    """Whether the cluster imitates the Kafka release `change` or a later one. False without
    `--like-kafka`."""
    return release is not None and release >= change


def effective_min_isr(min_insync_replicas: int, replicas: int, *, is_capped: bool) -> int:
    """Return how many members the ISR of a partition needs for a write with acks=all. `is_capped`
    is false before the release `CAPS_MIN_ISR`."""
    return min(min_insync_replicas, replicas) if is_capped else min_insync_replicas


def first_group_epoch(release: Release | None) -> int:
    """Return the epoch that the first member of a new consumer or share group gets."""
    return 1 if is_before(release, STARTS_GROUPS_AT_EPOCH_1) else 2


def parse_release(text: str) -> Release | None:
    """Return the release of a version such as 3.9 or v3.9.1, or None if it is not in `RELEASES`."""
    version = re.fullmatch(r"v?([0-9])\.([0-9])(\.([0-9]+|x))?", text.strip().lower())
    release = (int(version[1]), int(version[2])) if version else None
    return release if release in RELEASES else None


def format_release(release: Release) -> str:
    return f"{release[0]}.{release[1]}"
