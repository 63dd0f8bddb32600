"""Runs a state machine on an event loop: collects events, and passes them to it in turns.

Every source of events (sockets, the bus, completed fsyncs, timers) calls `TurnDriver.post`. The
first event schedules a turn with `loop.call_soon`. The loop runs it only after it has read every
socket that was ready, so one turn handles everything that has arrived. That makes one write for
each log and one message for each peer.

When a process or its machine was stopped for a while, its sockets are full of requests afterwards.
The driver looks for such a gap before each turn, so that the state machine gets `ProcessStalled`
before all of these requests (INV-19).
"""

from __future__ import annotations

import gc
import heapq
import os
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import (
    DiskOperation,
    Event,
    ProcessStalled,
    StateMachine,
    Timer,
    Turn,
    World,
    run_turn,
)
from kcluster.world.epoll_loop import Cancellable, Loop

EXIT_BUG = 70
"""Exit status of a process that exited because of a bug (EX_SOFTWARE in sysexits.h)."""

TICKS_PER_GAP = 2
"""How often an idle loop records the time within `stall_limit_ms`. Each turn records the time as
well."""


class EventSource(World, Protocol):
    """A World that is also the source of events."""

    def start(self, post: Callable[[Event], None]) -> None:
        """Begin to pass every event to `post`."""
        ...


def exit_on_bug(error: BaseException) -> None:
    """Print the traceback and exit the process, so that clients never see an incomplete state."""
    traceback.print_exception(error, file=sys.stderr)
    sys.stderr.flush()
    os._exit(EXIT_BUG)


