"""Kills processes and follows the failover through the events of the supervisor.

    metadata image --> kill --> events --> Timeline --> Failover, which ends at the awaited stage

When events are missing, or when the time is over, the metadata image and the states of the
processes are read again, so that no step is overlooked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cached_property

from kcluster.basics import clock
from kcluster.core.metadata.image import ClusterImage
from kcluster.observe.build_status import request_metadata_image
from kcluster.observe.failover_steps import STAGES, Failover
from kcluster.observe.timeline.timeline import Timeline
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.deletion import DeletionPermit
from kcluster.wire.bus import control as c
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.events import ClusterEvent

DEADLINE_CHECK_MS = 200
"""How often the deadline is checked while no events arrive."""

INTERVALS_MAX = 10
"""The steps need no history, and kills may be repeated for hours."""


class FailoverRunner:
    """Kills processes, one command after another, and records the steps of each failover."""

    def __init__(
        self,
        control: ControlClient,
        follower_client: ControlClient,
        bus: BusClient,
        is_over: Callable[[], bool] = lambda: False,
        on_kill: Callable[[list[int]], None] = lambda _: None,
    ) -> None:
        """`follower_client` is a second connection to the same supervisor, used for events only.

        `is_over` says whether the caller wants to stop waiting. `on_kill` gets the processes of
        each kill as soon as they have got the signal."""
        self._control = control
        self._bus = bus
        self._is_over = is_over
        self._on_kill = on_kill
        self._follower_client = follower_client
        self._timeline = Timeline(INTERVALS_MAX)

    @cached_property
    def _event_stream(self) -> Iterator[list[ClusterEvent]]:
        """The stream of the supervisor's events. It is subscribed at first use, because a kill that
        does not wait for the failover needs no events."""
        events = self._follower_client.follow_events(-1, DEADLINE_CHECK_MS)
        next(events)
        return events

    def _kill(self, command: c.Kill, wipe_permit: DeletionPermit | None) -> c.Done:
        if wipe_permit is None:
            done = self._control.run_command(command)
        else:
            done = self._control.kill_and_wipe(wipe_permit, command)
        self._on_kill(command.ids)
        return done

    def kill_and_follow(
        self,
        command: c.Kill,
        until: str,
        timeout_ms: int,
        wipe_permit: DeletionPermit | None = None,
    ) -> Failover:
        """Kill the processes that `command` names, and return the failover when it reaches the
        stage `until` or times out. With "none" for `until`, do not wait. Raises UsageError when the
        supervisor refuses the kill. With `wipe_permit`, the brokers' directories are emptied."""
        if until not in STAGES:
            return Failover(self._kill(command, wipe_permit).moments, None)
        stream = self._event_stream  # The events begin before the image is read.
        image = self._read_state()[0]
        failover = Failover(self._kill(command, wipe_permit).moments, image)
        self._timeline.followed = list(failover.victims.values())
        deadline = clock.monotonic() + timeout_ms / 1000
        events: list[ClusterEvent] = []
        while True:
            self._timeline.gaps.clear()
            self._timeline.apply(events)
            is_late = clock.monotonic() > deadline
            if not failover.is_reached(until) and (is_late or self._timeline.gaps):
                failover.infer_missed_steps(*self._read_state(), clock.monotonic_ns())
            if is_late or self._is_over() or failover.is_reached(until):
                self._timeline.followed = []
                return failover
            events = next(stream)

    def discard_events_until(self, until_s: float) -> None:
        """Wait until `until_s` (monotonic time). Meanwhile, a subscriber has to read all events."""
        while clock.monotonic() < until_s and not self._is_over():
            self._timeline.apply(next(self._event_stream))

    def _read_state(self) -> tuple[ClusterImage | None, list[bus.ProcessState]]:
        states = self._control.process_states()
        return request_metadata_image(self._bus, states), states
