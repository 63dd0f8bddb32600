"""Makes the copies of one source, and drops them.

    source --> template --> initial, and one copy for each run

The source is copied only once, because PostgreSQL cannot copy a database that has a session. The
command's lasting sessions are on the initial copy, so they keep nobody from copying a database.

Worker threads send all statements that create or drop. Ctrl-C reaches only the main thread, so it
cannot cancel one of them: a cancelled DROP DATABASE would leave a database without its mark.
"""

from __future__ import annotations

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Final

import psycopg

from kcluster.errors import InvalidInput, Unhealthy
from kcluster.tools.trials.postgres import connections, ownership, source_checks
from kcluster.tools.trials.postgres.connections import Connection, describe_error
from kcluster.tools.trials.postgres.properties import (
    DatabaseProperties,
    apply_properties,
    read_properties,
)
from kcluster.tools.trials.postgres.source import SourceDatabase
from kcluster.tools.trials.postgres.source_writes import SourceWrites

WORKERS: Final = 4
"""How many copies are created or dropped at once. Both wait in one queue, so the copies of finished
runs cannot pile up."""
OWN_CONNECTIONS: Final = WORKERS + 2
"""Beside the workers, one connection holds the lock, and one reads the initial copy."""
UNINTERRUPTED_S: Final = 20
"""For this long, Ctrl-C does not end the wait for the copies to be dropped."""
POLL_S: Final = 0.1

_MAINTENANCE_SETTINGS: Final = """
    SET ROLE NONE; SET search_path = pg_catalog; SET default_transaction_read_only = off;
    SET lock_timeout = '30s'
"""
"""The settings of the source and of the user are meant for the program."""


class DatabaseCopy:
    """The copy of one run."""

    def __init__(self, copier: DatabaseCopier, name: str) -> None:
        self._copier = copier
        self.name = name
        """The name of the copy on the server."""
        self.database = copier.source.name
        """The name of the source, under which the user and the program know the copy."""

    def connect(self) -> Connection:
        """Open an autocommit connection, which the caller closes. Raises psycopg.Error."""
        return connections.connect(self._copier.source, self.name)

    def initial(self) -> contextlib.AbstractContextManager[Connection]:
        """Lend the autocommit connection to the unchanged copy. All runs share that connection, and
        wait for each other. Raises psycopg.Error."""
        return self._copier.lend_initial()


