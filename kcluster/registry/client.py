"""A client for any registry with the REST interface of Confluent's Schema Registry.

    registry = RegistryClient("https://alice:secret@registry.example.com")
    registry.version("orders-value").schema
    registry.request("PUT", "/mode", {"mode": "IMPORT"})

The client keeps its connections open, and repeats a request after a temporary failure, as
`retries` says. It follows no redirect, so its password only goes to the address that the user has
named. No message contains the password.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import functools
import http.client
import re
import ssl
import time
from collections.abc import Callable
from random import Random
from typing import Any, Final, Self
from urllib.parse import quote, unquote, urlsplit

import msgspec

from kcluster.basics import clock
from kcluster.basics.wording import printable
from kcluster.client.security import connection_security
from kcluster.client.security.local_user import local_security
from kcluster.client.security.settings import ClientSecurity
from kcluster.errors import ConnectionOptions, InvalidInput, NotFound, NotRunning, UsageError
from kcluster.registry import retries
from kcluster.registry.formats.schema import DEPTH_MAX, InvalidSchema, Schema, SchemaType, parse
from kcluster.supervisor_client.cluster_file import security_dir
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.find import running_cluster
from kcluster.supervisor_client.passwords import registry_token_file
from kcluster.wire.security import Security

TIMEOUT_S: Final = 30.0
CHECK_TIMEOUT_S: Final = 1.0

SLOW_S: Final = 5.0
"""If the registry takes this long to fail the client's first request, it counts as down, and the
request is not retried. kcluster's registry takes 10 s while its brokers are down."""

RESPONSE_BYTES_MAX: Final = 64 << 20

REASON_MAX: Final = 10_000
"""How many characters an error shows of the reason for a refusal."""

PAGES_MAX: Final = 1000
"""How many requests fetch one list."""

REFERENCED_MAX: Final = 1000
REFERENCED_BYTES_MAX: Final = 16 << 20
"""How many schemas, and how much of their text, are fetched for the references of one schema."""

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"


class SchemaReference(msgspec.Struct, frozen=True):
    name: str
    subject: str
    version: int


class SchemaEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """A schema as it appears in the requests and responses of a registry. Fields that are not known
    have their defaults."""

    schema: str
    type: SchemaType = msgspec.field(name="schemaType", default=SchemaType.AVRO)
    references: tuple[SchemaReference, ...] | None = None
    subject: str | None = None
    version: int | None = None
    id: int | None = None


class _ErrorResponse(msgspec.Struct):
    error_code: int
    message: str | None = None


class RequestFailed(UsageError):
    """A request has failed, also in its retries."""

    is_temporary = False
    """Whether the same request may succeed later."""
    retry_after_s = 0.0
    """How long the registry has asked its client to wait."""


class RegistryRefused(RequestFailed):
    """The registry has responded with an error. `code` is an `errors.RegistryErrorCode`, or an HTTP
    status."""

    status = 0
    code = 0


class NotInRegistry(RegistryRefused, NotFound):
    """The registry does not have what the request names (HTTP status 404)."""


class RegistryUnreachable(RequestFailed):
    """No valid response of a registry has arrived."""


class NoResponse(RegistryUnreachable, NotRunning):
    """The connection has failed, or has ended before a whole response."""


class _ResponseTooLarge(OSError):
    """A response has more than RESPONSE_BYTES_MAX."""


def split_url_credentials(text: str) -> tuple[str, str, str]:
    """Split a registry URL into (URL without credentials, user, password). Of several
    comma-separated URLs, only the first is used. Raises UsageError if the URL is not valid."""
    scheme, _, rest = re.split(r",\s*(?=https?://)", text.strip())[0].partition("://")
    # People paste passwords with a slash in them, at which urlsplit would end the host.
    user_info, _, place = rest.rpartition("@")
    url = f"{scheme.lower()}://{place.rstrip('/')}"
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or re.search(r"[^!-~]|[?#]", url):
        why = "it has to be http://HOST:PORT or https://HOST:PORT, in ASCII; a path may follow"
        raise InvalidInput("the URL of the schema registry is not valid", why)
    user, _, password = user_info.partition(":")
    return url, unquote(user), unquote(password)


