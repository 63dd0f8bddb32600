"""The text of `kcluster --help`.

It is made without Typer and without the modules of the commands, whose imports would take many
times as long as all the rest.
"""

from __future__ import annotations

import textwrap
from typing import Final

from kcluster.basics.command_hints import SECTIONS

EVERYDAY_COMMANDS: Final = {
    "up": "Start a cluster and open its TUI.",
    "top": "Open the TUI, a live view of a cluster.",
    "kill-broker": "Kill brokers or the coordinator.",
    "start-broker": "Start brokers and wait until they are ready.",
    "test-app": "Test whether a program loses or duplicates records.",
    "learn": "Learn in short lessons how Kafka works, on a real cluster.",
    "topic": "Create, list, describe, alter, clean up and delete topics.",
    "produce": "Write records to a topic.",
    "consume": "Read records from topics.",
    "group": "Show and change consumer, share and streams groups.",
    "status": "Show brokers, partitions, segments, sizes and lag.",
    "events": "Show what happened in a cluster.",
    "env": "Print environment variables or settings for programs.",
    "run": "Run a program with a cluster of its own.",
    "ls": "List your clusters, and the saved names of others.",
    "down": "Stop a cluster and keep its data.",
}
"""The commands that the help describes, each with the first sentence of its own help. A test
compares the sentences with the help texts of the commands."""

WIDTH: Final = 79

_HELP: Final = """\
Usage: kcluster [OPTIONS] COMMAND [ARGS]...

  A real, replicated, Kafka-compatible log cluster on this machine.

Options:
  -h, --help  Show this message and exit.

Everyday commands:
{everyday}

More commands:
{others}

Kafka's everyday scripts work too, as in `kcluster kafka-topics.sh --help`.
`kcluster help COMMAND` describes a command, with its options and examples."""


def help_text() -> str:
    """Return the help of kcluster: the everyday commands with their sentences, and the names of the
    others by subject."""
    others = {}
    for heading, commands in SECTIONS.items():
        if names := [name for name in commands if name not in EVERYDAY_COMMANDS]:
            others[heading] = ", ".join(names)
    return _HELP.format(everyday=_format_rows(EVERYDAY_COMMANDS), others=_format_rows(others))


def _format_rows(rows: dict[str, str]) -> str:
    """Lay out two columns, and wrap the second one."""
    label_width = max(map(len, rows))
    return "\n".join(
        textwrap.fill(
            text,
            width=WIDTH,
            initial_indent=f"  {label:<{label_width}}  ",
            subsequent_indent=f"  {'':<{label_width}}  ",
            break_on_hyphens=False,
        )
        for label, text in rows.items()
    )
