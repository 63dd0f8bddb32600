"""Turns the bytes of users' files into text. No other module chooses an encoding for them.

    decode_text   a whole file
    TextDecoder   input that arrives in chunks

`json.detect_encoding` recognizes UTF-8, UTF-16 and UTF-32 by a byte-order mark, or else by the zero
bytes of a first character in ASCII. Any other encoding has to be named. Text with a zero character
is refused, because that is how UTF-16 and most binary data look in an encoding of single bytes.
"""

from __future__ import annotations

import codecs
import io
import json
from typing import Final

from kcluster.errors import InvalidInput

SAVE_AS_UTF8: Final = "save it as text in UTF-8"

_WITH_MARK: Final = ("utf-8-sig", "utf-16", "utf-32")
"""The results of `json.detect_encoding` for a byte-order mark. These codecs remove the mark."""

_DETECTED_BYTES: Final = 4
"""`json.detect_encoding` looks at this many bytes."""

_INVALID: Final = "\udfff"
"""Stands for bytes that cannot be decoded, so that the text before them is not lost. It is half of
a surrogate pair, which no valid text contains."""

_REPLACE_WITH_INVALID: Final = "kcluster.invalid"


def _replace_with_invalid(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    return _INVALID, error.end


codecs.register_error(_REPLACE_WITH_INVALID, _replace_with_invalid)


def decode_text(
    content: bytes, file_name: str, *, encoding: str = "", is_strict: bool = True
) -> str:
    """Return the text of a whole file, with LF in place of CRLF and CR. Raises InvalidInput, which
    names the line, if it is not text. Without `is_strict`, invalid bytes become U+FFFD instead.

    `encoding` is used for a file without a byte-order mark."""
    encoding = _choose_encoding(content, encoding)
    errors = _REPLACE_WITH_INVALID if is_strict else "replace"
    text = io.TextIOWrapper(io.BytesIO(content), encoding, errors).read()
    if is_strict and (end := _valid_length(text)) < len(text):
        raise not_text_error(file_name, text.count("\n", 0, end) + 1, encoding, SAVE_AS_UTF8)
    return text


class TextDecoder:
    """Decodes input chunk by chunk, as `decode_text` does, but leaves its line ends unchanged."""

    def __init__(self, encoding: str = "", *, allows_zero: bool = False) -> None:
        """`encoding` is used for input without a byte-order mark."""
        self.has_failed = False
        """Whether the input is not text from the end of the returned text on."""
        self.encoding = encoding
        self._allows_zero = allows_zero
        self._start = b""
        self._decoder: codecs.IncrementalDecoder | None = None

    def decode(self, chunk: bytes, *, is_last: bool) -> str:
        """Return the text that this chunk completes, up to the first invalid character."""
        if self._decoder is None:
            self._start += chunk
            # A short first line must not wait for more input. No byte-order mark has a newline.
            may_be_wide = not self.encoding and b"\0" in self._start
            is_short_line = b"\n" in chunk and not may_be_wide
            if len(self._start) < _DETECTED_BYTES and not (is_short_line or is_last):
                return ""
            chunk = self._start
            self._start = b""
            self.encoding = _choose_encoding(chunk, self.encoding)
            self._decoder = codecs.getincrementaldecoder(self.encoding)(_REPLACE_WITH_INVALID)
        try:
            text = self._decoder.decode(chunk, is_last)
        except UnicodeError:  # The codec "utf-16" raises this for input without a mark.
            text = _INVALID
        end = _valid_length(text, allows_zero=self._allows_zero)
        self.has_failed = end < len(text)
        return text[:end]


def not_text_error(file_name: str, line: int, encoding: str, advice: str) -> InvalidInput:
    """Return the error for a line that cannot be decoded. It shows nothing of the line, which may
    contain a password."""
    what = f"{file_name}: line {line} is not {encoding.removesuffix('-sig').upper()} text"
    cause = "it has a zero or an invalid byte, as binary or compressed data and other encodings do"
    return InvalidInput(what, f"{cause}; {advice}")


def _choose_encoding(start: bytes, named: str) -> str:
    detected = json.detect_encoding(start)
    return named if named and detected not in _WITH_MARK else detected


def _valid_length(text: str, *, allows_zero: bool = False) -> int:
    """Return the number of characters before the first that is invalid or zero."""
    end = len(text)
    try:
        text.encode()  # This finds a surrogate much faster than a regular expression.
    except UnicodeEncodeError as error:
        end = error.start
    zero = -1 if allows_zero else text.find("\0", 0, end)
    return end if zero < 0 else zero
