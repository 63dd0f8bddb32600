"""Keeps `Subjects` equal to what `_schemas` holds, for any number of threads.

    read:   catch up with the topic, respond
    write:  catch up, decide; then, one write at a time:
            catch up, decide again, append, read the records back, respond

The store catches up for each request, so that a request sees what happened to the topic before it.
A write is decided twice. The first time, schemas are parsed and compared while other writes go on.
The second time, other writes wait, but the results of that slow work are already cached.
"""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from kcluster.client.admin import Admin, connect_admin
from kcluster.client.runners.runner import Deadline
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.admin import Operation
from kcluster.client_core.exchange import Timeouts
from kcluster.errors import ApiError, ErrorCode, KclusterError, UsageError
from kcluster.registry import topic
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.records import RawRecord
from kcluster.registry.routes import RouteResult, SchemasTopicAccess
from kcluster.registry.subjects import Subjects
from kcluster.registry.topic import TOPIC, SchemasTopic, SchemasTopicPosition

STORE_MS: Final = 10_000
"""How long a request waits for the brokers before it fails."""

KNOWN_MS: Final = 1000
KNOWN_AGAIN_MS: Final = 50
"""How long a request that can be served from memory waits for the brokers: KNOWN_MS normally, and
KNOWN_AGAIN_MS while the last attempt to reach them has failed."""

RETRY_S: Final = 0.02

Decide = Callable[[Subjects], RouteResult]

_log = logging.getLogger("kcluster.registry")


