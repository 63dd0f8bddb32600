"""Follows any Kafka cluster. Requests are sent only while a caller is in `next_update` or
`snapshot`."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterator
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.wording import printable
from kcluster.client.runners.driver import Driver
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.errors import (
    ApiError,
    AuthenticationFailed,
    NotRunning,
    RemoteProtocolError,
    UsageError,
)
from kcluster.observe.remote.build_status import HELD_MS, build_remote_snapshot
from kcluster.observe.remote.poller import PollScheduler
from kcluster.observe.remote.state import ClusterState
from kcluster.observe.snapshot import ClusterSnapshot, Key
from kcluster.observe.watch import ClusterUpdate

UPDATE_MS: Final = 1_000
"""`next_update` returns after this time at the latest."""
SOON_MS: Final = 250
"""`next_update` returns after this time if there is something new."""

ROUND_MS_MAX: Final = 60_000
"""`snapshot` returns what it has after this time."""

VISIBLE_MAX: Final = 500


class ExternalWatch:
    """Polls any Kafka cluster for snapshots and events. Only one thread may use it, except for
    `set_visible_partitions`."""

    def __init__(self, target: ConnectionTarget, name: str, *, follows_groups: bool = True) -> None:
        """`name` is what users call the cluster. Without `follows_groups`, there are no events
        about groups, and no requests for them.

        Raises UsageError when no broker can be reached, accepts the user, or returns Metadata."""
        self.name = name
        self._transport = target.connect()
        self._bootstrap: str = getattr(self._transport, "bootstrap", name)
        brokers = self._transport.brokers()
        self._scheduler = scheduler = PollScheduler(brokers, follows_groups=follows_groups)
        self._driver = Driver(
            scheduler,
            self._transport,
            on_unsupported=scheduler.admin.on_unsupported_request,
            logs_waits=False,
        )
        self._failure: UsageError | None = None
        """Why a broker and this client did not understand or accept each other."""
        self._reported = 0
        """`PollScheduler.responses` at the last call of `next_update` or `snapshot`."""
        try:
            self._poll_until(
                lambda: scheduler.state.cluster_id is not None or bool(scheduler.outage)
            )
            # After a few more attempts, the transport knows if TLS or authentication is missing.
            self._poll_until(lambda: not scheduler.outage or self._failure is not None, UPDATE_MS)
            if scheduler.outage or scheduler.state.cluster_id is None:
                raise self._outage_error()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> ExternalWatch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._transport.close()

    def set_visible_partitions(self, partitions: Collection[Key]) -> None:
        """Set the partitions that the user currently sees. Their offsets are requested in every
        polling round, and not only in turn with all others."""
        self._scheduler.state.visible = frozenset(itertools.islice(partitions, VISIBLE_MAX))

    def next_update(self) -> ClusterUpdate:
        """Poll the cluster for at most a second, and return its newest snapshot with the events
        since the last call.

        Raises UsageError while no broker responds, and can be called again.
        """
        rounds = self._scheduler
        self._poll_until(lambda: False, SOON_MS)
        self._poll_until(
            lambda: (
                rounds.responses != self._reported
                and rounds.has_polled_everything
                and not rounds.outage
            ),
            UPDATE_MS - SOON_MS,
        )
        snapshot = self._build_snapshot()
        events = list(rounds.state.events)
        rounds.state.events.clear()
        return ClusterUpdate(snapshot, events)

    def snapshot(self) -> ClusterSnapshot:
        """Return a fresh snapshot: run every query that the cluster has not refused, and wait for
        the responses or their timeouts.

        Raises UsageError when no broker responds.
        """
        if self._reported:
            self._scheduler.refresh_all()
        self._poll_until(lambda: self._scheduler.has_polled_everything)
        blocking = (p.held_back for p in self._scheduler.state.partitions if p.held_back)
        if any(held_back.transactional_id is None for held_back in blocking):
            # Without a start time, only a second reading shows that a transaction lasts.
            self._poll_until(lambda: False, HELD_MS)
            self._scheduler.refresh_all()
            self._poll_until(lambda: self._scheduler.has_polled_everything)
        return self._build_snapshot()

    def snapshots(self, interval_ms: int) -> Iterator[ClusterSnapshot]:
        """Yield a complete snapshot, and then the newest one after each interval. While no broker
        responds, the snapshots have the health "unavailable", and neither brokers nor
        partitions."""
        yield self.snapshot()
        while True:
            self._poll_until(lambda: False, max(interval_ms, SOON_MS))
            self._poll_until(lambda: self._scheduler.has_polled_everything, UPDATE_MS)
            try:
                yield self._build_snapshot()
            except UsageError as error:
                nothing = self._snapshot_of(ClusterState(), {})
                problem = printable(f"{error.what}: {error.why}")
                yield msgspec.structs.replace(nothing, problems=[problem])

    def _poll_until(self, is_done: Callable[[], bool], timeout_ms: int = ROUND_MS_MAX) -> None:
        until_ms = self._driver.now_ms() + timeout_ms
        while not is_done():
            left_ms = until_ms - self._driver.now_ms()
            if left_ms <= 0:
                break
            try:
                self._driver.step(left_ms)
            except AuthenticationFailed as error:
                self._failure = error
            except (ApiError, RemoteProtocolError) as error:
                # The request times out, and then counts as any other request without a response.
                what = f"{self.name} sends responses that kcluster cannot use"
                self._failure = NotRunning(what, str(error))

    def _build_snapshot(self) -> ClusterSnapshot:
        rounds = self._scheduler
        if rounds.outage:
            raise self._outage_error()
        self._failure = None
        self._reported = rounds.responses
        return self._snapshot_of(rounds.state, rounds.missing_info_reasons())

    def _snapshot_of(self, state: ClusterState, unknown: dict[str, str]) -> ClusterSnapshot:
        at_ms = clock.time_ns() // 1_000_000
        return build_remote_snapshot(state, self.name, self._bootstrap, unknown, at_ms)

    def _outage_error(self) -> UsageError:
        if self._failure is not None:
            return self._failure.with_traceback(None)
        what = f"no broker of {self.name} responds"
        return NotRunning(what, self._scheduler.outage)
