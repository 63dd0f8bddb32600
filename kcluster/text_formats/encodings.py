"""Converts text in the encodings that editors and spreadsheets write to UTF-8.

    chunks of input --LineReader--> lines in UTF-8, without line ends     `produce`
    a whole file --decode_file--> str                                         kcluster.toml

The encoding is recognized by its byte-order mark or, in JSON, by the positions of the zero bytes in
the first 4 bytes (RFC 4627, section 3). Other encodings are not guessed: text in a legacy code page
is an error, which names the line, the byte and the option for the right encoding.

If no encoding is named, lines that are not UTF-8 and contain control characters count as binary
data, and are not changed.
"""

from __future__ import annotations

import codecs
import functools
import re
import unicodedata
from pathlib import Path
from typing import Any, Final

from kcluster.basics import user_files
from kcluster.errors import InvalidInput, UsageError

AUTO: Final = "auto"
BINARY: Final = "binary"
"""The bytes between newlines are not changed."""

LINE_BYTES_MAX: Final = 100 << 20
"""Longest line. By default, brokers refuse larger requests (`socket.request.max.bytes`)."""

MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
    (codecs.BOM_UTF8, "utf-8"),
)
"""Byte-order marks. UTF-32 comes first, because its mark begins with the mark of UTF-16."""

COMPRESSED_FORMATS: Final = {
    "gzip": (rb"\x1f\x8b\x08", "gzip -dc"),  # RFC 1952
    "zstd": (rb"\x28\xb5\x2f\xfd", "zstd -dc"),  # RFC 8878
    "xz": (rb"\xfd7zXZ\x00", "xz -dc"),
    "lzma": (rb"\x5d\x00\x00.\x00\xff{8}", "xz -dc"),
    "zlib": (rb"\x78(\x9c|\xda(?![\x80-\xbf]))", "pigz -dc"),  # RFC 1950; no text in UTF-8
    "tar": (rb".{257}ustar[\x00 ]", "tar -xOf"),
    "bzip2": (rb"BZh[1-9]1AY&SY", "bzip2 -dc"),
    "lz4": (rb"\x04\x22\x4d\x18", "lz4 -dc"),
    "zip": (rb"PK\x03\x04", "unzip -p"),
}
"""The first bytes of each format, and the command that prints the content of such a file."""

END_OF_FILE: Final = b"\x1a"
"""Ctrl-Z, which DOS programs write at the end of a text file."""

_CONTROL: Final = re.compile(rb"[\x00-\x08\x0b\x0e-\x1a\x1c-\x1f\x7f]")
"""Control characters that text does not contain. Tab, form feed and escape are allowed."""
_NO_CONTROLS: Final = _CONTROL.sub(b"", bytes(range(256)))


def normalize_encoding(name: str) -> str:
    """Return Python's canonical name of an encoding; "auto" and "binary" are accepted too. Raises
    UsageError for an unknown name."""
    normalized_name = name.strip().lower()
    if normalized_name in (AUTO, BINARY):
        return normalized_name
    try:
        codec = codecs.lookup(normalized_name)
        "".encode(codec.name)  # LookupError for codecs that are not for text, such as base64
    except (LookupError, ValueError):
        raise InvalidInput(
            f"there is no encoding {name!r}",
            "choose from auto, binary (unchanged bytes), utf-8, utf-16, windows-1252, latin-1,"
            " shift_jis and the other text encodings of Python",
            "--encoding windows-1252",
        ) from None
    return codec.name


def detect_encoding(content: bytes, *, is_json: bool = False) -> tuple[str, int] | None:
    """Return (encoding, length of its byte-order mark), detected from the first bytes. Return None
    if there is no mark and, with `is_json`, no pattern of zero bytes."""
    for mark, name in MARKS:
        if content.startswith(mark):
            return name, len(mark)
    zeros = tuple(byte == 0 for byte in content[:4])
    if is_json and zeros in _JSON_ZEROS:
        return _JSON_ZEROS[zeros], 0
    return None


