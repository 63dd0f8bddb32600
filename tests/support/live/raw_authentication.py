"""Signs in to a broker over a plain socket, without a client that would try again."""

from __future__ import annotations

import socket
from typing import Any

from kcluster.wire.apis import APIS
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages.sasl_authenticate import SaslAuthenticateRequest
from kcluster.wire.messages.sasl_handshake import SaslHandshakeRequest
from tests.support.core.sasl.scram_client import ScramClient

WAIT_S = 30


class RawClient:
    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), WAIT_S)
        self.file = self.socket.makefile("rb")

    def send(self, request: Message, version: int) -> None:
        self.socket.sendall(b"".join(request_frame(request, version, 1, "raw")))

    def read(self, key: int, version: int) -> Any:
        frame = self.file.read(int.from_bytes(self.file.read(4), "big"))
        _, position = parse_response_header(frame, key, version)
        return decode(APIS[key].response_class, frame, version, position)

    def ask(self, request: Message, version: int) -> Any:
        self.send(request, version)
        return self.read(request.KEY, version)

    def begin(self, user: str, password: str, mechanism: str = "SCRAM-SHA-256") -> None:
        """Sign in up to the last message, whose answer is not awaited."""
        assert self.ask(SaslHandshakeRequest(mechanism=mechanism), 1).error_code == 0
        client = ScramClient(user, password, mechanism)
        challenge = self.ask(SaslAuthenticateRequest(auth_bytes=client.first()), 2)
        last = client.last(challenge.auth_bytes)
        self.send(SaslAuthenticateRequest(auth_bytes=last), 2)

    def guess(self, user: str) -> None:
        """Send a wrong password, without the work that a real client has with it."""
        assert self.ask(SaslHandshakeRequest(mechanism="SCRAM-SHA-256"), 1).error_code == 0
        first = ScramClient(user, "").first()
        challenge = self.ask(SaslAuthenticateRequest(auth_bytes=first), 2).auth_bytes
        proof = b"c=biws," + challenge.split(b",")[0] + b",p=" + b"A" * 43 + b"="
        self.send(SaslAuthenticateRequest(auth_bytes=proof), 2)

    def end(self) -> int:
        """The error code of the sign-in."""
        error: int = self.read(SaslAuthenticateRequest.KEY, 2).error_code
        return error

    def close(self) -> None:
        self.file.close()
        self.socket.close()
