"""Looks up the addresses of host names in threads, so that a slow name server blocks no client.

After a failed lookup, the same name is not looked up again for `FORGET_S`.
"""

from __future__ import annotations

import socket
import threading
from collections import deque
from typing import Final

from kcluster.basics import clock
from kcluster.client.transport.wakeup import Wakeup

FORGET_S: Final = 1.0

SocketAddress = tuple[int, tuple[object, ...]]
"""(address family, address), for `socket.socket` and `connect`."""


class HostResolver:
    def __init__(self, wakeup: Wakeup) -> None:
        """Create a resolver that signals `wakeup` whenever a lookup has finished and `take_results`
        can return it."""
        self._wakeup = wakeup
        self._results: deque[tuple[int, list[SocketAddress]]] = deque()
        self._unknown: dict[str, float] = {}
        """Names whose lookup failed, with the monotonic time from which they may be looked up
        again."""

    def resolve_without_dns(self, host: str, port: int) -> list[SocketAddress] | None:
        """Return the socket addresses for an IP address or localhost, which need no name server.

        Returns [] for a name whose lookup has just failed, and None for a name that `start_lookup`
        has to look up."""
        if clock.monotonic() < self._unknown.get(host, 0.0):
            return []
        flags = 0 if host == "localhost" else socket.AI_NUMERICHOST
        try:
            return _resolve_host(host, port, flags)
        except OSError:
            return None

    def start_lookup(self, key: int, host: str, port: int) -> None:
        """Begin to look up a name. `take_results` returns the result together with `key`."""

        def resolve_in_thread() -> None:
            try:
                addresses = _resolve_host(host, port)
            except OSError, UnicodeError:  # UnicodeError: a part of the name is empty or too long
                addresses = []
                self._unknown[host] = clock.monotonic() + FORGET_S
            self._results.append((key, addresses))
            self._wakeup.wake()

        threading.Thread(target=resolve_in_thread, name=f"look up {host}", daemon=True).start()

    def take_results(self) -> list[tuple[int, list[SocketAddress]]]:
        """Return (key, addresses) for each finished lookup. A failed lookup has no addresses."""
        return [self._results.popleft() for _ in range(len(self._results))]


def _resolve_host(host: str, port: int, flags: int = 0) -> list[SocketAddress]:
    infos = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    return [(info[0], info[4]) for info in infos]
