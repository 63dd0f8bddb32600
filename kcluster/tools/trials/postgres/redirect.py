"""Leads a connection to PostgreSQL to the copy of the user's database, and refuses all that could
reach the original. It has no I/O and no clock.

The messages are those of postgresql.org/docs/current/protocol-message-formats.html, and their order
is that of postgresql.org/docs/current/protocol-flow.html.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.tools.trials.request_shapes.postgres import (
    ENCRYPTION_CODES,
    NAME_BYTES,
)
from kcluster.tools.trials.request_shapes.postgres_messages import (
    STATEMENT_BYTES_MAX,
    MessageSplitter,
    Piece,
    build_error,
    build_message,
    sql_of,
)
from kcluster.tools.trials.request_shapes.postgres_statements import (
    find_outside_action,
)

STARTUP_BYTES_MAX: Final = 10_000
"""The server accepts no longer StartupMessage (MAX_STARTUP_PACKET_LENGTH in its pqcomm.h)."""

_CANCEL_CODE: Final = 80877102
_TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a handshake record of TLS (RFC 8446, 5.1)."""
_FALSE_VALUES: Final = (b"false", b"off", b"no", b"0")
"""With these values of the parameter `replication`, a connection is an ordinary one:
postgresql.org/docs/current/protocol-replication.html"""

_USE_DEPENDENCY: Final = "give a database for tests to --dependency, with --state and --reset"


class DatabaseRedirect(msgspec.Struct, frozen=True, kw_only=True):
    database: str
    """The name of the user's database."""
    copy: str
    """The name of the database that the program gets in its place."""


class RedirectRefusal(Exception):
    """The relay has to send `response` to the program, and to close the connection."""

    def __init__(self, what: str, *, hint: str, has_response: bool = True) -> None:
        """`what` is empty if the user need not learn of the refusal."""
        super().__init__(what)
        self.what = what
        self.hint = hint
        text = f"kcluster has refused this connection: {what or hint}"
        # 08004 is sqlserver_rejected_establishment_of_sqlconnection:
        # postgresql.org/docs/current/errcodes-appendix.html
        error = build_error(severity="FATAL", sqlstate="08004", text=text)
        self.response = error if has_response else b""


class Redirected(msgspec.Struct):
    """What the relay has to send for a chunk from the program."""

    to_server: bytes = b""
    to_client: bytes = b""
    """It has only refusals of encryption."""
    has_startup: bool = False
    """Whether `to_server` begins with the StartupMessage."""


