"""The methods of `Cluster` that break it and repair it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, Unpack

from kcluster.basics.model import COORDINATOR, output_id
from kcluster.cluster import roles
from kcluster.cluster.chaos import Chaos
from kcluster.cluster.faults import BegunFault, Faults
from kcluster.cluster.roles import Role
from kcluster.cluster.running import RunningCluster
from kcluster.wire.bus import control as c

ENDED: Final = ("stopped", "killed", "failed")
"""The states of processes that `start` starts."""


class BreakingMethods(RunningCluster):
    """Each method returns when the supervisor has done it."""

    def kill(self, broker: int | None = None, *, silent: bool = False, **role: Unpack[Role]) -> int:
        """End a process with SIGKILL. It stays down until `start`. With `silent`, and always with
        `like_kafka`, a broker leads its partitions until its session has ended. `start`, `records`,
        `wait_for_leader`, `wait_for_isr` and `wait_for_group` then add the rest of the session to
        their default timeouts."""
        return self._signal(broker, role, lambda ids: c.Kill(ids, is_silent=silent))

    def pause(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """Stop a process with SIGSTOP. It keeps its connections, and does nothing."""
        return self._signal(broker, role, c.Pause)

    def stop(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """End a process with a controlled shutdown."""
        return self._signal(broker, role, c.Stop)

    def restart(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """End a process with a controlled shutdown, and start it again."""
        return self._signal(broker, role, c.Restart)

    def start(self, broker: int | None = None, **role: Unpack[Role]) -> list[int]:
        """Start a process that has ended, or all of them. Returns when they serve requests.

        A leader or coordinator loses its role when it ends, so name it by its id."""
        return self._repair(broker, role, ENDED, c.Start)

    def resume(self, broker: int | None = None, **role: Unpack[Role]) -> list[int]:
        """Continue a paused process, or all of them."""
        return self._repair(broker, role, ("paused",), c.Resume)

    @property
    def fault(self) -> Faults:
        """Breaks parts of the cluster whose processes keep running."""
        return Faults(self._command)

    def _command(self, command: c.SetFault | c.Heal | c.DescribeFault) -> c.Done:
        """Each thread has a connection of its own."""
        return self._control.command(command)

    def heal(self, *faults: BegunFault) -> None:
        """End these faults. Without arguments, end all faults, continue paused processes, and
        restart brokers whose logs have failed."""
        self._command(c.Heal([fault.number for fault in faults]))

    def evict(self, group: str, *members: str) -> list[str]:
        """Remove these members from a group, or all, and return their member ids. A member is named
        by its member id or its instance id. See `Admin.remove_members`."""
        return self.own_admin.remove_members(group, members or None)

    def chaos(
        self,
        scenario: str,
        *,
        duration: float | None = None,
        seed: int | None = None,
        min_faults: int = 0,
    ) -> Chaos:
        """Break the cluster by a scenario of `kcluster chaos ls` or a file, for `duration` seconds.
        Returns at once, or raises UsageError if the scenario cannot begin. If fewer than
        `min_faults` faults strike, its end raises UsageError; `report` has the verdict anyway.
        If the program ends first, the process of the scenario repairs the cluster and ends."""
        return Chaos(self.name, scenario, duration, seed, min_faults)

    def _signal(
        self, broker: int | None, role: Role, command: Callable[[list[int]], c.Command]
    ) -> int:
        id = self._process(broker, role)
        self._control.command(command([id]))
        return output_id(id, self._first_id)

    def _repair(
        self,
        broker: int | None,
        role: Role,
        states: Iterable[str],
        command: Callable[[list[int]], c.Command],
    ) -> list[int]:
        """Send the command for the named process, or else for all in one of these states."""
        is_named = broker is not None or bool(role)
        ids = (
            [self._process(broker, role, states)] if is_named else self._connections.ids_in(*states)
        )
        if ids:
            self._control.command(command(ids))
        return [output_id(id, self._first_id) for id in ids]

    def _process(self, broker: int | None, role: Role, states: Iterable[str] = ("running",)) -> int:
        """Return the id of the named process. A follower has to be in one of these states."""
        roles.check_one(broker=broker, **role)
        if broker is not None:
            return broker
        if role.get("controller"):
            return COORDINATOR
        if role.get("coordinator_of") is not None:
            return self.own_admin.coordinator(role["coordinator_of"])
        image = self.image()
        if role.get("leader_of") is not None:
            return roles.leader_of(role["leader_of"], image)
        among = self._connections.ids_in(*states)
        return roles.followers_of(role["follower_of"], image, among, " or ".join(states))[0]
