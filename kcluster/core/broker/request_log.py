"""Records the requests of clients and their outcomes, while `kcluster logs --requests` reads them.

    begin --> note_response --> end --> the last LINES_MAX lines <-- read

A reader asks for the lines after the last one that it has. So the broker keeps nothing for each
reader, and a slow reader misses lines instead of using memory. When nobody has read for
`LEASE_MS`, the broker drops the log.

A line has only the fields of a request that `LABELS` lists, and only the error codes of its
response. So no record, password, token or value of a setting can get into it.

Each TCP connection that the broker closes gets a line too, with the cause (`note_close`).
"""

from __future__ import annotations

import functools
import itertools
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

import msgspec

from kcluster.basics.partitions import ZERO_TOPIC_ID, topic_id_text
from kcluster.basics.process_ids import MONITORING_CLIENT_ID
from kcluster.core.broker.connection import NAME_CHARACTERS, OTHER_BROKER, Connection, OpenRequest
from kcluster.errors import error_name
from kcluster.wire.apis import APIS
from kcluster.wire.bus.monitoring import LoggedRequest, ReadRequestLog, RequestLines, RequestOutcome
from kcluster.wire.codec.fields import Message, Struct, fields_of
from kcluster.wire.codec.types import RECORDS
from kcluster.wire.error_responses import errors_in

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn
    from kcluster.wire.codec.frame import RequestHeader

LEASE_MS: Final = 5_000
WAITING_MS: Final = 3_000
"""A request gets a line when it has waited so long, besides the time that it asks to wait."""

LINES_MAX: Final = 2_000
OPEN_MAX: Final = 2_000
"""How many requests without a response are followed. Further ones count as missed lines."""
NAMES_MAX: Final = 5
"""How many names with one label a line has."""
NAME_CHARACTERS_MAX: Final = 250
"""No valid name of a topic is longer. With the bounds above, a line has less than 32 KiB."""

LABELS: Final = {
    **dict.fromkeys(("topic", "topic_id", "topic_name", "topic_names"), "topic"),
    **dict.fromkeys(("topics.name", "topic_data.name", "v3_and_below_topics.name"), "topic"),
    "subscribed_topic_names": "topic",
    **dict.fromkeys(("group_id", "group_ids", "groups", "groups_names"), "group"),
    **dict.fromkeys(("transactional_id", "v3_and_below_transactional_id"), "transaction"),
    "transactional_ids": "transaction",
    **dict.fromkeys(("coordinator_keys", "FindCoordinatorRequest.key"), "key"),
    "resource_name": "resource",
}
"""The label of each field that a line shows, by its name in Kafka's definitions of messages. A name
that other fields have too follows the name of its parent."""


class _OpenLine(msgspec.Struct):
    request: OpenRequest
    line: LoggedRequest
    begun_ms: int
    overdue_ms: int | None
    """When the request gets a line that says that it waits; None after that line."""
    is_empty_fetch: bool
    """Whether it asks for records, and has got neither records nor an error so far."""

    @property
    def needs_last_line(self) -> bool:
        return not self.is_empty_fetch or self.overdue_ms is None