_JSON_ZEROS: Final = {
    (True, True, True, False): "utf-32-be",
    (False, True, True, True): "utf-32-le",
    (True, False, True, False): "utf-16-be",
    (False, True, False, True): "utf-16-le",
}


def is_binary(content: bytes) -> bool:
    """Whether the content is not UTF-8, or has control characters that text does not contain."""
    try:
        content.decode()
    except UnicodeDecodeError:
        return True
    # All input of `produce` comes here, and `_CONTROL.search` would take five times as long.
    return bool(content.translate(None, _NO_CONTROLS))


def compression_error(content: bytes, command: str = "") -> UsageError | None:
    """Return an error if the content begins like a compressed file or an archive. `command` can
    read it from a pipe."""
    for name, (start, unpack) in COMPRESSED_FORMATS.items():
        if re.match(start, content, re.DOTALL):
            hint = f"{unpack} FILE | {command}" if command else f"{unpack} FILE > records.jsonl"
            why = "it has to be decompressed before its lines can be read"
            return InvalidInput(f"the input is compressed with {name}", why, hint)
    return None


def decode_file(content: bytes, file_name: str, hint: str = "") -> str:
    """Decode the content of a whole file, with \\n as line ends. Raises UsageError, which names the
    line, if it cannot be decoded. `file_name`: the file's name for the error."""
    name, length = detect_encoding(content, is_json=True) or ("utf-8", 0)
    try:
        text = content[length:].decode(name)
    except UnicodeDecodeError as error:
        line = content[length : length + error.start].decode(name, "replace").count("\n") + 1
        advice = "the file may be in Windows-1252 or another legacy code page: save it as UTF-8"
        why = f"{_describe_decode_error(error)}; {advice}"
        raise InvalidInput(f"{file_name}: line {line} is not {name.upper()}", why, hint) from None
    text = text.removesuffix("\x1a")
    return text.replace("\r\n", "\n").replace("\r", "\n")


_read_pipe_once: Final = functools.cache(user_files.read_file)
"""A command reads a TOML file several times, and a pipe would be empty from the second time on."""


def read_toml_text(file: Path, hint: str = "") -> str:
    """Return the text of a TOML file. Raises UsageError if it is too large or cannot be read."""
    try:
        read = _read_pipe_once if file.is_fifo() else user_files.read_file
        return decode_file(read(file, user_files.TOML), str(file), hint)
    except OSError as error:
        raise InvalidInput(f"cannot read {file}", error.strerror or str(error), hint) from None


def read_toml(file: Path, hint: str = "") -> dict[str, Any]:
    """Read and parse a TOML file. Raises UsageError, which names the line, if that fails."""
    text = read_toml_text(file, hint)
    try:
        return parse_toml_text(text, str(file))
    except ValueError as error:
        raise InvalidInput(f"{file} is not valid TOML", str(error), hint) from None


def parse_toml_text(text: str, file_name: str) -> dict[str, Any]:
    """Parse TOML that a person has written, with the errors of `user_files.parse_toml`. The
    ValueError also names a typographic character in the line of the mistake."""
    try:
        return user_files.parse_toml(text, file_name)
    except ValueError as error:
        # Before Python 3.14, tomllib has the number of the line only in its message.
        match = re.search(r"at line (\d+)", str(error))
        line = text.split("\n")[int(match[1]) - 1] if match else ""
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


_NO_LETTERS: Final = ("Zs", "Cf", "Pi", "Pf", "Ps", "Pe", "Po", "Pd", "Sm")
"""Unicode categories of spaces, invisible characters, punctuation and mathematical symbols."""


def _describe_decode_error(error: UnicodeDecodeError) -> str:
    # Python's codecs tell incomplete input from invalid bytes only by this text.
    if error.reason.startswith(("truncated", "unexpected end")):
        return "it ends in the middle of a character"
    return f"byte 0x{error.object[error.start]:02x} is not valid there"


