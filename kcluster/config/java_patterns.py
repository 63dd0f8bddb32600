"""Translates Java's regular expressions into Python's.

Only what has the same meaning afterwards is translated, and the rest is refused. The result is for
strings without line terminators, because Java's `.` and `$` treat more characters as such than
Python's.

Source: the documentation of `java.util.regex.Pattern`.
"""

from __future__ import annotations

import contextlib
import re
from typing import Final

_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)

_CHARACTER: Final = r"\\(?:[^a-zA-Z0-9]|[tnrfa]|x[0-9a-fA-F]{2}|u(?![dD][89a-fA-F])[0-9a-fA-F]{4})"
"""An escape of one character."""

_SAME: Final = re.compile(
    rf"{_CHARACTER}|\\[dDsSwWAb]|\\[1-9](?![0-9])"
    r"|\((?!\?)|\(\?(?:[:=!]|<[=!]|[is]*(?:-[is]+)?:|[is]+\))"
    r"|\{[0-9]+(?:,[0-9]*)?\}|\)(?![*+?]\+|\{[0-9,]*\}\+)|[^\\()\[{]",
    re.DOTALL,
)
"""Matches the constructs that Java and Python write alike. Possessive quantifiers after a group are
left out, because they have not been compared with those of Java."""

_NAMED: Final = re.compile(r"(\(\?|\\k)<([a-zA-Z][a-zA-Z0-9]*)>")
_CAPTURING: Final = re.compile(r"\(|\(\?P.*|\\[1-9]")
"""The start of a capturing group, or a reference to one, after the translation."""
_LOOKAROUNDS: Final = ("(?=", "(?!", "(?<=", "(?<!")
_CLASS: Final = re.compile(r"\[(\^?+)(\]?+(?:\\.|[^\\\]])*)\]", re.DOTALL)
_ONE: Final = rf"{_CHARACTER}|(?!&&)[^\\\[]"
_MEMBER: Final = re.compile(rf"(\\[dDsSwW])|\\p\{{(\w+)\}}|({_ONE})(?:-({_ONE})|(?!-.))", re.DOTALL)
"""A member of a character class: a predefined class, a named one, a character or a range."""
_PROPERTY: Final = re.compile(r"\\p\{\w+\}")
_CONSTRUCT: Final = re.compile(r"\\[pP]\{\w*\}|\\.|\(\?\w*.?|\)[^+]*\+\+?|&&|.", re.DOTALL)

_POSIX: Final = {
    "Lower": "a-z", "Upper": "A-Z", "Alpha": "a-zA-Z", "Digit": "0-9", "Alnum": "a-zA-Z0-9",
    "XDigit": "0-9a-fA-F", "Space": r"\s", "Blank": r" \t", "Punct": r"!-/:-@\[-`{-~",
    "Graph": "!-~", "Print": " -~", "ASCII": r"\x00-\x7f",
}  # fmt: skip


def compile_java(pattern: str) -> re.Pattern[str]:
    """Compile a Java regular expression. Raises ValueError if it is invalid or cannot be
    translated."""
    text = _QUOTED.sub(_escape_quoted, pattern)
    text = re.sub(r"^\^(\(\?[is]+\))", r"\1^", text)  # Python takes flags only at the start
    parts: list[str] = []
    open_groups: list[int] = []
    position = 0
    while position < len(text):
        part, position = _translate_next(text, position)
        parts.append(part)
        if _CAPTURING.fullmatch(part) and any(parts[at] in _LOOKAROUNDS for at in open_groups):
            # Java keeps what such a group has captured in an attempt that failed.
            raise ValueError("kcluster does not support capturing groups in a lookaround")
        if part.startswith("(") and not part.endswith(")"):
            open_groups.append(len(parts) - 1)
        elif part == ")" and open_groups:
            group = "".join(parts[open_groups.pop() :])
            if text.startswith(("*", "+", "{"), position):
                _check_repeated_group(group)
    try:
        return re.compile("".join(parts), re.ASCII)
    except (re.error, OverflowError, RecursionError) as error:
        raise ValueError(getattr(error, "msg", str(error))) from None


def _check_repeated_group(group: str) -> None:
    """Raise ValueError if a repeated group can match the empty string, because Java and Python end
    such a repetition at different places."""
    with contextlib.suppress(re.error, OverflowError):  # the whole pattern is compiled later
        if re.fullmatch(group, ""):
            raise ValueError("kcluster does not support repeating a group that can be empty")


def _escape_quoted(match: re.Match[str]) -> str:
    if match[1] is None:
        return match[0]
    return "".join(rf"\x{ord(char):02x}" if char.isascii() else char for char in match[1])


def _translate_next(text: str, position: int) -> tuple[str, int]:
    """Translate the construct that begins at `position`. Return it with the position after it."""
    if match := _SAME.match(text, position):
        return match[0], match.end()
    if match := _NAMED.match(text, position):
        return f"(?P<{match[2]}>" if match[1] == "(?" else f"(?P={match[2]})", match.end()
    if match := _CLASS.match(text, position):
        return f"[{match[1]}{_translate_char_class(match[2])}]", match.end()
    if match := _PROPERTY.match(text, position):
        return f"[{_translate_char_class(match[0])}]", match.end()
    if text.startswith((r"\z", r"\Z"), position):
        return r"\Z", position + 2
    raise _unsupported_error(text, position)


def _translate_char_class(text: str) -> str:
    """Translate the contents of a character class, which are given without the brackets."""
    members = []
    position = 0
    while position < len(text):
        match = _MEMBER.match(text, position)
        if match is None or (match[2] and match[2] not in _POSIX):
            raise _unsupported_error(text, position)
        predefined, name, *ends = match.groups()
        characters = (end if len(end) > 1 else re.escape(end) for end in ends if end)
        members.append(predefined or _POSIX.get(name) or "-".join(characters))
        position = match.end()
    return "".join(members)


def _unsupported_error(text: str, position: int) -> ValueError:
    match = _CONSTRUCT.match(text, position)
    assert match is not None, "the position is at the end"
    return ValueError(f"kcluster does not support {match[0]} at this place of a pattern")
