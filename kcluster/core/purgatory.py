"""Requests that wait until an offset is committed or a condition holds, but not past a deadline.

    Deadlines      waiter -> bucket of waiters with similar deadlines; a timer for the first bucket
    OffsetWaitQueue    (required offset, waiter) of one partition, in order

A broker may have hundreds of thousands of produce requests per second, and hardly any reaches its
deadline. A deadline therefore costs only an insertion into a dict and a removal: waiters are
collected in buckets whose width is about a thirtieth of the wait. A timer fires at the beginning of
the first bucket. Requests that still wait then move to a narrower bucket, down to one millisecond,
so each request expires exactly at its deadline. When all requests of a bucket have already got a
response, the bucket needs no timer of its own: the next timer is for the first bucket in which a
request still waits.

Kafka's purgatory does the same with a hierarchical timing wheel
(`org.apache.kafka.server.util.timer.TimingWheel`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, Protocol

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import Timer, Turn
from kcluster.errors import ErrorCode

_BUCKET_BITS: Final = 5
"""The width of a bucket is between 1/16 and 1/32 of the wait, and at least 1 ms."""


class DeadlinesDue(Timer, msgspec.Struct):
    """The timer event for a bucket of deadlines, the first of which may have passed now."""

    due_ms: int
    """Beginning of that bucket, in monotonic ms."""


class Waiter(msgspec.Struct, eq=False, kw_only=True):
    """Base class of everything that waits with a deadline. A waiter is equal only to itself."""

    due_ms: int = 0
    """Beginning of the waiter's bucket; 0 when the waiter does not wait."""

    def expire(self, turn: Turn) -> None:
        """React to the deadline, which has passed. The waiter has already been removed."""
        raise NotImplementedError


class DelayedCall(Waiter):
    """Calls a function at its deadline."""

    then: Callable[[Turn], None]

    def expire(self, turn: Turn) -> None:
        self.then(turn)


