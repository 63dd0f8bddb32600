"""Follows a running cluster: builds snapshots and events from what its processes push.

    supervisor   Watch -> Description at 1 Hz and at each change; Follow -> events
    coordinator  Watch -> Image when the metadata changed
    brokers      Watch -> Replicas that changed

Each push has a number, counted from 0. When a push is missing, the watcher starts a new request,
whose first push contains everything. A request is a lease that the watcher renews, so that
processes stop pushing soon after a watcher has ended. For a broker that is down, the snapshot has
its last known state, or else what its files have. An idle broker pushes nothing, so the watcher
also sends probes, to tell it from one that hangs.
"""

from __future__ import annotations

import contextlib
import itertools
import time
from pathlib import Path
from typing import NamedTuple

import msgspec
import zmq

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.metadata.image import ClusterImage
from kcluster.observe.build_status import (
    BrokerReport,
    PartitionStatusCache,
    build_snapshot,
    decode_image,
)
from kcluster.observe.event_traces import PowerLost, Wiped, is_kind
from kcluster.observe.silence import PROBE_S, SilenceDetector
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.supervisor_client.control import (
    RESPONSES,
    ZmqClient,
    ZmqContextWithoutFinalizer,
    make_dealer,
    supervisor_lost_error,
)
from kcluster.supervisor_client.find import running_cluster
from kcluster.wire.bus import control as c
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.events import ClusterEvent
from kcluster.world import process_table

LEASE_MS = 10_000
"""How long a process sends updates after the watch has asked for them."""
RENEW_S = 3.0
"""How often the watch asks again, which renews the lease."""
SILENT_S = 3 * RENEW_S
"""When the supervisor has sent nothing for this long, the watch ends with an error."""

GONE_S = 1.5
"""When the supervisor has sent nothing for this long, its process id is checked."""

SOON_S = 0.025
"""The time between two updates when the state of a process has changed, such as at the death of a
broker. People should see that at once, however long the interval is."""

IMAGE_AGAIN_S = 1.0
"""How often brokers are asked for the metadata image while the coordinator is down."""


class ClusterUpdate(NamedTuple):
    snapshot: ClusterSnapshot
    events: list[ClusterEvent]
    """The events since the previous `ClusterUpdate`, in their order."""
    journal: list[ClusterEvent] | None = None
    """All earlier events, in the first update that the TUI gets from a supervisor."""


class _WatchedProcess:
    """One server process that pushes its changes."""

    def __init__(self, socket: zmq.Socket[bytes], state: bus.ProcessState) -> None:
        self.socket = socket
        self.state = state
        self.request = 0
        self.expected = 0
        """The `number` of its next message."""
        self.requested_s = 0.0
        self.silence = SilenceDetector()

    def send(self, message: bus.Message) -> None:
        envelope = bus.Envelope(0, 0, self.state.id, self.state.incarnation, message)
        with contextlib.suppress(zmq.Again):
            self.socket.send(bus.encode(envelope), zmq.NOBLOCK)


