"""Splits a text of PostgreSQL's SQL into statements, says which of them can get an SQL error, and
finds those that reach beyond the database of their connection:
postgresql.org/docs/current/sql-syntax-lexical.html

The body of a function or of a DO block is a literal here. A backslash escapes only in E'...', as
with the server's default for standard_conforming_strings.
"""

from __future__ import annotations

import enum
import itertools
import re
from collections import deque
from collections.abc import Iterator
from typing import Final

from kcluster.tools.trials.request_shapes.shape import RequestShape
from kcluster.tools.trials.request_shapes.sql import POSTGRES_TOKEN, find_statement_shapes, scan

_DATA_VERBS: Final = frozenset(
    b"( ALTER CALL COPY CREATE DECLARE DELETE DO DROP EXECUTE FETCH INSERT LOCK MERGE MOVE REFRESH "
    b"TABLE TRUNCATE UPDATE WITH".split()
)
"""These statements take locks, as a SELECT with a table does, so each can meet a deadlock:
postgresql.org/docs/current/explicit-locking.html"""
_SESSION_FUNCTION: Final = re.compile(rb"CAST|CURRENT_\w+|NOW|PG_BACKEND_PID|SET_CONFIG|VERSION")
"""A SELECT that calls only these functions checks or sets up its connection."""

_SUSPECT_WORDS: Final = (b"DATABASE", b"OWNED", b"PG_TERMINATE_BACKEND", b"DBLINK")
"""A text without any of these words needs no closer look."""
_OUTSIDE_FUNCTION: Final = re.compile(
    rb"PG_TERMINATE_BACKEND|DBLINK(_(CONNECT(_U)?|DISCONNECT|EXEC|OPEN|FETCH|CLOSE|IS_BUSY"
    rb"|ERROR_MESSAGE|(SEND|CANCEL)_QUERY|(GET|BUILD_SQL)_[A-Z]+))?"
)
"""These functions end other sessions, or belong to postgresql.org/docs/current/dblink.html."""
_OUTSIDE_STARTS: Final = (
    [b"CREATE", b"DATABASE"],
    [b"ALTER", b"DATABASE"],
    [b"DROP", b"DATABASE"],
    # These two also change the owners and the privileges of databases:
    # postgresql.org/docs/current/sql-reassign-owned.html and sql-drop-owned.html
    [b"REASSIGN", b"OWNED"],
    [b"DROP", b"OWNED"],
)
_WORD_BEFORE_DATABASE: Final = {
    b"COMMENT": b"ON",
    b"SECURITY": b"ON",
    b"GRANT": b"ON",
    b"REVOKE": b"ON",
    b"ALTER": b"IN",
}
"""In a statement with one of these verbs, DATABASE is a keyword after this word."""
_AFTER_TABLE_NAME: Final = (b"TO", b"FROM", b".", b",", b"(", b";")
"""Before one of these tokens, `database` is the name of a table, a schema or a column."""


class Role(enum.Enum):
    DATA = enum.auto()
    """The statement reads or writes."""
    BEGIN = enum.auto()
    COMMIT = enum.auto()
    ROLLBACK = enum.auto()
    OTHER = enum.auto()
    """The server would give the statement no deadlock error. SET is an example."""
    UNCOVERED = enum.auto()
    """The server may give the statement such an error, but the relay cannot."""


class Statement(RequestShape, frozen=True):
    """The shape of one statement, whatever is sent together with it. It has the digest of a request
    that consists of this statement, but is never equal to that request's shape."""

    role: Role

    @property
    def can_fail(self) -> bool:
        return self.role in (Role.DATA, Role.COMMIT)


def split_statements(text: bytes) -> list[bytes]:
    """Return the statements of a text, each with its semicolon. Together they are the text."""
    if b";" not in text.rstrip(b"; \n"):
        return [text]
    ends = [end for token, end in _find_tokens(text) if token == b";"]
    return [text[start:end] for start, end in itertools.pairwise([0, *ends, len(text)])]


def read_statement(text: bytes) -> Statement | None:
    """Return None if the text has no statement, or one that only prepares or closes another."""
    shape = next(find_statement_shapes(text, POSTGRES_TOKEN), None)
    tokens = (token for token, _ in _find_tokens(text) if token != b";")
    verb = next(tokens, None)
    if shape is None or verb is None:
        return None
    return Statement(shape.name, shape.digest, _role_of(verb, tokens))


def _role_of(verb: bytes, rest: Iterator[bytes]) -> Role:
    match verb:
        case b"BEGIN" | b"START":
            return Role.BEGIN
        case b"COMMIT" | b"END":
            is_plain = all(token in (b"WORK", b"TRANSACTION") for token in rest)
            return Role.COMMIT if is_plain else Role.UNCOVERED
        case b"PREPARE":  # Only PREPARE TRANSACTION has a shape.
            return Role.UNCOVERED
        case b"ROLLBACK" | b"ABORT":
            stays_in_transaction = any(token in (b"TO", b"CHAIN") for token in rest)
            return Role.OTHER if stays_in_transaction else Role.ROLLBACK
        case b"SELECT":
            for name, token in itertools.pairwise(itertools.chain([verb], rest)):
                if token == b"FROM" or (token == b"(" and not _SESSION_FUNCTION.fullmatch(name)):
                    return Role.DATA
            return Role.OTHER
        case _:
            return Role.DATA if verb in _DATA_VERBS else Role.OTHER


def find_outside_action(text: bytes) -> str:
    """Return the name of the first action in the text that can change another database or end a
    session, such as "DROP DATABASE", or "" if there is none. The name has no part of a literal."""
    upper_text = text.upper()
    if not any(word in upper_text for word in _SUSPECT_WORDS):
        return ""
    first: list[bytes] = []
    last = deque([b""] * 3, maxlen=3)
    for token, _ in _find_tokens(text):
        if len(first) < 2:
            first.append(token)
        last.append(token)
        preposition, name, _ = last
        if first in _OUTSIDE_STARTS:
            return b" ".join(first).decode()
        is_keyword = name == b"DATABASE" and token not in _AFTER_TABLE_NAME
        if is_keyword and _WORD_BEFORE_DATABASE.get(first[0]) == preposition:
            return f"{first[0].decode()} ... {preposition.decode()} DATABASE"
        if token == b"(" and (function := _OUTSIDE_FUNCTION.fullmatch(name.strip(b'"'))):
            return f"{function[0].decode().lower()}()"
        if token == b";":
            first = []
    return ""


def _find_tokens(text: bytes) -> Iterator[tuple[bytes, int]]:
    """Yield the words in upper case, the quoted names, and the signs `;(.,`, each with the position
    after it. Literals and comments are left out."""
    for match in scan(text, POSTGRES_TOKEN):
        if match.lastgroup in ("word", "shapeless"):
            yield match[0].upper(), match.end()
