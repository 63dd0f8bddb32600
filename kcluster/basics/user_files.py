"""Reads the files of users that are parsed whole, and holds their limits of size and nesting.

Each limit is checked before a parser gets the content, and no file is read beyond its limit, so a
device or a pipe without an end is refused too. Records have limits of their own, and the parsers of
schemas check their nesting, because the registry also gets schemas that are in no file.
"""

from __future__ import annotations

import functools
import itertools
import unicodedata
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

from kcluster.basics.text_decoding import decode_text
from kcluster.errors import InvalidInput, UsageError


class FileKind(NamedTuple):
    noun: str
    bytes_max: int
    error: type[UsageError] = InvalidInput
    """The class of the error for a larger file, which decides the exit code."""


TOML: Final = FileKind("a TOML file", 32 << 20)
"""An exported kcluster.toml has the text of each schema, so it can have many megabytes."""
SCENARIO: Final = FileKind("a scenario", 1 << 20)
LESSON: Final = FileKind("a lesson", 64 << 10)
REASSIGNMENT: Final = FileKind("a reassignment file", 32 << 20)
OFFSETS: Final = FileKind("a file of offsets", 16 << 20)
PROPERTIES: Final = FileKind("a properties file", 1 << 20)
CREDENTIALS: Final = FileKind("a file with certificates, keys, a token or a password", 16 << 20)
SCHEMA: Final = FileKind("a schema", 1 << 20, UsageError)
"""Each schema is stored in one record, which brokers limit to about this size."""

NESTING_MAX: Final = 100
"""The most levels of TOML or JSON. In TOML, each array and each part of a key is a level. tomllib
needs three of Python's 1,000 frames for a level, and quadratic time for the parts of a key."""

TOML_ITEMS_MAX: Final = 1_000_000
"""The most keys and values of a TOML file; each part of a dotted key counts. They cost far more
than the bytes of a string: tomllib needs about 1 KB of memory for each table."""

TOML_WORD_MAX: Final = 2_000
"""The most characters of a key or a number. Python converts no integer of more than 4,300 digits
from or to text (`sys.int_info.default_max_str_digits`)."""

_NO_LETTERS: Final = ("Zs", "Cf", "Pi", "Pf", "Ps", "Pe", "Po", "Pd", "Sm")
"""Unicode categories of spaces, invisible characters, punctuation and mathematical symbols."""


def read_file(path: Path, kind: FileKind) -> bytes:
    """Return the content of a file. Raises OSError, and UsageError if it is too large."""
    with path.open("rb") as stream:
        return read_stream(stream, str(path), kind)


def read_file_as_text(path: Path, kind: FileKind) -> str:
    """Return the text of a file. Raises OSError, and UsageError if it is too large or not text."""
    return decode_text(read_file(path, kind), str(path))


def read_stream(stream: IO[bytes], name: str, kind: FileKind) -> bytes:
    """Return the rest of an open file. Raises OSError, and UsageError if it is too large."""
    content = stream.read(kind.bytes_max + 1)
    check_size(len(content), name, kind)
    return content


def read_start(path: Path, bytes_max: int) -> bytes:
    """Return the first bytes of a file of any size. Raises OSError."""
    with path.open("rb") as stream:
        return stream.read(bytes_max)


def check_size(size: int, name: str, kind: FileKind) -> None:
    """Raise UsageError if the file `name` is too large with `size` bytes."""
    if size > kind.bytes_max:
        kib = kind.bytes_max >> 10
        limit = f"{kib} KiB" if kib % 1024 else f"{kib >> 10} MiB"
        why = f"{kind.noun} can have at most {limit}; check that this is the right file"
        raise kind.error(f"{name} is too large", why)


@functools.cache
def _read_toml_pipe(file: Path) -> str:
    """A command reads a TOML file several times, and a pipe would be empty the second time."""
    return read_file_as_text(file, TOML)


def read_toml_text(file: Path, hint: str = "") -> str:
    """Return the text of a TOML file. Raises UsageError if it is too large or cannot be read."""
    try:
        return _read_toml_pipe(file) if file.is_fifo() else read_file_as_text(file, TOML)
    except OSError as error:
        raise InvalidInput(f"cannot read {file}", error.strerror or str(error), hint) from None


