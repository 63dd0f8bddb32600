"""Gives a statement of PostgreSQL an error while its connection stays healthy. It has no I/O and no
clock.

The injector sends the server something else that fails, so the transaction is really aborted. The
server's error quotes a *marker*, by which the injector recognises it and puts another error in its
place.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.request_shapes.byte_stream import HEAD_BYTES
from kcluster.tools.trials.request_shapes.postgres import (
    STATEMENT_BYTES_MAX,
    MessageSplitter,
    Piece,
    RequestParser,
    build_error,
    build_message,
    read_error,
)
from kcluster.tools.trials.request_shapes.postgres_statements import (
    Role,
    Statement,
    read_statement,
    split_statements,
)
from kcluster.tools.trials.request_shapes.sql import PREPARED_STATEMENTS_MAX

_STATEMENT_MARKER: Final = b"kcluster_fails_this_statement"
_COMMIT_QUERY_MARKER: Final = b"kcluster_fails_this_commit_query"
_COMMIT_PORTAL_MARKER: Final = b"kcluster_fails_this_commit_portal"
_ROLLBACK_RESPONSES: Final = ("3", "1", "2", "C")
"""CloseComplete, ParseComplete, BindComplete and CommandComplete answer the ROLLBACK that replaces
the Execute of a COMMIT. A ROLLBACK in a Query gets only the last."""
_ASYNCHRONOUS_RESPONSES: Final = ("A", "N", "S")
"""NotificationResponse, NoticeResponse and ParameterStatus may come between any two messages."""

_WRITING_VERBS: Final = ("INSERT", "UPDATE", "DELETE", "MERGE", "COPY")

_UNKNOWN_STATEMENT: Final = Statement("", 0, Role.UNCOVERED)
"""It stands for a prepared statement whose Parse the injector has not seen, or has forgotten."""

# The codes are those of postgresql.org/docs/current/errcodes-appendix.html.
_IN_FAILED_TRANSACTION: Final = b"25P02"
_DEADLOCK: Final = build_error(severity="ERROR", sqlstate="40P01", text="deadlock detected")
_TIMEOUT: Final = build_error(
    severity="ERROR", sqlstate="57014", text="canceling statement due to statement timeout"
)
_SERIALIZATION_FAILURE: Final = build_error(
    severity="ERROR",
    sqlstate="40001",
    text="could not serialize access due to read/write dependencies among transactions",
)


class SqlErrorInjector:
    """Reads all bytes of one connection, and returns what the other side gets in their place. It
    accepts any bytes, and changes none unless they are PostgreSQL's protocol without encryption."""

    def __init__(
        self,
        failure_of: Callable[[Statement, bytes], Failure | None],
        on_server_error: Callable[[bytes], object] = lambda text: None,
    ) -> None:
        """`failure_of` is called for each statement that the server is to execute, with its text
        or its parameters. It may return an SQL error only if the statement `can_fail`.
        `on_server_error` gets the text of each error that was not injected, and that is not the
        mere consequence of an earlier error."""
        self.error_count = 0
        """How many injected errors the program has got."""
        self.open_writes: set[int] = set()
        """The digests of the writes that a failure would undo now: those of the open transaction,
        since its last savepoint."""
        self._failure_of = failure_of
        self._on_server_error = on_server_error
        self._last_failure: Failure | None = None
        self._requests = RequestParser(STATEMENT_BYTES_MAX, read_statement)
        self._responses = MessageSplitter(
            dict.fromkeys(("E", "Z", *_ROLLBACK_RESPONSES, *_ASYNCHRONOUS_RESPONSES), HEAD_BYTES)
        )
        self._bind: Piece | None = None
        """The last Bind, until it is executed. A further Execute only fetches more rows."""
        self._is_skipping = False
        """Whether an Execute has been replaced. The server ignores all up to the next Sync."""
        self._is_in_transaction = False
        """Whether the statements so far have left a transaction block open."""
        self._is_aborted = False
        """Whether the server has sent an error, and no sign since that it works again."""
        self._failing_commit_count = 0
        """How many COMMITs have been replaced, and have not got their error yet."""
        self._withheld: list[bytes] = []
        """The last responses, as long as they may be those to a ROLLBACK of the injector."""

    def read_request(self, chunk: bytes) -> bytes:
        return b"".join(map(self._change_request, self._requests.parse(chunk)))

    def read_response(self, chunk: bytes) -> bytes:
        if not self._requests.has_started:
            return chunk
        return b"".join(map(self._change_response, self._responses.split(chunk)))

    def _change_request(self, piece: Piece) -> bytes:
        match piece.kind:
            case "Q" if not self._is_skipping:
                return self._change_query(piece)
            case "E" if not self._is_skipping:
                return self._change_execute(piece)
            case "B":
                self._bind = piece
            case "S":
                self._is_skipping = False
        return piece.data

    def _change_query(self, query: Piece) -> bytes:
        """The server executes the statements of a Query up to the first that fails."""
        texts = split_statements(query.sql)
        for index, text in enumerate(texts):
            statement = read_statement(text)
            if statement and statement.can_fail and not query.is_whole:
                statement = replace(statement, role=Role.UNCOVERED)
            if statement and self._decide(statement, text):
                # An unknown column fails only when its statement has its turn. A syntax error would
                # also fail the statements before it.
                failing = b"SELECT " + _STATEMENT_MARKER
                if statement.role is Role.COMMIT:
                    failing = b"ROLLBACK; SELECT " + _COMMIT_QUERY_MARKER
                return build_message(b"Q", b"".join(texts[:index]) + failing + b"\0")
        return query.data

    def _change_execute(self, execute: Piece) -> bytes:
        portal, _, rest = (self._bind.body if self._bind else b"").partition(b"\0")
        if not (self._bind and execute.is_whole and execute.body.startswith(portal + b"\0")):
            return execute.data
        shape = self._bind.executed
        self._bind = None
        _, _, parameters = rest.partition(b"\0")
        if shape is None:
            return execute.data
        statement = shape if isinstance(shape, Statement) else _UNKNOWN_STATEMENT
        if not self._decide(statement, parameters):
            return execute.data
        self._is_skipping = True
        if statement.role is Role.COMMIT:
            return _build_failing_commit()
        return _build_execute(_STATEMENT_MARKER)

    def _decide(self, statement: Statement, content: bytes) -> bool:
        """Follow the transaction through a statement, and return whether the statement fails."""
        role = statement.role
        # Without a transaction, or with one that is aborted, a COMMIT has nothing that could fail.
        if role is Role.COMMIT and (self._is_aborted or not self._is_in_transaction):
            statement = replace(statement, role=Role.ROLLBACK)
        if role in (Role.BEGIN, Role.COMMIT, Role.ROLLBACK):
            self._is_in_transaction = role is Role.BEGIN
        failure = self._failure_of(statement, content)
        self._last_failure = failure or self._last_failure
        fails = failure is not None
        assert statement.can_fail or not fails
        if not self._is_in_transaction or statement.name == "SAVEPOINT":
            self.open_writes = set()
        elif statement.name in _WRITING_VERBS and len(self.open_writes) < PREPARED_STATEMENTS_MAX:
            self.open_writes.add(statement.digest)
        self._failing_commit_count += fails and role is Role.COMMIT
        return fails

    def _change_response(self, piece: Piece) -> bytes:
        data = piece.data
        if piece.kind in _ASYNCHRONOUS_RESPONSES and piece.is_whole:
            return data
        if piece.kind in _ROLLBACK_RESPONSES and self._failing_commit_count:
            self._withheld.append(data)
            return self._withheld.pop(0) if len(self._withheld) > len(_ROLLBACK_RESPONSES) else b""
        if piece.kind == "Z":  # ReadyForQuery has the status E in an aborted transaction.
            self._is_aborted = piece.body == b"E"
        elif piece.kind == "E":
            self._is_aborted = True
            data = self._change_error(piece)
        data = b"".join(self._withheld) + data
        self._withheld.clear()
        return data

    def _change_error(self, error: Piece) -> bytes:
        if error.is_whole and _STATEMENT_MARKER in error.data:
            self.error_count += 1
            return _DEADLOCK if self._last_failure is Failure.DEADLOCK else _TIMEOUT
        is_query = _COMMIT_QUERY_MARKER in error.data
        if self._failing_commit_count and (is_query or _COMMIT_PORTAL_MARKER in error.data):
            self.error_count += 1
            self._failing_commit_count -= 1
            del self._withheld[-1 if is_query else 0 :]
            return _SERIALIZATION_FAILURE
        self._failing_commit_count = 0  # After an error of its own, the server skips the COMMIT.
        sqlstate, message = read_error(error.body)
        if sqlstate != _IN_FAILED_TRANSACTION:
            self._on_server_error(b"%s (SQLSTATE %s)" % (message, sqlstate))
        return error.data


def _build_execute(portal: bytes) -> bytes:
    """Return an Execute for all rows. If the portal does not exist, the error has its name."""
    return build_message(b"E", portal + b"\0" + bytes(4))


def _build_failing_commit() -> bytes:
    """Return messages that end the transaction with a rollback and then fail, as a COMMIT that
    fails does. The second Execute fails because a portal ends with its transaction."""
    name = _COMMIT_PORTAL_MARKER + b"\0"
    return (
        build_message(b"C", b"S" + name)
        + build_message(b"P", name + b"ROLLBACK\0" + bytes(2))
        + build_message(b"B", name + name + bytes(6))
        + _build_execute(_COMMIT_PORTAL_MARKER) * 2
    )