class ClusterWatch(ZmqClient):
    """Follows one cluster. Only one thread may use it."""

    def __init__(
        self,
        name: str,
        endpoint: str,
        supervisor_pid: int = 0,
        *,
        interval_ms: int = 250,
        after: int = -1,
    ) -> None:
        """`endpoint` is the supervisor's endpoint.

        Events begin after the sequence number `after`, or with the next event when it is -1."""
        self.name = name
        self._pid = supervisor_pid
        self._interval_ms = interval_ms
        self._after = after
        self._context = ZmqContextWithoutFinalizer()
        self._supervisor = make_dealer(self._context, endpoint)
        self._poller = zmq.Poller()
        self._poller.register(self._supervisor, zmq.POLLIN)
        self._numbers = itertools.count(1)
        self._follow_number = next(self._numbers)
        self._watch_number = next(self._numbers)
        self._requested_s = 0.0
        self._received_s = time.monotonic()
        self._sources: dict[tuple[int, int], _WatchedProcess] = {}
        """By (id, incarnation)."""
        self._description: c.Description | None = None
        self._has_new_state = False
        """Whether the state of a process has changed since the last update."""
        self._image: ClusterImage | None = None
        self._image_requested_s = 0.0
        self._reports: dict[int, BrokerReport] = {}
        self._with_changed_files: set[int] = set()
        """The processes whose files a power loss has changed since they were last read."""
        self._partitions = PartitionStatusCache()
        self._events: list[ClusterEvent] = []
        self._seen_s = 0.0
        self._probed_s = 0.0

    def next_update(self) -> ClusterUpdate:
        """Return the next snapshot and events, one interval after the previous call, or at once
        when the state of a process has changed. Raises NotRunning when the supervisor does not
        run, or has sent nothing for SILENT_S."""
        interval_s = self._interval_ms / 1000
        while True:
            self._renew_leases()
            self._probe_brokers()
            due_s = self._seen_s + (min(SOON_S, interval_s) if self._has_new_state else interval_s)
            now_s = time.monotonic()
            if now_s >= due_s and self._can_build_snapshot(now_s):
                break
            if now_s - self._received_s > SILENT_S or self._is_supervisor_gone(now_s):
                raise supervisor_lost_error(self.name, self._pid)
            wait_s = min(due_s - now_s, PROBE_S) if due_s > now_s else 0.01
            self._receive_pushes(max(1, int(wait_s * 1000)))
        self._seen_s = now_s
        self._has_new_state = False
        events = self._events
        self._events = []
        assert self._description is not None
        self._with_changed_files.update(
            event.broker for event in events if is_kind(event, PowerLost, Wiped)
        )
        self._read_files_of_down_brokers(self._description)
        snapshot = build_snapshot(
            description=self._description,
            image=self._image,
            reports=self._reports,
            partitions=self._partitions,
            silent_ids={
                id for (id, _), source in self._sources.items() if source.silence.is_silent
            },
        )
        return ClusterUpdate(snapshot, events)

    def _read_files_of_down_brokers(self, description: c.Description) -> None:
        """Make a report from the files of each broker that is down and has no valid report."""
        for process in description.processes:
            id = process.state.id
            needs_report = id >= 0 and (id not in self._reports or id in self._with_changed_files)
            if needs_report and process.state.state != "running" and self._image is not None:
                from kcluster.observe.files.stored_replicas import read_replicas  # noqa: PLC0415 - rarely needed

                replicas = read_replicas(Path(process.data_dir), id, self._image)
                self._reports[id] = BrokerReport(replicas, is_current=False)
                self._with_changed_files.discard(id)

    def _is_supervisor_gone(self, now_s: float) -> bool:
        """Whether the supervisor has ended or is stopped.

        A running supervisor sends something each second."""
        if not self._pid or now_s - self._received_s < GONE_S:
            return False
        return process_table.is_suspended(self._pid) or not process_table.is_alive(self._pid)

    def _can_build_snapshot(self, now_s: float) -> bool:
        """Return whether a snapshot can be built: all processes have responded once and the
        metadata has arrived, or they have had enough time for that."""
        if self._description is None:
            return False
        has_all_pushes = all(source.expected for source in self._sources.values())
        # Without the coordinator, the metadata comes from the brokers, after their first pushes.
        awaits_image = self._image is None and bool(self._sources)
        if self._seen_s or (has_all_pushes and not awaits_image):
            return True
        first_s = min((source.requested_s for source in self._sources.values()), default=now_s)
        return now_s - first_s > max(self._interval_ms / 1000, 1.0)

    # --- requests -------------------------------------------------------------------------

    def _renew_leases(self) -> None:
        now_s = time.monotonic()
        if now_s - self._requested_s > RENEW_S or not self._requested_s:
            self._requested_s = now_s
            follow = c.NumberedRequest(self._follow_number, c.Follow(self._after, LEASE_MS))
            describe = c.NumberedRequest(self._watch_number, c.Watch(lease_ms=LEASE_MS))
            for request in (follow, describe):
                self._supervisor.send(msgspec.msgpack.encode(request), zmq.NOBLOCK)
        for source in self._sources.values():
            if now_s - source.requested_s > RENEW_S:
                self._request_pushes(source, source.request)
        self._request_image_from_brokers(now_s)

    def _probe_brokers(self) -> None:
        now_s = time.monotonic()
        if now_s - self._probed_s < PROBE_S:
            return
        self._probed_s = now_s
        self._receive_pushes(0)  # Responses may have arrived while the caller was busy.
        for (id, _), source in self._sources.items():
            if id != COORDINATOR:
                source.silence.on_probe()
                # This request costs a broker nothing, and those of earlier releases know it.
                source.send(monitoring.DescribeLags(0, positions=[]))

    def _request_pushes(self, process: _WatchedProcess, request: int) -> None:
        process.requested_s = time.monotonic()
        if request != process.request:
            process.request = request
            process.expected = 0
        process.send(monitoring.Watch(request, self._interval_ms, LEASE_MS))

    def _request_image_from_brokers(self, now_s: float) -> None:
        if self._description is None or now_s - self._image_requested_s < IMAGE_AGAIN_S:
            return
        if any(id == COORDINATOR for id, _ in self._sources):
            return
        self._image_requested_s = now_s
        for source in self._sources.values():
            source.send(monitoring.DescribeImage(0))

    # --- responses ------------------------------------------------------------------------

    def _receive_pushes(self, wait_ms: int) -> None:
        for socket, _ in self._poller.poll(wait_ms):
            if socket is self._supervisor:
                self._receive_from_supervisor()
                continue
            for source in list(self._sources.values()):
                if source.socket is socket:
                    self._receive_from(source)

    def _receive_from_supervisor(self) -> None:
        while self._supervisor.poll(0):
            response = RESPONSES.decode(self._supervisor.recv()).answer
            self._received_s = time.monotonic()
            match response:
                case c.NewEvents(events):
                    new = [event for event in events if event.seq > self._after]
                    if new:
                        self._after = new[-1].seq
                        self._events += new
                case c.Description():
                    before = self._description
                    self._description = response
                    states = [info.state for info in response.processes]
                    if before is not None and states != [info.state for info in before.processes]:
                        self._has_new_state = True
                    self._sync_watched_processes(states)

    def _sync_watched_processes(self, states: list[bus.ProcessState]) -> None:
        """Watch new processes, and close the connections of processes that have ended."""
        running = {(s.id, s.incarnation): s for s in states if s.endpoint and s.state == "running"}
        for key in [key for key in self._sources if key not in running]:
            process = self._sources.pop(key)
            self._poller.unregister(process.socket)
            process.socket.close()
        for state in states:
            report = self._reports.get(state.id)
            if report is not None and (state.id, state.incarnation) not in running:
                report.is_current = False
        for key, state in running.items():
            if key not in self._sources:
                process = _WatchedProcess(make_dealer(self._context, state.endpoint), state)
                self._sources[key] = process
                self._poller.register(process.socket, zmq.POLLIN)
                self._request_pushes(process, next(self._numbers))

    def _receive_from(self, process: _WatchedProcess) -> None:
        while process.socket.poll(0):
            head, *payload = process.socket.recv_multipart()
            process.silence.on_message()
            message = bus.decode(head).message
            if not isinstance(message, monitoring.Replicas | monitoring.Image):
                continue
            if message.request != process.request:
                if isinstance(message, monitoring.Image) and message.request == 0:
                    self._apply_image(message, payload)
                continue
            if message.number == 0:  # A lease has ended, as while this process was suspended.
                process.expected = 0
            if message.number != process.expected:
                if message.number > process.expected:
                    self._request_pushes(process, next(self._numbers))
                continue
            process.expected += 1
            if isinstance(message, monitoring.Image):
                self._apply_image(message, payload, is_controllers=True)
            else:
                self._apply_replicas(process, message)

    def _apply_image(
        self, message: monitoring.Image, payload: list[bytes], *, is_controllers: bool = False
    ) -> None:
        if not payload:
            return
        is_older = self._image is not None and self._image.next_offset > message.metadata_offset
        if is_controllers or not is_older:
            self._image = decode_image(message.metadata_offset, payload)

    def _apply_replicas(self, process: _WatchedProcess, message: monitoring.Replicas) -> None:
        report = self._reports.get(process.state.id)
        if message.number == 0 or report is None:
            report = self._reports[process.state.id] = BrokerReport({})
        report.update(message)


def watch(name: str, *, interval_ms: int = 250, after: int = -1) -> ClusterWatch:
    """Watch the cluster of this name. `after` is the number of the last event that the caller has;
    -1 for none. Raises UsageError when the cluster does not run."""
    cluster = running_cluster(name)
    return ClusterWatch(
        name, cluster.control_endpoint, cluster.supervisor_pid, interval_ms=interval_ms, after=after
    )