class Redirector:
    """Reads all that the program sends on one connection, and returns what may reach the server."""

    def __init__(self, redirect: DatabaseRedirect) -> None:
        self._redirect = redirect
        self._start = b""
        """The bytes before the end of the StartupMessage that have not been handled yet."""
        self._refused_codes: set[int] = set()
        """The kinds of encryption that the client has asked for. It may ask once for each."""
        self._has_ended = False
        self._messages: MessageSplitter | None = None
        """It is set from the StartupMessage on."""

    def read_request(self, chunk: bytes) -> Redirected:
        """Raises RedirectRefusal. Nothing of the chunk may then be forwarded."""
        redirected = Redirected()
        if self._messages is None:
            chunk = self._read_start(chunk, redirected)
        if self._messages is not None:
            pieces = list(self._messages.split(chunk))
            if self._messages.is_lost:
                raise _unknown_protocol()
            for piece in pieces:
                if piece.kind:
                    _check_statements(piece)
            redirected.to_server += b"".join(piece.data for piece in pieces)
        return redirected

    def _read_start(self, chunk: bytes, redirected: Redirected) -> bytes:
        """Handle the messages that have no kind. Return the bytes after the StartupMessage."""
        self._start += chunk
        while not self._has_ended and (body := self._take_start_message()):
            code = int.from_bytes(body[:4])
            if code in ENCRYPTION_CODES - self._refused_codes:
                self._refused_codes.add(code)
                redirected.to_client += b"N"
            elif code == _CANCEL_CODE:
                self._has_ended = True
                redirected.to_server = build_message(b"", body)
            elif code >> 16 == 3:
                redirected.to_server = build_message(b"", body[:4] + self._lead_to_copy(body[4:]))
                redirected.has_startup = True
                self._messages = MessageSplitter(dict.fromkeys((b"Q", b"P"), STATEMENT_BYTES_MAX))
                return self._start
            else:
                raise _unknown_protocol()
        if self._has_ended:
            self._start = b""
        return b""

    def _take_start_message(self) -> bytes:
        """Remove the next message, and return its body. Return no bytes if it is incomplete."""
        start = self._start
        if start.startswith(b"X") and self._refused_codes:
            self._has_ended = True  # A client that needs encryption may give up with Terminate.
            return b""
        if start.startswith(_TLS_HANDSHAKE):
            raise RedirectRefusal(
                "the program has begun a connection with TLS, which the relay cannot lead to the"
                " copy of the database",
                hint="turn TLS off in the program for the test, as sslmode=disable does",
                has_response=False,
            )
        length = int.from_bytes(start[:4].ljust(4, b"\0"))
        if length > STARTUP_BYTES_MAX or (len(start) >= 4 and length < 8):
            raise _unknown_protocol()
        if len(start) < max(length, 4):
            return b""
        self._start = start[length:]
        return start[4:length]

    def _lead_to_copy(self, data: bytes) -> bytes:
        """Return the parameters of a StartupMessage with the copy as their only database."""
        strings = data.split(b"\0")
        names = strings[:-2:2]
        values = strings[1:-2:2]
        if strings[-2:] != [b"", b""] or len(names) != len(values) or not all(names):
            raise _unknown_protocol()
        pairs = list(zip(names, values, strict=True))
        if any(key == b"replication" and text.lower() not in _FALSE_VALUES for key, text in pairs):
            raise RedirectRefusal(
                "the program has opened a replication connection, which is not limited to the copy"
                " of the database",
                hint=_USE_DEPENDENCY,
            )
        # The last value of a parameter counts, and an empty database means the user's name
        # (ProcessStartupPacket in the server's source).
        self._check_database(dict(pairs))
        kept = [pair for pair in pairs if pair[0] != b"database"]
        kept.append((b"database", self._redirect.copy.encode()))
        return b"".join(name + b"\0" + value + b"\0" for name, value in kept) + b"\0"

    def _check_database(self, parameters: dict[bytes, bytes]) -> None:
        redirect = self._redirect
        database = (parameters.get(b"database") or parameters.get(b"user", b""))[:NAME_BYTES]
        if database in (name.encode()[:NAME_BYTES] for name in (redirect.database, redirect.copy)):
            return
        shown = database.decode(errors="replace")
        # A driver that does not understand a connection string may send it as the database.
        is_plain = shown.isprintable() and not any(sign in shown for sign in ":=@")
        subject = f"the database {shown}" if shown and is_plain else "another database"
        what = f"the program has connected to {subject}, and only {redirect.database} has a copy"
        # pg_isready takes any error as a sign that the server is ready, and needs no database:
        # postgresql.org/docs/current/app-pg-isready.html
        is_probe = parameters.get(b"application_name") == b"pg_isready"
        raise RedirectRefusal(
            "" if is_probe else what,
            hint=f"let the program connect only to {redirect.database}, or {_USE_DEPENDENCY}",
        )


def _unknown_protocol() -> RedirectRefusal:
    return RedirectRefusal(
        "the program has sent bytes that are not version 3 of PostgreSQL's protocol",
        hint="give --postgres only the address of a PostgreSQL server, and others to --dependency",
        has_response=False,
    )


def _check_statements(message: Piece) -> None:
    """Raise RedirectRefusal unless the Query or the Parse stays within the copy."""
    if not message.is_whole:
        raise RedirectRefusal(
            f"the program has sent more than {STATEMENT_BYTES_MAX >> 20} MiB of SQL at once, which"
            " is more than the relay checks",
            hint="run this SQL on the database before the test, or send it in smaller parts",
        )
    if action := find_outside_action(sql_of(message)):
        raise RedirectRefusal(
            f"the program has sent {action}, which can reach beyond its copy of the database",
            hint=f"let the program leave this statement out in the test, or {_USE_DEPENDENCY}",
        )