class Deadlines:
    """All waiters of one kind, by deadline."""

    def __init__(self, make_timer: Callable[[int], Timer] = DeadlinesDue) -> None:
        """Create an empty set of deadlines. `make_timer` makes the timer event for a bucket. Each
        `Deadlines` of a core needs a class of its own, so that the core can tell their events
        apart."""
        self._expired = make_timer
        self._buckets: dict[int, dict[Waiter, int]] = {}
        """{beginning of the bucket: {waiter: its deadline}}, both in monotonic ms. Dicts keep the
        order of insertion, so that a simulated seed always takes the same course."""
        self._armed: list[int] = []
        """When the timers fire, with the next timer last.

        No bucket begins before the next timer."""
        self.count = 0

    @property
    def is_full(self) -> bool:
        """Whether the maximum of waiting requests is reached. Further requests may not wait, and
        get a response at once."""
        return self.count >= LIMITS.purgatory_requests

    def waiters(self) -> Iterator[Waiter]:
        for bucket in self._buckets.values():
            yield from bucket

    def add(self, turn: Turn, wait_ms: int, waiter: Waiter) -> None:
        """Call `waiter.expire` in `wait_ms`, unless the waiter is removed before."""
        self._add_to_bucket(turn, turn.now_ms + (wait_ms if wait_ms > 0 else 1), waiter)
        self.count += 1

    def _add_to_bucket(self, turn: Turn, deadline_ms: int, waiter: Waiter) -> None:
        """Round the waiter's deadline down by a small fraction of its wait, and put the waiter into
        the bucket of that time. All waiters of a bucket share one timer."""
        shift = ((deadline_ms - turn.now_ms) >> _BUCKET_BITS).bit_length()
        due_ms = (deadline_ms >> shift) << shift
        bucket = self._buckets.get(due_ms)
        if bucket is None:
            bucket = self._buckets[due_ms] = {}
            self._arm_timer(turn, due_ms)
        bucket[waiter] = deadline_ms
        waiter.due_ms = due_ms

    def _arm_timer(self, turn: Turn, due_ms: int) -> None:
        if not self._armed or due_ms < self._armed[-1]:
            self._armed.append(due_ms)
            turn.set_timer(due_ms - turn.now_ms, self._expired(due_ms))

    def remove(self, waiter: Waiter) -> None:
        """Cancel a waiter's deadline without calling its `expire`. Does nothing if it has none."""
        if not waiter.due_ms:
            return
        bucket = self._buckets.get(waiter.due_ms)
        waiter.due_ms = 0
        if bucket is not None and waiter in bucket:
            # The empty bucket stays until the next timer fires: the next request may need it.
            del bucket[waiter]
            self.count -= 1

    def postpone_near_deadlines(
        self, turn: Turn, min_wait_ms: int, may_postpone: Callable[[Waiter], bool] = lambda _: True
    ) -> None:
        """Move the deadlines within the next `min_wait_ms` to `min_wait_ms` from now, if
        `may_postpone` agrees. It is called once for each of their waiters."""
        until_ms = turn.now_ms + min_wait_ms
        early = [(due_ms, bucket) for due_ms, bucket in self._buckets.items() if due_ms < until_ms]
        for due_ms, bucket in early:
            for waiter, deadline_ms in list(bucket.items()):
                if deadline_ms < until_ms and waiter.due_ms == due_ms and may_postpone(waiter):
                    del bucket[waiter]
                    self._add_to_bucket(turn, until_ms, waiter)

    def expire_due(self, event: DeadlinesDue, turn: Turn) -> None:
        if event.due_ms in self._armed:
            self._armed.remove(event.due_ms)
        for due_ms in sorted(due_ms for due_ms in self._buckets if due_ms <= turn.now_ms):
            for waiter, deadline_ms in list(self._buckets[due_ms].items()):
                # `expire` of an earlier waiter may have removed this waiter.
                if waiter.due_ms != due_ms:
                    continue
                if deadline_ms > turn.now_ms:
                    del self._buckets[due_ms][waiter]
                    self._add_to_bucket(turn, deadline_ms, waiter)
                else:
                    self.remove(waiter)
                    waiter.expire(turn)
        self._buckets = {due_ms: bucket for due_ms, bucket in self._buckets.items() if bucket}
        if self._buckets:
            self._arm_timer(turn, min(self._buckets))


class OffsetWaiter(Protocol):
    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        """Handle the end of a wait for an offset. `index` is the value given to
        `OffsetWaitQueue.add`, by which a request tells its waits apart. `error` is NONE if the
        offset was reached, and otherwise says why it will not be."""
        ...


class OffsetWaitQueue:
    """The requests that wait until a partition reaches an offset, in the order of these offsets.

    An offset is exclusive: a request that waits for 10 needs the records up to 9."""

    __slots__ = ("entries",)

    def __init__(self) -> None:
        self.entries: deque[tuple[int, OffsetWaiter, int]] = deque()

    @property
    def highest_offset(self) -> int:
        """The highest offset for which a request waits. The queue must not be empty."""
        offset, _, _ = self.entries[-1]
        return offset

    def add(self, required_offset: int, waiter: OffsetWaiter, index: int) -> None:
        entries = self.entries
        entry = (required_offset, waiter, index)
        if not entries or entries[-1][0] <= required_offset:
            entries.append(entry)
            return
        # A repeated batch waits for the offset of its original, which lies before the offsets of
        # newer batches (REP-5).
        position = len(entries)
        while position and entries[position - 1][0] > required_offset:
            position -= 1
        entries.insert(position, entry)

    def complete_up_to(self, turn: Turn, offset: int) -> None:
        """End the waits for `offset` and for lower offsets, because the partition has reached
        it."""
        entries = self.entries
        while entries and entries[0][0] <= offset:
            _, waiter, index = entries.popleft()
            waiter.on_wait_ended(turn, index, ErrorCode.NONE)

    def fail_all(self, turn: Turn, error: ErrorCode) -> None:
        """End all waits with `error`, because this broker can no longer reach their offsets."""
        entries = self.entries
        while entries:
            _, waiter, index = entries.popleft()
            waiter.on_wait_ended(turn, index, error)