class DatabaseCopier:
    """Makes and drops the copies of one source. Call `close` even if `open` has failed. The runs
    call the other methods from their threads."""

    def __init__(self, source: SourceDatabase) -> None:
        self.source = source
        self.peak_connection_count = 0
        """The most connections that one instance of the program has had at once."""
        self.writes: SourceWrites | None = None
        """The writes to the source between `open` and `close`. None until `open` has succeeded."""
        self._creator = ownership.new_creator()
        self._template = ownership.copy_name(self._creator, "template")
        self._initial = ownership.copy_name(self._creator, "initial")
        self._numbers = itertools.count(1)
        self._workers = ThreadPoolExecutor(WORKERS, "postgres")
        self._warn: Callable[[str], object] = lambda message: None
        self._properties: DatabaseProperties | None = None
        """The properties of the source. They are None until kcluster has begun to copy it."""
        self._keeper: Connection | None = None
        """The connection that holds the creator's lock while no worker does."""
        self._keeping = threading.Lock()
        self._reader: Connection | None = None
        self._reading = threading.Lock()

    # --- the start ------------------------------------------------------------------------

    def open(self, warn: Callable[[str], object]) -> None:
        """Drop the leftovers of killed commands, and copy the source. Raises InvalidInput."""
        self._warn = warn
        opening = self._workers.submit(self._open)
        _await(opening)
        try:
            opening.result()
        except psycopg.Error as error:
            what = f"{self.source.title} cannot be copied"
            hint = f"--dependency {self.source.variable} with --state and --reset needs no copy"
            raise InvalidInput(what, describe_error(error), hint) from None

    def _open(self) -> None:
        source = self.source
        try:
            connection = connections.connect_for_maintenance(source)
        except psycopg.Error as error:
            raise connections.explain_failed_connection(source, error) from None
        with connection:
            source_checks.check_server(connection, source)
            self._set_up_session(connection)
            ownership.drop_leftovers(connection)
            source_checks.check_source(connection, source)
            source_checks.check_unused(connection, source)
            self._properties = read_properties(connection, source.name)
            self._create_template(connection, self._properties.owner)
            for setting in self._create_copy(connection, self._initial):
                self._warn(
                    f"the copies of {source.title} lack its setting {setting}, which user"
                    f" {source.user} may not make; if the program needs it, connect as a superuser"
                )
            try:
                self._keep_lock()
            except psycopg.OperationalError as error:
                raise connections.explain_failed_connection(source, error) from None
        with self.lend_initial() as initial:
            source_checks.check_isolated(initial, source)
        self.writes = SourceWrites(source)

    def _create_template(self, connection: Connection, owner: str) -> None:
        """Nobody may connect to the template, or an IDE that lists all databases would block it."""
        try:
            ownership.create_copy(
                connection,
                self._template,
                template=self.source.name,
                owner=owner,
                allows_connections=False,
            )
        except psycopg.errors.ObjectInUse as error:
            source_checks.check_unused(connection, self.source)
            raise source_checks.in_use_error(self.source, describe_error(error)) from None

    def _create_copy(self, connection: Connection, name: str) -> list[str]:
        """Copy the template, and return the names of the settings that the copy lacks."""
        properties = self._properties
        assert properties is not None
        ownership.create_copy(connection, name, template=self._template, owner=properties.owner)
        return [
            f"{setting.name} for {setting.role}" if setting.role else setting.name
            for setting in apply_properties(connection, name, properties)
        ]

    # --- the command's own sessions -------------------------------------------------------

    def _set_up_session(self, connection: Connection) -> None:
        connection.execute(_MAINTENANCE_SETTINGS)
        ownership.hold_lock(connection, self._creator)

    @contextlib.contextmanager
    def _working(self) -> Iterator[Connection]:
        """Yield a new connection that holds the creator's lock."""
        with connections.connect(self.source, self._initial) as connection:
            self._set_up_session(connection)
            yield connection

    def _keep_lock(self) -> None:
        """Hold the creator's lock, on a new connection if the server has closed the old one."""
        with self._keeping:
            self._keeper = self._alive_or_new(self._keeper)

    @contextlib.contextmanager
    def lend_initial(self) -> Iterator[Connection]:
        with self._reading:
            self._reader = self._alive_or_new(self._reader)
            yield self._reader

    def _alive_or_new(self, connection: Connection | None) -> Connection:
        """Return a working connection to the initial copy that holds the creator's lock."""
        if connection is not None:
            with contextlib.suppress(psycopg.Error):
                connection.execute("")
                return connection
            connection.close()
        connection = connections.connect(self.source, self._initial)
        ownership.hold_lock(connection, self._creator)
        return connection

    # --- the runs -------------------------------------------------------------------------

    @contextlib.contextmanager
    def copy_for_run(self) -> Iterator[DatabaseCopy]:
        """Create a copy, and drop it after the block. The run does not wait for that, because DROP
        DATABASE waits for a checkpoint. Raises Unhealthy if the copy cannot be made."""
        name = ownership.copy_name(self._creator, next(self._numbers))
        try:
            try:
                self._workers.submit(self._create_for_run, name).result()
            except (psycopg.Error, RuntimeError) as error:  # The workers refuse work after `close`.
                raise self._unhealthy(f"{self.source.title} cannot be copied", error) from None
            yield DatabaseCopy(self, name)
        finally:
            with contextlib.suppress(RuntimeError):  # `close` drops whatever is left.
                self._workers.submit(self._drop_for_run, name)

    def _create_for_run(self, name: str) -> None:
        with self._working() as connection:
            self._keep_lock()
            self._create_copy(connection, name)

    def _drop_for_run(self, name: str) -> None:
        """An error stays in the future, because `close` tries again and reports it."""
        with self._working() as connection:
            ownership.drop_copy(connection, name, ends_sessions=True)

    def _unhealthy(self, what: str, error: Exception) -> Unhealthy:
        why = describe_error(error) if isinstance(error, psycopg.Error) else "the command is ending"
        hint = "check that the server runs and has free disk space, or fewer runs at once: --jobs 2"
        return Unhealthy(what, why, hint)

    def note_connections(self, count: int) -> None:
        """Record that an instance of the program has had this many connections at once."""
        with self._keeping:
            self.peak_connection_count = max(self.peak_connection_count, count)

    def count_free_connections(self) -> int:
        """Return how many connections the server and the user's limit leave for the runs. Raises
        Unhealthy."""
        prefix = ownership.copy_name(self._creator, "")
        try:
            with self._working() as connection:
                return connections.count_free(connection, except_prefix=prefix) - OWN_CONNECTIONS
        except psycopg.Error as error:
            what = f"the server of ${self.source.variable} does not answer"
            raise self._unhealthy(what, error) from None

    def source_client_ports(self) -> set[int]:
        """Return the client ports of the sessions on the source. A Unix socket has none, and the
        server hides those of other roles from an ordinary user. Raises Unhealthy."""
        query = "SELECT client_port FROM pg_stat_activity WHERE datname = %s AND client_port > 0"
        try:
            with self._keeping:
                self._keeper = self._alive_or_new(self._keeper)
                self._keeper.execute(_MAINTENANCE_SETTINGS)
                return {port for (port,) in self._keeper.execute(query, [self.source.name])}
        except psycopg.Error as error:
            what = f"the sessions on {self.source.title} cannot be listed"
            raise self._unhealthy(what, error) from None

    # --- the end --------------------------------------------------------------------------

    def close(self) -> None:
        """Drop all copies, and warn of those that stay. A Ctrl-C in the first `UNINTERRUPTED_S` is
        raised only when that is done."""
        begun_s = time.monotonic()
        closer = ThreadPoolExecutor(1, "postgres")
        closing = closer.submit(self._close)
        closer.shutdown(wait=False)
        interrupt = None
        while not closing.done():
            try:
                _await(closing)
            except KeyboardInterrupt as error:
                if time.monotonic() - begun_s > UNINTERRUPTED_S:
                    raise
                interrupt = error
        closing.result()
        if interrupt is not None:
            raise interrupt

    def _close(self) -> None:
        self._workers.shutdown()
        with self._reading:  # After a second Ctrl-C, a run may still read.
            for own_connection in filter(None, (self._keeper, self._reader)):
                own_connection.close()
        if self._properties is None:
            return
        try:
            with connections.connect_for_maintenance(self.source) as connection:
                self._set_up_session(connection)
                self._drop_own_copies(connection)
                # At the start, the server may still have been creating a killed command's copy.
                ownership.drop_leftovers(connection)
        except psycopg.Error as error:
            self._warn_of_leftover(ownership.copy_name(self._creator, "*"), error)
        if self.writes:
            self.writes.compare()

    def _drop_own_copies(self, connection: Connection) -> None:
        for name, creator in ownership.find_copies(connection).items():
            try:
                if creator == self._creator:
                    ownership.drop_copy(connection, name, ends_sessions=True)
            except psycopg.Error as error:
                self._warn_of_leftover(name, error)

    def _warn_of_leftover(self, name: str, error: psycopg.Error) -> None:
        self._warn(
            f"the copy {name} cannot be dropped: {describe_error(error)}; the next test with"
            " --postgres tries again"
        )


def _await(future: Future[None]) -> None:
    """Wait until the future is done. The kernel may deliver a signal to any thread, and Python runs
    its handler only when the main thread wakes up."""
    while not future.done():
        wait([future], POLL_S)