class LineReader:
    """Splits input into lines as it arrives. Lines end with LF or CRLF. They end with CR if the
    whole input has no LF, as in files of the classic Mac OS."""

    def __init__(self, encoding: str = AUTO, *, is_json: bool = False, source: str = "") -> None:
        """`source` is the command that reads the input; error hints name it."""
        self.problem: UsageError | None = None
        """Why the line after the last returned one cannot be read. No more lines follow it."""
        self._count = 0
        """Number of returned lines."""
        self._requested_encoding = encoding
        self._is_json = is_json
        self._source = source
        self._is_data = encoding == BINARY
        """The input is binary data, so its bytes are neither checked nor converted."""
        self._has_begun = encoding == BINARY
        self._head = b""
        """The first bytes of the input, while they may be an incomplete byte-order mark."""
        self._decoder: codecs.IncrementalDecoder | None = None
        self._name = "utf-8"
        self._rest: list[bytes] = []
        """Pieces of a line whose end has not arrived yet."""
        self._rest_bytes = 0
        self._is_plain = True
        """Whether all pieces in `_rest` are ASCII without a zero byte."""
        self._ends_with_cr = False

    def feed(self, chunk: bytes, *, is_last: bool = False) -> list[bytes]:
        """Add the next chunk of input, and return the lines that it completes. With `is_last`, also
        return a final line without a line end. Sets `problem` when a line cannot be decoded, or is
        longer than LINE_BYTES_MAX."""
        if not self._has_begun:
            chunk = self._head + chunk
            if not is_last and _may_be_partial_bom(chunk, is_json=self._is_json):
                self._head = chunk
                return []
            self.problem = compression_error(chunk, self._source)
            if self.problem is not None:
                return []
            chunk = self._choose_decoder(chunk)
        if self._decoder is not None:
            chunk = self._convert_to_utf8(chunk, is_last=is_last)
        is_plain = self._is_plain and chunk.isascii() and b"\0" not in chunk
        lines = self._split_lines(chunk, is_last=is_last and self.problem is None)
        self._is_plain = is_plain or not self._rest
        if self._decoder is None and not is_plain and not self._is_data:
            lines = self._take_valid_lines(lines)
        self._count += len(lines)
        return lines

    # --- encodings

    def _choose_decoder(self, content: bytes) -> bytes:
        self._has_begun = True
        self._head = b""
        detected = detect_encoding(content, is_json=self._is_json)
        self._name, length = detected or (
            "utf-8" if self._requested_encoding == AUTO else self._requested_encoding,
            0,
        )
        if self._name != "utf-8" or self._requested_encoding != AUTO:
            self._decoder = codecs.getincrementaldecoder(self._name)("strict")
        return content[length:]

    def _convert_to_utf8(self, chunk: bytes, *, is_last: bool) -> bytes:
        assert self._decoder is not None
        try:
            return self._decoder.decode(chunk, is_last).encode()
        except UnicodeDecodeError as error:
            good = codecs.getincrementaldecoder(self._name)("ignore")
            text = good.decode(error.object[: error.start]).encode()
            why = _describe_decode_error(error)
            number = self._count + text.count(b"\n") + 1
        except UnicodeEncodeError:
            # Some codecs accept half of a surrogate pair, which UTF-8 cannot represent.
            text = b""
            why = "it contains half of a surrogate pair"
            number = self._count + 1
        what = f"line {number} is not {self._name.upper()}"
        self.problem = InvalidInput(what, why, self._encoding_hint(BINARY))
        # The line with the error is not returned, not even its beginning.
        return text[: text.rfind(b"\n") + 1]

    def _take_valid_lines(self, lines: list[bytes]) -> list[bytes]:
        """The lines before the first one that is text in another encoding."""
        for index, line in enumerate(lines):
            if line.isascii() and b"\0" not in line:
                continue
            self.problem = self._encoding_error(line, self._count + index + 1)
            if self.problem is not None:
                return lines[:index]
            if self._is_data:
                break
        return lines

    def _encoding_error(self, line: bytes, number: int) -> UsageError | None:
        if wide := _guess_utf16_encoding(line):
            what = f"line {number} looks like UTF-16, but the input has no byte-order mark"
            return InvalidInput(what, "every second byte is zero", self._encoding_hint(wide))
        try:
            line.decode()
        except UnicodeDecodeError as error:
            if not self._is_json and _CONTROL.search(line):
                self._is_data = True
                return None
            excerpt = line[max(0, error.start - 12) : error.start + 12].decode("cp1252", "replace")
            why = f"{_describe_decode_error(error)}; in Windows-1252 it would read {excerpt!r}"
            hint = self._encoding_hint("windows-1252")
            return InvalidInput(f"line {number} is not UTF-8", why, hint)
        return None

    def _encoding_hint(self, encoding: str) -> str:
        mentions_binary = encoding != BINARY and not self._is_json
        comment = "   # binary: unchanged bytes" if mentions_binary else ""
        return f"{self._source} --encoding {encoding} < FILE{comment}".strip()

    # --- lines

    def _split_lines(self, chunk: bytes, *, is_last: bool) -> list[bytes]:
        if self._ends_with_cr:
            chunk = chunk.replace(b"\r", b"\n")
        lines = chunk.split(b"\n")
        if len(lines) > 1 and self._rest:
            lines[0] = b"".join([*self._rest, lines[0]])
            self._rest = []
            self._rest_bytes = 0
        rest = lines.pop()
        if rest:
            self._rest.append(rest)
            self._rest_bytes += len(rest)
        if is_last and self._rest:
            lines += self._split_final_bytes(b"".join(self._rest))
            self._rest = []
            self._rest_bytes = 0
        elif self._rest_bytes > LINE_BYTES_MAX:
            lines += self._handle_overlong_line(lines)
        if self._requested_encoding == BINARY:
            return lines
        return [line.removesuffix(b"\r") for line in lines]

    def _split_final_bytes(self, rest: bytes) -> list[bytes]:
        if self._is_data:
            return [rest]
        rest = rest.removesuffix(END_OF_FILE)
        if not self._count and b"\r" in rest[:-1] and not _CONTROL.search(rest):
            return rest.removesuffix(b"\r").split(b"\r")
        return [rest] if rest else []

    def _handle_overlong_line(self, before: list[bytes]) -> list[bytes]:
        """Handle a line longer than LINE_BYTES_MAX: set `problem`, unless the input turns out to
        have CR as line ends."""
        rest = b"".join(self._rest)
        self._rest = []
        self._rest_bytes = 0
        if not self._is_data and not self._count and not before and b"\r" in rest:
            self._ends_with_cr = True
            return self._split_lines(rest, is_last=False)
        self.problem = InvalidInput(
            f"line {self._count + len(before) + 1} is longer than {LINE_BYTES_MAX >> 20} MiB",
            "a record cannot be that large; the input may have no newlines",
        )
        return []


def _may_be_partial_bom(content: bytes, *, is_json: bool) -> bool:
    """Whether more bytes are needed to know if the input begins with a byte-order mark."""
    if len(content) >= 4:
        return False
    if is_json and b"\0" in content:
        return True
    return any(mark.startswith(content) and mark != content for mark, _ in MARKS)


def _guess_utf16_encoding(line: bytes) -> str | None:
    """The name of the UTF-16 encoding if every second byte of the line is zero; None otherwise."""
    if b"\0" not in line or len(line) < 4:
        return None
    even = line[::2]
    odd_bytes = line[1::2]
    if not odd_bytes.strip(b"\0") and not _CONTROL.search(even):
        return "utf-16-le"
    if not even.strip(b"\0") and not _CONTROL.search(odd_bytes):
        return "utf-16-be"
    return None
