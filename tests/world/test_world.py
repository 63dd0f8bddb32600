"""A state machine on the whole real world: it writes, syncs, replies and traces."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Any

from kcluster.core.traces import Warned
from kcluster.core.turn import FileSpan, Request, Sync, SyncCompleted, Turn
from kcluster.world.trace_log import TraceLog

PATH = "t-0/0.log"


class Store:
    """Appends each frame to a file and syncs it. Then it replies with the bytes from the file."""

    def __init__(self) -> None:
        self.end = 0
        self.waiting: list[tuple[int, int, int]] = []
        self.written_to = 0

    def handle(self, event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            size = len(event.frame)
            turn.append_to_file(PATH, self.end, self, event.frame)
            self.waiting.append((event.connection, self.end, size))
            self.end += size
            turn.disk.append(Sync(PATH, self.end))
        elif isinstance(event, SyncCompleted):
            assert event.token <= self.written_to, "durable before it was written"
            while self.waiting and self.waiting[0][1] < event.token:
                connection, position, size = self.waiting.pop(0)
                turn.reply(connection, [struct.pack(">i", size), FileSpan(PATH, position, size)])
            turn.trace(Warned(f"durable to {event.token}"))

    def after_writes(self, turn: Turn) -> None:
        return

    def on_written(self, turn: Turn, append: Any) -> None:
        self.written_to = append.position + append.size

    def on_write_failed(self, turn: Turn, append: Any, errno: int) -> None:
        raise AssertionError(errno)

    def on_disk_failure(self, turn: Turn, operation: Any, errno: int) -> None:
        raise AssertionError(errno)


def test_a_reply_is_sent_after_its_bytes_are_written_and_durable(
    harness: Any, tmp_path: Path
) -> None:
    store = Store()
    harness.driver._core = store
    harness.world.log = TraceLog(tmp_path / "log")
    harness.serve()
    clients = [harness.connect() for _ in range(3)]
    frames = [struct.pack(">ih", 50_002, 0) + bytes([n]) * 50_000 for n in range(9)]
    for n, frame in enumerate(frames):
        harness.write(clients[n % 3], frame)
    for n, frame in enumerate(frames):
        assert harness.read(clients[n % 3], len(frame)) == frame
    assert harness.world.size(PATH) == 9 * 50_002
    lines = (tmp_path / "log").read_text().splitlines()
    assert lines[-1].endswith(f"Warned(text='durable to {9 * 50_002}')")
    harness.world.close()
    harness.world.log.close()
