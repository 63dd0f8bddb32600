"""Consumer: reads records of topics, alone or as a member of a consumer group.

    with Consumer("localhost:19092", "page-views", group="counts") as consumer:
        for record in consumer:
            ...

A background thread sends the heartbeats of a group member while the program processes records. The
member keeps its partitions as long as the program calls `poll` at least every `rebalance_ms`
(`max.poll.interval.ms`). The state machines are in `client_core/consumer.py` and
`client_core/group_consumer.py`.

Only one thread at a time can use a consumer, and only the process that created it.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from kcluster.client.arguments import checked
from kcluster.client.connect import Target, Where
from kcluster.client.consumer_calls import BEGINNING, Callback, ConsumerCalls
from kcluster.client.consumer_session import ConsumerSession, member_settings, subscription
from kcluster.client.in_threads import BlockingRunner
from kcluster.client.running import Blocking, Waiting
from kcluster.client.security import ClientSecurity
from kcluster.client_core.consumer import Consumed, ConsumerSettings, From
from kcluster.client_core.consumer_settings import consumer_settings
from kcluster.client_core.exchange import Patience
from kcluster.client_core.membership import CLASSIC, MembershipSettings
from kcluster.errors import UsageError
from kcluster.forks import not_here

T = TypeVar("T")


class Consumer(ConsumerCalls, BlockingRunner):
    """Reads records of topics.

    With `topics`, it reads all their partitions. With `topics` and a `group`, it is a member of
    that consumer group and reads the partitions that the group assigns. Without `topics`, call
    `assign` to choose partitions."""

    @checked
    def __init__(
        self,
        where: Where | None = None,
        topics: str | re.Pattern[str] | Iterable[str] = (),
        settings: ConsumerSettings | None = None,
        *,
        cluster: str | None = None,
        user: str | None = None,
        security: ClientSecurity | str | None = None,
        group: str | None = None,
        start: From = BEGINNING,
        auto_commit: bool = True,
        commit_ms: int = 1_000,
        on_assigned: Callback | None = None,
        on_revoked: Callback | None = None,
        on_lost: Callback | None = None,
        group_protocol: str = CLASSIC,
        isolation_level: str = "read_uncommitted",
        membership: MembershipSettings | None = None,
        patience: Patience | None = None,
    ) -> None:
        """Connect to the Kafka cluster at `where` ("host:port,host:port"), or to the local cluster
        with the name `cluster`; there, `user` can be one of its users. `security` has the settings
        for TLS and the sign-in at any other cluster, or is the name of a properties file.

        `topics`: names, or a pattern such as `re.compile("orders-.*")`, which has to match a whole
        name. Matching topics that are created later are found within seconds, and read from their
        start.

        `start`: where to begin. A group member begins there only in partitions for which its group
        has no committed offset.

        `auto_commit`: each `poll` marks the records of the previous one as processed. Without it,
        call `done` or `commit`. Offsets of processed records are committed every `commit_ms`.

        `on_assigned` is called with new partitions. `on_revoked` is called before partitions are
        handed over, while their offsets can still be committed. `on_lost` is called when they were
        taken away, and other members may read them already.

        `group_protocol="consumer"` is the protocol of KIP-848: the group coordinator assigns
        partitions, and only those that move are revoked. Use the same for all members of a group.

        `isolation_level="read_committed"` returns no records of aborted or open transactions."""
        names = subscription(topics)
        self._thread = threading.RLock()
        """Held by the thread that uses this consumer."""
        target = Target(where, cluster, security, user)
        BlockingRunner.__init__(self, target, lambda brokers: ConsumerSession(
            brokers, names, group, start, consumer_settings(settings, isolation_level),
            member_settings(group_protocol, membership), patience, commit_ms,
        ))  # fmt: skip
        self._needs_background = self._core.group is not None
        self._begin(names, start, auto_commit, on_assigned, on_revoked, on_lost)

    def __enter__(self) -> Consumer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Consumed]:
        """Yields records, and never ends."""
        while True:
            yield from self.poll()

    def _now_ms(self) -> int:
        return self._driver.now_ms()

    def _send_soon(self) -> None:
        BlockingRunner._send_soon(self)

    def _run(self, waiting: Waiting[T]) -> T:
        with self._in_this_thread():
            return super()._run(waiting)

    @contextmanager
    def _using(self) -> Iterator[None]:
        with self._in_this_thread(), self._lock:
            yield

    @contextmanager
    def _in_this_thread(self) -> Iterator[None]:
        """Raises UsageError while another thread uses this consumer, as Java's consumer does."""
        if self._is_copy:
            raise not_here(self)
        if not self._thread.acquire(blocking=False):
            raise UsageError(
                "another thread is using this Consumer", "one thread at a time can use a consumer",
                "create a Consumer for each thread", 2,
            )  # fmt: skip
        try:
            yield
        finally:
            self._thread.release()

    poll = Blocking(ConsumerCalls._poll)
    commit = Blocking(ConsumerCalls._commit)
    committed = Blocking(ConsumerCalls._committed)
    topics = Blocking(ConsumerCalls._topics)
    offsets_for_time = Blocking(ConsumerCalls._offsets_for_time)
    beginnings = Blocking(ConsumerCalls._beginnings)
    ends = Blocking(ConsumerCalls._ends)
    leave = Blocking(ConsumerCalls._leave)

    def read_to_end(self) -> Iterator[Consumed]:
        """Yields the records that existed when the partitions were assigned, then ends."""
        while not self.is_at_end:
            yield from self.poll(stops_at_end=True)

    def close(self) -> None:
        """Commit what has been processed, leave the group and close the connections."""
        if self._is_closed or self._is_copy:
            return
        try:
            self.leave()
        finally:
            self._close()
