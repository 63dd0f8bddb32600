"""Checks once a second that the sockets, files and directory of a running cluster still exist.

A program that cleans the temporary directory may delete the sockets. Open connections keep working,
but new commands and restarted brokers cannot connect. The supervisor then creates its sockets again
and tells the servers to create their sockets again.

Commands find the supervisor by the files `lock` and cluster.json. When these were deleted or
changed, the supervisor writes them again. It waits for a second check, so that it does not put
files into a directory that is just being deleted.

When the directory of the cluster was moved or deleted, the supervisor stops the cluster. Servers
open files by their paths, so they would fail, or write into a new cluster at the old path.
"""

from __future__ import annotations

import asyncio
import contextlib

import msgspec

from kcluster.processes.supervisor.commands import CommandHandler
from kcluster.processes.supervisor.control_server import ControlServer
from kcluster.processes.supervisor.supervisor import Supervisor
from kcluster.wire.bus.control import Refused
from kcluster.world.bus import endpoint_exists

CHECK_INTERVAL_S = 1.0


class DeletionWatch(msgspec.Struct, eq=False, dict=True):
    _supervisor: Supervisor
    _commands: CommandHandler
    _control: ControlServer
    _loop: asyncio.AbstractEventLoop
    _was_in_place: bool = True
    _was_reachable: bool = True
    _lost_files: set[str] = set()
    problem: Refused | None = None
    """Why this class has stopped the cluster; None when it has not."""

    def __post_init__(self) -> None:
        self._handle = self._loop.call_later(CHECK_INTERVAL_S, self._check_for_deletion)

    def close(self) -> None:
        self._handle.cancel()

    def _check_for_deletion(self) -> None:
        self._handle = self._loop.call_later(CHECK_INTERVAL_S, self._check_for_deletion)
        supervisor = self._supervisor
        is_in_place = supervisor.workdir.is_at_original_path()
        if not is_in_place and not self._was_in_place:  # for a second now
            supervisor.start_task(self._stop_cluster())
        self._was_in_place = is_in_place
        if is_in_place:
            self._restore_lost_files()
        endpoints = [self._control.endpoint, supervisor.bus.endpoint]
        endpoints += [process.endpoint for process in supervisor.processes.values()]
        is_reachable = all(endpoint_exists(endpoint) for endpoint in endpoints if endpoint)
        if not is_reachable and self._was_reachable:
            supervisor.log("sockets were deleted: binding them again")
        if not is_reachable and supervisor.workdir.restore_socket_dir():
            self._control.bind_again()
            supervisor.bus.rebind_if_socket_deleted()
            supervisor.announce_processes()  # each server then binds its socket again
        self._was_reachable = is_reachable

    def _restore_lost_files(self) -> None:
        workdir = self._supervisor.workdir
        lost = workdir.lost_files()
        if still_lost := sorted(lost & self._lost_files):
            with contextlib.suppress(OSError):  # the next check tries again
                workdir.restore_files(still_lost)
                self._supervisor.log(
                    f"deleted or changed, and written again: {', '.join(still_lost)}"
                )
                lost.difference_update(still_lost)
        self._lost_files = lost

    async def _stop_cluster(self) -> None:
        self._handle.cancel()
        workdir = self._supervisor.workdir
        what = f"cluster {workdir.cluster.name} was stopped"
        why = f"its directory {workdir.directory} was moved or deleted"
        self.problem = Refused(what, why, "kcluster ls")
        self._supervisor.log(f"{what}: {why}")
        await self._supervisor.down(0, is_forced=True)
        self._commands.ended.set()
