"""The HTTP service of `--http-sink`. It accepts each request, and keeps it as a result."""

from __future__ import annotations

import http.server
import json
import threading
import urllib.parse
import zlib
from email.message import Message
from http import HTTPStatus
from typing import Any, Final

from kcluster.errors import Unhealthy
from kcluster.tools.trials.dependency_addresses import LOOPBACK
from kcluster.tools.trials.program_checks.results import GZIP_MAGIC, ResultRecord, inflate, shorten
from kcluster.world.http_body import MalformedBodyError, read_body_parts
from kcluster.world.threaded_server import ThreadedServer

BYTES_MAX: Final = 64 << 20
"""The limit for all requests of one run together, both as they are sent and decompressed."""
REQUEST_BYTES: Final = 256
"""The fixed overhead of a request in bytes, which counts besides its path and its body."""

_DEFLATE_CODINGS: Final = frozenset({"gzip", "x-gzip", "deflate"})
_NO_CODINGS: Final = frozenset({"", "identity", "utf-8", "utf8"})
"""Some programs name their character set in Content-Encoding."""


class HttpSink(ThreadedServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__((LOOPBACK[0], 0), _SinkHandler)
        self.url = f"http://{LOOPBACK[0]}:{self.server_address[1]}"
        self.results: list[ResultRecord] = []
        self.is_full = False
        """Whether a request was refused because of BYTES_MAX."""
        self.decoding_error = ""
        """Why the body of a request could not be read."""
        self._bytes = 0
        self._keys: set[tuple[str, str]] = set()
        self._lock = threading.Lock()
        self._inflating = threading.Lock()
        """One body is inflated at a time, because each may take all the bytes that are left."""
        threading.Thread(target=self.serve_forever, args=(0.1,), name="sink", daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def check_health(self, name: str) -> None:
        """Raise Unhealthy if the sink has refused a request, whose results would seem lost."""
        if self.is_full:
            what = f"the requests to {name} are larger than {BYTES_MAX >> 20} MiB"
            raise Unhealthy(what, "", "fewer records in the input")
        if self.decoding_error:
            raise Unhealthy(
                f"kcluster cannot read the body of a request to {name}",
                self.decoding_error,
                "a setting of the program for gzip, deflate or no compression",
            )

    def reserve_bytes(self, size: int) -> None:
        """Count these bytes. Raises ValueError above BYTES_MAX."""
        with self._lock:
            self._bytes += size
            self.is_full |= self._bytes > BYTES_MAX
        if self.is_full:
            raise ValueError(size)

    def decompress(self, headers: Message, body: bytes) -> bytes:
        """Undo the Content-Encoding (RFC 9110, 8.4). Raises ValueError if that is not possible."""
        header = ",".join(headers.get_all("Content-Encoding", []))
        codings = [coding.strip() for coding in header.lower().split(",")]
        codings = [coding for coding in codings if coding not in _NO_CODINGS]
        if not codings and body.startswith(GZIP_MAGIC):  # an upload of a compressed file
            codings = ["gzip"]
        for coding in reversed(codings):
            if not body:
                break
            if coding not in _DEFLATE_CODINGS:
                self.decoding_error = f"it has the Content-Encoding {shorten(coding)!r}"
                raise ValueError(coding)
            try:
                with self._inflating:
                    # The body is counted already. One byte more shows that the limit is passed.
                    allowed_bytes = max(BYTES_MAX - self._bytes, 0) + len(body)
                    inflated = inflate(body, allowed_bytes + 1)
                    self.reserve_bytes(max(len(inflated) - len(body), 0))
            except zlib.error as error:
                self.decoding_error = f"it is not valid {coding}: {error}"
                raise ValueError(coding) from error
            body = inflated
        return body

    def store_request(self, method: str, target: str, headers: Message, body: bytes) -> None:
        """Store a request as a result. A request that repeats an Idempotency-Key has no effect, as
        the IETF's draft draft-ietf-httpapi-idempotency-key-header says."""
        path, _, query = target.partition("?")
        if method in ("GET", "HEAD", "OPTIONS") and not query:  # a health check
            return
        value = _body_as_value(headers, body.decode(errors="backslashreplace"))
        fields = dict(ResultRecord.from_value(value).fields)
        fields |= {f"path[{index}]": part for index, part in enumerate(path.split("/")[1:])}
        fields |= {f"query.{name}": repr(values) for name, values in _parse_form(query).items()}
        fields["method"] = method
        result = ResultRecord(
            partition=0,
            key=None,
            value=f"{method} {target} {value}",
            fields=fields,
            resource=target if method in ("PUT", "DELETE") else None,
        )
        key = headers["Idempotency-Key"]
        with self._lock:
            if key is None or (path, key) not in self._keys:
                self.results.append(result)
                self._keys.add((path, key))


def _parse_form(text: str) -> dict[str, list[str]]:
    return urllib.parse.parse_qs(text, keep_blank_values=True)


def _body_as_value(headers: Message, body: str) -> str:
    """Return a request's body as the value of a result. A form and NDJSON become JSON."""
    kind = headers.get_content_type()
    if kind.endswith(("ndjson", "jsonl")):
        lines = [line.strip() for line in body.split("\n") if line.strip()]
        elements = [line if _is_json(line) else json.dumps(line) for line in lines]
        # Some programs give this type to an array, or to one value with line breaks.
        if _is_json(body) and (len(lines) > 1 or lines[0].startswith("[")):
            return body
        return f"[{', '.join(elements)}]"
    if _is_json(body):  # curl and urllib call any body a form.
        return body
    if kind == "application/x-www-form-urlencoded":
        return json.dumps(_parse_form(body))
    boundary = headers.get_boundary()  # The boundary of a multipart body is random.
    return body.replace(boundary, "") if boundary else body


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


class _SinkHandler(http.server.BaseHTTPRequestHandler):
    server: HttpSink
    protocol_version = "HTTP/1.1"

    def log_message(self, format: str, *args: Any) -> None:
        """The sink prints nothing."""

    def _store_and_respond(self) -> None:
        try:
            self.server.reserve_bytes(REQUEST_BYTES + len(self.path))
            body = self.server.decompress(self.headers, self._read_body())
            self.server.store_request(self.command, self.path, self.headers, body)
        except (ValueError, ConnectionError) as error:
            if isinstance(error, MalformedBodyError):
                self.server.decoding_error = str(error)
            self.send_error(HTTPStatus.BAD_REQUEST)
            return
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else b"{}")

    do_GET = do_HEAD = do_OPTIONS = do_POST = do_PUT = do_PATCH = do_DELETE = _store_and_respond  # noqa: N815

    def _read_body(self) -> bytes:
        """Raises ValueError if the body is malformed or too large, and ConnectionError if it is
        incomplete."""
        body = bytearray()
        for part in read_body_parts(self.headers, self.rfile):
            self.server.reserve_bytes(len(part))
            body += part
        return bytes(body)
