"""The base class of the writer and reader threads of a load."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import ClassVar

from kcluster.client.runners.driver import LOGGER
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import LoadMetrics


@contextmanager
def without_wait_warnings() -> Iterator[None]:
    """Within the context, the clients of this process do not log why they wait. A run has asked for
    its outages, and its report says how long they took."""

    def drop(_record: logging.LogRecord) -> bool:
        return False

    logger = logging.getLogger(LOGGER)
    logger.addFilter(drop)
    try:
        yield
    finally:
        logger.removeFilter(drop)


@dataclass(eq=False, repr=False, kw_only=True)
class ClientThread(threading.Thread):
    """A thread with a Kafka client. The thread replaces a client that fails.

    An exception that is a bug ends the thread, and is kept in `crash` for the report.
    """

    ROLE: ClassVar[str]
    """The name of the thread, without its number."""

    number: int
    target: ConnectionTarget
    generator: RecordGenerator
    metrics: LoadMetrics
    stops: threading.Event

    def __post_init__(self) -> None:
        super().__init__(name=f"{self.ROLE}-{self.number}", daemon=True)
        self.breaks = 0
        """How often the client was replaced after an error."""
        self.problem = ""
        """The last error that made the thread replace its client."""
        self.crash = ""
        """The exception that ended the thread; "" if there was none."""

    def run(self) -> None:
        try:
            self.work()
        except Exception as error:
            self.crash = repr(error)
            raise

    def work(self) -> None:
        raise NotImplementedError

    def _record_client_error(self, problem: Exception) -> None:
        self.breaks += 1
        self.problem = str(problem) or type(problem).__name__