class RequestLog:
    def __init__(self, state: BrokerState, now_ms: int) -> None:
        self._state = state
        self._since_ms = now_ms
        self.until_ms = now_ms + LEASE_MS
        self._open: dict[tuple[Connection, int], _OpenLine] = {}
        """The requests without a response, by their connection and correlation id."""
        self._lines: deque[LoggedRequest] = deque(maxlen=LINES_MAX)
        self._line_count = 0
        """How many lines there have been."""
        self._unfollowed_count = 0

    def begin(
        self, request: OpenRequest, header: RequestHeader, message: Message, turn: Turn
    ) -> None:
        """Record that a request has been decoded. A fault may serve it again after a delay."""
        if request.connection.number == OTHER_BROKER or header.client_id == MONITORING_CLIENT_ID:
            return
        key = request.connection, header.correlation_id
        if key in self._open:
            self._open[key].request = request
        elif len(self._open) == OPEN_MAX:
            self._unfollowed_count += 1
        else:
            line = _new_line(header, self._names_in(message))
            overdue_ms = turn.now_ms + max(getattr(message, "max_wait_ms", 0), 0) + WAITING_MS
            is_fetch = _has_records_field(header.api.response_class)
            self._open[key] = _OpenLine(request, line, turn.now_ms, overdue_ms, is_fetch)

    def refuse(self, header: RequestHeader, reason: str, turn: Turn) -> None:
        """Record a request whose connection is closed before its body is decoded."""
        line = _new_line(header, {})
        line.errors = [reason]
        self._add_line(line, "closed", turn.now_ms, turn)

    def note_close(self, client_id: str, address: str, cause: str, turn: Turn) -> None:
        """Record why the broker has closed a connection."""
        if client_id == MONITORING_CLIENT_ID:
            return
        line = LoggedRequest(
            client_id=client_id,
            api="",
            version=0,
            names={"address": [address]},
            close_cause=cause[:NAME_CHARACTERS_MAX],
        )
        self._add_line(line, "closed", turn.now_ms, turn)

    def note_response(
        self, connection: Connection, header: RequestHeader, response: Message
    ) -> None:
        """Record the errors of a response, which may still wait for earlier responses."""
        if (entry := self._open.get((connection, header.correlation_id))) is None:
            return
        errors = list(errors_in(response, self._state.image.topic_names))
        codes = dict.fromkeys(code for code, _, _ in errors)
        entry.line.errors = list(map(error_name, codes))
        if entry.is_empty_fetch:
            has_records = any(value for _, kind, value in _values_in(response) if kind == RECORDS)
            entry.is_empty_fetch = not (codes or has_records)
            # A request of a fetch session need not name its topics.
            entry.line.names |= self._names_in(response)
        if failed := [topic[:NAME_CHARACTERS_MAX] for _, topic, _ in errors if topic]:
            topics = list(dict.fromkeys([*failed, *entry.line.names.get("topic", ())]))
            entry.line.names["topic"] = topics[:NAMES_MAX] + ["..."] * (len(topics) > NAMES_MAX)

    def end(self, request: OpenRequest, turn: Turn, *, is_faulty: bool) -> None:
        """Record that the response to a request is sent, or that it needs none. `is_faulty` says
        that a fault of the connection may keep the response from the client."""
        header = getattr(request, "header", None)  # SASL's tokens have none.
        entry = (
            self._open.pop((request.connection, header.correlation_id), None) if header else None
        )
        if entry is not None and entry.needs_last_line:
            self._add_line(entry.line, "faulty" if is_faulty else "", entry.begun_ms, turn)

    def read(self, message: ReadRequestLog, turn: Turn) -> RequestLines:
        """Return the lines that the reader lacks, and keep the log for another `LEASE_MS`."""
        self.until_ms = turn.now_ms + LEASE_MS
        for key, entry in list(self._open.items()):
            connection = entry.request.connection
            if not connection.held and entry.request not in connection.calls:
                del self._open[key]
                if entry.needs_last_line:
                    self._add_line(entry.line, "closed", entry.begun_ms, turn)
            elif entry.overdue_ms is not None and entry.overdue_ms <= turn.now_ms:
                entry.overdue_ms = None
                self._add_line(entry.line, "waiting", entry.begun_ms, turn)
        wanted = self._line_count - message.line_count if message.since_ms == self._since_ms else 0
        lines = list(itertools.islice(reversed(self._lines), max(wanted, 0)))
        return RequestLines(
            request=message.request,
            since_ms=self._since_ms,
            line_count=self._line_count,
            unfollowed_count=self._unfollowed_count,
            lines=lines[::-1],
        )

    def _add_line(
        self, line: LoggedRequest, outcome: RequestOutcome, begun_ms: int, turn: Turn
    ) -> None:
        at_ms = turn.wall_ms - turn.clock.ahead_ms
        duration_ms = turn.now_ms - begun_ms
        self._lines.append(
            msgspec.structs.replace(line, at_ms=at_ms, duration_ms=duration_ms, outcome=outcome)
        )
        self._line_count += 1

    def _names_in(self, message: Message) -> dict[str, list[str]]:
        """Return the names in a message by their labels. The name "..." stands for further ones."""
        names: dict[str, dict[str, None]] = {}
        for path, _, value in _values_in(message):
            label = LABELS.get(path) or LABELS.get(path.rpartition(".")[2])
            if label is None or not value or value == ZERO_TOPIC_ID:
                continue
            if isinstance(value, bytes):
                value = self._state.image.topic_names.get(value) or topic_id_text(value)
            known = names.setdefault(label, {})
            name = value[:NAME_CHARACTERS_MAX]
            known[name if len(known) < NAMES_MAX or name in known else "..."] = None
        return {label: list(known) for label, known in names.items()}


def _new_line(header: RequestHeader, names: dict[str, list[str]]) -> LoggedRequest:
    api = APIS.get(header.api_key)
    return LoggedRequest(
        client_id=(header.client_id or "")[:NAME_CHARACTERS],
        api=f"ApiKey{header.api_key}" if api is None else api.name,
        version=header.api_version,
        names=names,
    )


def _values_in(struct: Struct, parent: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yield each value in a message that is no struct, with `parent.field` and its wire type."""
    for field in fields_of(type(struct)):
        value = getattr(struct, field.name)
        for item in (value or ()) if field.is_array else (value,):
            if isinstance(item, Struct):
                yield from _values_in(item, field.name)
            elif not isinstance(field.type, type):
                yield f"{parent or type(struct).__name__}.{field.name}", field.type, item


@functools.cache
def _has_records_field(kind: Any) -> bool:
    if not isinstance(kind, type):
        return bool(kind == RECORDS)
    return any(_has_records_field(field.type) for field in fields_of(kind))
