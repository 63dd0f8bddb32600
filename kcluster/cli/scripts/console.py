"""The console producer and the console consumer share these properties and this end by a signal."""

from __future__ import annotations

import signal
from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Final

from kcluster.basics.signals import ENDING_SIGNALS
from kcluster.cli.framework import output
from kcluster.cli.framework.signal_handlers import handle_signals
from kcluster.cli.scripts.script import Option

NO_JAVA: Final = "kcluster runs no Java classes"

COMMAND_PROPERTY: Final = Option(
    "--command-property NAME=VALUE",
    "A property of the client. It replaces that of --command-config.",
    is_repeatable=True,
)


class Signalled(KeyboardInterrupt):
    """A signal has asked the script to end. The exit code is that of a JVM."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.exit_code = 128 + number


def raise_on_signals() -> AbstractContextManager[None]:
    """In the block, Ctrl-C, SIGTERM and SIGHUP raise Signalled, unless they are ignored."""

    def raise_signalled(number: int, _: object) -> None:
        raise Signalled(number)

    numbers = [number for number in ENDING_SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    return handle_signals(numbers, raise_signalled)


def with_defaults(given: Mapping[str, str], defaults: Mapping[str, str], of: str) -> dict[str, str]:
    """Return the properties of the reader or the formatter, which `of` names. A property that
    `defaults` lacks gets a warning, because Kafka's reader and formatter ignore it."""
    if ignored := [name for name in given if name not in defaults]:
        output.warning(
            f"the {of} ignores {', '.join(ignored)}; its properties are {', '.join(defaults)}"
        )
    return {**defaults, **given}


def is_true(properties: Mapping[str, str], name: str) -> bool:
    """Read a flag of the reader or the formatter. Kafka's take any other word for false."""
    word = properties[name].strip().lower()
    if word not in ("true", "false"):
        output.warning(f"{name} has {properties[name]!r}, which counts as false")
    return word == "true"