class TurnDriver:
    """Collects events on an event loop, and passes them in batches (turns) to the state machine of
    a broker or controller. `world` carries out the resulting I/O."""

    def __init__(
        self,
        core: StateMachine,
        world: EventSource,
        loop: Loop,
        *,
        stall_limit_ms: int = 0,
        on_bug: Callable[[BaseException], None] = exit_on_bug,
        before_turn: Callable[[float], None] | None = None,
        after_turn: Callable[[], None] | None = None,
        select_events: Callable[[list[Event]], list[Event]] | None = None,
    ) -> None:
        """Set up the driver for the state machine `core`.

        If the process stands still for longer than `stall_limit_ms`, it posts `ProcessStalled`; 0
        disables this. `before_turn` is called with the loop's time before every batch of events.
        `after_turn` is called after it, for a process that waits until its state machine is done.
        `select_events` gets each batch of events, and returns those that are handled now."""
        self._core = core
        self._world = world
        self._loop = loop
        self._turn = Turn()
        self._events: list[Event] = []
        self._is_armed = False
        self._stood_still_s = stall_limit_ms / 1000
        self._alive_at = loop.time()
        self._on_bug = on_bug
        self._before_turn = before_turn
        self._after_turn = after_turn
        self._select_events = select_events
        self._tick_handle: Cancellable | None = None

    def start(self, begin: Callable[[Turn], None] | None = None) -> None:
        """Start to handle events.

        Before that, `begin` runs as a turn of its own, in which the state machine can open its logs
        and send its first messages."""
        self._loop.set_exception_handler(self._on_callback_error)
        if begin is not None:
            self._run_first_turn(begin)
        self._alive_at = self._loop.time()
        self._world.start(self.post)
        if self._stood_still_s:
            self._check_stall_periodically()

    def post(self, event: Event) -> None:
        """Queue `event` for the next batch that the state machine handles.

        Must be called in the loop's thread."""
        self._events.append(event)
        if not self._is_armed:
            self._is_armed = True
            self._loop.call_soon(self._run_pending_turns)

    def stop(self) -> None:
        """Stop passing events to the state machine, and drop the queued events.

        The caller stops the event loop itself."""
        self._events.clear()
        self._is_armed = True
        if self._tick_handle is not None:
            self._tick_handle.cancel()

    @staticmethod
    def freeze_gc() -> None:
        """Exclude all current objects from garbage collection.

        Called after start and recovery. With 450,000 containers, this removes pauses of 16 ms."""
        gc.collect()
        gc.freeze()

    def _run_pending_turns(self) -> None:
        now = self._loop.time()
        if now - self._alive_at > self._stood_still_s:
            self._detect_stall()
        else:
            self._alive_at = now
        events = self._events
        self._events = []
        self._is_armed = False
        try:
            if self._before_turn is not None:
                self._before_turn(now)
            if self._select_events is not None:
                events = self._select_events(events)
            # Large numbers of events are handled in several turns, without reading the sockets in
            # between. So the replies of one turn are sent, or count towards the limit of queued
            # replies, before the next turn makes more.
            for first in range(0, len(events), LIMITS.events_per_turn):
                part = events[first : first + LIMITS.events_per_turn]
                run_turn(self._core, part, self._turn, self._world)
            if self._after_turn is not None:
                self._after_turn()
        except Exception as error:
            self._on_bug(error)

    def _run_first_turn(self, begin: Callable[[Turn], None]) -> None:
        try:
            run_turn(_StartupCoreAdapter(self._core, begin), [Timer()], self._turn, self._world)
            if self._after_turn is not None:
                self._after_turn()
        except Exception as error:
            self._on_bug(error)

    def _check_stall_periodically(self) -> None:
        interval_s = self._stood_still_s / TICKS_PER_GAP
        if self._loop.time() >= self._alive_at + interval_s:
            self._detect_stall()
        due = self._alive_at + interval_s
        self._tick_handle = self._loop.call_at(due, self._check_stall_periodically)

    def _detect_stall(self) -> None:
        now = self._loop.time()
        gap = now - self._alive_at
        self._alive_at = now
        if self._stood_still_s and gap > self._stood_still_s:
            self._events.insert(0, ProcessStalled(int(gap * 1000)))
            if not self._is_armed:
                self._is_armed = True
                self._loop.call_soon(self._run_pending_turns)

    def _on_callback_error(self, loop: Loop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        self._on_bug(error if error is not None else RuntimeError(str(context.get("message"))))


class _StartupCoreAdapter:
    """Wraps a state machine for its first turn, which calls `begin` in place of `handle`."""

    def __init__(self, core: StateMachine, begin: Callable[[Turn], None]) -> None:
        self._core = core
        self._begin = begin

    def handle(self, event: Event, turn: Turn) -> None:
        self._begin(turn)

    def after_writes(self, turn: Turn) -> None:
        self._core.after_writes(turn)

    def on_disk_failure(self, turn: Turn, operation: DiskOperation, errno: int) -> None:
        self._core.on_disk_failure(turn, operation, errno)


class TimerHeap:
    """The timers of a state machine. Only the first deadline is scheduled on the loop."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._heap: list[tuple[int, int, Timer]] = []
        self._count = 0
        self._armed_for = 0
        self._handle: Cancellable | None = None
        self.post: Callable[[Event], None] | None = None

    def __len__(self) -> int:
        return len(self._heap)

    def schedule(self, timers: Sequence[tuple[int, Timer]]) -> None:
        """Add timers as (monotonic ms, timer). Timers of the same ms fire in the order given."""
        for due_ms, timer in timers:
            self._count += 1
            heapq.heappush(self._heap, (due_ms, self._count, timer))
        self._schedule_earliest()

    def _schedule_earliest(self) -> None:
        if not self._heap:
            return
        due_ms = self._heap[0][0]
        if self._handle is not None:
            if self._armed_for <= due_ms:
                return
            self._handle.cancel()
        self._armed_for = due_ms
        self._handle = self._loop.call_at(due_ms / 1000, self._fire_due_timers)

    def _fire_due_timers(self) -> None:
        self._handle = None
        now_ms = monotonic_ms()
        heap = self._heap
        post = self.post
        assert post is not None, "a timer fired before the world was started"
        while heap and heap[0][0] <= now_ms:
            post(heapq.heappop(heap)[2])
        self._schedule_earliest()


def monotonic_ms() -> int:
    """The current time of the clock that event loops use, in ms."""
    return time.monotonic_ns() // 1_000_000
