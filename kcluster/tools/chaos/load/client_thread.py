"""The base class of the writer and reader threads of a load."""

from __future__ import annotations

import threading


class ClientThread(threading.Thread):
    """A thread with a Kafka client. It replaces the client when that fails. An exception that is a
    bug ends the thread, and is kept in `crash` for the report."""

    def __init__(self, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.breaks = 0
        """How often the client was replaced after an error."""
        self.problem = ""
        """The last of these errors."""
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
