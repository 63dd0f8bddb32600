"""Gives a report the command that repeats its run.

The command has the words that were typed, and no value from a config file or a variable. On the
command line, such a value can mean more: only a typed -c lets `chaos run` break a lasting cluster.

The command has no password of our own options, which take them only from files and in addresses.
Any argument of the user's program may be a secret, and no pattern finds them all. So the documents
that people attach to a pull request hide these arguments, unless they are of a harmless kind.
"""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Final

import typer

from kcluster.basics.command_hints import without_password
from kcluster.cli.framework import line_parts
from kcluster.cli.framework.parameters import typed_words

HIDDEN: Final = "..."
"""This text stands in place of an argument that may be a secret."""

_OPTION_NAME: Final = re.compile(r"--|-[A-Za-z]|--[a-z]+(-[a-z]+)*")
_SUBCOMMAND: Final = re.compile(r"[a-z]{1,12}")


def typed_command(
    context: typer.Context, seed: int | None = None, *, is_shareable: bool = False
) -> str:
    """Return the command line of `context` as it was typed, quoted for a shell. A command that was
    called by an alias has its own name. `seed` is added as --seed, unless that option was typed.
    A shareable command lacks the arguments of its program that may be secrets."""
    parts = line_parts.split_line(context.command, typed_words(context))
    if seed is not None and "--seed" not in line_parts.flags_of(parts):
        place = len(parts) - any(part.is_tail for part in parts)
        parts.insert(place, line_parts.Part(["--seed", str(seed)], flags=("--seed",)))
    words: list[str] = []
    argument_places: list[int] = []
    for part in parts:
        if not part.flags:
            first = len(words) + (part.words[0] == "--")
            argument_places += range(first, len(words) + len(part.words))
        words += _without_credentials(part)
    # The program is the last argument of a command, also if no `--` comes before it.
    program = _without_secrets(context.params.get("program") or []) if is_shareable else []
    for place, word in zip(reversed(argument_places), reversed(program), strict=False):
        words[place] = word
    return shlex.join(["kcluster", *context.command_path.split()[1:], *words])


def _without_credentials(part: line_parts.Part) -> list[str]:
    """Return the words of one of our own options or arguments, without the password of an
    address."""
    if part.value and "@" in part.value and part.flags[-1] in ("-b", "--bootstrap"):
        return [word.replace(part.value, HIDDEN) for word in part.words]
    return list(map(without_password, part.words))


def _without_secrets(program: list[str]) -> list[str]:
    """Return the words of a program, of which only these are not hidden: its name, a subcommand as
    in `npm test`, a module as in `python -m app`, the names of options, and existing paths."""
    has_subcommand = len(program) > 1 and _SUBCOMMAND.fullmatch(program[1])
    name_length = 2 if has_subcommand else 1
    if program[1:2] == ["-m"] and Path(program[0]).name.startswith("python"):
        name_length = 3
    return [*program[:name_length], *map(_hide_value, program[name_length:])]


def _hide_value(word: str) -> str:
    if _OPTION_NAME.fullmatch(word) or os.path.lexists(word):
        return word
    name, _, value = word.partition("=")
    if _OPTION_NAME.fullmatch(name):
        return word if os.path.lexists(value) else f"{name}={HIDDEN}"
    return HIDDEN
