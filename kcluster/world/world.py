"""The real World of a process: its disk, bus, Kafka listener, clocks, timers and traces."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any

from kcluster.basics import open_files
from kcluster.core.turn import DiskOperation, Event, OutgoingMessage, Reply, Timer, VolumeInfo
from kcluster.world.bus import Bus
from kcluster.world.descriptors import divide_descriptors
from kcluster.world.disk import RealDisk
from kcluster.world.epoll_loop import Loop
from kcluster.world.tcp.kafka_server import KafkaServer
from kcluster.world.trace_log import TraceLog
from kcluster.world.turn_driver import TimerHeap


class RealWorld:
    """Carries out the disk writes, messages, responses and timers of a state machine in a real
    process.

    It implements `World` for `run_turn`, `Files` for the state machine, and `EventSource` for the
    driver."""

    def __init__(
        self,
        root: str,
        loop: Loop,
        *,
        bus: Bus | None = None,
        log: TraceLog | None = None,
        disk_type: type[RealDisk] = RealDisk,
    ) -> None:
        """Open the disk at the data directory `root`.

        The Kafka listener needs the disk, so it is set afterwards:
        `world.server = KafkaServer(binds, loop, world.disk)`."""
        budget = divide_descriptors(open_files.limit())
        self.disk = disk_type(
            root,
            call_in_loop=loop.call_soon_threadsafe,
            open_files_max=budget.files,
            waiting_files_max=budget.waiting_files,
        )
        self.bus = bus
        self.server: KafkaServer | None = None
        self.log = log
        self.on_traces: Callable[[int, Sequence[Any]], None] = lambda wall_ms, traces: None
        """Called with the wall clock in ms and the traces of each turn."""
        self.timers = TimerHeap(loop)
        self.disk_s = 0.0
        """The time that reads and writes of files have taken, since a caller last set this to 0."""

    def start(self, post: Callable[[Event], None]) -> None:
        self.timers.post = post
        self.disk.on_synced = post
        if self.bus is not None:
            self.bus.start(post)
        if self.server is not None:
            self.server.start(post)

    def close(self) -> None:
        """Close all sockets and files. May be called twice."""
        if self.server is not None:
            self.server.close()
        if self.bus is not None:
            self.bus.close()
        self.disk.close()

    def clock(self) -> tuple[int, int]:
        return time.monotonic_ns() // 1_000_000, time.time_ns() // 1_000_000

    def read(self, path: str, position: int, size: int) -> bytes:
        begun_s = time.monotonic()
        data = self.disk.read(path, position, size)
        self.disk_s += time.monotonic() - begun_s
        return data

    def size(self, path: str) -> int:
        return self.disk.size(path)

    def list(self, directory: str) -> list[str]:
        return self.disk.list(directory)

    def volume(self) -> VolumeInfo:
        return self.disk.volume()

    def perform(self, operation: DiskOperation) -> int:
        begun_s = time.monotonic()
        errno = self.disk.perform(operation)
        self.disk_s += time.monotonic() - begun_s
        return errno

    def send(self, sends: Sequence[OutgoingMessage]) -> None:
        if self.bus is not None:
            self.bus.send(sends)

    def reply(self, replies: Sequence[Reply], closes: Sequence[int]) -> None:
        if self.server is not None:
            self.server.reply(replies, closes)

    def schedule(self, timers: Sequence[tuple[int, Timer]]) -> None:
        self.timers.schedule(timers)

    def trace(self, traces: Sequence[Any]) -> None:
        wall_ms = time.time_ns() // 1_000_000
        if self.log is not None:
            begun_s = time.monotonic()
            self.log.write(wall_ms, traces)
            self.disk_s += time.monotonic() - begun_s
        self.on_traces(wall_ms, traces)

    def release_buffers(self) -> None:
        server = self.server
        bus = self.bus
        if server is not None and server.unhandled:
            server.release_request_memory()
        if bus is not None and bus.may_have_missed:
            bus.poll_missed_messages()
