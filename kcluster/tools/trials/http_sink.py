"""The HTTP service of `--http-sink`. It accepts each request, and keeps it as a result."""

from __future__ import annotations

import contextlib
import http.server
import json
import socketserver
import threading
import urllib.parse
from collections.abc import Iterator
from email.message import Message
from http import HTTPStatus
from typing import Any, Final

from kcluster.tools.trials.checker.results import ResultRecord
from kcluster.tools.trials.dependency_addresses import LOOPBACK

BYTES_MAX: Final = 64 << 20
"""The limit for all requests of one run together."""
REQUEST_BYTES: Final = 256
"""What a request counts besides its path and its body."""
LINE_BYTES_MAX: Final = 8 << 10


class HttpSink(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__((LOOPBACK[0], 0), _SinkHandler)
        self.url = f"http://{LOOPBACK[0]}:{self.server_address[1]}"
        self.results: list[ResultRecord] = []
        self.is_full = False
        """Whether a request was refused because of BYTES_MAX."""
        self._bytes = 0
        self._keys: set[tuple[str, str]] = set()
        self._lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.1,), name="sink", daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def reserve_bytes(self, size: int) -> int:
        """Count these bytes, and return their number. Raises ValueError above BYTES_MAX."""
        with self._lock:
            self._bytes += max(size, 0)
            self.is_full |= self._bytes > BYTES_MAX
        if self.is_full or size < 0:
            raise ValueError(size)
        return size

    def store_request(self, method: str, target: str, headers: Message, body: bytes) -> None:
        """Store a request as results. A request that repeats an Idempotency-Key has no effect, as
        the IETF's draft draft-ietf-httpapi-idempotency-key-header says."""
        path, _, query = target.partition("?")
        if method in ("GET", "HEAD", "OPTIONS") and not query:  # a health check
            return
        fields = {f"path[{index}]": part for index, part in enumerate(path.split("/")[1:])}
        fields |= {f"query.{name}": repr(all_) for name, all_ in _parse_form(query).items()}
        results = [
            ResultRecord(0, None, f"{method} {target} {value}", own | fields | {"method": method})
            for value in _split_body(headers, body.decode(errors="backslashreplace"))
            for own in [ResultRecord.from_value(value).fields]
        ]
        key = headers["Idempotency-Key"]
        with self._lock:
            if key is None or (path, key) not in self._keys:
                self.results += results
                self._keys.add((path, key))


def _parse_form(text: str) -> dict[str, list[str]]:
    return urllib.parse.parse_qs(text, keep_blank_values=True)


def _split_body(headers: Message, body: str) -> list[str]:
    """Split a request's body into values. A batch gives one value for each element, because its
    size differs from run to run."""
    with contextlib.suppress(ValueError, RecursionError):
        value = json.loads(body)  # curl and urllib call any body a form.
        return [*map(json.dumps, value)] if isinstance(value, list) else [body]
    kind = headers.get_content_type()
    if kind == "application/x-www-form-urlencoded":
        return [json.dumps(_parse_form(body))]
    if kind.endswith(("ndjson", "jsonl")):
        return [line for line in body.split("\n") if line.strip()]
    return [body.replace(headers.get_boundary(""), "")]  # The boundary of parts is random.


class _SinkHandler(http.server.BaseHTTPRequestHandler):
    server: HttpSink
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # The relay has reset the connection.
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        """The sink prints nothing."""

    def _store_and_respond(self) -> None:
        try:
            self.server.reserve_bytes(REQUEST_BYTES + len(self.path))
            body = b"".join(self._read_body())
            self.server.store_request(self.command, self.path, self.headers, body)
        except ValueError:
            self.send_error(HTTPStatus.BAD_REQUEST)
            return
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else b"{}")

    do_GET = do_HEAD = do_OPTIONS = do_POST = do_PUT = do_PATCH = do_DELETE = _store_and_respond  # noqa: N815

    def _read_body(self) -> Iterator[bytes]:
        """Yield the request's body in chunks. Raises ValueError if it is malformed, incomplete or
        too large."""
        if "chunked" not in self.headers.get("Transfer-Encoding", "").lower():
            yield self._read_exactly(int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(LINE_BYTES_MAX).partition(b";")[0], 16):
            yield self._read_exactly(size + 2)[:-2]  # RFC 9112, section 7.1
        while self.rfile.readline(LINE_BYTES_MAX).strip():  # trailers
            pass

    def _read_exactly(self, size: int) -> bytes:
        if len(content := self.rfile.read(self.server.reserve_bytes(size))) < size:
            raise ValueError("the request is incomplete")
        return content
