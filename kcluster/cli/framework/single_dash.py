"""Finds long options that were typed with one dash.

Click reads `-key foo` as the option `-k` with the value `ey`, and the argument `foo`. Such a line
is often valid, so `main` has to refuse it before Click reads it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kcluster.cli.framework.line_parts import (
    HELP_FLAGS,
    Part,
    options_by_flag,
    split_line,
    words_of,
)


def find_long_option(root: Any, line: Sequence[str]) -> str | None:
    """Return the first long option of a line that has one dash, such as `-key`. Return None if the
    line has none, or asks for help.

    The search ends at an unknown option, because the next word may be its value. Click refuses that
    line, and if `spellings` rewrites it, the new line is searched again."""
    parts = split_line(root, line)
    if any(part.words[0] in HELP_FLAGS for part in parts):
        return None
    name, command = _named_command(root, parts)
    for part in parts:
        if _lacks_a_dash(part, name, command):
            return _option_in(part)
        if part.is_unknown:
            break
    return None


def with_two_dashes(root: Any, line: Sequence[str]) -> list[str]:
    """Return the line with a second dash before each long option that lacks it."""
    words = list(line)
    while True:
        parts = split_line(root, words)
        name, command = _named_command(root, parts)
        wrong = (at for at, part in enumerate(parts) if _lacks_a_dash(part, name, command))
        index = next(wrong, None)
        if index is None:
            return words
        # The corrected option may take the next word as its value, so the line is split again.
        position = len(words_of(parts[:index]))
        words[position] = f"-{words[position]}"


def _named_command(root: Any, parts: Sequence[Part]) -> tuple[list[str], Any]:
    """Return the name of the command or group with which a line begins, and that command."""
    name = []
    command = root
    for part in parts:
        word = part.words[-1]
        if word not in getattr(command, "commands", {}):
            break
        name.append(word)
        command = command.commands[word]
    return name, command


def _lacks_a_dash(part: Part, name: list[str], command: Any) -> bool:
    """Whether one more dash makes the part an option of the command with that name, or another
    tool's spelling of one, such as --from-beginning."""
    option = _option_in(part)
    if not (name and part.flags) or option.startswith("--") or len(option) == len("-k"):
        return False
    from kcluster.cli.framework.spellings import listed_option  # Most lines return before this.

    flag = f"-{option}"
    is_own = flag in (*options_by_flag(command), "--help", "--debug")
    return is_own or listed_option(name, flag, command) is not None


def _option_in(part: Part) -> str:
    option, _, _ = part.words[0].partition("=")
    return option
