"""A transport that reaches no broker."""

from __future__ import annotations

import socket

from kcluster.client.runners.driver import Arrived, Lost


class NoBroker:
    """A transport to a cluster that never answers."""

    is_ours = True

    def __init__(self) -> None:
        self._end, self._other = socket.socketpair()

    def brokers(self) -> list[int]:
        return [1]

    def learn(self, broker_id: int, host: str, port: int) -> None: ...
    def hang_up(self, broker_id: int) -> None: ...

    def send(self, broker_id: int, frame: bytes) -> bool:
        return True

    def why_lost(self, broker_id: int) -> str:
        return ""

    def wait(self, timeout_ms: int) -> list[Arrived | Lost]:
        return []

    def fileno(self) -> int:
        return self._end.fileno()

    def next_deadline_s(self) -> float | None:
        return None

    def close(self) -> None:
        self._end.close()
        self._other.close()
