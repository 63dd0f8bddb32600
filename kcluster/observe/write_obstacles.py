"""Decides whether a partition takes writes with acks=all, and why not. No I/O."""

from __future__ import annotations

import enum
from collections.abc import Collection, Set
from typing import NamedTuple

from kcluster.basics.partitions import NO_LEADER


class Obstacle(enum.Enum):
    NO_LEADER = enum.auto()
    LEADER_DOWN = enum.auto()
    LEADER_DROPS_CLIENTS = enum.auto()
    LEADER_SILENT = enum.auto()
    LEADER_UNCONFIRMED = enum.auto()
    LEADER_LOG_FAILED = enum.auto()
    BELOW_MIN_ISR = enum.auto()
    FOLLOWER_DOWN = enum.auto()
    FOLLOWER_SILENT = enum.auto()
    FOLLOWER_LOG_FAILED = enum.auto()
    STALLED = enum.auto()


class ImpairedBrokers(NamedTuple):
    """The ids of the brokers that do not work in full, by the reason."""

    down: Set[int]
    unconfirmed: Set[int]
    """They hold back requests until the coordinator has confirmed their registration (INV-19)."""
    dropping: Set[int] = frozenset()
    """Their responses do not reach clients."""
    silent: Set[int] = frozenset()
    """They respond to nobody."""


def find_obstacle(
    leader: int,
    isr: Collection[int],
    min_isr: int,
    brokers: ImpairedBrokers,
    failed_logs: Set[int] = frozenset(),
    *,
    is_stalled: bool = False,
) -> Obstacle | None:
    """Return the first obstacle that a write meets, or None if it succeeds. `min_isr` comes from
    `effective_min_isr`, as the broker's does. `is_stalled` is about the high watermark."""
    if leader == NO_LEADER:
        return Obstacle.NO_LEADER
    if leader in brokers.down:
        return Obstacle.LEADER_DOWN
    if leader in brokers.dropping:
        return Obstacle.LEADER_DROPS_CLIENTS
    if leader in brokers.silent:
        return Obstacle.LEADER_SILENT
    if leader in brokers.unconfirmed:
        return Obstacle.LEADER_UNCONFIRMED
    if leader in failed_logs:
        return Obstacle.LEADER_LOG_FAILED
    if len(isr) < min_isr:
        return Obstacle.BELOW_MIN_ISR
    if not brokers.down.isdisjoint(isr):
        return Obstacle.FOLLOWER_DOWN
    if not brokers.silent.isdisjoint(isr):
        return Obstacle.FOLLOWER_SILENT
    if not failed_logs.isdisjoint(isr):
        return Obstacle.FOLLOWER_LOG_FAILED
    return Obstacle.STALLED if is_stalled else None
