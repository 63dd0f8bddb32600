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

    def kill(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """End a process with SIGKILL. It stays down until `start`."""
        return self._signal(broker, role, c.Kill)

    def pause(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """Stop a process with SIGSTOP. It keeps its connections, and does nothing."""
        return self._signal(broker, role, c.Pause)

    def stop(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """End a process with a controlled shutdown."""
        return self._signal(broker, role, c.Stop)

    def restart(self, broker: int | None = None, **role: Unpack[Role]) -> int:
        """End a process with a controlled shutdown, and start it again."""
        return self._signal(broker, role, c.Restart)

    def start(self, broker: int | None = None) -> list[int]:
        """Start a process that has ended, or all of them. Returns when they serve requests."""
        return self._repair(broker, ENDED, c.Start)

    def resume(self, broker: int | None = None) -> list[int]:
        """Continue a paused process, or all of them."""
        return self._repair(broker, ("paused",), c.Resume)

    @property
    def fault(self) -> Faults:
        """Breaks parts of the cluster whose processes keep running."""
        return Faults(self._command)

    def _command(self, command: c.SetFault | c.Heal) -> c.Done:
        """Each thread has a connection of its own."""
        return self._control.command(command)

    def heal(self, *faults: BegunFault) -> None:
        """End these faults. Without arguments, end all faults, continue paused processes, and
        restart brokers whose logs have failed."""
        self._command(c.Heal([fault.number for fault in faults]))

    def chaos(
        self,
        scenario: str,
        *,
        duration: float | None = None,
        seed: int | None = None,
        min_faults: int = 0,
    ) -> Chaos:
        """Break the cluster by a scenario of `kcluster chaos ls` or a file, for `duration` seconds.
        Returns at once. If fewer than `min_faults` faults strike, its end raises UsageError."""
        return Chaos(self.name, scenario, duration, seed, min_faults)

    def _signal(
        self, broker: int | None, role: Role, command: Callable[[list[int]], c.Command]
    ) -> int:
        id = self._process(broker, role)
        self._control.command(command([id]))
        return output_id(id, self._first_id)

    def _repair(
        self, broker: int | None, states: Iterable[str], command: Callable[[list[int]], c.Command]
    ) -> list[int]:
        """Send the command for `broker`, or else for all processes in one of these states."""
        ids = self._connections.ids_in(*states) if broker is None else [broker]
        if ids:
            self._control.command(command(ids))
        return [output_id(id, self._first_id) for id in ids]

    def _process(self, broker: int | None, role: Role) -> int:
        roles.check_one(broker=broker, **role)
        if broker is not None:
            return broker
        if "controller" in role:
            return COORDINATOR
        if "coordinator_of" in role:
            return self.own_admin.coordinator(role["coordinator_of"])
        image = self.image()
        if "leader_of" in role:
            return roles.leader_of(role["leader_of"], image)
        return roles.followers_of(role["follower_of"], image, self._running())[0]
