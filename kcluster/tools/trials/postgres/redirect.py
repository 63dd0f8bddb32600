"""Leads a connection to PostgreSQL to the copy of the user's database, and refuses all that could
reach the original. It has no I/O and no clock."""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.tools.trials.request_shapes.postgres import (
    NAME_BYTES,
    STATEMENT_BYTES_MAX,
    Piece,
    RequestParser,
    build_error,
    build_message,
)
from kcluster.tools.trials.request_shapes.postgres_statements import find_outside_action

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
        self._parser = RequestParser(STATEMENT_BYTES_MAX)
        self._refused_codes: set[bytes] = set()
        """The kinds of encryption that the client has asked for. It may ask once for each."""

    def read_request(self, chunk: bytes) -> Redirected:
        """Raises RedirectRefusal. Nothing of the chunk or after it may then be forwarded."""
        redirected = Redirected()
        forwarded = []
        for piece in self._parser.parse(chunk):
            code = piece.body[:4]
            match piece.kind:
                case "encryption" if code not in self._refused_codes:
                    self._refused_codes.add(code)
                    redirected.to_client += b"N"
                case "cancel":
                    forwarded.append(build_message(b"", piece.body))
                case "startup":
                    forwarded.append(build_message(b"", code + self._lead_to_copy(piece.body[4:])))
                    redirected.has_startup = True
                case "unknown" if code.startswith(b"X") and self._refused_codes:
                    pass  # A client that needs encryption may give up with Terminate.
                case "unknown" if code.startswith(_TLS_HANDSHAKE):
                    raise RedirectRefusal(
                        "the program has begun a connection with TLS, which the proxy cannot lead"
                        " to the copy of the database",
                        hint="turn TLS off in the program for the test, as sslmode=disable does",
                        has_response=False,
                    )
                case "unknown" | "encryption":
                    raise _unknown_protocol()
                case _ if self._parser.has_started:
                    if piece.kind in ("Q", "P"):
                        _check_statements(piece)
                    forwarded.append(piece.data)
        redirected.to_server = b"".join(forwarded)
        return redirected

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
            " is more than the proxy checks",
            hint="run this SQL on the database before the test, or send it in smaller parts",
        )
    if action := find_outside_action(message.sql):
        raise RedirectRefusal(
            f"the program has sent {action}, which can reach beyond its copy of the database",
            hint=f"let the program leave this statement out in the test, or {_USE_DEPENDENCY}",
        )