def subject_path(subject: str | None, route: str = "subjects") -> str:
    """The path of a subject below a route, such as "config" or "mode". The subject None is the
    whole registry."""
    if subject is None:
        return f"/{route}"
    return f"/{route}/{quote(subject, safe='', errors='replace')}"


class RegistryClient:
    """A client for the REST interface of a schema registry. All methods can raise `RegistryRefused`
    and `RegistryUnreachable`. Several threads may call them."""

    def __init__(
        self, url: str, security: ClientSecurity | None = None, *, timeout_s: float = TIMEOUT_S
    ) -> None:
        """A user or a token in `security` takes the place of a user in the URL. Raises UsageError
        when the URL is not valid, or a certificate cannot be read."""
        self.url, user, password = split_url_credentials(url)
        self.timeout_s = timeout_s
        """How long a request waits for the connection, and for the response."""
        self.retry_window_s = retries.RETRY_WINDOW_S
        """No retry begins later than this after the first attempt of a request."""
        self._has_served = False
        self._random = Random()
        options = security or ClientSecurity()
        self._token_file = options.token_file
        self._user = (options.user, options.password) if options.signs_in else (user, password)
        parts = urlsplit(self.url)
        self._path = parts.path
        connection_type: Callable[[str], http.client.HTTPConnection] = http.client.HTTPConnection
        if parts.scheme == "https":
            context = connection_security.tls_context(options)
            connection_type = functools.partial(http.client.HTTPSConnection, context=context)
        self._new_connection = functools.partial(connection_type, parts.netloc)
        self._connections = [self._new_connection()]
        """Requests that overlap have a connection each, so that no thread waits for another."""
        self._idle = list(self._connections)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for connection in self._connections:
            connection.close()

    # --- subjects and schemas

    def subjects(self) -> list[str]:
        return sorted(self.request_as(list[str], "GET", "/subjects"))

    def is_known_to_have(self, subject: str) -> bool:
        """Whether the registry confirms at once that it has this subject. This is for a check that
        must not hold up a write while the registry is down."""
        hasty = copy.copy(self)
        hasty.timeout_s = CHECK_TIMEOUT_S
        hasty.retry_window_s = 0
        try:
            hasty.version(subject)
        except UsageError:
            return False
        return True

    def versions(self, subject: str) -> list[int]:
        return sorted(self.request_as(list[int], "GET", f"{subject_path(subject)}/versions"))

    def version(
        self, subject: str, version: int | None = None, *, deleted: bool = False
    ) -> SchemaEntry:
        """Fetch a version, by default the latest. `deleted` also finds a soft-deleted one."""
        path = f"{subject_path(subject)}/versions/{'latest' if version is None else version}"
        return self.request_as(SchemaEntry, "GET", path + "?deleted=true" * deleted)

    def latest_versions(self) -> list[SchemaEntry]:
        """The latest version of each subject."""
        subjects = self.subjects()
        try:
            entries = self.request_as(list[SchemaEntry], "GET", "/schemas?latestOnly=true")
        except RegistryRefused:
            entries = []
        # Some registries lack this route, and others limit the length of its response.
        entries.sort(key=lambda entry: entry.version or 0)
        newest = {entry.subject: entry for entry in entries}
        return [newest.get(subject) or self.version(subject) for subject in subjects]

    def schema_by_id(self, id: int | str) -> SchemaEntry:
        """Fetch the schema with this id, or with this GUID if `id` is a string."""
        route = "ids" if isinstance(id, int) else "guids"
        return self.request_as(SchemaEntry, "GET", f"/schemas/{route}/{id}")

    def compatibility_level(self, subject: str | None = None) -> str:
        """The level of compatibility of a subject: its own, or else the registry's level."""
        path = f"{subject_path(subject, 'config')}?defaultToGlobal=true"
        config = None if subject is None else self.request_or_none(_ConfigResponse, "GET", path)
        return (config or self.request_as(_ConfigResponse, "GET", "/config")).level

    def has_own_compatibility(self, subject: str) -> bool:
        config = self.request_or_none(dict[str, object], "GET", subject_path(subject, "config"))
        return "compatibilityLevel" in (config or ())

    def set_compatibility(self, subject: str | None, level: str | None) -> None:
        """Set the compatibility level of a subject, or of the whole registry if `subject` is None.
        The level None removes the settings."""
        if level is not None:
            self.request("PUT", subject_path(subject, "config"), {"compatibility": level})
        elif subject is None or self.has_own_compatibility(subject):
            self.request("DELETE", subject_path(subject, "config"))

    def delete(self, subject: str, version: int | None, *, permanent: bool = False) -> list[int]:
        """Delete a version, or all versions for None, and return their numbers.

        A registry only deletes permanently what is soft-deleted."""
        path = subject_path(subject)
        query = "?permanent=true" * permanent
        if version is None:
            return self.request_as(list[int], "DELETE", path + query)
        return [self.request_as(int, "DELETE", f"{path}/versions/{version}{query}")]

    def look_up(self, subject: str, entry: SchemaEntry) -> SchemaEntry | None:
        """The version of the subject that is the same as `entry`, if there is one."""
        return self.request_or_none(SchemaEntry, "POST", subject_path(subject), entry)

    def register(self, subject: str, entry: SchemaEntry) -> SchemaEntry:
        """Register a schema under the subject unless it is there already, and return its
        version."""
        path = f"{subject_path(subject)}/versions"
        try:
            self.request("POST", path, entry)
        except RegistryRefused as refusal:
            if refusal.status != 409:
                raise
            # The message has all reasons in one line, in a form that differs between registries.
            with contextlib.suppress(RequestFailed):
                route = f"/compatibility{path}?verbose=true"
                reasons = self.request_as(_CompatibilityResponse, "POST", route, entry)
                if reasons.messages:
                    level = self.compatibility_level(subject)
                    first = f"it is incompatible with {subject} at the level {level}"
                    refusal.why = "\n".join(map(printable, [first, *reasons.messages]))[:REASON_MAX]
            raise
        # Registries before Confluent's 8.0 only respond with the id.
        return self.request_as(SchemaEntry, "POST", subject_path(subject), entry)

    def parse_with_references(self, entry: SchemaEntry) -> tuple[Schema, int]:
        """Fetch the references of a schema and parse it. Return the schema and the total length of
        all texts. Raises InvalidSchema."""
        schemas: dict[tuple[str, int], Schema] = {}
        size = count = 0

        def parse_recursively(entry: SchemaEntry, chain: tuple[tuple[str, int], ...]) -> Schema:
            nonlocal size, count
            size = size + len(entry.schema)
            count = count + 1
            if len(chain) > DEPTH_MAX or count > REFERENCED_MAX or size > REFERENCED_BYTES_MAX:
                raise InvalidSchema("the schema refers to too many other schemas")
            references = {}
            for ref in entry.references or ():
                key = ref.subject, ref.version
                if key in chain:
                    raise InvalidSchema(f"the references of {ref.subject} form a circle")
                if key not in schemas:
                    referenced = self.version(*key, deleted=True)
                    schemas[key] = parse_recursively(referenced, (*chain, key))
                references[ref.name] = schemas[key]
            return parse(entry.type, entry.schema, references, is_stored=True)

        return parse_recursively(entry, ()), size

    # --- requests

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send `body` as JSON, and return the JSON of the response. `path` begins with a slash."""
        return self.request_as(object, method, path, body)

    def request_or_none[T](
        self, kind: type[T], method: str, path: str, body: object = None
    ) -> T | None:
        """Send a request as `request_as` does, but return None if the registry responds with
        404."""
        try:
            return self.request_as(kind, method, path, body)
        except NotInRegistry:
            return None

    def request_as[T](self, kind: type[T], method: str, path: str, body: object = None) -> T:
        """Send `body` as JSON, and decode the response as the type `kind`."""
        content = None if body is None else msgspec.json.encode(body)
        response = self._send_with_retries(method, path, content)
        try:
            return msgspec.json.decode(response or b"null", type=kind)
        except (ValueError, RecursionError) as error:
            why = printable(f"its response to {method} {path} cannot be read: {error}")
        raise RegistryUnreachable(f"{self.url} does not respond like a schema registry", why)

    def fetch_all_pages[T](self, kind: type[list[T]], path: str) -> tuple[list[T], bool]:
        """Fetch a list page by page.

        A registry may cut off a response, as Confluent's does with `/schemas` after 1,000 items.
        Return the items, and whether the list is known to be complete. Completeness is unknown if
        the registry ignores `offset`. `path` must have a query string, and the items must be
        hashable."""
        items: dict[T, None] = {}
        offset = 0
        for _ in range(PAGES_MAX):
            page_path = f"{path}&offset={offset}" if offset else path
            try:
                page = self.request_as(kind, "GET", page_path)
            except RegistryRefused as refusal:
                # A registry may refuse the parameter, or an offset beyond the end.
                if not offset or refusal.status not in (400, 404, 422):
                    raise
                return list(items), False
            if items.keys() >= set(page):
                return list(items), not page
            items |= dict.fromkeys(page)
            offset += len(page)
        why = f"its response to GET {path} has more than {PAGES_MAX:,} pages"
        raise RegistryUnreachable(f"{self.url} does not respond like a schema registry", why)

    def _send_with_retries(self, method: str, path: str, content: bytes | None) -> bytes:
        began = clock.monotonic()
        count = 0
        while True:
            attempted = clock.monotonic()
            try:
                return self._send_once(method, path, content)
            except RequestFailed as failure:
                now = clock.monotonic()
                # Confluent's client also waits for a registry that is down from the start. Its user
                # is a program, and our user may have mistyped the address.
                is_down = isinstance(failure, RegistryUnreachable) or now - attempted >= SLOW_S
                if not failure.is_temporary or (is_down and not self._has_served):
                    raise
                left_s = began + self.retry_window_s - now
                pause_s = retries.retry_pause_s(count, failure.retry_after_s, left_s, self._random)
                if pause_s is None or not retries.wait_before_retry(pause_s):
                    raise
            count += 1

    def _send_once(self, method: str, path: str, content: bytes | None) -> bytes:
        try:
            connection = self._idle.pop()
        except IndexError:
            self._connections.append(connection := self._new_connection())
        try:
            response, result = self._send_on_connection(connection, method, path, content)
        finally:
            self._idle.append(connection)
        if response.status not in retries.TEMPORARY_STATUSES:
            self._has_served = True
        if not 200 <= response.status < 300:
            raise self._error_from_response(response, result)
        return result

    def _send_on_connection(
        self, connection: http.client.HTTPConnection, method: str, path: str, content: bytes | None
    ) -> tuple[http.client.HTTPResponse, bytes]:
        connection.timeout = self.timeout_s
        while True:
            was_open = connection.sock is not None
            try:
                if was_open:
                    connection.sock.settimeout(self.timeout_s)
                connection.request(method, self._path + path, content, self._request_headers())
                with connection.getresponse() as response:
                    return response, self._read_body(response)
            except (OSError, UnicodeError, http.client.HTTPException) as error:
                connection.close()
                # A server may close an idle connection at any time.
                if not (was_open and isinstance(error, ConnectionError | ssl.SSLEOFError)):
                    raise self._connection_error(error) from None
            except BaseException:
                connection.close()  # After Ctrl-C, a response may be half read.
                raise

    def _read_body(self, response: http.client.HTTPResponse) -> bytes:
        body = bytearray()
        deadline = time.monotonic() + self.timeout_s
        while piece := response.read1(1 << 16):
            body += piece
            if len(body) > RESPONSE_BYTES_MAX:
                raise _ResponseTooLarge(f"its response has more than {RESPONSE_BYTES_MAX:,} bytes")
            if time.monotonic() > deadline:
                raise TimeoutError
        return bytes(body)

    def _request_headers(self) -> dict[str, str]:
        headers = {"Accept": f"{MEDIA_TYPE}, application/json", "Content-Type": MEDIA_TYPE}
        if self._token_file:
            token = connection_security.read_file_or_pem(self._token_file, "the token").strip()
            if re.search("[^!-~]", token):
                why = "it is not one word in ASCII"
                raise UsageError(f"cannot read the token in {self._token_file}", why)
            headers["Authorization"] = f"Bearer {token}"
        elif any(self._user):
            pair = ":".join(self._user).encode(errors="surrogateescape")
            headers["Authorization"] = f"Basic {base64.b64encode(pair).decode()}"
        return headers

    def _connection_error(self, error: Exception) -> RegistryUnreachable:
        why = getattr(error, "strerror", None) or str(error)
        hint = ""
        if isinstance(error, TimeoutError):
            why = f"it has not responded in {self.timeout_s:g} s"
        elif isinstance(error, ssl.SSLError):
            why = connection_security.explain_tls_error(error)
            if connection_security.is_unknown_ca(error):
                hint = ConnectionOptions("--registry-ca FILE")
        elif isinstance(error, ConnectionResetError | http.client.HTTPException):
            why = "it has not responded in HTTP"
            if self.url.startswith("http:"):
                why += "; it may need https://"
        failure = NoResponse(f"cannot reach the schema registry at {self.url}", why, hint)
        is_permanent = isinstance(error, _ResponseTooLarge | ssl.SSLCertVerificationError)
        failure.is_temporary = not is_permanent
        return failure

    def _error_from_response(
        self, response: http.client.HTTPResponse, result: bytes
    ) -> RegistryRefused:
        status = response.status
        hint = ""
        try:
            failure = msgspec.json.decode(result, type=_ErrorResponse)
        except ValueError, RecursionError:
            failure = _ErrorResponse(status)
        why = failure.message or f"HTTP status {status}, {response.reason}"
        header = response.getheader
        wait_s = retries.retry_after_s(header("Retry-After"), header("Date"), time.time())
        if 300 <= status < 400:
            why = f"it redirects to {response.getheader('Location')}, and no redirect is followed"
        elif status == 401:
            hint = ConnectionOptions("--registry-user NAME --registry-password-file FILE")
        elif wait_s:
            why += f"; it asks for a pause of {wait_s:,.0f} s"
        what = f"the schema registry at {self.url} refuses the request"
        kind = NotInRegistry if status == 404 else RegistryRefused
        refusal = kind(what, printable(why[:REASON_MAX]), hint)
        refusal.status = status
        refusal.code = failure.error_code
        refusal.is_temporary = status in retries.TEMPORARY_STATUSES
        refusal.retry_after_s = wait_s
        return refusal


class _ConfigResponse(msgspec.Struct):
    level: str = msgspec.field(name="compatibilityLevel")


class _CompatibilityResponse(msgspec.Struct):
    messages: list[str] | None = None


# msgspec 0.22 examines a class at its first use, and crashes when another thread decodes the same
# class meanwhile. So that first use is here.
msgspec.json.Decoder(tuple[SchemaEntry, _ErrorResponse, _ConfigResponse, _CompatibilityResponse])


def local_registry_client(cluster: str, user: str | None = None) -> RegistryClient | None:
    """A client for the registry of a running cluster of this machine; None if it has none. With
    `user`, it authenticates as `local_security` does; otherwise it may do everything, as the
    owner."""
    stored = running_cluster(cluster)
    if not stored.registry_url:
        return None
    if user is not None or stored.security == Security():
        return RegistryClient(stored.registry_url, local_security(cluster, user)[1])
    files = security_dir(cluster_directory(cluster))
    ca = str(files / "ca.pem") if stored.security.has_tls else ""
    owner = ClientSecurity(ca=ca, token_file=str(registry_token_file(files)))
    return RegistryClient(stored.registry_url, owner)
