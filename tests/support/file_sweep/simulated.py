"""The cluster of the sweep on simulated disks. Each start makes a new `SimCluster`, so a case takes
the same course whether it runs alone or after others."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Any

from kcluster.basics.process_ids import COORDINATOR, process_name
from kcluster.core.turn import Replace, StateMachine
from kcluster.errors import CorruptLogError
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.processes.servers.shutdown_marker import CLEAN_MARKER
from kcluster.sim.clients.sim_client import SimClient, SimRequest
from kcluster.sim.cluster import SimCluster, StateMachineArguments
from kcluster.sim.disk import SimDisk
from kcluster.sim.scheduler import MS
from kcluster.sim.state_machines import make_broker, make_controller
from kcluster.sim.world import WALL_START_MS
from kcluster.wire.codec.message import Message
from tests.support.file_sweep.cluster import BROKERS, SETTINGS, Files, StartRefused, Stop

PATIENCE_MS = 10_000
PAUSE_MAX_MS = 200
SNAPSHOT_RECORDS = 25
"""The controller writes snapshots so often that its directory has some."""

STARTS_FILE = "starts"
"""This file counts the starts, as `cluster.json` counts the incarnations of a real cluster."""
START_GAP_MS = 60_000
INCARNATION_GAP = 100
"""A start begins this much later, and with so many incarnations more, than the previous start."""


class SimulatedCluster:
    def start(self, files: Files) -> None:
        starts = int(files.get(STARTS_FILE, b"0"))
        self._starts = starts + 1
        # Other files give the processes another order in which they start.
        seed = sum(map(zlib.crc32, files.values()))
        self._cluster = SimCluster(
            seed, make_broker=make_broker, make_controller=_make_controller, settings=SETTINGS
        )
        self._cluster.scheduler.now_us = starts * START_GAP_MS * MS
        self._cluster._incarnations = starts * INCARNATION_GAP
        self._client = SimClient(self._cluster, "sweep", ClientHistory())
        for id, process in self._cluster.processes.items():
            _load_disk(process.disk, process_name(id), files)
            process.restart = _restart_kind(process.disk)
        self._cluster.start_all()
        controller = self._cluster.processes[COORDINATOR]
        try:
            self._cluster.run_until(lambda: controller.turns > 0, 1, "a first turn", every_ms=1)
        except CorruptLogError as error:
            if any(self._cluster.processes[broker].turns for broker in BROKERS):
                raise
            # Real brokers also run until the supervisor has learnt of the refusal.
            self._cluster.kill(COORDINATOR)
            self._cluster.run(PAUSE_MAX_MS)
            raise StartRefused(str(error)) from None

    def stop(self, stop: Stop) -> Files:
        if stop == "clean":
            self._cluster.freeze_elections()
            self._stop_processes(*BROKERS, controlled=False)
            self._stop_processes(COORDINATOR, controlled=False)
        for id in self._cluster.processes:
            self._cluster.kill(id)
        files = {
            f"{process_name(id)}/{path}": bytes(file.data)
            for id, process in self._cluster.processes.items()
            for path, file in process.disk.files.items()
        }
        return files | {STARTS_FILE: b"%d" % self._starts}

    def restart_broker(self, broker: int) -> None:
        self._stop_processes(broker, controlled=True)
        self._cluster.start(broker)

    def _stop_processes(self, *ids: int, controlled: bool) -> None:
        for id in ids:
            self._cluster.stop(id, controlled=controlled)
        self._cluster.run_until(
            lambda: not any(self._cluster.processes[id].is_alive for id in ids),
            PATIENCE_MS,
            f"the processes {ids} stop",
        )

    def ask(self, broker: int, request: Message, version: int) -> Any:
        responses: list[Any] = []
        self._client.send_request(SimRequest(broker, request, version), responses.append)
        while not responses:
            self._cluster.run(1)
        return responses[0]

    def attempts(self) -> Iterator[object]:
        begin_ms = self._cluster.now_ms
        while (waited_ms := self._cluster.now_ms - begin_ms) < PATIENCE_MS:
            yield waited_ms
            self._cluster.run(min(5 + waited_ms, PAUSE_MAX_MS))

    def wall_ms(self) -> int:
        return WALL_START_MS + self._cluster.now_ms


def _make_controller(arguments: StateMachineArguments) -> StateMachine:
    controller = make_controller(arguments)
    controller.log.snapshot_records = SNAPSHOT_RECORDS
    return controller


def _load_disk(disk: SimDisk, directory: str, files: Files) -> None:
    for path, content in files.items():
        top, _, inner = path.partition("/")
        if top == directory:
            disk.perform(Replace(inner, content, durable=True))


def _restart_kind(disk: SimDisk) -> str:
    """Return what `detect_restart_kind` finds on a machine that has not booted since the stop."""
    return "clean" if CLEAN_MARKER in disk.files or not disk.files else "crash"
