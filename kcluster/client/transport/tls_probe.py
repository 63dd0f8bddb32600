"""Finds out whether a port speaks TLS.

A TLS port silently closes the connection of a plaintext client. So does a proxy whose
server is not up yet, and only a TLS handshake tells them apart.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Final

TIMEOUT_S: Final = 2.0

TLS_RECORD_TYPES: Final = (b"\x15", b"\x16")
"""The first byte of the response to a handshake: an alert, or the handshake of the server."""


def speaks_tls(address: tuple[str, int]) -> bool:
    """Begin a handshake, and return whether the port responds to it."""
    with contextlib.suppress(OSError), socket.create_connection(address, TIMEOUT_S) as opened:
        opened.sendall(_client_hello())
        return opened.recv(1) in TLS_RECORD_TYPES
    return False


def probe_in_background(address: tuple[str, int], on_tls_detected: Callable[[], None]) -> None:
    """Call `speaks_tls` in a thread, and call `on_tls_detected` there if the port speaks TLS."""

    def run_probe() -> None:
        if speaks_tls(address):
            on_tls_detected()

    threading.Thread(target=run_probe, name="probe for TLS", daemon=True).start()


def _client_hello() -> bytes:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
    return outgoing.read()
