"""Splits a command line into options and arguments as Click does, but also if it is not valid.

A word alone does not show what it is: in `produce orders -k --debug -- -h`, `--debug` is a key and
`-h` is a value. Code that looks for an option, or rewrites a line, therefore works with the parts.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

HELP_FLAGS: Final = frozenset({"-h", "--help"})


class Part(NamedTuple):
    """An option with its value, an argument, the name of a command, or the tail of a line."""

    words: list[str]
    flags: tuple[str, ...] = ()
    """The names of the options in this part. A word such as `-en` has several."""
    value: str | None = None
    """The value of the last of these options."""
    is_unknown: bool = False
    """Whether the command lacks this option. The next part may then be meant as its value."""
    is_tail: bool = False
    """Whether this is `--` with all that follows it, or the program of `run` or `test-app`."""


def options_by_flag(command: Any) -> dict[str, Any]:
    options = [param for param in command.params if param.param_type_name == "option"]
    return {flag: param for param in options for flag in (*param.opts, *param.secondary_opts)}


def split_line(command: Any, words: Sequence[str]) -> list[Part]:
    """Split the words after the name of a command or a group. For a whole line, pass the root."""
    parts = []
    remaining = list(words)
    while remaining:
        subcommands = getattr(command, "commands", {})
        if remaining[0] == "--" and subcommands.keys() & remaining[1:2]:
            part = Part(remaining[:2])  # This `--` ends only the options of the group.
        else:
            part = first_part(command, remaining)
        command = subcommands.get(part.words[-1], command)
        parts.append(part)
        del remaining[: len(part.words)]
    return parts


def first_part(command: Any, words: list[str]) -> Part:
    """Return the part with which the words begin."""
    word = words[0]
    is_option = word.startswith("-") and word != "-"
    if word == "--" or (not is_option and _runs_program(command)):
        return Part(list(words), is_tail=True)
    if not is_option:
        return Part([word])
    options = options_by_flag(command)
    flags, value = _split_option(word, options)
    if not all(flag in options or flag in HELP_FLAGS for flag in flags):
        return Part([word], (word.partition("=")[0],), is_unknown=True)
    if value is None and _takes_value(flags[-1], options) and words[1:]:
        return Part(words[:2], flags, words[1])
    return Part([word], flags, value)


def _split_option(word: str, options: dict[str, Any]) -> tuple[tuple[str, ...], str | None]:
    """Return the options in a word such as `--count=3` or `-en3`, and the value in it, if any."""
    if word.startswith("--"):
        flag, equals, value = word.partition("=")
        return (flag,), value if equals else None
    flags = tuple(f"-{letter}" for letter in word[1:])
    for count, flag in enumerate(flags, start=1):
        if _takes_value(flag, options):
            return flags[:count], word[count + 1 :] or None
    return flags, None


def _takes_value(flag: str, options: dict[str, Any]) -> bool:
    return flag in options and not options[flag].is_flag


def _runs_program(command: Any) -> bool:
    return not command.context_settings.get("allow_interspersed_args", True)


def words_of(parts: Sequence[Part]) -> list[str]:
    return [word for part in parts for word in part.words]


def flags_of(parts: Sequence[Part]) -> set[str]:
    return {flag for part in parts for flag in part.flags}


def without_program(root: Any, words: list[str]) -> list[str]:
    """Return a line without the program of `run` or `test-app`, which may have passwords."""
    if not words or not _runs_program(root.commands.get(words[0], root)):
        return words
    return words_of([part for part in split_line(root, words) if not part.is_tail])


def searchable_words(parts: Sequence[Part]) -> list[str]:
    """Return the words for code that searches for an option with its value, but does not know the
    command. Only an option begins with a dash there."""
    words = []
    for part in parts:
        if part.value is None:
            words += [] if part.is_tail else part.words
        elif part.value.startswith("-"):
            words.append(f"{part.flags[-1]}={part.value}")
        else:
            words += [part.flags[-1], part.value]
    return words
