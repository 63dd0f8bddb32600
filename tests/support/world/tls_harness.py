"""A `Harness` whose clients use TLS, with a certificate for each test run."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from kcluster.world.tcp.acceptor import ListenAddress
from kcluster.world.tcp.kafka_server import KafkaServer
from kcluster.world.tcp.tls_handshakes import BrokerTlsConfig
from tests.support.world.harness import Harness


class TlsClient:
    """A non-blocking socket with TLS. Its methods raise what those of a plain socket raise."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext) -> None:
        self.sock = context.wrap_socket(
            sock, server_hostname="localhost", do_handshake_on_connect=False
        )
        self.error: ConnectionError | None = None

    def _call(self, method: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return method(*arguments)
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise BlockingIOError from None
        except ssl.SSLError as error:
            self.error = ConnectionError(error.reason)
            raise self.error from error

    def has_shaken_hands(self) -> bool:
        """Whether the handshake has ended, also with an error, which is then in `error`."""
        try:
            self._call(self.sock.do_handshake)
        except BlockingIOError:
            return False
        except ConnectionError:
            pass
        return True

    def send(self, data: bytes | memoryview) -> int:
        return int(self._call(self.sock.send, data))

    def recv(self, size: int) -> bytes:
        return bytes(self._call(self.sock.recv, size))

    def send_plainly(self, data: bytes) -> None:
        """Send bytes that are not encrypted."""
        os.write(self.sock.fileno(), data)

    def end(self) -> None:
        """Tell the other side that nothing more will be sent."""
        self._call(self.sock.unwrap)

    def close(self) -> None:
        self.sock.close()


class TlsHarness(Harness):
    def __init__(self, *arguments: Any, certificates: Path) -> None:
        super().__init__(*arguments)
        self.certificates = certificates
        self.context = ssl.create_default_context(cafile=certificates / "ca.pem")
        self.client_auth = "none"

    def serve(
        self, binds: Sequence[ListenAddress] = (ListenAddress("127.0.0.1", 0),), **limits: Any
    ) -> KafkaServer:
        server = super().serve(binds, **limits)
        server.enable_tls(
            BrokerTlsConfig(self.certificates, self.client_auth), lambda certificate: "me"
        )
        return server

    def connect(self) -> Any:
        client = TlsClient(self.connect_plainly(), self.context)
        self.clients.append(client.sock)
        self.run_until(client.has_shaken_hands)
        if client.error is not None:
            raise client.error
        return client

    def connect_plainly(self) -> socket.socket:
        return super().connect()
