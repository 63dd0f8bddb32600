"""Prints why a command is waiting.

`kcluster.client` logs a warning with the reason when it has waited for two seconds. Commands print
these warnings to standard error.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from kcluster.cli.framework import output
from kcluster.errors import KclusterError, UsageError

REPEATED_S = 10.0
"""A reason is printed again only after this time, because several clients of one command may log
the same reason."""

_printed: set[str] = set()
"""Reasons that `print_reason` has printed. A warning is dropped if its argument is one of these
reasons."""


def print_reason(reason: str, more: str = "") -> None:
    """Print at once why the command is waiting, and suppress the warning that the client would log
    about it two seconds later."""
    _printed.add(reason)
    output.note(f"{reason}{more}")


class _PrintingHandler(logging.Handler):
    warning_count = 0
    """How many warnings all handlers of this process have got."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._last_logged: dict[str, float] = {}

    def emit(self, record: logging.LogRecord) -> None:
        _PrintingHandler.warning_count += 1
        text = record.getMessage()
        now = time.monotonic()
        is_printed = not _printed.isdisjoint(map(str, record.args or ()))
        if not is_printed and now - self._last_logged.get(text, -REPEATED_S) >= REPEATED_S:
            # The text replaces a line of progress, if there is one. That line is printed again.
            output.erase_progress()
            output.note(text)
        self._last_logged[text] = now


@contextmanager
def print_client_warnings() -> Iterator[None]:
    """Within the context, print why the client waits. With -q nothing is printed."""
    from kcluster.client.runners.driver import LOGGER

    logger = logging.getLogger(LOGGER)
    handler = _PrintingHandler()
    if any(isinstance(other, _PrintingHandler) for other in logger.handlers):
        yield
        return
    propagates = logger.propagate
    logger.addHandler(handler)
    logger.propagate = False
    try:
        yield
    finally:
        logger.removeHandler(handler)
        logger.propagate = propagates


@contextmanager
def explain_waits(cluster: str | None) -> Iterator[None]:
    """Within the context, print why the client waits. If the command fails after a wait while the
    coordinator is down, its error says so, and its hint has the steps that bring the cluster back.

    `cluster` is the name of a cluster of this machine, or None for any other cluster."""
    warnings_before = _PrintingHandler.warning_count
    try:
        with print_client_warnings():
            yield
    except UsageError as error:
        if cluster is None or _PrintingHandler.warning_count == warnings_before:
            raise
        raise _with_coordinator_state(error, cluster) from None


def _with_coordinator_state(error: UsageError, cluster: str) -> UsageError:
    from kcluster.cluster.process_connections import ProcessConnections
    from kcluster.observe.diagnosis.texts import explain_problems

    # If the supervisor cannot be asked, the error stays as it is.
    with suppress(KclusterError), ProcessConnections.for_cluster(cluster) as connections:
        coordinator, *_ = connections.control.process_states()
        if coordinator.state != "running":
            problems, hint = explain_problems(connections.snapshot())
            if problems not in error.why:
                return error.reworded(why="; ".join(filter(None, [error.why, problems])), hint=hint)
    return error
