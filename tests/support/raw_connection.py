"""A blocking connection to one broker, for tests that choose each request and its version.

It sends one request at a time, and repeats none.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kcluster.basics.addresses import format_address
from kcluster.client.security.settings import ClientSecurity
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError, TimedOut, UsageError
from kcluster.tools.bench.connection import CLIENT_ID, RESPONSE_S, Address, open_connection
from kcluster.wire.apis import APIS
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

FRAME_BYTES_MAX: Final = 64 << 20


class Connection:
    def __init__(self, address: Address, security: ClientSecurity | None = None) -> None:
        """Connect. UsageError if that fails."""
        self.security = security
        self.socket = open_connection(address, security, RESPONSE_S)
        self.name = format_address(*address)
        self._correlation = 0
        self._versions: dict[int, tuple[int, int]] = {}

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.socket.close()

    def ask[R: Message](self, request: Message, response: type[R], version: int | None = None) -> R:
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

    def _exactly(self, size: int) -> memoryview:
        """Receive this number of bytes."""
        view = memoryview(bytearray(size))
        have = 0
        while have < size:
            try:
                count = self.socket.recv_into(view[have:])
            except TimeoutError:
                raise TimedOut(f"{self.name} did not answer in {RESPONSE_S:g} s") from None
            if count == 0:
                raise RemoteProtocolError(f"{self.name} closed the connection")
            have += count
        return view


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
