"""Faults of the messages that a process exchanges with other processes and with clients on the bus.

A message that a fault delays waits in this process. It keeps its place among the messages to the
same receiver, unless the fault reorders them. When the faults of a link end, what still waits there
is passed on at once.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable, Sequence
from random import Random
from typing import Final

import msgspec

from kcluster.wire.bus.faults import LinkFault, MessageFault
from kcluster.world.epoll_loop import Cancellable, Loop

QUEUED_MAX: Final = 10_000
QUEUED_BYTES_MAX: Final = 64 << 20
"""How much may wait on all links of this process in one direction. Further messages are lost, as in
a network whose buffers are full. A single message may be larger."""

LINKS_MAX: Final = 1_000
"""The links that are remembered, as clients on the bus come and go."""


class FaultedMessageCounts(msgspec.Struct):
    """The number of messages that faults have affected."""

    dropped: int = 0
    delayed: int = 0
    repeated: int = 0
    overflowed: int = 0
    """Lost because too many were waiting."""


class _FaultyLink[T]:
    """The faults and the delayed messages of the connection to or from one other process or
    client."""

    def __init__(self, faults: Sequence[MessageFault]) -> None:
        self.faults = faults
        self.queue: list[tuple[float, int, int, T]] = []
        """A heap of (when it is due, number, size, message)."""
        self.free_at = 0.0
        """The time at which a link with a limited rate has transferred all earlier messages."""
        self.last_due = 0.0
        self.timer: Cancellable | None = None


class LinkFaults[T]:
    def __init__(self, loop: Loop, deliver: Callable[[T], None]) -> None:
        """Create the fault injection for one direction of messages, without any faults yet.

        `deliver` is the callback that sends or receives a message when it is due."""
        self.counts = FaultedMessageCounts()
        self._loop = loop
        self._deliver = deliver
        self._random = Random()
        self._faults_of: Callable[[int], Sequence[MessageFault]] = lambda peer: ()
        self._links: dict[int, _FaultyLink[T]] = {}
        self._queued = 0
        self._queued_bytes = 0
        self._numbers = itertools.count()

    def set(self, faults_of: Callable[[int], Sequence[MessageFault]]) -> None:
        """Replace all faults by those that `faults_of` returns for each peer.

        Delayed messages keep waiting if their peer still has a fault, and are released
        otherwise."""
        self._faults_of = faults_of
        for peer, link in list(self._links.items()):
            link.faults = faults_of(peer)
            if not link.faults:
                del self._links[peer]
                self._release_due_messages(link, float("inf"))

    def intercept_message(self, peer: int, message: T, size: int) -> bool:
        """Drop, delay or duplicate a message according to the faults of the link with `peer`.

        Returns False when the link has no faults; the caller then has to pass the message on
        itself."""
        link = self._links.get(peer)
        if link is None:
            faults = self._faults_of(peer)
            if not faults:
                return False
            if len(self._links) >= LINKS_MAX:
                self._links = {peer: link for peer, link in self._links.items() if link.queue}
            link = self._links[peer] = _FaultyLink(faults)
        copies = 1
        delay_s = 0.0
        may_overtake = False
        for fault in link.faults:
            if fault.share < 1 and self._random.random() >= fault.share:
                continue
            if fault.drops_messages:
                self.counts.dropped += 1
                return True
            own_s = fault.delay_ms / 1000
            if isinstance(fault, LinkFault):
                if fault.repeat:
                    self.counts.repeated += 1
                    copies += 1
                if fault.reorder:
                    may_overtake = True
                    own_s = self._random.uniform(0, own_s)
            delay_s += own_s
        for _ in range(copies):
            self._enqueue(link, message, size, delay_s, may_overtake=may_overtake)
        return True

    def _enqueue(
        self, link: _FaultyLink[T], message: T, size: int, delay_s: float, *, may_overtake: bool
    ) -> None:
        is_full = self._queued >= QUEUED_MAX or self._queued_bytes + size > QUEUED_BYTES_MAX
        if self._queued and is_full:
            self.counts.overflowed += 1
            return
        now = due = self._loop.time()
        rates = [fault.bytes_per_s for fault in link.faults if fault.bytes_per_s]
        if rates:
            due = link.free_at = max(now, link.free_at) + size / min(rates)
        due += delay_s
        if not may_overtake:
            due = link.last_due = max(due, link.last_due)
        if due <= now:
            self._release_due_messages(link, now)
            self._deliver(message)
            return
        self.counts.delayed += 1
        heapq.heappush(link.queue, (due, next(self._numbers), size, message))
        self._queued += 1
        self._queued_bytes += size
        self._reset_timer(link)

    def _reset_timer(self, link: _FaultyLink[T]) -> None:
        if link.timer is not None:
            link.timer.cancel()
            link.timer = None
        if link.queue:
            link.timer = self._loop.call_at(link.queue[0][0], self._on_timer, link)

    def _on_timer(self, link: _FaultyLink[T]) -> None:
        self._release_due_messages(link, self._loop.time())

    def _release_due_messages(self, link: _FaultyLink[T], until: float) -> None:
        """Pass on the delayed messages that are due by `until`, or drop them if the link is cut."""
        is_cut = any(fault.drops_messages and fault.share == 1 for fault in link.faults)
        while link.queue and link.queue[0][0] <= until:
            _, _, size, message = heapq.heappop(link.queue)
            self._queued -= 1
            self._queued_bytes -= size
            if is_cut:
                self.counts.dropped += 1
            else:
                self._deliver(message)
        self._reset_timer(link)
