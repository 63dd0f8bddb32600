"""Divides the file descriptors that the system allows a broker.

    files     segments and indexes that are kept open; the least recently used is closed first
    own       ZeroMQ, the log file, locks, files that are open for a moment
    clients   all others: one for each connection

So client connections can never use up the descriptors that the partition logs need.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from kcluster.basics import open_files
from kcluster.errors import UsageError

FILES_MAX: Final = 1000
"""The most files that are kept open. More were not faster in measurements."""

OWN: Final = 96
"""Descriptors for the process itself. A broker in a cluster of three uses 40 to 50, and each
further broker adds a few."""

CLIENTS_MIN: Final = 16
"""The fewest connections that a broker accepts, however few descriptors it has, so that clients can
still reach it and find out what is wrong."""

CLUSTER_MIN: Final = 80
PER_BROKER: Final = 6
"""The descriptors that each process of a cluster needs: some in any case, and more for each broker.
An idle supervisor on Linux uses 41, and 5 for each broker."""


def lowest_limit(brokers: int) -> int:
    """The lowest limit of open files with which a cluster of so many brokers starts."""
    return CLUSTER_MIN + brokers * PER_BROKER


def require_descriptors(brokers: int, what: str) -> None:
    """Raise UsageError, which says `what`, if the limit is too low for so many brokers."""
    needed = lowest_limit(brokers)
    if open_files.limit() < needed:
        why = f"{open_files.describe_limit()}, and each process of the cluster needs {needed}"
        raise UsageError(what, why, open_files.limit_hint())


class DescriptorBudget(NamedTuple):
    files: int
    clients: int
    waiting_files: int
    """How many files may wait for the threads of the disk. They use descriptors of the clients."""


def divide_descriptors(limit: int) -> DescriptorBudget:
    """Divide `limit` descriptors, the soft limit of the process, between log files and client
    connections."""
    share_of_files = min(FILES_MAX, (limit - OWN) // 3)
    files = max(1, share_of_files)
    others = max(0, limit - OWN - files)
    return DescriptorBudget(files, clients=max(CLIENTS_MIN, others), waiting_files=others // 8)
