"""Decides which processes a command for brokers, or a method of `Cluster`, applies to."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.process_ids import COORDINATOR, bus_address_of_id
from kcluster.cluster.process_lookup import PartitionName, followers_of, leader_of
from kcluster.errors import NotFound, UsageError
from kcluster.supervisor_client.cluster_file import read_cluster
from kcluster.wire.bus.servers import ProcessStateName

if TYPE_CHECKING:
    from kcluster.cluster.process_connections import ProcessConnections

ALIVE: Final = ("running", "paused")
"""The states of the brokers that a command can stop or kill."""


class ProcessSelector(msgspec.Struct, frozen=True, kw_only=True):
    """Selects processes by id and by role. Each field adds to the selection, and the caller decides
    which fields a user may combine. Each key of `RoleSelector` is a field."""

    ids: tuple[int, ...] = ()
    """The id 0 stands for the coordinator, unless a broker has it."""
    controller: bool = False
    all: bool = False
    followers_of: PartitionName | None = None
    follower_of: PartitionName | None = None
    """Selects one follower, which is in the ISR if possible."""
    random: bool = False
    """Selects one of the brokers that no other field has selected, if any is left."""
    leader_of: PartitionName | None = None
    coordinator_of: str | None = None
    """Selects the group coordinator of this group, which need not exist."""
    rack: str | None = None

    def resolve(
        self,
        connections: ProcessConnections,
        states: Sequence[ProcessStateName],
        rng: Random | None = None,
    ) -> list[int]:
        """Return the bus addresses of the processes that are selected at this moment.

        Followers and the random broker are in one of `states`. So are the brokers of `all` and of
        `rack`, unless none of them is. Raises UsageError when no broker has a role."""
        description = connections.control.describe()
        processes = [info.state for info in description.processes]
        brokers = {process.id: process.state for process in processes if process.id >= 0}
        candidates = sorted(id for id, state in brokers.items() if state in states)
        kind = " or ".join(states)
        ids = [bus_address_of_id(id, brokers) for id in self.ids]
        if self.controller:
            ids.append(COORDINATOR)
        if self.all:
            ids += candidates or brokers
        if self.rack is not None:
            in_rack = _brokers_of_rack(self.rack, Path(description.directory))
            ids += [id for id in in_rack if id in candidates] or in_rack
        if self.followers_of is not None:
            ids += followers_of(self.followers_of, connections.metadata_image(), candidates, kind)
        if self.follower_of is not None:
            image = connections.metadata_image()
            ids.append(followers_of(self.follower_of, image, candidates, kind)[0])
        if self.leader_of is not None:
            ids.append(leader_of(self.leader_of, connections.metadata_image()))
        if self.coordinator_of is not None:
            ids.append(_group_coordinator(self.coordinator_of, connections))
        if self.random:
            if not candidates:
                why = f"no broker of cluster {connections.control.name} is {kind}"
                raise UsageError("there is no broker to choose at random", why, "kcluster status")
            if others := [id for id in candidates if id not in ids]:
                ids.append((rng or Random()).choice(others))
        return list(dict.fromkeys(ids))


def _brokers_of_rack(rack: str, directory: Path) -> list[int]:
    """Return the brokers of a rack, or raise NotFound. They come from cluster.json, because the
    metadata cannot be read while all processes are down."""
    cluster_file = read_cluster(directory)
    brokers = [broker for broker in cluster_file.brokers if broker.rack] if cluster_file else []
    if ids := sorted(broker.id for broker in brokers if broker.rack == rack):
        return ids
    racks = ", ".join(sorted({broker.rack for broker in brokers}))
    why = f"racks: {racks}" if racks else "no broker has a rack; up --racks assigns them"
    raise NotFound(f"there is no rack {rack!r}", why, "kcluster status")


def _group_coordinator(group_id: str, connections: ProcessConnections) -> int:
    # Only this selector needs a Kafka client, whose import would slow down each command.
    from kcluster.cluster.thread_connections import PerThreadConnections  # noqa: PLC0415

    with PerThreadConnections(connections.connect) as clients:
        return clients.admin.coordinator(group_id)
