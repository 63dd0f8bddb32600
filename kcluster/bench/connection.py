"""A blocking connection to a Kafka broker, with which a benchmark finds brokers and leaders.

It sends one request at a time. The measured requests do not use it: see `produce.py`.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Iterable
from typing import Final, TypeVar

from kcluster.client.driver import LOGGER
from kcluster.client.security import ClientSecurity
from kcluster.errors import (
    ApiError,
    ErrorCode,
    NotRunning,
    RemoteProtocolError,
    TimedOut,
    UsageError,
)
from kcluster.model import address_text
from kcluster.wire.apis import APIS
from kcluster.wire.frame import parse_response_header, request_frame
from kcluster.wire.message import Message, decode
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

CLIENT_ID: Final = "kcluster-bench"
CONNECT_S: Final = 5.0
ANSWER_S: Final = 30.0
WARN_AFTER_S: Final = 2.0
"""When an answer takes longer than this, a message says what the command waits for."""
FRAME_BYTES_MAX: Final = 64 << 20
SOCKET_BUFFER_BYTES: Final = 4 << 20
"""Large enough for several batches in flight, so that a send rarely blocks."""

R = TypeVar("R", bound=Message)


Address = tuple[str, int]
"""(host, port)"""


class Connection:
    def __init__(self, address: Address, security: ClientSecurity | None = None) -> None:
        """Connect. UsageError if that fails."""
        self.security = security
        self.socket = connected(address, security, WARN_AFTER_S)
        self.name = address_text(*address)
        self._correlation = 0
        self._versions: dict[int, tuple[int, int]] = {}

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.socket.close()

    def ask(self, request: Message, response: type[R], version: int | None = None) -> R:
        """Send `request` and return the response, by default in the highest version that both sides
        support."""
        if version is None:
            version = self._highest(request.KEY)
        self._correlation += 1
        parts = request_frame(request, version, self._correlation, CLIENT_ID)
        self.socket.sendall(b"".join(parts))
        frame = self._frame()
        correlation, position = parse_response_header(frame, request.KEY, version)
        if correlation != self._correlation:
            raise RemoteProtocolError(f"{self.name} answered out of order")
        return decode(response, frame, version, position)

    def _highest(self, key: int) -> int:
        if not self._versions:
            answer = self.ask(
                ApiVersionsRequest(client_software_name="kcluster", client_software_version="1"),
                ApiVersionsResponse,
                3,
            )
            self._versions = {
                api.api_key: (api.min_version, api.max_version) for api in answer.api_keys
            }
        low, high = self._versions.get(key, (0, -1))
        version = min(high, APIS[key].versions[1])
        if version < low:
            raise ApiError(
                ErrorCode.UNSUPPORTED_VERSION, f"{self.name} does not support {APIS[key].name}"
            )
        return version

    def _frame(self) -> memoryview:
        size = int.from_bytes(self._exactly(4), "big")
        if not 0 < size <= FRAME_BYTES_MAX:
            raise RemoteProtocolError(f"{self.name} sent a frame of {size} bytes")
        return self._exactly(size)

    def _on_timeout(self) -> None:
        """Log that the broker has not answered yet. UsageError the second time."""
        if self.socket.gettimeout() != WARN_AFTER_S:
            raise TimedOut(
                f"{self.name} did not answer in {ANSWER_S:g} s", "it is paused, overloaded or down",
                "kcluster status",
            )  # fmt: skip
        logging.getLogger(LOGGER).warning("still waiting: %s has not answered", self.name)
        self.socket.settimeout(ANSWER_S - WARN_AFTER_S)

    def _exactly(self, size: int) -> memoryview:
        """Receive this number of bytes."""
        view = memoryview(bytearray(size))
        have = 0
        while have < size:
            try:
                count = self.socket.recv_into(view[have:])
            except TimeoutError:
                self._on_timeout()
                continue
            if count == 0:
                raise RemoteProtocolError(f"{self.name} closed the connection")
            have += count
        return view


def connected(address: Address, security: ClientSecurity | None, timeout_s: float) -> socket.socket:
    """A connection on which requests can be sent, with this timeout. UsageError if that fails."""
    try:
        if security is None:
            opened = socket.create_connection(address, CONNECT_S)
        else:
            from kcluster.client.access import open_socket  # noqa: PLC0415 - it imports ssl

            opened = open_socket(address, security, CONNECT_S)
    except OSError as error:
        raise NotRunning(
            f"cannot connect to {address_text(*address)}",
            error.strerror or str(error),
            "kcluster status, or kcluster up",
        ) from None
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BUFFER_BYTES)
    opened.settimeout(timeout_s)
    return opened


def connect_any(addresses: Iterable[Address], security: ClientSecurity | None = None) -> Connection:
    """Connect to the first address that works. If none does, raises the UsageError of the last."""
    problem: UsageError | None = None
    for address in addresses:
        try:
            return Connection(address, security)
        except UsageError as error:
            problem = error
    assert problem is not None, "no address"
    raise problem
