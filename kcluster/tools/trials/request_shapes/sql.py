"""The shape of an SQL statement comes from its keywords, identifiers and comparisons. Literals,
placeholders, comments and punctuation do not count, so neither does the length of a list."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator
from typing import Final

from kcluster.tools.trials.request_shapes.byte_stream import HEAD_BYTES
from kcluster.tools.trials.request_shapes.shape import UNKNOWN, RequestShape

PREPARED_STATEMENTS_MAX: Final = 4096
"""A connection with more statements forgets the oldest, whose shape is then unknown."""

SQL_VERBS: Final = frozenset(
    b"ABORT ALTER BEGIN CALL COMMIT COPY CREATE DECLARE DELETE DISCARD DO DROP END EXECUTE FETCH "
    b"INSERT LISTEN LOAD LOCK MERGE NOTIFY PREPARE RELEASE REPLACE ROLLBACK SAVEPOINT SELECT SET "
    b"SHOW START TRUNCATE UPDATE UPSERT USE WITH XA".split()
)
_LITERAL_WORDS: Final = frozenset([b"NULL", b"TRUE", b"FALSE", b"ARRAY"])
_LAST_WORDS: Final = frozenset([b"VALUES", b"SAVEPOINT"])
"""Nothing after these words counts: rows can be of any size, and drivers number their
savepoints."""

# The groups `word` and `comparison` count for a shape. `shapeless` has punctuation, and the words
# that belong to a value: after a digit, in a cast, or before a quote. The text may be cut off, so
# no token needs its closing quote.
# postgresql.org/docs/current/sql-syntax-lexical.html
POSTGRES_TOKEN: Final = re.compile(
    rb"""
    --[^\n\r]* | (?P<nesting_comment>/\*)
    | E'(?:[^'\\]++|\\.|'')*+'? | '[^']*+'?
    | (?P<tag>\$(?:[A-Z_\x80-\xff][\w\x80-\xff]*+)?\$).*?(?:(?P=tag)|\Z)
    | (?P<shapeless>[(.,] | (?:(?<=\d)|(?<=::)|(?=[BXN]'))[A-Z_][\w$\x80-\xff]*+)
    | (?P<word>"[^"]*+"? | [A-Z_\x80-\xff][\w$\x80-\xff]*+ | ;) | (?P<comparison>[<=>])
    """,
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)
# dev.mysql.com/doc/refman/8.4/en/language-structure.html
MYSQL_TOKEN: Final = re.compile(
    rb"""
    (?:--\s|\#)[^\n]* | /\*.*?(?:\*/|\Z)
    | (?:[BXN]|_\w+[ ]?)?'(?:[^'\\]|\\.)*+'? | "(?:[^"\\]|\\.)*+"?
    | \d[\w.]*
    | (?P<word>`[^`]*`? | [\w$\x80-\xff]+ | [;<=>])
    """,
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)
_COMMENT_BORDER: Final = re.compile(rb"/\*|\*/")


def scan(text: bytes, token: re.Pattern[bytes]) -> Iterator[re.Match[bytes]]:
    """Yield the tokens of a text. The `lastgroup` of each is its kind."""
    position = 0
    depth = 0
    while match := (_COMMENT_BORDER if depth else token).search(text, position):
        position = match.end()
        if depth or match.lastgroup == "nesting_comment":
            depth += 1 if match[0] == b"/*" else -1
        else:
            yield match


def find_statement_shapes(text: bytes, token: re.Pattern[bytes]) -> Iterator[RequestShape]:
    """Yield the shape of each statement that does more than prepare or close another one. A text
    without any statement is how some drivers check a connection, and has the unknown shape."""
    statements = _split_statements(text[:HEAD_BYTES], token)
    if not statements:
        yield UNKNOWN
    for words in statements:
        verb = words[0]
        if verb in (b"PREPARE", b"DEALLOCATE") and words[1:] != [b"TRANSACTION"]:
            continue
        name = verb.decode() if verb in SQL_VERBS else ""
        yield RequestShape(name, zlib.crc32(b" ".join(words)))


def _split_statements(text: bytes, token: re.Pattern[bytes]) -> list[list[bytes]]:
    """Return, for each statement, the words that count for its shape, in upper case."""
    statements: list[list[bytes]] = [[]]
    for match in scan(text, token):
        word = match[0].upper() if match.lastgroup in ("word", "comparison") else b""
        words = statements[-1]
        is_complete = bool(words) and words[-1] in _LAST_WORDS
        if word == b";":
            statements.append([])
        elif word and word not in _LITERAL_WORDS and not is_complete:
            words.append(word)
    return [words for words in statements if words]


class PreparedStatements:
    """The shapes of the statements that one connection has prepared, by their name or id. A
    statement that only prepares or closes another one has None."""

    def __init__(self) -> None:
        self._shapes: dict[bytes, RequestShape | None] = {}

    def add(self, key: bytes, shape: RequestShape | None) -> None:
        self.remove(key)
        self._shapes[key] = shape
        if len(self._shapes) > PREPARED_STATEMENTS_MAX:
            self.remove(next(iter(self._shapes)))

    def remove(self, key: bytes) -> None:
        self._shapes.pop(key, None)

    def execute(self, key: bytes) -> Iterator[RequestShape]:
        """Yield the shape of an execution of the statement, if it is a request."""
        if shape := self._shapes.get(key, UNKNOWN):
            yield shape
