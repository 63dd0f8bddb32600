"""Parses command lines without running them."""

from __future__ import annotations

import inspect
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kcluster.cli.framework import command_loader, parameters
from kcluster.cli.framework.traits import traits_of
from tests.support.pages import blocks


def commands(command: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """The names of all commands, such as ("up",) and ("topic", "create")."""
    if not hasattr(command, "commands"):
        yield path
        return
    for name, below in command.commands.items():
        yield from commands(below, (*path, name))


ROOT: Any = command_loader.load_commands()

ALL = sorted(commands(ROOT))

TRAITS = {name: traits_of(command) for name, command in parameters.commands_in(ROOT)}


def parse(words: list[str]) -> None:
    """Raise an error for an unknown option, an invalid value or a missing argument."""
    command = ROOT
    rest = words
    while hasattr(command, "commands"):
        assert rest and rest[0] in command.commands, words
        command = command.commands[rest[0]]
        rest = rest[1:]
    command.make_context(command.name, list(rest))


def command_lines_of(page: Path) -> list[list[str]]:
    """The words after `kcluster` in each line of the page's shell code, also with `no-run`."""
    text = "\n".join(block.text for block in blocks(page) if block.language == "sh")
    pattern = re.compile(r"^(?:.*(?:\| |\$\())?kcluster ([^<>|]*?)(?:\)\".*|[<>|].*)?$")
    matches = map(pattern.search, text.replace("\\\n", " ").splitlines())
    return [shlex.split(match[1], comments=True) for match in matches if match]


def examples(path: tuple[str, ...]) -> list[list[str]]:
    """The example command lines in a command's help, without the word `kcluster`."""
    command = ROOT
    for name in path:
        command = command.commands[name]
    command_lines = []
    for line in (command.help or "").splitlines():
        match = re.search(r"(?:^|\$\()kcluster ([^<>|]*?)(?:\)\"|[<>|]|$)", line.strip())
        if match:
            command_lines.append(shlex.split(match[1], comments=True))
    return command_lines


def examples_of(command: Any) -> Iterator[str]:
    """Yield the examples of a command and of those below it, without their comments. These are the
    lines that begin with `kcluster`, and all lines of a literal paragraph that are not indented."""
    for text in (command.help, command.epilog):
        for paragraph in inspect.cleandoc(text or "").split("\n\n"):
            for line in paragraph.splitlines():
                if line.startswith("kcluster ") or ("\b" in paragraph and re.match(r"\w", line)):
                    yield re.sub(r"\s+# .*", "", line)
    for below in getattr(command, "commands", {}).values():
        yield from examples_of(below)


def without_examples(errors: str) -> list[str]:
    """The lines of printed errors, except for the examples in them."""
    return re.sub(r"examples:\n(  .*\n)+", "", errors).splitlines()