def read_toml(file: Path, hint: str = "") -> dict[str, Any]:
    """Read and parse a TOML file. Raises UsageError, which names the line, if that fails."""
    text = read_toml_text(file, hint)
    try:
        return parse_toml(text, str(file))
    except ValueError as error:
        raise InvalidInput(f"{file} is not valid TOML", str(error), hint) from None


def parse_toml(text: str, name: str) -> dict[str, Any]:
    """Parse the text of the file `name`. Raises InvalidInput if it exceeds a limit, and ValueError
    if it is not TOML. Callers share the result, so they must not change it."""
    try:
        return _parse_toml_once(text)
    except InvalidInput as error:
        raise error.reworded(f"{name} {error.what}") from None
    except ValueError as error:
        line = text.split("\n")[getattr(error, "lineno", 1) - 1]
        if typographic_char := find_typographic_char(line.partition("#")[0]):
            raise ValueError(f"{error}: there is {typographic_char}") from None
        raise


def find_typographic_char(text: str) -> str:
    """Code point and name of the first typographic or invisible character, such as a curly quote or
    a no-break space; "" if there is none. Word processors put them in place of ASCII characters."""
    for letter in text:
        if not letter.isascii() and unicodedata.category(letter) in _NO_LETTERS:
            return f"U+{ord(letter):04X} {unicodedata.name(letter, 'unnamed').lower()}"
    return ""


@functools.lru_cache(maxsize=2)
def _parse_toml_once(text: str) -> dict[str, Any]:
    """A command reads the user's config file and the project's file several times each."""
    import tomllib  # noqa: PLC0415 - most commands read no such file

    from kcluster.basics.toml_outline import outline_toml  # noqa: PLC0415

    def in_line(position: int) -> str:
        return f"in line {text.count(chr(10), 0, position) + 1}"

    count = 0
    for item in outline_toml(text, NESTING_MAX + 1):
        if item.depth > NESTING_MAX:
            _raise_earlier_mistake(text[: text.rfind("\n", 0, item.position) + 1])
            why = f"a TOML file can have at most {NESTING_MAX} levels of keys and arrays"
            raise InvalidInput(f"is nested too deeply {in_line(item.position)}", why)
        if len(item.word) > TOML_WORD_MAX:
            why = f"a key, or a value without quotes, can have at most {TOML_WORD_MAX:,} characters"
            raise InvalidInput(f"has a key or value that is too long {in_line(item.position)}", why)
        count += len(item.parts) or 1
        if count > TOML_ITEMS_MAX:
            why = f"a TOML file can have at most {TOML_ITEMS_MAX:,} keys and values"
            raise InvalidInput("is too large", why)
    return tomllib.loads(text)


def _raise_earlier_mistake(lines: str) -> None:
    """Raise ValueError for a mistake in the first lines of TOML, which are within the limits.
    Brackets that many lines fail to close would otherwise be reported as nesting."""
    import tomllib  # noqa: PLC0415

    try:
        tomllib.loads(lines)
    except tomllib.TOMLDecodeError as error:
        if "at end of document" not in str(error):  # The rest of the text may close what is open.
            raise


def check_json_nesting(content: bytes, name: str) -> None:
    """Raise InvalidInput if JSON in UTF-8 is nested too deeply. The JSON need not be valid."""
    unescaped = content.replace(b"\\\\", b"").replace(b'\\"', b"")
    marks = unescaped.translate(None, bytes(set(range(256)) - set(b'"[]{}')))
    # Two adjacent quotes do not change which brackets are inside strings.
    brackets = b"".join(marks.replace(b'""', b"").split(b'"')[::2])
    steps = memoryview(brackets.translate(bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff"))).cast("b")
    if NESTING_MAX + 1 in itertools.accumulate(steps):
        why = f"a JSON file can have at most {NESTING_MAX} levels of objects and arrays"
        raise InvalidInput(f"{name} is nested too deeply", why)
