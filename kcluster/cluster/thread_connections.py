"""The connections of one thread: to the supervisor and the servers, and two Kafka clients.

A connection belongs to one thread. So each thread that uses a `Cluster` has `PerThreadConnections`
of its own, and one thread can kill a broker while another one waits for a record. They are closed
when their thread ends, so a program may start a thread for each request.
"""

from __future__ import annotations

import os
import sys
import threading
import weakref
from collections.abc import Callable
from functools import cached_property
from typing import Final

from kcluster.client.admin import QUOTA_MS, Admin
from kcluster.client.consumer import Consumer
from kcluster.client.producer import Producer
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.by_name import connect_over_bus
from kcluster.client.transport.connect import BootstrapServers
from kcluster.client_core.argument_types import IsolationLevel
from kcluster.client_core.exchange import Timeouts
from kcluster.client_core.producer_settings import ProducerSettings
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.supervisor_client.control import ControlClient

REQUEST_MS: Final = 2000
"""The request timeout of the Kafka clients. It is short, because a test may pause the broker that
they wait for."""

CLIENT_TIMEOUTS: Final = Timeouts(request_ms=REQUEST_MS, quota_ms=QUOTA_MS)

_this_thread: Final = threading.local()
"""Its attribute `closer` is the only reference to the `_ThreadEndCloser` of a thread."""


class _ThreadEndCloser:
    """Closes the connections of a thread when that thread ends.

    Python has no hook for the end of a thread, but it deletes the thread's values of a
    `threading.local` before `Thread.join` returns."""

    def __init__(self) -> None:
        self.pids = weakref.WeakKeyDictionary["PerThreadConnections", int]()
        """The id of the process that has created the connections."""

    def __del__(self) -> None:
        # Python also deletes these values at its exit, when the threads of the clients no longer
        # run, and in a forked child, where the connections belong to the parent.
        if sys.is_finalizing():
            return
        for connections, pid in list(self.pids.items()):
            if pid == os.getpid():
                connections.close()
                connections.has_thread_ended = True


class PerThreadConnections(ProcessConnections):
    """Adds a producer and an admin client to the connections of one thread."""

    _NAMES = ("producer", "admin", "bus_client", "control")

    def __init__(
        self,
        connect: Callable[[], ControlClient],
        bootstrap: str | None = None,
        security: ClientSecurity | None = None,
    ) -> None:
        """`connect` connects to the supervisor. The Kafka clients use `bootstrap` and `security`.
        When `bootstrap` is None, they use ZeroMQ, and brokers do not list them among the clients
        of a test."""
        super().__init__(connect)
        self._bootstrap: Final = bootstrap
        self._security: Final = security
        self.has_thread_ended = False
        if not hasattr(_this_thread, "closer"):
            _this_thread.closer = _ThreadEndCloser()
        _this_thread.closer.pids[self] = os.getpid()

    @cached_property
    def admin(self) -> Admin:
        return Admin(self._client_target(), security=self._security, timeouts=CLIENT_TIMEOUTS)

    @cached_property
    def producer(self) -> Producer:
        settings = ProducerSettings(request_ms=REQUEST_MS)
        return Producer(
            self._client_target(),
            settings,
            security=self._security,
            timeouts=CLIENT_TIMEOUTS,
            allow_auto_create_topics=False,
        )._dropping_at_close()

    def new_consumer(self, isolation_level: IsolationLevel | None) -> Consumer:
        """Return a consumer that the caller has to close."""
        return Consumer(
            self._client_target(),
            security=self._security,
            timeouts=CLIENT_TIMEOUTS,
            isolation_level=isolation_level,
        )

    def _client_target(self) -> BootstrapServers:
        return self._bootstrap or connect_over_bus(self.control)
