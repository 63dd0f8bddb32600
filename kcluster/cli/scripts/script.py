"""A script's table of options, and the parser of its command line.

Kafka's scripts parse with JOpt Simple, which Click and argparse cannot imitate: a long option has
one or two dashes, and takes the next word as its value even if that word begins with a dash.
"""

from __future__ import annotations

import re
import sys
import textwrap
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.basics.command_hints import with_runnable_commands
from kcluster.basics.release import describe_release
from kcluster.cli.framework import output
from kcluster.cli.reports.wait_reasons import print_client_warnings
from kcluster.errors import InvalidInput, KclusterError

KAFKA_RELEASE: Final = "4.4.0"
"""The release whose scripts these follow."""

EXIT_FAILED: Final = 1
"""Kafka's scripts have this exit code for all failures, also for a wrong option."""

HELP_WIDTH: Final = 79


@dataclass(frozen=True, slots=True)
class Option:
    usage: str
    """`--list`, `--topic NAME`, `--state [STATES]` if the value may be left out, or `--set PAIR...`
    if further values may follow."""
    help: str
    actions: tuple[str, ...] = ()
    """The actions with which it may be given; empty for all."""
    old_names: tuple[str, ...] = ()
    """Its names in earlier releases of Kafka."""
    is_repeatable: bool = False

    @property
    def name(self) -> str:
        return self.usage.partition(" ")[0]


@dataclass(frozen=True, slots=True)
class MissingOption:
    """An option of Kafka's script that is refused."""

    name: str
    why: str
    hint: str = ""
    """The kcluster command that does it, if there is one."""


HELP: Final = Option("--help", "Print this help.")
VERSION: Final = Option("--version", "Print the release of Kafka whose script this follows.")
ZOOKEEPER: Final = MissingOption(
    "--zookeeper",
    "as in Kafka since 3.0, the scripts connect to a broker",
    "--bootstrap-server localhost:9092,localhost:9093",
)


@dataclass(frozen=True, slots=True)
class Arguments:
    """The options of a command line, by their names in the table."""

    given: dict[str, list[str]]
    action: str = ""

    def has(self, name: str) -> bool:
        return name in self.given

    def value(self, name: str) -> str | None:
        return self.given[name][0] if name in self.given else None

    def values(self, name: str) -> list[str]:
        return self.given.get(name, [])

    def required(self, name: str) -> str:
        if name not in self.given:
            raise InvalidInput(f"{self.action or 'this script'} needs {name}")
        return self.given[name][0]

    def integer(self, name: str) -> int | None:
        return parse_integer(self.given[name][0], name) if name in self.given else None

    def pairs(self, name: str) -> dict[str, str]:
        """Return the values of a repeatable option, each of which is NAME=VALUE."""
        pairs = {}
        for text in self.values(name):
            key, equals, value = text.partition("=")
            if not equals:
                raise InvalidInput(f"a value of {name} lacks '='", "it has to be NAME=VALUE")
            pairs[key] = value
        return pairs

    def refuse_together(self, name: str, *others: str) -> None:
        for other in others:
            if self.has(name) and self.has(other):
                raise InvalidInput(f"{name} cannot be used with {other}")


def parse_integer(text: str, what: str) -> int:
    """Parse a number as Java's `Long.parseLong` does. `what` names it in the error."""
    if not re.fullmatch(r"[+-]?[0-9]{1,19}", text) or not -(1 << 63) <= int(text) < 1 << 63:
        raise InvalidInput(f"{what} has {text!r}, which is not a whole number")
    return int(text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Script:
    name: str
    summary: str
    options: Sequence[Option]
    run: Callable[[Arguments], int]
    """Does the work, and returns the exit code. It may raise any KclusterError."""
    actions: tuple[str, ...] = ()
    """The options of which a command line needs exactly one."""
    missing: Sequence[MissingOption] = ()
    notes: str = ""
    """The paragraphs of the help after the options."""

    def main(self, words: Sequence[str]) -> int:
        """Run a command line, and return its exit code."""
        try:
            if not words:
                raise InvalidInput(f"{self.name} needs options", "", f"{self.name} --help")
            given = self._read_options(words)
            if HELP.name in given:
                output.print_document(self.help_text())
                return 0
            if VERSION.name in given:
                output.print_line(f"{KAFKA_RELEASE} ({describe_release()})")
                return 0
            with print_client_warnings():
                return self.run(Arguments(given, self._choose_action(given)))
        except KclusterError as error:
            sys.stdout.flush()
            output.print_error(error)
            return EXIT_FAILED

    def _read_options(self, words: Sequence[str]) -> dict[str, list[str]]:
        given: dict[str, list[str]] = {}
        rest = list(words)
        while rest:
            word = rest.pop(0)
            if not re.match(r"--?[^-]", word):
                # Kafka's scripts go on too, and files that rely on this have to keep working.
                output.warning(f"{word!r} is ignored, because it is the value of no option")
                continue
            typed, equals, value = word.partition("=")
            option = self._find_option(typed)
            placeholder = option.usage.partition(" ")[2]
            if equals and not placeholder:
                raise InvalidInput(f"{option.name} takes no value")
            if placeholder.startswith("[") and not equals:
                value = rest.pop(0) if rest and not rest[0].startswith("-") else ""
            elif placeholder and not equals:
                if not rest:
                    raise InvalidInput(f"{option.name} needs a value", option.help)
                value = rest.pop(0)
            if placeholder and option.name in given and not option.is_repeatable:
                raise InvalidInput(f"{option.name} is given more than once")
            given.setdefault(option.name, []).append(value)
            while placeholder.endswith("...") and rest and not rest[0].startswith("-"):
                given[option.name].append(rest.pop(0))
        return given

    def _find_option(self, typed: str) -> Option:
        name = f"--{typed.lstrip('-')}"
        for option in (*self.options, HELP, VERSION):
            if name in (option.name, *option.old_names):
                return option
        for missing in (ZOOKEEPER, *self.missing):
            if name == missing.name:
                why = with_runnable_commands(missing.why)
                raise InvalidInput(f"{name} is not supported", why, missing.hint)
        raise InvalidInput(f"{self.name} has no option {typed}", "", f"{self.name} --help")

    def _choose_action(self, given: dict[str, list[str]]) -> str:
        """Return the action, after checking that all options belong to it."""
        if not self.actions:
            return ""
        actions = [action for action in self.actions if action in given]
        if len(actions) != 1:
            raise InvalidInput(f"{self.name} needs exactly one of {', '.join(self.actions)}")
        [action] = actions
        for option in self.options:
            if option.name in given and option.actions and action not in option.actions:
                why = f"it belongs to {' or '.join(option.actions)}. {option.help}"
                raise InvalidInput(f"{option.name} cannot be used with {action}", why)
        return action

    def help_text(self) -> str:
        lines = [f"Usage: {self.name} [OPTIONS]", "", _wrap(self.summary, 2), "", "Options:"]
        for option in (*self.options, HELP, VERSION):
            text = option.help
            if option.actions:
                text += f" For {', '.join(option.actions)}."
            if option.old_names:
                text += f" Also called {', '.join(option.old_names)}."
            lines += [f"  {option.usage}", _wrap(text, 6)]
        for paragraph in filter(None, self.notes.split("\n\n")):
            lines += ["", _wrap(paragraph, 0)]
        return "\n".join(lines)


def _wrap(text: str, indent: int) -> str:
    margin = " " * indent
    return textwrap.fill(
        text, HELP_WIDTH, initial_indent=margin, subsequent_indent=margin, break_on_hyphens=False
    )