class SchemaStore:
    def __init__(self, connect: Callable[[], ConnectionTarget], timeout_ms: int = STORE_MS) -> None:
        """The store connects to the cluster only at the first request."""
        self._connect = connect
        self._timeout_ms = timeout_ms
        self._admin: Admin | None = None
        self._topic = SchemasTopic()
        self._subjects = Subjects(self._state_lock_released)
        self._position = SchemasTopicPosition()
        self._is_cut_off = False
        """Whether the last attempt to catch up has failed."""
        self._is_whole = False
        """Whether `_subjects` has reached the end of the topic at some time."""
        self._compacted_id: bytes | None = None
        """The id of the topic whose cleanup policy has been checked."""
        self._read_back: dict[int, RawRecord] | None = None
        """During a write, the records that were read since its decision, by offset."""
        # A thread takes these locks in this order.
        self._writing = threading.Lock()
        self._reading = threading.Lock()
        self._state = threading.Lock()
        """Guards `_subjects` and `_position`. No thread waits for a broker, or parses or compares
        schemas, while it holds this lock."""

    def execute_request(self, access: SchemasTopicAccess, decide: Decide) -> object:
        """Catch up with the topic as far as `access` requires, run `decide`, write its records, and
        return its response. Raises RegistryError."""
        deadline = Deadline(self._timeout_ms)
        if access is SchemasTopicAccess.NOTHING:
            return decide(Subjects()).response
        if access is SchemasTopicAccess.KNOWN:
            try:
                wait_ms = KNOWN_AGAIN_MS if self._is_cut_off else KNOWN_MS
                self._catch_up(Deadline(min(wait_ms, self._timeout_ms)))
            except RegistryError:
                self._is_cut_off = True
                with contextlib.suppress(RegistryError), self._state:
                    if self._is_whole:
                        return decide(self._subjects).response
                self._catch_up(deadline)
        else:
            self._catch_up(deadline)
        with self._state:
            at = self._position
            try:
                if not (decision := decide(self._subjects)).entries:
                    return decision.response
            except RegistryError:
                # A refusal may rest on a version number that another write has taken meanwhile.
                if access is not SchemasTopicAccess.WRITE or at == self._position:
                    raise
        deadline = Deadline(self._timeout_ms)  # the decision has not waited for a broker
        with _acquire_before(self._writing, deadline):
            try:
                return self._decide_and_write(decide, deadline)
            finally:
                self._read_back = None

    def close(self) -> None:
        admin = self._admin
        self._admin = None
        if admin is not None:
            admin.close()

    @contextlib.contextmanager
    def _state_lock_released(self) -> Iterator[None]:
        self._state.release()
        try:
            yield
        finally:
            self._state.acquire()

    def _decide_and_write(self, decide: Decide, deadline: Deadline) -> object:
        while True:
            self._catch_up(deadline)
            with self._state:
                at = self._position
                decision = decide(self._subjects)
                if at != self._position:
                    continue  # records have arrived while the lock was released
                self._read_back = {}
            if not decision.entries:
                return decision.response
            if at.topic_id is None:
                self._run_operation(topic.create_schemas_topic(), deadline)
                continue
            if at.topic_id != self._compacted_id:
                self._run_operation(topic.ensure_compacted(), deadline)
                self._compacted_id = at.topic_id
            if self._append(at, decision.entries, deadline):
                return decision.response

    def _append(
        self, position: SchemasTopicPosition, entries: Sequence[RawRecord], deadline: Deadline
    ) -> bool:
        """Append the records to `_schemas`, and check them by reading them back. Return False if
        another writer's batch came first; the caller must then decide again."""
        wall_ms = time.time_ns() // 1_000_000
        offset = self._run_operation(self._topic.append(position, entries, wall_ms), deadline)
        if offset is None:
            return False
        self._catch_up(deadline)
        stored = self._read_back or {}
        return all(stored.get(offset + index) == entry for index, entry in enumerate(entries))

    def _catch_up(self, deadline: Deadline) -> None:
        with _acquire_before(self._reading, deadline):
            while True:
                read = self._run_operation(self._topic.read(self._position), deadline)
                self._replay(read)
                if read.is_at_end:
                    self._is_cut_off = False
                    return

    def _replay(self, read: topic.ReadResult) -> None:
        damage = list(read.damage)
        with self._state:
            read_back = self._read_back
            if read.starts_again:
                self._subjects = Subjects(self._state_lock_released)
                self._is_whole = False
            for record in read.records:
                if why := self._subjects.replay(record.offset, record.key, record.value):
                    damage.append(f"the record at offset {record.offset}: {why}")
                if read_back is not None:
                    read_back[record.offset] = RawRecord(record.key or b"", record.value)
            self._position = read.position
            self._is_whole |= read.is_at_end
        for description in damage:
            _log.warning("the registry skips a part of %s, %s", TOPIC, description)

    def _run_operation[T](self, operation: Operation[T], deadline: Deadline) -> T:
        try:
            if deadline.is_over:
                raise _timeout_error()
            return self._connect_admin(deadline).do(operation, max(1, int(deadline.left_ms)))
        except RegistryError:
            raise
        except ApiError as error:
            is_late = error.code is ErrorCode.REQUEST_TIMED_OUT
            raise _store_error(str(error), is_late=is_late) from None
        except KclusterError as error:
            self.close()
            why = f"{error}: {error.why}" if isinstance(error, UsageError) else str(error)
            raise _store_error(why) from None

    def _connect_admin(self, deadline: Deadline) -> Admin:
        while (admin := self._admin) is None:
            try:
                timeouts = Timeouts(request_ms=topic.REQUEST_MS)
                self._admin = connect_admin(self._connect(), timeouts=timeouts)
            except UsageError:
                if deadline.left_ms < 2000 * RETRY_S:
                    raise
                time.sleep(RETRY_S)
        return admin


@contextlib.contextmanager
def _acquire_before(lock: threading.Lock, deadline: Deadline) -> Iterator[None]:
    if not lock.acquire(timeout=deadline.left_ms / 1000):
        raise _timeout_error()
    try:
        yield
    finally:
        lock.release()


def _timeout_error() -> RegistryError:
    return _store_error("no broker responded in time", is_late=True)


def _store_error(why: str, *, is_late: bool = False) -> RegistryError:
    code = RegistryErrorCode.STORE_TIMED_OUT if is_late else RegistryErrorCode.STORE_FAILED
    return RegistryError(code, f"The registry cannot use its topic {TOPIC}: {why}")
